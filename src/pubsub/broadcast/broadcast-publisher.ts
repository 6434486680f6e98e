/** Publishes over broadcast channels (gossipsub or Plumtree). */

import { joinedLength, type SplitMessage } from '../../../protocols/envelope/head.ts'
import {
  BatchWriter,
  encodeSkip,
  packetToSign,
  sealPacket,
  signatureInput
} from '../../../protocols/publish-subscribe/codec.ts'
import {
  channelName,
  FRAME,
  MAX_BATCH_BYTES,
  MAX_BATCH_MESSAGES,
  MAX_GOSSIP_BYTES
} from '../../../protocols/publish-subscribe/constants.ts'
import type { Ask, Repair } from '../../../protocols/publish-subscribe/messages.ts'
import type { Broadcast, Clock, Host, Timer } from '../../base/ports.ts'
import type { PubSubLimits } from '../common/limits.ts'
import type { PublisherLinks } from '../common/publisher-links.ts'
import type { PubSubStats } from '../common/stats.ts'
import type { Route } from '../core/route.ts'
import type { BroadcastWindow } from './broadcast-window.ts'
import type { CompactSupport } from './compact-support.ts'
import { PacketHistory, type RetainedPacket } from './packet-history.ts'

/** With 10% packet loss, three probes leave one final packet in 10,000 lost unnoticed. */
const TAIL_PROBES = 3

/** A packet being built. */
interface Draft {
  batch: BatchWriter
  /** The routes of its topics. They are shared with the route cache, so retaining them is cheap. */
  routes: Set<Route>
}

const NO_PEERS: readonly string[] = []

function union(routes: ReadonlySet<Route>, peers: (route: Route) => readonly string[]): readonly string[] {
  if (routes.size === 1) for (const route of routes) return peers(route)
  return [...new Set([...routes].flatMap(peers))]
}

interface Tail {
  peer: string
  channel: number
  number: number
}

interface ChannelState {
  number: number
  draft: Draft | undefined
  /** Keeps packets in order despite asynchronous signing. */
  chain: Promise<void>
  tail: Timer | undefined
  /** The number of empty packets sent since the last message. */
  tailPackets: number
}

function concerns(routes: ReadonlySet<Route>, peer: string): boolean {
  for (const route of routes) if (route.interested.some((interest) => interest.peer === peer)) return true
  return false
}

export interface BroadcastPublisherComponents {
  host: Pick<Host, 'peer' | 'sign'>
  broadcast: Broadcast
  clock: Clock
  outbound: PublisherLinks
  window: BroadcastWindow
  compact: Pick<CompactSupport, 'universal'>
  limits: PubSubLimits
  stats: PubSubStats
  epoch: number
  failed(error: unknown): void
}

/**
 * Numbers, signs and broadcasts packets. It also sends them over links to peers that the channel does not serve, and
 * answers repair requests.
 */
export class BroadcastPublisher {
  readonly #c: BroadcastPublisherComponents
  readonly #channels = new Map<number, ChannelState>()
  readonly #history: PacketHistory
  /** For each peer, the number of packets sent before its current incarnation joined. */
  readonly #before = new Map<string, number>()
  #packets = 0

  constructor(components: BroadcastPublisherComponents) {
    this.#c = components
    this.#history = new PacketHistory(components.limits.history)
  }

