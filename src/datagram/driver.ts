import { decodeAnswer, decodeOffer, encodeAnswer, encodeOffer, readHeader } from '../../protocols/datagram/codec.ts'
import { Content, ENTRY, Kind, MAX_ADDRESSES, MAX_BYTES, PROTOCOL } from '../../protocols/datagram/constants.ts'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import { copyFrom } from '../../protocols/envelope/copy.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, DatagramSocket, Datagrams, Gatekeeper, Host, RandomSource } from '../base/ports.ts'
import { TimerQueue } from '../base/timer-queue.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { StreamLink } from '../links/link.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { Membership } from '../membership/types.ts'
import type { ClientCall, Requester } from '../messaging/client-call.ts'
import type { Tracked } from '../messaging/link-state.ts'
import type { Draft, MessageBuilder } from '../messaging/message-builder.ts'
import type { Serve } from '../messaging/served-call.ts'
import { Association } from './association.ts'
import type { Awaited } from './datagram-deliveries.ts'
import type { AcknowledgedMessage, Arrivals } from './inbound.ts'
import { ServedRequest } from './served-request.ts'
import { Sessions } from './sessions.ts'
import type { DatagramTransport, Urgent } from './types.ts'

export interface DatagramComponents {
  clock: Clock
  rng: RandomSource
  datagrams: Datagrams
  /** Where datagrams are taken. */
  listen: Endpoint
  links: LinkTable
  membership: Membership
  host: Pick<Host, 'addresses'>
  gate?: Gatekeeper | undefined
  messageBuilder: MessageBuilder
  order: Pick<CausalDriver, 'arriveBeside'>
  serve: Serve
  arrivals: Arrivals
  orphaned: (reason: MeshError) => void
  /** A message that nobody repeats was lost on its way to the peer. */
  lost: () => void
  /** A datagram came that was nobody's, forged, or had come before. */
  refused: () => void
}

/** ms without a datagram after which the link by which two nodes agreed about them may close. A guess. */
const IDLE = 60_000
/**
 * ms until datagrams are begun again with a peer whose link has closed, and peers for which that is known. A guess: a peer may
 * name addresses that are not its own, to each of which we send a probe.
 */
const PAUSE = 1_000
const MAX_PAUSED = 4_096

/** The driver of `protocols/datagram`: small real-time messages beside the streams. */
export class DatagramDriver implements LinkHandler, DatagramTransport {
  readonly protocol = PROTOCOL
  readonly lanes = ['control'] as const
  readonly counted = new Set<number>([Kind.content])
  readonly #components: DatagramComponents
  readonly #sessions: Sessions
  readonly #alarm: TimerQueue<ClientCall | ServedRequest>
  readonly #waiting: TimerQueue<Awaited | AcknowledgedMessage>
  /** By peer: over links that this node opened, and over theirs. One is enough for both to send. */
  readonly #ours = new Map<string, Association>()
  readonly #theirs = new Map<string, Association>()
  /** Monotonic ms when datagrams were begun last with each peer. */
  readonly #begun = new Map<string, number>()
  #socket: DatagramSocket | undefined
  /** Whose `takes` said yes last. */
  #taker: Association | undefined

