/** Driver of `core/leader-placement.ts`: moves the lead of this node's groups to voters that are nearer to a majority. */

import type { HandoverNotice, VoterReport } from '../../protocols/consensus/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Bound } from '../base/core/round-trip.ts'
import { withDeadline } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { Membership } from '../membership/types.ts'
import { LeaderPlacement, majorityDistance, OTHER_REGION_MS } from './core/leader-placement.ts'
import { isJoint } from './core/raft/configuration.ts'
import type { Replica } from './replica/replica.ts'

export type VoterDistances = Pick<MembershipDriver, 'distanceBound'>

export interface LeaderPlacerComponents<Group> {
  readonly self: string
  readonly clock: Clock
  readonly membership: Membership & VoterDistances
  groups(): Group[]
  /** Collects the voters' reports. Never rejects. */
  ask(group: Group): Promise<ReadonlyMap<string, VoterReport>>
  /** Sends the notice once. A successor that misses it keeps the lead however slow its link is. */
  notify(group: Group, peer: string, handover: HandoverNotice): void
}

const CHECK_MS = 1_000
/** The period of the timer whose lateness shows a stall of the event loop. */
const STALL_PROBE_MS = 5

export class LeaderPlacer<Group extends { readonly replica: Replica | undefined }> {
  readonly #components: LeaderPlacerComponents<Group>
  readonly #placements = new WeakMap<Replica, LeaderPlacement>()
  readonly #surveying = new Set<Replica>()
  #timer: Timer | undefined
  /** Runs only while a handover is being confirmed. */
  #stallProbe: Timer | undefined
  /** The longest stall since the last check, in ms. */
  #stall = 0

  constructor(components: LeaderPlacerComponents<Group>) {
    this.#components = components
  }

  start(): void {
    const { clock } = this.#components
    this.#timer ??= clock.after(clock.align?.(CHECK_MS) ?? CHECK_MS, () => this.#check())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#stallProbe?.cancel()
  }

  /**
   * The part of this node's report that is meant for a leader. The leader compares its lower bound with this upper
   * bound, so jitter counts against a handover.
   */
  offer(group: Group, caller: string, notice?: HandoverNotice): Pick<VoterReport, 'distance' | 'chosenIn'> {
    const { clock, membership, ask } = this.#components
    const { replica } = group
    if (replica === undefined) return {}
    const placement = this.#placementOf(replica)
    if (notice !== undefined) placement.notified(caller, notice)
    const { term, leader, configuration } = replica.status()
    // In a large mesh, followers are not connected to each other until one makes a call.
    if (membership.partial && caller === leader) void ask(group)
    const handover = replica.handover?.term === term ? replica.handover : undefined
    const isOffered = handover?.reason !== 'resigned' && !replica.lacksSpace && placement.isOffered(clock.monotonic())
    const distance = isOffered ? this.#distance(configuration.voters, 'upper') : undefined
    const isChosen = handover?.reason === 'chosen' && handover.to === caller
    return { ...(distance !== undefined && { distance }), ...(isChosen && { chosenIn: term }) }
  }

