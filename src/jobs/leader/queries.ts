/** Answers the calls that read jobs. */

import { rootTrace } from '../../../protocols/envelope/message/message-trace.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { jobOperationOf } from '../../../protocols/jobs/operations.ts'
import { decodeWaits, encodeNews } from '../../../protocols/replicated-jobs/call-codec.ts'
import { FIRST_POLL_MS, NEVER, POLL_MS } from '../../../protocols/replicated-jobs/constants.ts'
import { decodeHistory, type JobAttempt } from '../../../protocols/replicated-jobs/history.ts'
import {
  type Actor,
  type AwaitedEvents,
  type CallOf,
  JOB_STATES,
  type JobNews,
  type ListReply,
  type PollReply,
  type Position,
  type Scan,
  shownAttempt,
  type Value,
  type Wait,
  type WireRecord,
  type WireState
} from '../../../protocols/replicated-jobs/messages.ts'
import { handled } from '../../base/deadline.ts'
import { Limiter } from '../../base/limiter.ts'
import { type Flow, STATE_OF } from '../core/job-table.ts'
import { selectorOf } from '../core/limit-table.ts'
import { hasNews, nameBytes } from '../core/open-waits.ts'
import { NONE, Status } from '../core/rows.ts'
import { tenantsByAgent } from '../limits/limit-use.ts'
import type { Quotas } from '../limits/quotas.ts'
import { seenOf } from '../records.ts'
import type { StoredJob, Unreadable } from '../replica/job-state.ts'
import type { JobCounts, JobFailureGroup } from '../types.ts'
import type { Feeder } from './feeder.ts'
import type { Dispatching } from './job-dispatcher.ts'
import { JobRights } from './job-rights.ts'
import { JobScan, type JobSummary } from './job-scan.ts'
import { isResumed } from './job-send.ts'
import type { ParkedJobs } from './parked-jobs.ts'
import { copied, lastPart, partsAfter, readPart, recentParts } from './part-reader.ts'
import { describeSteps, describeUnread, nameSteps } from './step-reader.ts'
import { describeUndo, undoOf } from './undo-log.ts'

type JobCall = CallOf<'get' | 'poll' | 'cancel' | 'retry' | 'notify'>
type FlowCounts = Pick<Flow, 'agent' | 'type' | 'counts'>

export interface FailuresReply extends Pick<ListReply, 'before'> {
  readonly groups: readonly JobFailureGroup[]
}

/** One job that a held call waits for. */
interface Check {
  readonly row: number
  readonly sequence: number | undefined
  hasNews(): boolean
}

const LIST_RECORDS = 100
const LIST_NAME_BYTES = 262_144
const PAGE_GROUPS = 500
const LISTED_VALUE_BYTES = 4_096
/** The calls that may read pages at a time. Each may hold a few in memory. */
const MAX_READING = 4

/** A leadership with the parts that answer clients. */
export interface Serving extends Dispatching {
  readonly feeder: Feeder
  readonly parked: ParkedJobs
  readonly quotas: Quotas
  readonly queries: Queries
}

type QueriesComponents = Omit<Serving, 'feeder' | 'parked' | 'queries'>

export class Queries {
  readonly #components: QueriesComponents
  /** The functions that end held calls: by row, and by the peer and group of a `wait`. */
  readonly #watchers = new Map<number, Map<Check, () => void>>()
  readonly #groups = new Map<string, () => void>()
  readonly #reads = new Limiter(MAX_READING)
  readonly #scans = new Limiter(1)
  readonly #summaries = new Map<number, JobSummary>()

  constructor(components: QueriesComponents) {
    this.#components = components
  }

  get holdsCalls(): boolean {
    return this.#watchers.size > 0
  }

