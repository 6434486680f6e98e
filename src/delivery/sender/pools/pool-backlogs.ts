/** The sender's side of pool balancing: holds returned items until a worker offers a slot. */

import { MeshError } from '../../../../protocols/errors.ts'
import {
  MAX_SLOTS,
  parseSlots,
  RESERVATION_INSTANCE,
  type Reservation
} from '../../../../protocols/jobs/reservation.ts'
import { senderOf } from '../../../../protocols/point-to-point/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { LAN_MS, spillDelay } from '../../../base/core/locality.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import { OrderMark } from '../../../routing/core/order-mark.ts'
import type { Party } from '../../../routing/core/outlier-detector.ts'
import { allows, isPinned, type RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Router } from '../../../routing/core/router.ts'
import { admits, flowAt, type Member, type Target } from '../../../routing/core/target-group.ts'
import type { Throttle } from '../../../routing/core/throttle.ts'
import type { Resolver } from '../../../routing/resolver.ts'
import { Backlog, type BacklogEntry } from '../../core/backlog.ts'
import { type JobsWaitingEvent, jobsWaiting } from '../../events.ts'
import {
  addressedTo,
  flowKeyOf,
  hasFailed,
  isReplicated,
  limitTypeOf,
  routeOf,
  urgencyRankOf,
  type WaitingItem
} from './waiting-item.ts'

/** How often a backlog is checked, and how long a worker that refused a reservation is left alone. */
const REVIEW_MS = 250
/** How long a worker's report that its handlers are stuck holds. It covers a reservation elsewhere over a slow link. */
const HUNG_MS = 10_000
/** Reservations opened at a time beyond one for each item, so that one item does not occupy a whole large pool. */
const SPARE_RESERVATIONS = 16
/** The senders of one flow that get a backlog of their own. Further senders share one, which bounds the reservations. */
const MAX_SENDERS = 16
const OTHER_SENDERS = '*'
const MAX_MARKS = 4_096
/** A backlog is reported when its oldest item has waited this long. */
const REPORT_AFTER_MS = 60_000

/** Tells a waiting item how to continue. */
export interface BacklogOwner<T> {
  /** Sends the item to `member`, or by ordinary routing if no worker is available. */
  dispatch(item: T, member: Member | undefined): void
  /** Fails the current attempt. */
  fail(item: T, error: unknown): void
}

/** The call that carries a reservation. Its first part is the offer. */
export interface ReservationCall {
  readonly reader: AsyncIterator<{ readonly data: unknown }> | undefined
  cancel(reason: MeshError): void
}

export interface PoolBacklogsComponents {
  readonly clock: Clock
  readonly router: Router
  readonly resolver: Pick<Resolver, 'failed' | 'widen' | 'absent'>
  readonly emit: (event: JobsWaitingEvent) => void
  reserve(peer: string, template: Template, reservation: Reservation): ReservationCall
}

/**
 * The sender's side of late binding (`protocols/jobs`). Items are pushed to workers until one is returned. From then on
 * that sender's items of the flow wait here, oldest first, and go to the worker that offers a slot. Pushing resumes when
 * the backlog is empty.
 */
export class PoolBacklogs {
  readonly #components: PoolBacklogsComponents
  /** By flow and sender. */
  readonly #pools = new Map<string, Map<string, PoolBacklog>>()
  /** By agent and type: the backlogs that compete for one handler's slots. */
  readonly #rivals = new Map<string, Set<PoolBacklog>>()
  /** Outlives the router's targets, so that a worker that reconnects keeps its mark. */
  readonly #marks = new BoundedMap<string, OrderMark>(MAX_MARKS)
  #tickets = 0

  constructor(components: PoolBacklogsComponents) {
    this.#components = components
  }

