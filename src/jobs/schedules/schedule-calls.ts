/** The leader's side of the calls that declare, list and delete schedules. */

import { MeshError } from '../../../protocols/errors.ts'
import {
  Admission,
  MAX_SCHEDULE_TABLE_BYTES,
  MAX_SCHEDULES,
  ScheduleResult
} from '../../../protocols/replicated-jobs/constants.ts'
import type { CallOf, Schedule, ScheduleDefinition, Value } from '../../../protocols/replicated-jobs/messages.ts'
import type { MayRead } from '../access.ts'
import { NONE } from '../core/rows.ts'
import type { Intake } from '../leader/intake.ts'
import type { Dispatching } from '../leader/job-dispatcher.ts'
import type { ScheduleRecord } from '../types.ts'
import { checkScheduleName, firstTick } from './declaration.ts'
import { ScheduleBudget } from './schedule-budget.ts'
import { attributesOf, checkScheduleSize, decodeScheduledJob, encodeScheduledJob, isSameJob } from './scheduled-job.ts'
import type { Ticker } from './ticker.ts'

type WireSchedule = Omit<ScheduleRecord, 'data'> & { readonly data?: Value }

const PAGE_RECORDS = { plain: 200, withData: 32 }

type ScheduleCallsComponents = Dispatching & { intake: Intake; ticker: Ticker }

export interface SchedulesReply {
  readonly records: readonly WireSchedule[]
  /** Whether further schedules follow. */
  readonly more: boolean
}

export class ScheduleCalls {
  readonly #components: ScheduleCallsComponents
  #account: ScheduleBudget | undefined

  constructor(components: ScheduleCallsComponents) {
    this.#components = components
  }

