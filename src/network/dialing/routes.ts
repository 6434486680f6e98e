/** Lists the routes to a lost peer, and dials one of them outside libp2p's queue. */

import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type { Connection, Libp2p, PeerId } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import type { Host } from '../../base/ports.ts'
import { PeerQuota } from '../core/peer-quota.ts'
import { ipOf } from '../gate/subnets.ts'
import { dialUnqueued } from '../patches/internals.ts'
import type { DetourConnector } from './detour.ts'
import { DETOUR_ROUTE, isDirect, KnownPaths, portOf, routeOf } from './known-paths.ts'
import { bestOf, rankOf, transportOf } from './transports.ts'

/** Requests to one relay. A relay bans the nodes at an IP address that opens more than 128 streams a second. */
const RELAY_RATE = { burst: 64, perSecond: 8 }
const OTHER_PEER = /UnexpectedPeer|does not match expected|but connected to/

export interface RouteComponents {
  readonly libp2p: Libp2p
  readonly detours: DetourConnector
  readonly host: Pick<Host, 'detour'>
  /** Whether the gate or certificate admission forbids the peer, whose latest IP address is `ip`. */
  forbids(peer: string, ip: string | undefined): boolean
}

export class Routes {
  readonly paths: KnownPaths
  readonly #components: RouteComponents
  readonly #relayQuota = new PeerQuota(RELAY_RATE, performance.now())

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
    const stored = await libp2p.peerStore.get(id).catch(() => undefined)
    const others = (stored?.addresses ?? []).map(({ multiaddr }) => routeOf(multiaddr))
    const direct = others.filter(isDirect).sort((a, b) => rankOf(transportOf(a)) - rankOf(transportOf(b)))
    const near = direct.filter((route) => route.includes(`/${ip}/`))
    const relays = others.filter((route) => !isDirect(route) && route !== DETOUR_ROUTE)
    const routes = new Set([...worked.filter(isDirect), ...near, ...worked, ...relays, ...direct])
    for (const own of [libp2p.peerId, id]) routes.delete(own.toString())
    return [...routes]
  }

  /** The relay of a route, if this node has to connect to it first. */
  missingRelay(route: string): PeerId | undefined {
    if (isDirect(route) || route === DETOUR_ROUTE) return undefined
    return this.#toRelay(route) === undefined ? peerIdFromString(route) : undefined
  }

  /** Calls `onResponse` at the first sign of a process at the other end. */
  async dial(id: PeerId, route: string, signal: AbortSignal, onResponse: () => void): Promise<Connection> {
    const { libp2p, detours, host } = this.#components
    const peer = id.toString()
    if (!isDirect(route) && !this.#relayQuota.take(route, 1, performance.now())) throw new Error('too many requests')
    if (route === DETOUR_ROUTE) {
      const channel = await host.detour!(peer, { signal })
      onResponse()
      return detours.connect(channel, peer, signal).catch((error: Error) => {
        channel.abort(error)
        throw error
      })
    }
    const prefix = isDirect(route) ? route : `${this.#toRelay(route)?.remoteAddr}/p2p-circuit`
    const address = multiaddr(`${prefix}/p2p/${peer}`)
    if (!(await libp2p.isDialable(address, { signal }))) throw new Error(`${address} is not dialable`)
    signal.throwIfAborted()
    const dialling = dialUnqueued(libp2p, address, signal, onResponse)
    const ip = ipOf(address)
    const isProbed = transportOf(prefix) === 'quic' && this.paths.leadsToHost(peer, route, ip)
    return isProbed ? unlessPortClosed(dialling, ip!, portOf(address)) : dialling
  }

  /** Whether a failed dial proves that the peer's process is gone or not allowed. */
  provesRefusal(peer: string, route: string, error: unknown): boolean {
    if (error instanceof AggregateError) return error.errors.some((each) => this.provesRefusal(peer, route, each))
    if (!isDirect(route) || !(error instanceof Error)) return false
    const { code, address = ipOf(multiaddr(route)) } = error as { code?: string; address?: string }
    if (error.name === 'ConnectionInterceptedError') return address === this.paths.of(peer).ip
    return (code === 'ECONNREFUSED' || OTHER_PEER.test(String(error))) && this.paths.leadsToHost(peer, route, address)
  }

  #toRelay(relay: string): Connection | undefined {
    const connection = bestOf(this.#components.libp2p.getConnections(peerIdFromString(relay)))
    return connection?.direct ? connection : undefined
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
