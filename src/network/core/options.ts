import type { GateRules } from '../../base/core/gate-rules.ts'

/**
 * Limits on inbound connections. All but `perPeer` apply per subnet: one IPv4 address or an IPv6 /64. A /24 gets four
 * times these limits and a /48 eight times.
 */
export interface AdmissionLimits {
  /** Open connections per peer. Default 8, the number that go-libp2p dials at once. */
  readonly perPeer: number
  /** Open connections per subnet. Default 256, which allows for many hosts behind one NAT. */
  readonly perSubnet: number
  /** Concurrent handshakes per subnet. Default 128, so that 100 nodes can start together. */
  readonly handshakes: number
  /** New connections per second and subnet, after a burst of `handshakes`. Default 10, about 20% of one core. */
  readonly perSecond: number
}

export const ADMISSION_DEFAULTS: AdmissionLimits = { perPeer: 8, perSubnet: 256, handshakes: 128, perSecond: 10 }

export const OPEN_GATE: GateRules = { deny: [], unlimited: ['127.0.0.0/8', '::1'] }

export interface RelayConfig {
  readonly server: boolean
  /** PeerIds that may reserve a slot. Default: any peer. */
  readonly peers?: readonly string[] | undefined
  readonly reservations: number
  /** Data limit per relayed connection. Default: none. */
  readonly connectionBytes?: number | undefined
  /** Duration limit per relayed connection, in ms. Default: none. */
  readonly connectionTime?: number | undefined
}
