/** Tracks a job that is leased to an HTTP worker. */

import { randomUUID } from 'node:crypto'
import { toContext } from '../../../../protocols/envelope/cloudevents.ts'
import { toPlainText } from '../../../../protocols/envelope/json.ts'
import type { Message } from '../../../../protocols/envelope/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { JobFailure } from '../../../../protocols/http2/jobs.ts'
import { CallContext, type ReceiveContext } from '../../../agent/context.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { JobOutput } from '../../../messaging/inbound.ts'

export interface LeasedJobHost {
  readonly clock: Clock
  ended(job: LeasedJob): void
}

/**
 * One handler run that an HTTP worker performs under a lease.
 *
 * Invariant: the run ends exactly once. It keeps its routing key until the worker has answered, has been told of a
 * cancellation, or has let the lease expire.
 */
export class LeasedJob {
  readonly id = randomUUID()
  /** What the handler returns: a promise of the reply, or a stream of parts. */
  readonly result: unknown
  /** Called once when the job is cancelled or has ended. */
  onInterrupt: (() => void) | undefined
  leaseMs = 0
  readonly #message: Message
  readonly #context: ReceiveContext | CallContext
  readonly #host: LeasedJobHost
  readonly #outcome: Outcome
  readonly #kind: 'message' | 'request' | 'stream'
  readonly #replicated: JobOutput | undefined
  #timer: Timer | undefined
  #over = false

  constructor(message: Message, context: ReceiveContext | CallContext, host: LeasedJobHost) {
    this.#message = message
    this.#context = context
    this.#host = host
    this.#kind = context instanceof CallContext ? (context.call.stream ? 'stream' : 'request') : 'message'
    this.#replicated = context instanceof CallContext ? context.call.job : context.inbound.job
    this.#outcome = this.#kind === 'stream' ? streamedOutcome() : singleOutcome()
    this.result = this.#outcome.result
    context.signal.addEventListener('abort', () => {
      if (this.leaseMs === 0) this.abandon(context.signal.reason)
      else this.onInterrupt?.()
    })
  }

  /** Starts the lease, and returns the job as JSON. Throws `ERR_UNREPRESENTABLE`. */
  lease(ms: number): string {
    const { attempt, deadline, sender } = this.#context
    const { data } = this.#message
    const content =
      data instanceof Uint8Array ? { data_base64: Buffer.from(data).toString('base64') } : { data: data ?? null }
    const event = { ...toContext(this.#message), ...content }
    const json = toPlainText({
      id: this.id,
      kind: this.#kind,
      attempt,
      lease: ms,
      deadline: deadline ?? null,
      sender,
      event
    })
    this.leaseMs = ms
    this.extend()
    return json
  }

  /** Why the worker must stop, if it must. The caller tells the worker, so a cancelled run ends here. */
  takeInterruption(): string | undefined {
    const { signal } = this.#context
    if (!signal.aborted) return this.#over ? 'The job has ended.' : undefined
    this.abandon(signal.reason)
    return `The job was cancelled: ${signal.reason.message}`
  }

  extend(): void {
    this.#timer?.cancel()
    this.#timer = this.#host.clock.after(this.leaseMs, () => this.#expire())
  }

  /** Resolves when the caller's window has room for the part, or the job has ended. */
  part(data: unknown): Promise<void> {
    if (this.#replicated !== undefined && this.#kind !== 'stream') return this.progress(data)
    if (this.#outcome.part === undefined) {
      throw new MeshError('ERR_USAGE', `Only a stream has parts, and this job is a ${this.#kind}. Use reply.`)
    }
    this.extend()
    return this.#outcome.part(data)
  }

  /** Only a replicated job stores the value. Resolves when it has room for more, or has ended. */
  async progress(data: unknown): Promise<void> {
    this.extend()
    this.#replicated?.progress(data)
    await this.#replicated?.whenWritable()
  }

  reply(data: unknown): void {
    if (this.#end()) this.#outcome.resolve(data)
  }

  /** Throws `ERR_CONFIG` for an invalid delay, and the job then continues. */
  fail({ message = 'The HTTP worker failed the job.', name = 'Error', code, retry, delay }: JobFailure): void {
    if (this.#kind === 'message') {
      if (retry === false) this.#context.term(message)
      else if (delay !== undefined) this.#context.nak(delay)
    }
    this.abandon(Object.assign(new Error(message), { name, code, stack: `${name}: ${message}` }))
  }

  /** Ends the run as if its handler had thrown. */
  abandon(error: unknown): void {
    if (this.#end()) this.#outcome.reject(error)
  }

  #expire(): void {
    if (this.takeInterruption() !== undefined) return
    const context = this.#context
    const message = `The HTTP worker did not extend its lease within ${this.leaseMs} ms.`
    // Reported as a lost worker instead of a handler error, so that the sender counts a crash.
    const isRequest = context instanceof CallContext && this.#replicated === undefined
    const error = new MeshError(isRequest ? 'ERR_LINK_CLOSED' : 'ERR_WORKER_LOST', message)
    if (context instanceof CallContext) context.call.fail(error)
    else context.refuse(error)
    this.abandon(error)
  }

  #end(): boolean {
    if (this.#over) return false
    this.#over = true
    this.#timer?.cancel()
    this.#host.ended(this)
    this.onInterrupt?.()
    return true
  }
}

interface Outcome {
  readonly result: unknown
  part?(data: unknown): Promise<void>
  resolve(data: unknown): void
  reject(error: unknown): void
}

function singleOutcome(): Outcome {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>()
  return { result: promise, resolve, reject }
}

function streamedOutcome(): Outcome {
  let controller: TransformStreamDefaultController
  const { readable, writable } = new TransformStream({ start: (given) => void (controller = given) })
  const writer = writable.getWriter()
  // A write fails only after the job was cancelled or has ended, which the worker learns from `takeInterruption`.
  const ignore = (): void => {}
  return {
    result: readable,
    part(data) {
      if (writer.desiredSize === 0)
        throw new MeshError('ERR_BACKPRESSURE', 'The previous part has not been accepted yet.')
      return writer.write(data).catch(ignore)
    },
    resolve(data) {
      if (data !== undefined) writer.write(data).catch(ignore)
      writer.close().catch(ignore)
    },
    reject: (error) => controller.error(error)
  }
}
