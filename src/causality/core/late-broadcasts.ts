/** Detects the broadcasts that a message of a third host may have overtaken. */

import { BROADCAST_LIFETIME_MS } from './broadcast-log.ts'
import type { CausalSource } from './causal-source.ts'

/** Allows for an error in a broadcast's age, which comes from two wall clocks. */
const MARGIN_MS = 500
const REPORT_INTERVAL_MS = 1_000

/**
 * Every successor of a broadcast names it during `BROADCAST_LIFETIME_MS`. After that, its sender may have dropped the
 * dependency, and the receiver cannot tell such a successor from an unrelated message. Times are monotonic ms.
 */
export class LateBroadcasts {
  /** The producer and time of the latest delivery, and the time of the latest one from any other producer. */
  #producer = ''
  #latestAt = Number.NEGATIVE_INFINITY
  #otherAt = Number.NEGATIVE_INFINITY

  delivered(producer: string, now: number): void {
    if (producer !== this.#producer) {
      this.#producer = producer
      this.#otherAt = this.#latestAt
    }
    this.#latestAt = now
  }

  /** Call after `delivered`. `sentAt` is undefined unless the message is a broadcast. */
  needsReport(source: CausalSource, sentAt: number | undefined): boolean {
    if (sentAt === undefined || this.#otherAt - sentAt < BROADCAST_LIFETIME_MS - MARGIN_MS) return false
    // A report covers the messages that were delivered before it.
    if (this.#otherAt <= source.lateAt || this.#latestAt - source.lateAt < REPORT_INTERVAL_MS) return false
    source.lateAt = this.#latestAt
    return true
  }
}
