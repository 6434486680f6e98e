/** Presents a replicated job to a `handle` handler as a request. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { RetryAdvice, RetryOptions } from '../../../protocols/errors.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { CANCELLED } from '../../agent/handlers/active-handlers.ts'
import type { Clock } from '../../base/ports.ts'
import type { JobControl, ServedCall } from '../../messaging/calls/served-call.ts'
import type { JobOutput } from '../../messaging/point-to-point/inbound.ts'
import type { JobRun } from './job-run.ts'

/** The reply is the job's result, and the parts of a stream are its progress. */
export class JobCall implements ServedCall, JobControl {
  readonly instance = undefined
  readonly stream: boolean
  readonly returnable = true
  /** A slow handler leaves its jobs with the leader, so that requests need not wait behind them. */
  readonly blocksLink = true
  /** Set when the handler starts, if the submitter has bounded each attempt or the job is a turn. */
  deadline: number | undefined
  finished = false
  onCancel: (() => void) | undefined
  /** Called once the call has ended in any way. */
  onFinished: (() => void) | undefined
  renew: (() => void) | undefined
  retries: RetryOptions | undefined
  readonly #run: JobRun
  readonly #clock: Clock
  #controller: AbortController | undefined
  #reason: MeshError | undefined
  #stopTimer: (() => void) | undefined

  constructor(run: JobRun, clock: Clock) {
    this.#run = run
    this.#clock = clock
    this.stream = run.isTurn
    run.onParked = (isParked) => (isParked ? this.#stopTimer?.() : this.finished || this.#limit())
    run.onCancel = () => this.#abort(CANCELLED, new MeshError('ERR_ABORTED', 'The job was cancelled.'))
  }

  get message(): Message {
    return this.#run.message
  }
  get target(): string {
    return this.#run.target
  }
  get peer(): string {
    return this.#run.peer
  }
  get bytes(): number {
    return this.#run.bytes
  }
  get job(): JobOutput {
    return this.#run
  }

  /** A turn's handler sees a request. */
  get control(): JobControl | undefined {
    return this.stream ? undefined : this
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.#reason !== undefined) this.#controller.abort(this.#reason)
    return this.#controller.signal
  }

  start(): void {
    void this.#run.start()
    this.#limit()
  }

  #limit(): void {
    const run = this.#run
    const leased = run.message.guarantee?.lease === true ? undefined : run.timeout
    const expiry = run.isTurn ? run.message.qos?.deadline : undefined
    const limit = expiry === undefined ? leased : Math.max(0, expiry - this.#clock.now())
    if (limit === undefined) return
    const bound = expiry === undefined ? `job's guarantee.timeout of ${limit} ms` : "task's time to live"
    const message = `A handler of agent "${run.target}" took longer than the ${bound}.`
    this.deadline = this.#clock.monotonic() + limit
    const timer = this.#clock.after(limit, () => this.abort(new MeshError('ERR_TIMEOUT', message)))
    this.#stopTimer = () => timer.cancel()
  }

  release(): void {
    this.#run.release()
  }

  whenWritable(): Promise<void> | undefined {
    return this.#run.whenWritable()
  }

  reply(_attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    this.#run.returned(data)
    this.end()
  }

  part(_attributes: AttributeSet, data: unknown): void {
    this.#run.addPart(data)
  }

  end(): void {
    if (this.#finish()) this.#run.done()
  }

  ack(): void {
    if (!this.#run.awaitsReturn) this.end()
  }

  refuse(error: MeshError, delay: number | undefined): void {
    if (this.#finish()) this.#run.refuse(error, delay, false, this.retries)
  }

  working(): void {
    if (this.finished || this.#run.isParked) return
    this.#stopTimer?.()
    this.#limit()
    this.renew?.()
  }

  /** An error of the node while the handler runs, such as a part that is too large, must cost a retry too. */
  fail(error: unknown, thrown = false, advice: RetryAdvice | undefined = this.retries): void {
    const isFault = this.#run.started && (error as MeshError | undefined)?.code === 'ERR_LIMIT'
    if (this.#finish()) this.#run.refuse(error, undefined, thrown || isFault, advice)
  }

  abort(reason: MeshError): void {
    this.#abort(reason, reason)
  }

  interrupt(answer: MeshError, reason: MeshError): void {
    this.#abort(answer, reason)
  }

  #abort(answer: MeshError, reason: MeshError): void {
    if (!this.#finish()) return
    this.#reason = reason
    this.#run.refuse(answer, undefined, false, this.retries)
    this.#controller?.abort(reason)
    this.onCancel?.()
  }

  #finish(): boolean {
    if (this.finished) return false
    this.finished = true
    this.#run.onCancel = undefined
    this.#stopTimer?.()
    this.onFinished?.()
    return true
  }
}
