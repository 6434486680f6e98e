/** Server-side state of a request that arrived by datagram. */

import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { Due } from '../base/core/deadline-heap.ts'
import type { HasId } from '../base/core/id-table.ts'
import type { ServedCall } from '../messaging/served-call.ts'

/** Sends replies to the caller. */
export interface ReplySender {
  readonly peer: string
  reply(call: ServedRequest, attributes: AttributeSet, data: unknown): void
  fail(call: ServedRequest, error: RemoteErrorShape): void
  /** Called when the request has ended. */
  served(call: ServedRequest): void
}

export class ServedRequest implements ServedCall, Due, HasId {
  readonly number: number
  readonly message: WireMessage
  readonly stream = false
  readonly bytes: number
  at: number
  slot = -1
  finished = false
  onCancel: (() => void) | undefined
  readonly #owner: ReplySender
  #abort: AbortController | undefined
  #reason: unknown

  /** `at` is the deadline in monotonic ms. */
  constructor(owner: ReplySender, number: number, message: WireMessage, at: number) {
    this.#owner = owner
    this.number = number
    this.message = message
    this.bytes = message.byteLength
    this.at = at
  }

  get target(): string {
    return this.message.attributes.routing?.target ?? ''
  }
  get instance(): string | undefined {
    return this.message.attributes.routing?.instance
  }
  get peer(): string {
    return this.#owner.peer
  }
  get deadline(): number | undefined {
    return this.at === Number.POSITIVE_INFINITY ? undefined : this.at
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.finished) this.#abort.abort(this.#reason ?? new MeshError('ERR_ABORTED', 'The request has ended'))
    }
    return this.#abort.signal
  }

  /** There is no credit to return. Datagram requests are limited by count. */
  release(): void {}

  whenWritable(): undefined {}

  reply(attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    this.#owner.reply(this, attributes, data)
    this.#finish()
  }

  /** Streaming requests always use a link. */
  part(): void {
    throw new MeshError('ERR_UNSUPPORTED', 'A datagram request cannot have a streamed reply. Use stream().')
  }

  end(): void {
    this.part()
  }

  fail(error: unknown, thrown = false): void {
    if (this.finished) return
    this.#owner.fail(this, { ...toRemoteShape(error), thrown })
    this.#finish()
  }

  abort(reason: MeshError): void {
    this.#reason = reason
    this.fail(reason, true)
    this.#abort?.abort(reason)
    this.onCancel?.()
  }

  /** Aborts the handler without replying. */
  cancel(reason: MeshError): void {
    if (this.finished) return
    this.#reason = reason
    this.#finish()
    this.#abort?.abort(reason)
    this.onCancel?.()
  }

  #finish(): void {
    this.finished = true
    this.#owner.served(this)
  }
}
