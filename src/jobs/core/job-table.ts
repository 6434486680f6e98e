/** The replicated state of all jobs. It holds no payloads, only references to the pages that do. */

import {
  Admission,
  COMMAND_VERSION,
  ID_BYTES,
  MAX_FLOWS,
  MAX_PROGRESS_BYTES,
  PAGE_OVERHEAD,
  PART_OVERHEAD,
  RECORD_OVERHEAD,
  UpdateResult
} from '../../../protocols/replicated-jobs/constants.ts'
import type {
  Command,
  ConfiguredLimits,
  SubmittedJob,
  Terms,
  Update,
  UpdateOf,
  WireState
} from '../../../protocols/replicated-jobs/messages.ts'
import { fitsShare, RESERVE, Shares } from '../../base/core/flow/fair-share.ts'
import { DueHeap } from './due-heap.ts'
import { Family } from './family.ts'
import { FinishedJobs } from './finished-jobs.ts'
import { fingerprint, fingerprintIn, IdIndex, keyFingerprint } from './id-index.ts'
import { Inbox } from './inbox.ts'
import { KeyRivals } from './key-rivals.ts'
import { LimitTable, type Subject } from './limit-table.ts'
import { Owners } from './owners.ts'
import { PauseTable } from './pause-table.ts'
import { Progress } from './progress.ts'
import { NONE, RowList, Rows, Status } from './rows.ts'
import { ScheduleTable } from './schedule-table.ts'
import { Spending } from './spending/spending.ts'
import { Steps } from './steps.ts'
import { UsageTable } from './usage-table.ts'

/** How many of a flow's oldest jobs a leader may send out without recording that. */
const DEFAULT_REACH = 2_048
/** The jobs that one command makes due or evicts, beyond those that it adds. It keeps each command short. */
const MAX_SWEEP = 8_192
const RECENT_JOBS = 65_536
/** In version 1, a full backlog leaves this much room for the progress of the jobs that run. */
const PROGRESS_HEADROOM = 1.25
/** A job at its limit drops many parts at once, so that a part costs the same as below the limit. */
const TRIMMED_BYTES = (7 / 8) * MAX_PROGRESS_BYTES
const PRIORITIES = ['critical', 'high', 'normal', 'low']
const NO_TERMS: Terms = {}
const NO_ROWS: readonly number[] = []
const NO_USAGE: Readonly<AgentUsage> = { flows: 0, backlog: 0, backlogBytes: 0, progressBytes: 0 }

/** The public state of each `Status`. */
export const STATE_OF: readonly WireState[] = [
  'waiting',
  'scheduled',
  'scheduled',
  'waiting',
  'waiting',
  'running',
  'succeeded',
  'failed',
  'cancelled'
]

/** The jobs of one agent, type and priority. */
export interface Flow {
  readonly index: number
  readonly name: string
  readonly agent: string
  readonly type: string
  /** Its priority, from 0 for the highest. */
  readonly rank: number
  readonly usage: AgentUsage
  /** The ready and running jobs, oldest first. Only the first `reach` can have been sent to a worker. */
  readonly queue: RowList
  reach: number
  /** The number of records by `Status`, and of all rows. */
  readonly counts: number[]
  size: number
}

/** What one agent takes of the shared limits. */
export interface AgentUsage {
  flows: number
  /** Its unfinished jobs, their size, and the part of that which is progress. */
  backlog: number
  backlogBytes: number
  progressBytes: number
}

/**
 * The flags of a job that has left its worker to wait. A snapshot of 0.4.0 lacks the last two, so they may only
 * inform the leader, and must never change what a command does.
 */
const Parked = { wakesOnNotification: 1, expires: 2, mayBeWoken: 4, noQuota: 8, isRetry: 16 } as const

/** Lets the leader follow the table. It must not change it. */
export interface TableObserver {
  /** A job `resumes` after a wait, or to be undone. */
  queued(flow: Flow, row: number, resumes: boolean): void
  /** The job with this id is not stored, because of the job in `row`. */
  skipped(id: string, row: number): void
  /** The row is about to leave its flow's queue. */
  leaving(flow: Flow, row: number): void
  changed(row: number): void
}

function partOverhead(item: number): number {
  return PART_OVERHEAD + (item === 0 ? PAGE_OVERHEAD : 0)
}

/**
 * Invariants:
 * - The state depends only on the commands. Row numbers and flow indexes are local, and never leave the replica.
 * - Of the due jobs with one key, only the oldest is queued or retrying.
 * - `pages` counts every reference from a row, a step, a notification or a part.
 * - Only finished jobs are evicted.
 * - The command that cancels a job also cancels its unfinished descendants. Neither they nor replaced jobs get an update.
 * - A job with steps to undo does not end when it fails or is cancelled. It is queued again, and keeps its key.
 * - A stored log is applied by the rules of its commands' version, exactly as the release that wrote it did. The first
 *   command of a leader has `COMMAND_VERSION`, so all replicas change to today's rules at one index.
 */
