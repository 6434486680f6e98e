/** Decides which of the steps that wait for resources goes next. Its state is in the leader's memory. */

import { EACH_TENANT } from '../../../protocols/replicated-jobs/constants.ts'
import type { Estimate, Selector } from '../../../protocols/replicated-jobs/messages.ts'
import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { FairQueue, Lane } from '../../base/core/flow/fair-queue.ts'
import type { JobTable } from './job-table.ts'
import { type Need, roomAt, type Subject, selectorOf } from './limit-table.ts'
import { sum } from './rate-window.ts'
import { reservedBy } from './spending/amounts.ts'
import type { Hold } from './spending/hold-table.ts'

/** How long room is kept for an invited step. Its job may need a worker, a slot and a replay first. */
const INVITATION_MS = 5_000
/** How often a tenant that is at its own limit or held is looked at, because a refund or a probe may have freed it. */
const RECHECK_MS = 500

export interface QuotaQueueComponents {
  readonly table: JobTable
  ownerOf(row: number): string
  /** False if a pause or a lack of workers keeps the job from coming back to its step. */
  mayRun(row: number): boolean
  /** The step should ask again. */
  invited(row: number, key: string): void
}

/** One waiting step. `at` is its order in its lane, and after its invitation the time at which that lapses. */
export interface Ask extends Due {
  readonly row: number
  readonly key: string
  readonly estimate: Estimate
  readonly subject: Subject
  /** Set while it waits for its invitation. */
  lane: AskLane | undefined
  /** Its job has come back too late for an invitation, and so must not be parked again. */
  isOverdue: boolean
  /** The room that is kept for it, by the key of each bound, and of each hold whose probe it is. */
  kept: (readonly [key: string, amount: number])[]
}

class AskLane extends Lane {
  readonly group: Group
  /** The oldest job goes first, or the jobs with several steps would all finish at the end. */
  readonly asks = new DeadlineHeap<Ask>()
  /** In the heap while the tenant is at its own limit, or held. */
  readonly recheck: Due & { lane: AskLane } = { at: 0, slot: -1, lane: this }

  constructor(group: Group, owner: string, tenant: string) {
    super(owner, tenant)
    this.group = group
  }
}

/** The steps of one flow that use the same resources and provider. The groups of one priority take turns, and so do the tenants of each. */
interface Group {
  readonly key: string
  readonly rank: number
  readonly lanes: FairQueue<AskLane>
  servedAt: number
}

/**
 * A step is *invited* when its turn has come and its resources have room. It then asks again, and the table spends its
 * estimate. A lapsed invitation keeps no room but stays valid, so a job that comes back late does not queue again. Times
 * are ms since 1970.
 *
 * Invariant: no step overtakes one that waits for the same shared limit, so a large estimate cannot starve.
 */
export class QuotaQueue {
  readonly #components: QuotaQueueComponents
  /** By row and step. */
  readonly #asks = new Map<number, Map<string, Ask>>()
  readonly #groups = new Map<string, Group>()
  readonly #kept = new Map<string, number>()
  readonly #invitations = new DeadlineHeap<Ask>()
  readonly #rechecks = new DeadlineHeap<AskLane['recheck']>()
  #served = 0

  constructor(components: QuotaQueueComponents) {
    this.#components = components
  }

  has(row: number): boolean {
    return this.#asks.size > 0 && this.#asks.has(row)
  }

  /** Whether a parked job can count on an invitation to come, and is not missing one. */
  mayStayParked(row: number): boolean {
    const asks = this.#asksOf(row)
    return asks.some(({ lane }) => lane !== undefined) && asks.every(({ lane, slot }) => lane !== undefined || slot < 0)
  }

  isOverdue(row: number, key: string): boolean {
    return this.#asks.get(row)?.get(key)?.isOverdue === true
  }

