import { MeshError } from '../../protocols/errors.ts'
import { ANY_TOPIC } from '../../protocols/gossip/constants.ts'
import type { Eviction } from '../../protocols/gossip/messages.ts'
import { PatternTrie } from '../base/core/collections/pattern-trie.ts'
import { BoundedQueue } from '../base/core/flow/bounded-queue.ts'
import type { QueueLimits } from '../base/core/flow/watermarks.ts'
import { QueuedIterator } from '../base/queued-iterator.ts'
import type { MessageCodec } from '../pubsub/common/types.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { GossipEvent, Rumour } from './types.ts'

const GAPS = {
  evicted: 'the mesh had too many and has evicted some. Use a shorter ttl.',
  clock: "their origin's clock differs from this node's by more than security.clockSkew. Correct the clocks."
} as const

/** The node's rumour listeners, indexed by topic pattern. */
export class Listeners {
  readonly #components: Omit<RumourListenerComponents, 'left'>
  readonly #patterns = new PatternTrie<Set<RumourListener>>()

  constructor(components: Omit<RumourListenerComponents, 'left'>) {
    this.#components = components
  }

  get size(): number {
    return this.#patterns.size
  }

  add(pattern: string, limits: QueueLimits, before: Iterator<ReceivedRumour>, signal?: AbortSignal): RumourListener {
    const listeners = this.#patterns.get(pattern) ?? new Set()
    const abort = (): void => listener.close()
    const left = (listener: RumourListener): void => {
      signal?.removeEventListener('abort', abort)
      listeners.delete(listener)
      if (listeners.size === 0 && this.#patterns.get(pattern) === listeners) this.#patterns.delete(pattern)
    }
    const listener = new RumourListener(pattern, limits, before, { ...this.#components, left })
    this.#patterns.set(pattern, listeners.add(listener))
    if (signal?.aborted) listener.close()
    signal?.addEventListener('abort', abort, { once: true })
    return listener
  }

  offer(rumour: ReceivedRumour): void {
    for (const listeners of this.#patterns.match(rumour.topic, [])) {
      for (const listener of listeners) listener.offer(rumour)
    }
  }

  evicted(evictions: readonly Eviction[]): void {
    for (const [topic, until] of evictions) for (const listener of this.#matching(topic)) listener.evicted(until)
  }

  /** Reports a packet with these topics whose time is too far from this node's. */
  skewed(topics: readonly string[]): void {
    for (const listener of new Set(topics.flatMap((topic) => this.#matching(topic)))) listener.missed('clock')
  }

  #matching(topic: string): RumourListener[] {
    const sets = topic === ANY_TOPIC ? [...this.#patterns.values()] : this.#patterns.match(topic, [])
    return sets.flatMap((listeners) => [...listeners])
  }

  stop(): void {
    for (const listeners of [...this.#patterns.values()]) for (const listener of [...listeners]) listener.close()
  }
}

/** An undecoded rumour. Its bytes are shared and immutable. */
export interface ReceivedRumour {
  readonly topic: string
  readonly bytes: Uint8Array
  readonly hops: number
  readonly origin: string
}

interface RumourListenerComponents {
  codec: Pick<MessageCodec, 'decode' | 'refusal'>
  coalescer: Coalescer
  emit(event: GossipEvent): void
  dropped(): void
  left(listener: RumourListener): void
}

/**
 * Lazily yields the rumours that were stored when it was created, then new ones from a bounded queue. If that overflows,
 * it yields the queued rumours, throws `ERR_GAP` and closes. After any other gap it throws `ERR_GAP` once it has nothing to
 * yield, and stays open. Invariant: reads are pending only while nothing is available.
 */
export class RumourListener extends QueuedIterator<Rumour> {
  readonly pattern: string
  readonly #closed = Promise.withResolvers<void>()
  readonly closed: Promise<void> = this.#closed.promise
  #before: Iterator<ReceivedRumour>
  readonly #queue: BoundedQueue<ReceivedRumour>
  readonly #components: RumourListenerComponents
  #overflow: MeshError | undefined
  /** When the last evicted rumour that it has reported expires, in ms since the Unix epoch. */
  #evictedUntil = 0
  #gap: MeshError | undefined

  constructor(
    pattern: string,
    limits: QueueLimits,
    before: Iterator<ReceivedRumour>,
    components: RumourListenerComponents
  ) {
    super()
    this.pattern = pattern
    this.#before = before
    this.#components = components
    this.#queue = new BoundedQueue(limits, 'drop-newest', () => this.#overflowed())
  }

  offer(heard: ReceivedRumour): void {
    if (!this.hasReader) {
      if (this.#overflow === undefined) this.#queue.push(heard, heard.bytes.length)
      return
    }
    const rumour = this.#read(heard)
    if (rumour !== undefined) this.deliver(rumour)
  }

  evicted(until: number): void {
    if (until <= this.#evictedUntil) return
    this.#evictedUntil = until
    this.missed('evicted')
  }

  missed(reason: keyof typeof GAPS): void {
    const { pattern } = this
    const problem = `The listener for "${pattern}" may miss rumours, because ${GAPS[reason]}`
    const error = new MeshError('ERR_GAP', `${problem} Loop over the same listener to continue.`, {
      details: { pattern, reason }
    })
    if (this.hasReader) this.deliver(error)
    else this.#gap = error
  }

  #overflowed(): void {
    const { pattern } = this
    const problem = `The listener for "${pattern}" fell more than ${this.#queue.length} rumours behind, and has missed the later ones.`
    this.#overflow = new MeshError('ERR_GAP', `${problem} Read faster or raise maxQueue, and listen again.`, {
      details: { pattern, reason: 'overflow' }
    })
    this.#components.dropped()
  }

  override next(): Promise<IteratorResult<Rumour>> {
    const gap = this.#overflow ?? this.#gap
    if (gap === undefined) return super.next()
    const value = this.take()
    if (value !== undefined) return Promise.resolve({ done: false, value })
    this.#gap = undefined
    if (gap === this.#overflow) this.close()
    return Promise.reject(gap)
  }

  protected discard(): void {
    this.#overflow = undefined
    this.#gap = undefined
    this.#before = [].values()
    this.#queue.clear()
  }

  protected detach(): void {
    // A closed listener yields nothing more, not even buffered rumours.
    this.discard()
    this.#components.left(this)
    this.#closed.resolve()
  }

  protected take(): Rumour | undefined {
    for (;;) {
      const { done, value } = this.#before.next()
      const heard = done ? this.#queue.shift() : value
      if (heard === undefined) return undefined
      const rumour = this.#read(heard)
      if (rumour !== undefined) return rumour
    }
  }

  /**
   * Decodes a private copy. Returns undefined if it is malformed or too large, or claims a different topic or origin.
   */
  #read({ topic, bytes, hops, origin }: ReceivedRumour): Rumour | undefined {
    const { codec, coalescer, emit } = this.#components
    const refusal = codec.refusal(bytes, origin)
    try {
      if (refusal !== undefined) throw refusal
      const message = codec.decode(bytes, origin)
      if (message.routing?.topic === topic) return { message, hops, origin }
    } catch {
      // Reported below.
    }
    const reason = refusal === undefined ? 'malformed' : 'too-large'
    coalescer.note(`${reason} ${origin}`, 0, (count) => emit({ kind: 'refused', peer: origin, reason, count }))
    return undefined
  }
}
