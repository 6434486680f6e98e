/** Buffers publications that are blocked by backpressure. */

import { MeshError } from '../../protocols/errors.ts'
import { Shares } from '../base/core/flow/fair-share.ts'

export interface BufferedPublish {
  topic: string
  isFromHandler: boolean
  size: number
  canResume(): boolean
  /** Dispatches the message. */
  resume(): void
  fail(error: unknown): void
}

/**
 * Each topic has a FIFO queue, and another for the publications of handlers. A handler may be working off the backlog
 * that blocks the others, so it must not wait behind them. All queues share one byte limit, with a reserve for those that
 * use little.
 */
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

  /** Whether a publication has to wait behind earlier ones. */
  holds(topic: string, isFromHandler = false): boolean {
    if (this.#topics.size === 0) return false
    return this.#topics.has(ownerOf({ topic, isFromHandler: true })) || (!isFromHandler && this.#topics.has(topic))
  }

  /** Throws `ERR_QUEUE_FULL` at the limit. An empty buffer accepts any size. */
  enter(waiting: BufferedPublish, describe: () => { text: string; details: Record<string, unknown> }): void {
    if (this.#bytes.total > 0 && !this.#bytes.fits(this.#limit, ownerOf(waiting), waiting.size)) {
      const { text, details } = describe()
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${this.#bytes.total} bytes of publications are already waiting for slow subscribers. Await publish() before publishing more.${text}`,
        { details }
      )
    }
    this.#bytes.add(ownerOf(waiting), waiting.size)
    this.#topics.set(ownerOf(waiting), (this.#topics.get(ownerOf(waiting)) ?? new Set()).add(waiting))
  }

  /** Does nothing if the publication has already left. */
  cancel(waiting: BufferedPublish): void {
    const queue = this.#topics.get(ownerOf(waiting))
    if (!queue?.delete(waiting)) return
    this.#bytes.add(ownerOf(waiting), -waiting.size)
    if (queue.size === 0) this.#topics.delete(ownerOf(waiting))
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

function ownerOf({ topic, isFromHandler }: Pick<BufferedPublish, 'topic' | 'isFromHandler'>): string {
  return isFromHandler ? `handlers ${topic}` : topic
}
