/** Stores the outcomes of one attempt's calls, and replays those of earlier attempts. */

import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { MeshError, propertyOf, RemoteError } from '../../../protocols/errors.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import { MAX_STEP_BYTES, MAX_UNREACHED, NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type {
  InboxReply,
  Parent,
  Part,
  StepDetails,
  StepsReply,
  StoredNotification,
  StoredStep,
  Value
} from '../../../protocols/replicated-jobs/messages.ts'
import { NO_DETAILS } from '../../../protocols/replicated-jobs/step-codec.ts'
import { keyOf } from '../../agent/handlers/steps.ts'
import type { Clock } from '../../base/ports.ts'
import { canonicalData } from '../../delivery/sender/ids/canonical-data.ts'
import { digestOf } from '../../delivery/sender/ids/digest.ts'
import { type ChildCall, type ErrorClass, failedAtOf, Step, type WaitCall } from '../../messaging/step.ts'
import { deadlineOf } from '../../messaging/wait-options.ts'
import { isWrongArgument } from '../../messaging/wrong-argument.ts'
import type { RetryPlan } from '../core/retry-plan.ts'
import { Finality } from '../core/run/finality.ts'
import { childOf } from '../records.ts'
import { encodeValue } from '../values.ts'
import type { RunAddress } from './commit-records.ts'
import { decodeStepError, encodeStepError } from './step-error.ts'
import { raceId } from './step-order.ts'
import type { FailedCall, OpenCall, RetryCause, StepScope } from './step-scope.ts'
import { type KnownStep, StepStore } from './step-store.ts'
import { decodeStepValue, encodeStepValue } from './step-value.ts'

/** Up to this size of all steps, they also keep copies: the results of children, and the progress of steps. */
const KEPT_COPY_BYTES = MAX_STEP_BYTES / 2
/** The estimated size of a part in its step, without its value and name. */
const PART_BYTES = 8
const MAX_NAMED_STEPS = 20

export type StepWarning =
  | { readonly kind: 'job-step-ambiguous' | 'job-child-mismatch' | 'job-replay-stalled'; readonly step: string }
  | { readonly kind: 'job-parking-unsafe'; readonly reason: 'long-timer' | 'foreign-promises' | 'old-leader' }
  | { readonly kind: 'job-step-retried'; readonly step: string; readonly later: string }
  | { readonly kind: 'job-steps-unreached'; readonly steps: string[] }

export interface ReplayComponents {
  readonly clock: Clock
  readonly messageBytes: number
  readonly run: RunAddress
  /** The store has a new step. */
  changed(isUrgent: boolean): void
  /** Adds a part of a stored step to this attempt's progress. */
  repeatPart(part: Part): void
  errorClasses(): readonly ErrorClass[]
  warn(warning: StepWarning): void
  isLocal(): boolean
  dropped(error: MeshError): void
}

/** Invariant: no call has an effect before the voters have the errors and races that may have led to it. */
export class StepReplay {
  readonly store: StepStore = new StepStore()
  readonly finality: Finality = new Finality(this.store)
  /** Set by `load`. */
  parent!: Parent
  readonly #components: ReplayComponents
  #origin = ''
  /** The position of the latest error or race. */
  #decidedAt = -1
  /** The errors that a retry would meet again. */
  readonly #final = new Set<unknown>()
  /** By step, the parts that this attempt has produced on another gateway. */
  #earlierParts = new Map<string | undefined, Part[]>()

  constructor(components: ReplayComponents) {
    this.#components = components
  }

  async load(read: (from: number) => Promise<StepsReply>): Promise<InboxReply | undefined> {
    const { agent, id, time, attempt } = this.#components.run
    const { sequence, generation, inbox } = await this.store.load(read)
    this.#origin = JSON.stringify([agent, id, time, sequence, generation])
    this.parent = { agent, id, sequence, attempt }
    return inbox
  }

