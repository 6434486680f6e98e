/** The calls of one caller: the handler itself, or an outer step. */

import { propertyOf } from '../../../protocols/errors.ts'
import type { StepDetails } from '../../../protocols/replicated-jobs/messages.ts'
import type { CallInterest } from '../../messaging/call-interest.ts'
import type { RemoteRun } from '../../messaging/point-to-point/inbound.ts'
import type { Step } from '../../messaging/step.ts'
import { planRetry, type RetryPlan, type RetryRequest, type SeenCall, seriesOf } from '../core/retry-plan.ts'
import type { StepMeter } from './step-meter.ts'
import { raceId, StepOrder, type StepOrderHost } from './step-order.ts'
import type { KnownStep, StepStore } from './step-store.ts'

/** A step that has run this long outside its nested calls may have paid for something, so a drain lets it finish. */
const OWN_WORK_MS = 100
/** A handler outside the node may take this long for each of its calls without doing any work. */
const ROUND_TRIP_MS = 50
/** Bounds the search through the causes of an error. */
const MAX_CAUSES = 4_096

/** The call in which an error arose. */
export interface FailedCall {
  readonly step: string
  readonly child?: { readonly agent: string; readonly id: string } | undefined
}

/** Why the job gets another attempt. */
export interface RetryCause extends Pick<RetryRequest, 'givenUp' | 'hasTimedOut'> {
  readonly error: unknown
  /** The failed call that an HTTP worker has named. */
  readonly step: string | undefined
  readonly isPostponed: boolean
  readonly isTransient: boolean
}

/** A call's place in its branch: the number of calls before it, and the name of the one whose outcome has led to it. */
interface Stage {
  readonly depth: number
  readonly after: string
}

