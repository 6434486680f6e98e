/** The requests of this node's callers for the tokens of one rate limit. */

import { MAX_NEEDS } from '../../../protocols/rate-limits/constants.ts'
import type { Ask, Grant } from '../../../protocols/rate-limits/messages.ts'
import { fitsShare } from '../../base/core/flow/fair-share.ts'
import type { Sink } from '../../base/core/machine.ts'
import type { LeaseBucketOptions, LeaseEffect } from './lease-types.ts'
import { type Request, TokenDemand } from './token-demand.ts'

/** How long a request is parked before that is reported, in ms. */
const REPORT_PARKED_MS = 3_000
/** A parked request is given up this long after `forgetAfter`, so that it outlasts the effect of most crashes. */
const PARKED_MARGIN_MS = 60_000
/** The interval at which idle keys are dropped and parked requests age, in ms. */
const SWEEP_MS = 1_000

/** Queues requests by key, keeps one ask per key with the owner, and spends the tokens that it grants. */
export class LocalRequests {
  readonly #options: LeaseBucketOptions
  readonly #submit: (ask: Ask) => void
  /** The keys with waiters, leased tokens or recent use. */
  readonly #demands = new Map<string, TokenDemand>()
  #waiting = 0
  #asks = 0
  /** How long the latest grant took that did not wait for a refill, in ms. */
  #roundTrip = 0
  #reach = Number.POSITIVE_INFINITY
  /** Whether the owner's answers take a round trip, which a prefetch can save. */
  prefetches = false
  sweepAt = Number.POSITIVE_INFINITY

  constructor(options: LeaseBucketOptions, submit: (ask: Ask) => void) {
    this.#options = options
    this.#submit = submit
  }

  /** The owner's reach, as last followed. */
  get reach(): number {
    return this.#reach
  }

