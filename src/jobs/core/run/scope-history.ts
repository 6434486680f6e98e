/** What one caller, the handler or an outer step, has seen of its calls. A retry is planned from it. */

import { originalsOf, propertyOf } from '../../../../protocols/errors.ts'
import { planRetry, type RetryPlan, type SeenCall, seriesOf } from '../retry-plan.ts'
import { type Entry, hexOf, type Journal } from './journal.ts'

/** Bounds the search through the causes of an error. */
const MAX_CAUSES = 4_096

/** The call in which an error arose. */
export interface FailedCall {
  readonly step: string
  readonly child?: { readonly agent: string; readonly id: string } | undefined
}

/** Why a caller runs again. See `RetryRequest`. */
export interface RetryCause {
  readonly error: unknown
  /** The failed call that an HTTP worker has named. */
  readonly step?: string | undefined
  readonly isPostponed?: boolean
  readonly isTransient?: boolean | undefined
  readonly hasTimedOut?: boolean
  readonly givenUp?: number
  readonly hasProgress?: boolean
}

/** A call's place in its branch: the number of calls before it, and the name of the one whose outcome has led to it. */
export interface Stage {
  readonly depth: number
  readonly after: string
}

/** What is known about the call of an outcome. A stored step alone has only `seen`. */
interface CallFacts {
  readonly seen: number
  readonly groupSeen?: number | undefined
  readonly stage?: Stage | undefined
  readonly conflict?: RetryPlan['conflict']
}

interface Settled extends CallFacts {
  readonly entry: Entry
  readonly error: unknown
  readonly source: FailedCall
}

interface OpenCall extends CallFacts {
  readonly spec: { readonly name: string }
  readonly outcome: Entry | undefined
}

export class ScopeHistory {
  /** The caller has received the outcomes below this position in the job's list of steps. */
  seen = 0
  /** The value of `seen` before the latest outcome. */
  seenBefore = 0
  /** Like `seen`, but only for errors. */
  errorsSeen = 0
  /** The key of the outer step, once a race needs it. */
  key: string | undefined
  /** The outcomes from the first error on. */
  readonly #settled = new Map<Entry, Settled>()
  /** The inputs of the steps whose outcomes went to other calls, and the inputs of those calls. */
  #mismatches: { readonly stored: Set<string>; readonly given: Set<string> } | undefined
  #hasNewValue = false
  #stage: Stage = { depth: 0, after: '' }
  #maxDepth = 0

  /** The caller has received an error. From then on, `planRetry` needs to know which outcomes preceded each call. */
  get hasError(): boolean {
    return this.errorsSeen > 0
  }

  /** The branch of a timing-dependent call is unknown, so the call counts as later than all outcomes. */
  nextStage(dependsOnTiming: boolean): Stage {
    if (dependsOnTiming) this.#stage = { depth: this.#maxDepth, after: '' }
    return this.#stage
  }

  /** The caller gets this outcome. */
  settle(
    entry: Entry,
    { seen, groupSeen, stage, conflict }: CallFacts,
    isNew: boolean,
    error: unknown,
    source: FailedCall
  ): void {
    this.seenBefore = this.seen
    this.seen = Math.max(this.seen, entry.position + 1)
    this.#stage = { depth: (stage?.depth ?? 0) + 1, after: entry.name }
    this.#maxDepth = Math.max(this.#maxDepth, this.#stage.depth)
    if (entry.details.kind === 'error') this.errorsSeen = Math.max(this.errorsSeen, entry.position + 1)
    if (this.hasError) this.#settled.set(entry, { entry, seen, groupSeen, stage, conflict, error, source })
    else this.#hasNewValue ||= isNew
  }