/** One call of `ctx.step()`, `ctx.child()` or a wait, from its start until its caller has the outcome. */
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
  readonly groupSeen: number
  readonly ordinal: number
  readonly round: number
  readonly stage: Stage
  /** The call may have been triggered by a timer or other I/O, so a replay could make it in a different order. */
  readonly dependsOnTiming: boolean
  /** In monotonic ms. */
  readonly beganAt: number
  /** The scope of the calls within it. */
  inner: StepScope | undefined
  /** The open calls within it, other than waits that it does not await. */
  nested = 0
  /** How long the step's function has run with no nested call open, in ms, and when the current such period began. */
  ownMs = 0
  ownSince = 0
  /** Its progress so far and the size of that, or undefined once there is too much to store. */
  parts: StepDetails['parts'][number][] | undefined = []
  partBytes = 0
  isRunning = false
  key = ''
  calledAt = 0
  /** Set once the current call of its function has an estimate, or has reported its usage. */
  meter: StepMeter | undefined
  /** Set from when its outcome is known, which the caller gets in its turn. */
  outcome: KnownStep | undefined
  /** For an outer step that has failed: see `RetryPlan`. */
  conflict: RetryPlan['conflict']
  /** It waits for a child, for its place in the order, for its own retry or for the handover. */
  isWaiting = false
  /**
   * The call waits for a retry that is due soon. Releasing the slot would only start more jobs against a provider that
   * is down.
   */
  keepsSlot = false
  /** It waits for a retry after it has reported progress, which a client discards only when the attempt changes. */
  wantsNewAttempt = false
  /** It waits for an event that would also wake its job at the voters. */
  mayPark = false
  /** Set while it is a wait without an outcome. */
  interest: CallInterest | undefined
  /** For a child, once the voters have it: when it ended before this attempt, or 0. */
  finishedAt: number | undefined
  /** Called when a call within it has closed. */
  onNestedClosed: (() => void) | undefined
  /**
   * Its function has seen the end of the attempt, for example after `ctx.postpone()`, so its outcome does not count.
   */
  isVoid = false
  /** The handler has succeeded without it. */
  isDropped = false
  #blocksOuter = false
  readonly #roundTripMs: number

  constructor(
    step: Step,
    isChild: boolean,
    scope: StepScope,
    outer: OpenCall | undefined,
    now: number,
    remote: RemoteRun | undefined
  ) {
    const timing = step.timing
    this.#roundTripMs = remote === undefined ? 0 : ROUND_TRIP_MS
    this.step = step
    this.isChild = isChild
    this.scope = scope
    this.outer = outer
    this.seen = timing === 'crossed' ? scope.seenBefore : scope.seen
    this.groupSeen = scope.oldest?.groupSeen ?? this.seen
    this.ordinal = scope.order.calls
    this.round = scope.order.round
    this.dependsOnTiming =
      !step.forgetsErrors && (!scope.order.called(raceId(step.name, this.ordinal)) || timing !== undefined)
    this.stage = scope.nextStage(this.dependsOnTiming || step.forgetsErrors)
    this.beganAt = now
  }

  /** Whether it, or an outer step, would repeat paid work in another attempt. `now` is in monotonic ms. */
  hasOwnWork(now: number): boolean {
    if (this.isVoid || this.outcome !== undefined || this.isWaiting) return false
    const ms = this.ownMs + (this.nested === 0 && this.isRunning ? now - this.ownSince : 0)
    return ms >= OWN_WORK_MS || this.outer?.hasOwnWork(now) === true
  }

  /** Sets whether it counts among the `nested` calls of its outer step. */
  blockOuter(blocks: boolean, now: number): void {
    const outer = this.outer!
    if (blocks === this.#blocksOuter) return
    this.#blocksOuter = blocks
    if (blocks && outer.nested++ === 0) outer.ownMs += Math.max(0, now - outer.ownSince - this.#roundTripMs)
    if (!blocks && --outer.nested === 0) outer.ownSince = now
  }

  /** Whether an outer step has `uses`. */
  get isWithinEstimate(): boolean {
    return this.outer !== undefined && (this.outer.step.uses !== undefined || this.outer.isWithinEstimate)
  }

  isWithin(other: OpenCall): boolean {
    return this.outer === other || this.outer?.isWithin(other) === true
  }

  /** Forgets the failed call of its function. Its nested calls have closed. `mayMove` if another attempt can go on. */
  restart(mayMove: boolean): void {
    this.wantsNewAttempt = mayMove && this.partBytes > 0
    this.inner = this.meter = this.conflict = this.onNestedClosed = undefined
    const discarded = new Set(this.parts)
    for (let at = this.outer; at !== undefined && discarded.size > 0; at = at.outer)
      at.parts = at.parts?.filter((part) => !discarded.has(part))
    this.parts = []
    this.partBytes = this.ownMs = 0
  }
}

/** What is known about the call of an outcome. A stored step alone has only `seen`. */
interface CallFacts {
  readonly seen: number
  readonly groupSeen?: number | undefined
  readonly stage?: Stage | undefined
  readonly conflict?: RetryPlan['conflict']
}

interface Settled extends CallFacts {
  readonly known: KnownStep
  readonly error: unknown
  readonly source: FailedCall
}

export class StepScope {
  readonly order: StepOrder
  /** When its caller began or made its first call, in monotonic ms. */
  beganAt: number
  /** Oldest first. Waits are apart, because the loser of a race may stay open for good. */
  readonly open: Set<OpenCall> = new Set()
  readonly waits: Set<OpenCall> = new Set()
  /** The caller has received the outcomes below this position in the job's list of steps. */
  seen = 0
  /** The value of `seen` before the latest outcome, and when the call with that outcome began. */
  seenBefore = 0
  lastBeganAt = 0
  /** The caller has received an error. From then on, `planRetry` needs to know which outcomes preceded each call. */
  hasError = false
  /** The key of the outer step, once a race needs it. */
  key: string | undefined
  /** The calls whose races are stored, by `raceId`. */
  readonly raced: Set<string> = new Set()
  /** A call has followed other I/O, so timing may have decided the numbers from then on. */
  isTimed = false
  /** The name of the outer step. */
  name = ''
  /** The outcomes from the first error on. */
  readonly #settled = new Map<KnownStep, Settled>()
  /** The inputs of the steps whose outcomes went to other calls, and the inputs of those calls. */
  #mismatches: { readonly stored: Set<string>; readonly given: Set<string> } | undefined
  #hasNewValue = false
  #stage: Stage = { depth: 0, after: '' }
  #maxDepth = 0

  constructor(host: StepOrderHost) {
    this.order = new StepOrder(host)
    this.beganAt = host.clock.monotonic()
  }

  get oldest(): OpenCall | undefined {
    return this.open.size === 0 ? undefined : this.open.values().next().value
  }

  /** The call that a timer may have beaten in a race: the oldest open call, or else the oldest open wait. */
  get raceCandidate(): OpenCall | undefined {
    return this.oldest ?? (this.waits.size === 0 ? undefined : this.waits.values().next().value)
  }

  /** The branch of a timing-dependent call is unknown, so the call counts as later than all outcomes. */
  nextStage(dependsOnTiming: boolean): Stage {
    if (dependsOnTiming) this.#stage = { depth: this.#maxDepth, after: '' }
    return this.#stage
  }

  /** The caller gets this outcome. */
  settle(
    known: KnownStep,
    { seen, groupSeen, stage, conflict }: CallFacts,
    isNew: boolean,
    error: unknown,
    source: FailedCall
  ): void {
    this.seenBefore = this.seen
    this.seen = Math.max(this.seen, known.position + 1)
    this.#stage = { depth: (stage?.depth ?? 0) + 1, after: known.name }
    this.#maxDepth = Math.max(this.#maxDepth, this.#stage.depth)
    this.hasError ||= known.details.kind === 'error'
    if (this.hasError) this.#settled.set(known, { known, seen, groupSeen, stage, conflict, error, source })
    else this.#hasNewValue ||= isNew
  }

  /**
   * Whether two calls have changed places since an earlier attempt, so that one has got the other's outcome. Inputs that
   * merely differ prove nothing, because they may include the time.
   */
  isSwapped(inputs: Uint8Array, known: KnownStep | undefined): boolean {
    const [given, stored] = [inputs, known?.details.digest ?? []].map((bytes) => Buffer.from(bytes).toString('hex'))
    if (given === stored) return false
    if (this.#mismatches?.stored.has(given!) || this.#mismatches?.given.has(stored!)) return true
    if (stored === '') return false
    this.#mismatches ??= { stored: new Set(), given: new Set() }
    this.#mismatches.stored.add(stored!)
    this.#mismatches.given.add(given!)
    return false
  }

  hasSettled(known: KnownStep): boolean {
    return this.#settled.has(known)
  }

  /** The failed calls whose errors `error` is or wraps, outermost first. An HTTP worker gives a `name` instead. */
  blame(error: unknown, name?: string): Settled[] {
    const errors = [...this.#settled.values()].filter(({ known }) => known.details.kind === 'error')
    if (name !== undefined) return errors.filter(({ known }) => known.name === name)
    // Several calls may have thrown one object, and the latest of them counts.
    const byError = new Map(errors.map((settled) => [settled.error, settled]))
    return byError.size === 0 ? [] : [...causesOf(error)].flatMap((cause) => byError.get(cause) ?? [])
  }

  /**
   * `hasDecisions` tells whether there is an error or a race, so that the request counts even if it retries nothing.
   */
  planRetry(
    store: StepStore,
    finalBelow: number,
    thrown: readonly Settled[],
    { givenUp = 0, hasTimedOut = false, isPostponed = false }: Partial<RetryCause> = {}
  ): RetryPlan & { hasDecisions: boolean } {
    const races = this.key === undefined ? [] : store.racesIn(this.key)
    const outcomes = this.#outcomes(store)
    const unplaced = { name: '', position: -1, isRepeat: false, isNew: false }
    const calls: SeenCall[] = [
      ...outcomes.entries().flatMap(([known, call]) => (known.isRetried ? [] : [seenCall(store, known, call)])),
      ...races.map((race) => seenCall(store, race, race.details)),
      // Stands for the values before the first error, which follow no error.
      { ...unplaced, kind: 'value', seen: 0, isNew: this.#hasNewValue }
    ]
    for (const { step, seen, stage, outcome } of this.open)
      if (outcome === undefined) calls.push({ ...unplaced, kind: 'open', name: step.name, seen, stage: textOf(stage) })
    const hasCollected = !isPostponed && thrown.length === 0 && this.open.size === 0
    const plan = planRetry(calls, {
      thrown: new Set(thrown.map(({ known }) => known.position)),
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
   * may now end there in every attempt, for example after an `instanceof` on a replayed error.
   */
  #outcomes(store: StepStore): Map<KnownStep, CallFacts> {
    const outcomes = new Map<KnownStep, CallFacts>(this.#settled)
    for (const call of this.open) if (call.outcome !== undefined) outcomes.set(call.outcome, call)
    if (outcomes.size === 0) return outcomes
    const followed = new Set(outcomes.keys().map(({ position }) => position + 1))
    followed.delete(this.seen)
    for (const known of store.outcomesInOrder()) {
      if (outcomes.has(known) || !followed.has(known.details.seen)) continue
      outcomes.set(known, known.details)
      followed.add(known.position + 1)
    }
    return outcomes
  }
}

function seenCall(store: StepStore, known: KnownStep, { seen, groupSeen, stage }: CallFacts): SeenCall {
  const { name, position, isRepeat, details } = known
  const kind = details.kind === 'error' || details.kind === 'race' ? details.kind : 'value'
  const digest = Buffer.from(details.digest).toString('hex')
  return {
    kind,
    name,
    position,
    seen,
    groupSeen,
    isRepeat,
    isNew: store.isNew(known),
    isTimer: details.notification === 0 && store.timerOf(known.key) !== undefined,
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
    for (const next of [propertyOf(cause, 'cause'), ...(Array.isArray(errors) ? errors : [])])
      if (next !== undefined && causes.size < MAX_CAUSES) causes.add(next)
  }
  return causes
}
