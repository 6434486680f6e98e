/** Decides which queued job is sent next, and when. Its state is in the leader's memory. */

import type { Limit } from '../../../protocols/replicated-jobs/messages.ts'
import { FairQueue, Lane } from '../../base/core/flow/fair-queue.ts'
import type { Flow, JobTable } from './job-table.ts'
import { type Bound, boundsIn, type Scope, weightIn } from './limit-table.ts'
import { Places } from './places.ts'
import { NONE, RowList } from './rows.ts'

/** Stored as a row's `previous` link while the job is taken, and so is in no list of its lane. */
const TAKEN = -2
/** Added to the order of a job that resumes, which makes it negative. */
const RESUMES = -(2 ** 52)

/** The urgent jobs that one search passes over because a limit has no room for them. */
const MAX_PASSED = 16
/** The held jobs of one flow, which its lanes share. Each lane may have one. */
const MAX_HELD = 1_024

/**
 * Why a job is loaded although its flow's window is full. A worker has `kept` its handler, for which the jobs in the
 * window may be waiting. Or it is `early`: a notification or a deadline has come before its retry.
 */
export type Urgency = 'kept' | 'early' | 'keptEarly'

export interface SchedulerComponents {
  readonly table: JobTable
  /** Whether access rules are in force, so that the owners in the table are authenticated names. */
  hasRules(): boolean
  /** Whether a worker that has not reported may hold jobs of the agent. */
  awaits(agent: string): boolean
  /** The flow may have a job to send now. */
  unblocked(queue: FlowQueue): void
  /** The run that has asked for a place has one now. */
  placed(row: number): void
}

class JobLane extends Lane {
  readonly queue: FlowQueue
  /** The rows that are not taken, in the order of the flow's queue. */
  readonly rows = new RowList()
  /** The same for the jobs that resume after a wait or are being undone. They go first, and no rate applies to them. */
  readonly resuming = new RowList()
  /** The number of all its rows. */
  size = 0
  /** Its taken jobs that are held because their party is failing. */
  held = 0

  constructor(queue: FlowQueue, owner: string, tenant: string) {
    super(owner, tenant)
    this.queue = queue
  }
}

/** The queued jobs of one flow. */
export class FlowQueue {
  readonly flow: Flow
  readonly lanes: FairQueue<JobLane> = new FairQueue()
  /** The active lanes with a job that resumes. */
  readonly resuming: Set<JobLane> = new Set()
  /** The lanes that have enough held jobs for a choice of probes. They supply no more. */
  readonly blocked: Set<JobLane> = new Set()
  /** The urgent jobs that are not taken. They are in their lanes too. */
  urgent: Map<Urgency, Set<number>> | undefined
  /** The scopes with limits for its jobs. */
  scopes: readonly Scope[]
  taken = 0
  /** Flows that share a limit take turns in this order. */
  servedAt = 0

  constructor(flow: Flow, scopes: readonly Scope[]) {
    this.flow = flow
    this.scopes = scopes
  }

  /** Whether several tenants, a limit or a resuming job may make the flow depart from FIFO order. */
  get isContended(): boolean {
    return this.lanes.size > 1 || this.scopes.length > 0 || this.resuming.size > 0
  }
}

/**
 * Weighted fair queue of jobs. A *flow* is the jobs of one agent, type and priority, and has a *lane* for each tenant.
 * A queued job is either in its lane, or *taken*: loaded, held by a worker or skipped.
 *
 * Invariants:
 * - Only a taken job has a place (see `Places`), and a job loses its place at the latest when it leaves the flow's
 *   queue.
 * - A lane with rows is active, unless it waits for a limit of its tenant, or is blocked.
 */
export class Scheduler {
  readonly places: Places<JobLane | FlowQueue>
  readonly queues: Map<Flow, FlowQueue> = new Map()
  readonly #components: SchedulerComponents
  readonly #lanes: (JobLane | undefined)[] = []
  /** By row. `order` rises along the flow's queue. */
  #links = { previous: new Int32Array(0), next: new Int32Array(0), order: new Float64Array(0) }
  readonly #urgencies = new Map<number, Urgency>()
  #lastPutBack = NONE
  #added = 0
  #served = 0