export class JobTable {
  readonly rows = new Rows()
  readonly ids = new IdIndex(this.rows)
  /** Is told the id of each new job, in the order of their sequence numbers. */
  prefixes: { add(id: string): void; delete(sequence: number): void } | undefined
  readonly due = new DueHeap(this.rows)
  readonly owners = new Owners()
  /** The number 0 stands for no tenant. */
  readonly tenants = new Owners()
  readonly limits = new LimitTable()
  readonly schedules = new ScheduleTable()
  readonly pauses = new PauseTable()
  readonly flows = new Map<string, Flow>()
  /** For each key that a job holds, the jobs that wait for it. */
  readonly keys = new Map<number, RowList | undefined>()
  readonly rivals: KeyRivals = new KeyRivals(this)
  readonly agents = new Map<string, AgentUsage>()
  finished: FinishedJobs = new FinishedJobs(this)
  readonly progress = new Map<number, Progress>()
  readonly steps = new Map<number, Steps>()
  readonly inboxes = new Map<number, Inbox>()
  /** The `Parked` flags of the retrying jobs that wait in a sleep or for a notification. */
  readonly parked = new Map<number, number>()
  /** For the jobs that are being undone, the status with which they will end. */
  readonly undoing = new Map<number, number>()
  /**
   * The steps and unread notifications of unfinished jobs, by agent. They are not part of the backlog, so a full one can
   * still drain.
   */
  readonly stepBytes = new Shares()
  readonly family = new Family()
  readonly usage = new UsageTable(this.family, this.rows)
  readonly spending: Spending = new Spending(this)
  readonly pages = new Map<number, number>()
  /** By agent, the peers that may hold its jobs. */
  readonly workers = new Map<string, Set<string>>()
  version = 1
  /** The last sequence number. */
  sequence = 0
  backlog = 0
  backlogBytes = 0
  progressBytes = 0
  /** No unfinished job expires before this time. */
  nextExpiry = Number.POSITIVE_INFINITY
  observer: TableObserver | undefined
  /** Called when nothing refers to a page any more. */
  onReleased: (page: number) => void = () => {}
  /** By the number of a tenant: its backlog, and the size of that without progress. */
  readonly #tenantJobs: number[] = [0]
  readonly #tenantBytes: number[] = [0]
  readonly #flowsByIndex: Flow[] = []
  /** The rows of the latest jobs, by sequence number. Most updates are for these, and need no fingerprint. */
  readonly #recent = new Int32Array(RECENT_JOBS)
  readonly #freeFlows: number[] = []
  #lastFlow: { attributes: object; flow: Flow } | undefined

  constructor() {
    this.tenants.retain('')
  }

  /** Takes a job's id or its alias. */
  find(agent: string, id: string): number {
    const row = this.ids.find(fingerprint(agent, id))
    const hash = row === NONE ? fingerprintIn(id) : undefined
    if (hash === undefined) return row
    const aliased = this.ids.find(hash)
    return aliased !== NONE && this.flowOf(aliased).agent === agent ? aliased : NONE
  }

  flowOf(row: number): Flow {
    return this.#flowsByIndex[this.rows.flow[row]!]!
  }

  ownerOf(row: number): string {
    return this.owners.nameOf(this.rows.owner[row]!)
  }

  /** Empty if the job has none. */
  tenantOf(row: number): string {
    return this.tenants.nameOf(this.rows.tenant[row]!)
  }

  subjectOf(row: number): Subject {
    const { agent, type } = this.flowOf(row)
    return { agent, type, tenant: this.tenantOf(row) }
  }

  /** Whether the job is parked until the leader has room for one of its steps. */
  awaitsQuota(row: number): boolean {
    return this.mayBeWoken(row) && !(this.parked.get(row)! & Parked.noQuota)
  }

  /** Whether the update `woken` applies to the job. */
  mayBeWoken(row: number): boolean {
    return this.parked.size > 0 && ((this.parked.get(row) ?? 0) & Parked.mayBeWoken) !== 0
  }

  /** Whether the job is parked in the middle of an attempt, and not for a retry delay. */
  resumesLater(row: number): boolean {
    return this.parked.has(row) && !(this.parked.get(row)! & Parked.isRetry)
  }

  notificationsOf(row: number): number {
    return this.inboxes.get(row)?.count ?? 0
  }

  isFinished(row: number): boolean {
    return this.rows.status[row]! >= Status.succeeded
  }

  /** Whether the job's outcome is decided. It may still be being undone. */
  isDecided(row: number): boolean {
    return this.isFinished(row) || this.undoing.has(row)
  }

  isQueued(row: number): boolean {
    const status = this.rows.status[row]
    return status === Status.ready || status === Status.running
  }

  /** Whether a pause applies to the job's flow. A job that has started is not affected. */
  isPaused(row: number): boolean {
    return this.pauses.size > 0 && this.pauses.covers(this.flowOf(row))
  }