  /** The number of waiting items of each backlog. */
  backlogs(): [agent: string, items: number][] {
    return Array.from(this.#all(), (pool) => [pool.agent, pool.size])
  }

  nextTicket(): number {
    return ++this.#tickets
  }

  /** Whether an item must wait behind a backlog. An item for one particular worker waits only to keep its order. */
  mustWait(template: Template, constraints: RouteConstraints | undefined): boolean {
    if (this.#pools.size === 0 || this.#poolOf(template) === undefined) return false
    return template.ordering === 'causal' || !isPinned(constraints)
  }

  add<T extends WaitingItem>(item: T, owner: BacklogOwner<T>): void {
    const pool = this.#poolOf(item.template) ?? this.#open(item.template)
    pool.add(new Entry(item, owner))
  }

  #poolOf(template: Template): PoolBacklog | undefined {
    const pools = this.#pools.get(flowKeyOf(template))
    return pools?.get(backlogKeyOf(template, pools))
  }

  #open(template: Template): PoolBacklog {
    const flow = flowKeyOf(template)
    const pools = this.#pools.get(flow) ?? new Map<string, PoolBacklog>()
    const key = backlogKeyOf(template, pools)
    const handler = `${template.name}\0${template.attributes.type}`
    const rivals = this.#rivals.get(handler) ?? new Set()
    const pool: PoolBacklog = new PoolBacklog(
      template,
      this.#components,
      (target) => this.#markOf(target, template),
      () => {
        pools.delete(key)
        if (pools.size === 0) this.#pools.delete(flow)
        rivals.delete(pool)
        if (rivals.size === 0) this.#rivals.delete(handler)
        for (const rival of rivals) if (rival.urgency < pool.urgency) rival.schedule()
      },
      rivals
    )
    this.#rivals.set(handler, rivals.add(pool))
    this.#pools.set(flow, pools.set(key, pool))
    return pool
  }

  #markOf(target: Target, { attributes: { type } }: Template): OrderMark {
    const flow = flowAt(target, target.group.flows.of(type), this.#components.router.settings)
    if (flow.order === undefined) {
      const key = [target.agent, target.locality.peer, type].join('\0')
      flow.order = (target.members[0]?.rejoined && this.#marks.get(key)) || new OrderMark()
      this.#marks.touch(key, flow.order)
    }
    return flow.order
  }

  #all(): Iterable<PoolBacklog> {
    return this.#pools.values().flatMap((pools) => pools.values())
  }

  /** Records that an item goes to a member. Returns the argument for `returned`. */
  sent({ template, ticket }: WaitingItem, member: Member): number {
    return template.ordering === 'causal' ? this.#markOf(member.target, template).sent(ticket) : 0
  }

