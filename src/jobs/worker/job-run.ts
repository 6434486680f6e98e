/** One attempt of a replicated job on its worker. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { toAnswerShape } from '../../../protocols/error-details.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { isQuestion, MeshError, type RemoteErrorShape, toRemoteShape } from '../../../protocols/errors.ts'
import { boundedError } from '../../../protocols/paged-groups/fields.ts'
import { MAX_PROGRESS_BYTES, PART_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import { encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import {
  type MovedRun,
  type Part,
  type Portable,
  type RunOutcome,
  type RunReport,
  type RunSuccess,
  shownAttempt,
  type Value
} from '../../../protocols/replicated-jobs/messages.ts'
import { CANCELLED } from '../../agent/handlers/active-handlers.ts'
import { ATTEMPT_OVER, INTERRUPTED, RETURNED } from '../../agent/work-item.ts'
import type { Change } from '../../base/core/change.ts'
import { handled } from '../../base/deadline.ts'
import type { Coordinator } from '../../base/ports.ts'
import { formatSize } from '../../base/units.ts'
import type { Inbound, JobOutput, Lease, PortableRun } from '../../messaging/point-to-point/inbound.ts'
import type { PausedSenders } from '../../messaging/point-to-point/paused-senders.ts'
import { type HandlerAdapter, LOCAL_HANDLER, type RunSlot, Step, type StepRunner } from '../../messaging/step.ts'
import { isWrongArgument } from '../../messaging/wrong-argument.ts'
import { isCut } from '../core/run/ending.ts'
import type { AttemptEnd } from '../core/run/events.ts'
import type { RestoredError } from '../core/run/ports.ts'
import { PARKED } from '../core/run/residency.ts'
import { encodeValue } from '../values.ts'
import {
  type CommitRecords,
  type RecordPlace,
  type RunAddress,
  recordOf,
  UNFINISHED,
  unfinished
} from './commit-records.ts'
import type { ParkedRuns } from './parked-runs.ts'
import { type Attempt, RunDriver, type Worker } from './run-driver.ts'
import { decodeStepError, encodeStepError, restoreStepError } from './step-error.ts'

/** A generator waits while this many of its parts, or bytes of them, are not committed. */
const MAX_OPEN_PARTS = 256
const MAX_OPEN_BYTES = 1_048_576
const MAX_HELD_PARTS = 16_384

/** A lost worker's jobs are woken only if it parked them within this time. */
const WATCHED_MS = 60_000

const JOB_ENDED = new MeshError('ERR_ABORTED', 'The job was cancelled, or has expired.')
const SUCCESS: RunSuccess = { ok: true, result: NO_VALUE, error: undefined }
const COMMITTED: RunOutcome = {
  ok: false,
  error: toRemoteShape(new MeshError('ERR_SETTLED', 'The exactly-once job has committed, so it is not undone.')),
  delay: undefined,
  isFinal: true
}

/** The outcome of a job that has succeeded, but whose result cannot be stored. */
export function withoutResult(cause: unknown): RunSuccess {
  const shape = toRemoteShape(cause)
  const message = `The job succeeded, but its result was not stored. ${shape.message}`
  return { ok: true, result: NO_VALUE, error: boundedError({ ...shape, message }) }
}

/**
 * A handler asks for another attempt with a throw, `nak()` or `postpone()`. After `term()`, `jobs.retry()` may follow.
 */
function endOf(reason: unknown, thrown: boolean): AttemptEnd['how'] {
  if (thrown) return 'thrown'
  return reason === CANCELLED ? 'cancelled' : (ENDS.get((reason as MeshError | undefined)?.code) ?? 'interrupted')
}

const ENDS = new Map<string | undefined, AttemptEnd['how']>([
  ['ERR_HANDLER', 'rejected'],
  ['ERR_TERMINATED', 'terminated'],
  ['ERR_POSTPONED', 'postponed'],
  ['ERR_TIMEOUT', 'timeout']
])