  /** The earliest time at which an empty command would change something. */
  nextSweep({ retention, finishedBytes }: ConfiguredLimits): number {
    if (!this.finished.excess(finishedBytes).next().done) return 0
    return Math.min(this.due.next, this.finished.oldestEnd + retention)
  }

  /** Applies the command at log index `page`. Returns an `Admission` for each job, and an `UpdateResult` for each update. */
  apply(command: Command, page: number): Uint8Array {
    const { time, items } = command
    const results = new Uint8Array(items.length)
    if (command.version > this.version) this.upgrade(command.version, time)
    this.spending.time = time
    this.retain(page)
    for (let left = MAX_SWEEP; left > 0 && this.due.next <= time; left--) this.#becomeDue(this.due.first)
    for (const [i, item] of items.entries()) {
      if (item.kind === 'job')
        results[i] = item.tick ? this.#fire(item, command, page, i) : this.#submit(item, command, page, i)
      else if (item.kind === 'schedule') results[i] = this.schedules.change(item, page)
      else if (item.kind === 'pause') results[i] = this.pauses.change(item, time)
      else if (item.kind === 'limit') results[i] = this.spending.changeLimit(item.limit)
      else if (item.kind === 'lift') results[i] = Number(this.spending.lift(item.selector))
      else if (item.kind === 'worker') this.setWorker(item.agent, item.peer, item.present)
      else if (item.kind === 'reach') this.#setReach(item.flow, item.reach)
      else results[i] = Number(this.#update(item, command, page, i))
    }
    this.#evict(command, MAX_SWEEP + items.length)
    this.#release(page)
    return results
  }

  /** A schedule's advance and its job are one step, so no change of leader can separate them. */
  #fire(submitted: SubmittedJob, command: Command, page: number, item: number): number {
    return this.schedules.fire(submitted.tick!, page, {
      agent: submitted.attributes.routing!.target!,
      id: submitted.job.id,
      submit: () => this.#submit(submitted, command, page, item),
      isUnfinished: (agent, id) => {
        const row = this.find(agent, id)
        return row !== NONE && !this.isFinished(row)
      }
    })
  }

  #submit({ attributes, job, owner }: SubmittedJob, { time, limits }: Command, page: number, item: number): number {
    const agent = attributes.routing!.target!
    const parent = job.parent === undefined ? NONE : this.find(job.parent.agent, job.parent.id)
    if (job.parent !== undefined && (this.rows.sequence[parent] !== job.parent.sequence || this.isFinished(parent)))
      return Admission.noParent
    const key = job.key === undefined ? 0 : keyFingerprint(agent, job.key)
    const hash = fingerprint(agent, job.id)
    const known = this.ids.find(hash)
    // A parent cannot go on without its child's result, so an evicted child runs again.
    const isLost = known !== NONE && job.parent !== undefined && this.rows.hasOnlyId(known)
    if (isLost && this.family.parentOf(known) === parent && attributes.guarantee?.mode !== 'exactly-once')
      this.#delete(known)
    else if (known !== NONE) return Admission.duplicate
    const { tenant = parent === NONE ? '' : this.tenantOf(parent), budget, onKey, maxDelay } = job.terms ?? NO_TERMS
    const rivals =
      onKey === undefined || onKey === 'queue'
        ? undefined
        : this.rivals.of({ key, type: attributes.type, tenant, owner: limits.hasRules ? owner : undefined })
    if (onKey === 'skip' && rivals!.length > 0) {
      this.observer?.skipped(job.id, rivals!.at(-1)!)
      return Admission.skipped
    }
    const bytes = job.data.length + (job.note?.length ?? 0) + RECORD_OVERHEAD
    if (!this.#hasRoom(agent, bytes, limits) && !this.#hasRoomFor(tenant, bytes, limits)) return Admission.backlogFull
    const flow = this.#flowFor(attributes)
    if (flow === undefined) return Admission.tooManyFlows
    const { rows } = this
    const row = rows.allocate()
    const replaced = rivals?.filter((rival) => this.rivals.isReplaceable(rival, time, onKey))
    const deadline = maxDelay === undefined ? Infinity : this.rivals.setDeadline(row, time + maxDelay, replaced)
    const dueAt = Math.min(job.at > 0 ? job.at : time + job.delay, deadline)
    for (let i = 0; i < 3; i++) rows.hash[3 * row + i] = hash[i]!
    rows.sequence[row] = ++this.sequence
    this.prefixes?.add(job.id)
    this.#recent[this.sequence % RECENT_JOBS] = row
    rows.flow[row] = flow.index
    rows.owner[row] = this.owners.retain(owner)
    rows.page[row] = page
    rows.item[row] = item
    rows.bytes[row] = bytes
    rows.endsAt[row] = Math.max(time, dueAt) + (job.ttl ?? limits.ttl)
    if (key !== 0) rows.key[row] = key
    if (tenant !== '') rows.tenant[row] = this.tenants.retain(tenant)
    if (budget !== undefined) this.usage.setBudget(row, budget)
    if (parent !== NONE) this.family.link(row, parent)
    this.register(row)
    // Newest first, so that none of them gets the key meanwhile.
    for (const rival of replaced?.reverse() ?? NO_ROWS) this.#cancelFamily(rival, time, limits)
    if (dueAt > time) this.#delay(row, dueAt, Status.scheduled)
    else this.#enqueue(row)
    return Admission.stored
  }

