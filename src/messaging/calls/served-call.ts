import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { RetryAdvice, RetryOptions } from '../../../protocols/errors.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import type { JobOutput } from '../point-to-point/inbound.ts'

/**
 * The interface of an incoming request, independent of its transport. It ends with one call of `reply`, `end` or
 * `fail`. Data is copied synchronously, which can throw `ERR_UNREPRESENTABLE` or `ERR_MESSAGE_TOO_LARGE`.
 */
export interface ServedCall {
  /** For a streamed request body, `data` is an `AsyncIterable`. */
  readonly message: Message
  readonly target: string
  readonly instance: string | undefined
  readonly peer: string
  /** The client expects a stream of parts instead of one reply. */
  readonly stream: boolean
  /** In monotonic ms. Undefined if there is none. */
  readonly deadline: number | undefined
  /** Aborted on cancellation, at the deadline or when the client disconnects. */
  readonly signal: AbortSignal
  /** The call was answered or cancelled. */
  readonly finished: boolean
  /** Called if the call is cancelled before it is answered. Cheaper than `signal`. */
  onCancel: (() => void) | undefined
  readonly bytes: number
  /** The request's data is a stream, so it cannot be sent again. */
  readonly streamed?: boolean
  /** The client takes the request back unstarted and gives it to another worker. */
  readonly returnable?: boolean
  /** In a queue, the request would hold link credit that the client needs for its other requests. */
  readonly blocksLink?: boolean
  /** How long the request took to arrive, in ms. */
  readonly arrivalTime?: number
  /** Whether the client is reading answers as fast as a slow network carries them. */
  readonly awaitsNetwork?: boolean
  /** The ms that are left of a `limit` that stops during an outage of the call's link, and starts again after it. */
  timeLeftAfterOutage?(limit: number): number
  /** Undefined unless the caller is on another node. */
  readonly link?: { readonly isSuspended: boolean; readonly isSteady: boolean }
  /** Called repeatedly while the caller has been away for the failure timeout. */
  onOverdue?: ((call: ServedCall) => void) | undefined
  /** Set by a gateway that carries the call over a connection of its own. */
  transfer?: GatewayTransfer | undefined
  /** Set for a replicated job. Its handler may both yield parts and return a value. */
  readonly job?: JobOutput | undefined
  readonly control?: JobControl | undefined
  /** Starts a default timeout again, because the data is travelling to or from a worker. `now` is in monotonic ms. */
  renewTimeout?(now: number): void
  /** The handler is about to start. */
  start?(): void
  /** Set by a queue. Tells whether its slots hold answers that wait for the network, which stops a default timeout. */
  isHeldUp?: (() => boolean) | undefined
  /** Returns the sender's credit when the call leaves the queue or is rejected. */
  release(): void
  /**
   * Returns undefined if a reply or part can be written now. Otherwise, await the result and check again, because other
   * calls share the link. It rejects if the reader is gone.
   */
  whenWritable(): Promise<void> | undefined
  /** Lets `reply` be called although the call `awaitsNetwork`. Returns false if its client has no memory left for that. */
  setAside?(): boolean
  reply(attributes: AttributeSet, data: unknown): void
  part(attributes: AttributeSet, data: unknown): void
  end(): void
  /** `thrown` marks a handler's error, which means that the request has run. */
  fail(error: unknown, thrown?: boolean, advice?: RetryAdvice): void
  /** Fails the call while its handler runs, and aborts the handler's signal. */
  abort(reason: MeshError, advice?: RetryAdvice): void
  /** Ends the call with `answer` because the node stops, if the client understands that. `reason` aborts the signal. */
  interrupt?(answer: MeshError, reason: MeshError): void
}

export interface GatewayTransfer {
  /** When its bytes last advanced, in monotonic ms. */
  readonly movedAt: number
  /** A sentence for a timeout error. */
  describe(): string
}

/** What the calls of all transports share: the deadline, and the signal that tells the handler of an early end. */
export abstract class AbortableCall implements Due {
  readonly message: WireMessage
  /** The deadline in monotonic ms, or Infinity. */
  at: number
  slot = -1
  /** Set for a default timeout, in ms. It starts again at the monotonic time `renewedAt`. */
  timeout: number | undefined
  renewedAt = Number.NEGATIVE_INFINITY
  finished = false
  onCancel: (() => void) | undefined
  /** Why the call ended early. */
  protected cause: MeshError | undefined
  #abort: AbortController | undefined

  constructor(message: WireMessage, at: number) {
    this.message = message
    this.at = at
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }

  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }

  get deadline(): number | undefined {
    return this.at === Number.POSITIVE_INFINITY ? undefined : this.at
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.finished) this.#abort.abort(this.reason)
    }
    return this.#abort.signal
  }

  /** Why the call ended. Created lazily, because most calls never need it. */
  get reason(): MeshError {
    return (this.cause ??= new MeshError('ERR_ABORTED', 'The request has ended.'))
  }

  abstract fail(error: unknown, thrown?: boolean, advice?: RetryAdvice): void

  /** Sets `finished` and releases what the call holds. */
  protected abstract finish(): void

  abort(reason: MeshError, advice?: RetryAdvice): void {
    this.cause = reason
    this.fail(reason, true, advice)
    this.#abort?.abort(reason)
    this.onCancel?.()
  }

  /** Ends the call without a reply, and aborts its handler. */
  cancel(reason: MeshError): void {
    if (this.finished) return
    this.cause = reason
    this.finish()
    this.#abort?.abort(reason)
    this.onCancel?.()
  }
}

/** Accepts an incoming request. */
export type Serve = (call: ServedCall) => void

/** Lets the `handle` handler of a replicated job end or extend its attempt, as a `receive` handler can. */
export interface JobControl {
  ack(): void
  /** `delay` overrides the retry delay, in ms. */
  refuse(error: MeshError, delay: number | undefined): void
  working(): void
  /** Set by the handler's queue, for the failures that the handler does not throw. */
  retries: RetryOptions | undefined
  /** Set by the handler's queue, to restart `maxDuration`. */
  renew: (() => void) | undefined
}
