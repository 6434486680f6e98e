/** Stores unexpired rumour packets and tracks which packets have been seen. */

import { MAX_LIVES, MAX_RANGES } from '../../../protocols/gossip/constants.ts'
import type { Digest, LifeDigest, Packet, Relayed, SealedPacket } from '../../../protocols/gossip/messages.ts'
import { RangeSet } from '../../base/core/collections/range-set.ts'
import { summand, withMember } from '../../base/core/fingerprint.ts'

/** An unexpired packet. */
export interface LiveRumour {
  readonly packet: SealedPacket
  readonly hops: number
  /** Local expiry time, in monotonic ms. */
  readonly until: number
  /** Repairs omit the packet until this monotonic time, because the broadcast may still deliver it. */
  readonly repairAfter: number
  /** The latest peer that is known to have it, until that peer begins to stop. */
  keeper: string | undefined
  /**
   * The number of its rumours that this node must hand over. For its own packet, those are the ones whose `spread()` has
   * resolved. For another node's packet it is undefined until a stopping peer has relied on this node.
   */
  accepted: number | undefined
}

/** The packets received from one incarnation of one node. */
class OriginState {
  readonly origin: string
  readonly life: number
  readonly heard = new RangeSet()
  readonly live = new Map<number, LiveRumour>()
  bytes = 0
  /** When it last had an unexpired packet, in monotonic ms. */
  aliveAt = 0

  constructor({ origin, life }: Pick<Packet, 'origin' | 'life'>) {
    this.origin = origin
    this.life = life
  }
}

/** Estimated memory overhead of a stored packet. */
const PACKET_OVERHEAD_BYTES = 200

/**
 * Rumour store. Seen packet numbers are kept as ranges, so deduplication takes constant memory while packets arrive in
 * order.
 *
 * Invariants: every stored packet is marked as seen. It holds at most `MAX_LIVES` incarnations and `maxBytes` of
 * packets.
 */
export class RumourStore {
  /** Keyed by origin and incarnation, least recently heard first. */
  readonly #origins = new Map<string, OriginState>()
  readonly #maxBytes: number
  /**
   * How long, in ms, an incarnation stays in digests after its last packet expires. Expiry times differ between nodes.
   */
  readonly #lingerMs: number
  #bytes = 0

  constructor(maxBytes: number, lingering: number) {
    this.#maxBytes = maxBytes
    this.#lingerMs = lingering
  }

  get bytes(): number {
    return this.#bytes
  }

  heard({ origin, life, number }: Packet): boolean {
    return this.#origins.get(keyOf(origin, life))?.heard.has(number) ?? false
  }

