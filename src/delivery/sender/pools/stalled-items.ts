/** Holds the items that no worker can take, until one can or their time limit has passed. */

import type { ErrorCode } from '../../../../protocols/errors.ts'
import { backoff, RETRY_MAX } from '../../../base/core/retry.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import type { Router } from '../../../routing/core/router.ts'
import type { Resolver } from '../../../routing/resolver.ts'
import { Backlog, type BacklogEntry } from '../../core/backlog.ts'
import { LOST_FOLDER_GRACE_MS, NO_HANDLER_GRACE_MS, STALL_LIMIT_MS } from '../../core/failure-policy.ts'
import { type JobsWaitingEvent, jobsWaiting, type WaitReason } from '../../events.ts'
import { HeldItems } from './held-items.ts'
import { flowKeyOf, isHandled, isReplicated, routeOf, type WaitingItem } from './waiting-item.ts'

/** How often a stall is checked at first, and for as long as its workers are unreachable. */
const CHECK_MS = 250
/** A shorter stall is part of an ordinary restart and is not reported. */
const REPORT_AFTER_MS = 1_000
/** How long the clock of a stall outlives its last item. It covers an attempt to connect and its backoff. */
const LINGER_MS = 15_000

type StallReason = Exclude<WaitReason, 'busy' | 'delay' | 'failing'>

/** The time limit that an item has reached. */
export interface StallLimit {
  readonly code: ErrorCode
  readonly reason: string
  /** Why no worker could take it. */
  readonly cause: unknown
}

export interface StallOwner<T> {
  /** A worker may be able to take the item. */
  resume(item: T): void
  expire(item: T, limit: StallLimit): void
}

export interface StalledItemsComponents {
  readonly clock: Clock
  readonly router: Router
  readonly resolver: Pick<Resolver, 'resolve' | 'widen' | 'absent' | 'awaitsJoin'>
  readonly emit: (event: JobsWaitingEvent) => void
}

class Entry implements BacklogEntry {
  readonly item: WaitingItem
  readonly owner: StallOwner<WaitingItem>

  constructor(item: WaitingItem, owner: StallOwner<WaitingItem>) {
    this.item = item
    this.owner = owner
  }

  get ticket(): number {
    return this.item.ticket
  }

  get gone(): boolean {
    return this.item.gone
  }
}

/** The items of one flow that need the same workers. Times are monotonic ms. */
interface Stall {
  readonly key: string
  readonly template: Template
  readonly items: Backlog<Entry>
  reason: StallReason
  cause: unknown
  /** When the flow last made progress, and when it got its current reason. */
  since: number
  reasonSince: number
  /** Its hosts were reconnecting at the last check. Their return counts as progress. */
  awaitedReturn?: boolean
  /** When an item was last known to be held up. */
  seenAt: number
  /** No item reaches its limit before then. */
  deadline: number
  reported: StallReason | undefined
  checks: number
  timer: Timer | undefined
}

/**
 * The clock belongs to the stall and not to each item, so that items that reach it one after the other, such as those of
 * one key, do not each wait for the whole limit.
 *
 * Invariant: items resume in the order of sending, also across the types of an agent.
 */
export class StalledItems {
  /** The items that have workers, but whose pool is failing. */
  readonly held: HeldItems
  readonly #components: StalledItemsComponents
  /** By agent and key. */
  readonly #stalls = new Map<string, Map<string, Stall>>()
  #stopped = false

  constructor(components: StalledItemsComponents) {
    this.#components = components
    this.held = new HeldItems(components)
  }

  /** The number of items in each stall. */
  *backlogs(): Iterable<[agent: string, items: number, reason: WaitReason]> {
    for (const [agent, stalls] of this.#stalls) {
      for (const { items, reason } of stalls.values()) if (items.length > 0) yield [agent, items.count(), reason]
    }
    yield* this.held.backlogs()
  }

  /** `since` is given if the item has already waited for a worker on its link. */
  add<T extends WaitingItem>(item: T, owner: StallOwner<T>, cause: unknown, since = Number.POSITIVE_INFINITY): void {
    const stall = this.#note(item, cause)
    stall.since = Math.min(stall.since, since)
    if (stall.reason === 'worker-lost') stall.reasonSince = Math.min(stall.reasonSince, since)
    this.#enter(stall, item, owner)
  }

  /** Adds the item if earlier ones wait for the same workers. */
  join<T extends WaitingItem>(item: T, owner: StallOwner<T>): boolean {
    const stall = this.#stallOf(item)
    if (stall === undefined || firstOf(stall) === undefined) return false
    this.#enter(stall, item, owner)
    return true
  }

