/** Driver of `protocols/datagram`: sends small real-time messages over UDP, and negotiates keys over a link. */

import { decodeAnswer, decodeOffer, encodeAnswer, encodeOffer, readHeader } from '../../protocols/datagram/codec.ts'
import { Content, ENTRY, Kind, MAX_ADDRESSES, MAX_BYTES, PROTOCOL } from '../../protocols/datagram/constants.ts'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import { copyFrom } from '../../protocols/envelope/bytes/copy.ts'
import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, DatagramSocket, Datagrams, Gatekeeper, Host, RandomSource } from '../base/ports.ts'
import { TimerQueue } from '../base/timer-queue.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { StreamLink } from '../links/link.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { Membership } from '../membership/types.ts'
import type { ClientCall, Requester } from '../messaging/calls/client-call.ts'
import type { Serve } from '../messaging/calls/served-call.ts'
import type { Draft, MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { Tracked } from '../messaging/point-to-point/link-state.ts'
import { Association } from './association.ts'
import type { PendingAttempt } from './datagram-deliveries.ts'
import type { AcknowledgedMessage, InboundSink } from './inbound.ts'
import { ServedRequest } from './served-request.ts'
import { Sessions } from './sessions.ts'
import type { DatagramTransport, TransportRecord } from './types.ts'

export interface DatagramComponents {
  clock: Clock
  rng: RandomSource
  datagrams: Datagrams
  /** The local UDP address. */
  listen: Endpoint
  links: LinkTable
  membership: Membership
  host: Pick<Host, 'addresses'>
  gate?: Gatekeeper | undefined
  messageBuilder: MessageBuilder
  order: Pick<CausalDriver, 'arriveDatagram'>
  limit: DecodeLimit
  serve: Serve
  arrivals: InboundSink
  orphaned: (reason: MeshError) => void
  /** Called when an at-most-once message is lost. */
  lost: () => void
  /** Called for a datagram that is unknown, forged or a duplicate. */
  refused: () => void
}

/** The negotiating link stays open for this long after the last datagram. */
const IDLE_MS = 60_000
/** Minimum time between negotiations with one peer. Each one probes addresses that the peer may not own. */
const RENEGOTIATE_MS = 1_000
const MAX_PAUSED = 4_096

export class DatagramDriver implements LinkHandler, DatagramTransport {
  readonly protocol = PROTOCOL
  readonly lanes = ['control'] as const
  readonly counted = new Set<number>([Kind.content])
  readonly #components: DatagramComponents
  readonly #sessions: Sessions
  readonly #timerQueue: TimerQueue<ClientCall | ServedRequest>
  readonly #waiting: TimerQueue<PendingAttempt | AcknowledgedMessage>
  /** Associations on outbound and inbound links, by peer. Either carries traffic in both directions. */
  readonly #outboundAssociations = new Map<string, Association>()
  readonly #inboundAssociations = new Map<string, Association>()
  /** Monotonic time of the last negotiation with each peer. */
  readonly #begun = new Map<string, number>()
  #socket: DatagramSocket | undefined
  /** The association that the last successful `takes` selected. */
  #selected: Association | undefined

  constructor(components: DatagramComponents) {
    this.#components = components
    this.#sessions = new Sessions(components.clock, components.rng)
    this.#timerQueue = new TimerQueue(components.clock, late)
    this.#waiting = new TimerQueue(components.clock, (one) => one.due())
    components.links.register(this)
  }

  /** `ERR_LISTEN`. */
  async start(): Promise<void> {
    const { datagrams, listen, membership } = this.#components
    this.#socket = await datagrams.bind(listen)
    this.#socket.onDatagram = (datagram, from) => this.#datagram(datagram, from)
    membership.set(ENTRY, true)
  }

  /** The link table closes the links, which ends their calls. */
  async stop(): Promise<void> {
    this.#timerQueue.stop()
    this.#waiting.stop()
    await this.#socket?.close()
    this.#socket = undefined
  }

  // ---- DatagramTransport -------------------------------------------------------------------------------------------

  takes(peer: string, message: Draft): boolean {
    if (message.attributes.qos?.latency !== 'realtime') return false
    const ours = this.#outboundAssociations.get(peer)
    const theirs = this.#inboundAssociations.get(peer)
    if (ours?.takes(message)) this.#selected = ours
    else if (theirs?.takes(message)) this.#selected = theirs
    else {
      if (ours === undefined && theirs?.path.open !== true) this.#begin(peer)
      return false
    }
    return true
  }

  isOpen(peer: string): boolean {
    return (
      this.#outboundAssociations.get(peer)?.path.open === true ||
      this.#inboundAssociations.get(peer)?.path.open === true
    )
  }

  post(_peer: string, message: Draft): void {
    this.#selected!.post(message)
  }

  request(
    _peer: string,
    message: Draft,
    requester: Requester,
    deadline: number | undefined,
    record: TransportRecord
  ): ClientCall {
    return this.#selected!.calls.request(message, requester, deadline, record)
  }

  track(_peer: string, message: Draft, attempt: number, entry: Tracked & TransportRecord): void {
    this.#selected!.deliveries.track(message, attempt, entry)
  }

  #begin(peer: string): void {
    const { links, membership, clock } = this.#components
    if (this.#socket === undefined || membership.member(peer)?.entries.has(ENTRY) !== true) return
    const now = clock.monotonic()
    if (now - (this.#begun.get(peer) ?? Number.NEGATIVE_INFINITY) < RENEGOTIATE_MS) return
    if (this.#begun.size >= MAX_PAUSED) this.#begun.clear()
    this.#begun.set(peer, now)
    const link = links.to(peer, PROTOCOL, 'control')
    this.#offer(this.#associate(this.#outboundAssociations, link))
  }

  #associate(associations: Map<string, Association>, link: StreamLink): Association {
    const { rng } = this.#components
    const association = new Association(
      {
        ...this.#components,
        timerQueue: this.#timerQueue,
        waiting: this.#waiting,
        random: () => rng.random(),
        socket: { largest: this.#socket!.largest, send: (datagram, to) => this.#socket?.send(datagram, to) },
        carry: (content) => link.send(Kind.content, content, true)
      },
      link
    )
    link.state = association
    associations.set(link.peer, association)
    return association
  }

  #offer(association: Association): void {
    association.link.send(Kind.offer, encodeOffer(this.#sessions.offer(association)), false)
  }

  // ---- datagrams ---------------------------------------------------------------------------------------------------

  /** An unknown session costs one map lookup, and a forged packet one decryption. */
  #datagram(datagram: Buffer, from: Endpoint): void {
    const header = readHeader(datagram)
    const session = header && this.#sessions.get(header.session)
    const path = session?.association.path
    const plaintext = path?.isFresh(header!.number) ? session!.keys.inbound.open(datagram, header!.number) : undefined
    if (plaintext === undefined) {
      this.#components.refused()
      return
    }
    this.#sessions.use(session!)
    try {
      path!.arrive(header!.number, plaintext, from)
    } catch (error) {
      session!.association.link.abort(error as Error)
    }
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(anyLink: Link, kind: number, body: Uint8Array): void {
    const link = anyLink as StreamLink
    const inbound = link.direction === 'inbound'
    if (kind === Kind.offer && inbound) this.#offered(link, body)
    else if (kind === Kind.answer && !inbound) this.#answered(link.state as Association, body)
    else if (kind === Kind.content && link.state !== undefined) {
      link.consumed(body.length)
      checkCarried(body)
      const association = link.state as Association
      association.content(copyFrom(body, 0), 0, -1)
    } else throw new MeshError('ERR_PROTOCOL', `datagram: an unexpected frame of kind ${kind}`)
  }

  #offered(link: StreamLink, body: Uint8Array): void {
    if (this.#socket === undefined) throw new MeshError('ERR_UNSUPPORTED', 'This node is not accepting datagrams')
    const association = (link.state as Association | undefined) ?? this.#associate(this.#inboundAssociations, link)
    const answer = this.#sessions.answer(association, decodeOffer(body))
    link.send(Kind.answer, encodeAnswer({ ...answer, addresses: this.#addresses(this.#socket.local) }), false)
  }

  #answered(association: Association, body: Uint8Array): void {
    const answer = decodeAnswer(body)
    this.#sessions.complete(association, answer, () => this.#offer(association))
    const { path } = association
    const { gate } = this.#components
    path.setAdvertised(
      answer.addresses.filter(({ address }) => gate?.permitsAddress(address, association.peer) ?? true)
    )
    path.try()
  }

  /** Expands a wildcard listen address to the host's libp2p addresses. `::` includes IPv4. */
  #addresses({ address, port }: Endpoint): Endpoint[] {
    if (address !== '0.0.0.0' && address !== '::') return [{ address, port }]
    const families = address === '::' ? ['ip4', 'ip6'] : ['ip4']
    const direct = this.#components.host.addresses().filter((one) => !one.includes('/p2p-circuit'))
    const own = direct.map((one) => one.split('/')).filter(([, name]) => families.includes(name!))
    return [...new Set(own.map(([, , ip]) => ip!))].slice(0, MAX_ADDRESSES).map((ip) => ({ address: ip, port }))
  }

  closed(anyLink: Link, error?: Error): void {
    const link = anyLink as StreamLink
    const association = link.state as Association | undefined
    if (association === undefined) return
    const associations = link.direction === 'outbound' ? this.#outboundAssociations : this.#inboundAssociations
    if (associations.get(link.peer) === association) associations.delete(link.peer)
    this.#sessions.end(association)
    association.end(error)
  }

  busy(link: Link): boolean {
    const association = (link as StreamLink).state as Association | undefined
    if (association === undefined) return false
    return association.busy || this.#components.clock.monotonic() - association.path.activeAt < IDLE_MS
  }
}

/**
 * Only reliable content may fall back to the link, and never address validation. Requests and acknowledged messages
 * must still fit a datagram, because they are limited by count and not by size.
 */
function checkCarried(body: Uint8Array): void {
  const [kind] = body
  const expectsReply = kind === Content.request || kind === Content.tracked
  const isForbidden = kind === Content.message || kind === Content.challenge || kind === Content.response
  if (isForbidden || (expectsReply && body.length > MAX_BYTES)) {
    throw new MeshError(
      'ERR_PROTOCOL',
      `Datagram content of kind ${kind} with ${body.length} bytes is not allowed on a link`
    )
  }
}

function late(call: ClientCall | ServedRequest): void {
  if (call instanceof ServedRequest) call.cancel(new MeshError('ERR_TIMEOUT', 'the deadline of the call has passed'))
  else call.cancel(new MeshError('ERR_TIMEOUT', 'no reply within the timeout'))
}
