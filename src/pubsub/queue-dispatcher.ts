/** Drives the publisher side of queue groups. */

import type { QueueAssignment, QueueReport } from '../../protocols/publish-subscribe/messages.ts'
import type { Clock, RandomSource, Timer } from '../base/ports.ts'
import { TopicCache } from './core/cache.ts'
import type { Reader } from './core/explain.ts'
import type { QueueInterest } from './core/interest.ts'
import type { Job } from './core/queue-backlog.ts'
import { memberKey, type QueueDropReason, QueueGroup, type QueueMember } from './core/queue-group.ts'
import type { PubSubLimits } from './limits.ts'

export interface QueueDispatcherComponents {
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  readonly limits: PubSubLimits
  send(peer: string, assignment: QueueAssignment): void
  dropped(queue: string, messages: number, reason: QueueDropReason): void
  poisoned(queue: string, job: Job): void
  /** Publishers that wait for room in a backlog may try again. */
  relieved(): void
}

const TICK_MS = 500
/** ms for which a stopping publisher lets members pull before it splits the rest among them. */
const HANDOVER_DELAY_MS = 1_000
const NO_GROUPS: readonly QueueGroup[] = []

/** Publisher side of queue groups: tracks the announced members and drives one `QueueGroup` for each name. */
export class QueueDispatcher {
  readonly #c: QueueDispatcherComponents
  readonly #groups = new Map<string, QueueGroup>()
  /** Announced members by peer and entry key. */
  readonly #entries = new Map<string, Map<string, QueueInterest>>()
  /** By member key. A departed member stays until the next ticks, for its last report. */
  readonly #groupOf = new Map<string, QueueGroup>()
  readonly #routes: TopicCache<readonly QueueGroup[]>
  readonly #changed = new Set<QueueGroup>()
  #generation = 0
  #serial = 0
  #session: number | undefined
  #timer: Timer | undefined
  #handoverAt: number | undefined
  #stopped = false

  constructor(components: QueueDispatcherComponents) {
    this.#c = components
    this.#routes = new TopicCache(components.limits.topics)
  }

  /** Records the member that a peer announces under `key`; undefined withdraws it. */
  set(peer: string, key: string, interest: QueueInterest | undefined, failed = false): void {
    const entries = this.#entries.get(peer) ?? new Map<string, QueueInterest>()
    const before = entries.get(key)
    if (before?.member === interest?.member) return
    const now = this.#c.clock.monotonic()
    this.#generation++
    if (before !== undefined) {
      entries.delete(key)
      this.#touch(this.#group(before.queue)).leave(memberKey(peer, before.member), failed, now)
    }
    if (interest !== undefined && entries.size < this.#c.limits.patternsPerPeer) {
      const group = this.#touch(this.#group(interest.queue))
      entries.set(key, interest)
      group.join({ ...interest, peer }, now)
      this.#groupOf.set(memberKey(peer, interest.member), group)
    }
    if (entries.size > 0) this.#entries.set(peer, entries)
    else this.#entries.delete(peer)
  }

