/** Loads the oldest queued jobs of each flow into the dispatcher, a window at a time. */

import { toRemoteShape } from '../../../protocols/errors.ts'
import type { Flow } from '../core/job-table.ts'
import { NONE } from '../core/rows.ts'
import type { Dispatching } from './job-dispatcher.ts'
import type { Occupancy } from './job-send.ts'

/** The loaded jobs that have not started: of one flow, and of all flows together. Each flow gets the minimum. */
const FLOW_JOBS = 1_024
const TOTAL = { jobs: 32_768, bytes: 32 * 2 ** 20 }
const MINIMUM = { jobs: 8, bytes: 1 }
/** So many jobs are sent only after the answer to their submitter, which can then work at the same time. */
const MANY_JOBS = 32
/** A new leader waits this long for all workers, so that jobs keep their order. Then later jobs go ahead. */
const REPORT_GRACE_MS = 300
/** How long a job whose page cannot be read is passed over. */
const UNREADABLE_RETRY_MS = 5_000
/** The newest jobs that a failing flow loads beyond its window each second. Retries come after them in the queue. */
const NEWEST = { jobs: 8, intervalMs: 1_000, scannedRows: 8 * FLOW_JOBS }

class Window implements Occupancy {
  readonly flow: Flow
  /** The rows up to the cursor. They are loaded, unless they were skipped. */
  readonly passed = new Set<number>()
  cursor = NONE
  jobs = 0
  bytes = 0
  /** The jobs that an earlier leader may have sent to a worker that has not reported. */
  held: Set<number> | undefined
  /** When the rows that could not be read are tried again, in monotonic ms. */
  retryAt = Number.POSITIVE_INFINITY
  /** The window waits for a page, or for a longer reach. */
  waiting = false
  /** When the newest jobs may next be loaded, in monotonic ms. */
  newestAt = 0
  readonly #wake: (window: Window) => void

  constructor(flow: Flow, wake: (window: Window) => void) {
    this.flow = flow
    this.#wake = wake
  }

  enter(bytes: number): void {
    this.jobs++
    this.bytes += bytes
  }

  leave(bytes: number): void {
    this.jobs--
    this.bytes -= bytes
    this.#wake(this)
  }

  pass(row: number): void {
    this.passed.add((this.cursor = row))
  }

  rewind(): void {
    this.passed.clear()
    this.cursor = NONE
    this.#wake(this)
  }
}

/** Invariant: a job is sent only while it is among the first `reach` of its flow's queue. */
export class Feeder {
  readonly #components: Dispatching
  readonly #windows = new Map<Flow, Window>()
  #due = new Set<Window>()
  #stopped = false

  constructor(components: Dispatching) {
    this.#components = components
    const { flows, rows } = components.state.table
    for (const flow of flows.values()) {
      if (flow.queue.size === 0) continue
      const window = this.queued(flow)
      if (!components.roster.awaits(flow.agent)) continue
      const held = (window.held = new Set())
      for (let row = flow.queue.head; row !== NONE && held.size < flow.reach; row = rows.next[row]!) held.add(row)
    }
  }

  queued(flow: Flow): Window {
    let window = this.#windows.get(flow)
    if (window === undefined) this.#windows.set(flow, (window = new Window(flow, this.#wake)))
    this.#wake(window)
    return window
  }

  leaving(flow: Flow, row: number): void {
    const window = this.#windows.get(flow)
    if (window === undefined) return
    if (window.cursor === row) window.cursor = this.#components.state.table.rows.previous[row]!
    window.passed.delete(row)
    window.held?.delete(row)
    if (flow.queue.size === 1) this.#windows.delete(flow)
    else this.#wake(window)
  }

  /** Returns to the jobs that were skipped, once their reason has gone. */
  review(now: number): void {
    for (const window of this.#windows.values()) {
      const isReleased = window.held !== undefined && !this.#components.roster.awaits(window.flow.agent)
      if (isReleased) window.held = undefined
      if (isReleased || now >= window.retryAt) {
        window.retryAt = Number.POSITIVE_INFINITY
        window.rewind()
      } else if (window.held !== undefined) this.#wake(window)
      else if (this.#needsNewest(window, now)) void this.#wait(window, this.#loadNewest(window, now))
    }
  }

  stop(): void {
    this.#stopped = true
  }

  /** Deferred, because the table calls it while it applies a command. */
  readonly #wake = (window: Window): void => {
    if (this.#due.size === 0) queueMicrotask(this.#fillDue)
    this.#due.add(window)
  }

  readonly #fillDue = (): void => {
    const due = this.#due
    this.#due = new Set()
    for (const window of due) {
      if (window.flow.queue.size - window.passed.size < MANY_JOBS) this.#fill(window)
      else this.#components.clock.endOfIteration(() => this.#fill(window))
    }
  }

