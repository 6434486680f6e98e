/** A request that uses no link. One object serves as both the client and the server end. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { fromAnswerShape, toAnswerShape } from '../../../protocols/error-details.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { withAdvice } from '../../../protocols/jobs/retry-advice.ts'
import type { IntrusiveSetMember } from '../../base/core/collections/intrusive-set.ts'
import type { LocalBus } from '../local-bus.ts'
import { Draft, type MessageBuilder } from '../outgoing/message-builder.ts'
import type { TransferReport } from '../transmission.ts'
import type { Requester } from './client-call.ts'
import { PartReader } from './part-reader.ts'
import { PartWindow } from './part-window.ts'
import { AbortableCall, type GatewayTransfer, type ServedCall } from './served-call.ts'

/** The assumed size of a local stream part, which is never encoded. */
const PART_BYTES = 1024

export class LocalCall extends AbortableCall implements ServedCall, IntrusiveSetMember {
  readonly peer: string
  readonly stream: boolean
  readonly bytes = 256
  setIndex = -1
  streamed = false
  transfer: GatewayTransfer | undefined
  /** Undefined for a host outside the mesh, which reports nothing. */
  started: boolean | undefined
  /** Called on any completion. Set by the writer of a streamed request body. */
  onFinished: (() => void) | undefined
  /** Called when the handler is about to start. Set by the same writer. */
  onStarted: (() => void) | undefined
  /** Set if the caller expects a stream. */
  readonly reader: PartReader | undefined
  readonly #messageBuilder: MessageBuilder
  readonly #bus: LocalBus
  readonly #asker: Requester
  readonly #settled: (call: LocalCall) => void
  /** The send window of the reply stream. */
  readonly #window: PartWindow | undefined

  constructor(
    message: WireMessage,
    self: string,
    stream: boolean,
    at: number,
    messageBuilder: MessageBuilder,
    bus: LocalBus,
    asker: Requester,
    settled: (call: LocalCall) => void
  ) {
    super(message, at)
    this.peer = self
    this.stream = stream
    this.#messageBuilder = messageBuilder
    this.#bus = bus
    this.#asker = asker
    this.#settled = settled
    if (stream) {
      const window = new PartWindow()
      const cancel = (): void => this.cancel(new MeshError('ERR_ABORTED', 'The caller cancelled the request.'))
      this.reader = new PartReader((parts, bytes) => window.raise(parts, bytes), cancel)
      this.#window = window
    }
  }

  get data(): unknown {
    return this.message.data
  }

  get transmitted(): boolean {
    return true
  }

  timeLeft(timeout: number, now: number): number {
    return Math.max(this.renewedAt, this.transfer?.movedAt ?? this.renewedAt) + timeout - now
  }

  renewTimeout(now: number): void {
    this.renewedAt = now
  }

  report(): TransferReport | undefined {
    return this.transfer && { text: this.transfer.describe() }
  }

  get returnable(): boolean {
    return !this.streamed
  }

  start(): void {
    this.started = true
    this.onStarted?.()
  }

  release(): void {}

  reply(attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    const message = this.#message(attributes, data)
    this.finish()
    this.#bus.post(() => this.#asker.replied(message))
  }

  whenWritable(): Promise<void> | undefined {
    return this.finished || this.#window?.open !== false ? undefined : this.#window.wait()
  }

  part(attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    const message = this.#message(attributes, data)
    this.#window?.spend(PART_BYTES)
    this.#bus.post(() => this.reader?.push(message, PART_BYTES))
  }

  end(): void {
    if (this.finished) return
    this.finish()
    this.#bus.post(() => this.reader?.end())
  }

  /** A handler's error is reduced to its wire form, without a stack, as over a link. */
  fail(error: unknown, thrown = false, advice?: RetryAdvice): void {
    if (this.finished) return
    this.finish()
    // The node's own errors keep their details.
    const own = !thrown && error instanceof MeshError
    const reported = own ? error : fromAnswerShape(withAdvice(toAnswerShape(error), thrown, advice))
    this.#bus.post(() => this.#reject(reported))
  }

  /** Cancels the call. The handler sees `reason`, and the caller `reported`. */
  override cancel(reason: MeshError, reported: unknown = reason): void {
    if (this.finished) return
    super.cancel(reason)
    this.#reject(reported)
  }

  #reject(error: unknown): void {
    if (this.reader === undefined) this.#asker.failed(error)
    else this.reader.fail(error)
  }

  #message(attributes: AttributeSet, data: unknown): WireMessage {
    // Replies from external hosts have no id lineage.
    const set = attributes.lineage === undefined ? { ...attributes, lineage: this.#messageBuilder.lineage } : attributes
    const draft = new Draft(set)
    this.#messageBuilder.stamp(draft, set)
    return this.#messageBuilder.local(draft, data).answers(this.message)
  }

  protected finish(): void {
    this.finished = true
    this.#window?.close(this.cause)
    this.onFinished?.()
    this.#settled(this)
  }
}
