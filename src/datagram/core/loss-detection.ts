import type { Acknowledgement } from '../../../protocols/datagram/messages.ts'
import { RttEstimator } from './rtt-estimator.ts'

/** Datagrams under way at most, counted from the oldest. A guess; each costs its place for as long as the peer is known. */
const UNDER_WAY = 256

/** A datagram that is to be acknowledged. The object is used again for another. */
export interface SentPacket<T> {
  number: number
  /** Monotonic ms. */
  at: number
  bytes: number
  /** Undefined where nothing stands here. */
  what: T | undefined
}

/** Hears what becomes of each datagram, once. */
export interface PacketOutcome<T> {
  arrived(sent: Readonly<SentPacket<T>>, what: T): void
  lost(sent: Readonly<SentPacket<T>>, what: T): void
}

/**
 * What was sent and has not been acknowledged, and when it is lost: RFC 9002 §6, by time alone, as RACK has it (RFC 8985). Datagrams
 * that leave together come in any order where the path varies, so their numbers say little.
 */
export class LossDetection<T> {
  readonly roundTrip = new RttEstimator()
  /** Bytes under way. */
  bytes = 0
  /** Time-outs since anything was acknowledged. */
  timeouts = 0
  readonly #fate: PacketOutcome<T>
  readonly #ring: SentPacket<T>[] = Array.from({ length: UNDER_WAY }, () => ({
    number: -1,
    at: 0,
    bytes: 0,
    what: undefined
  }))
  /** No datagram with a lower number is under way, and none from `#next` on was sent. */
  #oldest = 0
  #next = 0
  #count = 0
  /** Monotonic ms from which a time-out counts, and when anything was heard last, or what is under way began. */
  #lastAt = 0
  #heardAt = 0
  /** The highest number that has come. */
  #largest = -1
  /** When the oldest that it has overtaken counts as lost. */
  #lossAt = Number.POSITIVE_INFINITY

  constructor(fate: PacketOutcome<T>) {
    this.#fate = fate
  }

  /** Datagrams under way. */
  get count(): number {
    return this.#count
  }

  /** Whether a datagram of that number can be followed. */
  takes(number: number): boolean {
    return this.#count === 0 || number - this.#oldest < UNDER_WAY
  }

  /** Numbers rise. Those that are not followed are not told of. */
  sent(number: number, bytes: number, what: T, now: number): void {
    if (this.#count++ === 0) {
      this.#oldest = number
      this.#heardAt = now
    }
    this.#next = number + 1
    // Not for ever, as in RFC 9002: who speaks all the time would not notice that nobody hears it.
    if (now - this.#heardAt < this.roundTrip.timeout) this.#lastAt = now
    this.bytes += bytes
    const sent = this.#at(number)
    sent.number = number
    sent.at = now
    sent.bytes = bytes
    sent.what = what
  }

  /** Monotonic ms when `tick` has something to do; Infinity while nothing is under way. */
  get due(): number {
    if (this.#count === 0) return Number.POSITIVE_INFINITY
    // Of what is overtaken it is clear soon what became of it (RFC 9002 §6.2.1).
    if (this.#lossAt < Number.POSITIVE_INFINITY) return this.#lossAt
    return this.#lastAt + this.roundTrip.timeout * 2 ** this.timeouts
  }

  /** Returns whether it told anything new. */
  acknowledged({ largest, delay, recent, earlier }: Acknowledgement, now: number): boolean {
    if (this.#count === 0) return false
    const newest = this.#under(largest)
    if (newest !== undefined) this.roundTrip.sample(now - newest.at, delay, now)
    const before = this.#count
    if (newest !== undefined) this.#arrived(newest)
    this.#words(largest, recent)
    this.#words(largest - 32, earlier)
    if (this.#count === before) return false
    this.timeouts = 0
    this.#heardAt = now
    // Who claims to have what was not sent yet must not make us hold it to be overtaken then.
    this.#largest = Math.max(this.#largest, Math.min(largest, this.#next - 1))
    this.#detect(now)
    return true
  }

  /** True where nothing was heard for too long: something has to be sent again. */
  tick(now: number): boolean {
    if (now < this.due) return false
    if (now >= this.#lossAt) {
      this.#detect(now)
      return false
    }
    this.timeouts++
    // Counted from here, as if it had been sent now: there may be nothing to repeat.
    this.#lastAt = now
    return true
  }

  /** Nothing of what is under way is waited for any longer. Returns what that was: its fate nobody is told. */
  forget(): T[] {
    const forgotten: T[] = []
    for (let number = this.#oldest; number < this.#next; number++) {
      const sent = this.#under(number)
      if (sent === undefined) continue
      forgotten.push(sent.what!)
      this.#take(sent)
    }
    this.#lossAt = Number.POSITIVE_INFINITY
    this.timeouts = 0
    return forgotten
  }

  #words(largest: number, seen: number): void {
    for (let number = largest - 1, bits = seen | 0; bits !== 0; number--, bits <<= 1) {
      const sent = bits < 0 ? this.#under(number) : undefined
      if (sent !== undefined) this.#arrived(sent)
    }
  }

  #arrived(sent: SentPacket<T>): void {
    const { what } = sent
    this.#take(sent)
    this.#fate.arrived(sent, what!)
  }

  /** Of what was sent before the last one that came some is lost by now. */
  #detect(now: number): void {
    const { patience } = this.roundTrip
    this.#lossAt = Number.POSITIVE_INFINITY
    for (let number = this.#oldest; number < this.#largest; number++) {
      const sent = this.#under(number)
      if (sent === undefined) {
        if (number === this.#oldest) this.#oldest++
        continue
      }
      if (sent.at + patience > now) {
        this.#lossAt = sent.at + patience
        return
      }
      const { what } = sent
      this.#take(sent)
      this.#fate.lost(sent, what!)
    }
  }

  #take(sent: SentPacket<T>): void {
    sent.what = undefined
    this.#count--
    this.bytes -= sent.bytes
  }

  #at(number: number): SentPacket<T> {
    return this.#ring[number % UNDER_WAY]!
  }

  #under(number: number): SentPacket<T> | undefined {
    if (number < this.#oldest) return undefined
    const sent = this.#at(number)
    return sent.number === number && sent.what !== undefined ? sent : undefined
  }
}
