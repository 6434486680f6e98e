/** The local waiters and leased tokens of one rate-limit key. */

/** One caller's request for tokens. */
export interface Request {
  readonly ticket: number
  readonly key: string
  readonly tokens: number
  /** If false, the request is refused when the owner has no tokens. */
  readonly wait: boolean
}

/** Demand decays with this time constant. The prefetch is a fraction of it: about 100 ms of tokens. */
const DECAY_MS = 1_000
const PREFETCH_FRACTION = 0.1

/** Requests are served in FIFO order, so small ones cannot starve a large one. */
export class TokenDemand {
  readonly line: Request[] = []
  /** The unanswered request to the owner: its timestamp, its recipient and the last ticket that it covers. */
  asked: { at: number; of: string; last: number } | undefined
  /** The owner's remaining tokens at its last answer. */
  remaining = 0
  #leases: { tokens: number; until: number }[] = []
  #spent = 0
  #spentAt = 0

  /** Whether there are no waiters and no leased tokens. */
  idle(now: number): boolean {
    return this.line.length === 0 && this.held(now) === 0
  }

  lease(tokens: number, until: number): void {
    if (tokens > 0) this.#leases.push({ tokens, until })
  }

  /** The number of unexpired leased tokens. */
  held(now: number): number {
    if (this.#leases.some(({ until }) => until <= now)) this.#leases = this.#leases.filter(({ until }) => until > now)
    return this.#leases.reduce((sum, { tokens }) => sum + tokens, 0)
  }

  /** Spends leased tokens, earliest expiry first. */
  spend(tokens: number, now: number): boolean {
    if (this.held(now) < tokens) return false
    let rest = tokens
    this.#leases.sort((a, b) => a.until - b.until)
    for (const lease of this.#leases) {
      const part = Math.min(rest, lease.tokens)
      lease.tokens -= part
      rest -= part
    }
    this.#leases = this.#leases.filter((lease) => lease.tokens > 0)
    this.#spent = this.#spent * Math.exp((this.#spentAt - now) / DECAY_MS) + tokens
    this.#spentAt = now
    return true
  }

  /** The number of tokens to prefetch, estimated from recent demand. */
  ahead(now: number): number {
    return Math.floor(this.#spent * Math.exp((this.#spentAt - now) / DECAY_MS) * PREFETCH_FRACTION)
  }
}
