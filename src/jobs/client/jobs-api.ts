/** Implements `node.jobs`. */

import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { type DecodeLimit, estimateSize } from '../../../protocols/envelope/decoded-size/check.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { needsCheck, readDataCopy, readDataWithin } from '../../../protocols/envelope/header/read-data.ts'
import type { Payload, Priority } from '../../../protocols/envelope/message/message.ts'
import { decodeDetails, fromAnswerShape } from '../../../protocols/error-details.ts'
import { type ErrorCode, MeshError, RemoteError } from '../../../protocols/errors.ts'
import { FOLLOWED_BYTES, MAX_NOTIFICATION_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE, writeValue } from '../../../protocols/replicated-jobs/fields.ts'
import type {
  BulkReply,
  Call,
  CallOf,
  ListReply,
  PollReply,
  Value,
  WireFilter,
  WireRecord,
  WireUnread
} from '../../../protocols/replicated-jobs/messages.ts'
import type { AwaitedJob, JobWaits } from '../../agent/agent-port.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import { formatSize } from '../../base/units.ts'
import { awaitVoters } from '../../consensus/control-plane/await-voters.ts'
import { checkObject } from '../../consensus/options.ts'
import { type CallOptions, DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../consensus/paged/leader-client.ts'
import { checkWait, checkWaitKeys, isCount } from '../../messaging/options/options.ts'
import type { Templates } from '../../messaging/options/templates.ts'
import { amountsOf } from '../../messaging/options/terms.ts'
import { withFailedAt } from '../../messaging/step.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import { checkNotificationName } from '../../messaging/wait-options.ts'
import type { JobAccess } from '../access.ts'
import type { ControlReply } from '../leader/job-control.ts'
import type { NotifyReply } from '../leader/notification-calls.ts'
import type { FailuresReply } from '../leader/queries.ts'
import { checkHoldSelector, checkSelector, checkSettings } from '../limits/declaration.ts'
import type { LimitsReply } from '../limits/limit-calls.ts'
import { isFinished, noJob, seenOf } from '../records.ts'
import { checkScheduleName, declarationOf } from '../schedules/declaration.ts'
import type { SchedulesReply } from '../schedules/schedule-calls.ts'
import type { TurnJobs, TurnPage, TurnQuery, TurnRecord } from '../turns.ts'
import type {
  BulkJobOptions,
  GetJobOptions,
  JobCounts,
  JobError,
  JobFailureGroup,
  JobFilter,
  JobLimit,
  JobLimitOptions,
  JobPause,
  JobRecord,
  Jobs,
  JobUpdate,
  LimitSelector,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  PauseOptions,
  RetryJobOptions,
  ScheduleOptions,
  ScheduleRecord,
  UnreadNotification,
  WatchJobOptions
} from '../types.ts'
import { encodeValue } from '../values.ts'
import { checkText, filterOf } from './filter.ts'
import type { JobPoller, PollCall, PollOptions } from './job-poller.ts'

export interface JobsApiComponents {
  readonly access: Pick<JobAccess, 'ownActor'>
  readonly clock: Clock
  readonly client: LeaderClient<Call>
  readonly poller: JobPoller
  readonly decoding: DecodeLimit
  readonly messageBytes: number
  random(): number
  /** Whether any peer is reconnecting. */
  hasAbsentPeers(): boolean
  /** Resolves the send options of a schedule's job. */
  templates(): Templates
  waits(): JobWaits
}

/** A node that has just started needs a moment to hear of the control plane. */
const DISCOVERY_MS = 2_000
const DISCOVERY_POLL_MS = 50
const SEE_RECORD = 'To see what it waits for, use jobs.get() or phoenix jobs show.'

export class JobsApi implements TurnJobs {
  readonly #components: JobsApiComponents
  readonly #caller: string | undefined

  /** `caller` is the outside client for which a gateway acts. */
  constructor(components: JobsApiComponents, caller?: string) {
    this.#components = components
    this.#caller = caller
  }

  /** Here and below, a typed client passes the `type` that it expects. */
  async get(agent: string, id: string, options: GetJobOptions = {}, type?: string): Promise<JobRecord | undefined> {
    checkCall(agent, id, options, 'data', 'steps')
    const [data, steps] = [flagOf('data', options.data), flagOf('steps', options.steps)]
    const call = { op: 'get', agent, id, data, steps } as const
    const record = await this.#call<WireRecord | undefined>(call, options)
    if (record !== undefined) checkType(record, type)
    return record && this.#recordOf(record)
  }

  result<T = Payload>(agent: string, id: string, options: WaitOptions = {}, type?: string): Promise<T> {
    const job = { agent }
    return this.#components.waits().trackResult(job, this.#result<T>(job, id, options, type))
  }

  async #result<T>(job: AwaitedJob, id: string, options: WaitOptions, type: string | undefined): Promise<T> {
    const { agent } = job
    checkCall(agent, id, options)
    const record = await this.#succeeded(job, id, options)
    const { result, error } = record
    checkType(record, type)
    if (error !== undefined && !hasCommittedResult(error, result)) throw new RemoteError(error)
    return this.#decode(result) as T
  }

  /** Waits for the end of a job. Rejects unless its handler has returned, or has committed a result. */
  succeeded(agent: string, id: string): Promise<WireRecord> {
    const job = { agent }
    return this.#components.waits().trackResult(job, this.#succeeded(job, id, {}))
  }

  async #succeeded(job: AwaitedJob, id: string, options: WaitOptions): Promise<WireRecord> {
    const { agent } = job
    const poll = this.#poller(job, id, options)
    for (;;) {
      const { record } = await poll(undefined)
      const { error, result } = record
      if (error?.code === 'ERR_UNFINISHED' && record.state === 'succeeded' && !hasCommittedResult(error, result))
        throw new RemoteError(error)
      if (record.state === 'succeeded') return record
      if (record.state === 'failed') throw withFailedAt(fromAnswerShape(record.error!), record.finishedAt!)
      if (record.state !== 'cancelled') continue
      const doubt = error?.code === 'ERR_ABORTED' ? ` ${error.message}` : ''
      throw new MeshError('ERR_ABORTED', `Job "${id}" was cancelled.${doubt}`, { details: { agent, id } })
    }
  }

  watch(agent: string, id: string, options: WatchJobOptions = {}, type?: string): AsyncIterable<JobUpdate> {
    checkCall(agent, id, options, 'after')
    const { after = 0 } = options
    if (!isCount(after)) throw invalidOption('after', 'the sequence of an update (a non-negative integer)')
    const job = { agent }
    return this.#components.waits().trackUpdates(job, this.#watch(this.#poller(job, id, options), after, type))
  }

  async *#watch(poll: Poll, after: number, type: string | undefined): AsyncGenerator<JobUpdate> {
    let sequence = after
    let reported: string | undefined
    for (;;) {
      const { record, parts, last, dropped = 0 } = await poll(sequence)
      checkType(record, type)
      const { state } = record
      const isFinal = isFinished(state)
      if (!isFinal && seenOf(record) !== reported) yield { kind: 'state', sequence, state, job: this.#recordOf(record) }
      reported = seenOf(record)
      for (const part of parts) {
        const skipped = part.sequence - 1 - sequence
        sequence = part.sequence
        const { attempt, step } = part
        const progress = this.#decode(part)
        // Spreads are slow, and this runs for each token.
        const update: JobUpdate = step
          ? { kind: 'progress', sequence, attempt, step, progress }
          : { kind: 'progress', sequence, attempt, progress }
        yield skipped > 0 ? { ...update, skipped } : update
      }
      if (!isFinal || sequence < last) continue
      yield { kind: 'state', sequence, state, job: this.#recordOf(record), ...skipping(dropped - sequence) }
      return
    }
  }

  /** Reports a missing control plane, but not while peers are reconnecting, because the voters may be among them. */
  async #pollFirst(call: PollCall, signal: WaitOptions['signal']): Promise<PollReply> {
    const { hasAbsentPeers } = this.#components
    for (;;) {
      const hadAbsentPeers = hasAbsentPeers()
      try {
        return await this.#poll(call, { signal })
      } catch (error) {
        if ((error as MeshError).code !== 'ERR_NO_QUORUM' || !(hadAbsentPeers || hasAbsentPeers())) throw error
      }
    }
  }

  /** Without a `timeout`, only the first answer is bounded. Later outages are waited out. */
  #poller(job: AwaitedJob, id: string, { timeout, signal }: WaitOptions): Poll {
    const { agent } = job
    const { clock } = this.#components
    const deadline = clock.monotonic() + (timeout ?? Number.POSITIVE_INFINITY)
    let seen: string | undefined
    let streaming: WireRecord | undefined
    return async (after) => {
      const left = seen === undefined && timeout === undefined ? undefined : Math.max(0, deadline - clock.monotonic())
      const late = (): MeshError =>
        new MeshError('ERR_TIMEOUT', `Job "${id}" is still ${seen} after ${timeout} ms. It continues. ${SEE_RECORD}`, {
          details: { agent, id }
        })
      const call: PollCall = { op: 'poll', agent, id, after, seen, pauses: true }
      const reply = await (left === undefined
        ? this.#pollFirst(call, signal)
        : this.#poll(call, { timeout: left, signal, late, streaming }))
      if (reply.record === undefined) throw noJob(agent, id)
      job.record = reply.record
      seen = seenOf(reply.record)
      streaming = isStreaming(reply) ? reply.record : undefined
      return reply as PollReply & { record: WireRecord }
    }
  }

  list(options: ListJobsOptions = {}): AsyncIterable<JobRecord> {
    const filter = filterOf('list', options, 'after')
    return this.#list(filter, { ...options }, options.after === undefined ? undefined : positionOf(options.after))
  }

  listTurns(submitter: string, options: ListJobsOptions): AsyncIterable<TurnRecord> {
    return this.#list({ agent: options.agent, turnsOf: submitter }, options)
  }

  async readTurn(agent: string, id: string, query: TurnQuery): Promise<TurnPage | undefined> {
    const { after, seen, note, signal } = query
    const timeout = seen === undefined ? undefined : Number.POSITIVE_INFINITY
    const call = { op: 'poll', agent, id, after, seen, note } as const
    const { record, parts, last } = await this.#poll(call, { timeout, signal })
    if (record === undefined) return undefined
    const decoded = parts.map((part) => ({ sequence: part.sequence, attempt: part.attempt, data: this.#decode(part) }))
    const turn = { ...this.#recordOf(record), retryable: record.error?.retryable }
    return { record: turn, parts: decoded, last }
  }

  get hasControlPlane(): boolean {
    return this.#components.client.hasTarget
  }

  async requireControlPlane(): Promise<void> {
    const { clock, client } = this.#components
    const deadline = clock.monotonic() + DISCOVERY_MS
    while (!client.hasTarget && client.unavailable().code === 'ERR_NO_CONSENSUS') {
      if (clock.monotonic() >= deadline) throw client.unavailable()
      await sleep(clock, DISCOVERY_POLL_MS)
    }
  }

  async *#list(filter: ListFilter, options: WaitOptions, start?: ListReply['before']): AsyncGenerator<JobRecord> {
    let before = start
    do {
      const page = await this.#call<ListReply>({ op: 'list', ...filter, before }, options)
      for (const [i, record] of page.records.entries())
        yield { ...this.#recordOf(record), cursor: page.positions[i]!.join('.') }
      before = page.before
    } while (before !== undefined)
  }

  async counts(options: WaitOptions = {}): Promise<JobCounts[]> {
    checkOptions(options)
    return this.#call({ op: 'counts' }, options)
  }

  /** Without an `id` it makes one, so that repeating the call after a lost answer stores nothing twice. */
  async notify(
    agent: string,
    id: string,
    name: string,
    data?: unknown,
    options: NotifyOptions = {}
  ): Promise<NotifyStatus> {
    const { random, messageBytes } = this.#components
    checkCall(agent, id, options, 'id')
    checkNotificationName(name)
    const nonce = Math.floor(random() * 2 ** 52)
    const { id: key = `call ${nonce}` } = options
    checkText('id', key)
    const value = encodeValue(data, 'notification', messageBytes)
    if (value.data.length > MAX_NOTIFICATION_BYTES) {
      const summary = `The notification has ${value.data.length} bytes, more than ${formatSize(MAX_NOTIFICATION_BYTES)}.`
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} Store its data elsewhere, and pass a reference.`)
    }
    const body = new ByteWriter(value.data.length + 8)
    writeValue(body, value)
    const call = { op: 'notify', agent, id, name, key, nonce } as const
    const reply = await this.#call<NotifyReply>(call, options, { body: body.view() })
    if (reply.status === 'unknown') throw noJob(agent, id)
    if (reply.status === 'full') throw new MeshError('ERR_QUEUE_FULL', reply.why, { details: { agent, id } })
    return reply.status
  }

  cancel(agent: string, id: string, options: WaitOptions = {}): Promise<boolean> {
    return this.#control({ op: 'cancel', agent, id }, options, (state) => state === 'cancelled')
  }

  async retry(agent: string, id: string, options: Parameters<Jobs['retry']>[2] = {}): Promise<boolean> {
    checkOptions(options, 'discardSteps', 'budget')
    const { discardSteps: flag, budget, ...wait } = options
    const discardSteps = flagOf('discardSteps', flag)
    const amounts = budget === undefined ? undefined : amountsOf('budget', budget)
    const call = { op: 'retry', agent, id, discardSteps, budget: amounts } as const
    return this.#control(call, wait, (state) => !isFinished(state))
  }

  async failures(options: JobFilter = {}): Promise<JobFailureGroup[]> {
    const call = { op: 'scan', action: 'failures', ...filterOf('failures', options) } as const
    const groups = new Map<string, JobFailureGroup>()
    let before: ListReply['before']
    do {
      const page = await this.#call<FailuresReply>({ ...call, before }, options)
      for (const group of page.groups) {
        const key = JSON.stringify([group.agent, group.type, group.code])
        const known = groups.get(key) ?? { ...group, count: 0 }
        groups.set(key, { ...(known.lastAt < group.lastAt ? group : known), count: known.count + group.count })
      }
      before = page.before
    } while (before !== undefined)
    return [...groups.values()].sort((a, b) => b.count - a.count || b.lastAt - a.lastAt)
  }

  retryAll(filter: BulkJobOptions & RetryJobOptions, options?: BulkJobOptions & RetryJobOptions): Promise<number> {
    return this.#changeAll('retry', filter, options)
  }

  cancelAll(filter: BulkJobOptions, options?: BulkJobOptions): Promise<number> {
    return this.#changeAll('cancel', filter, options)
  }

  purge(filter: BulkJobOptions, options?: BulkJobOptions): Promise<number> {
    return this.#changeAll('purge', filter, options)
  }

  /** Each page is counted before it is changed. That count stands in for an answer that was lost. */
  async #changeAll(
    action: 'retry' | 'cancel' | 'purge',
    first: BulkJobOptions & RetryJobOptions,
    second: typeof first = {}
  ): Promise<number> {
    const others = ['dryRun', 'onProgress', ...(action === 'retry' ? ['discardSteps'] : [])]
    const filter = filterOf(action, first, ...others)
    checkOptions(second, ...others)
    const options = { ...first, ...second, dryRun: first.dryRun || second.dryRun }
    const { onProgress = () => {} } = options
    if (typeof onProgress !== 'function') throw invalidOption('onProgress', 'a function')
    const dryRun = flagOf('dryRun', options.dryRun)
    let call: Call = { op: 'scan', action, ...filter, discardSteps: flagOf('discardSteps', options.discardSteps) }
    let count = 0
    let isSent = false
    try {
      do {
        const found: BulkReply = await this.#call({ ...call, dryRun: true }, options)
        let done = found
        if (!dryRun && found.count > 0) {
          let inDoubt = false
          const repeated = (): boolean => (inDoubt = true)
          isSent = true
          const page = { ...call, index: found.index, through: found.before?.[1] }
          done = await this.#call<BulkReply>(page, options, { repeated })
          if (inDoubt && done.before === undefined) done = { ...done, count: Math.max(done.count, found.count) }
        }
        if (done.count > 0) onProgress((count += done.count))
        call = { ...call, index: found.index, before: done.before ?? found.before }
      } while (call.before !== undefined)
      return count
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      const details = { ...error.details, count: dryRun ? 0 : count }
      const changed = isSent ? `At least ${count} jobs were already changed.` : 'No job was changed.'
      throw new MeshError(error.code as ErrorCode, `${error.message.replace(/\.?$/, '.')} ${changed}`, {
        cause: error,
        details
      })
    }
  }

  /** After a lost answer, the state shows whether the first call took effect. */
  async #control(
    call: ControlCall,
    options: WaitOptions,
    isDone: (state: JobRecord['state']) => boolean
  ): Promise<boolean> {
    checkCall(call.agent, call.id, options)
    let inDoubt = false
    const repeated = (error: MeshError): boolean => (inDoubt ||= mayHaveApplied(error))
    const { changed, state } = await this.#call<ControlReply>(call, options, { repeated })
    return changed || (inDoubt && state !== undefined && isDone(state))
  }

  pause(agent: string, options: PauseOptions = {}): Promise<boolean> {
    return this.#setPause(agent, options, true)
  }

  resume(agent: string, options: PauseOptions = {}): Promise<boolean> {
    return this.#setPause(agent, options, false)
  }

  async #setPause(agent: string, options: PauseOptions, paused: boolean): Promise<boolean> {
    checkText('agent', agent)
    checkOptions(options, 'type')
    if (options.type !== undefined) checkText('type', options.type)
    return this.#change({ op: 'pause', agent, type: options.type, paused }, options)
  }

  async pauses(options: WaitOptions = {}): Promise<JobPause[]> {
    checkOptions(options)
    return this.#call({ op: 'pauses' }, options)
  }

  async limit(selector: LimitSelector, options: JobLimitOptions): Promise<boolean> {
    const checked = checkSelector(selector)
    checkOptions(options, 'concurrency', 'rate', 'per', 'weight')
    const call = { op: 'limit', ...checked, settings: checkSettings(checked, options) } as const
    return this.#declare(() => this.#change(call, options), options)
  }

  async unlimit(selector: LimitSelector, options: WaitOptions = {}): Promise<boolean> {
    checkOptions(options)
    return this.#change({ op: 'limit', ...checkSelector(selector) }, options)
  }

  async liftHolds(selector: LimitSelector, options: WaitOptions = {}): Promise<boolean> {
    checkOptions(options)
    return this.#change({ op: 'lift', ...checkHoldSelector(selector) }, options)
  }

  async limits(options: WaitOptions = {}): Promise<JobLimit[]> {
    checkOptions(options)
    const limits: JobLimit[] = []
    let after: string | undefined
    do {
      const page = await this.#call<LimitsReply>({ op: 'limits', after }, options)
      limits.push(...page.limits)
      after = page.after
    } while (after !== undefined)
    return limits
  }

  /** A program declares at its start, and waits for the voters. An outside client gets an answer in time, and repeats. */
  #declare<T>(declare: () => Promise<T>, { timeout }: WaitOptions): Promise<T> {
    return timeout !== undefined || this.#caller !== undefined ? declare() : awaitVoters(declare)
  }

  async schedule(name: string, options: ScheduleOptions): Promise<ScheduleRecord> {
    const { templates, messageBytes } = this.#components
    const { call, body } = declarationOf(name, options, templates(), messageBytes)
    return this.#declare(() => this.#call<ScheduleRecord>(call, options, { body }), options)
  }

  async schedules(options: GetJobOptions = {}): Promise<ScheduleRecord[]> {
    checkOptions(options, 'data')
    const call = { op: 'schedules', data: flagOf('data', options.data) } as const
    const records: ScheduleRecord[] = []
    for (;;) {
      const page = await this.#call<SchedulesReply>({ ...call, after: records.at(-1)?.name }, options)
      for (const { data, ...record } of page.records)
        records.push(data ? { ...record, data: this.#decode(data) } : record)
      if (!page.more) return records
    }
  }

  async runSchedule(name: string, options: WaitOptions = {}): Promise<{ agent: string; id: string }> {
    checkScheduleName(name)
    checkOptions(options)
    const nonce = Math.floor(this.#components.random() * 2 ** 52)
    return this.#call({ op: 'run', name, nonce }, options)
  }

  async unschedule(name: string, options: WaitOptions = {}): Promise<boolean> {
    checkScheduleName(name)
    checkOptions(options)
    return this.#change({ op: 'unschedule', name }, options)
  }

  /** Resolves with whether the call changed anything. After a lost answer, the first call counts as having done so. */
  async #change(call: Call, options: WaitOptions): Promise<boolean> {
    let inDoubt = false
    const repeated = (error: MeshError): boolean => (inDoubt ||= mayHaveApplied(error))
    return (await this.#call(call, options, { repeated })) === true || inDoubt
  }

  #call<Reply>(call: Call, options: WaitOptions, more?: Pick<CallOptions, 'repeated' | 'body'>): Promise<Reply> {
    const { timeout, signal } = options
    const order = orderOf(call)
    return this.#components.client.call<Reply>(this.#withActor(call), {
      timeout,
      stallTimeout: DEFAULT_TIMEOUT_MS,
      signal,
      order,
      ...more
    })
  }

  #poll(call: PollCall, options: PollOptions): Promise<PollReply> {
    return this.#components.poller.poll(this.#withActor(call), options)
  }

  #withActor<T extends Call>(call: T): T {
    const caller = this.#caller
    return { ...call, ...(caller === undefined ? this.#components.access.ownActor(call.op) : { caller }) }
  }

  #decode(value: Value | undefined): Payload {
    if (value === undefined) return undefined
    const { code, data } = value
    const { decoding } = this.#components
    return needsCheck(data, 0, code, decoding)
      ? readDataWithin(new Uint8Array(data), code, decoding)
      : (readDataCopy(data, 0, code) as Payload)
  }

  /** Any notifier can write this data. So the values share one limit, and one that cannot be decoded fails no call. */
  #unreadOf(unread: readonly WireUnread[]): UnreadNotification[] {
    let left = this.#components.decoding.decodedBytes
    return unread.map(({ value, ...known }) => {
      if (value === undefined || value.code === NO_VALUE.code) return known
      try {
        if (value.code === DataCode.messagepack) left -= estimateSize(value.data, 'messagepack', left)
        return { ...known, data: this.#decode(value) }
      } catch {
        return { ...known, truncated: true }
      }
    })
  }

  #recordOf({ unread, ...wire }: WireRecord): JobRecord {
    const { data, truncated, progress, result, error, priority, steps, undo, usage, totalUsage, budget, ...record } =
      wire
    return {
      ...record,
      ...(usage && { usage: Object.fromEntries(usage) }),
      ...(totalUsage && { totalUsage: Object.fromEntries(totalUsage) }),
      ...(budget && { budget: Object.fromEntries(budget) }),
      priority: priority as Priority,
      progress: this.#decode(progress),
      result: this.#decode(result),
      error: error && errorOf(error),
      ...(undo && {
        undo: { ...undo, failures: undo.failures.map(({ step, error }) => ({ step, error: errorOf(error) })) }
      }),
      ...(steps && { steps: steps.map((step) => (step.value ? { ...step, value: this.#decode(step.value) } : step)) }),
      ...(unread && { unread: this.#unreadOf(unread) }),
      ...(data !== undefined && { data: this.#decode(data) }),
      ...(truncated && { truncated })
    }
  }
}

/** Waits for news of a job. With `after`, any new part or state is news; otherwise only the end. */
type Poll = (after: number | undefined) => Promise<PollReply & { record: WireRecord }>

type ControlCall = CallOf<'cancel' | 'retry'>

type ListFilter = WireFilter & { readonly turnsOf?: string }

function errorOf({ name, code, message, detailsJson, child }: NonNullable<WireRecord['error']>): JobError {
  const details = decodeDetails(detailsJson)
  return { name, code, message, ...(details && { details }), ...(child && { child }) }
}

function checkType({ agent, id, type }: WireRecord, expected: string | undefined): void {
  if (expected === undefined || expected === type) return
  const message = `Job "${id}" has the type "${type}", not "${expected}". Ask that operation for it.`
  throw new MeshError('ERR_NO_JOB', message, { details: { agent, id } })
}

/** Whether the next parts are likely to fit in the reply to a `follow` call. */
function isStreaming({ parts, last }: PollReply): boolean {
  return parts.at(-1)?.sequence === last && parts.reduce((sum, { data }) => sum + data.length, 0) <= FOLLOWED_BYTES
}

function skipping(skipped: number): { skipped: number } | undefined {
  return skipped > 0 ? { skipped } : undefined
}

function checkCall(agent: unknown, id: unknown, options: WaitOptions, ...more: string[]): void {
  checkText('agent', agent)
  checkText('id', id)
  checkOptions(options, ...more)
}

function checkOptions(options: WaitOptions, ...more: string[]): void {
  checkObject(options)
  checkWaitKeys(options, ...more)
  checkWait(options)
}

function flagOf(key: string, value: unknown = false): boolean {
  if (typeof value !== 'boolean') throw invalidOption(key, 'true or false')
  return value
}

function positionOf(cursor: unknown): ListReply['before'] {
  const match = typeof cursor === 'string' ? /^(\d{1,9})\.(\d{1,15})$/.exec(cursor) : null
  if (match === null) throw invalidOption('after', 'the cursor of a job that list() has yielded')
  return [Number(match[1]), Number(match[2])]
}

function mayHaveApplied({ code }: MeshError): boolean {
  return code !== 'ERR_NOT_LEADER' && code !== 'ERR_OVERLOADED'
}

function hasCommittedResult(error: NonNullable<WireRecord['error']>, result: WireRecord['result']): boolean {
  return error.code === 'ERR_UNFINISHED' && result !== undefined && result.code !== NO_VALUE.code
}

/** The calls that can have a large body keep their order among those for the same job or schedule. */
function orderOf(call: Call): Set<string> | undefined {
  if (call.op === 'notify') return new Set([`notify ${call.agent} ${call.id}`])
  return call.op === 'schedule' || call.op === 'unschedule' ? new Set([`schedule ${call.name}`]) : undefined
}