  #channel(channel: number): ChannelState {
    let state = this.#channels.get(channel)
    if (state === undefined) {
      state = { number: 0, draft: undefined, chain: Promise.resolve(), tail: undefined, tailPackets: 0 }
      this.#channels.set(channel, state)
    }
    return state
  }

  /** Adds a message to the channel's packet. With a `token`, it is sent immediately in its own packet. */
  add(
    route: Route,
    topic: string,
    { head, rest }: SplitMessage,
    stamp: Uint8Array | undefined,
    token: number | undefined
  ): void {
    const { channel } = route
    const state = this.#channel(channel)
    const full = state.draft !== undefined && state.draft.batch.length + joinedLength(head, rest) > MAX_BATCH_BYTES
    if (full || token !== undefined) this.#flushChannel(channel, state)
    state.draft ??= {
      batch: new BatchWriter({ compact: head !== undefined && this.#c.compact.universal }),
      routes: new Set()
    }
    const { draft } = state
    draft.batch.add(topic, rest, stamp, head)
    draft.routes.add(route)
    if (token !== undefined) this.#flushChannel(channel, state, { token, peers: [] })
    else if (draft.batch.count >= MAX_BATCH_MESSAGES || draft.batch.length >= MAX_BATCH_BYTES)
      this.#flushChannel(channel, state)
  }

  flush(): void {
    for (const [channel, state] of this.#channels) this.#flushChannel(channel, state)
  }

  /** Returns the last packet number and a promise that resolves once that packet is sent. */
  last(channel: number): { number: number; sent: Promise<void> } {
    const { number, chain } = this.#channel(channel)
    return { number, sent: chain }
  }

  #flushChannel(channel: number, state: ChannelState, ask?: Ask): void {
    const { draft } = state
    if (draft === undefined) return
    state.draft = undefined
    const number = ++state.number
    const batch = draft.batch.finish()
    const gossiped = union(draft.routes, (route) => route.gossiped)
    const asked = ask ?? this.#c.window.spend(draft.batch.length, gossiped)
    const time = Math.floor(this.#c.clock.now())
    const sealing = this.#seal(channel, number, time, batch, asked)
    state.chain = state.chain
      .then(async () => this.#send(channel, number, time, await sealing, draft))
      .catch((error: unknown) => this.#c.failed(error))
    state.tail?.cancel()
    this.#scheduleProbe(channel, state, draft.batch.count > 0 ? 0 : state.tailPackets, draft.routes)
  }

  /** Sends empty packets at growing intervals, so that receivers notice the loss of the last one. */
  #scheduleProbe(channel: number, state: ChannelState, tailPackets: number, routes: Set<Route>): void {
    state.tailPackets = tailPackets
    if (tailPackets >= TAIL_PROBES || ![...routes].some((route) => route.gossiped.length > 0)) return
    state.tail = this.#c.clock.after(this.#c.limits.tail * 4 ** tailPackets, () => {
      if (state.draft !== undefined) return
      state.tailPackets++
      state.draft = { batch: new BatchWriter(), routes }
      this.#flushChannel(channel, state)
    })
  }

  async #seal(
    channel: number,
    number: number,
    time: number,
    batch: Uint8Array,
    ask: Ask | undefined
  ): Promise<Uint8Array> {
    const { host, epoch } = this.#c
    const signed = packetToSign({ publisher: host.peer, epoch, time, channel, number, ask, batch })
    return sealPacket(signed, await host.sign(signatureInput(signed)))
  }

  async #send(channel: number, number: number, time: number, sealed: Uint8Array, draft: Draft): Promise<void> {
    const { broadcast, outbound, stats } = this.#c
    const name = channelName(channel)
    const fitsBroadcast = sealed.length <= MAX_GOSSIP_BYTES && broadcast.subscribers(name).length > 0
    const broadcastAt = fitsBroadcast ? time : undefined
    this.#history.retain({ channel, number, order: ++this.#packets, sealed, intended: draft.routes, broadcastAt })
    const all = (route: Route) => route.interested.map(({ peer }) => peer)
    const linked = fitsBroadcast ? (route: Route) => route.linked.peers : all
    const peers = draft.batch.count > 0 ? union(draft.routes, linked) : NO_PEERS
    stats.bytes.direct += outbound.send(peers, FRAME.packet, sealed) * sealed.length
    if (!fitsBroadcast) return
    stats.batches.gossip++
    stats.bytes.gossip += sealed.length
    await broadcast.publish(name, sealed)
  }

  /** Sends gossip receivers their last packet of each channel over a link, so that they notice and repair any gap. */
  async resendTails(maxPeers: number, isLive: (peer: string) => boolean): Promise<Tail[]> {
    await Promise.all(Array.from(this.#channels.values(), ({ chain }) => chain))
    const peers = new Set<string>()
    const tails = new Map<string, Tail>()
    for (const { channel, number, intended } of this.#history.all()) {
      for (const peer of union(intended, (route) => route.gossiped)) {
        if (peers.size < maxPeers && isLive(peer)) peers.add(peer)
        if (peers.has(peer)) tails.set(`${channel} ${peer}`, { peer, channel, number })
      }
    }
    for (const { peer, channel, number } of tails.values()) {
      this.repair(peer, { epoch: this.#c.epoch, channel, from: number, to: number })
    }
    return [...tails.values()]
  }

  /** Records that the peer has a new incarnation. */
  newIncarnation(peer: string): void {
    this.#before.delete(peer)
    if (this.#packets > 0) this.#before.set(peer, this.#packets)
    if (this.#before.size > this.#c.limits.publishers) this.#before.delete(this.#before.keys().next().value!)
  }

  /**
   * Resends the retained packets that were meant for the peer's current incarnation or broadcast from `repair.since` on,
   * followed by a `skip` frame.
   */
  repair(peer: string, repair: Repair): void {
    const { outbound, stats, epoch } = this.#c
    // Link credit bounds the cost of repair requests. A blocked peer will ask again.
    if (repair.epoch !== epoch || !outbound.ready([peer])) return
    const before = this.#before.get(peer) ?? 0
    const { since = Number.POSITIVE_INFINITY } = repair
    const isOwed = ({ order, intended, broadcastAt }: RetainedPacket): boolean =>
      (order > before && concerns(intended, peer)) || (broadcastAt !== undefined && broadcastAt >= since)
    let lost = 0
    for (let number = repair.from; number <= repair.to; number++) {
      const retained = this.#history.get(repair.channel, number)
      if (retained === undefined) lost++
      else if (isOwed(retained)) {
        stats.repaired++
        outbound.send([peer], FRAME.packet, retained.sealed)
      }
    }
    outbound.send([peer], FRAME.skip, encodeSkip({ ...repair, lost }))
  }

  stop(): void {
    for (const state of this.#channels.values()) state.tail?.cancel()
  }
}
