/** Tells how far each consumer is behind, and who holds it. */

import type { PositionRecord, PositionsReply } from '../../../../protocols/replicated-topics/messages.ts'
import type { Consumer } from '../core/topic-table.ts'
import { UnreadCounter } from '../core/unread-counter.ts'
import { isExpiredBacklog } from './expired-backlogs.ts'
import { type MemberLeases, peerOf } from './member-leases.ts'
import { agentOf, lastUseOf, positionOf } from './positions.ts'
import { isReservation } from './reservations.ts'
import type { Term } from './types.ts'

const PAGE_SIZE = 500
const MAX_HOLDERS = 16

/** It belongs to one leadership, so a node that stops leading reports nothing. */
export class PositionReports {
  readonly #term: Term
  readonly #leases: MemberLeases
  readonly #unread: UnreadCounter

  constructor(term: Term, leases: MemberLeases) {
    this.#term = term
    this.#leases = leases
    this.#unread = new UnreadCounter(term.state.table)
  }

  all(): PositionRecord[] {
    const now = this.#term.logTime()
    return Array.from(this.#positions, (consumer) => this.#recordOf(consumer, now))
  }

  get #positions(): IteratorObject<Consumer> {
    return this.#term.state.table.consumers.values().filter((one) => !isReservation(one) && !isExpiredBacklog(one))
  }

  /** Pages are in the order of the consumers' keys, which every leader has. */
  async page(peer: string, after = ''): Promise<PositionsReply> {
    const { state, admission, owners, confirm, logTime } = this.#term
    await confirm()
    const { consumers } = state.table
    const keys = [...this.#positions.map(({ key }) => key).filter((key) => key > after)].sort().values()
    const isOwn = (one: Consumer): boolean =>
      admission.allows('subscribe', peer, one.pattern) && owners.mayUse(peer, one)
    const visible = owners.isAdmin(peer) ? keys : keys.filter((key) => isOwn(consumers.get(key)!))
    const page = [...visible.take(PAGE_SIZE)]
    const positions = page.map((key) => this.#recordOf(consumers.get(key)!, logTime()))
    return { positions, next: page[PAGE_SIZE - 1] }
  }

  /** The publications that the consumer has not finished, and the time of the oldest. */
  unfinished(consumer: Consumer): { lag: number; since: number } {
    const { queue, read, open, early } = consumer
    const { messages, since } = this.#unread.count(consumer, positionOf(consumer))
    if (queue === '') return { lag: messages, since }
    return { lag: Math.max(0, this.#unread.count(consumer, read).messages - early.size) + open.size, since }
  }

  /** The matching publications between `after` and the consumer's start. */
  skipped(consumer: Consumer, after: number): number {
    if (after >= consumer.start) return 0
    return this.#unread.count(consumer, after).messages - this.#unread.count(consumer, consumer.start).messages
  }

  #recordOf(consumer: Consumer, now: number): PositionRecord {
    const { queue, name, pattern, durable } = consumer
    const { lag, since } = this.unfinished(consumer)
    const members = [...consumer.members].filter((member) => !this.#leases.hasLapsed(member))
    return {
      agent: agentOf(consumer) || undefined,
      queue: queue || undefined,
      name: name || undefined,
      pattern,
      durable,
      members: members.length,
      holders: [...new Set(members.map(peerOf))].slice(0, MAX_HOLDERS),
      lag,
      oldestUnreadAge: lag > 0 ? Math.max(0, now - since) : 0,
      lastUsedAt: members.some((member) => this.#leases.hasCalled(member)) ? now : Math.min(now, lastUseOf(consumer))
    }
  }
}
