import type { Bucket, Reservation } from '../../../protocols/rate-limits/messages.ts'
import type { Machine, Sink } from '../../base/core/machine.ts'
import { BucketTable } from './bucket-table.ts'
import type { LeaseBucketOptions, LeaseEffect, LeaseInput } from './lease-types.ts'
import { LimitOwner } from './limit-owner.ts'
import { LimitParticipants, NOTICE_MS } from './limit-participants.ts'
import { LimitSharer } from './limit-sharer.ts'
import { LocalRequests } from './local-requests.ts'
import { isSameQuota, sizeOf } from './quotas.ts'
import type { LimitState } from './role.ts'

/**
 * State machine of a distributed token bucket. Every participant has a copy of the buckets. One of them, the owner,
 * takes tokens from the buckets and leases them to the callers' nodes. It can use only the shares of the nodes that
 * apply its debits, so the sides of a partition together stay within the limit.
 *
 * A full bucket gives one token however small the share is, so a survivor is never stopped. In any `w` seconds, `n`
 * nodes together therefore grant at most `S · (capacity + burst + refillRate · (w + TERM)) + n - 1` under the lowest
 * quota. `S` is 1 while every participant counts all other active ones. Otherwise it is at most the number of groups
 * that are unaware of each other. A local limit is an owner without other participants.
 */
export class LeaseBucket implements Machine<LeaseInput, LeaseEffect> {
  readonly #state: LimitState
  readonly #requests: LocalRequests
  #role: LimitOwner | LimitSharer
  /** The id of the latest session. It starts from the time of creation, so that an earlier run's ids do not recur. */
  #session: number
  #reserved: Reservation
  /** When a participant with a disk last received changed buckets, in monotonic ms. */
  #copiedAt = Number.NEGATIVE_INFINITY
  /** When the next `tick` is due, in monotonic ms. It may be early but never late. */
  wakeAt = Number.POSITIVE_INFINITY

  constructor(options: LeaseBucketOptions, now: number) {
    const { self, definition, keys, life } = options
    const table = new BucketTable(definition, keys, now)
    const participants = new LimitParticipants(options)
    // A bucket is in debt by at most one token at the smallest share. More stems from a higher quota.
    const merge = (buckets: readonly Bucket[]): boolean =>
      table.merge(buckets, Math.max(sizeOf(table.quota), participants.parts))
    this.#state = { self, options, table, participants, grants: [], merge, isSettled: false, isLeaving: false }
    this.#role = new LimitOwner(this.#state)
    this.#requests = new LocalRequests(options, (ask) => this.#role.ask(ask))
    this.#session = life * 1_000
    this.#reserved = participants.reservation
  }

  /** Whether requests get true answers. */
  get isReady(): boolean {
    return this.#role.isReady
  }

  /** Whether every reachable participant has what this node knows, or can get it from another. */
  get isHandedOver(): boolean {
    return this.#role.isHandedOver
  }