  acquire(request: Request, now: number, sink: Sink<LeaseEffect>): void {
    const { ticket, key, tokens, wait } = request
    const demand = this.#demands.get(key) ?? new TokenDemand()
    const { line, size } = demand
    const { waiting, waitingPerKey } = this.#options
    if (line.length === 0) demand.isShort = false
    if (line.length === 0 && demand.spend(tokens, now)) end(request, demand, true, now, sink)
    else if (!wait && demand.isShort) end(request, demand, false, now, sink)
    else if (size >= waitingPerKey || !fitsShare(waiting, this.#waiting, size))
      sink.push({ kind: 'full', ticket, of: 'waiting' })
    else {
      this.#demands.set(key, demand)
      demand.add(request, this.#reach, now)
      this.#waiting++
      if (this.prefetches || demand.parked.length > 0) this.#sweepSoon(now)
      this.#ask(key, demand, now)
    }
  }

  cancel(ticket: number, key: string, now: number): void {
    const demand = this.#demands.get(key)
    const isCovered = ticket <= (demand?.asked?.last ?? 0)
    if (!demand?.remove(ticket)) return
    this.#waiting--
    if (isCovered) this.#replaceAsk(key, demand, now)
    this.#dropIfIdle(key, demand, now)
  }

  /** Repeats the unanswered asks, for a new owner or session. They keep their numbers, by which an owner finds a lost grant. */
  repeat(now: number): void {
    for (const [key, demand] of this.#demands) {
      const number = demand.asked?.number
      demand.asked = undefined
      this.#ask(key, demand, now, number)
    }
  }

  /** Parks and resumes requests if the owner's reach has changed. */
  follow(reach: number, now: number): void {
    if (reach === this.#reach) return
    this.#reach = reach
    for (const [key, demand] of this.#demands) if (demand.repark(reach, now)) this.#replaceAsk(key, demand, now)
    if (this.#demands.size > 0) this.#sweepSoon(now)
  }

  granted({ key, number, tokens, until, remaining }: Grant, now: number, sink: Sink<LeaseEffect>): void {
    const demand = this.#demands.get(key)
    if (demand === undefined) return
    const { line, asked, size } = demand
    demand.remaining = remaining ?? 0
    demand.lease(tokens, until)
    while (line.length > 0 && demand.spend(line[0]!.tokens, now)) end(line.shift()!, demand, true, now, sink)
    if (asked?.number === number) {
      if (tokens > 0 && !demand.isShort) this.#roundTrip = now - asked.at
      demand.asked = undefined
      if (remaining === undefined)
        for (const { ticket } of line.splice(0)) sink.push({ kind: 'full', ticket, of: 'keys' })
      // Tokens that have expired on the way tell nothing about the bucket.
      else if (until > now || tokens === 0) refuse(demand, asked.last, tokens === 0, now, sink)
      this.#ask(key, demand, now)
    } else if (demand.size < size) this.#replaceAsk(key, demand, now)
    this.#waiting -= size - demand.size
    this.#dropIfIdle(key, demand, now)
  }

  /** Drops idle keys, reports each parked request once, and gives it up in the end. */
  sweep(now: number, sink: Sink<LeaseEffect>): void {
    this.sweepAt = Number.POSITIVE_INFINITY
    const reach = this.#reach
    let count = 0
    for (const [key, demand] of this.#demands) {
      for (const waiter of [...demand.parked]) {
        const { ticket, tokens, parkedMs } = waiter
        waiter.parkedMs += now - waiter.parkedAt
        waiter.parkedAt = now
        if (parkedMs < REPORT_PARKED_MS && waiter.parkedMs >= REPORT_PARKED_MS) count++
        if (waiter.parkedMs < this.#options.forgetAfter + PARKED_MARGIN_MS) continue
        sink.push({ kind: 'unreachable', ticket, tokens, reach })
        this.cancel(ticket, key, now)
      }
      if (demand.idle(now)) this.#demands.delete(key)
      else if (demand.line.length === 0 || demand.parked.length > 0) this.#sweepSoon(now)
    }
    if (count > 0) sink.push({ kind: 'stalled', count, reach })
  }

  #sweepSoon(now: number): void {
    this.sweepAt = Math.min(this.sweepAt, now + SWEEP_MS)
  }

  /** With prefetching, an idle key stays until the next sweep, because its recent use sizes the next prefetch. */
  #dropIfIdle(key: string, demand: TokenDemand, now: number): void {
    if (demand.size > 0) return
    if (this.prefetches || !demand.idle(now)) this.#sweepSoon(now)
    else this.#demands.delete(key)
  }

  #replaceAsk(key: string, demand: TokenDemand, now: number): void {
    const wasAsked = demand.asked !== undefined
    demand.asked = undefined
    if (demand.line.length > 0) this.#ask(key, demand, now)
    else if (wasAsked) this.#submit({ key, number: 0, needs: [], ahead: 0, patient: false })
  }

  #ask(key: string, demand: TokenDemand, now: number, repeated?: number): void {
    if (demand.line.length === 0 || demand.asked !== undefined) return
    const covered = demand.line.slice(0, MAX_NEEDS)
    const number = repeated ?? ++this.#asks
    demand.asked = { number, last: covered.reduce((most, { ticket }) => Math.max(most, ticket), 0), at: now }
    const ahead = this.prefetches ? demand.ahead(now, this.#roundTrip) : 0
    this.#submit({ key, number, needs: covered.map(({ tokens }) => tokens), ahead, patient: demand.isShort })
  }
}

function end({ ticket }: Request, demand: TokenDemand, granted: boolean, now: number, sink: Sink<LeaseEffect>): void {
  sink.push({ kind: 'end', ticket, granted, remaining: demand.remaining + demand.held(now) })
}

/**
 * Refuses the non-waiting requests up to ticket `last`, until one is small enough to be worth another ask. If a waiting
 * request lacks its tokens, all non-waiting ones behind it are refused. `isRefused` means that the owner gave nothing.
 */
function refuse(demand: TokenDemand, last: number, isRefused: boolean, now: number, sink: Sink<LeaseEffect>): void {
  const { line, remaining, isShort: wasShort } = demand
  demand.isShort = false
  for (let lacks = isRefused; line.length > 0; lacks = false) {
    const { wait, ticket, tokens } = line[0]!
    if (!lacks && tokens <= remaining) return
    if (wait) break
    if (ticket > last) return
    end(line.shift()!, demand, false, now, sink)
  }
  demand.isShort = line.length > 0
  if (wasShort) return
  for (const waiter of line) if (!waiter.wait) end(waiter, demand, false, now, sink)
  demand.line = line.filter(({ wait }) => wait)
}
