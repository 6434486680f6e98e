/** Lists the routes to a peer, and dials one of them outside libp2p's queue. */

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isNearer } from '../../base/core/locality.ts'
import type { Host } from '../../base/ports.ts'
import { localIps } from '../../system/interfaces.ts'
import { PeerQuota } from '../core/peer-quota.ts'
import { ipOf } from '../gate/subnets.ts'
import { dialable, listenAddresses, useForCircuits } from '../patches/dial-queue.ts'
import { type DialStage, dialUnqueued } from '../patches/internals.ts'
import { withoutPath } from '../websocket/address.ts'
import { hostIn, scopeOf } from './address-order.ts'
import type { DetourConnector } from './detour.ts'
import { DETOUR_ROUTE, isDirect, KnownPaths, portOf, relayOf, routeOf } from './known-paths.ts'
import { bestOf, rankOf, transportOf } from './transports.ts'

/** Requests to one relay. A relay bans the nodes at an IP address that opens more than 128 streams a second. */
const RELAY_RATE = { burst: 64, perSecond: 8 }
/** A peer has two relays. The peer store also keeps its former ones for a while. */
const MAX_RELAYS = 6
const LOCAL_CACHE_MS = 1_000
const OTHER_PEER = /UnexpectedPeer|does not match expected|but connected to/

export interface RouteComponents {
  readonly libp2p: Libp2p
  readonly detours: DetourConnector
  readonly host: Pick<Host, 'detour' | 'distance'>
  /** Whether the gate or certificate admission forbids the peer, whose latest IP address is `ip`. */
  forbids(peer: string, ip: string | undefined): boolean
}

export class Routes {
  readonly paths: KnownPaths
  readonly #components: RouteComponents
  readonly #relayQuota = new PeerQuota(RELAY_RATE, performance.now())
  /** This machine's IP addresses and this node's listen addresses. `until` is in monotonic ms. */
  #own = { until: 0, ips: new Set<string>(), routes: new Set<string>() }

  constructor(components: RouteComponents) {
    this.#components = components
    this.paths = new KnownPaths(components.libp2p)
  }

  isForbidden(peer: string): boolean {
    return this.#components.forbids(peer, this.paths.of(peer).ip)
  }

