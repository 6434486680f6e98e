/** Times in ms. */
export interface PlumtreeOptions {
  /**
   * How long a payload may be missing after the first announcement of it, until it is asked for. Default 500 (a guess: SRDS 2007, section
   * 3.4, asks for the overlay's diameter in round trips, which is 10 hops of up to 50 ms here).
   */
  missingTimeout: number
  /** How long whoever was asked has, until the next is. Default 250 (a guess: the paper has one round trip to a neighbour). */
  graftTimeout: number
  /** How long announcements are gathered into one. Default 50 (a guess: a tenth of what a receiver waits for the payload). */
  announceInterval: number
  /** A path replaces one that is longer by so many hops. Default 7 (the paper's experiments, section 4). */
  optimisationThreshold: number
  /** Hops after which a payload is handed on no further. Default 64 (a guess: six times what ten thousand nodes need). */
  maxHops: number
  /** Payloads are kept for so long, at least, for whoever missed them, unless `keptBytes` are too few. Default 10,000 (a guess: many timeouts). */
  retention: number
  /** Bytes of payloads kept, at most twice. Default 16 MiB. */
  keptBytes: number
  /** What was received is known again for so long, at least, unless there are more than `keptIds`. Default 60,000 (a guess). */
  memory: number
  /** Ids remembered, at most twice. Default 65,536. */
  keptIds: number
}

export const PLUMTREE_DEFAULTS: Readonly<PlumtreeOptions> = {
  missingTimeout: 500,
  graftTimeout: 250,
  announceInterval: 50,
  optimisationThreshold: 7,
  maxHops: 64,
  retention: 10_000,
  keptBytes: 16 * 2 ** 20,
  memory: 60_000,
  keptIds: 65_536
}
