/** Detects peers that send requests but do not read the replies. */

import { MeshError } from '../../protocols/errors.ts'
import type { StreamLink } from './link.ts'

/** Limit across a peer's inbound links, as a multiple of `queueBytes`: 32 MiB by default. */
const MAX_QUEUES = 4
/** Replies that a slow network is carrying count this much less, so several of the largest size fit. */
const MOVING_DISCOUNT = 4
/** Allows for the first progress report on a long path. */
const REPORT_WAIT_MS = 2_000

export interface SlowReaderLimits {
  /** Bytes that may wait in one link. */
  queueBytes: number
  /** Time in ms within which a queue must make progress. */
  readTimeout: number
}

/**
 * Per-link limits alone would let many links and identities exhaust memory. Outbound links are exempt, since local
 * senders control them.
 */
export class SlowReaderGuard {
  readonly #limits: SlowReaderLimits
  readonly #seen = new WeakMap<StreamLink, { queued: number; carried: number; at: number }>()

  constructor(limits: SlowReaderLimits) {
    this.#limits = limits
  }

  /**
   * Returns those of one peer's inbound links that must be aborted. Call about once a second with the monotonic time.
   */
  of(links: Iterable<StreamLink>, now: number): [StreamLink, MeshError][] {
    const aborted: [StreamLink, MeshError][] = []
    let waiting = 0
    for (const link of links) {
      const stalled = this.#stalledFor(link, now)
      const awaitsNetwork = stalled < REPORT_WAIT_MS || link.progress.isSending || link.isInterrupted
      waiting += awaitsNetwork ? link.queued / MOVING_DISCOUNT : link.queued
      if (waiting <= MAX_QUEUES * this.#limits.queueBytes && stalled <= this.#limits.readTimeout) continue
      aborted.push([link, new MeshError('ERR_LIMIT', `${link.peer} does not read its replies`)])
    }
    return aborted
  }

  #stalledFor(link: StreamLink, now: number): number {
    if (!link.awaited) {
      this.#seen.delete(link)
      return 0
    }
    const { queued, carried } = link
    const seen = this.#seen.get(link)
    if (seen !== undefined && carried === seen.carried && queued >= seen.queued) {
      seen.queued = queued
      return now - Math.max(seen.at, link.progress.stalledFrom)
    }
    this.#seen.set(link, { queued, carried, at: now })
    return 0
  }
}
