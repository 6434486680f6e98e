import type { QueueLimits } from '../../../base/core/flow/watermarks.ts'
import type { Lease, LeaseQueue } from './lease-queue.ts'

/**
 * Side queue for publishers whose messages cannot be decrypted yet. It preserves their order without blocking other
 * publishers. Its items use no capacity in the main queue.
 */
export class PostponedQueue<T> {
  readonly #queue: LeaseQueue<T>
  readonly #capacity: QueueLimits['maxQueue']
  readonly #leases = new Map<string, Lease<T>[]>()
  #messages = 0
  #bytes = 0

  constructor(queue: LeaseQueue<T>, capacity: QueueLimits['maxQueue']) {
    this.#queue = queue
    this.#capacity = capacity
  }

  /** Starts postponing the publisher's messages. */
  begin(publisher: string): void {
    if (!this.#leases.has(publisher)) this.#leases.set(publisher, [])
  }

  has(publisher: string): boolean {
    return this.#leases.has(publisher)
  }

  /** Whether no publisher is postponed. */
  get idle(): boolean {
    return this.#leases.size === 0
  }

  /** Whether the postponed messages have reached the main queue's limits. */
  get isFull(): boolean {
    return this.#messages >= this.#capacity.messages || this.#bytes >= this.#capacity.bytes
  }

  add(publisher: string, lease: Lease<T>): void {
    this.#leases.get(publisher)!.push(lease)
    this.#queue.setAside(lease)
    this.#messages++
    this.#bytes += lease.bytes
  }

  /** Moves the publisher's messages back to the front of the main queue. */
  end(publisher: string): void {
    for (const lease of this.#leases.get(publisher) ?? []) {
      this.#queue.putBack(lease)
      this.#messages--
      this.#bytes -= lease.bytes
    }
    this.#leases.delete(publisher)
  }
}
