/** This node's member of a paged group. */

import { MeshError } from '../../../protocols/errors.ts'
import type { AnyCall, PagesCall } from '../../../protocols/paged-groups/messages.ts'
import { Limiter } from '../../base/limiter.ts'
import { type Limits, maxFrameOf } from '../../base/limits.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import type { CompanionLocator, CompanionState } from '../companion-types.ts'
import type { Replica } from '../replica/replica.ts'
import type { ServeCall } from './call-channel.ts'
import { PageRepair, type PageRepairComponents, supplyPages } from './page-repair.ts'
import type { PagedState, PagedStateComponents } from './paged-state.ts'
import type { Proposer, ProposerComponents } from './proposer.ts'

export interface PagedReplicaComponents {
  readonly self: string
  readonly clock: Clock
  readonly limits: Limits
  readonly store: Store
  readonly channel: PageRepairComponents['channel']
  readonly locator: CompanionLocator
  /** When a slow transfer of pages with this member last advanced, in monotonic ms. */
  movedAt(peer: string): number
  /** The group's leader has changed. */
  onLeader(peer: string): void
}

/** One period in which this node leads a group. */
export interface Leader<Call> {
  readonly serve: ServeCall<Call>
  stop(): void
}

/** What a leader gets once its first command is applied. The state then has all that earlier leaders committed. */
export interface PagedTerm<State, Proposing> {
  readonly replica: Replica
  readonly state: State
  readonly proposer: Proposing
  /** The log index of that command. It rises with each leadership. */
  readonly leadershipIndex: number
  /** Throws `ERR_NOT_LEADER` once the leadership has ended. */
  checkLeading(): void
  /** Resolves once the state has everything that was committed before the call. Rejects if this node does not lead. */
  confirm(): Promise<void>
}

/** What distinguishes one paged group from another. */
export interface PagedGroup<State, Proposing, Leading> {
  createState(components: PagedStateComponents): State
  createProposer(components: ProposerComponents, state: State): Proposing
  lead(term: PagedTerm<State, Proposing>): Leading
}

/** The size of Raft's appends, so that a large command delays nothing else for long. */
const ENTRY_BYTES = 262_144
/** What a frame needs besides its entry. */
const FRAME_OVERHEAD = 32_768
/** The pause before a leader whose proposal was refused, such as during a transfer, starts again. */
const RESTART_MS = 100
/** How long a voter without disk space lags before it gets a snapshot. */
const RELIEF_MS = 5_000
/** How long a commit or a transfer counts as advancing. */
const ADVANCING_MS = 2_000
/** The `pages` calls that collect their replies at a time. */
const MAX_SUPPLYING = 2

/** Follows the log, supplies pages, and leads whenever Raft has elected this node. */
export class PagedReplica<
  Call extends AnyCall,
  State extends PagedState<unknown>,
  Proposing extends Proposer<unknown>,
  Leading extends Leader<Call>
