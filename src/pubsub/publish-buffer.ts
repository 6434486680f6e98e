/** Buffers publications that are blocked by backpressure. */

import { MeshError } from '../../protocols/errors.ts'
import { Shares } from '../base/core/flow/fair-share.ts'

export interface BufferedPublish {
  topic: string
  size: number
  canResume(): boolean
  /** Dispatches the message. */
  resume(): void
  fail(error: unknown): void
  /** Set once it is cancelled or dispatched. */
  cancelled: boolean
}

/** Each topic has an independent FIFO queue. All share one byte limit, with a reserve for the topics that use little. */
export class PublishBuffer {
  readonly #limit: number
  readonly #topics = new Map<string, BufferedPublish[]>()
  #bytes = new Shares()

  constructor(limit: number) {
    this.#limit = limit
  }

  get length(): number {
    return this.#topics.values().reduce((sum, list) => sum + list.filter(({ cancelled }) => !cancelled).length, 0)
  }

  holds(topic: string): boolean {
    return this.#topics.size > 0 && this.#topics.has(topic)
  }

  /** Throws `ERR_QUEUE_FULL` at the limit. An empty buffer accepts any size. */
  enter(waiting: BufferedPublish): void {
    if (this.#bytes.total > 0 && !this.#bytes.fits(this.#limit, waiting.topic, waiting.size)) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${this.#bytes.total} bytes of publications are already waiting for slow subscribers. Await publish() before publishing more.`
      )
    }
    this.#bytes.add(waiting.topic, waiting.size)
    const list = this.#topics.get(waiting.topic)
    if (list === undefined) this.#topics.set(waiting.topic, [waiting])
    else list.push(waiting)
  }

  /** Frees the capacity immediately. `pump` removes the entry later. */
  cancel(waiting: BufferedPublish): void {
    if (waiting.cancelled) return
    waiting.cancelled = true
    this.#bytes.add(waiting.topic, -waiting.size)
  }

  /** Dispatches the publications of unblocked topics. */
  pump(): void {
    for (const [topic, list] of this.#topics) {
      let gone = 0
      for (const waiting of list) {
        if (!waiting.cancelled) {
          if (!waiting.canResume()) break
          this.cancel(waiting)
          waiting.resume()
        }
        gone++
      }
      if (gone === list.length) this.#topics.delete(topic)
      else if (gone > 0) list.splice(0, gone)
    }
  }

  stop(error: unknown): void {
    for (const list of this.#topics.values()) for (const waiting of list) if (!waiting.cancelled) waiting.fail(error)
    this.#topics.clear()
    this.#bytes = new Shares()
  }
}
