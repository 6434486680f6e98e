/** State machine that repairs the rumour broadcast with rounds of anti-entropy. */

import type { Digest, Packet, RumourMessage, SealedPacket } from '../../../protocols/gossip/messages.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { pick } from '../../base/core/pick.ts'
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
 */
export class GossipMachine implements Machine<GossipInput, GossipEffect> {
  readonly #options: GossipOptions
  readonly #random: Random
  readonly #rumours: RumourStore
  readonly #rumoursIn: (packet: SealedPacket) => number
  #now = 0
  #sink: Sink<GossipEffect> = []
  /** The minimum number of peers in the next round. */
  #fanout = 0
  /** Monotonic time in ms. */
  #askedAt = Number.NEGATIVE_INFINITY
  #roundAt = Number.NEGATIVE_INFINITY
  /** Set once the node is stopping: the peers whose latest digest had every unexpired packet, and whether they stop too. */
  #heirs: Map<string, boolean> | undefined

  /** `rumoursIn` counts the rumours of a packet that matter to listeners. */
  constructor(options: Partial<GossipOptions>, random: Random, rumoursIn: (packet: SealedPacket) => number = () => 1) {
    this.#rumoursIn = rumoursIn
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
    if (forgotten > 0) this.#sink.push({ kind: 'forgotten', packets: forgotten })
    this.#sink.push({ kind: 'deliver', packet, hops })
    this.#fanout = Math.max(this.#fanout, packet.fanout)
    this.#wake(audience === 'all' ? interval : interval / 10)
  }

  #receive(from: string, message: RumourMessage): void {
    switch (message.kind) {
      case 'compare':
        if (message.sum === this.#rumours.sum(this.#now)) this.#rumours.confirmAll(from, this.#now)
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
      message: { kind: 'digest', reply, stopping: this.#heirs !== undefined, lives }
    })
  }

  #answer(to: string, digest: Digest): void {
    const isStopping = this.#heirs !== undefined
    if (digest.stopping && !isStopping) this.#rumours.inherit(this.#rumoursIn, this.#now)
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
    if (this.#fanout === 0 && this.#rumours.quiet(this.#now)) return
    const sum = this.#rumours.sum(this.#now)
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
