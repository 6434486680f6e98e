/** Buffers publications that are blocked by backpressure. */

import { MeshError } from '../../protocols/errors.ts'
import { Shares } from '../base/core/flow/fair-share.ts'

export interface BufferedPublish {
  topic: string
  /** Set if a subscription's handler has made it. */
  handler?: string | undefined
  size: number
  canResume(): boolean
  /** Dispatches the message. */
  resume(): void
  fail(error: unknown): void
}

/** Each topic has an independent FIFO queue. All share one byte limit, with a reserve for the topics that use little. */
export class PublishBuffer {
  readonly #limit: number
  readonly #topics = new Map<string, Set<BufferedPublish>>()
  readonly #bytes = new Shares()

  constructor(limit: number) {
    this.#limit = limit
  }

  get length(): number {
    return this.#topics.values().reduce((sum, queue) => sum + queue.size, 0)
  }

  holds(topic: string): boolean {
    return this.#topics.size > 0 && this.#topics.has(topic)
  }

  /** Throws `ERR_QUEUE_FULL` at the limit. An empty buffer accepts any size. */
  enter(waiting: BufferedPublish): void {
    if (this.#bytes.total > 0 && !this.#bytes.fits(this.#limit, ownerOf(waiting), waiting.size)) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${this.#bytes.total} bytes of publications are already waiting for slow subscribers. Await publish() before publishing more.`
      )
    }
    this.#bytes.add(ownerOf(waiting), waiting.size)
    this.#topics.set(waiting.topic, (this.#topics.get(waiting.topic) ?? new Set()).add(waiting))
  }

  /** Does nothing if the publication has already left. */
  cancel(waiting: BufferedPublish): void {
    const queue = this.#topics.get(waiting.topic)
    if (!queue?.delete(waiting)) return
    this.#bytes.add(ownerOf(waiting), -waiting.size)
    if (queue.size === 0) this.#topics.delete(waiting.topic)
  }

  /** Dispatches the publications of unblocked topics. */
  pump(): void {
    for (const queue of this.#topics.values()) {
      for (const waiting of queue) {
        if (!waiting.canResume()) break
        this.cancel(waiting)
        waiting.resume()
      }
    }
  }

  stop(error: unknown): void {
    for (const queue of this.#topics.values()) {
      for (const waiting of queue) {
        this.cancel(waiting)
        waiting.fail(error)
      }
    }
  }
}

/** A burst must not take the room of the handler that is working it off. */
function ownerOf({ topic, handler }: BufferedPublish): string {
  return handler ?? topic
}
