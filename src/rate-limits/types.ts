/** Public types of `node.rateLimits`. */

/** While nodes that share a limit pass different options, the lowest capacity, bucket size and rate apply. */
export interface RateLimitOptions {
  /** The initial number of tokens. A positive integer. */
  capacity: number
  /** Tokens added per second. Must be positive, and may be fractional. */
  refillRate: number
  /** Extra tokens that an idle bucket can collect above `capacity`. An integer; default 0. */
  burst?: number | undefined
  /** Shares one budget among all nodes that create the limit with the same ID. Default false. */
  distributed?: boolean | undefined
}

/** A rate limit and the options that this node gave it, with defaults filled in. */
export interface RateLimit
  extends Readonly<Required<{ [K in keyof RateLimitOptions]: NonNullable<RateLimitOptions[K]> }>> {
  readonly id: string
  /**
   * Resolves once `acquire()` answers from the limit's true state. Rejects with `ERR_STOPPED`, `ERR_NO_SUCH_BUCKET` if it
   * is removed first, or for a distributed limit with `ERR_NOT_JOINED`, `ERR_LIMIT` while the membership view is full, or
   * `ERR_TIMEOUT` while the only node that stores it is away. After those three, reading it again starts a new wait.
   */
  readonly ready: Promise<void>
}

export interface AcquireOptions {
  /** Each key has its own bucket, created on first use. Up to 768 bytes. Default `''`. */
  key?: string | undefined
  /**
   * Waits for tokens in FIFO order instead of returning `granted: false`. Smaller requests overtake one that exceeds
   * the reachable share of a distributed limit. Default false.
   */
  wait?: boolean | undefined
  signal?: AbortSignal | undefined
  /** In ms. Default: none with `wait`, and otherwise 30,000. */
  timeout?: number | undefined
}

export interface Acquired {
  granted: boolean
  /** The whole tokens left. For a distributed limit, this is based on the owner's last answer. */
  remaining: number
}

/** Events of distributed rate limits. */
export type RateLimitEvent =
  /** The quota in force has changed. It is the lowest that the nodes which share the limit declare. */
  | { kind: 'rate-limit-changed'; id: string; capacity: number; refillRate: number; burst: number }
  /** `count` more requests are waiting because they exceed `most`, the tokens that the reachable share can hold. */
  | { kind: 'rate-limit-stalled'; id: string; count: number; most: number; message: string }

/** Local and distributed token buckets. */
export interface RateLimits {
  /**
   * Creates a limit, or returns the existing one with the same ID and options. Throws `ERR_CONFIG` if the options
   * differ from those of the existing one on this node. Also throws `ERR_LIMIT` (1,000 exist), `ERR_STOPPED`, or
   * `ERR_FORBIDDEN` if the access rules do not let this node share the limit.
   *
   * @example
   * node.rateLimits.create('tool-calls', { capacity: 100, refillRate: 50, distributed: true })
   * await node.rateLimits.acquire('tool-calls', 3, { wait: true })
   */
  create(id: string, options: RateLimitOptions): RateLimit
  /**
   * Takes all of `tokens` (default 1) or none. A distributed limit answers once it is `ready`.
   *
   * Rejects with `ERR_NOT_JOINED` if the limit is distributed and the node does not join within `timeout`, by default
   * 5 s. Also rejects with `ERR_NO_SUCH_BUCKET`, `ERR_LIMIT` (more than capacity + burst, more than the reachable
   * share for 11 minutes, or a distributed limit on a node whose view is full), `ERR_QUEUE_FULL` (10,000 waiting calls for the key, 1,000,000 for the limit, or 5,000,000 keys
   * whose buckets are not full), `ERR_TIMEOUT` (also while the only node that stores the limit is away), `ERR_ABORTED`,
   * `ERR_STOPPED` or `ERR_CONFIG`.
   */
  acquire(id: string, tokens?: number, options?: AcquireOptions): Promise<Acquired>
  get(id: string): RateLimit | undefined
  /**
   * Removes the limit from this node and its disk, and rejects its waiters with `ERR_NO_SUCH_BUCKET`. Returns false if
   * it did not exist.
   */
  remove(id: string): boolean
}