  changed(row: number): void {
    this.#summaries.delete(row)
    if (this.#watchers.size > 0) for (const [{ hasNews }, end] of this.#watchers.get(row) ?? []) if (hasNews()) end()
  }

  /** Ends all held calls. Those without news are made again. */
  wake(): void {
    for (const watchers of this.#watchers.values()) for (const end of watchers.values()) end()
  }

  rights(peer: string, call: Actor, awaits?: boolean): JobRights {
    return new JobRights(this.#components, peer, call, awaits)
  }

  /** Resolves with the job's row, or `NONE`. Rejects with `ERR_FORBIDDEN` if it is another owner's. */
  async ownRow(peer: string, call: JobCall): Promise<number> {
    const { state, access } = this.#components
    const row = state.table.find(call.agent, call.id)
    const sequence = state.table.rows.sequence[row]
    const isAllowed = row === NONE || (await this.rights(peer, call, isForParent(call)).allows(row))
    if (state.table.rows.sequence[row] !== sequence) return NONE
    if (isAllowed) return row
    throw access.notOwner(peer, call.caller, `Job "${call.id}"`)
  }

  select(peer: string, call: Scan & Actor): JobScan {
    const stateOf = (row: number): WireState => this.#stateOf(row)
    const awaitedBy = (row: number, stored: StoredJob): AwaitedEvents | undefined => this.#awaitedBy(row, stored)
    const components = { ...this.#components, summaries: this.#summaries, stateOf, awaitedBy }
    return new JobScan(components, call, this.rights(peer, call))
  }

  /**
   * Runs a call that goes through a whole table. Such calls take turns, so that a burst of them neither piles up
   * results nor blocks the event loop. Resolves with undefined if the client has gone.
   */
  async scan<T>(isWanted: () => boolean, read: () => T | Promise<T>): Promise<T | undefined> {
    const { clock, confirm } = this.#components
    await confirm()
    return this.#scans.run(async () => {
      await new Promise<void>((resolve) => clock.endOfIteration(resolve))
      return isWanted() ? read() : undefined
    })
  }

  async get(peer: string, call: CallOf<'get'>, isWanted: () => boolean): Promise<WireRecord | undefined> {
    const { state, confirm } = this.#components
    await confirm()
    return this.#reads.run(async () => {
      const row = state.table.find(call.agent, call.id)
      const sequence = state.table.rows.sequence[row]
      const record = isWanted() ? await this.#find(peer, call, call.data) : undefined
      // If the job was deleted meanwhile, its row or its id may now be another owner's.
      if (record === undefined || state.table.rows.sequence[row] !== sequence) return undefined
      // A reader that may not see the history may not see what the steps have returned or thrown, or a wait would return.
      const seesValues = record.history !== undefined
      const hasUnread = call.steps && seesValues && record.unreadNotifications !== undefined
      const unread = hasUnread ? handled(describeUnread(state, row, call.data)) : undefined
      const hasSteps = record.state === 'succeeded' && state.table.steps.has(row)
      const unreached = hasSteps && (await state.readPartly(row, call.id, ({ update }) => update?.setbacks?.unreached))
      const unreachedSteps = unreached ? await nameSteps(state, row, unreached) : []
      return {
        ...record,
        ...(unreachedSteps.length > 0 && { unreachedSteps }),
        ...(call.steps && { steps: await describeSteps(state, row, seesValues) }),
        ...(unread && { unread: await unread })
      }
    })
  }