  /** Stores a new packet. Returns the packets evicted for it. */
  add(live: LiveRumour, now: number): LiveRumour[] {
    const { packet } = live
    const crowdedOut = this.#evictIncarnation(packet, now)
    const state = this.#stateOf(packet)
    state.heard.add(packet.number)
    // Packets that have expired at their origin need no repair.
    if (packet.oldest > 1) state.heard.cover(1, packet.oldest - 1)
    while (state.heard.count > MAX_RANGES) state.heard.cover(state.heard.bounds[0]!, state.heard.bounds[2]!)
    state.live.set(packet.number, live)
    state.aliveAt = now
    state.bytes += sizeOf(live)
    this.#bytes += sizeOf(live)
    return [...crowdedOut, ...this.#evictPackets()]
  }

  expire(now: number): void {
    for (const state of this.#origins.values()) {
      if (state.live.size > 0) state.aliveAt = now
      for (const live of state.live.values()) if (live.until <= now) this.#forget(state, live)
    }
  }

  *unexpired(now: number): Generator<LiveRumour> {
    for (const state of this.#origins.values()) {
      for (const live of state.live.values()) if (live.until > now) yield live
    }
  }

  /** The size of the stored packets of one incarnation. */
  bytesOf(origin: string, life: number): number {
    return this.#origins.get(keyOf(origin, life))?.bytes ?? 0
  }

  /** Notes that `spread()` has resolved for one of the packet's rumours. */
  accept({ origin, life, number }: Packet): void {
    const live = this.#origins.get(keyOf(origin, life))?.live.get(number)
    if (live !== undefined) live.accepted = (live.accepted ?? 0) + 1
  }

  /** The number of accepted, unexpired rumours that no peer is known to have. */
  unconfirmed(now: number): number {
    return this.unexpired(now).reduce(
      (sum, { keeper, accepted = 0 }) => (keeper === undefined ? sum + accepted : sum),
      0
    )
  }

  /** Notes the packets that a peer has, unless it is stopping. Returns whether it has every unexpired one. */
  confirm(peer: string, { lives, stopping }: Pick<Digest, 'lives' | 'stopping'>, now: number): boolean {
    const theirs = heardIn(lives)
    let hasAll = true
    for (const [key, state] of this.#origins) {
      const heard = theirs.get(key)
      for (const live of state.live.values()) {
        if (!heard?.has(live.packet.number)) hasAll &&= live.until <= now
        else if (!stopping) live.keeper = peer
      }
    }
    return hasAll
  }

  /** Notes that a peer has seen the same packets as this node. */
  confirmAll(peer: string, now: number): void {
    for (const live of this.unexpired(now)) live.keeper = peer
  }

  /** Takes over the unexpired packets from a peer that is stopping. */
  inherit(rumoursIn: (packet: SealedPacket) => number, now: number): void {
    for (const live of this.unexpired(now)) live.accepted ??= rumoursIn(live.packet)
  }

  /** Returns whether the peer was the keeper of any packet. */
  forgetKeeper(peer: string, now: number): boolean {
    const kept = [...this.unexpired(now).filter(({ keeper }) => keeper === peer)]
    for (const live of kept) live.keeper = undefined
    return kept.length > 0
  }

  /** The number of the first packet still stored for the incarnation. */
  oldestOf(origin: string, life: number): number | undefined {
    return this.#origins.get(keyOf(origin, life))?.live.keys().next().value
  }

  /** Whether there is nothing to compare. */
  quiet(now: number): boolean {
    return this.#compared(now).next().done === true
  }

  sum(now: number): number {
    let sum = 0
    for (const { origin, life, heard } of this.#compared(now)) {
      sum = withMember(sum, summand(`${origin} ${life} ${heard.bounds}`))
    }
    return sum
  }

  digest(now: number): LifeDigest[] {
    return Array.from(this.#compared(now), ({ origin, life, heard }) => ({ origin, life, heard: [...heard.bounds] }))
  }

  /**
   * Yields up to `bytes` of packets that the digest's sender lacks, except those that the broadcast may still deliver
   * unless `isEager`.
   */
  *lacking({ lives }: Digest, now: number, bytes: number, isEager = false): Generator<Relayed> {
    const theirs = heardIn(lives)
    let left = bytes
    for (const [key, state] of this.#origins) {
      const heard = theirs.get(key)
      for (const live of state.live.values()) {
        const { packet, hops, until, repairAfter } = live
        if ((repairAfter > now && !isEager) || until <= now || heard?.has(packet.number)) continue
        if (left <= 0) return
        left -= sizeOf(live)
        yield { kind: 'packet', packet, hops: hops + 1, age: Math.max(0, packet.ttl - (until - now)) }
      }
    }
  }

  *#compared(now: number): Generator<OriginState> {
    for (const state of this.#origins.values()) {
      if (this.#isCompared(state, now)) yield state
    }
  }

  #isCompared({ live, aliveAt }: OriginState, now: number): boolean {
    return live.size > 0 || now - aliveAt < this.#lingerMs
  }

  #stateOf(packet: Packet): OriginState {
    const key = keyOf(packet.origin, packet.life)
    let state = this.#origins.get(key)
    if (state === undefined) state = new OriginState(packet)
    else this.#origins.delete(key)
    this.#origins.set(key, state)
    return state
  }

  /**
   * Evicts an incarnation whose packets have all expired, or else the least recent one of the origin that has the most.
   * Returns the evicted packets.
   */
  #evictIncarnation({ origin, life }: Packet, now: number): LiveRumour[] {
    if (this.#origins.size < MAX_LIVES || this.#origins.has(keyOf(origin, life))) return []
    const idle = this.#origins.entries().find(([, state]) => !this.#isCompared(state, now))
    const largest = idle === undefined ? this.#largestOrigin(() => 1) : undefined
    const [key, state] = idle ?? this.#origins.entries().find(([, { origin }]) => origin === largest)!
    this.#origins.delete(key)
    this.#bytes -= state.bytes
    return [...state.live.values()]
  }

  *#evictPackets(): Generator<LiveRumour> {
    while (this.#bytes > this.#maxBytes) {
      const largest = this.#largestOrigin(({ bytes }) => bytes)
      const state = this.#origins.values().find(({ origin, bytes }) => origin === largest && bytes > 0)!
      const oldest = state.live.values().next().value!
      this.#forget(state, oldest)
      yield oldest
    }
  }

  /**
   * The origin that uses the most across its incarnations. Evicting from it keeps a flooding node from displacing
   * others.
   */
  #largestOrigin(taken: (state: OriginState) => number): string {
    const sums = new Map<string, number>()
    for (const state of this.#origins.values()) sums.set(state.origin, (sums.get(state.origin) ?? 0) + taken(state))
    return [...sums].reduce((most, one) => (one[1] > most[1] ? one : most))[0]
  }

  #forget(state: OriginState, live: LiveRumour): void {
    state.live.delete(live.packet.number)
    state.bytes -= sizeOf(live)
    this.#bytes -= sizeOf(live)
  }
}

function heardIn(lives: readonly LifeDigest[]): Map<string, RangeSet> {
  return new Map(lives.map(({ origin, life, heard }) => [keyOf(origin, life), new RangeSet([...heard])]))
}

function keyOf(origin: string, life: number): string {
  return `${origin} ${life}`
}

function sizeOf({ packet }: LiveRumour): number {
  return packet.bytes.length + PACKET_OVERHEAD_BYTES
}
