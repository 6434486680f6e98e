import { MAX_NEEDS, RETRY, TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Ask, Grant, RateMessage } from '../../../protocols/rate-limits/messages.ts'
import { fitsShare } from '../../base/core/flow/fair-share.ts'
import { KeyedBuckets } from '../../base/core/flow/keyed-buckets.ts'
import type { Machine, Sink } from '../../base/core/machine.ts'
import type { LeaseBucketOptions, LeaseEffect, LeaseInput } from './lease-types.ts'
import { LimitParticipants } from './limit-participants.ts'
import { OwnedLimit } from './owned-limit.ts'
import { type Request, TokenDemand } from './token-demand.ts'
import { type Granted, TokenRequests } from './token-requests.ts'

/** How long a request is parked before that is reported, in ms. A routine join or leave parks it for less. */
const REPORT_PARKED_MS = 3_000
/** A parked request is given up this long after `forgetAfter`, so that it outlasts the effect of any one crash. */
const PARKED_MARGIN_MS = 60_000

/**
 * State machine of a distributed token bucket. One node, the owner, keeps the buckets, and the others lease tokens from
 * it (Gray and Cheriton, "Leases: An Efficient Fault-Tolerant Mechanism for Distributed File Cache Consistency", 1989).
 * An owner starts empty and controls only the shares that nodes pledge to it, so the sides of a partition together stay
 * within the limit.
 *
 * Every node's buckets can hold one token however small its share is, so a survivor is never stopped. In any `w`
 * seconds, `n` nodes together therefore grant at most `S · (capacity + burst + refillRate · (w + TERM)) + n - 1` under
 * the lowest quota. `S` is 1 while every participant counts all other active ones. Otherwise it is at most the number
 * of groups that are unaware of each other. A local limit has `S` = `n` = 1 and no `TERM`.
 */
export class LeaseBucket implements Machine<LeaseInput, LeaseEffect> {
  readonly #options: LeaseBucketOptions
  readonly #sharers: LimitParticipants
  readonly #buckets: KeyedBuckets
  readonly #limit: OwnedLimit
  readonly #asks: TokenRequests
  /** The keys with waiters or leased tokens. */
  readonly #demands = new Map<string, TokenDemand>()
  /** Requests from nodes that settled a moment before this one. An answer now would refuse an unused limit. */
  readonly #earlyAsks: { from: string; ask: Ask; at: number }[] = []
  #waiting = 0
  #owner: string
  /** When the next `tick` is due, in monotonic ms. It may be early but never late. */
  wakeAt = Number.POSITIVE_INFINITY

  constructor(options: LeaseBucketOptions, now: number) {
    const { self, id, definition, keys, shared } = options
    this.#options = options
    this.#sharers = new LimitParticipants(options)
    this.#buckets = new KeyedBuckets(definition, keys, now, 1)
    this.#limit = new OwnedLimit(self, id, this.#sharers, this.#buckets)
    this.#asks = new TokenRequests(this.#buckets, keys)
    this.#owner = self
    if (!shared) this.#limit.takeAll()
  }

  /** This node's fraction of the rate and capacity. The fractions of all nodes sum to at most `S`. */
  get share(): number {
    return this.#buckets.share
  }