  /** Best first: the routes that have worked, the addresses at the peer's latest IP address, relays, and the rest. */
  async list(id: PeerId): Promise<string[]> {
    const { libp2p } = this.#components
    const { worked, ip } = this.paths.of(id.toString())
    const others = [...new Set((await this.#stored(id)).map(routeOf))]
    const direct = others
      .filter(isDirect)
      .map((route) => ({
        route,
        local: Number(this.isLocal(route)),
        scope: scopeOf(route),
        rank: rankOf(transportOf(route))
      }))
      .sort((a, b) => a.local - b.local || a.scope - b.scope || a.rank - b.rank)
      .map(({ route }) => route)
    const near = direct.filter((route) => route.includes(`/${ip}/`))
    const relays = others
      .filter((route) => relayIdOf(route) !== undefined)
      .reverse()
      .sort((a, b) => Number(!this.#toRelay(a)) - Number(!this.#toRelay(b)))
      .slice(0, MAX_RELAYS)
    const relayed = this.#nearestFirst([...worked.filter((route) => !isDirect(route)), ...relays])
    const routes = new Set([...worked.filter(isDirect), ...near, ...relayed, ...direct])
    for (const own of [libp2p.peerId, id]) routes.delete(own.toString())
    return [...routes]
  }

  /** Moves a connected relay to the front if it is clearly nearer than the first, which has a head start. */
  #nearestFirst(routes: string[]): string[] {
    const distanceTo = (route: string): number | undefined =>
      this.#toRelay(route) && this.#components.host.distance?.(route)
    const nearest = routes.reduce((best, route) => {
      const [known, distance] = [distanceTo(best), distanceTo(route)]
      return known !== undefined && distance !== undefined && isNearer(distance, known) ? route : best
    }, routes[0]!)
    return routes.length === 0 ? routes : [nearest, ...routes]
  }

  /** The relay of a route, if this node has to connect to it first. */
  missingRelay(route: string): PeerId | undefined {
    return this.#toRelay(route) === undefined ? relayIdOf(route) : undefined
  }

  /** Stores the addresses of a relay that are part of the peer's own. Never rejects. */
  async learnRelay(id: PeerId, relay: PeerId): Promise<void> {
    const circuits = (await this.#stored(id)).filter((address) => relayOf(address) === relay.toString())
    const multiaddrs = circuits.map((address) => address.decapsulate('/p2p-circuit'))
    if (multiaddrs.length > 0) await this.#components.libp2p.peerStore.merge(relay, { multiaddrs }).catch(() => {})
  }

  /** Whether the address belongs to this machine. Every Docker host has 172.17.0.1. */
  isLocal(address: string): boolean {
    return this.#ownAddresses().ips.has(hostIn(address))
  }

  /** Counts a request to a relay. False if it has to wait. */
  takeQuota(route: string): boolean {
    return isDirect(route) || this.#relayQuota.take(route, 1, performance.now())
  }

  async dial(id: PeerId, route: string, signal: AbortSignal, onStage: (stage: DialStage) => void): Promise<Connection> {
    const { libp2p, detours, host } = this.#components
    const peer = id.toString()
    if (route === DETOUR_ROUTE) {
      const channel = await host.detour!(peer, { signal })
      onStage('responded')
      return detours.connect(channel, peer, signal).catch((error: Error) => {
        channel.abort(error)
        throw error
      })
    }
    if (this.#ownAddresses().routes.has(route)) throw new Error('Can not dial self')
    const toRelay = this.#toRelay(route)
    if (toRelay !== undefined) useForCircuits(libp2p, toRelay)
    const prefix = toRelay === undefined ? route : `${withoutPath(toRelay.remoteAddr)}/p2p-circuit`
    let failure: unknown
    for (const address of await dialable(libp2p, id, `${prefix}/p2p/${peer}`, signal)) {
      signal.throwIfAborted()
      const dialling = dialUnqueued(libp2p, address, signal, onStage)
      const ip = ipOf(address)
      const isProbed = transportOf(prefix) === 'quic' && this.paths.leadsToHost(peer, route, ip)
      try {
        return await (isProbed ? unlessPortClosed(dialling, ip!, portOf(address)) : dialling)
      } catch (error) {
        failure = error
      }
    }
    throw failure
  }

  /** Whether a failed dial proves that the peer's process is gone or not allowed. */
  provesRefusal(peer: string, route: string, error: unknown): boolean {
    if (error instanceof AggregateError) return error.errors.some((each) => this.provesRefusal(peer, route, each))
    if (!isDirect(route) || !(error instanceof Error)) return false
    const { code, address = hostIn(route) } = error as { code?: string; address?: string }
    if (error.name === 'ConnectionInterceptedError') return address === this.paths.of(peer).ip
    return (code === 'ECONNREFUSED' || OTHER_PEER.test(String(error))) && this.paths.leadsToHost(peer, route, address)
  }

  #toRelay(route: string): Connection | undefined {
    const relay = relayIdOf(route)
    const connection = relay && bestOf(this.#components.libp2p.getConnections(relay))
    return connection?.direct ? connection : undefined
  }

  #stored(id: PeerId): Promise<Multiaddr[]> {
    return this.#components.libp2p.peerStore
      .get(id)
      .then(({ addresses }) => addresses.map(({ multiaddr }) => multiaddr))
      .catch(() => [])
  }

  #ownAddresses(): { ips: Set<string>; routes: Set<string> } {
    const now = performance.now()
    if (now < this.#own.until) return this.#own
    const routes = new Set(listenAddresses(this.#components.libp2p).map(routeOf).filter(isDirect))
    this.#own = { until: now + LOCAL_CACHE_MS, ips: new Set(localIps()), routes }
    return this.#own
  }
}

/** Undefined for other routes, and for a malformed peer ID that the peer has announced. */
function relayIdOf(route: string): PeerId | undefined {
  if (isDirect(route) || route === DETOUR_ROUTE) return undefined
  try {
    return peerIdFromString(route)
  } catch {
    return undefined
  }
}

/** QUIC ignores ICMP. A connected UDP socket reports a closed port as `ECONNREFUSED`, and a listener drops its byte. */
async function unlessPortClosed<T>(dialling: Promise<T>, ip: string, port: number): Promise<T> {
  const socket = createSocket(ip.includes(':') ? 'udp6' : 'udp4').unref()
  const failed = once(socket, 'error').then(([error]) => Promise.reject(error))
  socket.on('error', () => {}).once('connect', () => socket.send(Uint8Array.of(0)))
  try {
    socket.connect(port, ip)
    return await Promise.race([dialling, failed])
  } finally {
    socket.close()
  }
}