export interface RunHost extends Worker<JobRun> {
  /** See `LoadShedder.lapseSince`. */
  lapseSince(startedAt: number, timeout: number): number | undefined
  mayLeave(run: JobRun): boolean
  /** The run has parts that are not committed. */
  progressed(run: JobRun): void
  readonly isStopping: boolean
  readonly messageBytes: number
  /** Resolves once the leader has committed that this worker has the job, or the run is `cancelled`. */
  claim(run: JobRun): Promise<void>
  /** The run is over without a report. */
  forget(run: JobRun): void
  readonly records: CommitRecords
  readonly parked: ParkedRuns<JobRun>
}

/** The part of a run that the reporter needs. A run that is restored from disk has no more than this. */
export interface ReportedRun extends RunAddress {
  readonly key: string
  phase: RunReport['phase']
  outcome: RunOutcome | undefined
  readonly parts: Part[]
  firstPart: number
  /** For a success: the stored steps that were not reached, as in a report's header. */
  readonly unreached?: readonly number[] | undefined
  readonly portable?: Portable | undefined
  readonly steps?: RunDriver<JobRun> | undefined
  readonly isUndo?: boolean
}

/**
 * Stands between the leader's message and the handler's queue. It outlives the link that it came on, and answers the
 * message only once the leader has committed its outcome.
 */
export class JobRun implements Inbound, Lease, JobOutput, ReportedRun, Attempt {
  readonly key: string
  readonly agent: string
  readonly id: string
  readonly time: number
  attempt: number
  readonly message: WireMessage
  readonly peer: string
  readonly bytes: number
  readonly timeout: number | undefined
  readonly suspect: boolean
  /** The job is one turn of a task. Its progress is what a stream request would receive, and nothing else. */
  readonly isTurn: boolean
  readonly commitsOnce: boolean
  readonly shownAttempt: number
  /** Set if the run undoes its job: the number of steps that the leader has given up. */
  readonly skippedUndos: number | undefined
  readonly instance = undefined
  readonly position = undefined
  readonly bounded = true
  readonly orphaned = false
  phase: RunReport['phase'] = 'queued'
  outcome: RunOutcome | undefined
  /** The parts that are not committed yet, and the number of the first. */
  readonly parts: Part[] = []
  firstPart = 0
  unreached: readonly number[] | undefined
  /** In monotonic ms. */
  #startedAt: number | undefined
  #blockedMs: number | undefined
  /** The leader knows of the run from a report, so it must hear of its end in the same way. */
  reported = false
  /** Where the job's commit record is, if it has one. */
  recordedIn: RecordPlace | undefined
  /** The job has committed to this worker's local state, so its retries must run here. */
  isHome = false
  /** The leader has no use for the run any more. */
  dropped = false
  /** It was dropped because the job goes on without it. */
  hasMoved = false
  /** Set for an exactly-once job until the leader has granted the claim. */
  needsClaim = false
  /** The job goes back unstarted, because its claim got no answer in time or the node is stopping. */
  withdrawn = false
  /** Set while a `handle` handler has the job. */
  onCancel: (() => void) | undefined
  /** Called when the run gives up its slot. */
  onWaiting: (() => void) | undefined
  /** Called when the job parks while its handler is kept, and when it continues. */
  onParked: ((isParked: boolean) => void) | undefined
  stakes = 0
  slot: RunSlot | undefined
  /** Set by the first step or child. */
  steps: RunDriver<JobRun> | undefined
  portable: Portable | undefined
  adapter: HandlerAdapter = LOCAL_HANDLER
  readonly #host: RunHost
  #isLeaving = false
  /** The attempt began on another gateway. */
  #isResumed = false
  /** Clients have the progress of the stored steps: the run continues its attempt after a wait, or undoes the job. */
  readonly continues: boolean
  /** The parts of this attempt that repeat those of stored steps. */
  #repeatedParts = 0
  #partsOutsideSteps = 0
  #stranded: PromiseWithResolvers<never> | undefined
  #stored: PromiseWithResolvers<void> | undefined
  /** `#stored` waits for the parts before this one. An outside worker cannot go on without those before `#urgentEnd`. */
  #storedEnd = 0
  #urgentEnd = 0
  /** Whether the job has succeeded, once the leader has answered the end of the attempt. */
  #verdict: boolean | PromiseWithResolvers<boolean> | undefined
  /** When the job parked, in monotonic ms. Unset once its handler has acted. */
  #quietSince: number | undefined
  /** Set while the job is parked and its handler is kept: what the handler has done meanwhile. */
  #held: (() => void)[] | undefined
  /** The copy of the message whose sender waits for an answer. */
  #current: Inbound
  #progressBytes = 0
  #openBytes = 0
  #writable: PromiseWithResolvers<void> | undefined
  #result = SUCCESS
  #hasReturned = false
  /** The handler's return value replaces the result of a commit. */
  #hasOwnResult = false
  #hasCommitted = false
  /** The commits in flight, and the end of the run that waits for them. */
  #commits = 0
  #deferred: (() => void) | undefined