  /** Continues an attempt of an HTTP worker. Unless it repeats its calls, all steps count as seen. */
  resume(scope: StepScope, parts: readonly Part[], isReplayed: boolean): void {
    this.#earlierParts = Map.groupBy(parts, ({ step }) => step)
    if (isReplayed) return
    scope.key = keyOf(new Step(), this.#origin)
    for (const known of this.store.outcomesInOrder())
      if (!known.isRetried) scope.settle(known, known.details, this.store.isNew(known), Symbol(), this.#sourceOf(known))
  }

  #sourceOf(known: KnownStep): FailedCall {
    const isFailedChild = known.isChild && known.details.kind === 'error'
    return { step: known.name, child: isFailedChild ? childOf(decodeStepError(known.value)) : undefined }
  }

  isFinal(error: unknown): boolean {
    return this.#final.has(error) || isWrongArgument(error)
  }

  markFinal(error: unknown): void {
    this.#final.add(error)
  }

  // ---- the start of a call -----------------------------------------------------------------------------------------

  /**
   * Returns the call's key, and its outcome unless it has to run. `racedMs` is set if timing has decided that the call
   * begins while others are open, and is how long a replay may hold their outcomes for it.
   */
  begin(call: OpenCall, key: string): { idempotencyKey: string; known: KnownStep | undefined } {
    const { store } = this
    const { step } = call
    store.called((call.key = key))
    const latest = store.outcomeOf(key)
    const known = latest === undefined || this.#runsAgain(call, latest) ? undefined : latest
    if (known !== undefined && store.noteCount > 0)
      step.interest?.winAgain(store.notes(`won ${known.position}`).map(({ details }) => details.ordinal))
    if (known === undefined) for (const part of this.#earlierParts.get(step.name) ?? []) this.keepPart(call, part)
    const generation = store.generationOf(key)
    // A step that was undone must take effect again, so it and its nested calls get new keys.
    if (generation > 0) step.path += `@${generation}`
    return { idempotencyKey: generation > 0 ? keyOf(step, this.#origin) : key, known }
  }

  place(call: OpenCall, racedMs: number | undefined): string {
    const { store } = this
    const { step, scope } = call
    const own = keyOf(step, this.#origin)
    // A path depends on the errors before it, and a retry may have removed one of them from a parallel branch.
    const key = store.outcomeOf(own) === undefined ? (store.earlierKey(step.name, call.seen) ?? own) : own
    const latest = store.outcomeOf(key)
    if (scope.key === undefined && (store.hasRaces || racedMs !== undefined)) this.#holdRaces(scope, call.outer?.step)
    if ((latest !== undefined && !this.#runsAgain(call, latest)) || scope.raced.has(raceId(step.name, call.ordinal)))
      return key
    if (latest === undefined && store.timerOf(key) === undefined) scope.order.calledAnew(call.dependsOnTiming)
    if (racedMs !== undefined) this.#saveRace(call, racedMs)
    return key
  }

  keyOf(path: string): string {
    return keyOf({ path }, this.#origin)
  }

  isSame({ sequence, generation, count }: StepsReply): boolean {
    const { agent, id, time, attempt } = this.#components.run
    this.parent = { agent, id, sequence, attempt }
    return count === this.store.end && this.#origin === JSON.stringify([agent, id, time, sequence, generation])
  }

  /** Unless it `isDecision`, later calls do not wait until it is stored. */
  note(key: string, { step, isChild }: OpenCall, details: Partial<StepDetails>, isDecision = true): void {
    const decidedAt = this.#decidedAt
    this.#saveDecision(key, step.name, isChild, 0, NO_VALUE, { kind: 'race', ...details })
    if (!isDecision) this.#decidedAt = decidedAt
  }

  /** A commit's conflict runs the whole handler again within its attempt, so that error must not be replayed to it. */
  #runsAgain({ step }: OpenCall, { details, value, isRetried, isReached }: KnownStep): boolean {
    if (this.store.isUndo && !step.isUndoing) return false
    if (details.kind !== 'error') return isRetried
    if (step.undoes !== undefined) return true
    return (
      isRetried || step.forgetsErrors || (isReached && propertyOf(decodeStepError(value), 'code') === 'ERR_CONFLICT')
    )
  }

  #holdRaces(scope: StepScope, outer: Step = new Step()): void {
    scope.key = keyOf(outer, this.#origin)
    for (const { details, name, ms } of this.store.racesIn(scope.key)) {
      scope.order.hold(details.seen, name, details.ordinal, ms)
      scope.raced.add(raceId(name, details.ordinal))
    }
  }

  #saveRace({ step, scope, seen, ordinal }: OpenCall, ms: number): void {
    this.#saveDecision(scope.key!, step.name, false, Math.ceil(ms), NO_VALUE, { kind: 'race', seen, ordinal })
  }

  /**
   * Stores an error or a race. Undefined below version 3, or at a size limit, which the job's next step then reports.
   */
  #saveDecision(
    key: string,
    name: string,
    isChild: boolean,
    ms: number,
    value: Value,
    details: Partial<StepDetails>
  ): KnownStep | undefined {
    if (!this.store.keepsDetails) return undefined
    try {
      const known = this.store.add({ key, name, isChild, ms, value, details: { ...NO_DETAILS, ...details } })
      this.#decidedAt = known.position
      this.#components.changed(false)
      return known
    } catch {
      return undefined
    }
  }

  /** Resolves once a new call may have its effect. Undefined if it may now. */
  whenDecided(): Promise<void> | undefined {
    const saved = this.store.whenSaved(this.#decidedAt)
    if (saved !== undefined) this.#components.changed(true)
    return saved
  }

  /** When the child failed, if a retry is to run it again. */
  failedAt(key: string): number | undefined {
    return this.store.outcomeOf(key)?.details.failedAt || undefined
  }

  /** Returns the wait's timer, which it stores unless an earlier attempt has. `now` is its start by the leader's clock. Throws. */
  timerOf({ step, scope, seen }: OpenCall, key: string, { time }: WaitCall, now: number): KnownStep {
    const known = this.store.timerOf(key)
    if (known !== undefined) return known
    const details = {
      ...NO_DETAILS,
      kind: 'timer',
      seen: scope.hasError ? seen : 0,
      dueAt: time === undefined ? NEVER : deadlineOf(time, now)
    } as const
    return this.#add({ key, name: step.name, isChild: false, ms: Math.floor(now), value: NO_VALUE, details })
  }

  /** The idempotency key for the undo of a value that would have had this position. */
  undoKeyOf({ step }: OpenCall, key: string, position: number): string {
    return keyOf(step.undoStep(key, [position]), this.#origin)
  }

  /** Empty for data that cannot be sent. */
  digestOf({ agent, type, data }: ChildCall): Uint8Array {
    try {
      const canonical = canonicalData(encodeValue(data, 'job', Number.POSITIVE_INFINITY))
      return digestOf(Buffer.concat([Buffer.from(JSON.stringify([agent, type, canonical.code])), canonical.data]))
    } catch {
      return EMPTY
    }
  }

  /** Keeps a part of progress for the outcomes of its step and of that step's outer steps. */
  keepPart(call: OpenCall | undefined, { step = '', code, data }: Part): void {
    const part = { step, value: { code, data } }
    for (let at = call; at !== undefined; at = at.outer) {
      at.partBytes += data.length + step.length + PART_BYTES
      if (at.partBytes > this.#components.messageBytes) at.parts = undefined
      at.parts?.push(part)
    }
  }

  // ---- its outcome -------------------------------------------------------------------------------------------------

  /** Undefined if a child's result stays only in the child's record, and has no place in the order. Throws. */
  saveValue(
    call: OpenCall,
    key: string,
    ms: number,
    result: unknown,
    digest: Uint8Array | undefined,
    notification = 0
  ): KnownStep | undefined {
    const { store } = this
    const { step, isChild, scope } = call
    try {
      const { value, byteTypes = '' } = encodeStepValue(
        result,
        `value of step "${step.name}"`,
        this.#components.messageBytes
      )
      const isReference = isChild && store.bytes + value.data.length > KEPT_COPY_BYTES
      if (isReference && !store.keepsDetails) return undefined
      const kind = isReference ? 'reference' : 'value'
      const parts = this.#partsOf(call, value)
      const seen = scope.hasError ? call.seen : 0
      const { undo, undoes: retried = NO_DETAILS.retried } = step
      const usage = call.meter?.returned()
      const isPlain =
        !digest && !undo && !usage && byteTypes === '' && seen + parts.length + retried.length + notification === 0
      const details: StepDetails | undefined = isPlain
        ? undefined
        : {
            ...NO_DETAILS,
            kind,
            seen,
            byteTypes,
            parts,
            digest: digest ?? EMPTY,
            retried,
            notification,
            hasUndo: !!undo,
            usage
          }
      return this.#add({ key, name: step.name, isChild, ms, value: isReference ? NO_VALUE : value, details })
    } catch (error) {
      if (error !== store.refusal) this.#final.add(error)
      throw error
    }
  }

  /** Stores the end of a wait, which takes its notification out of the job's inbox. Throws. */
  saveEvent(
    call: OpenCall,
    key: string,
    ms: number,
    taken: StoredNotification | undefined,
    checked?: { readonly value: unknown }
  ): KnownStep {
    const value = taken && { name: taken.name, data: checked ? checked.value : readDataCopy(taken.data, 0, taken.code) }
    return this.saveValue(call, key, ms, value, undefined, taken?.number)!
  }

  #add(step: StoredStep): KnownStep {
    const known = this.store.add(step)
    this.#components.changed(true)
    return known
  }

  /**
   * An outer step that fails asks for a retry of its nested calls, as a handler does. Undefined if it is not stored.
   */
  saveError(
    call: OpenCall,
    key: string,
    ms: number,
    error: unknown,
    digest: Uint8Array | undefined,
    timing: Pick<StepDetails, 'lateMs' | 'failures' | 'dueAt'>
  ): KnownStep | undefined {
    const { step, isChild, inner, seen } = call
    if (!this.store.keepsDetails) return undefined
    const value = encodeStepError(error)
    const {
      retried = [],
      wanted = [],
      conflict
    } = inner?.planRetry(this.store, this.finality.finalBelow(step.name), inner.blame(error)) ?? {}
    call.conflict = conflict
    const failure = { isFinal: this.isFinal(error), failedAt: (isChild && failedAtOf(error)) || 0, retried, wanted }
    const details = {
      kind: 'error',
      ...timing,
      seen,
      parts: this.#partsOf(call, value),
      digest: digest ?? EMPTY,
      usage: call.meter?.threw(error, this.#components.clock.now()),
      ...failure
    } as const
    const known = this.#saveDecision(key, step.name, isChild, ms, value, details)
    // Other steps wait for its refund, or have to wait for its provider.
    if (details.usage !== undefined) this.#components.changed(true)
    return known
  }

  /** Stores a late error again, behind the outcomes that this attempt has had meanwhile. */
  saveAgain(known: KnownStep, lateMs: number): KnownStep {
    const { key, name, isChild, ms, value, details } = known
    const copy = this.#saveDecision(key, name, isChild, ms, value, { ...details, lateMs, usage: undefined }) ?? known
    copy.isReached = false
    return copy
  }

  #partsOf({ step, parts, partBytes }: OpenCall, { data }: Value): StepDetails['parts'] {
    const { messageBytes, dropped } = this.#components
    const bytes = partBytes + data.length
    if (partBytes === 0 || !this.store.keepsDetails) return NO_DETAILS.parts
    if (parts !== undefined && bytes <= messageBytes && this.store.bytes + bytes <= KEPT_COPY_BYTES) return parts
    dropped(
      new MeshError('ERR_LIMIT', `The progress of step "${step.name}" is too large for a later attempt to repeat it.`)
    )
    return NO_DETAILS.parts
  }

  /** The stored value. Throws the stored error. */
  read(known: KnownStep): unknown {
    const { value, details } = known
    if (details.kind !== 'error') return decodeStepValue(value, details.byteTypes || undefined)
    const error = decodeStepError(
      value,
      this.#components.isLocal()
        ? {
            classes: this.#components.errorClasses(),
            lost: (name) => this.finality.classLost(known, name),
            examined: () => this.finality.classExamined(known)
          }
        : undefined
    )
    if (details.isFinal) this.#final.add(error)
    throw error
  }

  /**
   * Call when the caller gets a stored outcome. A client discards the output of earlier attempts, so it is repeated.
   */
  replayed(call: OpenCall, known: KnownStep, digest: Uint8Array | undefined): void {
    const { repeatPart, warn } = this.#components
    const { details, isReached } = known
    known.isReached = true
    if (
      call.isChild &&
      digest !== undefined &&
      details.digest.length > 0 &&
      Buffer.compare(digest, details.digest) !== 0
    )
      warn({ kind: 'job-child-mismatch', step: call.step.name })
    for (const { step, value } of details.parts) {
      this.keepPart(call.outer, { ...value, step })
      if (!isReached && !this.#earlierParts.has(step)) repeatPart({ ...value, step })
    }
  }

  /** Call when the caller gets an outcome. */
  settled(call: OpenCall, known: KnownStep, error?: unknown): void {
    const { scope, inner, step, isChild } = call
    const nested = known.details.kind === 'error' ? inner?.blame(error)[0]?.source : undefined
    const child = isChild && error instanceof RemoteError ? error.child : undefined
    scope.lastBeganAt = call.beganAt
    scope.settle(known, call, this.store.isNew(known), error, nested ?? { step: step.name, child })
  }

  // ---- the end of the attempt --------------------------------------------------------------------------------------

  /**
   * `scopes` has the handler's, and then those of the outer steps that have asked for the retry. Returns the errors whose
   * calls run again.
   */
  saveRetry(scopes: readonly StepScope[], cause: RetryCause): unknown[] {
    const { error, step, isPostponed, isTransient, hasTimedOut } = cause
    const { store } = this
    const plans = scopes.map((scope, i) =>
      scope.planRetry(
        store,
        this.finality.finalBelow(scope.name),
        scope.blame(error, step),
        i === 0 ? cause : { isPostponed }
      )
    )
    const conflict = plans.find((plan) => plan.conflict !== undefined)?.conflict
    const all = new Set(plans.flatMap(({ retried }) => retried))
    if (conflict !== undefined) this.#components.warn({ kind: 'job-step-retried', ...conflict })
    const { hidden } = plans[0]!
    if (hidden !== undefined && !isPostponed && !hasTimedOut)
      this.#components.warn({ kind: 'job-step-ambiguous', step: hidden })
    const isRerun = ({ position, details }: KnownStep): boolean => all.has(position) && details.kind === 'error'
    const errors = Array.from(store.outcomes().filter(isRerun), ({ value }) => decodeStepError(value))
    // A handler that polls, or waits for an outage, fails in the same way for days and would fill the job's steps.
    const isRepetition = ({ isRepeat, isChild, isRetried, position, details }: KnownStep): boolean =>
      isRepeat &&
      !isChild &&
      details.failures === 0 &&
      !details.usage?.holdMs &&
      !details.usage?.used.length &&
      (isRetried || all.has(position))
    const discarded = store.discard((last) => (isPostponed || isTransient) && isRepetition(last))
    // The error of an outer step lists the nested calls to retry.
    const requests = [...plans, ...discarded.map(({ details }) => details)]
    const stored = (list: keyof Pick<RetryPlan, 'retried' | 'wanted'>): number[] =>
      requests.flatMap((lists) => lists[list]).filter((position) => position < store.end)
    const details = { ...NO_DETAILS, kind: 'retry', retried: stored('retried'), wanted: stored('wanted') } as const
    const hasNewDecisions = plans.some(({ hasDecisions }) => hasDecisions) && store.end > store.retriedAt + 1
    if (details.retried.length > 0 || hasNewDecisions)
      store.add({ key: '-', name: '', isChild: false, ms: 0, value: NO_VALUE, details })
    return errors
  }

  /** The positions of the stored values whose calls were not made. A stored outer step stands for its nested calls. */
  unreached(): number[] {
    return this.#valuesOutside(({ isReached }) => isReached).slice(0, MAX_UNREACHED)
  }

  /** The run has left to wait. If the names of its steps change in each attempt, it pays again at every resume. */
  warnOfUnreached(): void {
    const positions = new Set(this.unreached().slice(-MAX_NAMED_STEPS))
    const steps = [...this.store.outcomes().flatMap(({ name, position }) => (positions.has(position) ? [name] : []))]
    if (steps.length > 0) this.#components.warn({ kind: 'job-steps-unreached', steps })
  }

  /** How far the attempt has got: the stored values that it has reached, or whose outer step it has replayed. */
  reachedValues(isResumed: boolean): number {
    const { store } = this
    if (store.isUndo)
      return store.outcomes().reduce((count, { details }) => count + Number(details.kind !== 'error'), 0)
    const values = store.outcomes().reduce((count, known) => count + Number(isValue(known)), 0)
    // The calls that an HTTP worker has made at another gateway are unknown here.
    if (isResumed) return values
    return values - this.#valuesOutside(({ isReached, position }) => isReached && position < store.loaded).length
  }

  /** The positions of the values that were not reached, and are not nested in one of the `outer` steps. */
  #valuesOutside(isOuter: (known: KnownStep) => boolean): number[] {
    const unreached = this.store
      .outcomes()
      .filter((known) => !known.isReached && isValue(known))
      .toArray()
    return this.store.outside(unreached, isOuter).map(({ position }) => position)
  }
}

function isValue({ details, isRetried }: KnownStep): boolean {
  return details.kind !== 'error' && !isRetried
}
