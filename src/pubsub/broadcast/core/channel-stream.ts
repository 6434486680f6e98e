import type { Machine, Sink } from '../../../base/core/machine.ts'
import { backoff } from '../../../base/core/retry.ts'
import type { StreamLimits } from '../../core/stream-limits.ts'

/**
 * Reorders and deduplicates one publisher's packets on one broadcast channel. Missing packets are requested from the
 * publisher; those that it cannot supply are counted as lost and skipped.
 */
export type StreamInput<P> =
  /** `joined` is true if this node has joined the channel. Otherwise gaps are packets that were not meant for it. */
  | { kind: 'packet'; number: number; bytes: number; packet: P; joined: boolean }
  /** The publisher has finished a repair and will send nothing more in this range. */
  | { kind: 'skip'; from: number; to: number; lost: number }
  /** A relay showed that the packet exists, but it may be a replay. It is requested from the publisher. */
  | { kind: 'observed'; number: number }
  /** Requests a `synced` effect once all packets up to `number` are delivered or skipped. */
  | { kind: 'sync'; number: number; token: number }
  | { kind: 'timer' }

export type StreamEffect<P> =
  | { kind: 'deliver'; packet: P; number: number }
  | { kind: 'duplicate'; packet: P; number: number }
  | { kind: 'repair'; from: number; to: number }
  | { kind: 'lost'; packets: number }
  | { kind: 'synced'; token: number }
  /** Replaces the stream's only timer. */
  | { kind: 'set-timer'; ms: number }

const MAX_SYNCS = 64

/**
 * Reorder buffer. The packets before the first one received may have been lost, so they are requested like any gap. The
 * publisher returns only those that were meant for this node.
 *
 * Invariants: buffered numbers are above `#next`. Lower numbers were delivered, skipped, lost or not meant for this
 * node.
 */
export class ChannelStream<P> implements Machine<StreamInput<P>, StreamEffect<P>> {
  readonly #limits: StreamLimits
  readonly #mayHaveMissed: boolean
  readonly #held = new Map<number, { packet: P; bytes: number }>()
  #syncs: { number: number; token: number }[] = []
  #heldBytes = 0
  /** The next expected number, or 0 before the first packet. */
  #next = 0
  /** The highest number from a `told` input. */
  #announced = 0
  /** True until the initial gap closes. That gap is not counted as loss, since it may predate the subscription. */
  #opening = false
  /** Where the stream has guessed that it begins, until it moves on. */
  #guessed = 0
  #repairAttempts = 0
  #timing = false

  /** `mayHaveMissed` says that the node has listened for so long that an unrepaired initial gap counts as loss. */
  constructor(limits: StreamLimits, mayHaveMissed = false) {
    this.#mayHaveMissed = mayHaveMissed
    this.#limits = limits
  }

  handle(input: StreamInput<P>, _now: number, sink: Sink<StreamEffect<P>>): void {
    if (input.kind === 'packet') this.#packet(input, sink)
    else if (input.kind === 'skip') this.#skip(input, sink)
    else if (input.kind === 'sync') this.#sync(input, sink)
    else if (input.kind === 'observed') this.#observe(input.number, sink)
    else this.#timer(sink)
  }

  /** Whether a repair of the current gap has been requested. */
  get hasAsked(): boolean {
    return this.#repairAttempts > 0
  }

  /** The lowest number that the stream would still deliver. */
  get earliest(): number {
    return this.#next === this.#guessed ? 1 : this.#next
  }

  /** Whether the packet is a duplicate, whose signature need not be verified. */
  seen(number: number): boolean {
    return number < this.#next || this.#held.has(number)
  }

