/** Extracts IP addresses from connections and groups them into subnets for admission limits. */

import { isIP } from 'node:net'
import { parseIPv4, parseIPv6 } from '@chainsafe/is-ip/parse'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { Subnet } from '../core/connection-admission.ts'

/** Prefix of IPv4-mapped IPv6 addresses (RFC 4291 §2.5.5.2). */
const MAPPED = '00000000000000000000ffff'

/** The IP address in a multiaddr. Undefined for a DNS name and for a relayed address. */
export function ipOf(address: Multiaddr): string | undefined {
  const [first, ...rest] = address.getComponents().filter(({ name }) => name !== 'ip6zone')
  if (first === undefined || rest.some(({ name }) => name === 'p2p-circuit')) return undefined
  // Sockets do not resolve an IP address that is written as a name, such as /dns4/10.0.0.1.
  return isIP(first.value ?? '') > 0 ? first.value : undefined
}

/** A /24 is the smallest routed block. Its share lets a cluster on one network use all of a node's connections. */
const ipv4 = (ip: string): Subnet[] => [
  { name: ip, share: 1 },
  { name: `${ip.slice(0, ip.lastIndexOf('.'))}.0/24`, share: 4 }
]

/**
 * Returns the ranges that one party is likely to control, narrowest first. For IPv6 these are the /64 and the /48, the
 * smallest and largest end-site allocations (RFC 6177). The ratio of 8 is go-libp2p's.
 */
export function subnetsOf(ip: string): Subnet[] {
  if (parseIPv4(ip) !== undefined) return ipv4(ip)
  const bytes = parseIPv6(ip)
  if (bytes === undefined) return []
  const hex = Buffer.from(bytes).toString('hex')
  if (hex.startsWith(MAPPED)) return ipv4(bytes.slice(12).join('.'))
  const prefix = (bits: number) => `${hex.slice(0, bits / 4).replace(/(....)(?=.)/g, '$1:')}::/${bits}`
  return [
    { name: prefix(64), share: 1 },
    { name: prefix(48), share: 8 }
  ]
}
