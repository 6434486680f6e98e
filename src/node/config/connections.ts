import type { PeerId } from '@libp2p/interface'
import * as v from 'valibot'
import { whole } from '../../base/config-schema.ts'
import type { GateRules } from '../../base/core/gate-rules.ts'
import type { MisbehaviourLimits } from '../../network/core/misbehaviour-tracker.ts'
import { ADMISSION_DEFAULTS, type AdmissionLimits } from '../../network/core/options.ts'
import { peer } from './peer.ts'

/**
 * Connection filters and limits (`security.connections`). List entries are peer IDs, IP addresses or subnets such as
 * `'10.0.0.0/8'`.
 */
export interface ConnectionOptions {
  /** If set, only these peers are allowed, both inbound and outbound. Default: all. */
  allow?: readonly (string | PeerId)[] | undefined
  /** Peers that are never allowed. Default: none. */
  deny?: readonly (string | PeerId)[] | undefined
  /**
   * Addresses and subnets exempt from the per-subnet limits, such as a proxy or a NAT with many nodes behind it.
   * Default: loopback, as in go-libp2p.
   */
  unlimited?: readonly string[] | undefined
  /** Maximum connections per peer. Default 8. */
  perPeer?: number | undefined
  /**
   * Maximum connections per IPv4 address or IPv6 /64. A /24 may have four times as many, and a /48 eight times. Default
   * 256.
   */
  perSubnet?: number | undefined
  /** Maximum concurrent handshakes per subnet. Default 128. */
  handshakes?: number | undefined
  /** Maximum new connections per second per subnet, after a burst of `handshakes`. Default 10. */
  perSecond?: number | undefined
  /**
   * How many of a peer's streams and frames may be rejected before it is banned for a minute. The allowance refills by
   * 1% per second. Default 256.
   */
  refusals?: number | undefined
}

export type ConnectionConfig = GateRules & AdmissionLimits & Pick<MisbehaviourLimits, 'refusals'>

const PEER_OR_SUBNET = 'must be a PeerId, an IP address or a subnet such as 10.0.0.0/8 or 2001:db8::/32'
const ip = v.pipe(v.string(), v.ip())

const count = (of: string, fallback: number) => v.optional(whole(of, 1, 1_000_000), fallback)

function isSubnet(text: string): boolean {
  const [address = '', bits, ...rest] = text.split('/')
  if (rest.length > 0 || !v.is(ip, address)) return false
  return bits === undefined || (/^\d{1,3}$/.test(bits) && Number(bits) <= (address.includes(':') ? 128 : 32))
}

const subnet = v.pipe(v.string(PEER_OR_SUBNET), v.check(isSubnet, PEER_OR_SUBNET))
const subnets = v.array(subnet, 'must be a list of IP addresses and subnets')
const peersAndSubnets = v.array(
  v.union([subnet, peer], PEER_OR_SUBNET),
  'must be a list of PeerIds, IP addresses and subnets'
)

export const connections = v.strictObject(
  {
    allow: v.optional(peersAndSubnets),
    deny: v.optional(peersAndSubnets, []),
    unlimited: v.optional(subnets, ['127.0.0.0/8', '::1']),
    perPeer: count('connections', ADMISSION_DEFAULTS.perPeer),
    perSubnet: count('connections', ADMISSION_DEFAULTS.perSubnet),
    handshakes: count('handshakes', ADMISSION_DEFAULTS.handshakes),
    perSecond: count('connections', ADMISSION_DEFAULTS.perSecond),
    refusals: count('refusals', 256)
  },
  'must be an object'
)
