/** The async iterator behind `gossip.listen()`. */

import type { Message } from '../../protocols/envelope/message.ts'
import { BoundedQueue } from '../base/core/bounded-queue.ts'
import type { QueueLimits } from '../base/core/watermarks.ts'
import type { MessageCodec } from '../pubsub/types.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { GossipEvent, Rumour } from './types.ts'

/** An undecoded rumour. Its bytes are shared and immutable. */
export interface ReceivedRumour {
  readonly topic: string
  readonly bytes: Uint8Array
  readonly hops: number
  readonly origin: string
}

export interface RumourListenerComponents {
  codec: Pick<MessageCodec, 'decode'>
  coalescer: Coalescer
  emit(event: GossipEvent): void
  dropped(): void
  left(listener: RumourListener): void
}

/**
 * Lazily yields the rumours that were stored when it was created, then new ones from a bounded queue. Invariant: reads
 * are pending only while nothing is available.
 */
export class RumourListener implements AsyncIterableIterator<Rumour> {
  readonly pattern: string
  readonly #before: Iterator<ReceivedRumour>
  readonly #queue: BoundedQueue<ReceivedRumour>
  readonly #readers: ((result: IteratorResult<Rumour>) => void)[] = []
  readonly #components: RumourListenerComponents
  #closed = false

  constructor(
    pattern: string,
    limits: QueueLimits,
    before: Iterator<ReceivedRumour>,
    components: RumourListenerComponents
  ) {
    this.pattern = pattern
    this.#before = before
    this.#components = components
    this.#queue = new BoundedQueue(limits, 'drop-oldest', (_rumour, bytes) => this.#drop(bytes))
  }

  offer(heard: ReceivedRumour): void {
    const rumour = this.#readers.length > 0 ? this.#read(heard) : undefined
    if (rumour !== undefined) this.#readers.shift()!({ done: false, value: rumour })
    else if (this.#readers.length === 0) this.#queue.push(heard, heard.bytes.length)
  }

  next(): Promise<IteratorResult<Rumour>> {
    const value = this.#closed ? undefined : this.#take()
    if (value !== undefined) return Promise.resolve({ done: false, value })
    if (this.#closed) return Promise.resolve({ done: true, value: undefined })
    return new Promise((take) => this.#readers.push(take))
  }

  return(): Promise<IteratorResult<Rumour>> {
    this.close()
    return Promise.resolve({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#queue.clear()
    this.#components.left(this)
    for (const take of this.#readers.splice(0)) take({ done: true, value: undefined })
  }

  #take(): Rumour | undefined {
    for (;;) {
      const { done, value } = this.#before.next()
      const heard = done ? this.#queue.shift() : value
      if (heard === undefined) return undefined
      const rumour = this.#read(heard)
      if (rumour !== undefined) return rumour
    }
  }

  /** Decodes a private copy. Returns undefined if it is malformed or claims a different topic or origin. */
  #read({ topic, bytes, hops, origin }: ReceivedRumour): Rumour | undefined {
    let message: Message
    try {
      message = this.#components.codec.decode(bytes, origin)
      if (message.routing?.topic === topic) return { message, hops, origin }
    } catch {
      // Reported below.
    }
    const { coalescer, emit } = this.#components
    coalescer.note(`malformed ${origin}`, 0, (count) =>
      emit({ kind: 'refused', peer: origin, reason: 'malformed', count })
    )
    return undefined
  }

  #drop(bytes: number): void {
    const { coalescer, emit, dropped } = this.#components
    dropped()
    const { pattern } = this
    const told = { kind: 'overflow', owner: 'gossip', pattern, overflow: 'drop-oldest', reason: 'queue-full' } as const
    coalescer.note(`overflow ${pattern}`, bytes, (messages, total) => emit({ ...told, messages, bytes: total }))
  }
}
