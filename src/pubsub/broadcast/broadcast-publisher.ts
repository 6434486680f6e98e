/** Publishes over broadcast channels (gossipsub or Plumtree). */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import type { Missing } from '../../../protocols/causality/messages.ts'
import { joinedLength } from '../../../protocols/envelope/header/head.ts'
import {
  BatchWriter,
  encodeSkip,
  encodeSync,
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
import type { Timer } from '../../base/ports.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link } from '../../links/types.ts'
import type { Publication } from '../common/publication.ts'
import { atMostOnceReaders, type ReaderLists } from '../core/explain.ts'
import type { AbsentBacklog, Route } from '../core/route.ts'
import type { WayContext, WaySender } from '../way.ts'
import { BroadcastBackfill } from './broadcast-backfill.ts'
import { BroadcastCatchUp } from './broadcast-catch-up.ts'
import { BroadcastWindow } from './broadcast-window.ts'
import { PacketClock } from './core/packet-clock.ts'
import { PacketHistory, type RetainedPacket } from './packet-history.ts'

/** With 10% packet loss, three probes leave one final packet in 10,000 lost unnoticed. */
const TAIL_PROBES = 3
/** The interval of the probes for subscribers outside the view. Each one reaches the whole mesh, so they are rare. */
const OUTAGE_PROBE_MS = 15_000

/** Further packets count as delivered once the earlier ones are. */
const MAX_TRAVELLING = 4_096

/** A packet being built. */
interface Draft {
  batch: BatchWriter
  /** The routes of its topics. They are shared with the route cache, so retaining them is cheap. */
  routes: Set<Route>
  causalNumbers: number[]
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

function interestedIn(route: Route): string[] {
  return route.interested.map(({ peer }) => peer)
}

function concerns(routes: ReadonlySet<Route>, peer: string): boolean {
  for (const route of routes) if (route.interested.some((interest) => interest.peer === peer)) return true
  return false
}

/**
 * Numbers, signs and broadcasts packets. It also sends them over links to peers that the channel does not serve, and
 * answers repair requests.
 */
export class BroadcastPublisher implements WaySender<Route> {
  readonly name = 'broadcast'
  readonly stampPath = DeliveryPath.broadcast
  readonly catchUp: BroadcastCatchUp
  readonly #c: WayContext
  /** This node's incarnation, in which its packets are numbered. */
  readonly #epoch: number
  readonly #window: BroadcastWindow
  readonly #channels = new Map<number, ChannelState>()
  readonly #history: PacketHistory
  readonly #backfill: BroadcastBackfill
  readonly #packetClock = new PacketClock()
  /** For each peer, the number of packets sent before its current incarnation joined. */
  readonly #before = new Map<string, number>()
  /** The packets that links may still be delivering, oldest first. */
  readonly #travelling = new Set<{ link: Link; transfer: Transfer; sentAt: number }>()
  /** The peers whose answer `syncMissing` awaits. */
  readonly #syncing = new Set<string>()
  #packets = 0

  constructor(context: WayContext) {
    this.#c = context
    this.#epoch = context.membership.self.incarnation
    this.#window = new BroadcastWindow(context)
    this.#history = new PacketHistory(context.limits.history)
    this.catchUp = new BroadcastCatchUp(context, this.#history, {
      isGossiped: (packet, peer) =>
        this.#isIntended(packet, peer) && union(packet.intended, (route) => route.gossiped).includes(peer),
      send: (peer, packet) => this.#resend(peer, [packet])
    })
    this.#backfill = new BroadcastBackfill(context, this.#history, {
      isIntended: (packet, peer) => this.#isIntended(packet, peer),
      send: (peer, packet) => this.#resend(peer, [packet])
    })
  }

  targets(_topic: string, route: Route): Route | undefined {
    return route.broadcast ? route : undefined
  }

  subscribers(route: Route): number {
    return route.subscribers
  }

  absentBacklog(route: Route): AbsentBacklog {
    return this.catchUp.isFullFor(route.gossiped) ? 'full' : this.#c.outbound.absentBacklog(interestedIn(route))
  }

  confirming(route: Route): readonly string[] {
    return route.linked.peers
  }

  explain(route: Route, { remote }: ReaderLists): void {
    remote.push(...atMostOnceReaders(route))
  }

  canTake(route: Route, { size }: Publication): boolean {
    return (
      this.#window.open &&
      this.catchUp.ready &&
      this.#c.outbound.ready(size > MAX_GOSSIP_BYTES ? interestedIn(route) : route.linked.peers)
    )
  }

  awaited(route: Route): readonly string[] {
    return interestedIn(route)
  }

  /** When the oldest packet that a link is still delivering was sent, in monotonic ms. Infinity if there is none. */
  travellingSince(): number {
    for (const entry of this.#travelling) {
      const { link, transfer, sentAt } = entry
      const isUndelivered = !link.closed && !this.#c.view.isAbsent(link.peer) && link.progress.undelivered(transfer) > 0
      if (isUndelivered && link.progress.timeLeftToSend(transfer, sentAt, this.#c.limits.stall) > 0) return sentAt
      this.#travelling.delete(entry)
    }
    return Number.POSITIVE_INFINITY
  }

  /** See `PacketClock.read`. */
  readClock(first: number): number {
    const { clock } = this.#c
    return this.#packetClock.read(first, clock.now(), clock.monotonic())
  }

  #channel(channel: number): ChannelState {
    let state = this.#channels.get(channel)
    if (state === undefined) {
      state = { number: 0, draft: undefined, chain: Promise.resolve(), tail: undefined, tailPackets: 0 }
      this.#channels.set(channel, state)
    }
    return state
  }

  /** Adds a message to the channel's packet. With a token, it is sent immediately in its own packet. */
  add(route: Route, publication: Publication): void {
    const { topic, head, rest, stamp } = publication
    const token = publication.tokens?.once
    publication.path = 'gossip'
    publication.remote += route.subscribers
    const { channel } = route
    const state = this.#channel(channel)
    const full = state.draft !== undefined && state.draft.batch.length + joinedLength(head, rest) > MAX_BATCH_BYTES
    if (full || token !== undefined) this.#flushChannel(channel, state)
    state.draft ??= {
      batch: new BatchWriter({ compact: head !== undefined }),
      routes: new Set(),
      causalNumbers: []
    }
    const { draft } = state
    draft.batch.add(topic, rest, stamp, head)
    draft.routes.add(route)
    if (publication.causalNumber > 0) draft.causalNumbers.push(publication.causalNumber)
    if (token !== undefined) this.#flushChannel(channel, state, { token, peers: [] })
    else if (draft.batch.count >= MAX_BATCH_MESSAGES || draft.batch.length >= MAX_BATCH_BYTES)
      this.#flushChannel(channel, state)
  }

  flush(): void {
    for (const [channel, state] of this.#channels) this.#flushChannel(channel, state)
  }

  /**
   * Preserves order when a topic changes between links and broadcast: blocks the topic until receivers confirm the
   * messages on the old path, or make no progress for `limits.stall` ms.
   */
  fence(topic: string, before: Route, after: Route): void {
    const wanted = new Set(after.interested.map(({ peer }) => peer))
    const peers = before.interested
      .map(({ peer }) => peer)
      .filter((peer) => wanted.has(peer) && !this.#c.view.isAbsent(peer))
    if (peers.length === 0) return
    const { stats, routes, publisher, acknowledgements, outbound, limits } = this.#c
    stats.fences++
    const release = routes.hold(topic)
    publisher.flush()
    const { number, chain } = before.broadcast ? this.#channel(before.channel) : { number: 0, chain: Promise.resolve() }
    void chain.then(() => {
      const done = () => {
        release()
        publisher.pump()
      }
      const onAcknowledged = (_peer: string, _subscribers: number, left: number) => left === 0 && done()
      const token = acknowledgements.askFor(limits.stall, peers, onAcknowledged, done)
      outbound.send(peers, FRAME.sync, encodeSync({ token, channel: before.channel, number }))
    })
  }

  #flushChannel(channel: number, state: ChannelState, ask?: Ask): void {
    const { draft } = state
    if (draft === undefined) return
    state.draft = undefined
    const number = ++state.number
    const batch = draft.batch.finish()
    const gossiped = union(draft.routes, (route) => route.gossiped)
    const asked = ask ?? this.#window.spend(draft.batch.length, gossiped)
    const time = Math.floor(this.#c.clock.now())
    const lastCausal = draft.causalNumbers.at(-1)
    if (lastCausal !== undefined) this.#packetClock.stamped(lastCausal, time, this.#c.clock.monotonic())
    const sealing = this.#seal(channel, number, time, batch, asked)
    state.chain = state.chain
      .then(async () => this.#send(channel, number, await sealing, draft))
      .catch((error: { code?: string }) => this.#c.incidents.undelivered('', error.code ?? 'broadcast'))
    state.tail?.cancel()
    this.#scheduleProbe(channel, state, draft.batch.count > 0 ? 0 : state.tailPackets, draft.routes)
  }

  /** Whether subscribers outside the view may ask for the packets of an outage. */
  get #servesUnknown(): boolean {
    return this.#c.view.partial && this.#c.limits.resumeTimeout > 0
  }

  /** This node cannot see the outage of an unknown subscriber, so its probes outlast the longest one. */
  #probeDelay(sent: number, routes: Set<Route>): number | undefined {
    const { tail, resumeTimeout } = this.#c.limits
    const quick = [...routes].some((route) => route.gossiped.length > 0) ? TAIL_PROBES : 0
    if (sent < quick) return tail * 4 ** sent
    const isDue = this.#servesUnknown && (sent - quick - 1) * OUTAGE_PROBE_MS < resumeTimeout
    return isDue ? OUTAGE_PROBE_MS : undefined
  }

  /** Sends empty packets at growing intervals, so that receivers notice the loss of the last one. */
  #scheduleProbe(channel: number, state: ChannelState, tailPackets: number, routes: Set<Route>): void {
    state.tailPackets = tailPackets
    const delay = this.#probeDelay(tailPackets, routes)
    if (delay === undefined) return
    state.tail = this.#c.clock.after(delay, () => {
      if (state.draft !== undefined) return
      state.tailPackets++
      state.draft = { batch: new BatchWriter(), routes, causalNumbers: [] }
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
    const { host } = this.#c
    const signed = packetToSign({ publisher: host.peer, epoch: this.#epoch, time, channel, number, ask, batch })
    return sealPacket(signed, await host.sign(signatureInput(signed)))
  }

  async #send(channel: number, number: number, sealed: Uint8Array, draft: Draft): Promise<void> {
    const { broadcast, stats } = this.#c
    const name = channelName(channel)
    const isSmall = sealed.length <= MAX_GOSSIP_BYTES
    const fitsBroadcast = isSmall && broadcast.subscribers(name).length > 0
    // A node that is cut off has no neighbours, but still owes the packet to the whole channel.
    const isPublic = fitsBroadcast || (isSmall && this.#servesUnknown)
    const sentAt = this.#c.clock.monotonic()
    const packet: RetainedPacket = {
      channel,
      number,
      order: ++this.#packets,
      sealed,
      intended: draft.routes,
      causalNumbers: draft.causalNumbers,
      isPublic,
      sentAt
    }
    this.#history.retain(packet)
    const linked = ({ linked, gossiped }: Route): readonly string[] =>
      fitsBroadcast ? linked.peers : [...linked.peers, ...gossiped.filter((peer) => !this.catchUp.serves(peer))]
    const peers = draft.batch.count > 0 ? union(draft.routes, linked) : NO_PEERS
    for (const peer of peers) if (this.#sendOnce(peer, packet)) stats.bytes.direct += sealed.length
    this.catchUp.pump()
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
      this.repair(peer, { epoch: this.#epoch, channel, from: number, to: number })
    }
    return [...tails.values()]
  }

  /**
   * Asks the peer to confirm that it has received or given up the packets with the missing causal numbers, which makes it
   * repair them. Returns false if no such packet is retained. An unanswered request ends without a call of `synced`.
   */
  syncMissing(peer: string, missing: Missing, synced: () => void): boolean {
    if (this.#syncing.has(peer)) return true
    const { acknowledgements, outbound, limits } = this.#c
    const packets = [...this.#history.all()].filter((packet) => this.#isMissing(packet, peer, missing))
    if (packets.length === 0) return false
    if (!outbound.ready([peer])) return true
    const channels = new Set(packets.map(({ channel }) => channel))
    let hasExpired = false
    this.#syncing.add(peer)
    for (const channel of channels) {
      const ofChannel = packets.filter((packet) => packet.channel === channel)
      // A receiver that has no packet of the channel would confirm at once.
      if (this.#isIntended(ofChannel[0]!, peer)) this.#resend(peer, ofChannel.slice(0, 1))
      const finish = (): void => {
        channels.delete(channel)
        if (channels.size > 0) return
        this.#syncing.delete(peer)
        if (!hasExpired) synced()
      }
      const token = acknowledgements.askFor(limits.stall, [peer], finish, () => {
        hasExpired = true
        finish()
      })
      outbound.send([peer], FRAME.sync, encodeSync({ token, channel, number: ofChannel.at(-1)!.number }))
    }
    return true
  }

  /** A partial view may omit the peer, but it subscribes to the topic of the number that it waits for. */
  #isMissing(packet: RetainedPacket, peer: string, { passed, number }: Missing): boolean {
    const { causalNumbers } = packet
    if ((causalNumbers.at(-1) ?? 0) <= passed || causalNumbers[0]! > number) return false
    return this.#isIntended(packet, peer) || (this.#c.view.partial && causalNumbers.includes(number))
  }

  #isIntended({ order, intended }: RetainedPacket, peer: string): boolean {
    return order > (this.#before.get(peer) ?? 0) && concerns(intended, peer)
  }

  /** Records that the peer has a new incarnation. */
  newIncarnation(peer: string): void {
    this.#before.delete(peer)
    if (this.#packets > 0) this.#before.set(peer, this.#packets)
    if (this.#before.size > this.#c.limits.publishers) this.#before.delete(this.#before.keys().next().value!)
  }

  /**
   * Resends the retained packets that were meant for the peer's current incarnation or broadcast since it joined
   * the channel, followed by a `skip` frame.
   */
  repair(peer: string, repair: Repair): void {
    const { outbound, peerClocks } = this.#c
    // Link credit bounds the cost of repair requests. A blocked peer will ask again.
    if (repair.epoch !== this.#epoch || !outbound.ready([peer])) return
    if (repair.earliest !== undefined) {
      this.#backfill.answer(peer, repair)
      return
    }
    const { channel, from, to, joined } = repair
    const retained = (): RetainedPacket[] =>
      Array.from({ length: to - from + 1 }, (_, i) => this.#history.get(channel, from + i) ?? []).flat()
    const isIntended = (packet: RetainedPacket): boolean => this.#isIntended(packet, peer)
    const isForOthers = (packet: RetainedPacket): boolean => packet.isPublic && !isIntended(packet)
    const finish = (isOwed: (packet: RetainedPacket) => boolean): void => {
      const packets = retained()
      this.#resend(peer, packets.filter(isOwed))
      outbound.send([peer], FRAME.skip, encodeSkip({ ...repair, lost: to - from + 1 - packets.length }))
    }
    if (joined === undefined || !retained().some(isForOthers)) {
      finish(isIntended)
      return
    }
    this.#resend(peer, retained().filter(isIntended))
    peerClocks.locate(peer, joined, {
      sequenceAt: (time) => retained().findLast(({ sentAt }) => sentAt < time)?.number ?? 0,
      located: (time) => {
        if (time !== undefined && outbound.ready([peer]))
          finish((packet) => isForOthers(packet) && packet.sentAt >= time)
      }
    })
  }

  #resend(peer: string, packets: readonly RetainedPacket[]): void {
    // The zone of a peer outside the view is unknown, so the rules could deny it what it may read.
    const isKnown = this.#c.view.knows(peer)
    for (const packet of packets)
      if (this.#sendOnce(peer, isKnown ? this.catchUp.redacted(peer, packet) : packet)) this.#c.stats.repaired++
  }

  /** Returns false if the peer's link has refused the packet or has been given it before. */
  #sendOnce(peer: string, packet: RetainedPacket): boolean {
    const { outbound } = this.#c
    const known = outbound.linkTo(peer)
    if ((known && packet.links?.has(known)) || outbound.send([peer], FRAME.packet, packet.sealed) === 0) return false
    const link = outbound.linkTo(peer)
    if (link === undefined) return false
    packet.links ??= new WeakSet()
    packet.links.add(link)
    this.travellingSince()
    // A repair for one slow peer must not keep later broadcasts in the causal history, where they could block sending.
    if (!this.#syncing.has(peer) && this.#travelling.size < MAX_TRAVELLING)
      this.#travelling.add({ link, transfer: link.progress.mark(), sentAt: packet.sentAt })
    return true
  }

  stop(): void {
    for (const state of this.#channels.values()) state.tail?.cancel()
  }
}
