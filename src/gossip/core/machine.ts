/** State machine that repairs the rumour broadcast with rounds of anti-entropy. */

import type { Digest, Eviction, Packet, RumourMessage, SealedPacket } from '../../../protocols/gossip/messages.ts'
import { summand, withMember } from '../../base/core/fingerprint.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { pick } from '../../base/core/pick.ts'
import { EvictedTopics } from './evicted-topics.ts'
import { DEFAULT_GOSSIP_OPTIONS, type GossipOptions } from './options.ts'
import { type LiveRumour, RumourStore } from './rumour-store.ts'

export type GossipInput =
  /** This node signed a packet. `audience` says which of the connected peers the broadcast will reach. */
  | { kind: 'spread'; packet: SealedPacket; audience: 'all' | 'some' | 'none' }
  /** The broadcast delivered a packet with a valid signature. `age` is the elapsed part of its TTL, in ms. */
  | { kind: 'heard'; packet: SealedPacket; hops: number; age: number }
  /** The driver has already verified any signature. */
  | { kind: 'receive'; from: string; message: RumourMessage }
  /** A local listener was added, so unexpired rumours should be fetched. */
  | { kind: 'listen' }
  /** `spread()` has resolved for one rumour of the packet. */
  | { kind: 'accepted'; packet: Packet }
  /** The node is stopping, and asks these peers to show that they have every unexpired packet. */
  | { kind: 'hand-over'; peers: readonly string[] }
  /** The round timer fired. `peers` are the connected members. */
  | { kind: 'round'; peers: readonly string[] }

export type GossipEffect =
  | { kind: 'send'; to: string; message: RumourMessage }
  /** Emitted once for each new packet. */
  | { kind: 'deliver'; packet: SealedPacket; hops: number }
  /** Schedules a `round` input in `after` ms, unless an earlier one is scheduled. */
  | { kind: 'wake'; after: number }
  /** Packets were evicted before they expired. */
  | { kind: 'forgotten'; packets: number }
  /** Listeners may miss rumours of these topics. Emitted in each round until the evicted rumours have expired. */
  | { kind: 'gap'; evicted: readonly Eviction[] }

export interface GossipEnvironment {
  /** The topic of each rumour in the packet that matters to listeners. */
  topicsOf(packet: SealedPacket): readonly string[]
  /** In ms since the Unix epoch. */
  wallTime(): number
}

/**
 * Push-pull anti-entropy (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", PODC 1987).
 *
 * The driver's broadcast reaches nearly every node, and this machine covers the rest. In each round a node sends a
 * fingerprint to random peers. If it differs, both sides exchange the unexpired packets that the other lacks. A round
 * involves `fanout` peers after a new packet and one peer otherwise. A packet that arrived by repair is probably
 * missing elsewhere too, so it brings the next round forward. Rounds stop once all rumours have expired.
 *
 * A stopping node sends its digest instead of a fingerprint, so that the peer always answers with its own. That
 * digest either confirms the packets or fetches them. The digest of a stopping peer confirms nothing, because that peer
 * may already have finished its own hand-over. Its receiver becomes responsible for handing the rumours on.
 *
 * A node that lacks an evicted packet cannot fetch it. Fingerprints and digests therefore include the topics of evicted rumours.
 */
export class GossipMachine implements Machine<GossipInput, GossipEffect> {
  readonly #options: GossipOptions
  readonly #random: Random
  readonly #rumours: RumourStore
  readonly #evicted = new EvictedTopics()
  readonly #environment: GossipEnvironment
  #now = 0
  #sink: Sink<GossipEffect> = []
  /** The minimum number of peers in the next round. */
  #fanout = 0
  /** Monotonic time in ms. */
  #askedAt = Number.NEGATIVE_INFINITY
  #roundAt = Number.NEGATIVE_INFINITY
  /** Set once the node is stopping: the peers whose latest digest had every unexpired packet, and whether they stop too. */
  #heirs: Map<string, boolean> | undefined

  constructor(options: Partial<GossipOptions>, random: Random, environment: GossipEnvironment) {
    this.#environment = environment
    this.#options = { ...DEFAULT_GOSSIP_OPTIONS, ...options }
    this.#random = random
    this.#rumours = new RumourStore(this.#options.maxBytes, 3 * this.#options.interval)
  }

  handle(input: GossipInput, now: number, sink: Sink<GossipEffect>): void {
    this.#now = now
    this.#sink = sink
    switch (input.kind) {
      case 'spread':
        this.#heirs?.clear()
        this.#take(input.packet, 0, 0, input.audience, 0)
        if (input.audience !== 'all') this.#wakeSoon()
        break
      case 'heard':
        this.#take(input.packet, input.hops, input.age, 'all')
        break
      case 'receive':
        this.#receive(input.from, input.message)
        break
      case 'listen':
        this.#fanout = Math.max(this.#fanout, this.#options.fanout)
        this.#wakeSoon()
        break
      case 'accepted':
        this.#rumours.accept(input.packet)
        break
      case 'hand-over':
        this.#heirs ??= new Map()
        for (const peer of input.peers) this.#ask(peer, true)
        break
      case 'round':
        this.#round(input.peers)
        break
    }
  }

  /** Whether the packet is a duplicate, whose signature need not be verified. */
  heard(packet: Packet): boolean {
    return this.#rumours.heard(packet)
  }

  unexpired(now: number): Iterable<LiveRumour> {
    return this.#rumours.unexpired(now)
  }

  /** The size of all stored packets. */
  get bytes(): number {
    return this.#rumours.bytes
  }

