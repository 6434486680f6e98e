/** Tuning options for rumour anti-entropy. */

export interface GossipOptions {
  /** Time between rounds in ms. Default 1,000. */
  interval: number
  /** Peers to compare with when no rumour specifies a fanout. Default 3. */
  fanout: number
  /** Maximum size of the stored packets. Default 64 MiB. */
  maxBytes: number
  /** Maximum size of one repair. The next round sends the rest. Default 1 MiB. */
  repairBytes: number
}

export const DEFAULT_GOSSIP_OPTIONS: GossipOptions = {
  interval: 1_000,
  fanout: 3,
  maxBytes: 64 * 2 ** 20,
  repairBytes: 2 ** 20
}
