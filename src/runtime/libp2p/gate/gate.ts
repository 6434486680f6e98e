import { isIP, type LookupFunction, type Server, type Socket } from 'node:net'
import type { Connection, ConnectionGater, Libp2p, MultiaddrConnection, PeerId, Stream } from '@libp2p/interface'
import { MeshError } from '../../../../protocols/errors.ts'
import { Admission, type Subnet } from '../../../core/admission/admission.ts'
import { Allowance } from '../../../core/admission/allowance.ts'
import { CONDUCT_DEFAULTS, Conduct, type ConductLimits } from '../../../core/admission/conduct.ts'
import { ADMISSION_DEFAULTS, type AdmissionLimits, type GateRules, OPEN_GATE } from '../../../core/admission/options.ts'
import type { Gatekeeper } from '../../ports.ts'
import { systemClock } from '../../system/clock.ts'
import { parsePeer } from '../dialer.ts'
import { attend } from './door.ts'
import { filteredLookup } from './lookup.ts'
import { Listed, type Who } from './rules.ts'
import { watchStreams } from './streams.ts'
import { ipOf, remoteIpOf, subnetsOf } from './subnets.ts'

export type GateOptions = Partial<GateRules & AdmissionLimits & ConductLimits>

/** What a handshake costs its subnet that ended in a refusal, in new connections: whoever is told no may ask again, at a tenth of the pace. */
const VAIN = 9
/** What a peer has cost that is shut out: some 0.3 s of the processor, by the time of a handshake and what the subnet may have at once. */
const SHUT_OUT = 256
/**
 * Streams that the peers of one address may open: a burst, and as many each second. To agree on the protocol of one takes 0.3 ms (measured), whatever
 * comes of it. A hundred nodes that start at once behind one address open some 20 each.
 */
const OPENED = { burst: 2_048, perSecond: 128 } as const

/** What keeps out an address, or all of a subnet; `from` is undefined for a relay's. */
interface Obstacle {
  readonly from: string | undefined
  readonly error: MeshError
}

/** ms for which an address that was turned away is not looked at again: a tenth of the time until one of its connections may come. */
const AWAY = 10

/** Says to libp2p who is let in, and whom the node may dial. */
export class Gate implements Gatekeeper {
  onRefused: Gatekeeper['onRefused'] = () => {}
  readonly #perPeer: number
  readonly #admission: Admission
  readonly #conduct: Conduct
  readonly #opened: Allowance
  /** Those that came from where there are limits, until they end. */
  readonly #inbound = new WeakMap<MultiaddrConnection, { subnets: readonly Subnet[]; proved: boolean }>()
  /** Connections that came in and have proved whose they are. libp2p counts them later, so that many at once would all be the first. */
  readonly #held = new Map<string, number>()
  /** Who was turned away last, and until when (monotonic ms). */
  #away: (Obstacle & { readonly until: number }) | undefined
  /** Inbound and outbound sockets of the gateways, with their remote addresses. */
  readonly #guests = new Map<Socket, string>()
  #libp2p: Libp2p | undefined
  #rules!: GateRules
  #allow: Listed | undefined
  #deny!: Listed
  #unlimited!: Listed

  constructor(options: GateOptions = {}) {
    const { allow, deny, unlimited, ...limits } = {
      ...OPEN_GATE,
      ...ADMISSION_DEFAULTS,
      ...CONDUCT_DEFAULTS,
      ...options
    }
    this.#perPeer = limits.perPeer
    this.#admission = new Admission(limits, systemClock.monotonic())
    this.#conduct = new Conduct(limits, systemClock.monotonic())
    this.#opened = new Allowance(OPENED, systemClock.monotonic())
    this.#list({ allow, deny, unlimited })
  }

  get rules(): GateRules {
    return this.#rules
  }

