/** Builds the entries that an attempt adds to its job's journal. */

import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_STEP_BYTES } from '../../../../protocols/replicated-jobs/constants.ts'
import {
  NO_DETAILS,
  type Part,
  type StepDetails,
  type StoredStep,
  type Value
} from '../../../../protocols/replicated-jobs/messages.ts'
import type { Call, Cancellation, Scope } from './calls.ts'
import type { Entry, NoteKey } from './journal.ts'
import { CANCELLED } from './order.ts'
import type { Run } from './run.ts'
import type { RetryCause } from './scope-history.ts'

/** Up to this size of all entries, they also keep copies: the results of children and units, and the progress of steps. */
const KEPT_COPY_BYTES = MAX_STEP_BYTES / 2
/** The estimated size of a part in its entry, without its value and name. */
const PART_BYTES = 8

/** Errors and races are *decisions*. Invariant: no call has an effect before the voters have those that preceded it. */
export class Recorder {
  /** The position of the latest decision. */
  decidedAt = -1
  /** By step, the parts that this attempt has produced on another gateway. */
  earlierParts: Map<string | undefined, Part[]> | undefined
  #parts = 0
  readonly #run: Run

  constructor(run: Run) {
    this.#run = run
  }

  /** Keeps a part of progress for the outcomes of its step and of that step's outer steps. */
  keepPart(call: Call | undefined, value: Part): void {
    const { step = '' } = value
    const serial = this.#parts++
    if (call?.spec.unit?.isInChunkCallback && step === call.spec.name) (call.looseParts ??= []).push({ step, value })
    for (let at = call; at !== undefined; at = at.outer) {
      at.partBytes += sizeOf(step, value)
      if (at.partBytes > this.#run.env.messageBytes) at.parts = undefined
      else (at.parts ??= this.#run.env.keepParts()).add(serial, step, value)
    }
  }

  /** The parts of the step's failed calls are stored with their errors, and are no part of its outcome. */
  keepEarlierParts(call: Call): void {
    const { journal } = this.#run
    const parts = this.earlierParts?.get(call.spec.name)
    if (parts === undefined) return
    let failed = 0
    for (let at = journal.outcomeOf(call.key); at !== undefined && at.position >= journal.loaded; at = at.previous)
      failed += [...at.details.parts].filter(({ step }) => step === call.spec.name).length
    for (const part of parts.slice(failed)) this.keepPart(call, part)
  }

  /** The call has begun before the outcomes from the position `seen` on, as far as its caller is concerned. */
  race(call: Call, ms: number, seen: number): void {
    const { spec, scope, ordinal } = call
    const rivals = scope.open
      .values()
      .flatMap((open) => (open.kind === 'step' && open !== call && !open.isOrphan ? [open.spec.name] : []))
    const byteTypes =
      spec.timing === 'crossed'
        ? ''
        : scope.order.listRivals([...rivals, ...(seen < call.seen ? [call.follows!.spec.name] : [])])
    this.#addRace(scope, spec.name, ms, { seen, ordinal, byteTypes })
  }

  cancellation({ call, ordinal, seen, isCrossed }: Cancellation, name: string, ms: number): void {
    const { scope } = call
    const rivals = [...new Set(scope.open).add(call)].filter((one) => one.kind === 'step' && one.ordinal < ordinal)
    const names = rivals.flatMap(({ spec, isOrphan }) => (isOrphan ? [] : [spec.name]))
    const byteTypes = isCrossed ? '' : scope.order.listRivals(names)
    this.#addRace(scope, name, ms, { seen, ordinal, byteTypes })
  }

  /**
   * A replay can get a value before an earlier error of a slower branch, so `seen` may cover errors that the caller has not
   * had. Neither this race nor those that have led to it depend on such an error, and a note keeps them when it is retried.
   */
  #addRace(scope: Scope, name: string, ms: number, details: Partial<StepDetails>): void {
    const { journal, facts } = this.#run
    const added = this.#decide(this.#fact(scope.key!, name, Math.ceil(ms), { kind: 'race', ...details }))
    // A plain HTTP worker may have had the error from another gateway.
    if (added === undefined || facts.adapter.callsByName) return
    const missed = journal.nextStoredError(scope.errorsSeen, scope.name)
    if (missed >= added.details.seen) return
    for (const race of journal.racesIn(scope.key!))
      if (journal.errorsSeenBy(race) > missed && (race === added || scope.order.hasReached(race)))
        this.#decide(this.#fact(`early ${race.position}`, race.name, 0, { kind: 'race', seen: scope.errorsSeen }))
  }

  note(key: NoteKey, { spec, kind }: Call, details: Partial<StepDetails>, isDecision = true, value?: unknown): void {
    const entry = this.#tryAdd({
      ...this.#fact(key, spec.name, 0, { kind: 'race', ...details }),
      ...(value !== undefined && { value: this.#run.env.encodeValue(value, spec.name).value }),
      isChild: kind === 'child'
    })
    if (entry !== undefined && isDecision) this.decidedAt = entry.position
  }

  /** Notes that this replay was too slow for the entry. Returns false if the journal takes no notes. */
  slowReplay({ position, name }: Entry): boolean {
    const key: NoteKey = `slow ${position}`
    return this.#decide(this.#fact(key, name, 0, { kind: 'race' })) !== undefined
  }

  /** Begins a wait at this time of the leader. Throws. */
  timer({ key, spec, scope, seen, wait }: Call, time: number): Entry {
    const details = { kind: 'timer', seen: scope.hasError ? seen : 0, dueAt: wait!.dueAt(time) } as const
    return this.#add(this.#fact(key, spec.name, Math.floor(time), details))
  }

  /** Throws. */
  value(call: Call, ms: number, result: unknown, notification = 0): Entry {
    const { journal, env, finalErrors } = this.#run
    const { key, spec, scope, digest } = call
    const isChild = call.kind === 'child'
    try {
      const encoded = spec.unit ? this.#tryEncode(call, result) : env.encodeValue(result, spec.name)
      const { value, byteTypes = '' } = encoded ?? { value: env.noValue }
      const isCopy = isChild || spec.unit !== undefined
      const isReference = isCopy && (encoded === undefined || journal.bytes + value.data.length > KEPT_COPY_BYTES)
      const kind = isReference ? 'reference' : 'value'
      const parts = isReference ? NO_DETAILS.parts : this.#partsOf(call, value)
      const seen = scope.hasError ? call.seen : 0
      const hasUndo = spec.undo !== undefined
      const retried = spec.undoes ?? NO_DETAILS.retried
      const usage = call.meter?.usage
      const ordinal = this.#overlapOf(call)
      const isPlain =
        !digest &&
        !isReference &&
        !hasUndo &&
        !usage &&
        byteTypes === '' &&
        seen + ordinal + parts.length + retried.length + notification === 0
      const details: StepDetails | undefined = isPlain
        ? undefined
        : {
            ...NO_DETAILS,
            ...(digest && { digest }),
            kind,
            seen,
            ordinal,
            byteTypes,
            parts,
            retried,
            notification,
            hasUndo,
            usage
          }
      const entry = this.#add({ key, name: spec.name, isChild, ms, value: isReference ? env.noValue : value, details })
      call.meter?.recorded(entry.position)
      return entry
    } catch (error) {
      if (error !== journal.refusal) finalErrors.add(error)
      throw error
    }
  }

  /** An outer step that fails asks for a retry of its nested calls, as a handler does. Undefined if it is not stored. */
  error(call: Call, ms: number, error: unknown): Entry | undefined {
    const run = this.#run
    const { key, spec, inner, seen, failures, retryAt, digest = NO_DETAILS.digest } = call
    const isChild = call.kind === 'child'
    const value = run.facts.encodeError(error)
    const { retried = [], wanted = [], conflict } = (inner && this.#planRetry(inner, { error })) ?? {}
    const failure = {
      isFinal: run.isFinal(error),
      failedAt: (isChild && run.env.failedAt(error)) || 0,
      retried,
      wanted
    }
    const timing = { lateMs: run.lateMsOf(call), failures, dueAt: retryAt, ordinal: this.#overlapOf(call) }
    const parts = this.#partsOf(call, value)
    const usage = call.meter?.usage
    const details = { ...NO_DETAILS, kind: 'error', seen, parts, digest, usage, ...timing, ...failure } as const
    this.#keepPartial(call)
    const entry = this.#decide({ key, name: spec.name, isChild, ms, value, details })
    call.conflict = conflict
    if (entry !== undefined) call.meter?.recorded(entry.position)
    // Other steps wait for its refund, or have to wait for its provider.
    if (usage !== undefined) run.report(true)
    return entry
  }

  /** The note comes first, so that no error is stored without it. */
  #keepPartial(call: Call): void {
    const { unit, name } = call.spec
    const partial = unit?.partial()
    if (partial === undefined) return
    const details = { ordinal: Number(unit!.isStopped) }
    const isStorable = this.#tryEncode(call, partial) !== undefined
    this.note(`partial ${call.key}`, call, details, false, isStorable ? partial : undefined)
    const message = `The partial output of "${name}" is too large for a later attempt to repeat it.`
    if (!isStorable) this.#run.emit({ kind: 'dropped', error: new MeshError('ERR_LIMIT', message) })
  }

  #tryEncode({ spec }: Call, value: unknown): ReturnType<Run['env']['encodeValue']> | undefined {
    try {
      return this.#run.env.encodeValue(value, spec.name)
    } catch {
      return undefined
    }
  }

  /** Stores a late error again, behind the outcomes that this attempt has had meanwhile. */
  errorAgain(call: Call, entry: Entry): Entry {
    const details = { ...entry.details, ordinal: 0, lateMs: this.#run.lateMsOf(call), usage: undefined }
    return Object.assign(this.#decide({ ...entry, details }) ?? entry, { isReached: false })
  }

  /**
   * Stores a request for another attempt. `scopes` has the handler's, and then those of the outer steps that have made
   * the request. Returns the errors whose calls run again.
   */
  retry(scopes: readonly Scope[], cause: RetryCause): unknown[] {
    const run = this.#run
    const { journal } = run
    const { error, step, isPostponed = false, isTransient = false, hasTimedOut } = cause
    // An outer step that makes the request has no outcome, so its progress is that of its nested calls.
    const hasProgress = scopes.length > 1 && journal.outcomes().some((entry) => journal.isNew(entry))
    const plans = scopes.map((scope, i) =>
      this.#planRetry(scope, { ...(i === 0 ? cause : { error, step, isPostponed }), hasProgress })
    )
    const conflict = plans.find((plan) => plan.conflict !== undefined)?.conflict
    const all = new Set(plans.flatMap(({ retried }) => retried))
    const { hidden, final } = plans[0]!
    if (final !== undefined) run.warn({ kind: 'job-step-final', step: final })
    if (conflict !== undefined) run.warn({ kind: 'job-step-retried', ...conflict })
    if (hidden !== undefined && !isPostponed && !hasTimedOut) run.warn({ kind: 'job-step-ambiguous', step: hidden })
    const isRerun = ({ position, details }: Entry): boolean => all.has(position) && details.kind === 'error'
    const errors = Array.from(journal.outcomes().filter(isRerun), ({ value }) => run.env.decodeError(value))
    // A handler that polls, or waits for an outage, fails in the same way for days and would fill the journal.
    const discarded = journal.discard(
      (last) => (isPostponed || isTransient) && isPlainRepeat(last) && (last.isRetried || all.has(last.position))
    )
    // The error of an outer step lists the nested calls to retry.
    const requests = [...plans, ...discarded.map(({ details }) => details)]
    const stored = (list: 'retried' | 'wanted'): number[] =>
      requests.flatMap((lists) => lists[list]).filter((position) => position < journal.end)
    const retried = stored('retried')
    const hasNewDecisions = plans.some(({ hasDecisions }) => hasDecisions) && journal.end > journal.retriedAt + 1
    if (retried.length > 0 || hasNewDecisions)
      journal.add(this.#fact('-', '', 0, { kind: 'retry', retried, wanted: stored('wanted') }))
    return errors
  }

  #planRetry(scope: Scope, cause: RetryCause): ReturnType<Scope['planRetry']> {
    const { journal, finality, calls } = this.#run
    // A postponement is no accident of a replay, and would never end if its error stayed.
    const open = cause.isPostponed ? [] : [...calls.awaiting('event')]
    const pending = new Set(
      open.filter(({ spec }) => spec.interest!.isWanted || !spec.interest!.isRaced).map(({ key }) => key)
    )
    const plan = scope.planRetry(
      journal,
      scope.endedBy ? new Set(scope.open).add(scope.endedBy) : scope.open,
      finality.finalBelow(scope.name, (key) => pending.has(key)),
      cause
    )
    // No call depends on these cancellations, and a caller that has failed for them would only fail again.
    for (const { name, position, details } of scope.key === undefined ? [] : journal.racesIn(scope.key)) {
      const isLast = name.endsWith(CANCELLED) && position >= journal.loaded && details.ordinal === scope.order.calls
      if (isLast && !plan.retried.includes(position)) plan.retried.push(position)
    }
    return plan
  }

  /** The number of entries since the call began, or 0 if its caller has got no other outcome among them. */
  #overlapOf({ kind, key, scope, firstPosition }: Call): number {
    const { journal } = this.#run
    const start = kind === 'step' || journal.outcomeOf(key) ? undefined : (journal.timerOf(key) ?? journal.childOf(key))
    const began = start?.position ?? firstPosition
    return scope.lastPosition < began ? 0 : journal.end - began
  }

  #partsOf({ spec, parts: own, partBytes: ownBytes, outer }: Call, { data }: Value): StepDetails['parts'] {
    const { journal, env } = this.#run
    const loose = outer?.looseParts?.splice(0)
    if (ownBytes === 0 && !loose?.length) return NO_DETAILS.parts
    const parts = loose ? [...loose, ...(own?.parts ?? [])] : own?.parts
    const partBytes = loose?.reduce((sum, { step, value }) => sum + sizeOf(step, value), ownBytes) ?? ownBytes
    const bytes = partBytes + data.length
    if (parts !== undefined && bytes <= env.messageBytes && journal.bytes + bytes <= KEPT_COPY_BYTES) return parts
    const message = `The progress of step "${spec.name}" is too large for a later attempt to repeat it.`
    this.#run.emit({ kind: 'dropped', error: new MeshError('ERR_LIMIT', message) })
    return NO_DETAILS.parts
  }

  /** An entry without a value. */
  #fact(key: string, name: string, ms: number, details: Partial<StepDetails>): StoredStep {
    return { key, name, isChild: false, ms, value: this.#run.env.noValue, details: { ...NO_DETAILS, ...details } }
  }

  #add(step: StoredStep, isUrgent = true): Entry {
    const entry = this.#run.journal.add(step)
    this.#run.report(isUrgent)
    return entry
  }

  /** Undefined before the journal is loaded, or at a size limit, which the job's next step then reports. */
  #tryAdd(step: StoredStep): Entry | undefined {
    try {
      return this.#run.journal.isLoaded ? this.#add(step, false) : undefined
    } catch {
      return undefined
    }
  }

  #decide(step: StoredStep): Entry | undefined {
    const entry = this.#tryAdd(step)
    this.decidedAt = entry?.position ?? this.decidedAt
    return entry
  }
}

function sizeOf(step: string, value: Value): number {
  return value.data.length + step.length + PART_BYTES
}

/** Whether the error of a step adds nothing to its previous one. The copy of a late error replaces one that still counts. */
function isPlainRepeat({ isRepeat, previous, isChild, details: { failures, usage } }: Entry): boolean {
  return isRepeat && previous!.isRetried && !isChild && failures === 0 && !usage?.holdMs && !usage?.used.length
}