  async poll(peer: string, call: CallOf<'poll'>, isWanted: () => boolean): Promise<PollReply> {
    const { state, replica, confirm, checkLeading } = this.#components
    const { agent, id, after, seen } = call
    const isConfirmed = replica.markLog()
    const row = state.table.find(agent, id)
    const check = this.#check(row, call, call.pauses === true)
    const isAllowed = row !== NONE && (await this.rights(peer, call, true).allows(row))
    if (isAllowed && (seen !== undefined || call.mayHold))
      await this.#hold([check], seen === undefined ? FIRST_POLL_MS : POLL_MS).ended
    if (isConfirmed()) checkLeading()
    else await confirm()
    if (!isWanted()) return { record: undefined, parts: [], last: 0 }
    return this.#reads.run(async () => {
      const record = await this.#find(peer, call, false, after !== undefined && !call.note)
      const current = state.table.find(agent, id)
      if (record === undefined || current === NONE) return { record: undefined, parts: [], last: 0 }
      const last = lastPart(state, current)
      const { dropped, bytes } = state.table.progress.get(current) ?? {}
      // The parts of a turn are its outcome, so it is of no use without them.
      if (call.note !== undefined && (bytes === 0 || state.table.rows.hasOnlyId(current)))
        throw new MeshError('ERR_NO_JOB', "The task's output was deleted to make room for newer jobs of its agent.")
      return { record, last, dropped, parts: after === undefined ? [] : await partsAfter(state, current, after) }
    })
  }

  /** Resolves with the positions of the jobs that have news. An unknown or forbidden job always has. */
  async wait(peer: string, group: number, body: Uint8Array): Promise<number[]> {
    const waits = decodeWaits(body)
    await this.#components.confirm()
    const checks = this.#checks(waits, this.#readers(peer, {}))
    const key = `${peer} ${group}`
    this.#groups.get(key)?.()
    const { ended, end } = this.#hold(checks)
    this.#groups.set(key, end)
    await ended
    if (this.#groups.get(key) === end) this.#groups.delete(key)
    return checks.flatMap(({ hasNews }, position) => (hasNews() ? position : []))
  }

  /** Like `wait`, but the reply has the new parts of each job, if they are at hand. */
  async follow(peer: string, call: CallOf<'follow'>, body: Uint8Array): Promise<Uint8Array> {
    const { state, replica, confirm, checkLeading } = this.#components
    const waits = decodeWaits(body)
    const isConfirmed = replica.markLog()
    const checks = this.#checks(waits, this.#readers(peer, call))
    await this.#hold(checks).ended
    if (isConfirmed()) checkLeading()
    else await confirm()
    // The rules may have changed meanwhile.
    const rightsOf = this.#readers(peer, call)
    const news: JobNews[] = []
    for (const [position, { row, sequence, hasNews }] of checks.entries()) {
      if (!hasNews()) continue
      const wait = waits[position]!
      const rights = rightsOf(wait)
      const isAllowed = row !== NONE && (rights.allowsAll || (await rights.allows(row)))
      const isSame = isAllowed && state.table.rows.sequence[row] === sequence
      const isFinished = isSame && state.table.isFinished(row)
      // A client reports any other new state before the parts.
      const partsAreNext = isFinished || (isSame && seenOf(this.#statusOf(row)) === wait.seen)
      news.push({ position, isFinished, parts: partsAreNext ? recentParts(state, row, wait) : [] })
    }
    return encodeNews(news)
  }

  /** Returns the rights for each job of a call that several callers share. */
  #readers(peer: string, { noAdmin }: Actor): (wait: Wait) => JobRights {
    const readers = new Map<string | undefined, JobRights>()
    return ({ caller }) => {
      if (!readers.has(caller)) readers.set(caller, this.rights(peer, { caller, noAdmin }, true))
      return readers.get(caller)!
    }
  }

  #checks(waits: readonly Wait[], rightsOf: (wait: Wait) => JobRights): Check[] {
    return waits.map((wait) => {
      const row = this.#components.state.table.find(wait.agent, wait.id)
      return this.#check(row !== NONE && rightsOf(wait).mayAllow(row) ? row : NONE, wait)
    })
  }

  #check(row: number, { after, seen }: Pick<CallOf<'poll'>, 'after' | 'seen'>, pauses = true): Check {
    const { state } = this.#components
    const { table } = state
    const sequence = table.rows.sequence[row]
    const hasNews = (): boolean =>
      row === NONE ||
      table.rows.sequence[row] !== sequence ||
      table.isFinished(row) ||
      (after !== undefined &&
        (lastPart(state, row) > after || (pauses ? seenOf(this.#statusOf(row)) : this.#stateOf(row)) !== seen))
    return { row, sequence, hasNews }
  }

  /** Ends at the first news, after `ms`, or with the leadership. */
  #hold(checks: readonly Check[], ms = POLL_MS): { ended: Promise<void>; end(): void } {
    const { promise, resolve } = Promise.withResolvers<void>()
    if (checks.some(({ hasNews }) => hasNews())) return { ended: Promise.resolve(), end: resolve }
    const timer = this.#components.clock.after(ms, resolve)
    for (const check of checks) {
      const watchers = this.#watchers.get(check.row) ?? new Map()
      this.#watchers.set(check.row, watchers.set(check, resolve))
    }
    const ended = promise.then(() => {
      timer.cancel()
      for (const check of checks) {
        const watchers = this.#watchers.get(check.row)!
        if (watchers.delete(check) && watchers.size === 0) this.#watchers.delete(check.row)
      }
    })
    return { ended, end: resolve }
  }

  /** Call within `scan`. */
  async list(peer: string, call: Scan & Actor & Pick<CallOf<'list'>, 'turnsOf'>): Promise<ListReply> {
    const turn = call.turnsOf === undefined ? undefined : 'subject'
    const records: WireRecord[] = []
    const positions: Position[] = []
    let bytes = 0
    const before = await this.select(peer, call).run(async (row) => {
      const position = [row, this.#components.state.table.rows.sequence[row]!] as const
      const record = await this.#read(row, false, !turn, undefined, turn)
      if (record === undefined || (call.state ?? record.state) !== record.state) return false
      positions.push(position)
      return records.push(listed(record)) === LIST_RECORDS || (bytes += nameBytes(record.waitingFor)) > LIST_NAME_BYTES
    })
    return { records, positions, before }
  }

  /** Call within `scan`. The client merges the groups of different pages and priorities. */
  async failures(peer: string, call: Scan & Actor): Promise<FailuresReply> {
    const { state } = this.#components
    const groups = new Map<string, JobFailureGroup & { count: number }>()
    const before = await this.select(peer, call).run(async (row, { id: lastId, code = '' }) => {
      const [flow, lastAt] = [state.table.flowOf(row), state.table.rows.endsAt[row]!]
      const key = `${flow.index} ${code}`
      const known = groups.get(key)
      if (known !== undefined) known.count++
      if (known !== undefined && known.lastAt >= lastAt) return false
      const message = (await state.readPartly(row, undefined, (job) => state.errorOf(row, job)?.message)) ?? ''
      groups.set(key, { agent: flow.agent, type: flow.type, code, message, count: known?.count ?? 1, lastAt, lastId })
      return groups.size === PAGE_GROUPS
    })
    return { groups: [...groups.values()], before }
  }

  /** Counts without asking the other members. With `pausedApart`, paused jobs do not count in their states. */
  counts(rights?: JobRights, pausedApart = false): JobCounts[] {
    const byAgent = new Map<string, Record<WireState, number> & { paused?: number }>()
    for (const flow of this.#countsByFlow(rights)) {
      const { agent, counts } = flow
      const paused = this.#pausedIn(flow)
      const sums: NonNullable<ReturnType<typeof byAgent.get>> =
        byAgent.get(agent) ?? (Object.fromEntries(JOB_STATES.map((name) => [name, 0])) as Record<WireState, number>)
      const first = paused > 0 && pausedApart ? Status.running : 0
      for (const [status, count] of counts.entries()) if (status >= first) sums[STATE_OF[status]!] += count
      if (paused > 0) sums.paused = (sums.paused ?? 0) + paused
      byAgent.set(agent, sums)
    }
    // Without rules, an outside caller may read every job except the turns of other callers.
    const hidesTenants = rights?.allowsAll === false && this.#components.access.hasRules
    const tenants = hidesTenants ? undefined : tenantsByAgent(this.#components)
    const all = Array.from(byAgent, ([agent, sums]) => ({
      agent,
      ...sums,
      ...(tenants?.has(agent) && { tenants: tenants.get(agent)! })
    }))
    return all
      .filter((sums) => sums.paused || JOB_STATES.some((name) => sums[name] > 0))
      .sort((a, b) => (a.agent < b.agent ? -1 : 1))
  }

  /** The flows in which a pause holds jobs of the reader. */
  pausedFlows(rights: JobRights): FlowCounts[] {
    const flows = this.#components.state.table.pauses.size === 0 ? [] : [...this.#countsByFlow(rights)]
    return flows.filter((flow) => this.#pausedIn(flow) > 0)
  }

  #pausedIn(flow: FlowCounts): number {
    if (!this.#components.state.table.pauses.covers(flow)) return 0
    return flow.counts.slice(0, Status.running).reduce((sum, count) => sum + count)
  }

  #countsByFlow(rights: JobRights | undefined): Iterable<FlowCounts> {
    const { state, dispatcher } = this.#components
    const { table } = state
    const found = rights === undefined || rights.allowsAll ? this.#allCounts() : this.#countsFor(rights)
    for (const { row } of table.pauses.size > 0 ? dispatcher.idle : []) {
      if (!this.#restsInPause(row) || rights?.mayAllow(row) === false) continue
      const { counts } = found[table.rows.flow[row]!]!
      counts[Status.running]!--
      counts[Status.ready]!++
    }
    return Object.values(found)
  }

  /** Copies, by the index of their flow. */
  #allCounts(): FlowCounts[] {
    const found: FlowCounts[] = []
    for (const { index, agent, type, counts } of this.#components.state.table.flows.values())
      found[index] = { agent, type, counts: [...counts] }
    return found
  }

  #countsFor(rights: JobRights): FlowCounts[] {
    const { table } = this.#components.state
    const { status, owner, flow, end } = table.rows
    const isReadable: boolean[] = []
    const found: FlowCounts[] = []
    for (let row = 0; row < end; row++) {
      if (status[row] === Status.free || table.rows.hasOnlyId(row)) continue
      const isChild = table.family.parentOf(row) !== NONE
      if (!(isChild ? rights.mayAllow(row) : (isReadable[owner[row]!] ??= rights.mayAllow(row)))) continue
      const { counts } = (found[flow[row]!] ??= { ...table.flowOf(row), counts: STATE_OF.map(() => 0) })
      counts[status[row]!]!++
    }
    return found
  }

  async #find(
    peer: string,
    call: CallOf<'get' | 'poll'>,
    data: boolean,
    progress = true
  ): Promise<WireRecord | undefined> {
    const row = await this.ownRow(peer, call)
    const turn = call.op === 'poll' && call.note ? 'note' : undefined
    return row === NONE ? undefined : this.#read(row, data, progress, call, turn)
  }

  /**
   * With a `call`, a job that merely has the same fingerprint is not found. With `turn`, only the turn of a task is
   * found, and the record has its subject, or its subject and note.
   */
  async #read(
    row: number,
    data: boolean,
    progress: boolean,
    call: CallOf<'get' | 'poll'> | undefined,
    turn: 'subject' | 'note' | undefined
  ): Promise<WireRecord | undefined> {
    const { state } = this.#components
    const found = await state.readPartly(row, call?.id, (stored) => {
      const { job, attributes, unreadable } = stored
      if (call === undefined && state.table.rows.hasOnlyId(row)) return undefined
      if (call !== undefined && unreadable !== undefined) this.#checkReadable(row, unreadable, data, turn !== undefined)
      if ((call !== undefined && job.id !== call.id) || (turn && job.note === undefined)) return undefined
      const record = this.#recordOf(row, stored, data)
      const lastPart = state.table.progress.get(row)?.parts.slice(-3) ?? []
      // The client of an MCP or A2A task owns its turns, but must not see their stacks.
      if (call?.op === 'get' && ((job.note ?? unreadable?.submission) === undefined || call.caller === undefined))
        return { record: { ...record, history: historyOf(record, stored) }, lastPart }
      if (turn === undefined) return { record, lastPart }
      return {
        record: { ...record, subject: attributes.subject, ...(turn === 'note' && { note: job.note }) },
        lastPart
      }
    })
    if (found === undefined || !progress || found.lastPart.length === 0) return found?.record
    const [page, item] = found.lastPart
    const part = await readPart(state, page!, item!).catch(() => undefined)
    return { ...found.record, progress: part && { code: part.code, data: part.data } }
  }

  /** Throws if the answer needs a page that an absent voter may have. A turn is of no use without its note. */
  #checkReadable(row: number, { submission, update, lost }: Unreadable, data: boolean, isTurn: boolean): void {
    if (submission !== undefined && (isTurn || (data && lost === undefined))) throw submission
    if (update !== undefined && lost === undefined && this.#components.state.table.isFinished(row)) throw update
  }

  /** A paused job that only waits does not count as running, because it may wait for a child that is paused too. */
  #restsInPause(row: number): boolean {
    const { state, dispatcher } = this.#components
    const { table } = state
    return table.rows.status[row] === Status.running && table.isPaused(row) && dispatcher.idle.has(dispatcher.get(row)!)
  }

  /** A start is committed a moment after the leader hears of it. */
  #stateOf(row: number): WireState {
    const { state, dispatcher } = this.#components
    const status = state.table.rows.status[row]!
    if (this.#restsInPause(row)) return 'waiting'
    return status === Status.ready && dispatcher.get(row)?.hasStarted ? 'running' : STATE_OF[status]!
  }

  #statusOf(row: number): Pick<WireRecord, 'state' | 'paused'> {
    const state = this.#stateOf(row)
    const isPaused = (state === 'waiting' || state === 'scheduled') && this.#components.state.table.isPaused(row)
    return isPaused ? { state, paused: true } : { state }
  }

  #poolStatusOf(row: number, resumes: boolean): Pick<WireRecord, 'missing' | 'poolFailing'> {
    const { state, sending } = this.#components
    const { agent, type } = state.table.flowOf(row)
    const { router, clock } = sending
    const [route, now] = [{ name: agent, operation: jobOperationOf(type) }, clock.monotonic()]
    return {
      ...(!router.handles(route, now, undefined) && { missing: router.hosts(agent, undefined) ? 'handler' : 'worker' }),
      ...(router.isFailing(route, now, { tenant: state.table.tenantOf(row), isResumed: resumes }) && {
        poolFailing: true
      })
    }
  }

  #awaitedBy(row: number, { update }: StoredJob): AwaitedEvents | undefined {
    const { clock, state, dispatcher } = this.#components
    const { table } = state
    const { parked, waits = parked } = update?.setbacks ?? {}
    if (table.parked.has(row)) return waits
    if (table.rows.status[row] !== Status.ready || table.undoing.has(row)) return dispatcher.get(row)?.awaited
    // The job may be queued only for a retry, or because its worker has gone.
    const isOver =
      (parked?.quota && !parked.noQuota) || (waits && hasNews(waits, table.notificationsOf(row), clock.now()))
    return isOver ? undefined : waits
  }

  #recordOf(row: number, stored: StoredJob, data: boolean): WireRecord {
    const { attributes, owner, job, submittedAt, update, unreadable } = stored
    const { state, dispatcher } = this.#components
    const { table } = state
    const { dueAt, endsAt } = table.rows
    const awaited = this.#awaitedBy(row, stored)
    const unread = table.inboxes.get(row)?.unread.size
    const undo = undoOf(table, row, update)
    const name = this.#stateOf(row)
    const send = name === 'running' ? dispatcher.get(row) : undefined
    const { traceparent = rootTrace(job.id, false).traceparent } = job.extra ?? {}
    return {
      agent: attributes.routing!.target!,
      id: job.id,
      type: attributes.type,
      ...this.#statusOf(row),
      ...(name === 'waiting' && this.#poolStatusOf(row, isResumed(update?.setbacks))),
      ...(awaited && {
        waitingFor: { notifications: awaited.notifications, sleeps: awaited.sleeps, until: timeOf(awaited.until) }
      }),
      ...this.#limitsOf(row, name),
      ...(unread && { unreadNotifications: unread }),
      ...(undo && { undo: describeUndo(undo, table.isFinished(row)) }),
      attempts: send?.shown(send.attemptsMade) ?? shownAttempt(update?.attempt ?? 0, update?.setbacks?.wakes),
      priority: attributes.routing!.priority ?? 'normal',
      key: job.key,
      source: attributes.source,
      owner,
      submittedAt,
      dueAt: name === 'scheduled' ? timeOf(dueAt[row]!) : undefined,
      finishedAt: state.table.isFinished(row) ? endsAt[row] : undefined,
      worker: (send ?? update)?.worker || undefined,
      progress: undefined,
      result: name === 'succeeded' && update ? { code: update.code, data: update.data } : undefined,
      error: state.errorOf(row, stored),
      ...(job.parent && { parent: { agent: job.parent.agent, id: job.parent.id } }),
      traceId: traceparent.slice(3, 35),
      data: data && !unreadable?.submission ? { code: job.code, data: job.data } : undefined,
      truncated: false
    }
  }

  #limitsOf(
    row: number,
    name: WireState
  ): Pick<WireRecord, 'tenant' | 'limitedBy' | 'usage' | 'totalUsage' | 'budget'> {
    const { clock, state, scheduler, quotas } = this.#components
    const { own, total, budgets } = state.table.usage
    const tenant = state.table.tenantOf(row)
    const needsPlace = name === 'waiting' || scheduler.places.isReturning(row)
    const limit = (needsPlace ? scheduler.limitOf(row, clock.now()) : undefined) ?? quotas.limitOf(row)
    return {
      ...(tenant && { tenant }),
      ...(limit && { limitedBy: selectorOf(limit) }),
      ...(own.has(row) && { usage: [...own.get(row)!] }),
      ...(total.has(row) && { totalUsage: [...total.get(row)!] }),
      ...(budgets.has(row) && { budget: [...budgets.get(row)!] })
    }
  }
}

