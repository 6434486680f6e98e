/** Copies membership changes into the control plane's log. */

import { pack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { BoundedSet } from '../base/core/collections/bounded-map.ts'
import type { Timer } from '../base/ports.ts'
import type { Member, MemberRecord } from '../membership/core/types.ts'
import type { Membership } from '../membership/types.ts'
import { CANDIDATE_PREFIX } from '../routing/core/placed-names.ts'
import { encodeCommand } from './core/state/command.ts'
import type { GroupEvent } from './events.ts'
import type { GroupComponents } from './group.ts'
import { PlacementFailover, type PlacementFailoverComponents, type PlacementTable } from './placement-failover.ts'
import type { Applied } from './replica/types.ts'

interface MemberRecordsComponents extends Pick<GroupComponents, 'name' | 'replica' | 'clock'> {
  readonly membership: Membership
  emit(event: GroupEvent): void
  readonly mayHave: PlacementFailoverComponents['mayHave']
}

type RecordedMember = readonly [peer: string, record: { since: number; info: unknown }]

/** About one gossip round. */
const RECONCILE_MS = 1_000
/**
 * How long a recorded member may be absent from the view without a known departure. A newly started leader knows few
 * peers.
 */
const GRACE_MS = 10_000
/** A host that is forgotten fails over after the usual delay. */
const MAX_DRAINED = 1_024

/**
 * The leader reconciles the records with its membership view. Gossip comes first, since a node must join before it can
 * reach a leader; the records add durability and a common order. Each group member emits `member-recorded` for
 * committed changes. Agents on departed hosts are reassigned.
 */
export class MemberRecords {
  readonly #components: MemberRecordsComponents
  readonly #leave: (() => void)[]
  /** When each recorded member was first missed, in monotonic ms. Only the leader fills and empties it. */
  readonly #absent = new Map<string, number>()
  /** The members that left after withdrawing as candidates. Followers note them too, in case they are elected. */
  readonly #drained = new BoundedSet<string>(MAX_DRAINED)
  readonly #orphans: PlacementFailover
  #timer: Timer | undefined
  #reconciling = false
  #stopped = false

  constructor(components: MemberRecordsComponents) {
    this.#components = components
    const { name: group, membership, replica, clock, mayHave, emit } = components
    const lost = (agent: string, peer: string): void => emit({ kind: 'placement-orphaned', group, agent, peer })
    this.#orphans = new PlacementFailover({ clock, mayHave, lost, hasDrained: (peer) => this.#drained.has(peer) })
    this.#leave = [
      replica.onChange(() => this.#changed()),
      replica.follow(replica.applied + 1, (followed) => {
        if ('applied' in followed) for (const applied of followed.applied) this.#report(applied)
      }),
      membership.subscribe((event) => {
        if (event.kind !== 'member-up' && event.kind !== 'member-down') return
        const { peer } = event.member.record
        // An observed departure needs no grace period.
        const gone = event.kind === 'member-down' && (event.reason === 'left' || event.reason === 'dead')
        if (gone && this.#leads) this.#absent.set(peer, Number.NEGATIVE_INFINITY)
        else this.#absent.delete(peer)
        if (gone && event.reason === 'left' && !isCandidate(event.member)) this.#drained.add(peer)
        else this.#drained.delete(peer)
        void this.#reconcile()
      })
    ]
    this.#changed()
  }

  stop(): void {
    this.#stopped = true
    for (const leave of this.#leave) leave()
    this.#timer?.cancel()
  }

  get #leads(): boolean {
    return !this.#stopped && this.#components.replica.status().role === 'leader'
  }

  #changed(): void {
    if (this.#leads) {
      void this.#reconcile()
      return
    }
    this.#absent.clear()
    this.#orphans.forget()
  }

  async #reconcile(): Promise<void> {
    if (this.#reconciling || !this.#leads) return
    this.#reconciling = true
    this.#timer?.cancel()
    try {
      for (const command of this.#missing()) await this.#propose(command)
      for (const command of this.#orphaned()) await this.#propose(command)
    } catch (error) {
      // The next pass or the next leader retries.
      if (!(error instanceof MeshError)) throw error
    } finally {
      this.#reconciling = false
      if (!this.#stopped) this.#timer = this.#components.clock.after(RECONCILE_MS, () => void this.#reconcile())
    }
  }

  /**
   * A command reflects this leader's view, so it must end with the leadership. The group's client would forward it to
   * the next leader. It needs no session, because it is never sent twice.
   */
  #propose(body: object): Promise<unknown> {
    return this.#components.replica.propose(encodeCommand({ session: 0, number: 0, oldest: 0, part: 'members', body }))
  }

  #orphaned(): object[] {
    if (!this.#leads) return []
    const { replica } = this.#components
    const placements = replica.query('members', { placements: true }) as PlacementTable
    const hosts = (replica.query('members', { members: true }) as readonly RecordedMember[]).map(([peer]) => peer)
    return this.#orphans.dueCommands(placements, new Set(hosts))
  }

  /** Returns the commands that bring the records up to date. */
  #missing(): object[] {
    const { membership, replica, clock } = this.#components
    const recorded = new Map(replica.query('members', { members: true }) as readonly RecordedMember[])
    const known = new Map([membership.self, ...Array.from(membership.members(), ({ record }) => record)].map(named))
    const missing: object[] = []
    for (const [peer, record] of known) {
      const info = infoOf(record)
      const before = recorded.get(peer)
      if (before === undefined || !same(before.info, info)) missing.push({ joined: peer, info })
    }
    const now = clock.monotonic()
    for (const peer of this.#absent.keys()) if (known.has(peer) || !recorded.has(peer)) this.#absent.delete(peer)
    for (const peer of recorded.keys()) {
      if (known.has(peer)) continue
      const since = this.#drained.has(peer) ? Number.NEGATIVE_INFINITY : (this.#absent.get(peer) ?? now)
      this.#absent.set(peer, since)
      // Absence from a partial view proves nothing.
      if (since === Number.NEGATIVE_INFINITY || (!membership.partial && now - since >= GRACE_MS))
        missing.push({ left: peer })
    }
    return missing
  }

  #report({ part, body, outcome, index }: Applied): void {
    if (part !== 'members' || !outcome.ok) return
    const { joined, left } = body as { joined?: string; left?: string }
    const { name: group, emit } = this.#components
    const changed = joined === undefined ? outcome.value === true : outcome.value === index
    const peer = joined ?? left
    if (changed && peer !== undefined) {
      emit({ kind: 'member-recorded', group, peer, change: joined === undefined ? 'left' : 'joined', index })
    }
  }
}

function isCandidate({ entries }: Member): boolean {
  return entries.values().some(({ key, value }) => value !== undefined && key.startsWith(CANDIDATE_PREFIX))
}

function named(record: MemberRecord): [peer: string, record: MemberRecord] {
  return [record.peer, record]
}

function infoOf({ name, region, zone }: MemberRecord): object {
  return { name, region, zone }
}

function same(a: unknown, b: unknown): boolean {
  return Buffer.compare(pack(a), pack(b)) === 0
}
