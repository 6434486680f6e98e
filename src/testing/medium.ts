/** The simulated network's latency, loss, bandwidth and partitions. */

import type { Random } from '../base/core/machine.ts'
import type { ConnectionTransport } from '../base/ports.ts'
import type { VirtualTime } from './time.ts'
import type { Trace } from './trace.ts'

export interface NetworkConditions {
  /** One-way delay in ms, drawn uniformly from [min, max]. Default [1, 5], roughly one data centre. */
  latency: readonly [min: number, max: number]
  /**
   * Fraction of packets lost, in [0, 1). Default 0. On a stream, a loss causes a retransmission that also delays later
   * data. A lost broadcast misses one peer, and a lost datagram is dropped.
   */
  loss: number
  /** Retransmission timeout in ms, doubled at each retry. Default 200, as Linux's `TCP_RTO_MIN`. */
  retransmission: number
  /** Fraction of datagrams delivered twice, in [0, 1]. Default 0. */
  duplication: number
  /** Fraction of broadcasts replayed within a minute, even if the receiver has restarted, in [0, 1]. Default 0. */
  replay: number
  /** Maximum difference between two nodes' wall clocks, in ms. Default 0. */
  clockSkew: number
  /** Bytes per second in each direction of a connection. Default: unlimited. */
  bandwidth: number
  /** Fraction of stream writes that arrive in two pieces. Default 0.05. */
  fragmentation: number
  /** Time in ms after which a stalled connection is reset or a dial fails. Default 5,000. */
  timeout: number
  /** The transports that hosts offer, in order of preference. Each has its own connections. Default `['memory']`. */
  transports: readonly ConnectionTransport[]
}

export const DEFAULT_CONDITIONS: NetworkConditions = {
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

/** Long enough for the receiver to restart before a replay. */
const MAX_REPLAY_DELAY_MS = 60_000

/** TCP payload bytes in one Ethernet frame. */
const PACKET_BYTES = 1_460

/** Draws delays and losses, and tracks partitions between host labels. */
export class Medium {
  readonly time: VirtualTime
  readonly trace: Trace
  readonly random: Random
  readonly conditions: NetworkConditions
  /** Latency multiplier per transport. Infinity drops everything sent. */
  readonly detours = new Map<ConnectionTransport, number>()
  readonly #cuts = new Set<string>()

  constructor(time: VirtualTime, trace: Trace, random: Random, conditions: NetworkConditions) {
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

  /** The delay in ms before a broadcast is replayed, or undefined for no replay. */
  replay(): number | undefined {
    const { replay } = this.conditions
    return replay > 0 && this.random() < replay ? this.random() * MAX_REPLAY_DELAY_MS : undefined
  }

  /** The delay in ms that retransmissions add to a segment of this size. */
  retransmissions(bytes: number): number {
    const { loss, retransmission } = this.conditions
    if (loss === 0) return 0
    const hit = 1 - (1 - loss) ** Math.max(1, Math.ceil(bytes / PACKET_BYTES))
    let delay = 0
    for (let wait = retransmission, chance = hit; this.random() < chance; wait *= 2, chance = loss) delay += wait
    return delay
  }

  /** Partitions or reconnects two hosts in both directions. Returns whether anything changed. */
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
