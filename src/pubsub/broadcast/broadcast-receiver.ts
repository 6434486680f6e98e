/** Receiver side of broadcast: verifies, reorders and delivers packets. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { encodeRepair, openPacket, readBatch, signatureInput } from '../../../protocols/publish-subscribe/codec.ts'
import { channelName, FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { Repair, SignedPacket, Skip } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Timer, Verdict } from '../../base/ports.ts'
import type { ArrivalRefusalReason } from '../../security/sealed/core/refusal.ts'
import { PublisherEpoch } from '../core/publisher-epoch.ts'
import type { WayContext } from '../way.ts'
import type { BroadcastChannels } from './broadcast-channels.ts'
import { ChannelStream, type StreamEffect, type StreamInput } from './core/channel-stream.ts'
import { ReplayGuard } from './replay-guard.ts'

interface Slot {
  readonly publisher: string
  readonly epoch: number
  readonly channel: number
  readonly stream: ChannelStream<SignedPacket>
  timer: Timer | undefined
  /** Whether a packet has arrived while this node was in the channel. */
  hasJoined: boolean
}

interface Publisher {
  readonly currentEpoch: PublisherEpoch
  epoch: number
  /** The latest packet timestamp, in wall-clock ms. */
  time: number
  channels: Map<number, Slot>
}

const MAX_EVICTED = 16_384

/** Drives one reorder buffer for each channel of the `limits.publishers` most recently heard publishers. */
export class BroadcastReceiver {
  readonly replayGuard: ReplayGuard
  readonly #c: WayContext
  readonly #channels: BroadcastChannels
  readonly #publishers = new Map<string, Publisher>()
  /** When each publisher's streams were evicted, in monotonic ms. Earlier packets may have been delivered. */
  readonly #evictedAt = new BoundedMap<string, number>(MAX_EVICTED)
  /** The size of the packets whose signatures are being verified. */
  #unverified = 0

  constructor(context: WayContext, channels: BroadcastChannels) {
    this.#c = context
    this.#channels = channels
    this.replayGuard = new ReplayGuard(context.clock, context.limits.recency)
  }