  /** Whether another node has all the buckets, and either keeps running or stores them. */
  get isKeptElsewhere(): boolean {
    const { table, participants } = this.#state
    if (!table.hasHistory) return true
    for (const peer of participants.others()) {
      const { durable, stopping } = participants.get(peer)!
      if ((durable || !stopping) && this.#role.isCopiedTo(peer)) return true
    }
    return false
  }

  /** See `LimitParticipants.expected`. */
  get expected(): number {
    return this.#state.participants.expected
  }

  get table(): Pick<
    BucketTable,
    'size' | 'rest' | 'quota' | 'buckets' | 'used' | 'hasHistory' | 'isInformed' | 'changed' | 'unstored'
  > {
    return this.#state.table
  }

  handle(input: LeaseInput, now: number, sink: Sink<LeaseEffect>): void {
    const { table, participants } = this.#state
    table.advance(now)
    const hasForgotten = participants.advance(now)
    const hasChanged = this.#apply(input, now, sink)
    this.#follow(hasChanged || hasForgotten, now, sink)
    if (this.#requests.sweepAt <= now) this.#requests.sweep(now, sink)
    this.#serve(now, sink)
    this.#role.flush(now, sink)
    if (!participants.isAlone && table.unstored?.size !== 0 && this.#isCopiedToDisk()) this.#markStored(now)
    this.wakeAt = Math.min(this.#role.wakeAt, this.#requests.sweepAt, participants.forgetAt)
  }

  /** Returns true if the participants may have changed. */
  #apply(input: LeaseInput, now: number, sink: Sink<LeaseEffect>): boolean {
    const state = this.#state
    const { self, participants } = state
    switch (input.kind) {
      case 'acquire':
        this.#requests.acquire(input, now, sink)
        return false
      case 'cancel':
        this.#requests.cancel(input.ticket, input.key, now)
        return false
      case 'restore':
        state.table.restore(input.buckets, input.rest, input.age)
        participants.restore(input.reserved)
        return false
      case 'recover':
        participants.recover(input.count)
        return false
      case 'settle':
        state.isSettled = true
        participants.back()
        return false
      case 'unsettle':
        if (state.isSettled) participants.away(now)
        state.isSettled = false
        participants.up(self, { life: state.options.life, since: input.since })
        return true
      case 'leave':
        state.isLeaving = true
        return false
      case 'sharer':
        if (input.peer !== self) participants.up(input.peer, input)
        return true
      case 'gone':
        this.#reviewStored(input, now)
        participants.down(input.peer, input.left, now)
        return true
      case 'message':
        this.#role.receive(input.from, input.message, now)
        // The first frame of a session can tell of departures.
        return input.message.kind !== 'reset' && input.message.departed.length > 0
      case 'tick':
        return false
    }
  }

  /**
   * Whether a participant with a disk has all the buckets. A node other than the owner knows that only of the owner,
   * which may have gone on without a silent third participant.
   */
  #isCopiedToDisk(): boolean {
    const { self, table, participants } = this.#state
    if (!table.isInformed) return false
    for (const peer of participants.owner === self ? participants.others() : [participants.owner])
      if (participants.get(peer)!.durable && this.#role.isCopiedTo(peer)) return true
    return false
  }

  #markStored(now: number): void {
    this.#state.table.unstored = new Set()
    this.#copiedAt = now
  }

  /**
   * The copy of a participant with a disk still counts after it has stopped or fallen silent. It does not count if the
   * participant has removed the limit, or may have crashed before it stored the latest changes.
   */
  #reviewStored({ peer, left, crashed }: Extract<LeaseInput, { kind: 'gone' }>, now: number): void {
    const { table, participants } = this.#state
    const { durable, stopping } = participants.get(peer) ?? {}
    if (!durable) return
    const isInDoubt = left ? !stopping : crashed && now - this.#copiedAt < NOTICE_MS
    if (isInDoubt) table.unstored = undefined
    else if (stopping && this.#role.isCopiedTo(peer)) this.#markStored(now)
  }

  /** Follows a change of the quota, the owner or the session. */
  #follow(hasChanged: boolean, now: number, sink: Sink<LeaseEffect>): void {
    const { self, table, participants } = this.#state
    const { quota, owner, reservation: reserved } = participants
    if (!isSameQuota(quota, table.quota)) {
      table.redefine(quota)
      sink.push({ kind: 'quota', quota })
    }
    if (reserved !== this.#reserved) sink.push({ kind: 'announce', reserved })
    this.#reserved = reserved
    this.#requests.prefetches = !participants.isAlone
    const role = this.#role
    if (role instanceof LimitOwner ? owner !== self : owner !== role.owner || role.isBroken) {
      this.#role = owner === self ? new LimitOwner(this.#state) : new LimitSharer(this.#state, ++this.#session, now)
      this.#requests.repeat(now)
    }
    if (hasChanged && this.#role instanceof LimitOwner) this.#role.review(now)
  }

  /** A grant can lead to the next ask, which an owner may answer at once. */
  #serve(now: number, sink: Sink<LeaseEffect>): void {
    const { grants } = this.#state
    const role = this.#role
    for (;;) {
      if (role instanceof LimitOwner) role.step(now)
      if (grants.length === 0 && role.reach === this.#requests.reach) return
      this.#requests.follow(role.reach, now)
      for (const grant of grants) this.#requests.granted(grant, now, sink)
      grants.length = 0
    }
  }
}
