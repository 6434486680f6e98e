/** The local waiters and leased tokens of one rate-limit key. */

/** One caller's request for tokens. */
export interface Request {
  readonly ticket: number
  readonly key: string
  readonly tokens: number
  /** If false, the request is refused when the owner has no tokens. */
  readonly wait: boolean
}

/** A request that was not granted at once. */
interface Waiter extends Request {
  /** The total time that it has been parked, in ms, as of `parkedAt`. */
  parkedMs: number
  parkedAt: number
}

/** Demand decays with this time constant. A prefetch covers two round trips of it, from 100 ms up to this time. */
const DECAY_MS = 1_000
const MIN_PREFETCH_MS = 100

/**
 * Requests are served in FIFO order, so small ones cannot starve a large one. A waiting request above the owner's reach
 * is parked outside the queue, and returns to its position when the reach covers it.
 */
export class TokenDemand {
  line: Waiter[] = []
  parked: Waiter[] = []
  /** The unanswered ask: its number, the last ticket that it covers, and its time. */
  asked: { number: number; last: number; at: number } | undefined
  /** Whether the owner has lacked the tokens for the first request. The queue then holds only waiting requests. */
  isShort = false
  /** The owner's remaining tokens at its last answer. */
  remaining = 0
  #leases: { tokens: number; until: number }[] = []
  #spent = 0
  #spentAt = 0

  /** The number of requests that wait for an answer. */
  get size(): number {
    return this.line.length + this.parked.length
  }

  /** Whether there are no waiters and no leased tokens. */
  idle(now: number): boolean {
    return this.size === 0 && this.held(now) === 0
  }

  add({ ticket, key, tokens, wait }: Request, reach: number, now: number): void {
    const waiter = { ticket, key, tokens, wait, parkedMs: 0, parkedAt: now }
    if (mustPark(waiter, reach)) this.parked.push(waiter)
    else this.line.push(waiter)
  }

  /** Parks and resumes requests for a new reach. Returns true if the queue changed. */
  repark(reach: number, now: number): boolean {
    const parking = this.line.filter((waiter) => mustPark(waiter, reach))
    const resuming = this.parked.filter((waiter) => !mustPark(waiter, reach))
    if (parking.length + resuming.length === 0) return false
    for (const waiter of parking) waiter.parkedAt = now
    this.parked = [...this.parked.filter((waiter) => mustPark(waiter, reach)), ...parking]
    this.line = [...this.line.filter((waiter) => !mustPark(waiter, reach)), ...resuming]
    this.line.sort((a, b) => a.ticket - b.ticket)
    return true
  }

  /** Returns false if there is no such request. */
  remove(ticket: number): boolean {
    for (const waiters of [this.line, this.parked]) {
      const at = waiters.findIndex((waiter) => waiter.ticket === ticket)
      if (at < 0) continue
      waiters.splice(at, 1)
      return true
    }
    return false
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
  ahead(now: number, roundTrip: number): number {
    const ms = Math.min(DECAY_MS, Math.max(MIN_PREFETCH_MS, 2 * roundTrip))
    return Math.floor(this.#spent * Math.exp((this.#spentAt - now) / DECAY_MS) * (ms / DECAY_MS))
  }
}

function mustPark({ tokens, wait }: Request, reach: number): boolean {
  return wait && tokens > reach
}