  /** Runs the clock for an item that a worker could not take and that tries again by itself. Returns any limit reached. */
  missed(item: WaitingItem, cause: unknown): StallLimit | undefined {
    const stall = this.#note(item, cause)
    return stall.seenAt >= this.#deadlineOf(stall, item) ? this.#limitOf(stall, item) : undefined
  }

  /** A worker has taken an item of this flow, which stops the clocks that no item is waiting on. */
  progressed(template: Template): void {
    if (this.#stalls.size === 0) return
    for (const stall of this.#stalls.get(template.name)?.values() ?? []) {
      if (stall.template.flow === template.flow && firstOf(stall) === undefined) this.#delete(stall)
    }
  }

  causeOf(item: WaitingItem): unknown {
    return this.#stallOf(item)?.cause
  }

  /** The instances of the agent, or their types, have changed. */
  changed(agent: string): void {
    const stalls = [...(this.#stalls.get(agent)?.values() ?? [])]
    this.#resume(
      stalls.filter((stall) => {
        const item = firstOf(stall)
        if (stall.awaitedReturn && item !== undefined && this.#reasonOf(item) === undefined)
          stall.since = this.#components.clock.monotonic()
        // The other keys of the stall may have a new owner.
        const mayMove = item?.wanted?.key !== undefined && stall.reason === 'unreachable'
        return item !== undefined && (mayMove || this.#reasonOf(item) !== stall.reason)
      })
    )
  }

  /** Resumes all items, so that their owners fail them. */
  stop(): void {
    this.#stopped = true
    const stalls = [...this.#stalls.values()].flatMap((byKey) => [...byKey.values()])
    for (const stall of stalls) this.#delete(stall)
    this.#resume(stalls)
    this.held.stop()
  }

  /** Why no worker can take the item. It must be undefined whenever a new item would be sent, or that item would overtake. */
  #reasonOf(item: WaitingItem): StallReason | undefined {
    const { router, resolver, clock } = this.#components
    const { name } = item.template
    const now = clock.monotonic()
    const hasHost = router.hosts(name, item.wanted)
    if ((!hasHost || resolver.absent.needsLost(item.template, item.wanted)) && this.#awaitsReturn(item))
      return 'unreachable'
    // The join changes the reason, so an item that no pool has accepted then learns that its agent does not exist.
    if (!item.template.durable && resolver.awaitsJoin(name, item.wanted)) return 'unreachable'
    if (!hasHost) return item.boundTo !== undefined && router.has(name) ? 'worker-lost' : 'no-worker'
    if (!isHandled(router, item, now)) return 'no-handler'
    return router.reachable(name, now, routeOf(router, item, now)) ? undefined : 'unreachable'
  }

  /** `limits.resumeTimeout` bounds this wait, so the item's own limit does not end it. */
  #awaitsReturn({ template, wanted }: WaitingItem): boolean {
    return !isReplicated(template) && this.#components.resolver.absent.seek(template.name, wanted, template.operation)
  }

  #keyOf({ template, wanted = {} }: WaitingItem): string {
    const { key, peer, instance, coordinated } = wanted
    const owner = key === undefined || peer ? undefined : this.#components.router.group(template.name)?.owner(key)
    return [flowKeyOf(template), template.group, peer, instance, coordinated, owner?.instance].join('\0')
  }

  #stallOf(item: WaitingItem): Stall | undefined {
    return this.#stalls.size === 0 ? undefined : this.#stalls.get(item.template.name)?.get(this.#keyOf(item))
  }

  #note(item: WaitingItem, cause: unknown): Stall {
    const now = this.#components.clock.monotonic()
    const reason = this.#reasonOf(item) ?? 'unreachable'
    const stall = this.#stallOf(item) ?? this.#create(item, reason, now)
    if (stall.reason !== reason) {
      stall.reason = reason
      stall.reasonSince = stall.deadline = now
    }
    stall.cause = cause
    stall.seenAt = now
    return stall
  }

  #create(item: WaitingItem, reason: StallReason, now: number): Stall {
    const { template } = item
    const stall: Stall = {
      key: this.#keyOf(item),
      template,
      items: new Backlog(),
      reason,
      cause: undefined,
      since: now,
      reasonSince: now,
      seenAt: now,
      deadline: Number.POSITIVE_INFINITY,
      reported: undefined,
      checks: 0,
      timer: undefined
    }
    if (this.#stopped) return stall
    const byKey = this.#stalls.get(template.name) ?? new Map()
    this.#stalls.set(template.name, byKey.set(stall.key, stall))
    this.#checkAfter(stall, CHECK_MS)
    return stall
  }

  #enter(stall: Stall, item: WaitingItem, owner: StallOwner<WaitingItem>): void {
    if (stall.items.length === 0 && stall.checks > 0) {
      stall.checks = 0
      this.#checkAfter(stall, CHECK_MS)
    }
    stall.items.add(new Entry(item, owner))
    stall.deadline = Math.min(stall.deadline, this.#deadlineOf(stall, item))
  }

  #checkAfter(stall: Stall, ms: number): void {
    stall.timer?.cancel()
    stall.timer = this.#components.clock.after(ms, () => this.#check(stall))
  }

