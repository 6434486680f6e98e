import { MAX_VARINT, writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { toAnswerShape } from '../../../protocols/error-details.ts'
import type { RetryAdvice } from '../../../protocols/errors.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { COUNTED, PROGRESS_BYTES, PROGRESS_INTERVAL_MS } from '../../../protocols/framing/constants.ts'
import { withAdvice } from '../../../protocols/jobs/retry-advice.ts'
import { encodeNumber } from '../../../protocols/point-to-point/codec.ts'
import { encodeFail } from '../../../protocols/request-response/codec.ts'
import { Kind, MOVE_ABOVE_BYTES } from '../../../protocols/request-response/constants.ts'
import type { HasId } from '../../base/core/collections/id-table.ts'
import type { DecodeReservation } from '../../base/decode-budget.ts'
import type { StreamLink } from '../../links/link.ts'
import { Draft, type MessageBuilder } from '../outgoing/message-builder.ts'
import type { CallMove, CallMoves, MovingCall } from './call-moves.ts'
import type { PartReader } from './part-reader.ts'
import { PartWindow } from './part-window.ts'
import { AbortableCall, type ServedCall } from './served-call.ts'

/** How often outages may restart a call's time limits. Otherwise a flapping connection would keep a hung handler forever. */
const MAX_RESTARTS = 8

/** The server's state for a request received over a link, until it is answered. */
export class ServedRemoteCall extends AbortableCall implements ServedCall, MovingCall, HasId {
  /** Both change if the call moves to another link. */
  number: number
  link: StreamLink
  /** Set until the call has moved, if it may. */
  moves: CallMoves | undefined
  /** Whether every large answer moves, and not only one that would delay other calls. */
  isMovable = false
  isHeldUp: (() => boolean) | undefined
  onOverdue: ServedCall['onOverdue']
  readonly arrivalTime: number
  /** Set while frames are held for a move. */
  move: CallMove | undefined
  readonly stream: boolean
  readonly bytes: number
  /** Set for a streamed request body. */
  reader: PartReader | undefined
  /** Set if the request's data counts against the node's budget. */
  reservation: DecodeReservation | undefined
  readonly #messageBuilder: MessageBuilder
  readonly #settled: (call: ServedRemoteCall) => void
  #window: PartWindow | undefined
  /** The data of the answer so far, counted while the call may move. */
  #answerBytes = 0
  /** When that count began. It starts again after each interval unless the call `isMovable`. */
  #countedFrom = Number.NEGATIVE_INFINITY
  #hasBody = false
  #hasAnswer = false
  #holdsCredit = true
  #started = false
  #reported = false
  #restarts = 0

  constructor(
    link: StreamLink,
    number: number,
    message: WireMessage,
    stream: boolean,
    at: number,
    bytes: number,
    messageBuilder: MessageBuilder,
    settled: (call: ServedRemoteCall) => void
  ) {
    super(message, at)
    this.link = link
    this.number = number
    this.stream = stream
    this.bytes = bytes
    this.arrivalTime = link.progress.frameTime(bytes)
    this.#messageBuilder = messageBuilder
    this.#settled = settled
  }

  get peer(): string {
    return this.link.peer
  }

  get operation(): string {
    return `${this.target}\0${this.message.type}`
  }

  get window(): PartWindow {
    return (this.#window ??= new PartWindow())
  }

  get streamed(): boolean {
    return this.reader !== undefined
  }

  get returnable(): boolean {
    return !this.streamed
  }

  get blocksLink(): boolean {
    return this.link.lowOnCredit
  }

  get awaitsNetwork(): boolean {
    return this.link.isInterrupted || this.link.siblings().some(({ progress }) => progress.isSending)
  }

  setAside(): boolean {
    if (this.moves?.hasRoom(this.link) !== true || !this.awaitsNetwork) return false
    this.isMovable = true
    this.#answerBytes = Number.POSITIVE_INFINITY
    return true
  }

  bodyEnded(): void {
    this.#hasBody = true
    this.reader?.end()
  }

  /** The ms that are left of an elastic timeout. The guard against slow readers bounds the wait of an answer. */
  timeLeft(timeout: number): number {
    const now = this.link.now()
    const lacksBody = this.streamed && !this.#hasBody
    const awaitsBody = lacksBody && this.link.progress.isReceiving
    if (this.#hasAnswer || awaitsBody || (!this.#started && this.isHeldUp?.())) this.renewedAt = now
    if (lacksBody) this.renewedAt = Math.max(this.renewedAt, this.link.suspendedUntil)
    const left = this.renewedAt + timeout - now
    // An outage may also hold up the handler's own I/O.
    return left >= 1 ? left : this.timeLeftAfterOutage(timeout)
  }

  timeLeftAfterOutage(limit: number): number {
    const { link } = this
    if (link.isInterrupted) return PROGRESS_INTERVAL_MS
    return this.#restarts++ < MAX_RESTARTS ? link.suspendedUntil + limit - link.now() : 0
  }

  renewTimeout(now: number): void {
    if (this.finished || this.timeout === undefined || now - this.renewedAt < PROGRESS_INTERVAL_MS) return
    this.renewedAt = now
    this.link.send(Kind.renewed, encodeNumber(this.number), false)
  }

  expire(): void {
    if (this.timeout !== undefined) this.link.send(Kind.expired, encodeNumber(this.number), false)
    this.cancel(new MeshError('ERR_TIMEOUT', 'the deadline of the call has passed'))
  }

  start(): void {
    this.#started = true
    if (this.renewedAt > Number.NEGATIVE_INFINITY) this.renewedAt = this.link.now()
    if (!this.#reported) return
    this.link.send(Kind.started, encodeNumber(this.number), false)
    this.link.flush()
  }

  /** Tells the client once whether the handler has started. `start` reports a later change. */
  report(): void {
    if (this.#reported) return
    this.#reported = true
    this.link.send(this.#started ? Kind.started : Kind.queued, encodeNumber(this.number), false)
  }

  release(): void {
    if (!this.#holdsCredit) return
    this.#holdsCredit = false
    if (!this.link.closed) this.link.consumed(this.bytes)
  }

  reply(attributes: AttributeSet, data: unknown): void {
    if (this.finished) return
    this.#send(Kind.reply, this.#messageBuilder.compose(attributes, data, this.link))
    this.finish()
  }

  part(attributes: AttributeSet, data: unknown): void {
    if (!this.finished) this.#send(Kind.part, this.#messageBuilder.compose(attributes, data, this.link))
  }

  #send(kind: number, message: Outgoing): void {
    if (this.moves !== undefined && this.#mustMove(message.data.length)) this.#hold(kind, message)
    else this.#write(kind, message)
  }

  /** A stream of tokens stays however long it gets, because it would wait behind large answers after a move. */
  #mustMove(bytes: number): boolean {
    this.#answerBytes += bytes
    if (this.move !== undefined) return true
    if (this.#answerBytes <= PROGRESS_BYTES) return false
    if (this.isMovable) return this.#answerBytes > MOVE_ABOVE_BYTES
    const { link } = this
    const now = link.now()
    if (now - this.#countedFrom > PROGRESS_INTERVAL_MS) {
      this.#countedFrom = now
      this.#answerBytes = bytes
      if (bytes <= PROGRESS_BYTES) return false
    }
    const backlog = Math.max(this.#answerBytes, link.progress.backlog + bytes)
    if (backlog <= MOVE_ABOVE_BYTES && !link.progress.isSending) return false
    const isPrompt = ({ progress }: StreamLink): boolean => progress.carriesPromptly(backlog)
    return !isPrompt(link) && !link.siblings().some(isPrompt)
  }

  #write(kind: number, message: Outgoing): void {
    const bytes = writeMessage(this.link, kind, this.number, message)
    if (kind === Kind.part) this.window.spend(bytes)
  }

  /** Copies the message, because the builder reuses it and its data may belong to the handler. */
  #hold(kind: number, message: Outgoing): void {
    const moves = this.moves!
    const held = Draft.of(message)
    held.data = new Uint8Array(message.data)
    this.release()
    moves.hold(this, held.data.length, () => {
      this.moves = undefined
      this.#write(kind, held)
    })
  }

  /** Sends the frame that ends the call, after any held frames. `encode` takes the call's number. */
  #sendLast(kind: number, encode: (call: number) => Uint8Array): void {
    if (this.move === undefined) this.link.sendInOrder(kind, encode(this.number))
    else this.moves!.hold(this, 0, () => this.link.sendInOrder(kind, encode(this.number)))
  }

  whenWritable(): Promise<void> | undefined {
    if (this.finished) return undefined
    this.#hasAnswer = !this.stream
    return this.move?.ended.promise ?? this.moves?.whenRoom(this.link, this) ?? whenWritable(this.#window, this.link)
  }

  end(): void {
    if (this.finished) return
    this.#sendLast(Kind.end, encodeNumber)
    this.finish()
  }

  fail(error: unknown, thrown = false, advice?: RetryAdvice): void {
    if (this.finished) return
    const shape = withAdvice(toAnswerShape(error), thrown, advice)
    this.#sendLast(Kind.fail, (call) => encodeFail(call, shape))
    this.finish()
  }

  failHeld(error: unknown): void {
    this.link.sendInOrder(Kind.fail, encodeFail(this.number, { ...toRemoteShape(error), thrown: false }))
    this.finish()
  }

  interrupt(answer: MeshError, reason: MeshError): void {
    if (this.finished) return
    this.#sendLast(Kind.fail, (call) => encodeFail(call, { ...toRemoteShape(answer), thrown: false }))
    this.cancel(reason)
  }

  finish(): void {
    if (this.finished) return
    this.finished = true
    this.release()
    this.#window?.close(this.cause)
    this.reader?.fail(this.reason)
    this.#settled(this)
  }
}

/** Returns undefined if the link and the stream window are writable. Otherwise, await the result and check again. */
export function whenWritable(window: PartWindow | undefined, link: StreamLink): Promise<void> | undefined {
  if (window?.open === false) {
    link.markSaturated()
    return window.wait()
  }
  return link.writable ? undefined : link.drained()
}

/** Writes a counted frame of call, header and data; returns the bytes of its body. */
export function writeMessage(link: StreamLink, kind: number, call: number, message: Outgoing): number {
  const bound = link.encoder.measure(message) + MAX_VARINT
  const start = link.begin(kind | COUNTED, bound)
  const at = writeVarint(link.buffer, start, call)
  const end = link.encoder.write(link.buffer, at, message)
  link.end(end, true)
  return end - start
}