  /**
   * With a partial view, a subscription can be ready before the publisher knows it. The publisher would then skip a packet
   * that a later one has overtaken, so the repair asks for every broadcast since this node joined the channel.
   */
  #since({ publisher, channel, hasJoined, stream }: Slot): Pick<Repair, 'joined' | 'earliest'> {
    const { view, clock, steady, limits } = this.#c
    if (!hasJoined || !view.partial) return {}
    const maxAge = limits.recency.validity + Math.max(limits.recency.skew, limits.resumeTimeout)
    const age = Math.min(this.#channels.joinedFor(channel) ?? 0, maxAge)
    const joined = Math.max(clock.monotonic() - age, this.#evictedAt.get(publisher) ?? 0)
    return { joined: steady.fromMonotonic(joined), ...(this.#needsBackfill && { earliest: stream.earliest }) }
  }

  /** Whether a publisher may not have known this node during an outage. */
  get #needsBackfill(): boolean {
    return this.#c.view.partial && this.#c.limits.resumeTimeout > 0
  }

  #repair(slot: Slot, from: number, to: number): void {
    const { outbound, rendezvous } = this.#c
    const { publisher, epoch, channel } = slot
    // The address of a publisher outside the view must be looked up.
    if (this.#needsBackfill) rendezvous.connect(publisher)
    outbound.signal(publisher, FRAME.repair, encodeRepair({ from, to, epoch, channel, ...this.#since(slot) }))
  }

  /** The publisher has finished a repair. */
  skip(publisher: string, { epoch, channel, from, to, lost }: Skip): void {
    const known = this.#publishers.get(publisher)
    const slot = known?.epoch === epoch ? known.channels.get(channel) : undefined
    if (slot !== undefined) this.#handle(slot, { kind: 'skip', from, to, lost })
  }

  /** Acknowledges `token` once the channel's packets up to `number` are delivered or skipped. */
  sync(publisher: string, channel: number, number: number, token: number): void {
    const slot = this.#publishers.get(publisher)?.channels.get(channel)
    if (slot === undefined) this.#c.outbound.acknowledge(publisher, token, 0)
    else this.#handle(slot, { kind: 'sync', number, token })
  }

  /** The link authenticates the publisher, so the signature is not checked. */
  linked(peer: string, body: Uint8Array): void {
    const packet = openPacket(body.slice())
    if (packet.publisher !== peer)
      throw new MeshError('ERR_PROTOCOL', `Peer ${peer} sent a packet of another publisher, ${packet.publisher}.`)
    if (this.#classify(packet) === 'stale') this.#c.incidents.refused(peer, 'stale')
    else {
      this.#c.broadcast.expect?.()
      this.#accept(packet, this.#channels.joinedFor(packet.channel))
    }
  }

  /** Handles a broadcast packet, which is untrusted until its signature is verified. */
  async relayed(name: string, bytes: Uint8Array): Promise<Verdict> {
    const { host, stats, limits } = this.#c
    const refused = (peer: string, reason: ArrivalRefusalReason): Verdict => {
      this.#c.incidents.refused(peer, reason)
      return reason === 'malformed' || reason === 'forged' ? 'forged' : 'unproven'
    }
    let packet: SignedPacket
    try {
      packet = openPacket(bytes)
    } catch {
      return refused('', 'malformed')
    }
    const { publisher } = packet
    if (publisher === host.peer) return 'unproven'
    if (channelName(packet.channel) !== name) return refused(publisher, 'malformed')
    const classification = this.#classify(packet)
    if (classification === 'stale') return refused(publisher, 'stale')
    if (classification === 'seen') {
      stats.duplicates++
      return 'unproven'
    }
    if (this.#unverified + bytes.length > limits.unverifiedBytes) return refused(publisher, 'unverified')
    const problem = await this.#verify(packet, bytes.length)
    if (problem !== undefined) return refused(publisher, problem)
    const joinedFor = this.#channels.joinedFor(packet.channel) ?? 0
    if (!this.replayGuard.accepts(packet.time)) {
      this.#refetch(packet, joinedFor)
      return 'unproven'
    }
    this.#c.links.reconnections?.heardOf(publisher)
    this.#accept(packet, joinedFor)
    return 'genuine'
  }

  /** The packet may be a replay, so it is requested from its publisher instead. */
  #refetch(packet: SignedPacket, joinedFor: number): void {
    const { publisher } = packet
    this.#c.incidents.refused(publisher, 'stale')
    const slot = this.#c.view.knows(publisher) ? this.#slot(packet, joinedFor) : undefined
    if (slot !== undefined) this.#handle(slot, { kind: 'observed', number: packet.number })
  }

  async #verify(
    { publisher, signed, signature }: SignedPacket,
    size: number
  ): Promise<ArrivalRefusalReason | undefined> {
    const { host } = this.#c
    this.#unverified += size
    try {
      if (!(await host.verify(publisher, signatureInput(signed), signature))) return 'forged'
      return host.admits === undefined || (await host.admits(publisher)) ? undefined : 'uncertified'
    } catch {
      // The publisher is not a peer ID, or the signature is malformed.
      return 'forged'
    } finally {
      this.#unverified -= size
    }
  }

  /**
   * Classifies a packet before signature verification: `stale` is from an earlier incarnation, and `seen` is a
   * duplicate.
   */
  #classify({ publisher, epoch, channel, number }: SignedPacket): 'new' | 'seen' | 'stale' {
    const known = this.#publishers.get(publisher)
    if (known === undefined) return 'new'
    if (known.currentEpoch.isStale(epoch, this.#c.view.incarnationOf(publisher))) return 'stale'
    if (epoch !== known.epoch) return 'new'
    return known.channels.get(channel)?.stream.seen(number) ? 'seen' : 'new'
  }

  /** Handles an authenticated packet. `joinedFor` is in ms, and undefined if this node is not in the channel. */
  #accept(packet: SignedPacket, joinedFor: number | undefined): void {
    const slot = this.#slot(packet, joinedFor)
    if (slot === undefined) return
    const { number, signed } = packet
    this.#handle(slot, { kind: 'packet', number, bytes: signed.length, packet, joined: joinedFor !== undefined })
  }

  #slot({ publisher: name, epoch, channel, time }: SignedPacket, joinedFor: number | undefined): Slot | undefined {
    let publisher = this.#publishers.get(name)
    const incarnation = this.#c.view.incarnationOf(name)
    const { currentEpoch } = publisher ?? { currentEpoch: new PublisherEpoch() }
    if (currentEpoch.isStale(epoch, incarnation)) return undefined
    currentEpoch.accept(epoch, incarnation)
    if (publisher?.epoch !== epoch) {
      this.#forget(name)
      publisher = { currentEpoch, epoch, time, channels: new Map() }
    }
    publisher.time = Math.max(publisher.time, time)
    // Mark it as most recently used.
    this.#publishers.delete(name)
    this.#publishers.set(name, publisher)
    if (this.#publishers.size > this.#c.limits.publishers) {
      const [oldest, { time }] = this.#publishers.entries().next().value!
      this.#forget(oldest)
      this.#evictedAt.touch(oldest, this.#c.clock.monotonic())
      this.replayGuard.forgot(time)
    }
    let slot = publisher.channels.get(channel)
    if (slot === undefined) {
      const { limits } = this.#c
      const mayHaveMissed = this.#needsBackfill && (joinedFor ?? 0) > limits.settle
      const stream = new ChannelStream<SignedPacket>(limits.stream, mayHaveMissed)
      slot = { publisher: name, epoch, channel, stream, timer: undefined, hasJoined: false }
      publisher.channels.set(channel, slot)
    }
    slot.hasJoined ||= joinedFor !== undefined
    return slot
  }

  #handle(slot: Slot, input: StreamInput<SignedPacket>): void {
    const { clock, stats, outbound, emit, transit, links } = this.#c
    const { publisher, channel } = slot
    const effects: StreamEffect<SignedPacket>[] = []
    slot.stream.handle(input, clock.monotonic(), effects)
    for (const effect of effects) {
      if (effect.kind === 'deliver') this.#packet(effect.packet)
      else if (effect.kind === 'duplicate') stats.duplicates++
      else if (effect.kind === 'synced') outbound.acknowledge(publisher, effect.token, 0)
      else if (effect.kind === 'repair') this.#repair(slot, effect.from, effect.to)
      else if (effect.kind === 'lost') {
        stats.lost += effect.packets
        emit({ kind: 'lost', publisher, channel, packets: effect.packets })
      } else {
        slot.timer?.cancel()
        const expire = (): void => {
          if (this.#needsBackfill) links.reconnections?.hasten(publisher)
          // An absent publisher still has the missing packets.
          if (this.#c.view.isAbsent(publisher)) slot.timer = clock.after(this.#c.limits.tail, expire)
          else this.#handle(slot, { kind: 'timer' })
        }
        // The missing packets may be on the publisher's link, as an answer or because they are too large to broadcast.
        slot.timer = slot.stream.hasAsked
          ? transit.after(effect.ms + Math.floor(links.roundTripTo(publisher) ?? 0), [publisher], expire)
          : clock.after(effect.ms, expire)
      }
    }
  }

  /** Delivers a packet after reordering and deduplication. */
  #packet(packet: SignedPacket): void {
    const { publisher, ask } = packet
    let reached = 0
    try {
      reached = this.#deliver(packet)
      this.#discover(packet)
    } catch {
      this.#c.incidents.refused(publisher, 'malformed')
    }
    if (ask === undefined) return
    const asked = ask.peers.length === 0 ? reached > 0 : ask.peers.includes(this.#c.host.peer)
    if (asked) this.#c.outbound.acknowledge(publisher, ask.token, reached)
  }

  #deliver({ publisher, batch, time }: SignedPacket): number {
    const { arrivals, local } = this.#c
    return arrivals.batch(DeliveryPath.broadcast, publisher, batch, local, undefined, time)
  }

  /** In a mesh that is larger than the view, a broadcast may come from a publisher that has not heard of this node. */
  #discover({ publisher, batch }: SignedPacket): void {
    const { rendezvous } = this.#c
    if (rendezvous.isListening) readBatch(batch, (topic) => rendezvous.broadcast(publisher, topic))
  }

  #forget(name: string): void {
    for (const slot of this.#publishers.get(name)?.channels.values() ?? []) slot.timer?.cancel()
    this.#publishers.delete(name)
  }

  stop(): void {
    for (const name of [...this.#publishers.keys()]) this.#forget(name)
  }
}