  constructor(inbound: Inbound, key: string, time: number, host: RunHost) {
    this.#current = inbound
    this.#host = host
    this.key = key
    this.message = inbound.message as WireMessage
    this.agent = inbound.target
    this.id = inbound.message.id
    this.time = time
    this.attempt = inbound.attempt
    this.peer = inbound.peer
    this.bytes = inbound.bytes
    this.timeout = inbound.timeout
    this.suspect = inbound.lease?.suspect === true
    this.commitsOnce = inbound.message.guarantee!.mode === 'exactly-once'
    this.isTurn = inbound.message.guarantee!.job!.turn === true
    const { wakes, undo } = this.message.extra ?? {}
    this.shownAttempt = shownAttempt(this.attempt, wakes)
    this.skippedUndos = undo
    this.continues = undo !== undefined || wakes?.[1] === this.attempt - 1
  }

  get isUndo(): boolean {
    return this.skippedUndos !== undefined
  }

  get tenant(): string | undefined {
    return this.message.extra?.tenant
  }

  /** When the job was retried after an undo, or 0. Its children that had failed or were cancelled by then run again. */
  get redoneAt(): number {
    return this.message.extra?.redoneAt ?? 0
  }

  /** When the job's retry is due, if a wait has woken it before then, or 0. */
  get retryAt(): number {
    return (this.#current.message as WireMessage).extra?.retryAt ?? 0
  }

  /** A worker has died with the job since its last stored step. */
  get hasCrashed(): boolean {
    return this.message.extra?.crashed === true
  }

  get isOnlyReplayed(): boolean {
    return this.isUndo && Step.current?.isUndoing !== true
  }

  get target(): string {
    return this.agent
  }

  get lease(): Lease {
    return this
  }

  get job(): JobOutput {
    return this
  }

  get started(): boolean {
    return this.#startedAt !== undefined
  }

  get mayLeave(): boolean {
    return this.#host.mayLeave(this)
  }

  /** How long the event loop was blocked while the handler ran, if that outlasted the lease. */
  get blockedMs(): number | undefined {
    if (this.phase === 'running') this.#noteBlock()
    return this.#blockedMs
  }

  #noteBlock(): void {
    this.#blockedMs ??= this.#host.lapseSince(this.#startedAt!, this.timeout!)
  }

