/** Enforces allow and deny lists, connection limits, bans and revocations for libp2p and the gateways. */

import { isIP, type LookupFunction, type Server, type Socket } from 'node:net'
import type { Connection, ConnectionGater, Libp2p, MultiaddrConnection, PeerId, Stream } from '@libp2p/interface'
import { MeshError } from '../../../protocols/errors.ts'
import type { GateRules } from '../../base/core/gate-rules.ts'
import type { Gatekeeper } from '../../base/ports.ts'
import { systemClock } from '../../system/clock.ts'
import { ConnectionAdmission, type Subnet } from '../core/connection-admission.ts'
import { MISBEHAVIOUR_DEFAULTS, type MisbehaviourLimits, MisbehaviourTracker } from '../core/misbehaviour-tracker.ts'
import { ADMISSION_DEFAULTS, type AdmissionLimits, OPEN_GATE } from '../core/options.ts'
import { PeerQuota } from '../core/peer-quota.ts'
import { parsePeer } from '../dialing/dialer.ts'
import { filterAccepts } from '../patches/accept-filter.ts'
import { remoteIpsOf } from '../patches/internals.ts'
import { watchStreams } from '../patches/stream-guard.ts'
import { filteredLookup } from './lookup.ts'
import { PeerList, type PeerOrigin } from './rules.ts'
import { ipOf, subnetsOf } from './subnets.ts'

export type ConnectionGateOptions = Partial<GateRules & AdmissionLimits & MisbehaviourLimits>

/** Subnet penalty for a rejected handshake, in new connections. It slows retries to a tenth of the normal rate. */
const REJECTION_PENALTY = 9
/** Subnet penalty for a banned peer, in new connections. */
const BAN_PENALTY = 256
/**
 * Rate of new streams per address. Protocol negotiation costs about 0.3 ms per stream. The burst allows 100 nodes
 * behind one address to start together.
 */
const STREAM_RATE = { burst: 2_048, perSecond: 128 } as const

const MAX_FORWARDED_HOPS = 4

/** Why an address or subnet is rejected. `from` is undefined for relayed connections. */
interface Rejection {
  readonly from: string | undefined
  readonly error: MeshError
}

/** How long a rejection is cached: a tenth of the default interval between a subnet's connections. */
const REJECTION_CACHE_MS = 10

export class ConnectionGate implements Gatekeeper {
  onRefused: Gatekeeper['onRefused'] = () => {}
  isRevoked: Gatekeeper['isRevoked'] = () => false
  readonly #perPeer: number
  readonly #admission: ConnectionAdmission
  readonly #misbehaviour: MisbehaviourTracker
  readonly #opened: PeerQuota
  /** Open inbound connections that count against subnet limits. */
  readonly #inbound = new WeakMap<MultiaddrConnection, { subnets: readonly Subnet[]; proved: boolean }>()
  /** Authenticated inbound connections per peer. libp2p counts them too late to limit a concurrent burst. */
  readonly #held = new Map<string, number>()
  /** The latest rejection and its monotonic expiry time. */
  #lastRejection: (Rejection & { readonly until: number }) | undefined
  /** Inbound and outbound sockets of the gateways, with their remote addresses. */
  readonly #gatewaySockets = new Map<Socket, string>()
  #libp2p: Libp2p | undefined
  #rules!: GateRules
  #allow: PeerList | undefined
  #deny!: PeerList
  #unlimited!: PeerList

  constructor(options: ConnectionGateOptions = {}) {
    const { allow, deny, unlimited, ...limits } = {
      ...OPEN_GATE,
      ...ADMISSION_DEFAULTS,
      ...MISBEHAVIOUR_DEFAULTS,
      ...options
    }
    this.#perPeer = limits.perPeer
    this.#admission = new ConnectionAdmission(limits, systemClock.monotonic())
    this.#misbehaviour = new MisbehaviourTracker(limits, systemClock.monotonic())
    this.#opened = new PeerQuota(STREAM_RATE, systemClock.monotonic())
    this.#list({ allow, deny, unlimited })
  }

  get rules(): GateRules {
    return this.#rules
  }

