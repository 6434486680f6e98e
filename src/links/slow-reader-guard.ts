import { MeshError } from '../../protocols/errors.ts'
import type { StreamLink } from './link.ts'

/** What may wait for one peer on all the streams that it opened, in bounds of one: 32 MiB by default. A guess. */
const MAX = 4

export interface SlowReaderLimits {
  /** Bytes that may wait in one link. */
  queueBytes: number
  /** ms within which some of them have to leave. */
  readTimeout: number
}

/**
 * Notices who asks and does not read what is answered: one stream holds little, but whoever opens all that he may, under many
 * names, would fill the memory. What is sent of one's own accord may wait for as long as its senders like.
 */
export class SlowReaderGuard {
  readonly #limits: SlowReaderLimits
  readonly #seen = new WeakMap<StreamLink, { queued: number; carried: number; at: number }>()

  constructor(limits: SlowReaderLimits) {
    this.#limits = limits
  }

  /** Of the streams that one peer opened, those that it loses now. `now`: monotonic ms; to be asked every second or so. */
  *of(links: Iterable<StreamLink>, now: number): Generator<[StreamLink, MeshError]> {
    let waiting = 0
    for (const link of links) {
      waiting += link.queued
      if (waiting <= MAX * this.#limits.queueBytes && !this.#stands(link, now)) continue
      yield [link, new MeshError('ERR_LIMIT', `${link.peer} does not read its replies`)]
    }
  }

  #stands(link: StreamLink, now: number): boolean {
    const { queued, carried } = link
    const seen = this.#seen.get(link)
    if (link.awaited && seen !== undefined && carried === seen.carried && queued >= seen.queued) {
      seen.queued = queued
      return now - seen.at > this.#limits.readTimeout
    }
    this.#seen.set(link, { queued, carried, at: now })
    return false
  }
}
