import { PROMISE, RETRY, TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Call, Pledge, Quota } from '../../../protocols/rate-limits/messages.ts'
import type { KeyedBuckets } from '../../base/core/flow/keyed-buckets.ts'
import type { Sink } from '../../base/core/machine.ts'
import type { LeaseEffect } from './lease-types.ts'
import type { LimitParticipants } from './limit-participants.ts'
import { Pledges } from './pledges.ts'
import { isSameQuota, sizeOf } from './quotas.ts'

/** How long a smaller share must last to lower the reach, in ms. A new owner collects its pledges within this time. */
const SHORTFALL_MS = 2 * RETRY

/**
 * Pledge protocol of a distributed rate limit. Each node pledges its share to the node that it considers the owner. An
 * owner renews the pledges periodically and relies on nothing else, so several owners can safely coexist.
 *
 * Invariant: a share counts for at most one owner at a time. The owner counts it until `TERM` after it sent the call.
 * The pledging node reserves it until `PROMISE` after it answered, which is later.
 */
export class OwnedLimit {
  readonly #self: string
  readonly #id: string
  readonly #sharers: LimitParticipants
  readonly #buckets: KeyedBuckets
  readonly #pledges = new Pledges()
  #promise: { to: string; until: number } | undefined
  #settled = false
  /** Whether this node has pledged before. */
  #drawn = false
  /** This node's share has never been used, so its first pledge includes the initial tokens. */
  #fresh = false
  /** The size of a bucket under this node's own quota. */
  readonly #size: number
  /** The quota that the buckets follow. */
  #quota: Quota
  #reach: number
  /** Since when the buckets have been smaller than `#reach`. */
  #shortSince: number | undefined
  #announced: { reserved: number; reach: number }
  /** When the owner next renews the pledges. */
  callAt = Number.POSITIVE_INFINITY

  constructor(self: string, id: string, sharers: LimitParticipants, buckets: KeyedBuckets) {
    this.#self = self
    this.#id = id
    this.#sharers = sharers
    this.#buckets = buckets
    this.#quota = sharers.quota
    this.#size = sizeOf(sharers.quota)
    this.#reach = this.#size
    this.#announced = { reserved: 0, reach: this.#size }
  }

  /** The largest request that the current owner can grant. */
  get reach(): number {
    return this.owned ? this.#reach : this.#sharers.reach
  }

  get owned(): boolean {
    return this.#sharers.owner === this.#self
  }

  /** Whether this node has neither settled nor received a pledge, so that it cannot tell how many tokens there are. */
  get starting(): boolean {
    return !this.#settled && this.#pledges.share === 0
  }

  /** Takes permanent ownership of the whole limit. */
  takeAll(): void {
    this.#pledges.set(this.#self, 1, Number.POSITIVE_INFINITY)
    this.#buckets.reshare(1, 1)
  }

  /** Expires pledges in order up to `now`. Call it before any other method. */
  advance(now: number): void {
    for (let at = this.#pledges.next; at <= now; at = this.#pledges.next) {
      this.#buckets.advance(at)
      this.#pledges.lapse(at)
      this.#buckets.reshare(this.#pledges.share)
    }
    this.#buckets.advance(now)
  }

  /** Applies the lowest quota, updates the reach, and announces what peers need to know. Call it after any change. */
  refresh(now: number, sink: Sink<LeaseEffect>): void {
    const { quota, reserved } = this.#sharers
    if (!isSameQuota(quota, this.#quota)) {
      this.#quota = quota
      this.#buckets.redefine(quota)
      sink.push({ kind: 'quota', quota })
    }
    const reach = this.#measureReach(now)
    if (reserved === this.#announced.reserved && reach === this.#announced.reach) return
    this.#announced = { reserved, reach }
    sink.push({ kind: 'announce', reserved: reserved || undefined, reach: reach < this.#size ? reach : undefined })
  }

  #measureReach(now: number): number {
    const size = this.owned && !this.starting ? Math.floor(this.#buckets.full + 1e-6) : this.#size
    this.#shortSince ??= now
    if (size >= this.#reach || now - this.#shortSince >= SHORTFALL_MS) {
      this.#reach = size
      this.#shortSince = undefined
    }
    return this.#reach
  }

  settle(now: number, sink: Sink<LeaseEffect>): void {
    this.#settled = true
    this.#fresh = !this.#sharers.used
    this.review(now, sink)
  }

  /** Rechecks ownership after the participants change. */
  review(now: number, sink: Sink<LeaseEffect>): void {
    if (this.owned) this.call(now, sink)
    else if (this.#promise?.to === this.#self) {
      // A node may withdraw a pledge to itself at any time.
      this.#promise = undefined
      this.#pledges.delete(this.#self)
      this.#buckets.reshare(this.#pledges.share)
    }
  }

  call(now: number, sink: Sink<LeaseEffect>): void {
    this.callAt = now + RETRY
    this.#pledgeToItself(now, sink)
    const message: Call = { kind: 'call', id: this.#id, stamp: Math.floor(now) }
    for (const to of this.#sharers.others()) sink.push({ kind: 'send', to, message })
  }

  #pledgeToItself(now: number, sink: Sink<LeaseEffect>): void {
    if (!this.#mayPledge(this.#self, now)) return
    const { parts } = this.#sharers
    this.#promise = { to: this.#self, until: Number.POSITIVE_INFINITY }
    this.#pledges.set(this.#self, parts, Number.POSITIVE_INFINITY)
    this.#buckets.reshare(this.#pledges.share, this.#fresh ? 1 / parts : 0)
    this.#drawnOn(sink)
  }

  #mayPledge(owner: string, now: number): boolean {
    if (!this.#settled || this.#sharers.owner !== owner) return false
    return this.#promise === undefined || this.#promise.to === owner || this.#promise.until <= now
  }

  #drawnOn(sink: Sink<LeaseEffect>): void {
    if (!this.#drawn) sink.push({ kind: 'pledged', among: this.#sharers.fingerprint })
    this.#drawn = true
    this.#fresh = false
  }

  called(from: string, { stamp }: Call, now: number, sink: Sink<LeaseEffect>): void {
    if (!this.#mayPledge(from, now)) return
    this.#promise = { to: from, until: now + PROMISE }
    const sharers = this.#sharers.count
    const message: Pledge = { kind: 'pledge', id: this.#id, stamp, sharers, fresh: this.#fresh }
    sink.push({ kind: 'send', to: from, message })
    this.#drawnOn(sink)
  }

  /** Frees a pledge to a peer that has left gracefully. */
  released(peer: string): void {
    if (this.#promise?.to === peer) this.#promise = undefined
  }

  pledged(from: string, { stamp, sharers, fresh }: Pledge, now: number): void {
    const until = stamp + TERM
    if (!this.#sharers.has(from) || stamp > now || until <= now) return
    const parts = Math.max(sharers, this.#sharers.parts)
    this.#pledges.set(from, parts, until)
    this.#buckets.reshare(this.#pledges.share, fresh ? 1 / parts : 0)
  }
}
