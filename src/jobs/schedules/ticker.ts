/** Fires the ticks of all schedules while this node leads. */

import { toRemoteShape } from '../../../protocols/errors.ts'
import { Admission, ScheduleResult } from '../../../protocols/replicated-jobs/constants.ts'
import type { Schedule } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { ScheduleTable } from '../core/schedule-table.ts'
import type { JobEvent } from '../events.ts'
import type { JobProposer } from '../leader/proposer.ts'
import { decodeScheduledJob, encodeScheduledJob } from './scheduled-job.ts'
import { Ticks } from './ticks.ts'

/** Timers follow the monotonic clock, so this bounds the delay after the system time has been set. */
const MAX_SLEEP_MS = 5_000

type SkipReason = Extract<JobEvent, { kind: 'schedule-skipped' }>['reason']

const SKIP_REASONS: Readonly<Record<number, SkipReason>> = {
  [ScheduleResult.overlap]: 'overlap',
  [Admission.duplicate]: 'id-taken',
  [Admission.backlogFull]: 'backlog-full',
  [Admission.tooManyFlows]: 'backlog-full'
}

export interface TickerComponents {
  readonly clock: Clock
  readonly schedules: ScheduleTable
  readonly proposer: Pick<JobProposer, 'addBatch' | 'committed'>
  emit(event: JobEvent): void
}

/** Invariant: one round of ticks is being committed at a time. Without schedules there is no timer. */
export class Ticker {
  readonly #components: TickerComponents
  /** The revisions that this node cannot evaluate, for example because it lacks a time zone. */
  readonly #stalled = new WeakSet<Schedule>()
  #timer: Timer | undefined
  #firing = false
  #stopped = false

  constructor(components: TickerComponents) {
    this.#components = components
  }

  /** Call at the start, and when a schedule has changed. */
  review(): void {
    if (this.#components.schedules.size > 0) this.#sleep(0)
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
    const { clock, schedules } = this.#components
    const now = clock.now()
    const due: Schedule[] = []
    let next = Number.POSITIVE_INFINITY
    for (const schedule of schedules.values()) {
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
    for (const schedule of due) {
      if (this.#stopped) return
      try {
        this.#fire(schedule)
      } catch (error) {
        const { code, message } = toRemoteShape(error)
        this.#stalled.add(schedule)
        this.#components.emit({ kind: 'schedule-stalled', name: schedule.name, code, message })
      }
      // Counting missed ticks takes time, which must not add up and delay heartbeats.
      await new Promise<void>((resolve) => clock.endOfTurn(resolve))
    }
    await proposer.committed
    this.#firing = false
    this.review()
  }

  #fire({ name, revision, nextAt: since, definition, last }: Schedule): void {
    const { clock, proposer, emit } = this.#components
    const ticks = new Ticks(definition.cron, definition.timezone)
    const { latest: at, missed } = ticks.due(since, clock.now())
    const id = `${name}@${new Date(at).toISOString().replace('.000', '')}`
    const batch = encodeScheduledJob(decodeScheduledJob(definition.job), id, at)
    const index = proposer.addBatch(definition, batch, 1, { name, revision, at, nextAt: ticks.after(at) ?? 0 })
    const report = (result: number): void => {
      if (result === ScheduleResult.stale) return
      if (missed > 0) emit({ kind: 'schedule-missed', name, count: missed, since, at })
      const reason = SKIP_REASONS[result]
      if (reason !== undefined) emit({ kind: 'schedule-skipped', name, at, reason, lastJob: last?.id })
    }
    proposer.committed.then(
      ({ results }) => report(results[index]!),
      () => {}
    )
  }
}