  /**
   * Whether two calls have changed places since an earlier attempt, so that one has got the other's outcome. Inputs that
   * merely differ prove nothing, because they may include the time.
   */
  isSwapped(inputs: Uint8Array, entry: Entry | undefined): boolean {
    const [given, stored] = [inputs, entry?.details.digest ?? new Uint8Array()].map(hexOf)
    if (given === stored) return false
    if (this.#mismatches?.stored.has(given!) || this.#mismatches?.given.has(stored!)) return true
    if (stored === '') return false
    this.#mismatches ??= { stored: new Set(), given: new Set() }
    this.#mismatches.stored.add(stored!)
    this.#mismatches.given.add(given!)
    return false
  }

  hasSettled(entry: Entry): boolean {
    return this.#settled.has(entry)
  }

  /** The failed calls whose errors `error` is or wraps, outermost first. An HTTP worker gives a `name` instead. */
  blame(error: unknown, name?: string): Settled[] {
    const errors = [...this.#settled.values()].filter(({ entry }) => entry.details.kind === 'error')
    if (name !== undefined) return errors.filter(({ entry }) => entry.name === name)
    // Several calls may have thrown one object, and the latest of them counts.
    const byError = new Map(errors.map((settled) => [settled.error, settled]))
    return byError.size === 0 ? [] : [...causesOf(error)].flatMap((cause) => byError.get(cause) ?? [])
  }

  /**
   * `hasDecisions` tells whether there is an error or a race, so that the request counts even if it retries nothing.
   */
  planRetry(
    journal: Journal,
    open: ReadonlySet<OpenCall>,
    finalBelow: number,
    { error, step, givenUp = 0, hasTimedOut = false, isPostponed = false, hasProgress = false }: RetryCause
  ): RetryPlan & { hasDecisions: boolean } {
    const thrown = this.blame(error, step)
    const races = this.key === undefined ? [] : journal.racesIn(this.key)
    const outcomes = this.#outcomes(journal, open)
    const unplaced = { name: '', position: -1, isRepeat: false, isNew: false }
    const calls: SeenCall[] = [
      ...outcomes.entries().flatMap(([entry, call]) => (entry.isRetried ? [] : [seenCall(journal, entry, call)])),
      ...races.map((race) => seenCall(journal, race, { seen: journal.errorsSeenBy(race) })),
      // Stands for the values before the first error, which follow no error.
      { ...unplaced, kind: 'value', seen: 0, isNew: this.#hasNewValue || hasProgress }
    ]
    for (const { spec, seen, stage, outcome } of open)
      if (outcome === undefined) calls.push({ ...unplaced, kind: 'open', name: spec.name, seen, stage: textOf(stage!) })
    const hasCollected = !isPostponed && thrown.length === 0 && open.size === 0
    const plan = planRetry(calls, {
      thrown: new Set(thrown.map(({ entry }) => entry.position)),
      givenUp,
      hasTimedOut,
      hasCollected,
      finalBelow,
      isPostponed
    })
    const nested = outcomes
      .entries()
      .find(([{ position }, { conflict }]) => conflict && plan.retried.includes(position))
    return { ...plan, conflict: plan.conflict ?? nested?.[1].conflict, hasDecisions: this.hasError || races.length > 0 }
  }

  /**
   * The outcomes that a retry would replay: those that the caller has had, those that await their turn, and those that
   * followed them in an attempt that got further. What once followed its last outcome is left out, because the caller
   * may now end there in every attempt, for example after a change of its code.
   */
  #outcomes(journal: Journal, open: ReadonlySet<OpenCall>): Map<Entry, CallFacts> {
    const outcomes = new Map<Entry, CallFacts>(this.#settled)
    for (const call of open) if (call.outcome !== undefined) outcomes.set(call.outcome, call)
    if (outcomes.size === 0) return outcomes
    const followed = new Set(outcomes.keys().map(({ position }) => position + 1))
    followed.delete(this.seen)
    for (const entry of journal.outcomesInOrder()) {
      if (outcomes.has(entry) || !followed.has(entry.details.seen)) continue
      outcomes.set(entry, entry.details)
      followed.add(entry.position + 1)
    }
    return outcomes
  }
}

function seenCall(journal: Journal, entry: Entry, { seen, groupSeen, stage }: CallFacts): SeenCall {
  const { name, position, isRepeat, details } = entry
  const kind = details.kind === 'error' || details.kind === 'race' ? details.kind : 'value'
  const digest = hexOf(details.digest)
  return {
    kind,
    name,
    position,
    seen,
    groupSeen,
    isRepeat,
    isNew: journal.isNew(entry),
    isTimer: details.notification === 0 && journal.timerOf(entry.key) !== undefined,
    isStopped: kind === 'error' && journal.partialOf(entry)?.details.ordinal === 1,
    stage: stage && textOf(stage),
    digest
  }
}

function textOf({ depth, after }: Stage): string {
  return `${depth} ${seriesOf(after)}`
}

function causesOf(error: unknown): Set<unknown> {
  const causes = new Set([error])
  for (const cause of causes) {
    const errors = propertyOf(cause, 'errors')
    for (const next of [...originalsOf(cause), propertyOf(cause, 'cause'), ...(Array.isArray(errors) ? errors : [])])
      if (next !== undefined && causes.size < MAX_CAUSES) causes.add(next)
  }
  return causes
}
