/** Plumtree parameters. Times are in ms. */
export interface PlumtreeOptions {
  /**
   * Delay from a payload's first announcement until it is requested. It should cover the overlay's diameter (SRDS 2007,
   * section 3.4). Default 500, or 10 hops of 50 ms.
   */
  missingTimeout: number
  /** How long to wait for one announcer before asking the next, in addition to its round trips. Default 250. */
  graftTimeout: number
  /** Delay from an offer until its payload is requested. A tree without the leaf forms in this time. Default 4,000. */
  offerTimeout: number
  /** How long announcements are batched. Default 50. */
  announceInterval: number
  /** The hops that a path must save to replace the current one. Default 7 (section 4). */
  optimisationThreshold: number
  /** A payload is not forwarded beyond this many hops. Default 64. */
  maxHops: number
  /** Minimum time for which payloads are kept for repair, within `keptBytes`. Default 10,000. */
  retention: number
  /** Payload bytes in each of the two cache generations. Default 16 MiB. */
  keptBytes: number
  /** Minimum time for which duplicates are recognised, within `keptIds`. Default 60,000. */
  memory: number
  /** Ids in each of the two cache generations. Default 65,536. */
  keptIds: number
}

export const PLUMTREE_DEFAULTS: Readonly<PlumtreeOptions> = {
  missingTimeout: 500,
  graftTimeout: 250,
  offerTimeout: 4_000,
  announceInterval: 50,
  optimisationThreshold: 7,
  maxHops: 64,
  retention: 10_000,
  keptBytes: 16 * 2 ** 20,
  memory: 60_000,
  keptIds: 65_536
}
