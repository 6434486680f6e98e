/** Loads the jobs that the scheduler chooses into the dispatcher, a window at a time. */

import { toRemoteShape } from '../../../protocols/errors.ts'
import { Wakeup } from '../../base/wakeup.ts'
import { InheritedKeys } from '../core/inherited-keys.ts'
import type { Flow } from '../core/job-table.ts'
import { NONE, Status } from '../core/rows.ts'
import type { FlowQueue } from '../core/scheduler.ts'
import type { Dispatching } from './job-dispatcher.ts'
import type { JobSend, Occupancy } from './job-send.ts'
import { MAX_JOBS, Window } from './window.ts'

/** The loaded jobs of all flows that have not started. Each flow gets the minimum. */
const TOTAL = { jobs: 32_768, bytes: 32 * 2 ** 20 }
const MINIMUM = { jobs: 8, bytes: 1 }
/** The jobs of one urgency that are loaded beside a full window. */
const BYPASS_JOBS = 64
/** A new leader waits this long for all workers, so that jobs keep their order. Then later jobs go ahead. */
const REPORT_GRACE_MS = 300
/** How long a job whose page cannot be read is passed over. */
const UNREADABLE_RETRY_MS = 5_000
/** How many of the newest jobs of its blocked lanes a flow loads as probes. */
const PROBES = { jobs: 8, intervalMs: 1_000 }
/** How long a flow without a free slot leaves its places to other flows. */
const YIELD_MS = 50

/** Invariant: a job is sent only while it is among the first `reach` of its flow's queue. */
export class Feeder {
  readonly #components: Dispatching
  readonly #windows = new Map<Flow, Window>()
  readonly #wakeup: Wakeup
  /** The contended flows that have more jobs than their windows have grown to. */
  readonly #growing = new Set<Window>()
  /** Undefined once the workers of earlier leaders have reported. */
  #inherited: InheritedKeys | undefined
  #due = new Set<Window>()
  #isScheduled = false
  #stopped = false

  constructor(components: Dispatching) {
    const { clock, state, scheduler, roster } = (this.#components = components)
    const { flows, rows } = state.table
    const wakeAt = (): number => Math.ceil(scheduler.places.wakeAt - clock.now() + clock.monotonic())
    this.#wakeup = new Wakeup(clock, wakeAt, this.#fillDue)
    scheduler.places.onFreed = this.#schedule
    if (roster.silent.size > 0) this.#inherited = new InheritedKeys(state.table, clock.now())
    for (const flow of flows.values()) {
      const mayBeSent = roster.awaits(flow.agent) ? flow.reach : 0
      let position = 0
      for (const row of flow.queue.rowsIn(rows)) {
        const window = this.queued(flow, row)
        const isRunning = rows.status[row] === Status.running
        if (position++ >= mayBeSent && !isRunning) continue
        this.#hold(window, row)
        if (isRunning) scheduler.places.hold(row, false)
      }
    }
  }

  /** Skips the job until the workers of its agent have reported, or a lease has passed. */
  #hold(window: Window, row: number): void {
    ;(window.held ??= []).push(row)
    this.#components.scheduler.skip(row)
  }

  changed(row: number): void {
    this.#inherited?.changed(row)
  }

  queued(flow: Flow, row: number, resumes = false, hasQuota = false): Window {
    const queue = this.#components.scheduler.add(flow, row, resumes, hasQuota)
    let window = this.#windows.get(flow)
    if (window === undefined) this.#windows.set(flow, (window = new Window(queue, this.#wake)))
    this.#wake(window)
    return window
  }

  leaving(flow: Flow, row: number): void {
    this.#components.scheduler.remove(row)
    if (flow.queue.size > 1) return
    this.#growing.delete(this.#windows.get(flow)!)
    this.#windows.delete(flow)
  }

  /** The flow may have a job to send. */
  wake({ flow }: FlowQueue): void {
    const window = this.#windows.get(flow)
    if (window !== undefined) this.#wake(window)
  }