  get continuesElsewhere(): boolean {
    return this.portable !== undefined && this.dropped && (this.hasMoved || this.#host.isStopping)
  }

  get cancelled(): boolean {
    const hasEnded = this.needsClaim && this.phase === 'ended'
    return this.dropped || this.withdrawn || hasEnded || this.#current.lease?.cancelled === true
  }

  /** Continues a portable run that began on another gateway. With `isReplayed`, its worker repeats all its calls. */
  async resume(key: string, { lease, nextPart, parts }: MovedRun, isReplayed: boolean): Promise<void> {
    this.portable = [key, lease]
    this.firstPart = nextPart
    this.#repeatedParts = parts?.at(-1)?.repeated ?? 0
    this.reported = this.#isResumed = true
    if (parts === undefined) return
    await (this.steps = new RunDriver<JobRun>(this, this.#host)).load()
    this.steps.send({ kind: 'taken-over', parts, isReplayed })
  }

  /** A later copy of the message waits for this run, and does not start another. */
  attach(inbound: Inbound): void {
    this.#current.refuse(RETURNED)
    this.#current = inbound
    inbound.detach()
    inbound.release()
    this.#host.changed(this, true)
  }

  /** Acknowledges or returns the leader's message. The outcome travels in a report, so this carries no error. */
  answer(succeeded: boolean): void {
    this.#writable?.resolve()
    this.#stored?.resolve()
    if (typeof this.#verdict === 'object') this.#verdict.resolve(succeeded)
    this.#verdict = succeeded
    if (succeeded) this.#current.done()
    else this.#current.refuse(RETURNED)
  }

  /** Resolves with whether the job has succeeded. */
  whenAnswered(): Promise<boolean> {
    this.#verdict ??= Promise.withResolvers()
    return typeof this.#verdict === 'object' ? this.#verdict.promise : Promise.resolve(this.#verdict)
  }

  /** Set while functions of its steps are running, for at most two minutes after their abort. */
  get settling(): Promise<void> | undefined {
    return this.steps?.unsettled.settling
  }

  /** The leader has committed a report that marks the run as portable, so another gateway can take it over. */
  confirmed(): void {
    if (this.parts.length > 0 && this.firstPart < this.#storedEnd) return
    this.#stored?.resolve()
    this.#stored = undefined
  }

  /** Forgets the parts before the one with the number `end`. */
  releaseParts(end: number): void {
    for (const { data } of this.parts.splice(0, end - this.firstPart)) this.#openBytes -= data.length
    this.firstPart = Math.max(this.firstPart, end)
    this.#writable?.resolve()
    this.#writable = undefined
  }

  /** The leader cannot store the part with this number. */
  dropPart(number: number, cause: unknown): void {
    if (number < this.firstPart) return
    this.#openBytes -= this.parts.splice(number - this.firstPart, 1)[0]?.data.length ?? 0
    this.releaseParts(0)
    const shape = toRemoteShape(cause)
    this.#host.resultDropped(this, { ...shape, message: `A part of progress was not stored. ${shape.message}` })
  }

  /** An earlier attempt has committed on this node, with this outcome. */
  recover(outcome: RunOutcome): void {
    this.recordedIn = 'store'
    this.#end(this.isUndo ? COMMITTED : outcome)
  }

  // ---- parking -----------------------------------------------------------------------------------------------------

  get isParked(): boolean {
    return this.#held !== undefined
  }

  get isPinned(): boolean {
    return this.#host.parked.isPinned(this)
  }

  /** Whether the handler would stay alive if its job parked now. */
  get mayKeep(): boolean {
    return (
      this.adapter.isInProcess &&
      !this.isLeaving &&
      !this.dropped &&
      this.stakes + this.#commits === 0 &&
      this.#host.parked.hasRoom
    )
  }

  /** Ends the attempt for the leader, and not for the handler. `bytes` is the run's estimated memory. */
  park(reason: MeshError, delay: number, bytes: number): void {
    const { seen, awaited } = this.steps!.machine.residency.parked!
    this.#held = []
    this.#host.parked.add(this, bytes, awaited.quota === true)
    this.#end({ ok: false, error: toRemoteShape(reason), delay, isHome: this.isHome, parked: seen, isKept: true })
    this.onWaiting?.()
    this.onParked?.(true)
    this.slot?.park()
  }

  /** Takes the message of the job's next attempt, if that can continue in this handler. Call `continue` next. */
  unpark(inbound: Inbound): boolean {
    const { wakes, undo } = (inbound.message as WireMessage).extra ?? {}
    const isNext = wakes?.[1] === this.attempt && shownAttempt(inbound.attempt, wakes) === this.shownAttempt
    if (!isNext || undo !== undefined || this.slot?.unpark() === false) {
      this.discard(undo !== undefined)
      return false
    }
    // The message shows that the leader has the report, even if its verdict is still on its way.
    if (typeof this.#verdict !== 'boolean') this.answer(false)
    this.#host.parked.delete(this)
    this.#current = inbound
    this.attempt = inbound.attempt
    this.phase = 'queued'
    this.outcome = this.#verdict = this.#blockedMs = this.#writable = undefined
    this.parts.length = this.firstPart = this.#openBytes = this.#storedEnd = this.#urgentEnd = 0
    inbound.detach()
    inbound.release()
    return true
  }

  async continue(): Promise<void> {
    const hasActed = this.#quietSince === undefined
    this.#quietSince = undefined
    const started = this.start()
    const isSame = await this.steps!.unpark(hasActed, started)
    const held = this.#held
    if (!isSame || held === undefined) return
    this.#held = undefined
    this.onParked?.(false)
    for (const act of held) act()
  }

  /** Gives up the kept handler. Its calls reject if the job `isEnded`, and otherwise never settle. */
  discard(isEnded = false): void {
    const reason = isEnded ? JOB_ENDED : PARKED
    if (!this.isParked) return
    if (isEnded) this.#quietSince = undefined
    this.#held = undefined
    this.#host.parked.delete(this)
    this.steps!.abort(reason, isEnded ? 'aborted' : 'left')
    this.refuse(PARKED, 0)
    this.slot?.interrupt(reason)
  }

  whenResumed(wakes = true): Promise<void> {
    if (wakes) this.handlerActed()
    return new Promise((resolve) => this.#held?.push(resolve) ?? resolve())
  }

  handlerActed(): void {
    if (this.#quietSince === undefined) return
    const isLate = this.isParked && this.#host.clock.monotonic() - this.#quietSince > WATCHED_MS
    this.#quietSince = undefined
    if (isLate) this.#host.warn(this, { kind: 'job-parking-unsafe', reason: 'long-timer' })
    void this.#host.parked.wake(this)
  }

  /** Wakes the parked job, and acts when it continues. */
  #hold(act: () => void): void {
    this.#held!.push(act)
    this.handlerActed()
  }

  // ---- Lease -------------------------------------------------------------------------------------------------------

  start(): Promise<unknown> | undefined {
    if (this.needsClaim) return this.#host.claim(this).then(() => (this.cancelled ? undefined : this.start()))
    this.#startedAt = this.#host.clock.monotonic()
    this.phase = 'running'
    this.#host.changed(this, false)
    return this.#current.lease?.start()
  }

  stop(): void {
    this.#current.lease?.stop()
  }

  // ---- JobOutput ---------------------------------------------------------------------------------------------------

  loadSteps(): Promise<void> | undefined {
    if (this.message.extra?.steps !== true) return undefined
    const start = (error?: unknown): Promise<void> | undefined => {
      // Without its steps, the handler would run forwards.
      if (this.isUndo && error !== undefined) this.refuse(error)
      if (this.isUndo && this.phase !== 'ended') this.steps!.send({ kind: 'seek-undo' })
      if (this.phase !== 'ended') return undefined
      this.strand(ATTEMPT_OVER)
      return new Promise(() => {})
    }
    // The first call reports an error of the load.
    return (this.steps ??= new RunDriver<JobRun>(this, this.#host)).load().then(start, start)
  }

  stepRunner(signal: AbortSignal): StepRunner | undefined {
    if (this.isTurn && this.message.guarantee!.maxRetries === 0) return undefined
    this.steps ??= new RunDriver<JobRun>(this, this.#host)
    this.steps.follow(signal)
    if ((this.phase === 'ended' && !this.isParked) || this.#deferred !== undefined)
      this.steps.abort(ATTEMPT_OVER, 'finished')
    return this.steps
  }

  /** Rejects once the handler is blocked on a call that will never settle, so that its caller can stop waiting. */
  get stranded(): Promise<never> {
    return handled((this.#stranded ??= Promise.withResolvers()).promise)
  }

  strand(reason: MeshError): void {
    const { promise, reject } = (this.#stranded ??= Promise.withResolvers())
    void handled(promise)
    reject(reason)
    this.slot?.abandon()
  }

  encodeError(error: unknown): Value {
    return encodeStepError(error, this.slot?.errors)
  }

  restoreError(value: Value): RestoredError {
    if (this.adapter.isInProcess) return restoreStepError(value, this.slot?.errors ?? [])
    return { error: decodeStepError(value), lostClass: undefined, isExamined: false }
  }

  makePortable(portable: Portable): PortableRun {
    const ended = this.whenAnswered()
    this.portable = portable
    const stored = (isUrgent = true): Promise<void> => {
      if (this.phase === 'ended') return ended.then(() => {})
      this.#storedEnd = this.firstPart + this.parts.length
      if (isUrgent) this.#urgentEnd = this.#storedEnd
      if (isUrgent || this.parts.length === 0) this.#host.changed(this, true)
      return (this.#stored ??= Promise.withResolvers()).promise
    }
    const setLease = (ms: number): void => {
      this.portable = [portable[0], ms]
    }
    const nextPart = (): number => this.firstPart + this.parts.length - this.#repeatedParts
    return { nextPart, setLease, stored, ended }
  }

  /** A portable run moves with its steps in flight, so only the stop of its outside worker ends it. */
  get isLeaving(): boolean {
    return (this.#isLeaving && !this.adapter.mayChangeNode) || this.adapter.isLeaving
  }

  leave(): void {
    this.#isLeaving = true
    this.discard()
    this.steps?.send({ kind: 'leaving' })
  }

  /** False once an exactly-once job has begun to commit. */
  get mayRestart(): boolean {
    return !this.commitsOnce || (this.#commits === 0 && !this.#hasCommitted)
  }

  progress(value: unknown): void {
    if (!this.isTurn && !Step.isExpired) this.addPart(value)
  }

  /** The parts of a turn are its outcome, so only a turn fails for a part that cannot be kept. */
  addPart(value: unknown): void {
    // The replay of a discarded handler reports the part.
    if (this.phase === 'ended' && !this.isParked) return void this.handlerActed()
    if (this.dropped) return
    try {
      const part = encodeValue(value, 'progress', this.#host.messageBytes)
      this.#progressBytes += part.data.length + this.id.length + PART_OVERHEAD
      if (this.isTurn && this.#progressBytes > MAX_PROGRESS_BYTES)
        throw new MeshError(
          'ERR_LIMIT',
          `The output of task "${this.id}" exceeds its limit of ${formatSize(MAX_PROGRESS_BYTES)}.`
        )
      const labelled: Part = this.isTurn ? part : (this.steps?.label(part) ?? part)
      if (labelled.step === undefined) this.#addedOutsideSteps()
      if (this.#isReplayed(labelled)) return
      if (!this.isParked) this.#pushPart(labelled)
      else if (this.#held!.length < MAX_HELD_PARTS) this.#hold(() => this.#pushPart(labelled))
      else throw new MeshError('ERR_LIMIT', 'The job is parked, and has not been woken yet.')
    } catch (error) {
      if (this.isTurn) throw error
      this.dropPart(this.firstPart + this.parts.length, error)
    }
  }

  #addedOutsideSteps(): void {
    const count = ++this.#partsOutsideSteps
    this.steps?.send({ kind: 'handler-progress', count })
  }

  /** Whether the handler is repeating code that has stored this part before. */
  #isReplayed({ step }: Part): boolean {
    if (this.isUndo) return this.isOnlyReplayed
    const isCatchingUp =
      this.continues && (!this.#isResumed || !this.adapter.callsByName) && this.steps?.machine.run.hasAdvanced !== true
    // A deployment may have added a step before the wait.
    return isCatchingUp && (step === undefined || this.steps!.journal.mayHaveParkedIn(step))
  }

  repeatPart(part: Part): void {
    this.#repeatedParts++
    this.#pushPart(part)
  }

  #pushPart(part: Part): void {
    const { parts } = this
    this.#openBytes += part.data.length
    parts.push(this.portable && this.#repeatedParts > 0 ? { ...part, repeated: this.#repeatedParts } : part)
    // The voters are away or slower than the handler, and would not keep more than this anyway.
    if (this.#openBytes + PART_OVERHEAD * parts.length > MAX_PROGRESS_BYTES && parts.length > 1) {
      const count = Math.ceil(parts.length / 8)
      this.releaseParts(this.firstPart + count)
      const message = `The oldest ${count} parts of progress were dropped before the voters had stored them.`
      this.#host.resultDropped(this, toRemoteShape(new MeshError('ERR_LIMIT', message)))
    }
    this.#host.progressed(this)
  }

  /** Whether the handler would be held up if its parts waited for those of other runs. */
  get awaitsParts(): boolean {
    return this.#isFull || this.#urgentEnd > this.firstPart
  }

  get #isFull(): boolean {
    return this.parts.length >= MAX_OPEN_PARTS || this.#openBytes >= MAX_OPEN_BYTES
  }

  /** Undefined if a generator may yield its next part now. */
  whenWritable(): Promise<void> | undefined {
    if (this.isParked) return this.whenResumed()
    if (this.phase === 'ended' || !this.#isFull) return undefined
    return (this.#writable ??= Promise.withResolvers()).promise
  }

  /** The work is done even if its result cannot be kept, so that is no reason to run it again. */
  returned(value: unknown): void {
    if ((this.phase === 'ended' && !this.isParked) || this.#hasReturned) return
    this.#hasReturned = true
    if (value === undefined) return
    this.#hasOwnResult = true
    try {
      this.#result = { ok: true, result: encodeValue(value, 'result', this.#host.messageBytes), error: undefined }
    } catch (cause) {
      const dropped = withoutResult(cause)
      // The result of a commit stays.
      if (this.#result.result === NO_VALUE) this.#result = dropped
      this.#host.resultDropped(this, dropped.error!)
    }
  }

  get awaitsReturn(): boolean {
    return this.isUndo || (!this.#hasReturned && (this.#commits > 0 || this.#hasCommitted))
  }

  commitWith(
    write: (record: Change[]) => Promise<void>,
    coordinator: Coordinator | undefined,
    result: unknown
  ): Promise<void> {
    if (this.isOnlyReplayed) return Promise.resolve()
    const kept = result === undefined ? this.#result.result : encodeValue(result, 'result', this.#host.messageBytes)
    // The group's delivery log shows the commit, so a record there is needed only for a result.
    const needsRecord = this.commitsOnce && !this.isUndo && (coordinator === undefined || kept !== NO_VALUE)
    const stored = write(needsRecord ? [recordOf(this, { ...UNFINISHED, result: kept }, coordinator ?? 'store')] : [])
    this.#commits++
    stored.then(
      () => {
        this.#hasCommitted = !this.isUndo
        if (needsRecord) this.recordedIn = coordinator ?? 'store'
        if (!this.commitsOnce && coordinator === undefined) this.isHome = true
        if (kept !== NO_VALUE && !this.#hasOwnResult) this.#result = { ...SUCCESS, result: kept }
        this.#commitEnded()
      },
      (error: unknown) => {
        // The handler has ended without waiting for its commit.
        if (this.#deferred !== undefined) this.#deferred = () => this.refuse(error)
        this.#commitEnded()
      }
    )
    return stored
  }

  #commitEnded(): void {
    if (--this.#commits > 0) return
    const end = this.#deferred
    this.#deferred = undefined
    end?.()
  }

  async committedBefore(coordinator: Coordinator): Promise<void> {
    const outcome = await this.#host.records.readShared(this, coordinator)
    if (outcome !== undefined) this.recordedIn = coordinator
    this.#end(this.isUndo ? COMMITTED : (outcome ?? UNFINISHED))
  }

  // ---- Inbound -----------------------------------------------------------------------------------------------------

  detach(): void {
    this.#current.detach()
  }

  release(): void {
    this.#current.release()
  }

  pause(paused: PausedSenders): void {
    this.#current.pause(paused)
  }

  done(): void {
    if (this.isParked) return void this.#hold(() => this.done())
    if (this.steps?.deferEnd(() => this.done(), { how: 'succeeded' })) return
    if (this.attempt > 1 && !this.#isResumed && !this.isUndo && this.phase === 'running') {
      const unreached = this.steps?.unreached()
      // In a report, an empty list stands for a handler that has made no call.
      this.unreached = unreached === undefined ? [] : unreached.length > 0 ? unreached : undefined
    }
    if (this.#commits > 0) this.#deferred ??= () => this.done()
    else this.#succeed(this.#result)
  }

  again(): void {
    this.done()
  }

  refuse(reason: unknown, delay?: number, thrown = false, advice?: RetryAdvice): void {
    // Without a report of its end, the run waits for another gateway.
    if (reason === INTERRUPTED && this.phase === 'running' && this.portable) this.dropped ||= this.#host.isStopping
    const again = (): void => this.refuse(reason, delay, thrown, advice)
    const end = { how: endOf(reason, thrown), error: reason, isTransient: advice?.transient }
    if (this.isParked && !isCut(end)) return void this.#hold(again)
    if (this.phase === 'ended') return
    this.#held = undefined
    if (this.steps?.deferEnd(again, end)) return
    const error = this.withdrawn ? RETURNED : reason
    if (this.#commits > 0) this.#deferred ??= again
    else if (this.isTurn && !this.isUndo && thrown && isQuestion(error)) this.#ask(toAnswerShape(error))
    else if (this.commitsOnce && this.#hasCommitted) this.#succeed(unfinished(this.#result.result, error, thrown))
    else if (this.started || this.reported || this.dropped) {
      // A leader cancels a run before it has committed that, so the report may reach one that knows nothing of it.
      const shape = toAnswerShape(error === CANCELLED ? INTERRUPTED : error)
      const { run, ending, residency } = this.steps?.machine ?? {}
      const { step, child } = ending?.failedCall ?? {}
      // An HTTP worker only names the step, whose error has the status and the request id.
      const source = this.adapter.mayChangeNode && step !== undefined ? this.steps!.errorOf(step)?.error : undefined
      const advised = isCut(end) ? advice : (this.steps?.advise(advice, this.#isResumed) ?? advice)
      this.#end({
        ok: false,
        // The error does not become `retryable`, because clients get it once the job has failed for good.
        error: { ...boundedError({ ...shape, thrown, child }), advice: advised },
        delay,
        trace: thrown || step !== undefined ? encodeTrace(thrown ? error : shape, step, source) : undefined,
        isHome: this.isHome,
        isFinal: run?.isFinal(reason) ?? isWrongArgument(reason),
        wakesAfter: ending?.wakers?.seen,
        parked: residency?.parked?.seen
      })
    } else {
      this.phase = 'ended'
      this.#host.forget(this)
      this.#current.refuse(error, delay, thrown)
    }
  }

  /** A question is a normal end of a turn. A stored error is cut short, so the result has the whole text. */
  #ask(question: RemoteErrorShape): void {
    this.returned(question.message)
    this.#succeed({ ok: true, result: this.#result.result, error: boundedError(question) })
  }

  #succeed(outcome: RunSuccess): void {
    if (this.phase !== 'ended' && this.recordedIn === 'store') this.#host.records.update(this, outcome)
    this.#end(outcome)
  }

  #end(outcome: RunOutcome): void {
    if (this.phase === 'ended') return
    if (this.phase === 'running') this.#noteBlock()
    this.phase = 'ended'
    this.outcome = outcome
    if (!outcome.ok && outcome.parked !== undefined && this.adapter.isInProcess)
      this.#quietSince = this.#host.clock.monotonic()
    if (!this.isParked) this.steps?.abort(ATTEMPT_OVER, 'finished')
    this.#current.release()
    this.#writable?.resolve()
    if (!this.dropped) this.#host.changed(this, true)
    else {
      this.#host.forget(this)
      this.answer(false)
    }
  }
}