  /** Enters a filled row in the index and the totals. It is not in a list yet. */
  register(row: number): void {
    const { status, page, updatePage } = this.rows
    const flow = this.flowOf(row)
    this.ids.add(row)
    flow.size++
    if (this.rows.hasOnlyId(row)) return
    flow.counts[status[row]!]!++
    this.retain(page[row]!)
    if (updatePage[row] !== 0) this.retain(updatePage[row]!)
    if (!this.isFinished(row)) this.#account(row, 1)
  }

  /** Adds an unfinished job to the totals, or takes it out. */
  #account(row: number, sign: 1 | -1): void {
    const { bytes, endsAt } = this.rows
    const stepBytes = (this.steps.get(row)?.bytes ?? 0) + (this.inboxes.get(row)?.bytes ?? 0)
    if (stepBytes > 0) this.stepBytes.add(this.flowOf(row).agent, sign * stepBytes)
    this.#charge(row, sign, sign * (bytes[row]! - stepBytes), sign * (this.progress.get(row)?.bytes ?? 0))
    this.nextExpiry = Math.min(this.nextExpiry, endsAt[row]!)
    if (this.rows.key[row] === 0) return
    if (sign > 0) this.rivals.add(row)
    else this.rivals.delete(row)
  }

  #charge(row: number, jobs: number, bytes: number, progressBytes: number): void {
    const { usage } = this.flowOf(row)
    this.backlog += jobs
    this.backlogBytes += bytes
    this.progressBytes += progressBytes
    usage.backlog += jobs
    usage.backlogBytes += bytes
    usage.progressBytes += progressBytes
    const tenant = this.rows.tenant[row]!
    if (jobs === 0 || tenant === 0) return
    this.#tenantJobs[tenant] = (this.#tenantJobs[tenant] ?? 0) + jobs
    this.#tenantBytes[tenant] = (this.#tenantBytes[tenant] ?? 0) + bytes - progressBytes
  }

  /** From version 2 on, progress has a limit of its own, so that it cannot take the reserve of other agents. */
  #hasRoom(agent: string, bytes: number, limits: Command['limits']): boolean {
    if (this.version === 1) return this.backlog < limits.backlog && this.backlogBytes + bytes <= limits.backlogBytes
    const own = this.agents.get(agent) ?? NO_USAGE
    return (
      fitsShare(limits.backlog, this.backlog, own.backlog) &&
      fitsShare(
        limits.backlogBytes,
        this.backlogBytes - this.progressBytes,
        own.backlogBytes - own.progressBytes,
        bytes
      )
    )
  }

  /** One tenant may have used its agent's share. The others get half of the reserve, and other agents keep the rest. */
  #hasRoomFor(tenant: string, bytes: number, { backlog, backlogBytes }: Command['limits']): boolean {
    const fits = (limit: number, total: number, own: number, size: number): boolean =>
      fitsShare(limit, total, own, size, (RESERVE * limit) / 2)
    const number = this.tenants.numberOf(tenant) ?? 0
    return (
      tenant !== '' &&
      fits(backlog, this.backlog, this.#tenantJobs[number] ?? 0, 1) &&
      fits(backlogBytes, this.backlogBytes - this.progressBytes, this.#tenantBytes[number] ?? 0, bytes)
    )
  }

  #flowFor(attributes: SubmittedJob['attributes']): Flow | undefined {
    if (this.#lastFlow?.attributes === attributes) return this.#lastFlow.flow
    const { target, priority = 'normal' } = attributes.routing!
    const name = `${priority} ${target!.length} ${target} ${attributes.type}`
    const own = this.version === 1 ? Infinity : (this.agents.get(target!)?.flows ?? 0)
    const flow =
      this.flows.get(name) ?? (fitsShare(MAX_FLOWS, this.flows.size, own) ? this.addFlow(name, target!) : undefined)
    this.#lastFlow = flow && { attributes, flow }
    return flow
  }

  addFlow(name: string, agent: string): Flow {
    const index = this.#freeFlows.pop() ?? this.#flowsByIndex.length
    const counts = STATE_OF.map(() => 0)
    const usage = this.agents.get(agent) ?? { ...NO_USAGE }
    usage.flows++
    this.agents.set(agent, usage)
    const type = name.slice(name.indexOf(' ') + ` ${agent.length} ${agent} `.length)
    const rank = PRIORITIES.indexOf(name.slice(0, name.indexOf(' ')))
    const flow = { index, name, agent, type, rank, usage, queue: new RowList(), reach: DEFAULT_REACH, counts, size: 0 }
    this.flows.set(name, (this.#flowsByIndex[index] = flow))
    return flow
  }

  #setReach(name: string, reach: number): void {
    const flow = this.flows.get(name)
    if (flow !== undefined) flow.reach = Math.max(flow.reach, reach)
  }

  setWorker(agent: string, peer: string, present: boolean): void {
    const peers = this.workers.get(agent) ?? new Set()
    if (present) this.workers.set(agent, peers.add(peer))
    else if (peers.delete(peer) && peers.size === 0) this.workers.delete(agent)
  }

  /** The leader has decided that the update is current. This checks only that it is for this job and state. */
  #update(update: Update, command: Command, page: number, item: number): boolean | number {
    const { time, limits } = command
    const { rows } = this
    const { kind } = update
    const recent = this.#recent[update.sequence % RECENT_JOBS]!
    const row =
      update.sequence > 0 && rows.sequence[recent] === update.sequence ? recent : this.find(update.agent, update.id)
    if (row === NONE || rows.sequence[row] !== update.sequence) return false
    if (kind === 'notified') return this.#notify(row, update, time, limits, page, item)
    if (kind === 'spent') return this.spending.spend(row, update)
    if (kind === 'counted') return this.spending.correct(row, update)
    if (kind === 'budgeted' || kind === 'woken') {
      if (kind === 'woken' ? !this.mayBeWoken(row) : rows.hasOnlyId(row)) return false
      if (kind === 'woken') this.#wake(row, time + limits.ttl)
      else this.usage.setBudget(row, update.facts?.budget ?? [])
      return true
    }
    const status = rows.status[row]
    const isRetry = kind === 'requeued' || kind === 'cleared'
    if (this.isFinished(row) !== (isRetry || kind === 'purged') || (isRetry && status === Status.succeeded))
      return false
    const needsQueue = kind === 'running' || kind === 'waiting' || kind === 'delayed' || kind === 'step'
    if (needsQueue && !this.isQueued(row)) return false
    if (needsQueue && update.attempt > 0 && rows.key[row] !== 0 && this.version > 2) this.rivals.started.add(row)
    if (kind === 'progress') return this.#addPart(row, update, page, item, command)
    if (kind === 'step') return this.#addStep(row, update, page, item)
    if (kind === 'cleared') return this.#clearSteps(row, page)
    // The update was decided before the cancellation of an ancestor was applied.
    if (this.undoing.size > 0 && this.undoing.has(row) && (kind === 'purged' || update.setbacks?.undo === undefined))
      return false
    if (kind === 'purged' || rows.hasOnlyId(row)) {
      // A job without data to run with can only be submitted again.
      this.#delete(row)
      return kind === 'purged'
    }
    this.retain(page)
    if (rows.updatePage[row] !== 0) this.#release(rows.updatePage[row]!)
    rows.updatePage[row] = page
    rows.updateItem[row] = item
    if (kind === 'waiting' && update.minTtl && this.version > 1)
      rows.endsAt[row] = Math.max(rows.endsAt[row]!, time + update.minTtl)
    if (kind === 'running' || kind === 'waiting')
      this.#setStatus(row, kind === 'running' ? Status.running : Status.ready)
    else if (kind === 'delayed') this.#suspend(row, update, time, limits)
    else if (kind === 'requeued') this.#requeue(row, update, time)
    else {
      const wasUndone = this.undoing.size > 0 && this.undoing.delete(row)
      const isUndoing = kind !== 'succeeded' && !wasUndone && this.#beginUndo(row, Status[kind], time + limits.ttl)
      const { history = '', error, isTurn } = (this.version > 1 && update.setbacks) || {}
      if (isTurn && !isUndoing && this.progress.has(row)) this.progress.get(row)!.next = 0
      if (!isUndoing)
        this.#finish(row, Status[kind], time, update.data.length + history.length + (error?.message.length ?? 0))
      if (kind === 'cancelled' && !wasUndone) this.#cancelDescendants(row, time, limits)
      if (isUndoing) return UpdateResult.undoing
    }
    return true
  }

  #cancelDescendants(row: number, time: number, { ttl }: Command['limits']): void {
    for (const child of this.family.descendantsOf(row)) this.#cancel(child, time, ttl)
  }

  #cancelFamily(row: number, time: number, limits: Command['limits']): void {
    this.#cancel(row, time, limits.ttl)
    this.#cancelDescendants(row, time, limits)
  }

  /** Cancels a job without an update of its own. */
  #cancel(row: number, time: number, ttl: number): void {
    if (!this.isDecided(row) && !this.#beginUndo(row, Status.cancelled, time + ttl))
      this.#finish(row, Status.cancelled, time, 0)
  }

  /** Returns false if the job has nothing to undo. */
  #beginUndo(row: number, status: number, expiry: number): boolean {
    if (!this.steps.get(row)?.undoable) return false
    const holdsKey = this.holdsKey(row)
    this.#unlink(row)
    this.undoing.set(row, status)
    this.rows.dueAt[row] = 0
    this.#expireAt(row, expiry)
    if (holdsKey) this.#queue(row)
    else this.#enqueue(row)
    return true
  }

  /** A job that parks is due at once if a notification has arrived that its run did not see. */
  #suspend(row: number, { delay, setbacks }: UpdateOf<'delayed'>, time: number, { ttl }: Command['limits']): void {
    const parked = this.version > 2 ? setbacks?.parked : undefined
    this.#unlink(row)
    if (parked === undefined) {
      this.#delay(row, time + delay, Status.retrying)
      return
    }
    const { until, seen, quota, noQuota, expires, isRetry } = parked
    const wakes = (seen === undefined ? 0 : Parked.wakesOnNotification) | (quota ? Parked.mayBeWoken : 0)
    const hints = (noQuota ? Parked.noQuota : 0) | (isRetry ? Parked.isRetry : 0)
    this.parked.set(row, wakes | hints | (expires ? Parked.expires : 0))
    if (!expires) this.#expireAt(row, Math.max(time, until) + ttl)
    this.#delay(row, until, Status.retrying)
    if (seen !== undefined && seen < (this.inboxes.get(row)?.count ?? 0)) this.#wake(row, time + ttl)
  }

  #wake(row: number, expiry: number): void {
    if (!(this.parked.get(row)! & Parked.expires)) this.#expireAt(row, expiry)
    this.#becomeDue(row)
  }

  #expireAt(row: number, time: number): void {
    this.rows.endsAt[row] = time
    this.nextExpiry = Math.min(this.nextExpiry, time)
  }

  /** Any notification wakes a job that waits for one, because the table keeps no names. */
  #notify(
    row: number,
    update: UpdateOf<'notified'>,
    time: number,
    { ttl }: Command['limits'],
    page: number,
    item: number
  ): number {
    const inbox = this.inboxes.get(row) ?? new Inbox()
    const [, key = '', nonce = 0] = update.facts?.notification ?? []
    const id = keyFingerprint(update.agent, key)
    const bytes = update.data.length + RECORD_OVERHEAD
    if (inbox.ids.has(id)) return inbox.resultOf(id, nonce)!
    if (this.isDecided(row)) return UpdateResult.ignored
    if (!inbox.fits(bytes)) return UpdateResult.full
    inbox.put(inbox.ids.set(id, nonce).size, [page, item, bytes])
    this.inboxes.set(row, inbox)
    this.retain(page)
    this.#chargeStep(row, bytes)
    if ((this.parked.get(row) ?? 0) & Parked.wakesOnNotification) this.#wake(row, time + ttl)
    return UpdateResult.applied
  }

  #chargeStep(row: number, bytes: number): void {
    this.rows.bytes[row]! += bytes
    this.stepBytes.add(this.flowOf(row).agent, bytes)
  }

  /**
   * A run numbers its steps from the count that it has loaded. A position that is taken is therefore a repeated report
   * if the same worker stored the latest step. Otherwise the run has missed a step of another, and is refused.
   */
  #addStep(row: number, update: UpdateOf<'step'>, page: number, item: number): boolean {
    const { agent, worker, position, data, facts } = update
    const steps = this.steps.get(row) ?? new Steps()
    const writer = keyFingerprint(agent, worker)
    if (position !== steps.length) return position < steps.length && writer === steps.writer
    const bytes = data.length + RECORD_OVERHEAD
    steps.writer = writer
    steps.bytes += bytes
    steps.pages.push(page)
    steps.items.push(item)
    this.retain(page)
    this.#chargeStep(row, bytes)
    this.steps.set(row, steps)
    if (facts === undefined) return true
    if (facts.usage !== undefined) this.spending.stepStored(row, facts.usage)
    if (facts.undoing) steps.undoable = Math.max(0, steps.undoable + (facts.undoing === 'has' ? 1 : -1))
    // The step has a copy of the notification.
    const taken = this.inboxes.get(row)?.take(facts.takes ?? 0)
    if (taken === undefined) return true
    this.#release(taken[0])
    this.#chargeStep(row, -taken[2])
    return true
  }

  #clearSteps(row: number, page: number): boolean {
    if (this.rows.hasOnlyId(row)) return false
    this.finished.remove(row)
    this.#dropSteps(row)
    this.finished.add(row)
    this.steps.set(row, new Steps(page))
    this.family.unlinkChildren(row)
    return true
  }

  #dropSteps(row: number): void {
    const steps = this.steps.get(row)
    this.usage.clear(row)
    if (steps === undefined) return
    for (const page of steps.pages) this.#release(page)
    this.rows.bytes[row]! -= steps.bytes
    this.steps.delete(row)
  }

  holdsKey(row: number): boolean {
    return this.rows.key[row] !== 0 && (this.isQueued(row) || this.rows.status[row] === Status.retrying)
  }

  #finish(row: number, status: number, time: number, resultBytes: number): void {
    const { rows } = this
    const holdsKey = this.holdsKey(row)
    this.#unlink(row)
    this.#account(row, -1)
    rows.bytes[row]! += resultBytes
    rows.endsAt[row] = time
    rows.dueAt[row] = 0
    this.#setStatus(row, status)
    this.finished.add(row)
    if (holdsKey) this.#passKey(rows.key[row]!)
  }

  #requeue(row: number, { ttl, setbacks }: UpdateOf<'requeued'>, time: number): void {
    const dueAt = Math.max(time, (this.version > 2 && setbacks?.dueAt) || 0)
    this.finished.remove(row)
    this.rows.endsAt[row] = dueAt + ttl
    if (dueAt > time) this.#delay(row, dueAt, Status.scheduled)
    else this.#enqueue(row)
    this.#account(row, 1)
  }

  #delay(row: number, dueAt: number, status: number): void {
    this.rows.dueAt[row] = dueAt
    this.due.add(row)
    this.#setStatus(row, status)
  }

  /** Ends the retry delay of a job, if that lasts at least until this time. */
  endDelay(row: number, until: number): void {
    const { status, dueAt } = this.rows
    if (status[row] === Status.retrying && !this.parked.has(row) && dueAt[row]! >= until) this.#becomeDue(row)
  }

  #becomeDue(row: number): void {
    const wasParked = this.resumesLater(row)
    this.#unlink(row)
    this.rows.dueAt[row] = 0
    if (this.rows.status[row] === Status.retrying) this.#queue(row, wasParked)
    else this.#enqueue(row)
  }

  /** Queues a due job, unless it has to wait for its key. */
  #enqueue(row: number): void {
    const key = this.rows.key[row]!
    if (key !== 0 && this.keys.has(key)) {
      const waiting = this.keys.get(key) ?? new RowList()
      this.keys.set(key, waiting)
      waiting.push(this.rows, row)
      this.#setStatus(row, Status.blocked)
      return
    }
    if (key !== 0) this.keys.set(key, undefined)
    this.#queue(row)
  }

  #queue(row: number, wasParked = false): void {
    const flow = this.flowOf(row)
    flow.queue.push(this.rows, row)
    this.#setStatus(row, Status.ready)
    this.observer?.queued(flow, row, wasParked || (this.undoing.size > 0 && this.undoing.has(row)))
  }

  #passKey(key: number): void {
    const next = this.keys.get(key)?.head ?? NONE
    if (next === NONE) this.keys.delete(key)
    else {
      this.#unlink(next)
      this.#queue(next)
    }
  }

  /** Takes an unfinished job out of the list or heap for its status. */
  #unlink(row: number): void {
    const { rows } = this
    const status = rows.status[row]!
    if (status <= Status.retrying) {
      this.due.remove(row)
      this.parked.delete(row)
    } else if (status === Status.blocked) this.keys.get(rows.key[row]!)!.remove(rows, row)
    else {
      const flow = this.flowOf(row)
      this.observer?.leaving(flow, row)
      flow.queue.remove(rows, row)
      if (this.usage.estimates.size > 0) this.spending.giveUp(row)
      if (flow.queue.size === 0) flow.reach = DEFAULT_REACH
    }
  }

  #setStatus(row: number, status: number): void {
    const { counts } = this.flowOf(row)
    counts[this.rows.status[row]!]!--
    counts[status]!++
    this.rows.status[row] = status
    this.observer?.changed(row)
  }

  /**
   * A repeated part is ignored. A job drops its oldest parts beyond its limit, and all of them if its worker has skipped
   * some. While its agent has more than its share of all progress, it keeps only its latest part.
   */
  #addPart(row: number, update: UpdateOf<'progress'>, page: number, item: number, { limits, items }: Command): boolean {
    const next = items[item + 1]
    // The observer hears of a job's consecutive parts once.
    const isLast =
      next?.kind !== 'progress' ||
      next.sequence !== update.sequence ||
      next.attempt !== update.attempt ||
      next.position !== update.position + 1
    const { attempt, position, data, id } = update
    const known = this.progress.get(row)
    const progress = known ?? new Progress()
    const skipped = position - (attempt === progress.attempt ? progress.next : 0)
    if (skipped < 0) return false
    const before = progress.bytes
    const label = (this.version > 2 && update.facts?.step) || ''
    const bytes = data.length + (this.version === 1 ? RECORD_OVERHEAD : id.length + label.length + partOverhead(item))
    if (this.version === 1) {
      const isFull = this.backlogBytes > PROGRESS_HEADROOM * limits.backlogBytes + MAX_PROGRESS_BYTES
      progress.trim(isFull ? 0 : MAX_PROGRESS_BYTES - bytes, this.#release)
    } else {
      const fits = fitsShare(limits.progressBytes, this.progressBytes, this.flowOf(row).usage.progressBytes, bytes)
      if (skipped > 0 || !fits) progress.trim(0, this.#release)
      else if (before + bytes > MAX_PROGRESS_BYTES) progress.trim(TRIMMED_BYTES - bytes, this.#release)
      progress.dropped += skipped
    }
    progress.push(page, item, bytes)
    progress.attempt = attempt
    progress.next = position + 1
    const growth = progress.bytes - before
    this.retain(page)
    this.rows.bytes[row]! += growth
    this.#charge(row, 0, growth, growth)
    if (known === undefined) this.progress.set(row, progress)
    if (isLast) this.observer?.changed(row)
    return true
  }

  /** Whether the table follows the rules of `COMMAND_VERSION`. */
  get isCurrent(): boolean {
    return this.version === COMMAND_VERSION
  }

  /** Converts the state for the rules of a higher version. */
  upgrade(version: number, time: number): void {
    if (this.version === 1) this.#leaveVersion1()
    if (this.version < 3 && version >= 3) this.rivals.upgrade()
    if (this.version < 4 && version >= 4) this.limits.holds.upgrade(time)
    this.version = version
  }

  /** Charges progress by its real size, and groups the finished jobs by agent. */
  #leaveVersion1(): void {
    const { rows } = this
    const finished = this.finished.lists().flatMap((lists) => lists.flatMap((list) => [...list.rowsIn(rows)]))
    for (const [row, progress] of this.progress) {
      const before = progress.bytes
      progress.recharge((item) => partOverhead(item) - RECORD_OVERHEAD)
      const growth = progress.bytes - before
      rows.bytes[row]! += growth
      if (!this.isFinished(row)) this.#charge(row, 0, growth, growth)
    }
    this.version = 2
    this.finished = new FinishedJobs(this)
    for (const row of finished) this.finished.add(row)
  }

  #evict({ time, limits }: Command, most: number): void {
    let left = most
    for (const row of this.finished.endedBy(time - limits.retention)) {
      if (left-- === 0) return
      this.#delete(row)
    }
    for (const { row, what } of this.finished.excess(limits.finishedBytes)) {
      if (left-- === 0) return
      if (what === 'id') this.#delete(row)
      else {
        this.finished.remove(row)
        if (what === 'progress') this.#dropProgress(row)
        else this.#dropRecord(row)
        this.finished.add(row)
      }
    }
  }

  #dropProgress(row: number): void {
    const progress = this.progress.get(row)
    this.rows.bytes[row]! -= progress?.bytes ?? 0
    progress?.trim(0, this.#release)
  }

  #dropRecord(row: number): void {
    const { rows } = this
    this.#dropProgress(row)
    this.progress.delete(row)
    this.prefixes?.delete(rows.sequence[row]!)
    this.#dropSteps(row)
    for (const [page] of this.inboxes.get(row)?.unread.values() ?? []) this.#release(page)
    this.inboxes.delete(row)
    this.usage.budgets.delete(row)
    if (rows.tenant[row] !== 0) {
      this.tenants.release(rows.tenant[row]!)
      rows.tenant[row] = 0
    }
    this.#release(rows.page[row]!)
    if (rows.updatePage[row] !== 0) this.#release(rows.updatePage[row]!)
    this.flowOf(row).counts[rows.status[row]!]!--
    rows.updatePage[row] = rows.updateItem[row] = rows.key[row] = 0
    rows.bytes[row] = ID_BYTES
  }

  #delete(row: number): void {
    const { rows } = this
    const flow = this.flowOf(row)
    this.finished.remove(row)
    if (!rows.hasOnlyId(row)) this.#dropRecord(row)
    this.ids.remove(row)
    this.family.delete(row)
    this.owners.release(rows.owner[row]!)
    rows.release(row)
    if (--flow.size > 0) return
    this.flows.delete(flow.name)
    if (--flow.usage.flows === 0) this.agents.delete(flow.agent)
    this.#freeFlows.push(flow.index)
    this.#lastFlow = undefined
  }

  retain(page: number): void {
    this.pages.set(page, (this.pages.get(page) ?? 0) + 1)
  }

  readonly #release = (page: number): void => {
    const count = this.pages.get(page)! - 1
    if (count > 0) this.pages.set(page, count)
    else {
      this.pages.delete(page)
      this.onReleased(page)
    }
  };

  /** The unfinished jobs whose submission or latest update is in one of the pages. */
  *unfinishedIn(pages: ReadonlySet<number>): Generator<number> {
    const { status, page, updatePage, end } = this.rows
    for (let row = 0; row < end; row++) {
      if (status[row] === Status.free || status[row]! >= Status.succeeded) continue
      if (pages.has(page[row]!) || pages.has(updatePage[row]!)) yield row
    }
  }

  /** Returns up to `most` unfinished jobs whose lifetime has ended, other than those that are `exempt`. */
  expired(time: number, most: number, exempt: (row: number) => boolean): number[] {
    if (time < this.nextExpiry) return []
    const { status, endsAt, end } = this.rows
    const found: number[] = []
    this.nextExpiry = Number.POSITIVE_INFINITY
    for (let row = 0; row < end; row++) {
      if (status[row] === Status.free || status[row]! >= Status.succeeded) continue
      this.nextExpiry = Math.min(this.nextExpiry, endsAt[row]!)
      if (endsAt[row]! <= time && found.length < most && !exempt(row)) found.push(row)
    }
    return found
  }
}
