import type { ConnectionTransport } from '../base/ports.ts'
import { Bottleneck } from './bottleneck.ts'
import type { Medium } from './medium.ts'

interface Segment {
  arrivesAt: number
  arrive: () => void
}

/**
 * One direction of a simulated connection. Segments arrive in order, so a lost segment delays all later ones. Nothing
 * arrives during a partition.
 */
export class Pipe {
  onRecovered: () => void = () => {}
  readonly #medium: Medium
  readonly #transport: ConnectionTransport
  readonly #from: string
  readonly #to: string
  readonly #bottleneck: Bottleneck
  /** Segments in flight, oldest first. Only the first is scheduled, and none while the pipe is stalled. */
  #flight: Segment[] = []
  #lastArrival = 0
  #busyUntil = 0
  #stalled = false
  #refusing = false

  constructor(medium: Medium, transport: ConnectionTransport, from: string, to: string) {
    this.#medium = medium
    this.#transport = transport
    this.#from = from
    this.#to = to
    this.#bottleneck = new Bottleneck(medium.conditions.bandwidth)
  }

  /** Bytes per second, if no other connection competes. */
  get rate(): number {
    return this.#medium.rate(this.#from, this.#to)
  }

  get uplinkDelay(): number {
    return this.#medium.uplinkDelay(this.#from)
  }

  /** When the last segment has been transmitted. */
  get busyUntil(): number {
    return this.#busyUntil
  }

  /** False during a partition, and once the pipe drops new segments. */
  get flowing(): boolean {
    return !this.#stalled && !this.#refusing
  }

  send(bytes: number, arrive: () => void): void {
    if (this.#refusing) return
    const medium = this.#medium
    const detour = medium.detours.get(this.#transport) ?? 1
    if (detour === Number.POSITIVE_INFINITY) return
    const transmitted = this.#bottleneck.reserve(bytes, medium.time.now)
    this.#busyUntil = Math.max(transmitted, medium.reserve(bytes, this.#from, this.#to))
    const way = detour * medium.latency(this.#from, this.#to) + medium.retransmissions(bytes, this.#from, this.#to)
    this.#lastArrival = Math.max(this.#lastArrival, this.#busyUntil + way)
    this.#flight.push({ arrivesAt: this.#lastArrival, arrive })
    if (this.#flight.length === 1 && !this.#stalled) this.#schedule(this.#lastArrival)
  }

  /** Retransmits stalled segments after a partition heals. */
  recover(): void {
    if (!this.#stalled) return
    this.#stalled = false
    const { time, conditions } = this.#medium
    if (this.#flight.length > 0)
      this.#schedule(time.now + conditions.retransmission + this.#medium.latency(this.#from, this.#to))
    this.onRecovered()
  }

  /** Drops new segments. Those in flight still arrive. */
  refuse(): void {
    this.#refusing = true
  }

  /** Drops new segments and those in flight. */
  shut(): void {
    this.#refusing = true
    this.#flight = []
  }

  #schedule(time: number): void {
    const head = this.#flight[0]!
    this.#medium.time.at(time, () => this.#deliver(head))
  }

  #deliver(segment: Segment): void {
    if (this.#flight[0] !== segment) return
    if (this.#medium.isCut(this.#from, this.#to)) {
      this.#stalled = true
      return
    }
    this.#flight.shift()
    const next = this.#flight[0]
    if (next !== undefined) this.#schedule(next.arrivesAt)
    segment.arrive()
  }
}