  /** Returns to the jobs that were skipped once their reason has gone, and shrinks the windows that are too large. */
  review(): void {
    const now = this.#components.clock.monotonic()
    const { roster, scheduler, dispatcher, sending } = this.#components
    let loaded: Map<Occupancy | undefined, JobSend[]> | undefined
    const unstarted = (window: Window): JobSend[] => (loaded ??= dispatcher.gate.unstarted()).get(window) ?? []
    if (roster.silent.size === 0) this.#inherited = undefined
    for (const window of this.#windows.values()) {
      const { queue, held } = window
      if (held !== undefined && !roster.awaits(queue.flow.agent)) {
        window.held = undefined
        void this.#release(window, held)
      }
      if (now >= window.retryAt) {
        window.retryAt = Number.POSITIVE_INFINITY
        void this.#release(window, window.unreadable.splice(0))
      }
      if (now >= window.probesAt) [window.probes, window.probesAt] = [PROBES.jobs, now + PROBES.intervalMs]
      const sends = window.size !== undefined && window.jobs > 0 ? unstarted(window) : []
      const workers = sends.length > 0 ? (sending.router.group(queue.flow.agent)?.targets.size ?? 0) : 0
      window.isPinned = workers > 1 && sends.every(({ wanted }) => (wanted?.peer ?? wanted?.key) !== undefined)
      if (sends.length > 0) this.#trim(window, sends, workers, now)
      if (queue.taken < queue.flow.queue.size) this.#wake(window)
    }
    for (const window of this.#growing.size > 0 ? this.#windows.values() : [])
      if (window.jobs > 0 && this.#isOutranked(window)) dispatcher.gate.recall(unstarted(window))
    if (scheduler.places.wakeAt < Number.POSITIVE_INFINITY) this.#schedule()
  }

  stop(): void {
    this.#stopped = true
    this.#wakeup.stop()
  }

  readonly #wake = (window: Window): void => {
    this.#due.add(window)
    this.#schedule()
  }

  /** Deferred, because the table calls it while it applies a command. */
  readonly #schedule = (): void => {
    if (!this.#isScheduled) queueMicrotask(this.#fillDue)
    this.#isScheduled = true
  }

  readonly #fillDue = (): void => {
    const { clock, state, scheduler } = this.#components
    if (this.#stopped) return
    if (scheduler.places.wakeAt < Number.POSITIVE_INFINITY) scheduler.places.poll(clock.now())
    const due = [...this.#due]
    this.#due = new Set()
    this.#isScheduled = false
    if (state.table.limits.size > 0)
      due.sort(({ queue: a }, { queue: b }) => a.flow.rank - b.flow.rank || a.servedAt - b.servedAt)
    for (const window of due) {
      // The answer to the submitter goes first, so that its next call overlaps with the jobs.
      if (window.queue.scopes.length > 0) this.#fill(window)
      else clock.endOfIteration(() => this.#fill(window))
    }
    if (scheduler.places.wakeAt < Number.POSITIVE_INFINITY) this.#wakeup.arm()
  }

  #isOpen(window: Window): boolean {
    return !this.#stopped && this.#windows.get(window.queue.flow) === window
  }

  #fill(window: Window): void {
    const { clock, roster, scheduler } = this.#components
    const { queue } = window
    if (!this.#isOpen(window) || window.waiting) return
    if (window.held !== undefined && clock.monotonic() - roster.since < REPORT_GRACE_MS) return
    this.#growing.delete(window)
    if (queue.scopes.length > 0 && this.#mustYield(window)) return
    const demand = this.#isOutranked(window) ? 0 : this.#demandOf(window)
    const jobs = Math.min(demand, Math.max(MINIMUM.jobs, TOTAL.jobs / this.#windows.size))
    const bytes = Math.max(MINIMUM.bytes, TOTAL.bytes / this.#windows.size)
    const now = clock.now()
    while (window.jobs < jobs && window.bytes < bytes) {
      let row = scheduler.next(queue, now)
      if (row === NONE && queue.blocked.size === 0) return
      if (row === NONE && window.probes > 0 && (row = scheduler.nextProbe(queue, now)) !== NONE) window.probes--
      if (row === NONE) break
      if (!this.#reaches(window, row) || !this.#take(window, row, window)) return
    }
    if (window.size !== undefined && window.jobs < MAX_JOBS && scheduler.next(queue, now) !== NONE)
      this.#growing.add(window)
    if (queue.urgent !== undefined) this.#fillBypasses(window, bytes / 4, now)
  }

  #fillBypasses(window: Window, bytes: number, now: number): void {
    for (const urgency of window.queue.urgent!.keys()) {
      for (const bypass = window.bypassFor(urgency); bypass.jobs < BYPASS_JOBS && bypass.bytes < bytes; ) {
        const row = this.#components.scheduler.nextUrgent(window.queue, urgency, now)
        if (row === NONE) break
        if (!this.#reaches(window, row) || !this.#take(window, row, bypass)) return
      }
    }
  }

  /** Returns false if the window now waits for a longer reach. */
  #reaches(window: Window, row: number): boolean {
    const { scheduler, proposer } = this.#components
    const { queue } = window
    const { flow } = queue
    const reach = scheduler.reachOf(row)
    if (reach <= flow.reach) return true
    // A contended flow needs the reach of its whole queue, which may be growing fast.
    proposer.add({ kind: 'reach', flow: flow.name, reach: reach + (queue.isContended ? reach : 0) + 2 * MAX_JOBS })
    void this.#wait(window, proposer.committed)
    return false
  }

  /** Returns false if the window now waits for the job's pages. */
  #take(window: Window, row: number, occupancy: Occupancy): boolean {
    const { state, scheduler, dispatcher, roster } = this.#components
    if (this.#inherited?.covers(row) && roster.awaits(window.queue.flow.agent)) {
      this.#hold(window, row)
      return true
    }
    scheduler.take(row)
    const stored = state.peek(row)
    if (stored === undefined) void this.#wait(window, this.#load(window, row, occupancy))
    else dispatcher.start(row, stored, occupancy)
    return stored !== undefined
  }

  /**
   * Whether a flow of a higher priority has jobs for the same handler that its small window keeps back. The workers know
   * nothing of those, and would give their slots to this flow.
   */
  #isOutranked({ queue: { flow } }: Window): boolean {
    const goesFirst = ({ queue: { flow: other }, isPinned }: Window): boolean =>
      other.rank < flow.rank && other.agent === flow.agent && other.type === flow.type && !isPinned
    return this.#growing.size > 0 && this.#growing.values().some(goesFirst)
  }

  /** Whether the room under its limits is for another flow: one that has a free slot, or a higher priority. */
  #mustYield(window: Window): boolean {
    const now = this.#components.clock.monotonic()
    const { flow, scopes } = window.queue
    const goesFirst = (other: Window): boolean =>
      other.queue.flow.rank < flow.rank &&
      other.isGrowing(now) &&
      other.queue.scopes.some((scope) => scopes.includes(scope))
    return now < window.yieldsUntil || this.#growing.values().some(goesFirst)
  }

  /** Puts back the jobs that wait for a slot: those beyond the demand, and those whose places another flow could use. */
  #trim(window: Window, sends: readonly JobSend[], workers: number, now: number): void {
    const { scheduler, dispatcher } = this.#components
    const surplus = window.trim(sends, workers, now)
    const blocking = sends
      .slice(0, sends.length - surplus.length)
      .filter((send) => window.isLate(send, now) && scheduler.blocksOthers(send.row))
    if (blocking.length > 0) window.yieldsUntil = now + YIELD_MS
    dispatcher.gate.recall([...blocking, ...surplus])
  }

  #demandOf(window: Window): number {
    const { dispatcher } = this.#components
    if (window.size === undefined && !window.queue.isContended) return MAX_JOBS
    if (window.size === undefined)
      dispatcher.gate.recall(window.onContended((window.jobs > 0 && dispatcher.gate.unstarted().get(window)) || []))
    return window.size!
  }

  async #wait(window: Window, work: Promise<unknown>): Promise<void> {
    window.waiting = true
    await work.catch(() => {})
    window.waiting = false
    this.#wake(window)
  }