  *waiting(): Generator<Ask> {
    for (const asks of this.#asks.values()) yield* asks.values()
  }

  /** Queues the step unless it is known. Returns whether it is invited. */
  ask(row: number, estimate: Estimate, now: number): boolean {
    const { key } = estimate
    const asks = this.#asks.get(row) ?? new Map<string, Ask>()
    let ask = asks.get(key)
    if (ask !== undefined && shapeOf(ask.estimate) !== shapeOf(estimate)) {
      this.delete(row, key)
      return this.ask(row, estimate, now)
    }
    if (ask === undefined) {
      const subject = this.#components.table.subjectOf(row)
      this.#asks.set(
        row,
        asks.set(
          key,
          (ask = { row, key, estimate, subject, lane: undefined, isOverdue: false, kept: [], at: 0, slot: -1 })
        )
      )
      this.#enqueue(ask, false)
    }
    this.review(now, ask)
    return ask.lane === undefined
  }

  /** The table had no room after all. The step is the next of its tenant. */
  putBack(row: number, key: string): void {
    const ask = this.#asks.get(row)?.get(key)
    if (ask === undefined || ask.lane !== undefined) return
    this.#lapse(ask)
    this.#enqueue(ask, true)
  }

  /** Without a `key`, it deletes all steps of the job. */
  delete(row: number, key?: string): void {
    const asks = this.#asks.get(row)
    for (const ask of key === undefined ? this.#asksOf(row) : [asks?.get(key)]) {
      if (ask === undefined) continue
      this.#dequeue(ask)
      this.#lapse(ask)
      asks!.delete(ask.key)
    }
    if (asks?.size === 0) this.#asks.delete(row)
  }

