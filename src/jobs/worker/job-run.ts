/** One attempt of a replicated job on its worker. */

import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { toAnswerShape } from '../../../protocols/error-details.ts'
import { isQuestion, MeshError, type RemoteErrorShape, toRemoteShape } from '../../../protocols/errors.ts'
import { boundedError } from '../../../protocols/paged-groups/fields.ts'
import { MAX_PROGRESS_BYTES, RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import { encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import type { RunOutcome, RunReport, Value } from '../../../protocols/replicated-jobs/messages.ts'
import { CANCELLED } from '../../agent/active-handlers.ts'
import { INTERRUPTED, RETURNED } from '../../agent/job.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import type { CommitRetry, Inbound, JobOutput, Lease } from '../../messaging/inbound.ts'
import type { PausedSenders } from '../../messaging/paused-senders.ts'
import { encodeValue } from '../values.ts'

/** A generator waits while this many of its parts, or bytes of them, are not committed. */
const MAX_OPEN_PARTS = 256
const MAX_OPEN_BYTES = 1_048_576

const SUCCESS: RunOutcome = { ok: true, result: NO_VALUE, error: undefined }

/** The outcome of a job that has succeeded, but whose result cannot be stored. */
export function withoutResult(cause: unknown): RunOutcome {
  const shape = toRemoteShape(cause)
  const message = `The job succeeded, but its result was not stored. ${shape.message}`
  return { ok: true, result: NO_VALUE, error: boundedError({ ...shape, message }) }
}

export interface RunHost {
  readonly messageBytes: number
  readonly clock: Clock
  /** See `LoadShedder.lapseSince`. */
  lapseSince(startedAt: number, timeout: number): number | undefined
  mayLeave(run: JobRun): boolean
  /** The run has something to report: now, or if it does not end within a moment. */
  changed(run: JobRun, urgent: boolean): void
  /** Resolves once the leader has committed that this worker has the job, or the run is `cancelled`. */
  claim(run: JobRun): Promise<void>
  /** The run is over without a report. */
  forget(run: JobRun): void
  /** Stores the changes together with a record that the job has taken effect. */
  commit(run: JobRun, changes: readonly Change[]): Promise<void>
  /** The handler has returned after its commit. */
  returnedAfterCommit(run: JobRun): void
  resultDropped(run: JobRun, error: RemoteErrorShape): void
}

/** What identifies a run in a report. */
export type RunAddress = Pick<RunReport, 'agent' | 'id' | 'time' | 'attempt'>

/** The part of a run that the reporter needs. A run that is restored from disk has no more than this. */
export interface ReportedRun extends RunAddress {
  readonly key: string
  phase: RunReport['phase']
  outcome: RunOutcome | undefined
  readonly parts: Value[]
  firstPart: number
}

/**
 * Stands between the leader's message and the handler's queue. It outlives the link that it came on, and answers the
 * message only once the leader has committed its outcome.
 */
export class JobRun implements Inbound, Lease, JobOutput, ReportedRun {
  readonly key: string
  readonly agent: string
  readonly id: string
  readonly time: number
  readonly attempt: number
  readonly message: WireMessage
  readonly peer: string
  readonly bytes: number
  readonly timeout: number | undefined
  readonly suspect: boolean
  /** The job is one turn of a task. Its progress is what a stream request would receive, and nothing else. */
  readonly isTurn: boolean
  readonly instance = undefined
  readonly position = undefined
  readonly bounded = true
  readonly orphaned = false
  readonly returnable = true
  readonly interruptible = true
  phase: RunReport['phase'] = 'queued'
  outcome: RunOutcome | undefined
  /** The parts that are not committed yet, and the number of the first. */
  readonly parts: Value[] = []
  firstPart = 0
  /** In monotonic ms. */
  #startedAt: number | undefined
  #blockedMs: number | undefined
  /** The leader knows of the run from a report, so it must hear of its end in the same way. */
  reported = false
  /** The handler's commit is on disk. */
  committed = false
  /** The leader has no use for the run any more. */
  dropped = false
  /** Set for an exactly-once job until the leader has granted the claim. */
  needsClaim = false
  /** The job goes back unstarted, because its claim got no answer in time or the node is stopping. */
  withdrawn = false
  /** Set while a `handle` handler has the job. */
  onCancel: (() => void) | undefined
  readonly #host: RunHost
  /** The copy of the message whose sender waits for an answer. */
  #current: Inbound
  #progressBytes = 0
  #openBytes = 0
  #writable: PromiseWithResolvers<void> | undefined
  #result = SUCCESS
  #hasReturned = false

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
    this.isTurn = inbound.message.guarantee!.job!.turn === true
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

  get cancelled(): boolean {
    const hasEnded = this.needsClaim && this.phase === 'ended'
    return this.dropped || this.withdrawn || hasEnded || this.#current.lease?.cancelled === true
  }

  /** A later copy of the message waits for this run, and does not start another. */
  attach(inbound: Inbound): void {
    this.#current.refuse(RETURNED)
    this.#current = inbound
    inbound.detach()
    inbound.release()
    this.#host.changed(this, true)
  }

  /** Answers the leader's message. It has the outcome already, so only a success needs saying. */
  answer(succeeded: boolean): void {
    this.#writable?.resolve()
    if (succeeded) this.#current.done()
    else this.#current.refuse(RETURNED)
  }

  /** The leader has committed the oldest `count` parts. */
  partsCommitted(count: number): void {
    for (const { data } of this.parts.splice(0, count)) this.#openBytes -= data.length
    this.firstPart += count
    this.#writable?.resolve()
    this.#writable = undefined
  }

  /** The leader cannot store this part. */
  dropPart(index: number): void {
    this.#openBytes -= this.parts.splice(index, 1)[0]!.data.length
    this.partsCommitted(0)
  }

  /** An earlier attempt has committed on this node, with this outcome. */
  recover(outcome: RunOutcome): void {
    this.committed = true
    this.#end(outcome)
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

  progress(value: unknown): void {
    if (!this.isTurn) this.addPart(value)
  }

  addPart(value: unknown): void {
    if (this.phase === 'ended' || this.dropped) return
    const part = encodeValue(value, 'progress', this.#host.messageBytes)
    const bytes = this.#progressBytes + part.data.length + RECORD_OVERHEAD
    if (bytes > MAX_PROGRESS_BYTES) {
      const summary = `Job "${this.id}" has reached its limit of progress with ${this.firstPart + this.parts.length} parts.`
      throw new MeshError('ERR_LIMIT', `${summary} Report less often, or in larger parts.`)
    }
    this.#progressBytes = bytes
    this.#openBytes += part.data.length
    this.parts.push(part)
    this.#host.changed(this, true)
  }

  /** Undefined if a generator may yield its next part now. */
  whenWritable(): Promise<void> | undefined {
    if (this.phase === 'ended' || (this.parts.length < MAX_OPEN_PARTS && this.#openBytes < MAX_OPEN_BYTES))
      return undefined
    return (this.#writable ??= Promise.withResolvers()).promise
  }

  /** The work is done even if its result cannot be kept, so that is no reason to run it again. */
  returned(value: unknown): void {
    if (this.phase === 'ended' || this.#hasReturned) return
    this.#hasReturned = true
    try {
      if (value !== undefined)
        this.#result = { ok: true, result: encodeValue(value, 'result', this.#host.messageBytes), error: undefined }
    } catch (cause) {
      this.#result = withoutResult(cause)
      this.#host.resultDropped(this, this.#result.error!)
    }
    if (!this.committed) return
    this.#end(this.#result)
    this.#host.returnedAfterCommit(this)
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
    this.#end(this.#result)
  }

  tookEffect(): void {
    this.committed = true
    if (this.#hasReturned || this.dropped) this.done()
  }

  again(): void {
    this.done()
  }

  async commit(changes: readonly Change[], retry: CommitRetry = (write) => write()): Promise<void> {
    await retry(() => this.#host.commit(this, changes))
    this.tookEffect()
  }

  refuse(reason: unknown, delay?: number, thrown = false): void {
    if (this.phase === 'ended') return
    const error = this.withdrawn ? RETURNED : reason
    if (this.isTurn && thrown && isQuestion(error)) this.#ask(toAnswerShape(error))
    else if (this.started || this.reported || this.dropped) {
      // A leader cancels a run before it has committed that, so the report may reach one that knows nothing of it.
      const shape = toAnswerShape(error === CANCELLED ? INTERRUPTED : error)
      this.#end({
        ok: false,
        error: boundedError({ ...shape, thrown }),
        delay,
        trace: thrown ? encodeTrace(error) : undefined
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
    this.#end({ ok: true, result: this.#result.ok ? this.#result.result : NO_VALUE, error: boundedError(question) })
  }

  #end(outcome: RunOutcome): void {
    if (this.phase === 'ended') return
    if (this.phase === 'running') this.#noteBlock()
    this.phase = 'ended'
    this.outcome = outcome
    this.#current.release()
    this.#writable?.resolve()
    if (!this.dropped) this.#host.changed(this, true)
    else {
      this.#host.forget(this)
      this.answer(false)
    }
  }
}