  #isOpen(window: Window): boolean {
    return !this.#stopped && this.#windows.get(window.flow) === window
  }

  #next({ cursor, flow }: Window): number {
    return cursor === NONE ? flow.queue.head : this.#components.state.table.rows.next[cursor]!
  }

  #fill(window: Window): void {
    const { clock, state, roster, dispatcher, proposer } = this.#components
    const { flow, passed } = window
    if (!this.#isOpen(window) || window.waiting) return
    if (window.held !== undefined && clock.monotonic() - roster.since < REPORT_GRACE_MS) return
    const jobs = Math.min(FLOW_JOBS, Math.max(MINIMUM.jobs, TOTAL.jobs / this.#windows.size))
    const bytes = Math.max(MINIMUM.bytes, TOTAL.bytes / this.#windows.size)
    for (
      let row = this.#next(window);
      row !== NONE && window.jobs < jobs && window.bytes < bytes;
      row = this.#next(window)
    ) {
      if (passed.size >= flow.reach) {
        proposer.add({ kind: 'reach', flow: flow.name, reach: flow.reach + 2 * FLOW_JOBS })
        void this.#wait(window, proposer.committed)
        return
      }
      if (!window.held?.has(row) && dispatcher.get(row) === undefined) {
        const stored = state.peek(row)
        if (stored === undefined) {
          void this.#wait(window, this.#load(window, row))
          return
        }
        dispatcher.start(row, stored, window)
      }
      window.pass(row)
    }
  }

  #needsNewest(window: Window, now: number): boolean {
    if (window.waiting || now < window.newestAt || window.jobs >= 2 * FLOW_JOBS || this.#next(window) === NONE)
      return false
    return this.#components.dispatcher.isFailing(window.flow.queue.head, now)
  }

  /** Gives the probes of a failing pool a choice of new jobs, so that a bad batch cannot hold up the jobs behind it. */
  async #loadNewest(window: Window, now: number): Promise<void> {
    const { state, dispatcher, proposer } = this.#components
    const { table } = state
    const { sequence, previous } = table.rows
    const { flow } = window
    window.newestAt = now + NEWEST.intervalMs
    if (flow.reach < flow.queue.size) {
      proposer.add({ kind: 'reach', flow: flow.name, reach: flow.queue.size + 2 * FLOW_JOBS })
      await proposer.committed
    }
    const isWanted = (row: number): boolean => dispatcher.get(row) === undefined && !window.passed.has(row)
    const rows: number[] = []
    for (let row = flow.queue.tail, left = NEWEST.scannedRows; row !== NONE && left-- > 0; row = previous[row]!) {
      if (isWanted(row)) rows.push(row)
    }
    for (const row of rows.sort((a, b) => sequence[a]! - sequence[b]!).slice(-NEWEST.jobs)) {
      await state.read(row, (stored) => {
        const isInReach = table.isQueued(row) && table.flowOf(row) === flow && flow.queue.size <= flow.reach
        if (this.#isOpen(window) && isInReach && isWanted(row)) dispatcher.start(row, stored, window)
      })
    }
  }

  async #wait(window: Window, work: Promise<unknown>): Promise<void> {
    window.waiting = true
    await work.catch(() => {})
    window.waiting = false
    this.#wake(window)
  }

  async #load(window: Window, row: number): Promise<void> {
    const { clock, state, dispatcher, emit } = this.#components
    const isNext = (): boolean => this.#isOpen(window) && this.#next(window) === row
    try {
      await state.read(row, (stored) => {
        if (!isNext() || dispatcher.get(row) !== undefined) return
        dispatcher.start(row, stored, window)
        window.pass(row)
      })
    } catch (error) {
      if (!isNext()) return
      const { code, message } = toRemoteShape(error)
      if (window.retryAt === Number.POSITIVE_INFINITY)
        emit({ kind: 'job-unreadable', agent: window.flow.agent, code, message })
      window.retryAt = Math.min(window.retryAt, clock.monotonic() + UNREADABLE_RETRY_MS)
      window.pass(row)
    }
  }
}