  /** Invites the steps that have room now. `asking` need not be told. */
  review(now: number, asking?: Ask): void {
    for (let ask = this.#invitations.take(now); ask !== undefined; ask = this.#invitations.take(now)) {
      ask.isOverdue = ask.kept.length > 0
      this.#lapse(ask)
    }
    for (let due = this.#rechecks.take(now); due !== undefined; due = this.#rechecks.take(now)) this.#activate(due.lane)
    const blocked = new Set<string>()
    const all = [...this.#groups.values()].sort((a, b) => a.rank - b.rank || a.servedAt - b.servedAt)
    for (let groups of Map.groupBy(all, ({ rank }) => rank).values())
      while (groups.length > 0) groups = groups.filter((group) => this.#inviteNext(group, blocked, now, asking))
  }

  /** Returns false if the group has to wait. It then adds the shared bound for which it waits to `blocked`. */
  #inviteNext(group: Group, blocked: Set<string>, now: number, asking: Ask | undefined): boolean {
    const { lanes } = group
    for (let lane = lanes.first; lane !== undefined; lane = lanes.first) {
      const ask = lane.asks.first!
      const holds = this.#holdsOn(ask, now)
      const closed = holds.filter(({ key, probeAt }) => probeAt > now || this.#kept.has(key))
      if (closed.some(({ tenant }) => tenant === EACH_TENANT)) return false
      // An estimate above a rate that was lowered is invited, so that it gets its error.
      const needs = this.#needsOf(ask).filter(({ bound, room }) => roomAt(bound, room) < Number.POSITIVE_INFINITY)
      const full = needs.filter((need) => !this.#fits(need, now)).map(({ bound }) => bound)
      const mayRun = this.#components.mayRun(ask.row)
      // A job that cannot run is woken all the same, so that an autoscaler sees it. No room is kept for it.
      const isWoken = !mayRun && this.#components.table.flowOf(ask.row).queue.size === 0
      if (!mayRun || closed.length > 0 || full.some(({ tenant }) => tenant !== '')) {
        lanes.deactivate(lane)
        lane.recheck.at = Math.min(now + RECHECK_MS, ...closed.map(({ until }) => until))
        this.#rechecks.add(lane.recheck)
        if (isWoken) this.#components.invited(ask.row, ask.key)
        continue
      }
      for (const { key } of full) blocked.add(key)
      if (needs.some(({ bound }) => blocked.has(bound.key))) return false
      lanes.charge(
        lane,
        reservedBy(ask.estimate).reduce((cost, [, amount]) => cost + amount, 0)
      )
      group.servedAt = ++this.#served
      this.#dequeue(ask)
      ask.kept = needs.map(({ bound, amount }) => [bound.key, amount])
      for (const { key } of holds) ask.kept.push([key, 1])
      for (const [key, amount] of ask.kept) this.#kept.set(key, sum(this.#kept.get(key) ?? 0, amount))
      ask.at = now + INVITATION_MS
      this.#invitations.add(ask)
      if (ask !== asking) this.#components.invited(ask.row, ask.key)
      return true
    }
    return false
  }

  limitOf(row: number, now: number): Selector | undefined {
    const ask = this.#asksOf(row).find(({ lane }) => lane !== undefined)
    if (ask === undefined) return undefined
    const resource = this.#holdsOn(ask, now)[0]?.resource
    const needs = this.#needsOf(ask)
    const { bound } = needs.find((need) => !this.#fits(need, now)) ?? needs.at(-1) ?? {}
    return resource === undefined ? bound && selectorOf(bound.rate!) : { resource }
  }

  #holdsOn({ subject, estimate }: Ask, now: number): Hold[] {
    return this.#components.table.limits.holds.on(subject, estimate, now)
  }

  #needsOf({ subject, estimate }: Ask): Need[] {
    return this.#components.table.limits.needsOf(subject, estimate)
  }

  #fits({ bound, room }: Need, now: number): boolean {
    return roomAt(bound, sum(room, this.#kept.get(bound.key) ?? 0)) <= now
  }

  #asksOf(row: number): Ask[] {
    return [...(this.#asks.get(row)?.values() ?? [])]
  }

  #enqueue(ask: Ask, isFirst: boolean): void {
    const { tenant } = ask.subject
    const { name, rank } = this.#components.table.flowOf(ask.row)
    const key = JSON.stringify([name, ask.estimate.provider, reservedBy(ask.estimate).map(([resource]) => resource)])
    const group = this.#groups.get(key) ?? { key, rank, lanes: new FairQueue<AskLane>(), servedAt: this.#served }
    const owner = this.#components.ownerOf(ask.row)
    const lane = (ask.lane = group.lanes.get(owner, tenant) ?? group.lanes.add(new AskLane(group, owner, tenant)))
    this.#groups.set(key, group)
    ask.at = isFirst ? 0 : this.#components.table.rows.sequence[ask.row]!
    lane.asks.add(ask)
    if (lane.recheck.slot < 0) this.#activate(lane)
  }

  #activate(lane: AskLane): void {
    const { subject } = lane.asks.first!
    lane.group.lanes.activate(lane, this.#components.table.limits.weightOf(subject))
  }

  #dequeue(ask: Ask): void {
    const { lane } = ask
    ask.lane = undefined
    lane?.asks.remove(ask)
    if (lane === undefined || lane.asks.size > 0) return
    this.#rechecks.remove(lane.recheck)
    lane.group.lanes.delete(lane)
    if (lane.group.lanes.size === 0) this.#groups.delete(lane.group.key)
  }

  #lapse(ask: Ask): void {
    this.#invitations.remove(ask)
    for (const [key, amount] of ask.kept.splice(0)) {
      const left = sum(this.#kept.get(key) ?? 0, -amount)
      if (left > 0) this.#kept.set(key, left)
      else this.#kept.delete(key)
    }
    // Fractions may leave a remainder.
    if (this.#invitations.size === 0) this.#kept.clear()
  }
}

/** The amount of a guess may change with every report, which must not cost its step the turn. */
function shapeOf({ uses, guesses = [], provider }: Estimate): string {
  return JSON.stringify([uses, provider, guesses.map(([resource]) => resource)])
}