  use(rules: GateRules): void {
    this.#list(rules)
    for (const connection of this.#libp2p?.getConnections() ?? []) this.#closeIfForbidden(connection)
    for (const [socket, ip] of this.#gatewaySockets) if (!this.#permits({ ip }, false)) socket.destroy()
  }

  /** Returns the error with which it closed the connection, if it did. */
  #closeIfForbidden(connection: Connection): MeshError | undefined {
    const origin = originOf(connection.remotePeer, connection)
    if (this.#permitsConnection(origin.peer, connection)) return undefined
    const error = forbidden(origin)
    connection.abort(error)
    return error
  }

  /** The returned function ends the tracking before the socket closes. */
  trackSocket(socket: Socket): () => void {
    const ip = socket.remoteAddress
    if (ip === undefined) return () => {}
    const subnets = this.#boundsOf(ip)
    this.#admission.countOpen(subnets)
    this.#gatewaySockets.set(socket, ip)
    const untrack = (): void => {
      if (this.#gatewaySockets.delete(socket)) this.#admission.ended(subnets)
    }
    socket.once('close', untrack)
    return untrack
  }

  /**
   * The hops in an X-Forwarded-For header that `sender` has sent, nearest first. Only an address that is exempt from
   * limits is believed about the next hop, so a forged header cannot evade a limit.
   */
  forwardedIps(sender: string, header: string): string[] {
    const hops: string[] = []
    for (const entry of header.split(',').slice(-MAX_FORWARDED_HOPS).reverse()) {
      // Some load balancers append the client's port.
      const ip = entry.trim().replace(/^(?:\[(.*)\]|([\d.]+))(?::\d+)?$/, '$1$2')
      if (isIP(ip) === 0 || ip.includes('%') || !this.#unlimited.has({ ip: hops.at(-1) ?? sender })) break
      hops.push(ip)
    }
    return hops
  }

  permitsAddress(ip: string | undefined, peer?: string): boolean {
    return this.#permits({ ip, peer }, false)
  }

  /** Resolves a name to those of its addresses that the rules permit. */
  readonly lookup: LookupFunction = filteredLookup(
    (ip) => this.permitsAddress(ip),
    (host, ip) => this.#refuseDial(host, ip)
  )

  /** Throws `ERR_FORBIDDEN` unless the rules permit `ip`, an address of `host`. */
  checkDial(host: string, ip: string): void {
    if (!this.permitsAddress(ip)) throw this.#refuseDial(host, ip)
  }

  connect<S extends Socket>(host: string, open: (lookup: LookupFunction) => S): S {
    if (isIP(host) > 0) this.checkDial(host, host)
    const socket = open(this.lookup)
    socket.once('close', () => this.#gatewaySockets.delete(socket))
    socket.once('connect', () => {
      const ip = socket.remoteAddress
      if (ip === undefined) return
      // The rules may have changed while the socket was connecting.
      if (this.permitsAddress(ip)) this.#gatewaySockets.set(socket, ip)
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

  /** The peer's count of recent violations. */
  refusals(peer: string): number {
    return this.#misbehaviour.refusals(peer, systemClock.monotonic())
  }

  misconduct(peer: string): void {
    if (!this.#misbehaviour.refused(peer, this.addressOf(peer), systemClock.monotonic())) return
    const error = new MeshError('ERR_LIMIT', 'The peer is temporarily banned after too many protocol violations', {
      details: { peer }
    })
    this.#end(peer, error)
  }

  /** Reports and counts a violation on one of libp2p's own protocols. */
  refuse(peer: string, protocol: string, error: MeshError): void {
    this.onRefused(peer, error, protocol)
    this.misconduct(peer)
  }

  /** Disconnects an abusive peer at once. It can reconnect when its subnet's penalty has run out. */
  expel(peer: string, protocol: string, error: MeshError): void {
    this.refuse(peer, protocol, error)
    this.#end(peer, error)
  }

  /** The narrowest subnet whose limits apply to the peer, if any. */
  addressOf(peer: string): string | undefined {
    return this.#subnetsOf(this.#connectionsOf(peer))[0]?.name
  }

  #end(peer: string, error: MeshError): void {
    this.onRefused(peer, error)
    const connections = this.#connectionsOf(peer)
    this.#admission.charge(this.#subnetsOf(connections), BAN_PENALTY, systemClock.monotonic())
    for (const connection of connections) connection.abort(error)
  }

  #connectionsOf(peer: string): readonly Connection[] {
    return this.#libp2p?.getConnections(parsePeer(peer)) ?? []
  }

  #subnetsOf(connections: readonly Connection[]): readonly Subnet[] {
    return connections.flatMap((connection) => this.#boundsOf(peerIpOf(connection)))
  }

  /** Attaches the gate to a libp2p node. */
  watch(libp2p: Libp2p): void {
    this.#libp2p = libp2p
    // A new rule, ban or revocation misses a connection that has passed its handshake but is not open yet.
    libp2p.addEventListener('connection:open', ({ detail: connection }) => {
      this.#refuse({ peer: connection.remotePeer.toString() }, this.#closeIfForbidden(connection))
    })
    watchStreams(
      libp2p,
      (connection, stream) => this.#count(connection, stream),
      (peer, error) => this.onRefused(peer, error)
    )
  }

  guardServer(server: Server): void {
    filterAccepts(server, (ip) => this.#rejectsAddress(ip))
  }

  readonly gater: ConnectionGater = {
    denyDialPeer: (peer) => !this.#permits({ peer: peer.toString() }, false),
    denyDialMultiaddr: (address) => !this.#permits({ ip: ipOf(address) }, false),
    denyOutboundEncryptedConnection: (peer, wire) => !this.#permitsConnection(peer.toString(), wire),
    denyInboundConnection: (wire) => this.#refuse({ ip: peerIpOf(wire) }, this.#onInbound(wire)),
    denyInboundEncryptedConnection: (peer, wire) =>
      this.#refuse(originOf(peer, wire), this.#onAuthenticated(peer, wire)),
    denyOutboundRelayedConnection: (source, target) =>
      [source, target].some((peer) => !this.#permits({ peer: peer.toString() }, false))
  }

  /** `whole` means that no more will be learned about the peer, so the allow list must match now. */
  #permits(origin: PeerOrigin, whole: boolean): boolean {
    if (this.#deny.has(origin)) return false
    const { peer } = origin
    if (peer !== undefined && (this.isRevoked(peer) || this.#misbehaviour.isBanned(peer, systemClock.monotonic()))) {
      return false
    }
    return this.#allow === undefined || (whole ? this.#allow.has(origin) : this.#allow.mayHave(origin))
  }

  /** Every hop must be permitted, so a forged X-Forwarded-For header cannot satisfy the allow list. */
  #permitsConnection(peer: string, wire: Connection | MultiaddrConnection): boolean {
    const hops = [ipOf(wire.remoteAddr) ?? peerIpOf(wire), ...(remoteIpsOf(wire) ?? [])]
    return hops.every((ip) => this.#permits({ peer, ip }, true))
  }

  /** The subnets whose limits apply. Empty for relayed and exempt addresses. */
  #boundsOf(ip: string | undefined): readonly Subnet[] {
    return ip === undefined || this.#unlimited.has({ ip }) ? [] : subnetsOf(ip)
  }

  #count(connection: Connection, stream: Stream): void {
    const peer = connection.remotePeer.toString()
    const from = this.#boundsOf(peerIpOf(connection))[0]?.name ?? peer
    if (this.#opened.take(from, 1, systemClock.monotonic())) return
    const error = new MeshError('ERR_LIMIT', `too many new streams a second from ${from}`, { details: { peer } })
    stream.abort(error)
    this.refuse(peer, 'stream', error)
  }

  /** Checks the widest subnet first, so that a cached rejection covers as many addresses as possible. */
  #rejectionOf(ip: string | undefined): Rejection | undefined {
    if (!this.#permits({ ip }, false)) return { from: ip, error: forbidden({ ip }) }
    for (const subnet of this.#boundsOf(ip).toReversed()) {
      const surplus = this.#admission.exceededLimit([subnet], systemClock.monotonic())
      if (surplus !== undefined) return { from: subnet.name, error: new MeshError('ERR_LIMIT', surplus) }
    }
    return undefined
  }

  #onInbound(wire: MultiaddrConnection): MeshError | undefined {
    const ip = peerIpOf(wire)
    const error = this.#rejectionOf(ip)?.error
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

  #onAuthenticated(peer: PeerId, wire: MultiaddrConnection): MeshError | undefined {
    const entry = this.#inbound.get(wire)
    if (entry !== undefined && !entry.proved) {
      entry.proved = true
      this.#admission.proved(entry.subnets)
    }
    const origin = originOf(peer, wire)
    const open = this.#held.get(origin.peer) ?? 0
    const permitted = this.#permitsConnection(origin.peer, wire)
    if (permitted && open < this.#perPeer) {
      this.#hold(origin.peer, wire)
      return undefined
    }
    if (entry !== undefined) this.#admission.charge(entry.subnets, REJECTION_PENALTY, systemClock.monotonic())
    return permitted ? new MeshError('ERR_LIMIT', `too many connections from one peer (${open})`) : forbidden(origin)
  }

  #rejectsAddress(ip: string): boolean {
    const now = systemClock.monotonic()
    if (
      this.#lastRejection === undefined ||
      now >= this.#lastRejection.until ||
      !this.#isFrom(ip, this.#lastRejection.from)
    ) {
      const rejection = this.#rejectionOf(ip)
      if (rejection === undefined) return false
      this.#lastRejection = { ...rejection, until: now + REJECTION_CACHE_MS }
    }
    const { from, error } = this.#lastRejection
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

  #refuse({ peer, ip }: PeerOrigin, error: MeshError | undefined): boolean {
    if (error === undefined) return false
    this.onRefused(peer ?? ip ?? 'a relay', error)
    return true
  }

  #list(rules: GateRules): void {
    this.#lastRejection = undefined
    this.#rules = rules
    this.#allow = rules.allow && new PeerList(rules.allow)
    this.#deny = new PeerList(rules.deny)
    this.#unlimited = new PeerList(rules.unlimited)
  }
}

function originOf(peer: PeerId, wire: Connection | MultiaddrConnection): PeerOrigin & { readonly peer: string } {
  return { peer: peer.toString(), ip: peerIpOf(wire) }
}

/** The known IP address that is closest to the peer. */
function peerIpOf(wire: Connection | MultiaddrConnection): string | undefined {
  return remoteIpsOf(wire)?.at(-1) ?? ipOf(wire.remoteAddr)
}

function forbidden({ peer, ip }: PeerOrigin): MeshError {
  return new MeshError(
    'ERR_FORBIDDEN',
    'Connections with this peer are not allowed by security.connections, a revocation or a temporary ban',
    { details: { peer, ip } }
  )
}