  #placementOf(replica: Replica): LeaderPlacement {
    let placement = this.#placements.get(replica)
    if (placement === undefined) this.#placements.set(replica, (placement = new LeaderPlacement()))
    return placement
  }

  /** Labels give a distance even without a connection, but an absent voter is no part of a majority. */
  #distance(voters: readonly string[], bound: Bound): number | undefined {
    const { self, membership } = this.#components
    const isPresent = (peer: string): boolean => {
      const member = membership.member(peer)
      return member === undefined ? membership.crowded : member.state === 'alive'
    }
    return majorityDistance(self, voters, (peer) =>
      isPresent(peer) ? membership.distanceBound(peer, bound) : undefined
    )
  }

  #labelledDistance(voters: readonly string[]): number {
    const { self, membership } = this.#components
    const regionOf = (peer: string): string | undefined => membership.member(peer)?.record.region
    const own = membership.self.region
    if (own === undefined) return 0
    return majorityDistance(self, voters, (peer) => ((regionOf(peer) ?? own) === own ? 0 : OTHER_REGION_MS))!
  }

  #check(): void {
    const { self, clock, groups } = this.#components
    this.#timer = undefined
    this.start()
    let isConfirming = false
    for (const group of groups()) {
      const { replica } = group
      if (replica === undefined) continue
      const { role, term, configuration } = replica.status()
      const { voters } = configuration
      if (voters.length < 3 || !voters.includes(self)) continue
      // Followers ask too, which keeps their distances to each other current.
      const distance = this.#distance(voters, 'lower')
      if (role !== 'leader') continue
      const placement = this.#placementOf(replica)
      const isDue = placement.measured(clock.monotonic(), term, distance, this.#labelledDistance(voters))
      if (isDue && !this.#surveying.has(replica)) void this.#survey(group, replica, placement)
      const { slowCommitMs } = placement
      if (slowCommitMs !== undefined)
        replica.onNextProposal = (committed) => void this.#sample(replica, committed, slowCommitMs).catch(ignoreRefusal)
      isConfirming ||= placement.isConfirming
    }
    this.#stall = 0
    this.#stallProbe?.cancel()
    if (isConfirming) this.#probeStalls()
  }

  #probeStalls(): void {
    const { clock } = this.#components
    const due = clock.monotonic() + STALL_PROBE_MS
    this.#stallProbe = clock.after(STALL_PROBE_MS, () => {
      this.#stall = Math.max(this.#stall, clock.monotonic() - due)
      this.#probeStalls()
    })
  }

  async #sample(replica: Replica, committed: Promise<unknown>, slowCommitMs: number): Promise<void> {
    const { clock } = this.#components
    const isSlow = await withDeadline(committed, clock, { timeout: slowCommitMs }).then(
      () => false,
      (error: MeshError) => error.code === 'ERR_TIMEOUT' || Promise.reject(error)
    )
    const { role, commit, configuration, followers } = replica.status()
    if (role !== 'leader' || replica.isTransferring || isJoint(configuration)) return
    const voters = followers.filter(({ peer, state }) => state === 'replicate' && configuration.voters.includes(peer))
    const matches = new Map(voters.map(({ peer, match }) => [peer, match]))
    const isCongested = isSlow && replica.progress?.committing === true
    const to = this.#placementOf(replica).sampled(clock.monotonic(), { isCongested, commit, matches })
    if (to !== undefined) await replica.transfer(to, 'congestion')
  }

  async #survey(group: Group, replica: Replica, placement: LeaderPlacement): Promise<void> {
    const { self, clock, ask, notify } = this.#components
    const { term, commit } = replica.status()
    const stall = this.#stall
    this.#surveying.add(replica)
    try {
      const reports = new Map(await ask(group))
      reports.delete(self)
      const now = replica.status()
      if (now.role !== 'leader' || now.term !== term) return
      // A transfer refuses proposals until the successor has the whole log, so nothing slow may be on its way.
      const isCalm = replica.progress === undefined && !isJoint(now.configuration)
      const canTakeOver = (to: string): boolean =>
        isCalm &&
        now.followers.some(({ peer, state, match }) => peer === to && state === 'replicate' && match >= commit)
      const to = placement.surveyed(clock.monotonic(), { reports, commit, stall, canTakeOver })
      if (to === undefined) return
      notify(group, to, placement.notice)
      await replica.transfer(to, 'distance')
    } catch (error) {
      ignoreRefusal(error)
    } finally {
      this.#surveying.delete(replica)
    }
  }
}

/** A proposal or transfer may fail at any time. The placement's backoff decides when to try again. */
function ignoreRefusal(error: unknown): void {
  if (!(error instanceof MeshError)) throw error
}