/** The calls that a parent's worker makes about a child. */
function isForParent(call: JobCall): boolean {
  return call.op === 'poll' || (call.op === 'retry' && call.finishedAt !== undefined)
}

/** A job that succeeds at its first attempt stores no history. */
function historyOf(
  { state, attempts, worker = '', finishedAt }: WireRecord,
  { update, updatedAt }: StoredJob
): JobAttempt[] {
  const history = decodeHistory(update?.setbacks?.history)
  // A job that was cancelled with its parent has no update of its own.
  if (state === 'cancelled' && update?.kind === 'running')
    return [...history, { attempt: attempts, worker, startedAt: updatedAt, endedAt: finishedAt!, outcome: 'cancelled' }]
  if (state !== 'succeeded' || update === undefined || history.length > 0) return history
  return [{ attempt: attempts, worker, endedAt: finishedAt!, outcome: 'succeeded' }]
}

function timeOf(deadline: number): number | undefined {
  return deadline < NEVER ? deadline : undefined
}

function listed(record: WireRecord): WireRecord {
  const small = (value: Value | undefined): Value | undefined =>
    value !== undefined && value.data.length <= LISTED_VALUE_BYTES ? copied(value) : undefined
  const [result, progress] = [small(record.result), small(record.progress)]
  const truncated = (record.result !== undefined && !result) || (record.progress !== undefined && !progress)
  return { ...record, result, progress, truncated }
}
