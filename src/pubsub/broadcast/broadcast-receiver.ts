/** Receiver side of broadcast: verifies, reorders and delivers packets. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { encodeRepair, openPacket, readBatch, signatureInput } from '../../../protocols/publish-subscribe/codec.ts'
import { channelName, FRAME, REPAIR_SINCE_KEY } from '../../../protocols/publish-subscribe/constants.ts'
import type { SignedPacket, Skip } from '../../../protocols/publish-subscribe/messages.ts'
import type { Verdict } from '../../base/ports.ts'
import type { ArrivalRefusalReason } from '../../security/sealed/core/refusal.ts'
import type { WayContext } from '../way.ts'
import type { BroadcastChannels } from './broadcast-channels.ts'
import { PublisherStreams } from './publisher-streams.ts'
import type { ReplayGuard } from './replay-guard.ts'

/** Serves at-least-once subscriptions from the broadcasts of a publisher that has no stream to this node. */
export interface Fallback {
  /** `time` is the packet's. Returns the number of subscriptions reached. */
  offer(publisher: string, topic: string, bytes: Uint8Array, time: number): number
  lost(publisher: string, channel: number): void
}

export interface BroadcastReceiverComponents extends WayContext {
  fallback(): Fallback
  readonly channels: BroadcastChannels
  readonly replayGuard: ReplayGuard
}

export class BroadcastReceiver {
  readonly #c: BroadcastReceiverComponents
  readonly #streams: PublisherStreams
  /** The size of the packets whose signatures are being verified. */
  #unverified = 0

  constructor(components: BroadcastReceiverComponents) {
    const { clock, limits, view, stats, outbound, replayGuard, emit } = components
    this.#c = components
    this.#streams = new PublisherStreams(clock, limits.stream, limits.publishers, {
      incarnation: (publisher) => view.incarnationOf(publisher),
      deliver: (packet) => this.#packet(packet),
      duplicate: () => stats.duplicates++,
      repair: (publisher, range, joinedAt) =>
        outbound.signal(publisher, FRAME.repair, encodeRepair({ ...range, since: this.#since(publisher, joinedAt) })),
      lost: (publisher, channel, packets) => {
        stats.lost += packets
        components.fallback().lost(publisher, channel)
        emit({ kind: 'lost', publisher, channel, packets })
      },
      synced: (publisher, token) => outbound.acknowledge(publisher, token, 0),
      forgot: (time) => replayGuard.forgot(time)
    })
  }

  /**
   * With a partial view, a subscription can be ready before the publisher knows it. The publisher would then skip a packet
   * that a later one has overtaken, so the repair asks for every broadcast since this node joined the channel.
   */
  #since(publisher: string, joinedAt: number | undefined): number | undefined {
    const { view, membership, replayGuard } = this.#c
    const isSupported = membership.member(publisher)?.entries.has(REPAIR_SINCE_KEY)
    if (joinedAt === undefined || !view.partial || !isSupported) return undefined
    return Math.floor(Math.max(joinedAt, replayGuard.earliest))
  }

  /** The publisher has finished a repair. */
  skip(publisher: string, { epoch, channel, from, to, lost }: Skip): void {
    this.#streams.skip(publisher, epoch, channel, from, to, lost)
  }

  /** Acknowledges `token` once the channel's packets up to `number` are delivered or skipped. */
  sync(publisher: string, channel: number, number: number, token: number): void {
    this.#streams.sync(publisher, channel, number, token)
  }

  /** The link authenticates the publisher, so the signature is not checked. */
  linked(peer: string, body: Uint8Array): void {
    const packet = openPacket(body.slice())
    if (packet.publisher !== peer)
      throw new MeshError('ERR_PROTOCOL', `Peer ${peer} sent a packet of another publisher, ${packet.publisher}.`)
    if (this.#streams.classify(packet) === 'stale') this.#c.incidents.refused(peer, 'stale')
    else {
      this.#c.channels.expect()
      this.#streams.packet(packet, this.#c.channels.joinedFor(packet.channel))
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
    const classification = this.#streams.classify(packet)
    if (classification === 'stale') return refused(publisher, 'stale')
    if (classification === 'seen') {
      stats.duplicates++
      return 'unproven'
    }
    if (this.#unverified + bytes.length > limits.unverifiedBytes) return refused(publisher, 'unverified')
    const problem = await this.#verify(packet, bytes.length)
    if (problem !== undefined) return refused(publisher, problem)
    const joinedFor = this.#c.channels.joinedFor(packet.channel) ?? 0
    if (!this.#c.replayGuard.accepts(packet.time)) {
      this.#refetch(packet, joinedFor)
      return 'unproven'
    }
    this.#streams.packet(packet, joinedFor)
    return 'genuine'
  }

  /** The packet may be a replay, so it is requested from its publisher instead. */
  #refetch(packet: SignedPacket, joinedFor: number): void {
    const { publisher } = packet
    this.#c.incidents.refused(publisher, 'stale')
    if (this.#c.view.knows(publisher)) this.#streams.requestPacket(packet, joinedFor)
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

  /** Delivers a packet after reordering and deduplication. */
  #packet(packet: SignedPacket): void {
    const { publisher, ask, batch } = packet
    let reached = 0
    try {
      reached = this.#deliver(publisher, batch) + this.#discover(packet)
    } catch {
      this.#c.incidents.refused(publisher, 'malformed')
    }
    if (ask === undefined) return
    const asked = ask.peers.length === 0 ? reached > 0 : ask.peers.includes(this.#c.host.peer)
    if (asked) this.#c.outbound.acknowledge(publisher, ask.token, reached)
  }

  #deliver(publisher: string, batch: Uint8Array): number {
    const { arrivals, local, batchListeners } = this.#c
    let reached = arrivals.batch(DeliveryPath.broadcast, publisher, batch, local)
    for (const listener of batchListeners) reached += listener(publisher, batch)
    return reached
  }

  /** In a mesh that is larger than the view, a broadcast may come from a publisher that has not heard of this node. */
  #discover({ publisher, batch, time }: SignedPacket): number {
    const { rendezvous, fallback } = this.#c
    let reached = 0
    if (!rendezvous.isListening) return reached
    readBatch(batch, (topic, bytes) => {
      rendezvous.broadcast(publisher, topic)
      reached += fallback().offer(publisher, topic, bytes, time)
    })
    return reached
  }

  stop(): void {
    this.#streams.stop()
  }
}
