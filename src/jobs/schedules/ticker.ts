/** Fires the ticks of all schedules while this node leads. */

import { toRemoteShape } from '../../../protocols/errors.ts'
import { Admission, ScheduleResult } from '../../../protocols/replicated-jobs/constants.ts'
import type { Schedule } from '../../../protocols/replicated-jobs/messages.ts'
import type { Timer } from '../../base/ports.ts'
import { NONE, Status } from '../core/rows.ts'
import type { JobEvent } from '../events.ts'
import type { Dispatching } from '../leader/job-dispatcher.ts'
import { payersOf } from './schedule-budget.ts'
import { decodeScheduledJob, encodeScheduledJob, isSameJob } from './scheduled-job.ts'
import { Ticks } from './ticks.ts'

/** Timers follow the monotonic clock, so this bounds the delay after the system time has been set. */
const MAX_SLEEP_MS = 5_000

/** A round ends after this time, so that a tick that has become due waits no longer behind others. */
const MAX_ROUND_MS = 100

type SkipReason = Extract<JobEvent, { kind: 'schedule-skipped' }>['reason']

const SKIP_REASONS: Readonly<Record<number, SkipReason>> = {
  [ScheduleResult.overlap]: 'overlap',
  [Admission.duplicate]: 'id-taken',
  [Admission.backlogFull]: 'backlog-full',
  [Admission.tooManyFlows]: 'backlog-full'
}

/** Invariant: one round of ticks is being committed at a time. Without schedules there is no timer. */
export class Ticker {
  readonly #components: Dispatching
  /** The revisions that this node cannot evaluate, for example because it lacks a time zone. */
  readonly #stalled = new WeakSet<Schedule>()
  #timer: Timer | undefined
  #firing = false
  #stopped = false

  constructor(components: Dispatching) {
    this.#components = components
  }

  /** Call at the start, and when a schedule has changed. */
  review(): void {
    if (this.#components.state.table.schedules.size > 0) this.#sleep(0)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  #sleep(ms: number): void {
    if (this.#firing || this.#stopped) return
    this.#timer?.cancel()
    this.#timer = this.#components.clock.after(Math.min(ms, MAX_SLEEP_MS), () => this.#wake())
  }

  #wake(): void {
    const { clock, state } = this.#components
    const now = clock.now()
    const due: Schedule[] = []
    let next = Number.POSITIVE_INFINITY
    for (const schedule of state.table.schedules.values()) {
      if (schedule.nextAt === 0 || this.#stalled.has(schedule)) continue
      if (schedule.nextAt <= now) due.push(schedule)
      else next = Math.min(next, schedule.nextAt)
    }
    // A commit fails only when the leadership ends, and the next leader finds the tick still due.
    if (due.length > 0) this.#fireAll(due).catch(() => this.stop())
    else if (next !== Number.POSITIVE_INFINITY) this.#sleep(Math.ceil(next - now))
  }

  async #fireAll(due: readonly Schedule[]): Promise<void> {
    const { clock, proposer } = this.#components
    this.#firing = true
    const end = clock.monotonic() + MAX_ROUND_MS
    for (const schedule of lightestFirst(due)) {
      // An unreadable job stays, and the tick reports the overlap.
      await this.cancelOutdated(schedule).catch(() => {})
      if (this.#stopped) return
      try {
        this.#fire(schedule)
      } catch (error) {
        const { code, message } = toRemoteShape(error)
        this.#stalled.add(schedule)
        this.#components.emit({ kind: 'schedule-stalled', name: schedule.name, code, message })
      }
      // Counting missed ticks takes time, which must not add up and delay heartbeats.
      await new Promise<void>((resolve) => clock.endOfIteration(resolve))
      if (clock.monotonic() > end) break
    }
    await proposer.committed
    this.#firing = false
    this.review()
  }

  /**
   * Cancels the previous job if it has an earlier definition and is not running. It may never finish, and the tick's job
   * takes its place, so the schedule still has one unfinished job.
   */
  async cancelOutdated(schedule: Schedule): Promise<void> {
    const { state, dispatcher, proposer, emit } = this.#components
    const { name, definition, last } = schedule
    if (definition.overlap !== 'skip' || last === undefined) return
    const { agent, id } = last
    const row = state.table.find(agent, id)
    if (row === NONE || !this.#isIdle(row, agent)) return
    await state.read(row, (stored) => {
      if (this.#stopped || state.table.schedules.get(name) !== schedule || !this.#isIdle(row, agent)) return
      // Once the record has expired, any sender may have taken its id.
      if (stored.job.id !== id || stored.job.time !== last.at) return
      if (isSameJob({ ...stored.job, attributes: stored.attributes }, decodeScheduledJob(definition.job))) return
      const index = dispatcher.cancel(dispatcher.get(row) ?? dispatcher.create(row, stored))
      proposer.onApplied(index, (result) => result > 0 && emit({ kind: 'schedule-job-replaced', name, agent, id }))
    })
  }

  /** Whether a job is unfinished and in no wait or undo, and no worker is known to run it or may yet report that it does. */
  #isIdle(row: number, agent: string): boolean {
    const { state, dispatcher, roster } = this.#components
    if (state.table.rows.status[row]! >= Status.running || roster.awaits(agent)) return false
    if (state.table.resumesLater(row) || state.table.undoing.has(row)) return false
    const send = dispatcher.get(row)
    return send?.holder === undefined || (send.attempt?.running === false && send.bound === undefined)
  }

  #fire({ name, revision, nextAt: since, definition, last }: Schedule): void {
    const { clock, proposer, emit } = this.#components
    const ticks = new Ticks(definition.cron, definition.timezone)
    const { latest: at, missed } = ticks.due(since, clock.now())
    const id = `${name}@${new Date(at).toISOString().replace('.000', '')}`
    const batch = encodeScheduledJob(decodeScheduledJob(definition.job), id, at)
    const index = proposer.addBatch(definition, batch, 1, { name, revision, at, nextAt: ticks.after(at) ?? 0 })
    proposer.onApplied(index, (result) => {
      if (result === ScheduleResult.stale) return
      if (missed > 0) emit({ kind: 'schedule-missed', name, count: missed, since, at })
      const reason = SKIP_REASONS[result]
      if (reason !== undefined) emit({ kind: 'schedule-skipped', name, at, reason, lastJob: last?.id })
    })
  }
}

/** Orders by how many due schedules the owner and the agent have, and then by the time of the tick. */
function lightestFirst(due: readonly Schedule[]): Schedule[] {
  const entries = due.map((schedule) => ({ schedule, payers: payersOf(schedule.definition), load: 0 }))
  for (const side of [0, 1])
    for (const group of Map.groupBy(entries, ({ payers }) => payers[side]).values())
      for (const entry of group) entry.load += group.length
  return entries
    .sort((a, b) => a.load - b.load || a.schedule.nextAt - b.schedule.nextAt)
    .map(({ schedule }) => schedule)
}