  /** Read it only after `confirm`, when the table has all that earlier leaders committed. */
  get #budget(): ScheduleBudget {
    if (this.#account !== undefined) return this.#account
    this.#account = new ScheduleBudget()
    for (const { definition } of this.#components.state.table.schedules.values()) this.#account.add(definition)
    return this.#account
  }

  async declare(peer: string, call: CallOf<'schedule'>, body: Uint8Array): Promise<WireSchedule> {
    const { state, intake, access, confirm, emit } = this.#components
    const { name, cron, timezone, overlap } = call
    checkScheduleName(name)
    checkScheduleSize(name, body)
    const declared = decodeScheduledJob(body)
    await confirm()
    const known = state.table.schedules.get(name)
    const before = known?.definition
    const source = access.scheduleSource(peer, call, declared.attributes, before && attributesOf(before).source)
    const job = { ...declared, attributes: { ...declared.attributes, source } }
    const submitter = intake.check(peer, job.attributes, [job])
    const definition = { cron, timezone, overlap, ...submitter, job: encodeScheduledJob(job) }
    checkScheduleSize(name, definition.job)
    this.#own(peer, call)
    const keepsTicks = before?.cron === cron && before.timezone === timezone
    if (keepsTicks && before.overlap === overlap && isSameJob(decodeScheduledJob(before.job), job))
      return recordOf(known!)
    const nextAt = keepsTicks ? known!.nextAt : firstTick(cron, timezone, this.#startOf(known))
    if (!this.#budget.fits(definition, before)) throw tooManySchedules(name)
    await this.#commit(name, known, definition, nextAt)
    if (before !== undefined) emit({ kind: 'schedule-replaced', name, peer, cron, previousCron: before.cron })
    return recordOf({ name, definition, nextAt, last: known?.last })
  }

  /** A new expression takes over a tick that is due and has not fired, and never repeats one that has. */
  #startOf(known: Schedule | undefined): number {
    const now = this.#components.clock.now()
    if (known === undefined) return now
    return known.nextAt !== 0 && known.nextAt <= now ? known.nextAt - 1 : Math.max(now, known.last?.at ?? 0)
  }

  async delete(peer: string, call: CallOf<'unschedule'>): Promise<boolean> {
    await this.#components.confirm()
    const known = this.#own(peer, call)
    if (known !== undefined) await this.#commit(call.name, known, undefined, 0)
    return known !== undefined
  }

  /** A run is a tick that leaves the next one in place, so `overlap` applies to it and counts it. */
  async run(peer: string, call: CallOf<'run'>): Promise<{ agent: string; id: string }> {
    const { clock, state, proposer, ticker, confirm } = this.#components
    await confirm()
    const schedule = this.#own(peer, call)
    if (schedule === undefined)
      throw new MeshError('ERR_NO_JOB', `There is no schedule "${call.name}". Declare it first.`)
    const { name, revision, nextAt, definition, last } = schedule
    const id = `${name}@run-${call.nonce.toString(36)}`
    const agent = last?.id === id ? last.agent : attributesOf(definition).routing!.target!
    if (last?.id === id || state.table.find(agent, id) !== NONE) return { agent, id }
    await ticker.cancelOutdated(schedule).catch(() => {})
    const at = Math.floor(clock.now())
    const batch = encodeScheduledJob(decodeScheduledJob(definition.job), id, at)
    const index = proposer.addBatch(definition, batch, 1, { name, revision, at, nextAt })
    const result = (await proposer.committed).results[index]
    if (result === Admission.stored) return { agent, id }
    if (result === ScheduleResult.stale) throw keepsChanging(name)
    if (result !== ScheduleResult.overlap)
      throw new MeshError('ERR_LIMIT', `The backlog has no room for the job of schedule "${name}" (limits.jobBacklog).`)
    const problem = `Schedule "${name}" has overlap: 'skip', and its job "${last!.id}" is unfinished.`
    throw new MeshError('ERR_CONFLICT', `${problem} Wait for that job, or cancel it.`)
  }

  /** Call within `Queries.scan`. */
  list(peer: string, { after, data = false, ...actor }: CallOf<'schedules'>): SchedulesReply {
    const { state, access } = this.#components
    const mayRead = access.reader(peer, actor)
    const found = [...state.table.schedules.values()]
      .filter(({ name, definition }) => (after === undefined || name > after) && isReadable(definition, mayRead))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
    const records = found.slice(0, data ? PAGE_RECORDS.withData : PAGE_RECORDS.plain).map((one) => recordOf(one, data))
    return { records, more: found.length > records.length }
  }

  /** Throws `ERR_FORBIDDEN` for another owner's schedule, whatever its definition. */
  #own(peer: string, { name, ...actor }: CallOf<'schedule' | 'unschedule' | 'run'>): Schedule | undefined {
    const { state, access } = this.#components
    const known = state.table.schedules.get(name)
    if (known === undefined || isReadable(known.definition, access.reader(peer, actor))) return known
    throw access.notOwner(peer, actor.caller, `Schedule "${name}"`)
  }

  async #commit(
    name: string,
    known: Schedule | undefined,
    definition: ScheduleDefinition | undefined,
    nextAt: number
  ): Promise<void> {
    const { proposer, ticker } = this.#components
    const index = proposer.add({ kind: 'schedule', name, revision: known?.revision ?? 0, definition, nextAt })
    this.#budget.add(definition)
    const result = (await proposer.committed).results[index]
    this.#budget.add(result === ScheduleResult.changed ? known?.definition : definition, -1)
    if (result === ScheduleResult.full) throw tooManySchedules(name)
    // The client repeats the call, which is then compared with the other change.
    if (result === ScheduleResult.stale) throw keepsChanging(name)
    ticker.review()
  }
}

function isReadable(definition: ScheduleDefinition, mayRead: MayRead): boolean {
  return mayRead(definition.owner, { attributes: attributesOf(definition), tick: true })
}

function recordOf({ name, definition, nextAt, last }: Omit<Schedule, 'revision'>, withData = false): WireSchedule {
  const { cron, timezone, overlap, owner } = definition
  const { routing, type } = attributesOf(definition)
  const ticks = { nextAt: nextAt || undefined, lastAt: last?.at, lastJob: last?.id }
  const job = withData ? decodeScheduledJob(definition.job) : undefined
  const data = job && { data: { code: job.code, data: job.data } }
  return { name, cron, timezone, agent: routing!.target!, type, overlap, owner, ...ticks, ...data }
}

function keepsChanging(name: string): MeshError {
  return new MeshError('ERR_OVERLOADED', `Schedule "${name}" keeps being changed by other calls.`)
}

function tooManySchedules(name: string): MeshError {
  const limit = `The control plane keeps at most ${MAX_SCHEDULES} schedules, with ${MAX_SCHEDULE_TABLE_BYTES} bytes in all.`
  const remedy = 'The last 5 % are for owners and agents with few. Delete some with jobs.unschedule().'
  return new MeshError('ERR_LIMIT', `Schedule "${name}" does not fit. ${limit} ${remedy}`)
}
