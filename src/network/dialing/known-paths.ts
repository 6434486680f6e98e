/** Remembers how each peer was reached, and which of its addresses lead to its own host. */

import type { Connection, IdentifyResult, Libp2p } from '@libp2p/interface'
import { isLoopback, isPrivateIp } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { localIps } from '../../system/interfaces.ts'
import { ipOf } from '../gate/subnets.ts'
import { localPortOf } from '../patches/internals.ts'

const MAX_PEERS = 1_024
const MAX_WORKED = 3
const MAX_ANNOUNCED = 32

/** The route through overlay neighbours. Other routes are a relay's peer ID, or a multiaddr without the peer ID. */
export const DETOUR_ROUTE = 'detour'

export interface KnownPath {
  /** The routes that have led to the peer, latest first. The peer store forgets those that it does not announce. */
  worked: string[]
  /** The remote IP address of the latest direct connection. */
  ip?: string | undefined
  /** The addresses that the peer announced on that connection. Empty if `ip` belongs to a proxy. */
  announced: string[]
  /** This machine's addresses at that time, if `ip` is private. In another network, `ip` is another host. */
  seenFrom?: string[] | undefined
  /** For each route, the handshakes that this node has begun since the peer last identified itself. */
  handshakes?: BoundedMap<string, { count: number; at: number }> | undefined
}

export class KnownPaths {
  readonly #paths = new BoundedMap<string, KnownPath>(MAX_PEERS)

  constructor(libp2p: Libp2p) {
    libp2p.addEventListener('connection:open', ({ detail }) => {
      const isAlone = libp2p.getConnections(detail.remotePeer).every((other) => other === detail)
      this.#opened(detail, isAlone)
    })
    libp2p.addEventListener('peer:identify', ({ detail }) => this.#identified(detail))
  }

  of(peer: string): KnownPath {
    const path = this.#paths.get(peer) ?? { worked: [], announced: [] }
    this.#paths.touch(peer, path)
    return path
  }

  forget(peer: string): void {
    this.#paths.delete(peer)
  }

  /**
   * Whether an answer from `ip`, on dialling `route`, comes from the peer's host. The peer must have announced the
   * route, which excludes proxies and NATs, and have been connected from that IP address, which excludes the loopback
   * and private addresses of a distant host.
   */
  leadsToHost(peer: string, route: string, ip: string | undefined): boolean {
    const path = this.of(peer)
    if (ip === undefined || ip !== path.ip || !path.announced.includes(route)) return false
    return path.seenFrom === undefined || localAmong(path.seenFrom).length === path.seenFrom.length
  }

  #opened({ remotePeer, remoteAddr, direct, direction }: Connection, isAlone: boolean): void {
    const path = this.of(remotePeer.toString())
    const ip = ipOf(remoteAddr)
    if (ip !== path.ip && (direct || isAlone)) Object.assign(path, { ip, announced: [] })
    if (direct && direction === 'inbound') return
    path.worked = [...new Set([routeOf(remoteAddr), ...path.worked])].slice(0, MAX_WORKED)
  }

  #identified(result: IdentifyResult): void {
    const { remotePeer, remoteAddr } = result.connection
    const path = this.of(remotePeer.toString())
    const ip = ipOf(remoteAddr)
    path.handshakes = undefined
    if (ip === undefined) return
    path.ip = ip
    path.announced = isProxied(result) ? [] : result.listenAddrs.slice(0, MAX_ANNOUNCED).map(routeOf).filter(isDirect)
    const isSameFamily = (own: string): boolean => own.includes(':') === ip.includes(':')
    path.seenFrom = isPrivateIp(ip) && !isLoopback(remoteAddr) ? localIps().filter(isSameFamily) : undefined
  }
}

export function routeOf(address: Multiaddr): string {
  const text = address.toString()
  const relay = relayOf(address)
  if (relay === undefined) return text.replace(/\/p2p\/\w+$/, '')
  return text.startsWith('/p2p/') ? DETOUR_ROUTE : relay
}

/** The first hop of a circuit or detour. */
export function relayOf(address: Multiaddr): string | undefined {
  return /\/p2p\/(\w+)\/p2p-circuit/.exec(address.toString())?.[1]
}

export function isDirect(route: string): boolean {
  return route.startsWith('/')
}

export function portOf(address: Multiaddr): number {
  return Number(address.getComponents().find(({ name }) => name === 'tcp' || name === 'udp')?.value)
}

function localAmong(ips: readonly string[]): string[] {
  const local = localIps()
  return ips.filter((ip) => local.includes(ip))
}

/** Whether the connection evidently ends at a proxy or tunnel, which has a connection of its own with the peer. */
function isProxied({ connection, observedAddr, listenAddrs }: IdentifyResult): boolean {
  const { remoteAddr } = connection
  if (isLoopback(remoteAddr)) {
    const ips = listenAddrs.flatMap((address) => (isLoopback(address) ? [] : (ipOf(address) ?? [])))
    if (ips.length > 0 && localAmong(ips).length === 0) return true
  }
  const port = localPortOf(connection)
  if (observedAddr === undefined || port === undefined || portOf(observedAddr) === port) return false
  // A NAT in front of this node changes the port too, but the peer then sees that NAT's address.
  return isLoopback(remoteAddr) || isLoopback(observedAddr) || ipOf(observedAddr) === ipOf(remoteAddr)
}
