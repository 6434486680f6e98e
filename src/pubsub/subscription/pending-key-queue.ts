/**
 * Postpones at-least-once messages whose publisher is not supplying its keys, so that other publishers can continue.
 */

import type { PubSubEvent } from '../common/types.ts'
import type { FetchCapacity } from '../core/fetch-capacity.ts'
import type { BacklogIterator } from './backlog.ts'
import type { Lease, LeaseQueue } from './core/lease-queue.ts'
import { PostponedQueue } from './core/postponed-queue.ts'
import type { Shed } from './core/shedding.ts'
import type { HandlerLoop } from './handler-loop.ts'

/** Holds back a publisher's messages until `end` is called. */
export interface Postponement {
  /** Whether the subscription has closed. */
  readonly closed: boolean
  end(): void
}

export interface ReliableIterator extends BacklogIterator, HandlerLoop {
  /** Acknowledges the current message without starting the next. */
  decline(): void
  /**
   * Postpones the current message and all later ones from its publisher. Returns undefined if total order forbids that.
   */
  postpone(): Postponement | undefined
}

/** A message, or a gap notice, which has no publisher. */
interface Item {
  readonly publisher?: string
  /** Set if the item came from a log. */
  readonly offset: unknown
  readonly feed?: unknown
}

/** The owning subscription. */
interface Reader {
  readonly owner: string
  readonly pattern: string
  readonly signal: AbortSignal
  readonly capacity: FetchCapacity
  /** The feed of the messages that are not totally ordered. */
  readonly feed: unknown
}

export interface PendingKeyQueueComponents<T> {
  emit(event: PubSubEvent): void
  /** Called when the main queue may have more capacity. */
  relieved(): void
  /** Called when postponed messages return to the queue. */
  back(): void
  /** Called for a message that does not fit. `shed` is set for the first of each publisher. */
  lost(lease: Lease<T>, publisher: string, shed: Shed | undefined): void
}

export class PendingKeyQueue<T extends Item> {
  readonly #reader: Reader
  readonly #postponed: PostponedQueue<T>
  readonly #components: PendingKeyQueueComponents<T>

  constructor(reader: Reader, queue: LeaseQueue<T>, components: PendingKeyQueueComponents<T>) {
    this.#reader = reader
    this.#postponed = new PostponedQueue(queue, reader.capacity)
    this.#components = components
  }

  postpone(lease: Lease<T>): Postponement | undefined {
    const publisher = this.#publisherOf(lease)
    if (publisher === undefined) return undefined
    if (!this.#postponed.has(publisher)) this.#notify(publisher, false)
    this.#postponed.begin(publisher)
    this.takes(lease)
    const { signal } = this.#reader
    return {
      get closed() {
        return signal.aborted
      },
      end: () => {
        if (signal.aborted || !this.#postponed.has(publisher)) return
        this.#postponed.end(publisher)
        this.#notify(publisher, true)
        this.#components.back()
      }
    }
  }

  /** If the item's publisher is postponed, stores or sheds the item and returns true. */
  takes(lease: Lease<T>): boolean {
    const publisher = this.#postponed.idle ? undefined : this.#publisherOf(lease)
    if (publisher === undefined || !this.#postponed.has(publisher)) return false
    // Log entries are already bounded by credit.
    if (lease.item.offset !== undefined || this.#postponed.fits(lease)) {
      this.#postponed.add(publisher, lease)
      this.#components.relieved()
    } else this.#components.lost(lease, publisher, this.#postponed.shed.add(publisher))
    return true
  }

  /** Returns undefined for a totally ordered item. */
  #publisherOf({ item }: Lease<T>): string | undefined {
    return item.feed === this.#reader.feed ? item.publisher : undefined
  }

  #notify(publisher: string, released: boolean): void {
    const { owner, pattern } = this.#reader
    this.#components.emit({ kind: 'unopened', owner, pattern, publisher, released })
  }
}
