import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { Due } from '../base/core/deadline-heap.ts'
import type { HasId } from '../base/core/id-table.ts'
import type { ServedCall } from '../messaging/served-call.ts'

/** Who brings the answers back. */
export interface Answering {
  readonly peer: string
  reply(call: ServedRequest, attributes: AttributeSet, data: unknown): void
  fail(call: ServedRequest, error: RemoteErrorShape): void
  /** The call is over. */
  served(call: ServedRequest): void
}

/** A request that came by datagram, until it is answered. */
export class ServedRequest implements ServedCall, Due, HasId {
  readonly number: number
  readonly message: WireMessage
  readonly stream = false
  readonly bytes: number
  at: number
  slot = -1
  over = false
  onCancel: (() => void) | undefined
  readonly #way: Answering
  #abort: AbortController | undefined
  #reason: unknown

  /** `at`: monotonic ms of its deadline. */
  constructor(way: Answering, number: number, message: WireMessage, at: number) {
    this.#way = way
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
    return this.#way.peer
  }
  get deadline(): number | undefined {
    return this.at === Number.POSITIVE_INFINITY ? undefined : this.at
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.over) this.#abort.abort(this.#reason ?? new MeshError('ERR_ABORTED', 'the call is over'))
    }
    return this.#abort.signal
  }

  /** How many may be open bounds them. */
  release(): void {}

  room(): undefined {}

  reply(attributes: AttributeSet, data: unknown): void {
    if (this.over) return
    this.#way.reply(this, attributes, data)
    this.#finish()
  }

  /** Who wants a stream asks for it over one. */
  part(): void {
    throw new MeshError('ERR_UNSUPPORTED', 'a stream of replies to a request by datagram')
  }

  end(): void {
    this.part()
  }

  fail(error: unknown, thrown = false): void {
    if (this.over) return
    this.#way.fail(this, { ...toRemoteShape(error), thrown })
    this.#finish()
  }

  abort(reason: MeshError): void {
    this.#reason = reason
    this.fail(reason, true)
    this.#abort?.abort(reason)
    this.onCancel?.()
  }

  /** Nobody waits any longer: stops whatever works on it. */
  cancel(reason: MeshError): void {
    if (this.over) return
    this.#reason = reason
    this.#finish()
    this.#abort?.abort(reason)
    this.onCancel?.()
  }

  #finish(): void {
    this.over = true
    this.#way.served(this)
  }
}
