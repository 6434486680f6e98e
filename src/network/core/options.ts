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

/** Allow and deny lists. Entries are PeerIds, IP addresses or subnets (`'10.0.0.0/8'`, `'2001:db8::/32'`). */
export interface GateRules {
  /** If set, only these may connect or be dialled. */
  readonly allow?: readonly string[] | undefined
  /** These may never connect or be dialled. Overrides `allow`. */
  readonly deny: readonly string[]
  /** Addresses and subnets that are exempt from subnet limits, such as a NAT shared by many trusted hosts. */
  readonly unlimited: readonly string[]
}

export const OPEN_GATE: GateRules = { deny: [], unlimited: ['127.0.0.0/8', '::1'] }
