/** Server-side state of a request that arrived by datagram. */

import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { HasId } from '../base/core/collections/id-table.ts'
import { AbortableCall, type ServedCall } from '../messaging/calls/served-call.ts'

/** Sends replies to the caller. */
export interface ReplySender {
  readonly peer: string
  reply(call: ServedRequest, attributes: AttributeSet, data: unknown): void
  fail(call: ServedRequest, error: RemoteErrorShape): void
  /** Called when the request has ended. */
  served(call: ServedRequest): void
}

export class ServedRequest extends AbortableCall implements ServedCall, HasId {
  readonly number: number
  readonly stream = false
  readonly bytes: number
  readonly #owner: ReplySender

  /** `at` is the deadline in monotonic ms. */
  constructor(owner: ReplySender, number: number, message: WireMessage, at: number) {
    super(message, at)
    this.#owner = owner
    this.number = number
    this.bytes = message.byteLength
  }

  get peer(): string {
    return this.#owner.peer
  }

  /** There is no credit to return. Datagram requests are limited by count. */
  release(): void {}

  whenWritable(): undefined {}

  reply(attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    this.#owner.reply(this, attributes, data)
    this.finish()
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
    this.finish()
  }

  protected finish(): void {
    this.finished = true
    this.#owner.served(this)
  }
}
