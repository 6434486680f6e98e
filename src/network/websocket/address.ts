/** Converts between WebSocket URLs and multiaddrs. */

import { isIP } from 'node:net'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'

/** Has no credentials, query or fragment, because an address is announced to the whole mesh. */
const URL_WITH_PEER = /^(?<location>wss?:\/\/[^\s/\\@?#]+(?:\/[^\s?#]*?)??)(?:(?<peer>\/p2p\/\w+)\/?)?$/i
const PROTOCOLS = /^(ip[46]|dns[46]?) tcp (ws|wss|tls( sni)? ws)( http-path)?( p2p)?$/
const HOST_NAME = /^\w[\w.-]*$/

export interface Endpoint {
  /** A name, or an IP address without brackets. */
  readonly host: string
  readonly port: number
  readonly secure: boolean
}

export interface WebSocketTarget extends Endpoint {
  /** Its host is the name for TLS and the Host header. That differs from `host` only in an address with `/sni`. */
  readonly url: URL
}

export function endpointOf({ hostname, port, protocol }: URL): Endpoint {
  const secure = protocol === 'wss:' || protocol === 'https:'
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || (secure ? 443 : 80)), secure }
}

export function authorityOf({ host, port }: Endpoint): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** The multiaddr of a `ws://` or `wss://` URL, which may end in `/p2p/<peer ID>`. Undefined for other text. */
export function expandUrl(text: string): string | undefined {
  const { location = '', peer = '' } = URL_WITH_PEER.exec(text)?.groups ?? {}
  const url = URL.parse(location)
  if (url === null || url.pathname.includes('/p2p-circuit')) return undefined
  const { host, port, secure } = endpointOf(url)
  const family = isIP(host)
  // The URL parser would complete a mistyped IP address such as 10.0.1.
  if (!isHost(host) || (family === 4 && !location.includes(`//${host}`))) return undefined
  const path = url.pathname === '/' ? '' : `/http-path/${encodeURIComponent(url.pathname.slice(1))}`
  return `/${family === 0 ? 'dns' : `ip${family}`}/${host}/tcp/${port}${secure ? '/tls' : ''}/ws${path}${peer}`
}

/** Undefined unless this is a direct WebSocket address. Peers supply addresses, so the names are validated. */
export function targetOf(address: Multiaddr): WebSocketTarget | undefined {
  const parts = address.getComponents()
  if (!PROTOCOLS.test(parts.map(({ name }) => name).join(' '))) return undefined
  const values = new Map(parts.map(({ name, value }) => [name, value]))
  const endpoint = { host: parts[0]!.value ?? '', port: Number(values.get('tcp')), secure: parts[2]!.name !== 'ws' }
  const name = values.get('sni') ?? endpoint.host
  const url = URL.parse(`${endpoint.secure ? 'wss' : 'ws'}://${authorityOf({ ...endpoint, host: name })}`)
  if (url === null || !isHost(endpoint.host) || !isHost(name)) return undefined
  url.pathname = values.get('http-path') ?? '/'
  return { ...endpoint, url }
}

/** A node listens without TLS, which a reverse proxy adds. */
export function isPlainWebSocket(address: Multiaddr): boolean {
  return targetOf(address)?.secure === false
}

/** libp2p's address patterns match neither a WebSocket nor a circuit that has a path. */
export function withoutPath(address: Multiaddr): Multiaddr {
  if (!address.toString().includes('/http-path/')) return address
  return multiaddr(address.getComponents().filter(({ name }) => name !== 'http-path'))
}

function isHost(text: string): boolean {
  return isIP(text) > 0 || HOST_NAME.test(text)
}
