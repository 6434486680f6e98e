import type { Random } from '../core/machine.ts'
import type { ConnectionTransport } from '../runtime/ports.ts'
import type { Time } from './time.ts'
import type { Trace } from './trace.ts'

export interface Conditions {
  /** One-way delay of a segment in ms, drawn uniformly from [min, max]. Default [1, 5]: a guess at one data centre. */
  latency: readonly [min: number, max: number]
  /**
   * Share of packets that vanish, in [0, 1). Default 0. A channel is a reliable stream, so there it costs a
   * retransmission, and what was sent later waits behind it; a broadcast does not reach that peer at all,
   * and a datagram nobody.
   */
  loss: number
  /** ms until a lost packet is sent again, doubled each time. Default 200: Linux, `TCP_RTO_MIN`. */
  retransmission: number
  /** Share of datagrams that come twice, in [0, 1]. Default 0. */
  duplication: number
  /**
   * Share of broadcasts that somebody keeps and brings again, in [0, 1]: within a minute, to whatever life their receiver then has.
   * Default 0.
   */
  replay: number
  /** ms by which the wall clocks of two nodes differ at most. Default 0. */
  clockSkew: number
  /** Bytes per second in each direction of a connection. Default: unlimited. */
  bandwidth: number
  /** Share of writes that arrive in two pieces: a stream keeps no boundaries. Default 0.05, a guess. */
  fragmentation: number
  /** ms after which a connection that cannot get through is reset, and a dial given up. Default 5,000, a guess. */
  timeout: number
  /** What hosts offer each other, the preferred first; connections of each stand beside each other. Default `['memory']`. */
  transports: readonly ConnectionTransport[]
}

export const DEFAULT_CONDITIONS: Conditions = {
  latency: [1, 5],
  loss: 0,
  retransmission: 200,
  duplication: 0,
  replay: 0,
  clockSkew: 0,
  bandwidth: Number.POSITIVE_INFINITY,
  fragmentation: 0.05,
  timeout: 5_000,
  transports: ['memory']
}

/** ms for which a broadcast is kept at most by who brings it again: a guess, long enough for a restart. */
const KEPT = 60_000

/** An Ethernet frame's worth of TCP payload. */
const PACKET = 1_460

/** What lies between the hosts: delay, loss, and who is cut off from whom. Hosts are known by their labels. */
export class Medium {
  readonly time: Time
  readonly trace: Trace
  readonly random: Random
  readonly conditions: Conditions
  /** How many times as long the way takes over a transport; infinite: nothing that is sent from then on arrives. */
  readonly detours = new Map<ConnectionTransport, number>()
  readonly #cuts = new Set<string>()

  constructor(time: Time, trace: Trace, random: Random, conditions: Conditions) {
    this.time = time
    this.trace = trace
    this.random = random
    this.conditions = conditions
  }

  latency(): number {
    const [min, max] = this.conditions.latency
    return min + this.random() * (max - min)
  }

  loses(): boolean {
    return this.random() < this.conditions.loss
  }

  doubles(): boolean {
    const { duplication } = this.conditions
    return duplication > 0 && this.random() < duplication
  }

  /** ms after which somebody brings a broadcast again; undefined: nobody does. */
  replay(): number | undefined {
    const { replay } = this.conditions
    return replay > 0 && this.random() < replay ? this.random() * KEPT : undefined
  }

  /** ms that retransmissions add to a segment of so many bytes. */
  retransmissions(bytes: number): number {
    const { loss, retransmission } = this.conditions
    if (loss === 0) return 0
    const hit = 1 - (1 - loss) ** Math.max(1, Math.ceil(bytes / PACKET))
    let delay = 0
    for (let wait = retransmission, chance = hit; this.random() < chance; wait *= 2, chance = loss) delay += wait
    return delay
  }

  /** Cuts or joins two hosts, both directions. Returns whether that changed anything. */
  setCut(a: string, b: string, cut: boolean): boolean {
    const before = this.#cuts.size
    for (const direction of [`${a}>${b}`, `${b}>${a}`]) {
      if (cut) this.#cuts.add(direction)
      else this.#cuts.delete(direction)
    }
    if (this.#cuts.size === before) return false
    this.trace.add(this.time.now, a, b, cut ? 'cut' : 'heal')
    return true
  }

  /** Cuts one direction. */
  block(from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`)
    this.trace.add(this.time.now, from, to, 'block')
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(`${from}>${to}`)
  }
}

/** One key for both directions. */
export function pairOf(a: string, b: string): string {
  return a < b ? `${a}|${b}` : `${b}|${a}`
}