  use(rules: GateRules): void {
    this.#list(rules)
    for (const connection of this.#libp2p?.getConnections() ?? []) {
      const who = { peer: connection.remotePeer.toString(), ip: remoteIpOf(connection) }
      if (!this.#permits(who, true)) connection.abort(forbidden(who))
    }
    for (const [socket, ip] of this.#guests) if (!this.#permits({ ip }, false)) socket.destroy()
  }

  guest(socket: Socket): void {
    const ip = socket.remoteAddress
    if (ip === undefined) return
    const subnets = this.#boundsOf(ip)
    this.#admission.stay(subnets)
    this.#guests.set(socket, ip)
    socket.once('close', () => {
      this.#guests.delete(socket)
      this.#admission.ended(subnets)
    })
  }

  permitsAddress(ip: string, peer?: string): boolean {
    return this.#permits({ ip, peer }, false)
  }

  /** Resolves a name to those of its addresses that the rules permit. */
  readonly lookup: LookupFunction = filteredLookup(
    (ip) => this.permitsAddress(ip),
    (host, ip) => this.#refuseDial(host, ip)
  )

  connect<S extends Socket>(host: string, open: (lookup: LookupFunction) => S): S {
    if (isIP(host) > 0 && !this.permitsAddress(host)) throw this.#refuseDial(host, host)
    const socket = open(this.lookup)
    socket.once('close', () => this.#guests.delete(socket))
    socket.once('connect', () => {
      const ip = socket.remoteAddress
      if (ip === undefined) return
      // The rules may have changed while the socket was connecting.
      if (this.permitsAddress(ip)) this.#guests.set(socket, ip)
      else socket.destroy(this.#refuseDial(host, ip))
    })
    return socket
  }

  #refuseDial(host: string, ip: string): MeshError {
    const target = host === ip ? ip : `${host} (${ip})`
    const message = `The rules in security.connections do not allow connections to ${target}.`
    const error = new MeshError('ERR_FORBIDDEN', message, { details: { host, ip } })
    this.onRefused(ip, error)
    return error
  }

  /** How many refusals the peer has earned that are not forgotten yet. */
  refusals(peer: string): number {
    return this.#conduct.refusals(peer, systemClock.monotonic())
  }

  misconduct(peer: string): void {
    if (!this.#conduct.refused(peer, this.addressOf(peer), systemClock.monotonic())) return
    const error = new MeshError('ERR_LIMIT', 'shut out: too much of what it sent was refused', { details: { peer } })
    this.#end(peer, error)
  }

  /** A stream of one of libp2p's own protocols ends for what the peer did. */
  refuse(peer: string, protocol: string, error: MeshError): void {
    this.onRefused(peer, error, protocol)
    this.misconduct(peer)
  }

  /** What the peer did was no mistake: its connections end at once. It may come back as soon as its address has paid for it. */
  expel(peer: string, protocol: string, error: MeshError): void {
    this.refuse(peer, protocol, error)
    this.#end(peer, error)
  }

  /** The address that a peer shares with others, as far as that has bounds. */
  addressOf(peer: string): string | undefined {
    return this.#subnetsOf(this.#connectionsOf(peer))[0]?.name
  }

  #end(peer: string, error: MeshError): void {
    this.onRefused(peer, error)
    const connections = this.#connectionsOf(peer)
    this.#admission.charge(this.#subnetsOf(connections), SHUT_OUT, systemClock.monotonic())
    for (const connection of connections) connection.abort(error)
  }

  #connectionsOf(peer: string): readonly Connection[] {
    return this.#libp2p?.getConnections(parsePeer(peer)) ?? []
  }

  #subnetsOf(connections: readonly Connection[]): readonly Subnet[] {
    return connections.flatMap((connection) => this.#boundsOf(remoteIpOf(connection)))
  }

  /** The node whose connections these are. */
  watch(libp2p: Libp2p): void {
    this.#libp2p = libp2p
    watchStreams(libp2p, (connection, stream) => this.#count(connection, stream))
  }

  attend(server: Server): void {
    attend(server, (ip) => this.#turnsAway(ip))
  }

  readonly gater: ConnectionGater = {
    denyDialPeer: (peer) => !this.#permits({ peer: peer.toString() }, false),
    denyDialMultiaddr: (address) => !this.#permits({ ip: ipOf(address) }, false),
    denyOutboundEncryptedConnection: (peer, wire) => !this.#permits(whoIs(peer, wire), true),
    denyInboundConnection: (wire) => this.#refuse({ ip: ipOf(wire.remoteAddr) }, this.#knock(wire)),
    denyInboundEncryptedConnection: (peer, wire) => this.#refuse(whoIs(peer, wire), this.#prove(peer, wire)),
    denyOutboundRelayedConnection: (source, target) =>
      [source, target].some((peer) => !this.#permits({ peer: peer.toString() }, false))
  }

  /** `whole`: nothing more will be known of them. */
  #permits(who: Who, whole: boolean): boolean {
    if (this.#deny.has(who)) return false
    if (who.peer !== undefined && this.#conduct.isOut(who.peer, systemClock.monotonic())) return false
    return this.#allow === undefined || (whole ? this.#allow.has(who) : this.#allow.mayHave(who))
  }

  /** The subnets whose bounds hold for an address: none for a relay's, and where there are no limits. */
  #boundsOf(ip: string | undefined): readonly Subnet[] {
    return ip === undefined || this.#unlimited.has({ ip }) ? [] : subnetsOf(ip)
  }

  #count(connection: Connection, stream: Stream): void {
    const peer = connection.remotePeer.toString()
    const from = this.#boundsOf(remoteIpOf(connection))[0]?.name ?? peer
    if (this.#opened.take(from, 1, systemClock.monotonic())) return
    const error = new MeshError('ERR_LIMIT', `too many new streams a second from ${from}`, { details: { peer } })
    stream.abort(error)
    this.refuse(peer, 'stream', error)
  }

  /** Why an address cannot come in. The widest of its subnets comes first, so that one answer does for as many as can be. */
  #obstacle(ip: string | undefined): Obstacle | undefined {
    if (!this.#permits({ ip }, false)) return { from: ip, error: forbidden({ ip }) }
    for (const subnet of this.#boundsOf(ip).toReversed()) {
      const surplus = this.#admission.surplus([subnet], systemClock.monotonic())
      if (surplus !== undefined) return { from: subnet.name, error: new MeshError('ERR_LIMIT', surplus) }
    }
    return undefined
  }

  #knock(wire: MultiaddrConnection): MeshError | undefined {
    const ip = ipOf(wire.remoteAddr)
    const error = this.#obstacle(ip)?.error
    const subnets = this.#boundsOf(ip)
    if (error !== undefined || subnets.length === 0) return error
    this.#admission.enter(subnets, systemClock.monotonic())
    const entry = { subnets, proved: false }
    this.#inbound.set(wire, entry)
    wire.addEventListener('close', () => {
      if (!entry.proved) this.#admission.proved(subnets)
      this.#admission.ended(subnets)
    })
    return undefined
  }

  #prove(peer: PeerId, wire: MultiaddrConnection): MeshError | undefined {
    const entry = this.#inbound.get(wire)
    if (entry !== undefined && !entry.proved) {
      entry.proved = true
      this.#admission.proved(entry.subnets)
    }
    const who = whoIs(peer, wire)
    const open = this.#held.get(who.peer) ?? 0
    const permitted = this.#permits(who, true)
    if (permitted && open < this.#perPeer) {
      this.#hold(who.peer, wire)
      return undefined
    }
    if (entry !== undefined) this.#admission.charge(entry.subnets, VAIN, systemClock.monotonic())
    return permitted ? new MeshError('ERR_LIMIT', `${open} connections of one peer`) : forbidden(who)
  }

  #turnsAway(ip: string): boolean {
    const now = systemClock.monotonic()
    if (this.#away === undefined || now >= this.#away.until || !this.#isFrom(ip, this.#away.from)) {
      const obstacle = this.#obstacle(ip)
      if (obstacle === undefined) return false
      this.#away = { ...obstacle, until: now + AWAY }
    }
    const { from, error } = this.#away
    return this.#refuse({ ip: from }, error)
  }

  #isFrom(ip: string, from: string | undefined): boolean {
    return ip === from || this.#boundsOf(ip).some(({ name }) => name === from)
  }

  #hold(peer: string, wire: MultiaddrConnection): void {
    this.#held.set(peer, (this.#held.get(peer) ?? 0) + 1)
    wire.addEventListener('close', () => {
      const left = this.#held.get(peer)! - 1
      if (left === 0) this.#held.delete(peer)
      else this.#held.set(peer, left)
    })
  }

  #refuse({ peer, ip }: Who, error: MeshError | undefined): boolean {
    if (error === undefined) return false
    this.onRefused(peer ?? ip ?? 'a relay', error)
    return true
  }

  #list(rules: GateRules): void {
    this.#away = undefined
    this.#rules = rules
    this.#allow = rules.allow && new Listed(rules.allow)
    this.#deny = new Listed(rules.deny)
    this.#unlimited = new Listed(rules.unlimited)
  }
}

function whoIs(peer: PeerId, wire: MultiaddrConnection): Who & { readonly peer: string } {
  return { peer: peer.toString(), ip: remoteIpOf(wire) }
}

function forbidden({ peer, ip }: Who): MeshError {
  return new MeshError('ERR_FORBIDDEN', 'connections with it are not allowed here', { details: { peer, ip } })
}
