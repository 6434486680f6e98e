/** Allow and deny lists. Entries are PeerIds, IP addresses or subnets (`'10.0.0.0/8'`, `'2001:db8::/32'`). */
export interface GateRules {
  /** If set, only these may connect or be dialled. */
  readonly allow?: readonly string[] | undefined
  /** These may never connect or be dialled. Overrides `allow`. */
  readonly deny: readonly string[]
  /** Addresses and subnets that are exempt from subnet limits, such as a NAT shared by many trusted hosts. */
  readonly unlimited: readonly string[]
}
