import { isIPv4, isIPv6 } from 'node:net'
import { expandUrl } from '../websocket/address.ts'

const HOST_PORT = /^(?:\[(?<ip6>[\da-f:.]+)\]|(?<host>\w[\w.-]*)):(?<port>\d{1,5})(?<peer>\/p2p\/\w+)?$/i

/**
 * Converts `host:port` to a TCP multiaddr, and a `ws://` or `wss://` URL to a WebSocket multiaddr. Both may end in
 * `/p2p/<peer ID>`. Returns other text unchanged.
 */
export function expandHostPort(text: string): string {
  const { ip6, host = '', port, peer = '' } = HOST_PORT.exec(text)?.groups ?? {}
  if (port === undefined || Number(port) > 65_535) return expandUrl(text) ?? text
  const rest = `/tcp/${Number(port)}${peer}`
  if (ip6 !== undefined) return isIPv6(ip6) ? `/ip6/${ip6}${rest}` : text
  if (isIPv4(host)) return `/ip4/${host}${rest}`
  // Digits and dots alone are a mistyped IP address.
  return /^[\d.]+$/.test(host) ? text : `/dns/${host}${rest}`
}
