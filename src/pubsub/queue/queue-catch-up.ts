/** Gives a queue group the publications that a member was owed before this node heard of it. */

import type { LogEntry } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { covers, matches } from '../../base/core/topic-pattern.ts'
import type { QueueInterest } from '../core/interest.ts'
import type { WayContext } from '../way.ts'
import type { QueueGroup } from './core/queue-group.ts'

/** The part of this node's publication log that serves a member of which the node heard late. */
export interface RecentPublications {
  readonly newest: number
  readonly began: number
  readonly topics: { find(pattern: string, after: number, to: number): string | undefined }
  cutAt(time: number): { after: number }
  recentSince(pattern: string, after: number): { entries: LogEntry[]; evictedTopic?: string | undefined }
}

export interface QueueCatchUpPorts {
  /** Called after each search, also if it has found nothing. */
  found(queue: string, entries: readonly LogEntry[]): void
  lost(queue: string, topic: string, reason: 'retention' | 'no-members'): void
}

/** The group has not been given a pattern's entries in `(after, to]`, except those that match one of `served`. */
interface Unserved {
  readonly after: number
  to: number
  readonly served: readonly string[]
}

const MAX_GROUPS = 4_096
/** How long a group's newer publications wait for the older ones. */
const HOLD_MS = 3_000

export class QueueCatchUp {
  readonly #c: WayContext
  readonly #log: RecentPublications
  readonly #ports: QueueCatchUpPorts
  /** For each queue, the end of this node's log when a member last left. Earlier publications were in its backlog. */
  readonly #servedThrough = new BoundedMap<string, number>(MAX_GROUPS)
  /** By queue and pattern. It is kept because the first member that this node hears of need not be the oldest. */
  readonly #unserved = new Map<string, Map<string, Unserved>>()
  readonly #searches = new Set<{ group: QueueGroup; holdsUntil: number }>()

  constructor(context: WayContext, log: RecentPublications, ports: QueueCatchUpPorts) {
    this.#c = context
    this.#log = log
    this.#ports = ports
  }

  /** The number of members whose clocks are being read. */
  get pending(): number {
    return this.#searches.size
  }

  holds(group: QueueGroup, now: number): boolean {
    for (const search of this.#searches) if (search.group === group && now < search.holdsUntil) return true
    return false
  }

  left(queue: string): void {
    this.#servedThrough.touch(queue, this.#log.newest)
    this.#unserved.delete(queue)
  }

  /** The group has neither members nor vacancies any more. */
  forget(queue: string): void {
    this.#unserved.delete(queue)
  }

  /** Another node has reported a vacancy. Its member may only be cut off, and is then owed earlier publications too. */
  vacated(queue: string, pattern: string, served: readonly string[]): void {
    const hasPublished = this.#log.topics.find(pattern, this.#log.began, this.#log.newest) !== undefined
    if (hasPublished && !served.some((own) => covers(own, pattern))) this.#beginServing(queue, pattern, served)
  }

  #beginServing(queue: string, pattern: string, served: readonly string[]): void {
    const range = { after: this.#servedThrough.get(queue) ?? this.#log.began, to: this.#log.newest, served }
    this.#unserved.set(queue, (this.#unserved.get(queue) ?? new Map()).set(pattern, range))
  }

  /** `served` are the patterns that the group wanted before the member joined. */
  joined(group: QueueGroup, served: readonly string[], peer: string, member: QueueInterest): void {
    const { view, clock, steady, peerClocks } = this.#c
    const { queue, pattern, created } = member
    const log = this.#log
    const isFirst = !served.some((own) => covers(own, pattern))
    if (isFirst) this.#beginServing(queue, pattern, served)
    const range = this.#unserved.get(queue)?.get(pattern)
    const topic = range && log.topics.find(pattern, range.after, range.to)
    if (range === undefined || topic === undefined || created === undefined) return
    const mayBeOwed = isFirst && view.mayBeLate(peer)
    const search = { group, holdsUntil: mayBeOwed ? clock.monotonic() + HOLD_MS : 0 }
    const sequenceAt = (time: number): number => Math.min(range.to, log.cutAt(time).after)
    const located = (time: number | undefined): void => {
      this.#searches.delete(search)
      if (time === undefined && mayBeOwed) this.#reportLoss(member, range, topic, 'no-members')
      const isLate = time !== undefined && view.learnsLate(peer, steady.fromMonotonic(time))
      this.#supply(member, range, isLate ? sequenceAt(time) : range.to)
    }
    this.#searches.add(search)
    peerClocks.locate(peer, created, { sequenceAt, located })
  }

  /** Supplies the part of the range above the sequence number `start`. */
  #supply(member: QueueInterest, range: Unserved, start: number): void {
    const { queue, pattern } = member
    const after = Math.max(range.after, start)
    const { to } = range
    range.to = after
    const mayMatch = this.#log.topics.find(pattern, after, to) !== undefined
    const { entries = [], evictedTopic } = mayMatch ? this.#log.recentSince(pattern, after) : {}
    if (evictedTopic !== undefined) this.#reportLoss(member, range, evictedTopic, 'retention')
    const isOwed = ({ sequence, topic }: LogEntry): boolean =>
      sequence <= to && matches(pattern, topic) && !wasServed(range, topic)
    this.#ports.found(queue, entries.filter(isOwed))
  }

  #reportLoss(member: QueueInterest, range: Unserved, topic: string, reason: 'retention' | 'no-members'): void {
    if (member.delivery === 'at-least-once' && !wasServed(range, topic)) this.#ports.lost(member.queue, topic, reason)
  }
}

function wasServed({ served }: Unserved, topic: string): boolean {
  return served.some((pattern) => matches(pattern, topic))
}