  down(peer: string, failed: boolean): void {
    for (const key of this.#entries.get(peer)?.keys() ?? []) this.set(peer, key, undefined, failed)
  }

  unlinked(peer: string): void {
    for (const { queue } of this.#entries.get(peer)?.values() ?? []) this.#touch(this.#group(queue)).unlinked(peer)
  }

  report(peer: string, report: QueueReport): void {
    const group = this.#groupOf.get(memberKey(peer, report.member))
    if (group === undefined || report.session !== this.#session) return
    this.#touch(group).report(peer, report, this.#c.clock.monotonic())
    if (report.state === 'closed') this.#generation++
  }

  members(queue: string, topic: string): QueueMember[] {
    return this.#groups.get(queue)?.membersFor(topic) ?? []
  }

  /** The number of groups with a member for the topic. Each counts as one subscription. */
  count(topic: string): number {
    let count = 0
    for (const group of this.#route(topic)) if (group.serves(topic)) count++
    return count
  }

  blocked(topic: string): boolean {
    return this.#groups.size > 0 && this.#route(topic).some((group) => group.blocked)
  }

  /** Adds a publication to the backlog of each group that wants it. Returns `count(topic)`. */
  push(topic: string, bytes: Uint8Array): number {
    if (this.#groups.size === 0) return 0
    for (const group of this.#route(topic)) this.#touch(group).push(topic, bytes)
    return this.count(topic)
  }

  /** Whether a member on another node may get publications of the topic. */
  hasRemote(topic: string): boolean {
    return this.#route(topic).some((group) => group.membersFor(topic).some(({ peer }) => peer !== this.#c.self))
  }

  explain(topic: string): Reader[] {
    return this.#route(topic)
      .flatMap((group) => group.membersFor(topic))
      .map(({ peer, delivery, queue }) => ({
        peer,
        subscribers: 1,
        delivery,
        path: peer === this.#c.self ? 'local' : 'direct',
        reason: `one idle member of queue group ${JSON.stringify(queue)} receives it`
      }))
  }

  backlogs(): [queue: string, messages: number][] {
    return Array.from(this.#groups, ([queue, group]) => [queue, group.waiting])
  }

  /** Advances the handover of a stopping node. Returns the number of publications that members have yet to confirm. */
  drain(): number {
    const now = this.#c.clock.monotonic()
    this.#handoverAt ??= now + HANDOVER_DELAY_MS
    let remaining = 0
    for (const group of this.#groups.values()) {
      remaining += group.waiting > 0 && now < this.#handoverAt ? group.waiting : group.handOver(now, this.#c.self)
    }
    return remaining
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    for (const [queue, { waiting }] of this.#groups) if (waiting > 0) this.#c.dropped(queue, waiting, 'closed')
    this.#groups.clear()
    this.#groupOf.clear()
  }

  #route(topic: string): readonly QueueGroup[] {
    if (this.#groups.size === 0) return NO_GROUPS
    const known = this.#routes.get(topic, this.#generation)
    return (
      known ??
      this.#routes.set(
        topic,
        this.#generation,
        [...this.#groups.values()].filter((group) => group.wants(topic))
      )
    )
  }

  #group(queue: string): QueueGroup {
    let group = this.#groups.get(queue)
    if (group === undefined) {
      const session = (this.#session ??= randomId(this.#c.rng))
      group = new QueueGroup(this.#c.limits.queue, {
        serial: () => ++this.#serial,
        send: (peer, assignment) => this.#c.send(peer, { ...assignment, session }),
        dropped: (messages, reason) => this.#c.dropped(queue, messages, reason),
        poisoned: (job) => this.#c.poisoned(queue, job)
      })
      this.#groups.set(queue, group)
    }
    return group
  }

  /** Schedules a dispatch for the end of the turn. */
  #touch(group: QueueGroup): QueueGroup {
    if (this.#changed.size === 0) this.#c.clock.endOfTurn(() => this.#dispatch())
    this.#changed.add(group)
    return group
  }

  #dispatch(): void {
    if (this.#stopped) return
    const { clock, self, relieved } = this.#c
    const groups = [...this.#changed]
    this.#changed.clear()
    for (const group of groups) group.dispatch(clock.monotonic(), this.#handoverAt === undefined ? undefined : self)
    this.#timer ??= clock.after(TICK_MS, () => this.#tick())
    relieved()
  }

  #tick(): void {
    this.#timer = undefined
    this.#generation++
    for (const [queue, group] of this.#groups) {
      if (group.active) this.#touch(group).tick(this.#c.clock.monotonic())
      if (group.obsolete) this.#groups.delete(queue)
    }
    for (const [key, group] of this.#groupOf) if (!group.has(key)) this.#groupOf.delete(key)
  }
}

/** Random, so that a restart or a restored data folder does not repeat an id. */
export function randomId(rng: RandomSource): number {
  return Buffer.from(rng.bytes(6)).readUIntBE(0, 6)
}