  #check(stall: Stall): void {
    const { clock, resolver, emit } = this.#components
    const now = clock.monotonic()
    const item = firstOf(stall)
    if (item === undefined && now - stall.seenAt >= LINGER_MS) {
      this.#delete(stall)
      return
    }
    const isBrief = item !== undefined && stall.reason === 'unreachable'
    const interval = isBrief ? CHECK_MS : backoff(CHECK_MS, stall.checks++, RETRY_MAX)
    this.#checkAfter(stall, stall.deadline > now ? Math.min(interval, stall.deadline - now) : CHECK_MS)
    if (item === undefined) {
      stall.deadline = Number.POSITIVE_INFINITY
      return
    }
    stall.seenAt = now
    if (stall.reported !== stall.reason && now - stall.reasonSince >= REPORT_AFTER_MS) {
      stall.reported = stall.reason
      emit(jobsWaiting(stall.template, stall.reason, stall.items.count(), item.wanted?.peer))
    }
    const hasChanged = this.#reasonOf(item) !== stall.reason
    stall.awaitedReturn = this.#awaitsReturn(item)
    if (now >= stall.deadline && !hasChanged && !stall.awaitedReturn) this.#expire(stall, now)
    if (hasChanged) this.#resume([stall])
    else if (stall.reason === 'no-handler' || stall.reason === 'unreachable') void resolver.widen(item.template.name)
    // A lookup adds what it finds to the router, which calls `changed`.
    else resolver.resolve(item.template.name, item.wanted).catch(() => {})
  }

  #expire(stall: Stall, now: number): void {
    stall.deadline = Number.POSITIVE_INFINITY
    const expired = stall.items.take(Infinity, ({ item }) => {
      const deadline = this.#deadlineOf(stall, item)
      if (deadline > now) stall.deadline = Math.min(stall.deadline, deadline)
      return deadline <= now
    })
    for (const { item, owner } of expired) owner.expire(item, this.#limitOf(stall, item))
  }

  #resume(stalls: readonly Stall[]): void {
    const now = this.#components.clock.monotonic()
    const entries = stalls.flatMap((stall) => {
      stall.seenAt = now
      return stall.items.take(Infinity, () => true)
    })
    if (stalls.length > 1) entries.sort((a, b) => a.ticket - b.ticket)
    for (const { item, owner } of entries) if (!item.gone) owner.resume(item)
  }

  #delete(stall: Stall): void {
    const { name } = stall.template
    stall.timer?.cancel()
    this.#stalls.get(name)?.delete(stall.key)
    if (this.#stalls.get(name)?.size === 0) this.#stalls.delete(name)
  }

  /** How long the item may wait. A durable item has a limit only if waiting is unlikely to help. */
  #patienceOf({ reason }: Stall, { template, boundTo }: WaitingItem): number {
    if (!template.durable) return STALL_LIMIT_MS
    if (reason === 'worker-lost' && boundTo === 'ephemeral') return STALL_LIMIT_MS
    if (isReplicated(template)) return reason === 'worker-lost' ? LOST_FOLDER_GRACE_MS : Number.POSITIVE_INFINITY
    // A type that was announced before returns with a rollback.
    const isUnknown = reason === 'no-handler' && !this.#components.router.wasAnnounced(template)
    return isUnknown ? NO_HANDLER_GRACE_MS : Number.POSITIVE_INFINITY
  }

  #deadlineOf(stall: Stall, item: WaitingItem): number {
    return Math.max(item.template.durable ? stall.reasonSince : stall.since, item.since) + this.#patienceOf(stall, item)
  }

  #limitOf(stall: Stall, item: WaitingItem): StallLimit {
    const { reason, cause } = stall
    const { template, boundTo, wanted } = item
    const waited = `for ${this.#patienceOf(stall, item) / 1_000} s`
    if (reason === 'no-handler')
      return {
        code: 'ERR_NO_HANDLER',
        reason: `no instance handled type "${template.operation.type}" ${waited}`,
        cause
      }
    if (boundTo === undefined) return { code: 'ERR_MAX_RETRIES', reason: `no worker could take it ${waited}`, cause }
    const remedy = 'A replay goes only to that node. If the message had no effect, send its data as a new message'
    const lost = `${wanted?.peer} may have handled it and was gone ${waited}`
    return { code: 'ERR_WORKER_LOST', reason: `${lost}. ${remedy}`, cause }
  }
}

function firstOf({ items }: Stall): WaitingItem | undefined {
  return items.first()?.item
}