  constructor(components: SchedulerComponents) {
    this.#components = components
    this.places = new Places({
      boundsOf: (row) => this.boundsOf(row),
      placed: components.placed,
      unblocked: (waiter) => {
        if (waiter instanceof JobLane) this.#activate(waiter)
        components.unblocked(waiter instanceof JobLane ? waiter.queue : waiter)
      }
    })
  }

  /** Returns the job to send next, or `NONE` if all have to wait. The caller then takes it. `now` is in ms since 1970. */
  next(queue: FlowQueue, now: number): number {
    const { table, awaits } = this.#components
    const { flow, lanes, scopes } = queue
    if (table.pauses.size > 0 && table.pauses.covers(flow)) return NONE
    for (let onlyResuming = false; ; ) {
      const lane = onlyResuming ? queue.resuming.values().next().value : lanes.first
      if (lane === undefined) return NONE
      const row = lane.resuming.size > 0 ? lane.resuming.head : lane.rows.head
      const bounds = boundsIn(scopes, lane.tenant)
      if (bounds.length === 0) return row
      if (awaits(flow.agent)) return NONE
      const full = this.places.refusal(bounds, now, !this.#resumes(row))
      if (full === undefined) return row
      this.places.wait(full, full.tenant === '' ? queue : lane, now)
      if (full.tenant !== '') this.#deactivate(lane)
      else if (this.places.isFull(full)) return NONE
      else onlyResuming = true
    }
  }

  /** Like `next`, among the jobs with this urgency. */
  nextUrgent(queue: FlowQueue, urgency: Urgency, now: number): number {
    const { table, awaits } = this.#components
    const rows = queue.urgent!.get(urgency)!
    if (table.pauses.covers(queue.flow) || (queue.scopes.length > 0 && awaits(queue.flow.agent))) return NONE
    for (const row of rows.values().take(Math.min(rows.size, MAX_PASSED))) {
      if (this.#refusal(row, now) === undefined) return row
      rows.delete(row)
      rows.add(row)
    }
    return NONE
  }

  /** Like `next`, for the newest job of the blocked lanes in turn. A bad batch then cannot hold up the jobs behind it. */
  nextProbe(queue: FlowQueue, now: number): number {
    const { table, awaits } = this.#components
    const { blocked } = queue
    if (table.pauses.covers(queue.flow) || (queue.scopes.length > 0 && awaits(queue.flow.agent))) return NONE
    for (const lane of blocked.values().take(Math.min(blocked.size, MAX_PASSED))) {
      const rows = lane.resuming.size > 0 ? lane.resuming : lane.rows
      blocked.delete(lane)
      blocked.add(lane)
      if (rows.size > 0 && lane.held < 2 * maxHeld(queue) && this.#refusal(rows.tail, now) === undefined)
        return rows.tail
    }
    return NONE
  }

  /** A taken job begins or ceases to be held. */
  countHeld(row: number, change: 1 | -1): void {
    const lane = this.#lanes[row]!
    const { queue } = lane
    lane.held += change
    if (lane.held >= maxHeld(queue)) {
      queue.blocked.add(lane)
      this.#deactivate(lane)
    } else if (queue.blocked.delete(lane)) {
      this.#activate(lane)
      this.#components.unblocked(queue)
    }
  }

  /** Sets the urgency of a queued job, until it leaves the queue. */
  hasten(row: number, urgency: Urgency | undefined): void {
    const queue = this.#lanes[row]?.queue
    if (queue === undefined) return
    this.#urgentWith(row)?.delete(row)
    if (urgency === undefined) this.#urgencies.delete(row)
    else this.#urgencies.set(row, urgency)
    if (urgency === undefined || this.isTaken(row)) return
    this.#urgentWith(row)!.add(row)
    this.#components.unblocked(queue)
  }

  #urgentWith(row: number): Set<number> | undefined {
    const urgency = this.#urgencies.size === 0 ? undefined : this.#urgencies.get(row)
    if (urgency === undefined) return undefined
    const urgent = (this.#lanes[row]!.queue.urgent ??= new Map())
    if (!urgent.has(urgency)) urgent.set(urgency, new Set())
    return urgent.get(urgency)
  }

  /** Takes the job that `next` has returned, and gives it a place. */
  take(row: number): void {
    const lane = this.#lanes[row]!
    if (!lane.queue.blocked.has(lane)) lane.queue.lanes.charge(lane, 1)
    lane.queue.servedAt = ++this.#served
    this.skip(row)
    if (lane.queue.resuming.delete(lane)) lane.queue.resuming.add(lane)
    if (lane.queue.scopes.length > 0) this.places.hold(row, true, !this.#resumes(row))
  }

  /** Takes a job out of turn, without a place. */
  skip(row: number): void {
    const lane = this.#lanes[row]
    if (lane === undefined || this.isTaken(row)) return
    this.#listOf(lane, row).remove(this.#links, row)
    this.#links.previous[row] = TAKEN
    this.#urgentWith(row)?.delete(row)
    lane.queue.taken++
    if (lane.resuming.size === 0) lane.queue.resuming.delete(lane)
    if (lane.rows.size + lane.resuming.size === 0) this.#deactivate(lane)
  }

  isTaken(row: number): boolean {
    return this.#lanes[row] !== undefined && this.#links.previous[row] === TAKEN
  }

  /**
   * Whether a taken job may start now. If so, it has a place. A job that is sent again keeps the one that it has,
   * because only its link may have failed.
   */
  admit(row: number, now: number): boolean {
    const { table, awaits } = this.#components
    if (table.isPaused(row)) return false
    const bounds = this.boundsOf(row)
    if (bounds.length === 0 || this.places.mayStart(row)) return true
    if (awaits(table.flowOf(row).agent) || this.#refusal(row, now) !== undefined) return false
    this.places.release(row)
    this.places.hold(row, true, !this.#resumes(row))
    return true
  }

  /** Returns a taken job to its position in its lane. */
  putBack(row: number): void {
    if (!this.isTaken(row)) return
    const lane = this.#lanes[row]!
    this.places.release(row)
    lane.queue.taken--
    lane.queue.lanes.refund(lane, 1)
    this.#insert(lane, row)
    this.#lastPutBack = row
    this.#urgentWith(row)?.add(row)
    this.#components.unblocked(lane.queue)
  }

  /** The row has entered its flow's queue. A job that resumes goes ahead only under a limit, or if it `hasQuota`. */
  add(flow: Flow, row: number, resumes = false, hasQuota = false): FlowQueue {
    const { table } = this.#components
    let queue = this.queues.get(flow)
    if (queue === undefined) this.queues.set(flow, (queue = new FlowQueue(flow, this.#scopesOf(flow))))
    const tenant = table.tenantOf(row)
    const owner = this.ownerOf(row)
    const lane = queue.lanes.get(owner, tenant) ?? queue.lanes.add(new JobLane(queue, owner, tenant))
    if (row >= this.#links.order.length) this.#grow(table.rows.status.length)
    this.#lanes[row] = lane
    this.#links.order[row] = ++this.#added + (hasQuota || (resumes && queue.scopes.length > 0) ? RESUMES : 0)
    lane.size++
    this.#insert(lane, row)
    return queue
  }

  /** The row is about to leave its flow's queue. */
  remove(row: number): void {
    const lane = this.#lanes[row]!
    const { queue } = lane
    this.skip(row)
    this.places.release(row)
    this.#lanes[row] = undefined
    if (this.#urgencies.size > 0) this.#urgencies.delete(row)
    queue.taken--
    if (--lane.size > 0) return
    queue.lanes.delete(lane)
    if (queue.lanes.size === 0) this.queues.delete(queue.flow)
  }

  /** A limit has changed. All places are free, so the caller must admit or hold each taken job again. */
  reset(): void {
    this.places.clear()
    for (const queue of this.queues.values()) {
      queue.scopes = this.#scopesOf(queue.flow)
      for (const lane of queue.lanes.lanes()) {
        this.#deactivate(lane)
        this.#activate(lane)
      }
    }
  }

  /** An upper bound on the job's position in its flow's queue, counted from 1. `Flow.reach` must cover it. */
  reachOf(row: number): number {
    const { queue, rows } = this.#lanes[row]!
    const isOldest = queue.lanes.size === 1 && rows.head === row
    return isOldest ? queue.taken + 1 : queue.flow.queue.size
  }

  boundsOf(row: number): readonly Bound[] {
    const lane = this.#lanes[row]
    return lane === undefined ? [] : boundsIn(lane.queue.scopes, lane.tenant)
  }

  /** Whether a concurrency limit applies to a queued job. */
  isLimited(row: number): boolean {
    return this.boundsOf(row).some(({ concurrency }) => concurrency !== undefined)
  }

  /** Whether a job of another agent or type waits for a limit under which this one has a place. */
  blocksOthers(row: number): boolean {
    const { agent, type } = this.#components.table.flowOf(row)
    return this.places.waitersFor(row).some((waiter) => {
      const { flow } = waiter instanceof JobLane ? waiter.queue : waiter
      return flow.queue.size > 0 && (flow.agent !== agent || flow.type !== type)
    })
  }

  /** The limit that keeps a queued job from starting or going on. */
  limitOf(row: number, now: number): Limit | undefined {
    const full = this.places.has(row) ? undefined : this.#refusal(row, now)
    return full && (this.places.isFull(full) ? full.concurrency : full.rate)
  }

  /**
   * The owner whose share the job's tenant is part of. A child counts for the owner of its root. Without rules, an owner
   * is only a process, and the jobs without a tenant always share one lane.
   */
  ownerOf(row: number): string {
    const { table, hasRules } = this.#components
    if (table.rows.tenant[row] === 0 || !hasRules()) return ''
    let root = row
    while (table.family.parentOf(root) !== NONE) root = table.family.parentOf(root)
    return table.ownerOf(root)
  }

  #scopesOf(flow: Flow): readonly Scope[] {
    const { limits } = this.#components.table
    return limits.size === 0 ? [] : limits.scopesOf(flow)
  }

  /** A new job is at the tail. One that comes back is near the head, or if it was urgent near the last that came back. */
  #insert(lane: JobLane, row: number): void {
    const { previous, next, order } = this.#links
    const rows = this.#listOf(lane, row)
    let after = rows.size === 0 || order[rows.tail]! < order[row]! ? NONE : rows.head
    const last = this.#lastPutBack
    const isListed = after !== NONE && last !== row && this.#lanes[last] === lane && !this.isTaken(last)
    if (isListed && this.#listOf(lane, last) === rows && order[last]! - order[row]! < order[row]! - order[after]!)
      for (after = last; after !== rows.head && order[after]! > order[row]!; ) after = previous[after]!
    while (after !== NONE && order[after]! < order[row]!) after = next[after]!
    rows.insert(this.#links, row, after)
    this.#activate(lane)
  }

  #activate(lane: JobLane): void {
    const { queue, rows, resuming, tenant, slot } = lane
    if (queue.blocked.has(lane)) return
    if (resuming.size > 0) queue.resuming.add(lane)
    if (slot < 0 && rows.size + resuming.size > 0) queue.lanes.activate(lane, weightIn(queue.scopes, tenant))
  }

  #deactivate(lane: JobLane): void {
    lane.queue.resuming.delete(lane)
    lane.queue.lanes.deactivate(lane)
  }

  #resumes(row: number): boolean {
    return this.#links.order[row]! < 0
  }

  #listOf(lane: JobLane, row: number): RowList {
    return this.#resumes(row) ? lane.resuming : lane.rows
  }

  #refusal(row: number, now: number): Bound | undefined {
    return this.places.refusal(this.boundsOf(row), now, !this.#resumes(row), this.places.has(row))
  }

  #grow(size: number): void {
    const old = this.#links
    this.#links = { previous: new Int32Array(size), next: new Int32Array(size), order: new Float64Array(size) }
    for (const column of ['previous', 'next', 'order'] as const) this.#links[column].set(old[column])
    // An array with a large gap would become a dictionary.
    while (this.#lanes.length < size) this.#lanes.push(undefined)
  }
}

function maxHeld({ lanes }: FlowQueue): number {
  return Math.ceil(MAX_HELD / lanes.size)
}
