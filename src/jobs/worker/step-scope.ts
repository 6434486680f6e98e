/** The calls of one caller: the handler itself, or an outer step. */

import { propertyOf } from '../../../protocols/errors.ts'
import type { StepDetails } from '../../../protocols/replicated-jobs/messages.ts'
import type { Step } from '../../messaging/step.ts'
import { planRetry, type RetryPlan, type SeenCall } from '../core/retry-plan.ts'
import { StepOrder, type StepOrderHost } from './step-order.ts'
import type { KnownStep, StepStore } from './step-store.ts'

/** Bounds the search through the causes of an error. */
const MAX_CAUSES = 4_096

/** The call in which an error arose. */
export interface FailedCall {
  readonly step: string
  readonly child?: { readonly agent: string; readonly id: string } | undefined
}

/** One call of `ctx.step()` or `ctx.child()`, from its start until its caller has the outcome. */
export class OpenCall {
  readonly step: Step
  readonly isChild: boolean
  readonly scope: StepScope
  /** The step whose function made the call. */
  readonly outer: OpenCall | undefined
  /** Each call has its own signal, because adding a listener takes time in proportion to the existing ones. */
  readonly controller: AbortController = new AbortController()
  /** The state of its scope when it began. */
  readonly seen: number
  readonly ordinal: number
  readonly round: number
  /** In monotonic ms. */
  readonly beganAt: number
  /** The scope of the calls within it. */
  inner: StepScope | undefined
  /** The open calls within it. */
  nested = 0
  /** How long its function has run without an open call within it, in ms, and since when it does so again. */
  ownMs = 0
  ownSince = 0
  /** Its progress so far and the size of that, or undefined once there is too much to store. */
  parts: StepDetails['parts'][number][] | undefined = []
  partBytes = 0
  isRunning = false
  hasOutcome = false
  /** It waits for a child, for its place in the order or for the handover. */
  isWaiting = false
  /** Its function has seen the end of the attempt, for example after `ctx.postpone()`, so its outcome does not count. */
  isVoid = false
  /** The handler has succeeded without it. */
  isDropped = false

  constructor(step: Step, isChild: boolean, scope: StepScope, outer: OpenCall | undefined, now: number) {
    this.step = step
    this.isChild = isChild
    this.scope = scope
    this.outer = outer
    this.seen = scope.seen
    this.ordinal = scope.order.calls
    this.round = scope.order.round
    this.beganAt = now
  }
}

interface Settled {
  readonly known: KnownStep
  readonly seen: number
  readonly error: unknown
  readonly source: FailedCall
}

export class StepScope {
  readonly order: StepOrder
  /** Oldest first. */
  readonly open: Set<OpenCall> = new Set()
  /** The caller has had the outcomes below this position. */
  seen = 0
  /** The caller has had an error, so it matters what its later calls follow. */
  hasError = false
  /** The key of the outer step, once a race needs it. */
  key: string | undefined
  /** The calls up to this ordinal have their races stored. */
  racedUpTo = -1
  /** The outcomes from the first error on. */
  readonly #settled: Settled[] = []
  #hasNewValue = false

  constructor(host: StepOrderHost) {
    this.order = new StepOrder(host)
  }

  /** The caller gets this outcome. `seen` is that of its call. */
  settle(
    known: KnownStep,
    seen: number,
    isNew: boolean,
    error?: unknown,
    source: FailedCall = { step: known.name }
  ): void {
    this.seen = Math.max(this.seen, known.position + 1)
    this.hasError ||= known.details.kind === 'error'
    if (this.hasError) this.#settled.push({ known, seen, error, source })
    else this.#hasNewValue ||= isNew
  }

  /** The failed calls whose errors `error` is or wraps, outermost first. An HTTP worker gives a `name` instead. */
  blame(error: unknown, name?: string): Settled[] {
    const errors = this.#settled.filter(({ known }) => known.details.kind === 'error')
    if (name !== undefined) return errors.filter(({ known }) => known.name === name)
    // Several calls may have thrown one object, and the latest of them counts.
    const byError = new Map(errors.map((settled) => [settled.error, settled]))
    return byError.size === 0 ? [] : [...causesOf(error)].flatMap((cause) => byError.get(cause) ?? [])
  }

  /** `hasRaces` tells whether a race stands, so that the request counts even if it retries nothing. */
  planRetry(store: StepStore, thrown: readonly Settled[], givenUp: number): RetryPlan & { hasRaces: boolean } {
    const seenCall = (kind: SeenCall['kind'], { name, position, isRepeat }: KnownStep, seen: number): SeenCall => ({
      ...{ kind, name, position, seen, isRepeat },
      isNew: position > store.retriedAt
    })
    const races = this.key === undefined ? [] : store.racesIn(this.key)
    const unplaced = { name: '', position: -1, isRepeat: false }
    const calls: SeenCall[] = [
      ...this.#settled
        .filter(({ known }) => !known.isRetried)
        .map(({ known, seen }) => seenCall(known.details.kind === 'error' ? 'error' : 'value', known, seen)),
      ...races.map((race) => seenCall('race', race, race.details.seen)),
      ...[...this.open].map(({ step, seen }) => ({
        ...unplaced,
        kind: 'open' as const,
        name: step.name,
        seen,
        isNew: false
      })),
      // Stands for the values before the first error, which follow no error.
      { ...unplaced, kind: 'value', seen: 0, isNew: this.#hasNewValue }
    ]
    const request = { thrown: new Set(thrown.map(({ known }) => known.position)), givenUp }
    return { ...planRetry(calls, request), hasRaces: races.length > 0 }
  }
}

function causesOf(error: unknown): Set<unknown> {
  const causes = new Set([error])
  for (const cause of causes) {
    const errors = propertyOf(cause, 'errors')
    for (const next of [propertyOf(cause, 'cause'), ...(Array.isArray(errors) ? errors : [])])
      if (next !== undefined && causes.size < MAX_CAUSES) causes.add(next)
  }
  return causes
}
