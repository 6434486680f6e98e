/** The simulated network's latency, loss, bandwidth and partitions. */

import type { Random } from '../base/core/machine.ts'
import type { ConnectionTransport } from '../base/ports.ts'
import { Bottleneck } from './bottleneck.ts'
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

/** One node's own link to the network. Its conditions apply in addition to those of the network. */
export interface LinkConditions {
  /**
   * Bytes per second in each direction, shared by all the node's connections. `up` limits what the node sends, and
   * `down` what it receives. Default: unlimited.
   */
  bandwidth?: number | { up: number; down: number }
  /** Added one-way delay in ms, drawn uniformly from [min, max]. Default [0, 0]. */
  latency?: readonly [min: number, max: number]
  /** Fraction of packets lost in each direction, in [0, 1). Default 0. */
  loss?: number
}

interface AccessLink extends Pick<NetworkConditions, 'latency' | 'loss'> {
  readonly up: Bottleneck
  readonly down: Bottleneck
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

/** Draws delays and losses, and tracks partitions and the hosts' own links. Hosts are identified by label. */
export class Medium {
  readonly time: VirtualTime
  readonly trace: Trace
  readonly random: Random
  readonly conditions: NetworkConditions
  /** Latency multiplier per transport. Infinity drops everything sent. */
  readonly detours = new Map<ConnectionTransport, number>()
  readonly #cuts = new Set<string>()
  readonly #links = new Map<string, AccessLink>()
  /** The hosts that have changed their address, with the transports that their current network carries. */
  readonly #moved = new Map<string, { moves: number; transports: readonly ConnectionTransport[] }>()

  constructor(time: VirtualTime, trace: Trace, random: Random, conditions: NetworkConditions) {
    this.time = time
    this.trace = trace
    this.random = random
    this.conditions = conditions
  }

  setLink(host: string, { bandwidth = Number.POSITIVE_INFINITY, latency = [0, 0], loss = 0 }: LinkConditions): void {
    const { up, down } = typeof bandwidth === 'number' ? { up: bandwidth, down: bandwidth } : bandwidth
    this.#links.set(host, { up: new Bottleneck(up), down: new Bottleneck(down), latency: [...latency], loss })
    this.trace.add(this.time.now, host, host, 'link')
  }

  move(host: string, transports = this.conditions.transports): void {
    this.#moved.set(host, { moves: this.moves(host) + 1, transports: [...transports] })
    this.trace.add(this.time.now, host, host, 'move')
  }

  /** How often the host has changed its address. */
  moves(host: string): number {
    return this.#moved.get(host)?.moves ?? 0
  }

  /** Whether the networks of both hosts let the transport through. */
  carries(transport: ConnectionTransport, from: string, to = ''): boolean {
    return [from, to].every((host) => this.#moved.get(host)?.transports.includes(transport) ?? true)
  }

  /** The bytes per second of a connection that has both hosts' links to itself. */
  rate(from: string, to: string): number {
    const { bandwidth } = this.conditions
    return Math.min(bandwidth, this.#links.get(from)?.up.rate ?? bandwidth, this.#links.get(to)?.down.rate ?? bandwidth)
  }

  /** The ms that a new segment would wait for the host's own link. */
  uplinkDelay(host: string): number {
    return this.#links.get(host)?.up.delay(this.time.now) ?? 0
  }

  /** Queues a segment on both hosts' links, and returns the time at which both have transmitted it. */
  reserve(bytes: number, from: string, to: string): number {
    const { now } = this.time
    const up = this.#links.get(from)?.up.reserve(bytes, now) ?? now
    return Math.max(up, this.#links.get(to)?.down.reserve(bytes, now) ?? now)
  }

  /** Draws a one-way delay. Without `to`, the path ends at a host that has no link of its own. */
  latency(from: string, to?: string): number {
    return this.#latencyAt(this.random(), from, to)
  }

  longestRoundTrip(a: string, b: string): number {
    return 2 * this.#latencyAt(1, a, b)
  }

  #latencyAt(quantile: number, from: string, to?: string): number {
    return this.#legs(from, to).reduce((sum, { latency: [min, max] }) => sum + min + quantile * (max - min), 0)
  }

  loses(from: string, to: string): boolean {
    return this.random() < this.#loss(from, to)
  }

  #loss(from: string, to?: string): number {
    return this.#legs(from, to).reduce((lost, { loss }) => lost + (1 - lost) * loss, 0)
  }

  /** The parts of a path that delay and lose packets. */
  #legs(from: string, to = ''): Pick<NetworkConditions, 'latency' | 'loss'>[] {
    return [this.conditions, this.#links.get(from), this.#links.get(to)].filter((leg) => leg !== undefined)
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
  retransmissions(bytes: number, from: string, to?: string): number {
    const { retransmission } = this.conditions
    const loss = this.#loss(from, to)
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
