import { DeliveryPath } from '../../protocols/causality/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import {
  decodeAcknowledgement,
  decodeAsked,
  decodeRepair,
  decodeSkip,
  decodeStreamAck,
  decodeSync,
  encodeAcknowledgement,
  encodeRepair,
  openPacket,
  readBatch,
  signatureInput
} from '../../protocols/publish-subscribe/codec.ts'
import { channelName, FRAME, PUBLISH_SUBSCRIBE } from '../../protocols/publish-subscribe/constants.ts'
import type { SignedPacket } from '../../protocols/publish-subscribe/messages.ts'
import { decodeReport } from '../../protocols/publish-subscribe/queue-codec.ts'
import type { Clock, Host, Verdict } from '../base/ports.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { RefusalReason } from '../security/sealed/core/refusal.ts'
import type { BroadcastChannels } from './broadcast/broadcast-channels.ts'
import type { BroadcastPublisher } from './broadcast/broadcast-publisher.ts'
import { PublisherStreams } from './broadcast/publisher-streams.ts'
import type { ReplayGuard } from './broadcast/replay-guard.ts'
import type { Acknowledgements } from './common/acknowledgements.ts'
import type { IncidentReporter } from './common/incident-reporter.ts'
import type { PubSubLimits } from './common/limits.ts'
import type { PublisherLinks } from './common/publisher-links.ts'
import type { PubSubStats } from './common/stats.ts'
import type { TopicAuthorizer } from './common/topic-authorizer.ts'
import type { InterestView } from './interest/interest-view.ts'
import type { LogManager } from './log/log-manager.ts'
import type { QueueDispatcher } from './queue/queue-dispatcher.ts'
import type { QueueMembers } from './queue/queue-members.ts'
import type { ReliablePublisher } from './reliable/reliable-publisher.ts'
import type { ReliableReceiver } from './reliable/reliable-receiver.ts'
import type { Backpressure } from './subscription/backpressure.ts'
import type { LocalSubscriptions } from './subscription/local-subscriptions.ts'
import type { PublicationDispatcher } from './subscription/publication-dispatcher.ts'
import type { ReliableSubscription } from './subscription/reliable-subscription.ts'
import type { LocalSubscription } from './subscription/subscription.ts'

export interface PubSubReceiverComponents {
  host: Pick<Host, 'peer' | 'verify'>
  clock: Clock
  limits: PubSubLimits
  stats: PubSubStats
  view: InterestView
  local: LocalSubscriptions<LocalSubscription>
  reliableLocal: LocalSubscriptions<ReliableSubscription>
  reliable: ReliableReceiver
  reliablePublisher: ReliablePublisher
  channels: BroadcastChannels
  pressure: Backpressure
  outbound: PublisherLinks
  acknowledgements: Acknowledgements
  broadcastPublisher: BroadcastPublisher
  arrivals: PublicationDispatcher
  admission: TopicAuthorizer
  order: CausalDriver | undefined
  logs: LogManager
  prefetchKeys(publisher: string): Promise<unknown> | undefined
  queues: QueueDispatcher
  queueMembers: QueueMembers
  freshness: ReplayGuard
  incidents: IncidentReporter
  lost(publisher: string, channel: number, packets: number): void
}

const MAX_PENDING_SYNCS = 4_096

/** Decodes and dispatches incoming pubsub traffic: frames from links and packets from broadcast channels. */
export class PubSubReceiver implements LinkHandler {
  readonly protocol = PUBLISH_SUBSCRIBE
  readonly lanes = ['normal'] as const
  readonly retryOpen = true
  readonly counted = new Set<number>([
    FRAME.messages,
    FRAME.asked,
    FRAME.packet,
    FRAME.sync,
    FRAME.skip,
    FRAME.numbered,
    FRAME.entries,
    FRAME.assign,
    FRAME.departed,
    FRAME.markedEntries
  ])
  readonly #c: PubSubReceiverComponents
  readonly #streams: PublisherStreams
  /** Tokens of unanswered syncs, by publisher. */
  readonly #syncs = new Map<string, number[]>()
  #unverified = 0