  bytesOf(origin: string, life: number): number {
    return this.#rumours.bytesOf(origin, life)
  }

  /** The number of accepted, unexpired rumours that no peer is known to have. */
  unconfirmed(now: number): number {
    return this.#rumours.unconfirmed(now)
  }

  /** Whether the peer has yet to show that it has every unexpired packet. */
  awaitsHandOver(peer: string, now: number): boolean {
    return this.#heirs?.has(peer) !== true && this.#rumours.unexpired(now).next().done !== true
  }

  /** Whether the peer has every unexpired packet, and is stopping too. */
  isStoppingHeir(peer: string): boolean {
    return this.#heirs?.get(peer) === true
  }

  oldestOf(origin: string, life: number): number | undefined {
    return this.#rumours.oldestOf(origin, life)
  }

  /** `audience` says which peers the broadcast covers. `accepted` is given for this node's own packets. */
  #take(packet: SealedPacket, hops: number, age: number, audience: 'all' | 'some' | 'none', accepted?: number): void {
    if (this.#rumours.heard(packet)) return
    const { interval } = this.#options
    const until = this.#now + packet.ttl - age
    // A relay could overstate the age, so an expired packet is not recorded as seen.
    if (until <= this.#now) return
    const restsUntil = audience === 'all' ? this.#now + interval / 2 : this.#now
    const live = { packet, hops, until, repairAfter: restsUntil, keeper: undefined, accepted }
    const forgotten = this.#rumours.add(live, this.#now)
    if (forgotten.length > 0) this.#noteEvicted(forgotten)
    this.#sink.push({ kind: 'deliver', packet, hops })
    this.#fanout = Math.max(this.#fanout, packet.fanout)
    this.#wake(audience === 'all' ? interval : interval / 10)
  }

  #noteEvicted(forgotten: readonly LiveRumour[]): void {
    const { topicsOf, wallTime } = this.#environment
    const evictions = forgotten.flatMap(({ packet }) =>
      topicsOf(packet).map((topic): Eviction => [topic, packet.time + packet.ttl])
    )
    this.#evicted.add(evictions, wallTime())
    this.#sink.push({ kind: 'forgotten', packets: forgotten.length })
  }

  #evictions(): Eviction[] {
    return this.#evicted.unexpired(this.#environment.wallTime())
  }

  #sum(): number {
    return this.#evictions().reduce(
      (sum, eviction) => withMember(sum, summand(eviction.join(' '))),
      this.#rumours.sum(this.#now)
    )
  }

  #receive(from: string, message: RumourMessage): void {
    switch (message.kind) {
      case 'compare':
        if (message.sum === this.#sum()) this.#rumours.confirmAll(from, this.#now)
        else this.#askBack(from)
        break
      case 'digest':
        this.#answer(from, message)
        break
      case 'packet':
        this.#take(message.packet, message.hops, message.age, 'none')
        break
    }
  }

  /** Rate-limited, because several peers report the same difference at once. */
  #askBack(to: string): void {
    if (this.#now - this.#askedAt < this.#options.interval / 10) return
    this.#askedAt = this.#now
    this.#ask(to, true)
  }

  #ask(to: string, reply: boolean): void {
    const lives = this.#rumours.digest(this.#now)
    this.#sink.push({
      kind: 'send',
      to,
      message: { kind: 'digest', reply, stopping: this.#heirs !== undefined, lives, evicted: this.#evictions() }
    })
  }

  #answer(to: string, digest: Digest): void {
    const isStopping = this.#heirs !== undefined
    const { topicsOf, wallTime } = this.#environment
    this.#evicted.add(digest.evicted, wallTime())
    if (digest.evicted.length > 0) this.#wake(this.#options.interval)
    if (digest.stopping && !isStopping) this.#rumours.inherit((packet) => topicsOf(packet).length, this.#now)
    // If the keeper of a packet stops, the other peers must confirm that packet again.
    if (digest.stopping && this.#rumours.forgetKeeper(to, this.#now)) this.#heirs?.clear()
    if (this.#rumours.confirm(to, digest, this.#now)) this.#heirs?.set(to, digest.stopping)
    for (const message of this.#rumours.lacking(digest, this.#now, this.#options.repairBytes, isStopping)) {
      this.#sink.push({ kind: 'send', to, message })
    }
    if (digest.reply) this.#ask(to, false)
  }

  #round(peers: readonly string[]): void {
    this.#roundAt = this.#now
    this.#rumours.expire(this.#now)
    const evicted = this.#evictions()
    if (evicted.length > 0) this.#sink.push({ kind: 'gap', evicted })
    else if (this.#fanout === 0 && this.#rumours.quiet(this.#now)) return
    const sum = this.#sum()
    for (const to of pick(peers, Math.max(1, this.#fanout), this.#random)) {
      if (this.#heirs !== undefined) this.#ask(to, true)
      else this.#sink.push({ kind: 'send', to, message: { kind: 'compare', sum } })
    }
    // An isolated node keeps its fanout until it has peers.
    if (peers.length > 0) this.#fanout = 0
    // Jitter keeps the nodes' rounds from synchronising.
    this.#wake(this.#options.interval * (1 - 0.2 * this.#random()))
  }

  /** Starts a round as soon as the minimum spacing allows, so that a busy sender does not run rounds continuously. */
  #wakeSoon(): void {
    this.#wake(Math.max(0, this.#roundAt + this.#options.interval / 20 - this.#now))
  }

  #wake(after: number): void {
    this.#sink.push({ kind: 'wake', after })
  }
}