  /** Returns skipped jobs to their lanes. A job that the log shows as running is loaded, whatever the limits are. */
  async #release(window: Window, rows: readonly number[]): Promise<void> {
    const { state, scheduler } = this.#components
    const isRunning = (row: number): boolean => state.table.rows.status[row] === Status.running
    for (const row of rows.toReversed()) if (this.#isSkipped(window, row) && !isRunning(row)) scheduler.putBack(row)
    this.#wake(window)
    for (const row of rows.filter(isRunning)) if (this.#isSkipped(window, row)) await this.#load(window, row)
  }

  #isSkipped(window: Window, row: number): boolean {
    const { state, scheduler, dispatcher } = this.#components
    const isTaken = this.#isOpen(window) && scheduler.isTaken(row) && state.table.flowOf(row) === window.queue.flow
    return isTaken && dispatcher.get(row) === undefined
  }

  async #load(window: Window, row: number, occupancy: Occupancy = window): Promise<void> {
    const { clock, state, scheduler, dispatcher, emit } = this.#components
    try {
      await state.read(row, (stored) => this.#isSkipped(window, row) && dispatcher.start(row, stored, occupancy))
    } catch (error) {
      if (!this.#isSkipped(window, row)) return
      const { code, message } = toRemoteShape(error)
      if (window.retryAt === Number.POSITIVE_INFINITY)
        emit({ kind: 'job-unreadable', agent: window.queue.flow.agent, code, message })
      window.retryAt = Math.min(window.retryAt, clock.monotonic() + UNREADABLE_RETRY_MS)
      window.unreadable.push(row)
      scheduler.places.release(row)
    }
  }
}
