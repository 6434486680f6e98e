/** Detects the broadcasts that a message of a third host may have overtaken. */

import type { ClockAnswer } from '../../../protocols/causality/messages.ts'
import type { Sink } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'
import { BROADCAST_LIFETIME_MS } from './broadcast-log.ts'
import type { CausalSource } from './causal-source.ts'
import type { CausalEffect } from './types.ts'

/** The margin covers the drift of two clocks, at most 0.1 %, during `DIAL_INTERVAL_MS`. */
const LATE_MS = BROADCAST_LIFETIME_MS - 500
/** A query is repeated if its delay leaves open whether the age was below this or above `LATE_MS`. */
const PROMPT_MS = LATE_MS - 1_000
/** The least time between two checks of a publisher, if a broadcast seems late and otherwise. */
const URGENT_INTERVAL_MS = 1_000
const ROUTINE_INTERVAL_MS = 10_000
/** A routine check that needs a dial waits from half of this to all of it, so that subscribers do not dial together. */
const DIAL_INTERVAL_MS = 480_000
/** Doubles with each query. */
const RETRY_MS = 500
const MAX_QUERIES = 6
const SCAN_MS = 100

export interface LateBroadcastsHost {
  alive(peer: string): boolean
  isConnected(peer: string): boolean
  /** The lead of this host's wall clock over its monotonic clock. */
  wallLead(): number
  random(): number
}

/** The unchecked broadcasts of one publisher. */
interface Check {
  readonly first: number
  readonly dialAt: number
  /** The broadcast that was oldest when another producer's message was delivered ahead of it. */
  number: number
  /** The time of that delivery minus the broadcast's timestamp. Adding the publisher's clock lead gives the age. */
  lag: number
  queries: number
  retryAt: number
}

type Effects = Sink<CausalEffect<never>>

/**
 * Every successor of a broadcast names it during `BROADCAST_LIFETIME_MS`. After that, its sender may have dropped the
 * dependency, and the receiver cannot tell such a successor from an unrelated message.
 *
 * A timestamp does not tell a broadcast's age, because a clock that is ahead hides a delay. The receiver therefore reads
 * the publisher's clock afterwards (Cristian, "Probabilistic Clock Synchronization", 1989), once for many broadcasts.
 * The estimated age only decides how soon. Times are monotonic ms.
 */
export class LateBroadcasts {
  readonly #host: LateBroadcastsHost
  readonly #checks = new Map<CausalSource, Check>()
  /** The producer and time of the latest delivery, and the time of the latest one from any other producer. */
  #producer = ''
  #latestAt = Number.NEGATIVE_INFINITY
  #otherAt = Number.NEGATIVE_INFINITY
  #scannedAt = Number.NEGATIVE_INFINITY

  constructor(host: LateBroadcastsHost) {
    this.#host = host
  }

  get hasChecks(): boolean {
    return this.#checks.size > 0
  }

  delivered(producer: string, now: number): void {
    if (producer !== this.#producer) {
      this.#producer = producer
      this.#otherAt = this.#latestAt
    }
    this.#latestAt = now
  }

  /** Call after `delivered` if the message is a broadcast. */
  deliveredBroadcast(source: CausalSource, number: number, timestamp: number): void {
    const now = this.#latestAt
    source.clockLead = Math.max(source.clockLead ?? this.#host.wallLead(), timestamp - now)
    // Of the broadcasts that follow the same message, the first is the oldest.
    if (this.#otherAt <= source.followedAt) return
    source.followedAt = this.#otherAt
    const lag = this.#otherAt - timestamp
    const check = this.#checks.get(source)
    if (check === undefined) {
      const dialAt = now + (DIAL_INTERVAL_MS * (1 + this.#host.random())) / 2
      this.#checks.set(source, { first: number, dialAt, number, lag, queries: 0, retryAt: now })
    } else if (lag > check.lag) {
      check.lag = lag
      check.number = number
    }
  }

  tick(now: number, sink: Effects): void {
    if (now - this.#scannedAt < SCAN_MS) return
    this.#scannedAt = now
    for (const [source, check] of this.#checks) {
      const { peer } = source
      if (source.ended || !this.#host.alive(peer)) this.#estimate(source, check, now, sink)
      else if (!this.#isDue(source, check, now)) continue
      else if (check.queries >= MAX_QUERIES) this.#finish(source, true, now, sink)
      else {
        check.retryAt = now + backoff(RETRY_MS, check.queries++)
        sink.push({ kind: 'clock-query', peer, query: { token: Math.floor(now), first: check.first } })
      }
    }
  }

  #isDue(source: CausalSource, check: Check, now: number): boolean {
    if (check.queries > 0) return now >= check.retryAt
    const sinceLast = now - source.checkedAt
    if (seemsLate(source, check)) return sinceLast >= URGENT_INTERVAL_MS
    return now >= check.dialAt || (sinceLast >= ROUTINE_INTERVAL_MS && this.#host.isConnected(source.peer))
  }

  answered(source: CausalSource, { token: askedAt, time }: ClockAnswer, now: number, sink: Effects): void {
    const check = this.#checks.get(source)
    // The answer says nothing about broadcasts that were sent after it, so none of them may have had time to be late.
    if (check === undefined || now - askedAt >= LATE_MS) return
    source.clockLead = time - askedAt
    const isLate = seemsLate(source, check)
    if (!isLate || check.lag + time - now >= PROMPT_MS) this.#finish(source, isLate, now, sink)
  }

  /** The publisher is gone and cannot be asked, so the estimate decides. */
  #estimate(source: CausalSource, check: Check, now: number, sink: Effects): void {
    const isLate = seemsLate(source, check)
    // Either clock may have been corrected.
    if (isLate) source.clockLead = undefined
    this.#finish(source, isLate, now, sink)
  }

  #finish(source: CausalSource, isLate: boolean, now: number, sink: Effects): void {
    const { number } = this.#checks.get(source)!
    this.#checks.delete(source)
    source.checkedAt = now
    if (isLate) sink.push({ kind: 'gap', producer: source.peer, number, reason: 'late' })
  }
}

function seemsLate({ clockLead }: CausalSource, { lag }: Check): boolean {
  return lag + clockLead! >= LATE_MS
}
