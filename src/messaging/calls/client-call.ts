/** The client's state for one request sent to another node. */

import { readData } from '../../../protocols/envelope/header/read-data.ts'
import type { Answered, WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { TraceContext } from '../../../protocols/envelope/message/message.ts'
import { rootTrace } from '../../../protocols/envelope/message/message-trace.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import type { HasId } from '../../base/core/collections/id-table.ts'
import type { Clock } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Draft } from '../outgoing/message-builder.ts'
import type { PartReader } from './part-reader.ts'
import type { PartWindow } from './part-window.ts'

/** Receives one reply or one failure. Not used for streams. */
export interface Requester {
  replied(message: WireMessage): void
  failed(error: unknown): void
}

/** The transport that carries a call. */
export interface CallOwner {
  /** Cancels the call and aborts the remote handler's signal. */
  cancel(call: ClientCall, reason: unknown): void
}

/** Also supplies the reply's correlation id and trace. */
export class ClientCall implements Due, HasId, Answered {
  /** Both change if the call moves to another link. */
  number: number
  link: StreamLink
  /** Opens the link for a large answer. Set until the call has moved, if it may. */
  bulkLink: (() => StreamLink) | undefined
  at: number
  slot = -1
  settled = false
  /** Whether the handler has started. Undefined until the server reports it. */
  started: boolean | undefined
  /** Set if the caller expects a stream. */
  reader: PartReader | undefined
  /** The send window of a streamed request body. */
  window: PartWindow | undefined
  readonly #owner: CallOwner
  readonly #asker: Requester
  readonly #draft: Draft
  #id: string | undefined

  constructor(owner: CallOwner, link: StreamLink, number: number, draft: Draft, at: number, asker: Requester) {
    this.#owner = owner
    this.link = link
    this.number = number
    this.at = at
    this.#draft = draft
    this.#asker = asker
  }

  get id(): string {
    return (this.#id ??= this.#draft.idText)
  }

  /** A freshly decoded copy of the request's data. */
  get data(): unknown {
    return readData(this.#draft.data, this.#draft.code)
  }

  get trace(): TraceContext {
    return this.#draft.trace ?? rootTrace(this.id, this.#draft.id === undefined)
  }

  /** False only if the request has certainly not left this node. */
  get transmitted(): boolean {
    return this.link.attached
  }

  cancel(reason: unknown): void {
    this.#owner.cancel(this, reason)
  }

  resolve(message: WireMessage): void {
    this.#draft.release()
    this.#asker.replied(message.answers(this))
  }

  reject(error: unknown): void {
    this.window?.close(error)
    if (this.reader !== undefined) this.reader.fail(error)
    else this.#asker.failed(error)
  }
}

/** The timeout field of a request: the remaining whole ms, or 0 for no deadline. */
export function timeLeft(deadline: number | undefined, clock: Pick<Clock, 'monotonic'>): number {
  if (deadline === undefined || deadline === Number.POSITIVE_INFINITY) return 0
  return Math.max(1, Math.ceil(deadline - clock.monotonic()))
}