  constructor(components: DatagramComponents) {
    this.#components = components
    this.#sessions = new Sessions(components.clock, components.rng)
    this.#alarm = new TimerQueue(components.clock, late)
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

  /** Links are closed by whoever has them, and calls end with them. */
  async stop(): Promise<void> {
    this.#alarm.stop()
    this.#waiting.stop()
    await this.#socket?.close()
    this.#socket = undefined
  }

  // ---- DatagramRoad ------------------------------------------------------------------------------------------------

  takes(peer: string, message: Draft): boolean {
    if (message.attributes.qos?.latency !== 'realtime') return false
    const ours = this.#ours.get(peer)
    const theirs = this.#theirs.get(peer)
    if (ours?.takes(message)) this.#taker = ours
    else if (theirs?.takes(message)) this.#taker = theirs
    else {
      if (ours === undefined && theirs?.path.open !== true) this.#begin(peer)
      return false
    }
    return true
  }

  isOpen(peer: string): boolean {
    return this.#ours.get(peer)?.path.open === true || this.#theirs.get(peer)?.path.open === true
  }

  post(_peer: string, message: Draft): void {
    this.#taker!.post(message)
  }

  request(_peer: string, message: Draft, asker: Requester, deadline: number | undefined, record: Urgent): ClientCall {
    return this.#taker!.calls.request(message, asker, deadline, record)
  }

  track(_peer: string, message: Draft, attempt: number, entry: Tracked & Urgent): void {
    this.#taker!.deliveries.track(message, attempt, entry)
  }

  #begin(peer: string): void {
    const { links, membership, clock } = this.#components
    if (this.#socket === undefined || membership.member(peer)?.entries.has(ENTRY) !== true) return
    const now = clock.monotonic()
    if (now - (this.#begun.get(peer) ?? Number.NEGATIVE_INFINITY) < PAUSE) return
    if (this.#begun.size >= MAX_PAUSED) this.#begun.clear()
    this.#begun.set(peer, now)
    const link = links.to(peer, PROTOCOL, 'control')
    this.#offer(this.#associate(this.#ours, link))
  }

  #associate(associations: Map<string, Association>, link: StreamLink): Association {
    const { clock, rng, messageBuilder, order, serve, arrivals, orphaned, lost } = this.#components
    const association = new Association(
      {
        clock,
        messageBuilder,
        order,
        serve,
        arrivals,
        orphaned,
        lost,
        alarm: this.#alarm,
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

  /** What nobody here has keys for costs a look into a table; what was not sealed with them, one call of the cipher. */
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

  frame(given: Link, kind: number, body: Uint8Array): void {
    const link = given as StreamLink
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
    if (this.#socket === undefined) throw new MeshError('ERR_UNSUPPORTED', 'no datagrams are taken here')
    const association = (link.state as Association | undefined) ?? this.#associate(this.#theirs, link)
    const answer = this.#sessions.answer(association, decodeOffer(body))
    link.send(Kind.answer, encodeAnswer({ ...answer, addresses: this.#addresses(this.#socket.local) }), false)
  }

  #answered(association: Association, body: Uint8Array): void {
    const answer = decodeAnswer(body)
    this.#sessions.complete(association, answer, () => this.#offer(association))
    const { path } = association
    const { gate } = this.#components
    path.told(answer.addresses.filter(({ address }) => gate?.permitsAddress(address, association.peer) ?? true))
    path.try()
  }

  /** Where the socket takes datagrams of all the host's addresses, those that libp2p tells of: `::` stands for those of IPv4 too. */
  #addresses({ address, port }: Endpoint): Endpoint[] {
    if (address !== '0.0.0.0' && address !== '::') return [{ address, port }]
    const families = address === '::' ? ['ip4', 'ip6'] : ['ip4']
    const direct = this.#components.host.addresses().filter((one) => !one.includes('/p2p-circuit'))
    const own = direct.map((one) => one.split('/')).filter(([, name]) => families.includes(name!))
    return [...new Set(own.map(([, , ip]) => ip!))].slice(0, MAX_ADDRESSES).map((ip) => ({ address: ip, port }))
  }

  closed(given: Link, error?: Error): void {
    const link = given as StreamLink
    const association = link.state as Association | undefined
    if (association === undefined) return
    const associations = link.direction === 'outbound' ? this.#ours : this.#theirs
    if (associations.get(link.peer) === association) associations.delete(link.peer)
    this.#sessions.end(association)
    association.end(error)
  }

  busy(link: Link): boolean {
    const association = (link as StreamLink).state as Association | undefined
    if (association === undefined) return false
    return association.busy || this.#components.clock.monotonic() - association.path.activeAt < IDLE
  }
}

/**
 * Only what had to arrive comes so, and only an answer may be too large for a datagram: what is open here is bounded by number.
 * And where a peer is shows by datagrams alone.
 */
function checkCarried(body: Uint8Array): void {
  const [kind] = body
  const asks = kind === Content.request || kind === Content.tracked
  const never = kind === Content.message || kind === Content.challenge || kind === Content.response
  if (never || (asks && body.length > MAX_BYTES)) {
    throw new MeshError('ERR_PROTOCOL', `${body.length} bytes of kind ${kind} over a link`)
  }
}

function late(call: ClientCall | ServedRequest): void {
  if (call instanceof ServedRequest) call.cancel(new MeshError('ERR_TIMEOUT', 'the deadline of the call has passed'))
  else call.cancel(new MeshError('ERR_TIMEOUT', 'no reply within the timeout'))
}