  handle(input: LeaseInput, now: number, sink: Sink<LeaseEffect>): void {
    this.#limit.advance(now)
    if (this.#sharers.forget(now)) this.#changed(now, sink)
    switch (input.kind) {
      case 'acquire':
        this.#acquire(input, now, sink)
        break
      case 'cancel':
        this.#cancel(input.ticket, input.key, now, sink)
        break
      case 'settle':
        this.#limit.settle(now, sink)
        this.#changed(now, sink)
        break
      case 'sharer':
        if (input.peer === this.#options.self) break
        if (this.#sharers.up(input.peer, input) || this.#owner !== this.#sharers.owner) this.#changed(now, sink)
        else this.#serveAll(now, sink)
        break
      case 'gone':
        this.#sharers.down(input.peer, input.left, now)
        if (input.left) this.#limit.released(input.peer)
        this.#changed(now, sink)
        break
      case 'message':
        this.#message(input.from, input.message, now, sink)
        break
      case 'tick':
        this.#tick(now, sink)
        break
    }
  }

  #acquire(request: Request, now: number, sink: Sink<LeaseEffect>): void {
    const { ticket, key, tokens, wait } = request
    const demand = this.#demand(key, now)
    if (demand === undefined) {
      sink.push({ kind: 'full', ticket })
      return
    }
    const { line } = demand
    if (line.length === 0 && demand.spend(tokens, now)) this.#end(request, demand, true, now, sink)
    else if (!wait && line.some((other) => other.wait)) this.#end(request, demand, false, now, sink)
    else if (!this.#hasRoom(demand) || this.#exceedsKeyLimit(key)) sink.push({ kind: 'full', ticket })
    else {
      demand.add(request, this.#asks.reach, now)
      this.#waiting++
      if (demand.parked.length > 0) this.#wake(now + RETRY)
      this.#ask(key, demand, now, sink)
    }
    if (this.#limit.owned && demand.idle(now)) this.#demands.delete(key)
  }

  #hasRoom({ line, parked }: TokenDemand): boolean {
    return fitsShare(this.#options.waiting, this.#waiting, line.length + parked.length)
  }

  /** Whether the key limit excludes this key. Only the owner can tell. */
  #exceedsKeyLimit(key: string): boolean {
    return this.#limit.owned && !this.#buckets.admits(key)
  }

  /** Returns undefined if the key limit is reached and no key is idle. */
  #demand(key: string, now: number): TokenDemand | undefined {
    const known = this.#demands.get(key)
    if (known !== undefined) return known
    if (this.#demands.size >= this.#options.keys) {
      for (const [other, demand] of this.#demands) if (demand.idle(now)) this.#demands.delete(other)
      if (this.#demands.size >= this.#options.keys) return undefined
    }
    const demand = new TokenDemand()
    this.#demands.set(key, demand)
    return demand
  }

  #cancel(ticket: number, key: string, now: number, sink: Sink<LeaseEffect>): void {
    const demand = this.#demands.get(key)
    if (!demand?.remove(ticket)) return
    this.#waiting--
    this.#replaceAsk(key, demand, now, sink)
  }

  /** Replaces an outdated request. It keeps its queue position if the owner is unchanged. */
  #replaceAsk(key: string, demand: TokenDemand, now: number, sink: Sink<LeaseEffect>): void {
    const { self, id } = this.#options
    const of = demand.asked?.of
    demand.asked = undefined
    if (of === self && (demand.line.length === 0 || this.#owner !== self)) this.#asks.remove(self, key)
    if (demand.line.length > 0) this.#ask(key, demand, now, sink)
    else if (of !== undefined && of !== self) {
      const nothing: Ask = { kind: 'ask', id, key, stamp: Math.floor(now), needs: [], ahead: 0, patient: false }
      sink.push({ kind: 'send', to: of, message: nothing })
    }
    if (of === self) this.#serve(key, now, sink)
    if (this.#limit.owned && demand.idle(now)) this.#demands.delete(key)
  }

  #end({ ticket, key }: Request, demand: TokenDemand, granted: boolean, now: number, sink: Sink<LeaseEffect>): void {
    const left = this.#limit.owned ? Math.floor(this.#buckets.level(key) + 1e-6) : demand.remaining
    sink.push({ kind: 'end', ticket, granted, remaining: left + demand.held(now) })
  }

  #ask(key: string, demand: TokenDemand, now: number, sink: Sink<LeaseEffect>): void {
    const { line } = demand
    const [first] = line
    if (first === undefined || demand.asked !== undefined) return
    const { self, id } = this.#options
    const to = this.#owner
    const stamp = Math.floor(now)
    const covered = line.slice(0, MAX_NEEDS)
    // The owner stops at a need above its reach. Later requests would be refused too, so they go in the next ask.
    const excessive = covered.findIndex(({ tokens }) => tokens > this.#asks.reach)
    if (excessive >= 0) covered.length = excessive + 1
    const needs = covered.map(({ tokens }) => tokens)
    const last = covered.reduce((most, { ticket }) => Math.max(most, ticket), 0)
    const ahead = to === self ? 0 : demand.ahead(now)
    const ask: Ask = { kind: 'ask', id, key, stamp, needs, ahead, patient: first.wait }
    demand.asked = { at: stamp, of: to, last, patient: first.wait }
    demand.firstAskedAt ??= stamp
    if (to === self) this.#asked(self, ask, now, sink)
    else {
      sink.push({ kind: 'send', to, message: ask })
      this.#wake(now + RETRY)
    }
  }

  #granted(from: string, { key, stamp, tokens, remaining }: Grant, now: number, sink: Sink<LeaseEffect>): void {
    const demand = this.#demands.get(key)
    const asked = demand?.asked
    if (demand === undefined || asked === undefined || asked.of !== from) return
    // A grant can cross the repetition of its ask. At a low rate that may happen to every token, so the grant counts.
    const crossed = tokens > 0 && stamp >= demand.firstAskedAt! && stamp < asked.at
    if (stamp !== asked.at && !crossed) return
    demand.remaining = remaining
    // A remote lease runs from the time of the request, which precedes the grant.
    demand.lease(tokens, (from === this.#options.self ? now : stamp) + TERM)
    const { line } = demand
    while (line.length > 0 && demand.spend(line[0]!.tokens, now)) {
      this.#waiting--
      this.#end(line.shift()!, demand, true, now, sink)
    }
    if (crossed) {
      // The answer to an impatient ask is already on its way.
      if (asked.patient) this.#replaceAsk(key, demand, now, sink)
      return
    }
    this.#refuse(demand, asked.last, now, sink)
    // An empty grant for a patient ask means that the owner's queue is full. The timer retries.
    if (tokens === 0 && asked.patient) return
    demand.asked = undefined
    this.#ask(key, demand, now, sink)
    if (this.#limit.owned && demand.idle(now)) this.#demands.delete(key)
  }

  /** Refuses the non-waiting requests up to ticket `last`. */
  #refuse(demand: TokenDemand, last: number, now: number, sink: Sink<LeaseEffect>): void {
    const { line } = demand
    while (line.length > 0 && !line[0]!.wait && line[0]!.ticket <= last) {
      this.#waiting--
      this.#end(line.shift()!, demand, false, now, sink)
    }
  }

  #changed(now: number, sink: Sink<LeaseEffect>): void {
    if (!this.#options.shared) return
    this.#limit.review(now, sink)
    if (this.#limit.owned) this.#wake(this.#limit.callAt)
    this.#serveAll(now, sink)
  }

  /** Replaces the asks that a change of the owner or of its reach has outdated. */
  #followOwner(now: number, sink: Sink<LeaseEffect>): void {
    this.#limit.refresh(now, sink)
    const { reach } = this.#limit
    const moved = this.#owner !== this.#sharers.owner
    if (!moved && reach === this.#asks.reach) return
    this.#owner = this.#sharers.owner
    this.#asks.reach = reach
    for (const [key, demand] of this.#demands) {
      if (demand.repark(reach, now) || moved) this.#replaceAsk(key, demand, now, sink)
      if (demand.parked.length > 0) this.#wake(now + RETRY)
    }
  }

  #message(from: string, message: RateMessage, now: number, sink: Sink<LeaseEffect>): void {
    switch (message.kind) {
      case 'call':
        this.#limit.called(from, message, now, sink)
        break
      case 'pledge':
        this.#limit.pledged(from, message, now)
        this.#serveAll(now, sink)
        break
      case 'ask':
        if (!this.#sharers.has(from)) break
        if (!message.patient && this.#limit.starting && this.#earlyAsks.length < this.#options.waiting)
          this.#earlyAsks.push({ from, ask: message, at: now })
        else this.#asked(from, message, now, sink)
        break
      case 'grant':
        this.#granted(from, message, now, sink)
        break
    }
  }

  #asked(from: string, ask: Ask, now: number, sink: Sink<LeaseEffect>): void {
    const until = from === this.#options.self ? Number.POSITIVE_INFINITY : now + TERM
    const granted = this.#asks.add(from, ask, until)
    if (granted !== undefined) this.#sendGrant(granted, now, sink)
    else this.#serve(ask.key, now, sink)
  }

  #sendGrant({ to, ask, tokens, remaining }: Granted, now: number, sink: Sink<LeaseEffect>): void {
    const { id, key, stamp } = ask
    const message: Grant = { kind: 'grant', id, key, stamp, tokens, remaining }
    if (to === this.#options.self) this.#granted(to, message, now, sink)
    else sink.push({ kind: 'send', to, message })
  }

  #serve(key: string, now: number, sink: Sink<LeaseEffect>): void {
    for (const granted of this.#asks.serve(key, now)) this.#sendGrant(granted, now, sink)
    // A wait of 0 means that the key limit is blocking the request, so poll instead.
    this.#wake(now + (this.#asks.wait(key) || RETRY))
  }

  #serveAll(now: number, sink: Sink<LeaseEffect>): void {
    if (this.#options.shared) this.#followOwner(now, sink)
    if (this.#earlyAsks.length > 0 && !this.#limit.starting) {
      // After `RETRY` the requester has given up.
      for (const { from, ask, at } of this.#earlyAsks.splice(0)) if (now - at < RETRY) this.#asked(from, ask, now, sink)
    }
    for (const key of [...this.#asks.keys()]) this.#serve(key, now, sink)
  }

  #wake(at: number): void {
    if (at < this.wakeAt) this.wakeAt = at
  }

  #tick(now: number, sink: Sink<LeaseEffect>): void {
    this.wakeAt = Number.POSITIVE_INFINITY
    if (this.#options.shared && this.#limit.owned) {
      if (this.#limit.callAt <= now) this.#limit.call(now, sink)
      this.#wake(this.#limit.callAt)
    }
    this.#serveAll(now, sink)
    for (const [key, demand] of this.#demands) this.#retryAsk(key, demand, now, sink)
    this.#ageParked(now, sink)
  }

  /** Reports each parked request once, and gives it up in the end. */
  #ageParked(now: number, sink: Sink<LeaseEffect>): void {
    const { reach } = this.#asks
    let count = 0
    for (const waiter of [...this.#demands.values()].flatMap(({ parked }) => parked)) {
      const { ticket, key, tokens, parkedMs } = waiter
      waiter.parkedMs += now - waiter.parkedAt
      waiter.parkedAt = now
      if (parkedMs < REPORT_PARKED_MS && waiter.parkedMs >= REPORT_PARKED_MS) count++
      if (waiter.parkedMs < this.#options.forgetAfter + PARKED_MARGIN_MS) this.#wake(now + RETRY)
      else {
        sink.push({ kind: 'unreachable', ticket, tokens, reach })
        this.#cancel(ticket, key, now, sink)
      }
    }
    if (count > 0) sink.push({ kind: 'stalled', count, reach })
  }

  #retryAsk(key: string, demand: TokenDemand, now: number, sink: Sink<LeaseEffect>): void {
    const { asked } = demand
    if (asked === undefined || asked.of === this.#options.self) return
    if (asked.at + RETRY > now) {
      this.#wake(asked.at + RETRY)
      return
    }
    this.#refuse(demand, asked.last, now, sink)
    demand.asked = undefined
    this.#ask(key, demand, now, sink)
  }
}
