/** Batches the items of a channel, and keeps large ones from delaying other attempts on a slow link. */

import { MAX_ITEM_BYTES } from '../../../../protocols/http2/channel.ts'
import type { Clock } from '../../../base/ports.ts'

export const SHORT_ITEM_BYTES = 2_048
const MIN_WINDOW_BYTES = 32 * 2 ** 10
const MAX_WINDOW_BYTES = 4 * 2 ** 20
/** The window doubles or halves if a pong takes less or more than this many ms longer than the quickest one. */
const GROW_MS = 100
const SHRINK_MS = 500

export interface ItemSink {
  send(message: string): void
  ping(): void
}

/**
 * Nothing can overtake the data in a socket's buffers. So after a window of large items the outbox sends a ping, and
 * further ones wait for the pong.
 *
 * Invariant: an item overtakes waiting ones only if it is short and about an attempt that has none among them.
 */
export class ChannelOutbox {
  /** The length of the items that wait for a pong. */
  waitingLength = 0
  /** Set by each message. The owner resets it. */
  hasSent = false
  readonly #sink: ItemSink
  readonly #clock: Clock
  #batch: string[] = []
  #batchLength = 0
  #waiting: (readonly [item: string, job: number | undefined])[] = []
  readonly #waitingJobs = new Set<number | undefined>()
  #window = MIN_WINDOW_BYTES
  #room = MIN_WINDOW_BYTES
  #pingedAt: number | undefined
  #quickestMs = Number.POSITIVE_INFINITY

  constructor(sink: ItemSink, clock: Clock) {
    this.#sink = sink
    this.#clock = clock
  }

  add(item: string, job: number | undefined): void {
    const isLarge = item.length > SHORT_ITEM_BYTES
    const followsWaiting = job === undefined ? this.#waiting.length > 0 : this.#waitingJobs.has(job)
    if (followsWaiting || (isLarge && this.#pingedAt !== undefined)) {
      this.#waiting.push([item, job])
      this.#waitingJobs.add(job)
      this.waitingLength += item.length
      return
    }
    if (this.#batchLength + item.length > MAX_ITEM_BYTES) this.write()
    this.#batch.push(item)
    this.#batchLength += item.length
    if (isLarge) this.#room -= item.length
    if (this.#room > 0 || this.#pingedAt !== undefined) return
    this.write()
    this.#pingedAt = this.#clock.monotonic()
    this.#sink.ping()
  }

  write(): void {
    if (this.#batch.length === 0) return
    this.#sink.send(`[${this.#batch.join()}]`)
    this.#batch = []
    this.#batchLength = 0
    this.hasSent = true
  }

  /** Call `write()` afterwards. A peer may also send a pong unasked. */
  onPong(): void {
    if (this.#pingedAt === undefined) return
    const ms = this.#clock.monotonic() - this.#pingedAt
    this.#quickestMs = Math.min(this.#quickestMs, ms)
    if (ms > this.#quickestMs + SHRINK_MS) this.#window = Math.max(MIN_WINDOW_BYTES, this.#window / 2)
    else if (ms < this.#quickestMs + GROW_MS && this.#waiting.length > 0)
      this.#window = Math.min(MAX_WINDOW_BYTES, 2 * this.#window)
    this.#room = this.#window
    this.#pingedAt = undefined
    const waiting = this.#waiting
    this.dropWaiting()
    for (const [item, job] of waiting) this.add(item, job)
  }

  dropWaiting(): void {
    this.#waiting = []
    this.#waitingJobs.clear()
    this.waitingLength = 0
  }
}
