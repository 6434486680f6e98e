/** The client's state for one request sent to another node. */

import { readData } from '../../../protocols/envelope/header/read-data.ts'
import type { Answered, WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { TraceContext } from '../../../protocols/envelope/message/message.ts'
import { rootTrace } from '../../../protocols/envelope/message/message-trace.ts'
import { PROGRESS_INTERVAL_MS } from '../../../protocols/framing/constants.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import type { HasId } from '../../base/core/collections/id-table.ts'
import type { Clock } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Draft } from '../outgoing/message-builder.ts'
import { reportOn, type TransferReport } from '../transmission.ts'
import type { PartReader } from './part-reader.ts'
import type { PartWindow } from './part-window.ts'

/** Long enough for an outage to be noticed. */
const MAX_EXPIRY_WAIT_MS = 5_000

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

/** Whether a call whose peer is overdue should fail now, so that it can go to another instance. */
export type ShouldMove = (call: ClientCall) => boolean

/** Opens the link for a large answer to a request that went over `link`. */
export type AnswerLink = (link: StreamLink) => StreamLink

/** Also supplies the reply's correlation id and trace. */
export class ClientCall implements Due, HasId, Answered {
  /** Both change if the call moves to another link. */
  number: number
  link: StreamLink
  /** Opens the link for a large answer. Set until the call has moved, if it may. */
  answerLink: AnswerLink | undefined
  shouldMove: ShouldMove | undefined
  /** The end of what was last sent on `link`, and the bytes of the request so far. Not for datagrams. */
  transfer: Transfer | undefined
  bytes = 0
  /** When the request or its latest part was queued, or the server last renewed it, in monotonic ms. */
  sentAt = 0
  /** Set for a default timeout, which does not run while the call waits for the network. */
  timeout: number | undefined
  /** Whether the server has announced a large answer. */
  hasMoved = false
  /** The bytes of the answer's complete parts. */
  receivedBytes = 0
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

  get target(): string | undefined {
    return this.#draft.attributes.routing?.target
  }

  /** Whether the request or its answer has waited for the network. */
  get wasDelayed(): boolean {
    return this.transfer !== undefined && Math.max(this.link.progress.movedAt, this.link.suspendedUntil) > this.sentAt
  }

  /**
   * The ms that are left of a default timeout. An answer may also wait at the server for room on another link. That
   * counts only if the server will end the call itself, so that other transfers cannot prolong it forever.
   */
  timeLeft(timeout: number): number {
    const { link, transfer } = this
    if (transfer === undefined) return 0
    // The server reports the expiry. Without that report, the answer may be held up by an outage that has just begun.
    const expiryWait = this.timeout === undefined || !link.canResume ? 0 : Math.min(timeout, MAX_EXPIRY_WAIT_MS)
    let left = link.progress.timeLeft(transfer, this.sentAt, timeout + expiryWait)
    if (!this.hasMoved && (this.timeout === undefined || link.remote === undefined)) return left
    for (const { progress } of link.siblings()) {
      left = Math.max(left, progress.movedAt + timeout - link.now(), progress.isReceiving ? PROGRESS_INTERVAL_MS : 0)
    }
    return left
  }

  report(): TransferReport | undefined {
    const { link, transfer, bytes } = this
    if (transfer === undefined) return undefined
    const sending = reportOn({ link, transfer, bytes })
    const receivedBytes = this.receivedBytes + link.held
    if (sending !== undefined || (receivedBytes === 0 && !this.hasMoved)) return sending
    // An incomplete frame may belong to any call of the link.
    const owner = link.held > 0 && link.handler.busy?.(link) ? 'its answer, or of one ahead of it,' : 'its answer'
    return { text: `So far ${receivedBytes} bytes of ${owner} had arrived.`, details: { receivedBytes } }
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