> implements CompanionState
{
  readonly state: State
  readonly #group: PagedGroup<State, Proposing, Leading>
  readonly #components: PagedReplicaComponents
  readonly #repair: PageRepair
  readonly #supplying = new Limiter(MAX_SUPPLYING)
  #replica: Replica | undefined
  /** Set from the election on. `leadership` follows with the first commit. */
  #term: { readonly number: number; readonly proposer: Proposing; leadership: Leading | undefined } | undefined
  #restart: Timer | undefined
  #relief: Timer | undefined
  #stopped = false

  constructor(group: PagedGroup<State, Proposing, Leading>, components: PagedReplicaComponents) {
    const { self, clock, store, channel, locator } = components
    this.#group = group
    this.#components = components
    this.#repair = new PageRepair({
      channel,
      clock,
      pages: () => this.state.pages,
      hasRoom: () => !locator.disks.isCrowded,
      self,
      locator,
      voters: () => {
        const { voters = [], outgoing = [] } = this.#replica?.status().configuration ?? {}
        return [...new Set([...voters, ...outgoing])]
      }
    })
    this.state = group.createState({
      store,
      fetch: (pages) => this.#repair.fetch(pages),
      onMissing: () => this.#repair.start()
    })
  }

  started(replica: Replica): void {
    this.#replica = replica
    this.state.start()
    replica.fallBehindWhile(() => this.#components.locator.disks.isOutgrown)
    replica.onChange(() => this.#review())
    this.#review()
  }

  isComplete(): boolean {
    return this.state.pages.missing.size === this.state.pages.lost.size
  }

  /** Defined while this node leads. */
  get leadership(): Leading | undefined {
    return this.#term?.leadership
  }

  async serve(peer: string, call: Call, body: Uint8Array, isWanted: () => boolean): Promise<unknown> {
    if (call.op === 'pages') {
      const { pages } = call as AnyCall as PagesCall
      if (!this.#components.locator.admits(peer))
        throw new MeshError('ERR_FORBIDDEN', `${peer} is not a member of the control plane.`)
      return this.#supplying.run(async () => (isWanted() ? supplyPages(this.state.pages, pages) : []))
    }
    const leadership = this.#term?.leadership
    try {
      if (leadership !== undefined) return await leadership.serve(peer, call, body, isWanted)
    } catch (error) {
      if (this.#term?.leadership === leadership) throw error
    }
    throw this.#notLeader()
  }

  /** Whether calls wait for a commit or a page that is on its way. Throws `ERR_NOT_LEADER`. */
  isAdvancing(): boolean {
    const { clock, locator, movedAt } = this.#components
    if (this.#term === undefined) throw this.#notLeader()
    const { proposer } = this.#term
    const since = clock.monotonic() - ADVANCING_MS
    if (this.state.pages.isLoading && locator.members().some((peer) => movedAt(peer) > since)) return true
    return this.#replica!.progress?.committing === true || (proposer.isCommitting && proposer.appliedAt > since)
  }

  #notLeader(): MeshError {
    const details = { leader: this.#replica?.status().leader }
    return new MeshError('ERR_NOT_LEADER', `This node does not lead the ${this.state.subject}.`, { details })
  }

  #review(): void {
    const { role, term, leader } = this.#replica!.status()
    const leads = role === 'leader' && !this.#stopped
    if (!leads || this.#term?.number !== term) this.#resign()
    if (leads && this.#term === undefined) void this.#lead(term)
    if (leader !== undefined) this.#components.onLeader(leader)
  }

  async #lead(number: number): Promise<void> {
    const { clock, limits, locator } = this.#components
    const replica = this.#replica!
    const failed = (): void => {
      if (this.#term !== term) return
      this.#resign()
      this.#restart = clock.after(RESTART_MS, () => this.#review())
    }
    const entryBytes = Math.min(ENTRY_BYTES, maxFrameOf(limits) - FRAME_OVERHEAD)
    const proposer = this.#group.createProposer(
      { clock, replica, entryBytes, disks: locator.disks, failed },
      this.state
    )
    const term = (this.#term = { number, proposer, leadership: undefined as Leading | undefined })
    this.#relieve(proposer, 0)
    const first = await proposer.tick().catch(() => undefined)
    if (first === undefined || this.#term !== term) return
    const checkLeading = (): void => {
      if (this.#term !== term) throw this.#deposed()
    }
    const confirm = async (): Promise<void> => {
      await replica.reached(await replica.readIndex())
      checkLeading()
    }
    const { state } = this
    term.leadership = this.#group.lead({
      replica,
      state,
      proposer,
      leadershipIndex: first.index,
      checkLeading,
      confirm
    })
  }

  #deposed(): MeshError {
    return new MeshError('ERR_NOT_LEADER', `This node no longer leads the ${this.state.subject}.`)
  }

  /** A voter without room takes no entries, so only a snapshot can tell it which pages to delete. */
  #relieve(proposer: Proposing, earlierCommit: number): void {
    const { clock, locator } = this.#components
    const replica = this.#replica!
    const { commit, followers } = replica.status()
    const compact = (): Promise<unknown> => replica.snapshot(0)
    if (followers.some(({ peer, match }) => match < earlierCommit && locator.disks.isShort(peer)))
      proposer
        .tick()
        .then(compact)
        .catch(() => {})
    this.#relief = clock.after(RELIEF_MS, () => this.#relieve(proposer, commit))
  }

  #resign(): void {
    const term = this.#term
    this.#term = undefined
    this.#restart?.cancel()
    this.#relief?.cancel()
    if (term === undefined) return
    term.proposer.stop(this.#deposed())
    term.leadership?.stop()
    this.state.pages.clearCache()
  }

  stop(): void {
    this.#stopped = true
    this.#resign()
    this.#repair.stop()
  }
}