  constructor(components: PubSubReceiverComponents) {
    this.#c = components
    this.#streams = new PublisherStreams(components.clock, components.limits.stream, components.limits.publishers, {
      incarnation: (publisher) => components.view.incarnationOf(publisher),
      deliver: (packet) => this.#packet(packet),
      duplicate: () => components.stats.duplicates++,
      repair: (publisher, epoch, channel, from, to) =>
        components.outbound.signal(publisher, FRAME.repair, encodeRepair({ epoch, channel, from, to })),
      lost: (publisher, channel, packets) => {
        components.stats.lost += packets
        components.lost(publisher, channel, packets)
      },
      synced: (publisher, token) => this.#acknowledge(publisher, token, 0),
      forgot: (time) => components.freshness.forgot(time)
    })
  }

  closed(link: Link): void {
    this.#c.logs.unlinked(link.peer, link.direction)
    this.#c.reliable.closed(link)
    this.#c.queueMembers.closed(link)
    if (link.direction !== 'outbound') return
    this.#c.order?.severed(link.peer)
    this.#c.outbound.forget(link.peer)
    this.#c.reliablePublisher.unlinked(link.peer)
    this.#c.queues.unlinked(link.peer)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { acknowledgements, broadcastPublisher, reliablePublisher } = this.#c
    if (kind === FRAME.acknowledgement) {
      const { token, subscribers } = decodeAcknowledgement(body)
      acknowledgements.answer(link.peer, token, subscribers)
    } else if (kind === FRAME.repair) {
      broadcastPublisher.repair(link.peer, decodeRepair(body))
    } else if (kind === FRAME.taken) {
      reliablePublisher.acknowledged(link.peer, decodeStreamAck(body))
    } else if (kind === FRAME.report) {
      this.#c.queues.report(link.peer, decodeReport(body))
    } else if (kind === FRAME.fetch) {
      this.#c.logs.fetch(link.peer, body)
    } else {
      this.#counted(link, kind, body)
      this.#c.pressure.credit(link, body.length)
    }
  }

  #counted(link: Link, kind: number, body: Uint8Array): void {
    const { peer } = link
    if (kind === FRAME.messages) this.#batch(DeliveryPath.link, peer, body)
    else if (kind === FRAME.numbered) this.#c.reliable.frame(link, body)
    else if (kind === FRAME.entries || kind === FRAME.markedEntries) this.#c.logs.entries(peer, kind, body)
    else if (kind === FRAME.assign) this.#c.queueMembers.frame(link, body)
    else if (kind === FRAME.departed) this.#c.logs.departed(peer, body)
    else if (kind === FRAME.asked) {
      const { token, batch } = decodeAsked(body)
      const subscribers = this.#batch(DeliveryPath.link, peer, batch)
      link.send(FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }), false)
    } else if (kind === FRAME.packet) this.#linked(peer, body)
    else if (kind === FRAME.sync) {
      const { token, channel, number } = decodeSync(body)
      if (number === 0) this.#synced(peer, token)
      else this.#streams.sync(peer, channel, number, token)
    } else if (kind === FRAME.skip) {
      const { epoch, channel, from, to, lost } = decodeSkip(body)
      this.#streams.skip(peer, epoch, channel, from, to, lost)
    } else throw new MeshError('ERR_PROTOCOL', `Unknown publish-subscribe frame kind ${kind}.`)
  }

  /** Returns the number of local subscriptions reached. */
  #batch(way: DeliveryPath, publisher: string, batch: Uint8Array): number {
    return (
      this.#c.arrivals.batch(way, publisher, batch, this.#c.local) + this.#c.queueMembers.offerPlain(publisher, batch)
    )
  }

  /** The link authenticates the publisher, so the signature is not checked. */
  #linked(peer: string, body: Uint8Array): void {
    const packet = openPacket(body.slice())
    if (packet.publisher !== peer)
      throw new MeshError('ERR_PROTOCOL', `Peer ${peer} sent a packet of another publisher, ${packet.publisher}.`)
    if (this.#streams.classify(packet) === 'stale') this.#c.incidents.refused(peer, 'stale')
    else {
      this.#c.channels.expect()
      this.#streams.packet(packet, this.#c.channels.has(packet.channel))
    }
  }

  /** Handles a broadcast packet, which is untrusted until its signature is verified. */
  async broadcast(name: string, bytes: Uint8Array): Promise<Verdict> {
    const { host, stats, limits } = this.#c
    const refused = (peer: string, reason: RefusalReason): Verdict => {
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
    if (!(await this.#verify(packet, bytes.length))) return refused(publisher, 'forged')
    if (!this.#c.freshness.accepts(packet.time)) {
      this.#refetch(packet)
      return 'unproven'
    }
    this.#streams.packet(packet, true)
    return 'genuine'
  }

  /** The packet may be a replay, so it is requested from its publisher instead. */
  #refetch(packet: SignedPacket): void {
    const { publisher } = packet
    this.#c.incidents.refused(publisher, 'stale')
    if (this.#c.view.knows(publisher)) this.#streams.requestPacket(packet)
  }

  async #verify(packet: SignedPacket, size: number): Promise<boolean> {
    this.#unverified += size
    try {
      return await this.#c.host.verify(packet.publisher, signatureInput(packet.signed), packet.signature)
    } catch {
      // The publisher is not a peer ID, or the signature is malformed.
      return false
    } finally {
      this.#unverified -= size
    }
  }

  /** Delivers a packet after reordering and deduplication. */
  #packet(packet: SignedPacket): void {
    const { publisher, ask, batch } = packet
    let reached = 0
    try {
      reached = this.#batch(DeliveryPath.broadcast, publisher, batch) + this.#deliverFromUnknown(publisher, batch)
    } catch {
      this.#c.incidents.refused(publisher, 'malformed')
    }
    if (ask === undefined) return
    const asked = ask.peers.length === 0 ? reached > 0 : ask.peers.includes(this.#c.host.peer)
    if (asked) this.#acknowledge(publisher, ask.token, reached)
  }

  /** A publisher outside the view opens no stream to this node, so at-least-once subscriptions get its broadcasts. */
  #deliverFromUnknown(publisher: string, batch: Uint8Array): number {
    const { reliableLocal, view, admission } = this.#c
    let reached = 0
    if (reliableLocal.size === 0 || view.knows(publisher)) return reached
    readBatch(batch, (topic, bytes) => {
      if (admission.mayDeliver(publisher, topic, bytes)) reached += reliableLocal.deliver(publisher, topic, bytes, true)
    })
    return reached
  }

  /** The publisher may stop once it has the answer, so the keys of its sealed messages are fetched first. */
  #synced(publisher: string, token: number): void {
    const waiting = this.#syncs.get(publisher)
    if (waiting !== undefined) {
      if (waiting.length < MAX_PENDING_SYNCS) waiting.push(token)
      return
    }
    this.#syncs.set(publisher, [token])
    // By the end of the turn, idle loops have begun to open the messages that they were given.
    this.#c.clock.endOfTurn(() => void this.#answerSyncs(publisher))
  }

  async #answerSyncs(publisher: string): Promise<void> {
    const tokens = this.#syncs.get(publisher)!.splice(0)
    await this.#c.prefetchKeys(publisher)
    for (const one of tokens) this.#acknowledge(publisher, one, 0)
    const later = this.#syncs.get(publisher)!
    this.#syncs.delete(publisher)
    for (const one of later) this.#synced(publisher, one)
  }

  #acknowledge(publisher: string, token: number, subscribers: number): void {
    this.#c.outbound.signal(publisher, FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }))
  }

  stop(): void {
    this.#streams.stop()
  }
}
