/** Copies membership changes into the control plane's log. */

import { pack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { BoundedSet, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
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

type RecordedMember = { info: unknown }

/** About one gossip round. */
const RECONCILE_MS = 1_000
/**
 * How long a recorded member may be absent from the view without a known departure. A newly started leader knows few
 * peers.
 */
const GRACE_MS = 10_000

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
  readonly #drained = new BoundedSet<string>(MAX_TRACKED_PEERS)
  /** The peers whose records may be out of date. Undefined if any may be, as on a new leader. */
  #changedPeers: Set<string> | undefined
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
        this.#changedPeers?.add(peer)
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
    this.#changedPeers = undefined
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
      this.#changedPeers = undefined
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
    return this.#orphans.dueCommands(placements, {
      has: (peer) => this.#recordOf(peer) !== undefined,
      keys: () => this.#recordedPeers()
    })
  }

  #recordOf(peer: string): RecordedMember | undefined {
    return this.#components.replica.query('members', { member: peer }) as RecordedMember | undefined
  }

  #recordedPeers(): string[] {
    return (this.#components.replica.query('members', { members: true }) as [string][]).map(([peer]) => peer)
  }

  /** Returns the commands that bring the records up to date. */
  #missing(): object[] {
    const { membership, clock } = this.#components
    const { self } = membership
    const everyPeer = (): string[] => [
      self.peer,
      ...Array.from(membership.members(), ({ record }) => record.peer),
      ...this.#recordedPeers()
    ]
    const peers = new Set([...(this.#changedPeers ?? everyPeer()), ...this.#absent.keys()])
    this.#changedPeers = new Set()
    const now = clock.monotonic()
    const missing: object[] = []
    for (const peer of peers) {
      const member = membership.member(peer)
      const isLive = member?.state === 'alive' || member?.state === 'suspect'
      const record = peer === self.peer ? self : isLive ? member.record : undefined
      const recorded = this.#recordOf(peer)
      if (record !== undefined || recorded === undefined) {
        this.#absent.delete(peer)
        if (record && !(recorded && same(recorded.info, infoOf(record))))
          missing.push({ joined: peer, info: infoOf(record) })
        continue
      }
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
    if (peer !== undefined) this.#changedPeers?.add(peer)
    if (changed && peer !== undefined) {
      emit({ kind: 'member-recorded', group, peer, change: joined === undefined ? 'left' : 'joined', index })
    }
  }
}

function isCandidate({ entries }: Member): boolean {
  return entries.values().some(({ key, value }) => value !== undefined && key.startsWith(CANDIDATE_PREFIX))
}

function infoOf({ name, region, zone }: MemberRecord): object {
  return { name, region, zone }
}

function same(a: unknown, b: unknown): boolean {
  return Buffer.compare(pack(a), pack(b)) === 0
}