  #packet(input: StreamInput<P> & { kind: 'packet' }, sink: Sink<StreamEffect<P>>): void {
    const { number, packet, bytes } = input
    // After an outage, a broadcast can overtake the older packets that the publisher has kept for this node.
    if (this.#next === this.#guessed && number > 0 && number < this.#next) this.#next = this.#guessed = number
    if (this.seen(number)) {
      sink.push({ kind: 'duplicate', packet, number })
      return
    }
    if (this.#next === 0) this.#begin(number, input.joined)
    if (!input.joined && number > this.#next) this.#skipTo(number, 0, sink)
    if (number === this.#next) {
      sink.push({ kind: 'deliver', packet, number })
      this.#next = number + 1
      if (this.#mayHaveMissed) this.#opening = false
      this.#advance(sink)
      return
    }
    this.#hold(number, packet, bytes, sink)
  }

  #begin(number: number, joined: boolean): void {
    this.#opening = joined
    this.#next = joined ? Math.max(1, number - this.#limits.repair) : number
    this.#guessed = this.#next
  }

  #observe(number: number, sink: Sink<StreamEffect<P>>): void {
    if (this.seen(number)) return
    if (this.#next === 0) this.#begin(number, true)
    this.#announced = Math.max(this.#announced, number)
    this.#await(sink)
  }

  #await(sink: Sink<StreamEffect<P>>): void {
    if (this.#timing) return
    this.#timing = true
    sink.push({ kind: 'set-timer', ms: this.#opening ? this.#limits.opening : this.#limits.repairDelay })
  }

  #hold(number: number, packet: P, bytes: number, sink: Sink<StreamEffect<P>>): void {
    this.#held.set(number, { packet, bytes })
    this.#heldBytes += bytes
    const { held } = this.#limits
    if (this.#held.size > held.packets || this.#heldBytes > held.bytes) {
      this.#giveUp(this.#lowest(), sink)
    } else this.#await(sink)
  }

  #giveUp(end: number, sink: Sink<StreamEffect<P>>): void {
    if (this.#mayHaveMissed) this.#opening = false
    this.#skipTo(end, end - this.#next, sink)
    this.#advance(sink)
  }

  #lowest(): number {
    let lowest = Number.POSITIVE_INFINITY
    for (const number of this.#held.keys()) if (number < lowest) lowest = number
    return lowest
  }

  /** Skips to `number`, delivering the buffered packets below it in order. */
  #skipTo(number: number, lost: number, sink: Sink<StreamEffect<P>>): void {
    if (lost > 0 && !this.#opening) sink.push({ kind: 'lost', packets: lost })
    if (this.#held.size > 0) {
      for (const held of [...this.#held.keys()].sort((a, b) => a - b)) {
        if (held >= number) break
        this.#release(held, sink)
      }
    }
    this.#next = Math.max(this.#next, number)
  }

  #release(number: number, sink: Sink<StreamEffect<P>>): boolean {
    const held = this.#held.get(number)
    if (held === undefined) return false
    this.#held.delete(number)
    this.#heldBytes -= held.bytes
    sink.push({ kind: 'deliver', packet: held.packet, number })
    return true
  }

  #advance(sink: Sink<StreamEffect<P>>): void {
    // The wait for an answer can be long, and the next gap must not inherit it.
    if (this.hasAsked && this.#timing) sink.push({ kind: 'set-timer', ms: this.#limits.repairDelay })
    this.#repairAttempts = 0
    this.#opening &&= this.#held.size > 0 && !this.#held.has(this.#next)
    while (this.#held.size > 0 && this.#release(this.#next, sink)) this.#next++
    if (this.#syncs.length === 0) return
    const open = this.#syncs.filter(({ number }) => number >= this.#next)
    for (const { number, token } of this.#syncs) if (number < this.#next) sink.push({ kind: 'synced', token })
    this.#syncs = open
  }

  #skip({ from, to, lost }: { from: number; to: number; lost: number }, sink: Sink<StreamEffect<P>>): void {
    if (this.#next === 0 || from > this.#next || to < this.#next) return
    this.#skipTo(to + 1, lost, sink)
    this.#advance(sink)
  }

  #sync({ number, token }: { number: number; token: number }, sink: Sink<StreamEffect<P>>): void {
    // A stream without any packet has nothing to wait for.
    if (this.#next > number || this.#next === 0) {
      sink.push({ kind: 'synced', token })
      return
    }
    if (this.#syncs.length >= MAX_SYNCS) this.#syncs.shift()
    this.#syncs.push({ number, token })
    if (this.#timing) return
    this.#timing = true
    sink.push({ kind: 'set-timer', ms: this.#limits.repairDelay })
  }

  get #awaits(): boolean {
    return this.#held.size > 0 || this.#syncs.length > 0 || this.#announced >= this.#next
  }

  /** The exclusive end of the range in which packets may be missing. */
  #horizon(): number {
    let highest = this.#announced < this.#next ? 0 : this.#announced + 1
    for (const number of this.#held.keys()) if (number > highest) highest = number
    for (const { number } of this.#syncs) if (number >= highest) highest = number + 1
    return highest
  }

  #timer(sink: Sink<StreamEffect<P>>): void {
    this.#timing = false
    if (!this.#awaits) return
    const { repairDelay, repairs, repair } = this.#limits
    const end = Math.min(this.#held.size > 0 ? this.#lowest() : this.#horizon(), this.#horizon())
    if (this.#repairAttempts >= repairs) {
      this.#giveUp(end, sink)
    } else {
      sink.push({ kind: 'repair', from: this.#next, to: Math.min(end - 1, this.#next + repair - 1) })
      this.#repairAttempts++
    }
    if (!this.#awaits) return
    this.#timing = true
    sink.push({ kind: 'set-timer', ms: backoff(repairDelay, this.#repairAttempts) })
  }
}
