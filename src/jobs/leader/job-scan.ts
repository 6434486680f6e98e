/** Goes through one page of the jobs that match a filter. */

import {
  type AwaitedEvents,
  type Position,
  SCAN_STATES,
  type Scan,
  type WireState
} from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock } from '../../base/ports.ts'
import type { JobOrigin } from '../access.ts'
import { seriesOf } from '../core/retry-plan.ts'
import { NONE, Status } from '../core/rows.ts'
import type { JobState, StoredJob } from '../replica/job-state.ts'
import type { JobDispatcher } from './job-dispatcher.ts'
import type { JobRights } from './job-rights.ts'

/** A page ends after this many positions or ms, and yields to the event loop after each slice. */
const PAGE_POSITIONS = 200_000
const PAGE_MS = 250
const SLICE_MS = 3
/** The positions without a candidate between two looks at the clock, and the rows that each may skip. */
const UNTIMED_POSITIONS = 256
const MAX_SKIPPED_ROWS = 64
/** A summary takes about 200 bytes. A full cache keeps its entries, or each scan would replace them all. */
const MAX_SUMMARIES = 262_144
const MAX_SUMMARY_LENGTH = 400

/** What the filter and the access rules need from a job's pages. */
export interface JobSummary extends JobOrigin {
  readonly id: string
  readonly code: string | undefined
  readonly submittedAt: number
  readonly awaited: AwaitedEvents | undefined
}

export interface JobScanComponents {
  readonly clock: Clock
  readonly state: JobState
  /** Caches the summaries of failed jobs by row, because dashboards group them every few seconds. */
  readonly summaries: Map<number, JobSummary>
  readonly dispatcher: Pick<JobDispatcher, 'get'>
  stateOf(row: number): WireState
  awaitedBy(row: number, stored: StoredJob): AwaitedEvents | undefined
}

/** Returns a function to await between the steps of long work. */
export function pacer(clock: Clock): () => Promise<void> {
  let yieldedAt = clock.monotonic()
  return async () => {
    if (clock.monotonic() < yieldedAt + SLICE_MS) return
    await new Promise<void>((resolve) => clock.endOfIteration(resolve))
    yieldedAt = clock.monotonic()
  }
}

export class JobScan {
  readonly #components: JobScanComponents
  readonly #call: Scan
  readonly #rights: JobRights

  constructor(components: JobScanComponents, call: Scan, rights: JobRights) {
    this.#components = components
    this.#call = call
    this.#rights = rights
  }

  /** `visit` says whether the page is full. Resolves with the start of the next page, or with undefined at the end. */
  async run(visit: (row: number, job: JobSummary) => boolean | Promise<boolean>): Promise<Position | undefined> {
    const { clock, state } = this.#components
    const mayHavePrefix = state.candidatesFor(this.#call.idPrefix ?? '')
    const [pace, endAt] = [pacer(clock), clock.monotonic() + PAGE_MS]
    let left = PAGE_POSITIONS
    for (const position of this.#positions(mayHavePrefix)) {
      const [row] = position
      const isCandidate = mayHavePrefix(row) && this.matchesRow(row)
      const job = isCandidate ? await this.match(row) : undefined
      if ((job !== undefined && (await visit(row, job))) || --left === 0) return position
      if (!isCandidate && left % UNTIMED_POSITIONS !== 0) continue
      if (clock.monotonic() >= endAt) return position
      await pace()
    }
    return undefined
  }

  /** The table may change between two positions. Most rows that cannot have the prefix get none, which is faster. */
  *#positions(mayHavePrefix: (row: number) => boolean): Generator<Position> {
    const { table } = this.#components.state
    const { rows } = table
    const sign = this.#call.action === 'retry' ? 1 : -1
    const { parent, before, through = sign * Number.POSITIVE_INFINITY } = this.#call
    const follows = (row: number, sequence: number): boolean => sign * (rows.sequence[row]! - sequence) > 0
    const next = (row: number): number => (sign > 0 ? rows.newer : rows.older)[row]!
    const isInRange = (row: number): boolean => row !== NONE && !follows(row, through)
    const skipFrom = (first: number): number => {
      let row = first
      for (let left = MAX_SKIPPED_ROWS; left > 0 && !mayHavePrefix(row) && isInRange(next(row)); left--) row = next(row)
      return row
    }
    const after = ([hint, sequence]: Position): number => {
      if (sequence > 0 && rows.sequence[hint] === sequence) return next(hint)
      let row = sign > 0 ? rows.oldest : rows.newest
      while (row !== NONE && !follows(row, sequence)) row = next(row)
      return row
    }
    let position: Position = before ?? [NONE, -sign * Number.POSITIVE_INFINITY]
    if (parent !== undefined) {
      const parentRow = table.find(...parent)
      const children = [...table.family.childrenOf(parentRow)]
      for (const row of sign > 0 ? children : children.reverse())
        if (table.family.parentOf(row) === parentRow && follows(row, position[1]) && !follows(row, through))
          yield [row, rows.sequence[row]!]
    } else
      for (let row = after(position); isInRange(row); row = after(position)) {
        row = skipFrom(row)
        yield (position = [row, rows.sequence[row]!])
      }
  }