  /** Records that an attempt has ended in any way. */
  ended(template: Template, ticket: number, member: Member): void {
    if (template.ordering === 'causal') this.#markOf(member.target, template).ended(ticket)
    if (this.#pools.size === 0) return
    for (const pool of this.#pools.get(flowKeyOf(template))?.values() ?? []) pool.schedule()
  }

  /** Records that a member has returned an item unstarted. */
  returned({ template }: WaitingItem, { target }: Member, previous: number): void {
    if (template.ordering !== 'causal') return
    this.#markOf(target, template).returned(previous)
    this.#poolOf(template)?.cancelReservation(target)
  }

  /** An instance of the agent has joined or left. */
  changed(agent: string, peer: string): void {
    for (const pool of this.#all()) if (pool.agent === agent) pool.changed(peer)
  }

  stop(error: MeshError): void {
    for (const pool of this.#all()) pool.stop(error)
  }
}

/** Items whose order spans the node's agents always have their own backlog. */
function backlogKeyOf({ attributes }: Template, pools: ReadonlyMap<string, PoolBacklog>): string {
  const sender = senderOf(attributes)
  const own = pools.size - Number(pools.has(OTHER_SENDERS))
  return sender === '' || own < MAX_SENDERS || pools.has(sender) ? sender : OTHER_SENDERS
}

class Entry implements BacklogEntry {
  readonly item: WaitingItem
  readonly owner: BacklogOwner<WaitingItem>
  readonly ticket: number
  /** It must not go to a worker that has taken a later item. A retry has already lost its position. */
  ordered: boolean

  constructor(item: WaitingItem, owner: BacklogOwner<WaitingItem>) {
    this.item = item
    this.owner = owner
    this.ticket = item.ticket
    this.ordered = item.template.ordering === 'causal' && item.attempts === 1 && !isPinned(item.wanted)
  }

  get gone(): boolean {
    return this.item.gone
  }
}

const UNUSED = new MeshError('ERR_ABORTED', 'The reservation is no longer needed.')
const reservationTemplate = addressedTo(RESERVATION_INSTANCE)

/** The backlog of one sender in a flow, and its reservations. It exists while the backlog is not empty. */
class PoolBacklog {
  readonly agent: string
  readonly urgency: number
  readonly #rivals: ReadonlySet<PoolBacklog>
  readonly #template: Template
  readonly #components: PoolBacklogsComponents
  readonly #mark: (target: Target) => OrderMark
  readonly #onClose: () => void
  readonly #backlog = new Backlog<Entry>()
  readonly #reservations = new Map<Target, ReservationCall>()
  /** Workers that refused a reservation since the last review. */
  readonly #refusals = new Map<Target, MeshError>()
  #timer: Timer
  /** Runs until the oldest item may go to a farther worker. */
  #spill: { timer: Timer; at: number } | undefined
  #scheduled = false
  #membersChanged = true
  #closed = false
  #reported = false
  readonly #openedAt: number
  /** The route of the items without constraints and setbacks. It is valid for one pass over the backlog. */
  #commonRoute: RouteConstraints | undefined
  /** No worker takes an item that has to be held, so the next review hands it back. Valid for one pass. */
  #isFailing: ((party: Party) => boolean) | undefined

  constructor(
    template: Template,
    components: PoolBacklogsComponents,
    mark: (target: Target) => OrderMark,
    onClose: () => void,
    rivals: ReadonlySet<PoolBacklog>
  ) {
    this.urgency = urgencyRankOf(template)
    this.#rivals = rivals
    this.agent = template.name
    this.#template = template
    this.#components = components
    this.#mark = mark
    this.#onClose = onClose
    this.#openedAt = components.clock.monotonic()
    void components.resolver.widen(template.name)
    this.#timer = components.clock.after(REVIEW_MS, () => this.#review())
  }

  get size(): number {
    return this.#backlog.count()
  }

  add(entry: Entry): void {
    this.#backlog.add(entry)
    this.schedule()
  }

  changed(peer: string): void {
    // A reservation covers only the instances that its node had when it arrived.
    for (const target of this.#reservations.keys()) if (target.locality.peer === peer) this.cancelReservation(target)
    this.#membersChanged = true
    this.schedule()
  }

  /** Updates the reservations once the current batch of returns has been read. */
  schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    queueMicrotask(() => {
      this.#scheduled = false
      if (!this.#closed) this.#update()
    })
  }

  cancelReservation(target: Target): void {
    const call = this.#reservations.get(target)
    this.#reservations.delete(target)
    call?.cancel(UNUSED)
  }

  stop(error: MeshError): void {
    this.#close()
    for (const { item, owner } of this.#backlog.take(Infinity, () => true)) owner.fail(item, error)
  }

  #close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#timer.cancel()
    this.#spill?.timer.cancel()
    this.#onClose()
    for (const target of this.#reservations.keys()) this.cancelReservation(target)
  }

  /** The workers that may be called now, nearest first. */
  #targets(): Target[] {
    const { router, clock } = this.#components
    const now = clock.monotonic()
    const all = [...(router.group(this.agent)?.targets.values() ?? [])]
    return all.filter((target) => admits(target, now, undefined)).sort((a, b) => distanceOf(a) - distanceOf(b))
  }

  #update(): void {
    const targets = this.#targets()
    this.#beginPass()
    if (this.#membersChanged) this.#releaseStranded(targets, undefined)
    this.#membersChanged = false
    let budget = this.#backlog.length + SPARE_RESERVATIONS
    for (const target of targets) {
      if (this.#isOutranked(target)) continue
      if (!isPushOnly(target)) budget -= Number(budget > 0 && this.#reserve(target, targets))
      else if (!this.#staysNearer(target, targets, 0)) this.#push(target, targets)
    }
    if (this.#backlog.first() === undefined) this.#close()
  }

  #review(): void {
    this.#timer = this.#components.clock.after(REVIEW_MS, () => this.#review())
    const willing = this.#targets().filter((target) => !this.#refusals.has(target))
    const hung = this.#refusals.values().find(({ code }) => code === 'ERR_OVERLOADED')
    this.#refusals.clear()
    this.#beginPass()
    this.#releaseStranded(willing, hung)
    void this.#components.resolver.widen(this.agent)
    this.#report()
    this.schedule()
  }

  #report(): void {
    const { clock, emit } = this.#components
    const oldest = this.#backlog.first()?.item
    if (this.#reported || oldest === undefined) return
    this.#reported = clock.monotonic() - Math.max(oldest.since, this.#openedAt) >= REPORT_AFTER_MS
    if (this.#reported) emit(jobsWaiting(this.#template, 'busy', this.size))
  }

  #beginPass(): void {
    const { router, clock } = this.#components
    const now = clock.monotonic()
    this.#commonRoute = router.narrow(this.#template, now, undefined)
    const outliers = router.outliersOf(this.#template)
    this.#isFailing = outliers?.hasFailures ? (party) => outliers.isFailing(now, party) : undefined
  }

  #memberFor(target: Target, item: WaitingItem): Member | undefined {
    const { router, clock } = this.#components
    const isCommon = item.wanted === undefined && !hasFailed(item)
    return memberFor(target, isCommon ? this.#commonRoute : routeOf(router, item, clock.monotonic()))
  }

  /** Hands the items that none of `targets` can take back to ordinary routing, which retries or reports them. */
  #releaseStranded(targets: readonly Target[], error: MeshError | undefined): void {
    const hasWorker = (entry: Entry): boolean => targets.some((target) => this.#mayTake(target, entry))
    const keepsOrder =
      this.#template.ordering === 'causal' &&
      !isReplicated(this.#template) &&
      this.#components.resolver.absent.isCutOff(this.agent)
    const stranded = this.#backlog.take(Infinity, (entry) => {
      if ((keepsOrder && entry.ordered) || hasWorker(entry)) return false
      // The worker that returned it is gone. As after a crash, it runs out of order.
      entry.ordered = false
      return !hasWorker(entry)
    })
    for (const { item, owner } of stranded) {
      if (error === undefined) owner.dispatch(item, undefined)
      else owner.fail(item, error)
    }
  }

  #mayTake(target: Target, entry: Entry): boolean {
    if (this.#isFailing?.(entry.item) && entry.item.mayBeHeld) return false
    if (entry.ordered && !this.#mark(target).admits(entry.ticket)) return false
    return this.#memberFor(target, entry.item) !== undefined
  }

  /**
   * Whether a more urgent item waits that the worker may take. An offer uses up a reservation, so a worker with several
   * free slots would give the others to this backlog before the urgent one has reserved again.
   */
  #isOutranked(target: Target): boolean {
    return (
      this.#rivals.size > 1 &&
      this.#rivals.values().some((rival) => rival.urgency > this.urgency && rival.#wants(target))
    )
  }

  #wants(target: Target): boolean {
    return !this.#refusals.has(target) && this.#backlog.find((entry) => this.#mayTake(target, entry)) !== undefined
  }

  #throttle(target: Target): Throttle {
    const flow = target.group.flows.of(limitTypeOf(this.#template))
    return flowAt(target, flow, this.#components.router.settings).throttle
  }

  /** Keeps a worker that makes no offers as busy as the busiest worker that does. */
  #push(target: Target, targets: readonly Target[]): void {
    const inFlight = (at: Target): number => this.#throttle(at).inFlight
    const offering = targets.filter((other) => !isPushOnly(other))
    const limit = offering.length === 0 ? MAX_SLOTS : Math.max(1, ...offering.map(inFlight))
    this.#send(target, limit - inFlight(target))
  }

  /**
   * Whether the worker's oldest item should still wait for a nearer worker in `lead` ms from now. If so, this schedules
   * an update for the end of that wait.
   */
  #staysNearer(target: Target, targets: readonly Target[], lead: number): boolean {
    const delayFor = (near: Target): number => spillDelay(Math.max(LAN_MS, distanceOf(near)), distanceOf(target))
    if (targets.length === 0 || delayFor(targets[0]!) === 0) return false
    const oldest = this.#backlog.find((entry) => this.#mayTake(target, entry))
    const near = oldest && targets.find((other) => !this.#refusals.has(other) && this.#mayTake(other, oldest))
    if (oldest === undefined || near === undefined) return false
    const { clock } = this.#components
    const at = oldest.item.since + delayFor(near) - lead
    if (at <= clock.monotonic()) return false
    if (this.#spill !== undefined && this.#spill.at <= at) return true
    this.#spill?.timer.cancel()
    const timer = clock.after(Math.ceil(at - clock.monotonic()), () => {
      this.#spill = undefined
      this.schedule()
    })
    this.#spill = { timer, at }
    return true
  }

  #reserve(target: Target, targets: readonly Target[]): boolean {
    if (this.#reservations.has(target) || this.#refusals.has(target) || this.#mark(target).returning) return false
    const oldest = this.#backlog.find((entry) => this.#mayTake(target, entry))
    // The offer takes a round trip, during which the item waits anyway.
    if (oldest === undefined || this.#staysNearer(target, targets, target.locality.rtt ?? 0)) return false
    void this.#awaitOffer(target, oldest.item)
    return true
  }

  async #awaitOffer(target: Target, { template, since }: WaitingItem): Promise<void> {
    const { clock, reserve } = this.#components
    const items = Math.min(MAX_SLOTS, this.#backlog.length)
    let call: ReservationCall | undefined
    try {
      call = reserve(target.locality.peer, reservationTemplate(template), {
        jobs: items,
        age: clock.monotonic() - since
      })
      this.#reservations.set(target, call)
      const offer = await call.reader!.next()
      if (this.#reservations.get(target) !== call) return
      const slots = parseSlots(offer.value?.data)
      this.#reservations.delete(target)
      const throttle = this.#throttle(target)
      const { inFlight } = throttle
      const isDeclined = this.#isOutranked(target) || this.#staysNearer(target, this.#targets(), 0)
      const used = isDeclined ? 0 : this.#send(target, slots)
      throttle.allow(inFlight + used)
      if (used < slots) call.cancel(UNUSED)
    } catch (error) {
      if (this.#reservations.get(target) !== call) return
      this.cancelReservation(target)
      this.#refused(target, error as MeshError)
    }
    this.schedule()
  }

  #refused(target: Target, error: MeshError): void {
    // The rules forbid the oldest item. Sending it gives its caller the error.
    if (error.code === 'ERR_FORBIDDEN' || error.code === 'ERR_UNTRUSTED') this.#send(target, 1)
    else {
      const { router, clock } = this.#components
      const flow = target.group.flows.of(this.#template.operation.type)
      if (error.code === 'ERR_OVERLOADED') flowAt(target, flow, router.settings).hungUntil = clock.monotonic() + HUNG_MS
      this.#refusals.set(target, error)
      const absent = error.code === 'ERR_STOPPED' ? new MeshError('ERR_NO_RESPONDERS', error.message) : error
      for (const member of [...target.members]) this.#components.resolver.failed(member, absent)
    }
  }

  /** Sends the oldest items that the worker may take. Returns how many of them use up an offered slot. */
  #send(target: Target, limit: number): number {
    let movable = 0
    this.#beginPass()
    const mayTake = (entry: Entry): boolean => this.#mayTake(target, entry)
    // Only different items show whether the pool is failing, so retries wait until new items have decided that.
    const first = this.#components.router.outliersOf(this.#template)?.hasStreak
      ? this.#backlog.take(limit, (entry) => !hasFailed(entry.item) && mayTake(entry))
      : []
    for (const { item, owner } of first.concat(this.#backlog.take(limit - first.length, mayTake))) {
      if (!isPinned(item.wanted)) movable++
      owner.dispatch(item, this.#memberFor(target, item))
    }
    return movable
  }
}

/** A host that is not a node takes no reservations. */
function isPushOnly({ locality }: Target): boolean {
  return locality.foreign === true
}

/** An unmeasured worker may be near. */
function distanceOf({ locality }: Target): number {
  return locality.distance ?? LAN_MS
}

function memberFor(target: Target, constraints: RouteConstraints | undefined): Member | undefined {
  if (constraints?.key !== undefined && constraints.peer === undefined && constraints.instance === undefined) {
    const owner = target.group.owner(constraints.key)
    return owner?.target === target && allows(owner, constraints) ? owner : undefined
  }
  return target.members.find(
    (member) => (member.listed || constraints?.peer !== undefined) && allows(member, constraints)
  )
}
