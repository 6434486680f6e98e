/** The owner's queues of asks for a rate limit. */

import type { Ask } from '../../../protocols/rate-limits/messages.ts'
import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import type { BucketTable } from './bucket-table.ts'

/** The asks for one key. It is due when its first ask can be answered. */
interface Line extends Due {
  readonly key: string
  asks: { from: string; ask: Ask }[]
}

/** `remaining` is undefined if the table has no room for the key. */
export type Answer = (to: string, ask: Ask, tokens: number, remaining: number | undefined) => void

const AT_ONCE = Number.NEGATIVE_INFINITY

/**
 * Each key has a FIFO queue with one entry per node, so nodes are served in rotation. Grants cover whole requests, so
 * that leased tokens are usable. An entry whose first need exceeds the reach keeps its position but is passed over.
 */
export class TokenRequests {
  readonly #table: BucketTable
  readonly #lines = new Map<string, Line>()
  readonly #due = new DeadlineHeap<Line>()

  constructor(table: BucketTable) {
    this.#table = table
  }

  /** The number of keys with asks. */
  get size(): number {
    return this.#lines.size
  }

  /** When `serve` next has work, in monotonic ms. */
  get next(): number {
    return this.#due.next
  }

  /** The ask takes the position of the node's previous one. Without `needs`, it only cancels that. */
  add(from: string, ask: Ask): void {
    const { key } = ask
    const line = this.#lines.get(key) ?? { key, asks: [], at: AT_ONCE, slot: -1 }
    this.#lines.set(key, line)
    const at = line.asks.findIndex((waiting) => waiting.from === from)
    if (ask.needs.length > 0) line.asks[at < 0 ? line.asks.length : at] = { from, ask }
    else if (at >= 0) line.asks.splice(at, 1)
    this.#schedule(line, AT_ONCE)
  }

  /** Looks at all queues again, after a change of the share or the quota, and drops the asks of `without`. */
  review(without?: string): void {
    for (const line of this.#lines.values()) {
      if (without !== undefined) line.asks = line.asks.filter(({ from }) => from !== without)
      this.#schedule(line, AT_ONCE)
    }
  }

  /** Answers the asks that are due. */
  serve(share: number, now: number, answer: Answer): void {
    for (let line = this.#due.take(now); line !== undefined; line = this.#due.take(now))
      this.#serve(line, share, now, answer)
  }

  #serve(line: Line, share: number, now: number, answer: Answer): void {
    const table = this.#table
    const { key, asks } = line
    const reach = table.reach(share)
    const hasRoom = table.admits(key)
    let wait: number | undefined
    line.asks = []
    for (const waiting of asks) {
      const { from, ask } = waiting
      const tokens = hasRoom && wait === undefined ? this.#take(ask, share, asks.length === 1) : 0
      if (!hasRoom) answer(from, ask, 0, undefined)
      else if (tokens > 0 || !ask.patient) answer(from, ask, tokens, table.available(key, share))
      else {
        line.asks.push(waiting)
        if (ask.needs[0]! <= reach) wait ??= table.wait(key, ask.needs[0]!, share)
      }
    }
    // Rounding must not make the line due again at this instant.
    this.#schedule(line, now + Math.max(0.01, wait ?? Number.POSITIVE_INFINITY))
  }

  #take({ key, needs, ahead }: Ask, share: number, isAlone: boolean): number {
    const table = this.#table
    const available = table.available(key, share)
    let tokens = 0
    for (const need of needs) {
      if (tokens + need > available) break
      tokens += need
    }
    if (tokens === 0) return 0
    // A prefetch may expire unused, so it is at most half of the rest, and at most what one second refills.
    if (isAlone) tokens += Math.floor(Math.min(ahead, (available - tokens) / 2, table.quota.refillRate))
    table.take(key, tokens, share)
    return tokens
  }

  #schedule(line: Line, at: number): void {
    this.#due.remove(line)
    line.at = at
    if (line.asks.length === 0) this.#lines.delete(line.key)
    else this.#due.add(line)
  }
}