  /** Tests the conditions that need no page. Of an evicted job only these are known, and only `purge` selects it. */
  matchesRow(row: number): boolean {
    const { state, stateOf } = this.#components
    const { table } = state
    const { page, updatePage, endsAt } = table.rows
    const { action, agent, type, state: wanted, errorCode, idPrefix, index = Number.POSITIVE_INFINITY } = this.#call
    const flow = table.flowOf(row)
    if (agent !== undefined && flow.agent !== agent) return false
    if (this.#call.tenant !== undefined && table.tenantOf(row) !== this.#call.tenant) return false
    if (action === 'cancel' && table.undoing.has(row)) return false
    if (this.#call.waitingFor !== undefined && !this.#mayWait(row)) return false
    const found = stateOf(row)
    if (!SCAN_STATES[action].includes(found) || found !== (wanted ?? (action === 'retry' ? 'failed' : found)))
      return false
    if (table.rows.hasOnlyId(row) && (action !== 'purge' || (errorCode ?? idPrefix) !== undefined)) return false
    if (page[row]! > index || (table.isFinished(row) && (updatePage[row]! > index || !this.#isInPeriod(endsAt[row]!))))
      return false
    return (type === undefined || flow.type === type) && this.#rights.mayAllow(row)
  }

  #mayWait(row: number): boolean {
    const { state, dispatcher } = this.#components
    const { parked, rows } = state.table
    const isDue = rows.status[row] === Status.ready && rows.updatePage[row] !== 0
    return isDue || parked.has(row) || dispatcher.get(row)?.awaited !== undefined
  }

  /** Tests the other conditions and the client's rights. Resolves with undefined unless the job matches. */
  async match(row: number): Promise<JobSummary | undefined> {
    const { state, summaries } = this.#components
    const { errorCode, idPrefix = '', waitingFor, parent } = this.#call
    const { table } = state
    const sequence = table.rows.sequence[row]
    const job = summaries.get(row) ?? (await state.readPartly(row, undefined, (stored) => this.#summarize(row, stored)))
    if (job === undefined || (errorCode ?? job.code) !== job.code || !job.id.startsWith(idPrefix)) return undefined
    if (waitingFor !== undefined && !isAwaited(waitingFor, job.awaited)) return undefined
    if (!table.isFinished(row) && !this.#isInPeriod(job.submittedAt || Number.NaN)) return undefined
    if (parent !== undefined && table.family.parentOf(row) !== table.find(...parent)) return undefined
    const isAllowed = this.#rights.allowsAll || (await this.#rights.allows(row, job))
    return isAllowed && table.rows.sequence[row] === sequence && this.matchesRow(row) ? job : undefined
  }

  #summarize(row: number, stored: StoredJob): JobSummary {
    const { state, summaries, stateOf, awaitedBy } = this.#components
    const { job, attributes, tick, submittedAt, unreadable } = stored
    const code = state.errorOf(row, stored)?.code
    const origin = { attributes: { source: attributes.source }, tick: tick && true }
    const summary = { id: job.id, code, submittedAt, awaited: awaitedBy(row, stored), ...origin }
    const fits = summaries.size < MAX_SUMMARIES && (job.id + code + attributes.source).length <= MAX_SUMMARY_LENGTH
    if (fits && unreadable === undefined && stateOf(row) === 'failed') summaries.set(row, summary)
    return summary
  }

  /** An unknown time is `NaN`, and in no period. */
  #isInPeriod(time: number): boolean {
    const { since, until } = this.#call
    return (since === undefined || time >= since) && (until === undefined || time < until)
  }
}

/** A sleep in a loop matches without its number. */
function isAwaited(name: string, awaited: AwaitedEvents | undefined): boolean {
  if (name === '*') return awaited !== undefined
  const { notifications = [], sleeps = [] } = awaited ?? {}
  return notifications.includes(name) || sleeps.some((sleep) => sleep === name || seriesOf(sleep) === name)
}
