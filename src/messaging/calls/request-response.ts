/** The driver of `protocols/request-response`: multiplexes requests, replies and streams over a link. */

import { Cursor, MAX_VARINT, writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { fromAnswerShape } from '../../../protocols/error-details.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { COUNTED, LANES } from '../../../protocols/framing/constants.ts'
import { decodeNumber, encodeNumber } from '../../../protocols/point-to-point/codec.ts'
import {
  decodeFail,
  decodeMore,
  decodeMove,
  decodeResume,
  encodeMore,
  encodeResume,
  type Move,
  type Resume
} from '../../../protocols/request-response/codec.ts'
import {
  Kind,
  MAX_CALLS,
  MOVE_TIMEOUT_MS,
  PROTOCOL,
  RequestFlag
} from '../../../protocols/request-response/constants.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { IdTable } from '../../base/core/collections/id-table.ts'
import type { Random } from '../../base/core/machine.ts'
import { type DecodeBudget, DecodeReservation } from '../../base/decode-budget.ts'
import type { Clock } from '../../base/ports.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import { EARLY_FLUSH_MESSAGES } from '../../links/flow/flush-scheduler.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Link, LinkHandler } from '../../links/types.ts'
import type { Draft, MessageBuilder } from '../outgoing/message-builder.ts'
import { CallMoves } from './call-moves.ts'
import { type AnswerLink, ClientCall, type Requester, timeLeft } from './client-call.ts'
import { OpeningLinks } from './opening-links.ts'
import { PartReader } from './part-reader.ts'
import { PartWindow } from './part-window.ts'
import type { Serve } from './served-call.ts'
import { ServedRemoteCall, whenWritable, writeMessage } from './served-remote-call.ts'

/** Calls that are answered faster than this mostly cost no progress report. */
const REPORT_DELAY_MS = 25
/** A link counts as slow for this long after a backlog has advanced. */
const SLOW_MS = 1_000
const MAX_EARLY_CANCELS = 1_024

interface Calls {
  next: number
  /** Unanswered calls sent by this node. */
  client: IdTable<ClientCall>
  /** Unanswered calls received from the peer. */
  server: IdTable<ServedRemoteCall>
  /** A report on the open calls is scheduled. */
  reporting: boolean
  /** The link stays open until this monotonic time, because closing it would cancel a call that is moving away. */
  keepUntil: number
  /** Calls that were not open when they were cancelled. Their requests may still be on their way. */
  cancelled?: BoundedSet<number>
  /** The requests that have arrived since the link resumed, while their cancellations may still follow. */
  deferred?: ServedRemoteCall[] | undefined
}

export interface RequestOptions {
  /** Monotonic ms at which the caller stops waiting; undefined: no deadline. */
  deadline: number | undefined
  /** The caller takes a stream of parts. */
  stream: boolean
  /** The request's data follows as parts. */
  streamed: boolean
  /** The deadline comes from a default timeout. */
  elastic: boolean
  /** Not for a streamed request. */
  answerLink: AnswerLink | undefined
  /** That link has a better transport, so every large answer should move. */
  movable: boolean
}

export class RequestResponse implements LinkHandler {
  readonly protocol = PROTOCOL
  readonly lanes = LANES
  readonly resumable = true
  readonly securable = true
  readonly adaptiveCredit = true
  readonly batched = true
  readonly counted = new Set<number>([Kind.request, Kind.reply, Kind.part])
  readonly #clock: Clock
  readonly #random: Random
  readonly #messageBuilder: MessageBuilder
  readonly #serve: Serve
  readonly #budget: DecodeBudget
  readonly #timerQueue: TimerQueue<ClientCall | ServedRemoteCall>
  readonly #moves: CallMoves
  readonly #opening: OpeningLinks
  readonly #cursor = new Cursor()

  constructor(clock: Clock, random: Random, messageBuilder: MessageBuilder, serve: Serve, budget: DecodeBudget) {
    this.#budget = budget
    this.#clock = clock
    this.#random = random
    this.#messageBuilder = messageBuilder
    this.#serve = serve
    this.#timerQueue = new TimerQueue(clock, (call) => this.#late(call), true)
    this.#moves = new CallMoves(clock)
    this.#opening = new OpeningLinks(clock)
  }

  /** Whether an answer waits for its call to move to another link. */
  get moving(): boolean {
    return this.#moves.pending
  }

  /** A single reply goes to `asker`, and a stream to the call's `reader`. */
  request(link: StreamLink, message: Draft, asker: Requester, options: RequestOptions): ClientCall {
    const calls = this.#callsOf(link)
    const { deadline, answerLink } = options
    const timeout = timeLeft(deadline, this.#clock)
    const elastic = options.elastic && timeout > 0
    const bound = link.encoder.measure(message) + 3 * MAX_VARINT
    let at = link.begin(Kind.request | COUNTED, bound)
    const id = calls.next++
    at = writeVarint(link.buffer, at, id)
    at = writeVarint(link.buffer, at, timeout)
    link.buffer[at++] =
      (options.stream ? RequestFlag.stream : 0) |
      (options.streamed ? RequestFlag.streamed : 0) |
      (elastic ? RequestFlag.elastic : 0) |
      (answerLink === undefined ? 0 : options.movable ? RequestFlag.movable : RequestFlag.separable)
    link.end(link.encoder.write(link.buffer, at, message), true)
    if (calls.client.size === EARLY_FLUSH_MESSAGES - 1) link.flush()
    // The write may have closed the link, and the call would then never be settled.
    if (link.closed) throw new MeshError('ERR_LINK_CLOSED', `the link to ${link.peer} closed`)

    const call = new ClientCall(this, link, id, message, deadline ?? Number.POSITIVE_INFINITY, asker)
    call.answerLink = answerLink
    call.transfer = link.progress.mark()
    call.bytes = message.data.length
    call.sentAt = elastic ? deadline! - timeout : this.#clock.monotonic()
    if (elastic) call.timeout = timeout
    if (options.stream) call.reader = this.#reader(call, () => this.cancel(call, cancelled()))
    if (options.streamed) call.window = new PartWindow()
    calls.client.add(call)
    if (deadline !== undefined) this.#timerQueue.add(call)
    return call
  }

  /** Returns undefined if a body part can be sent now. Otherwise, await the result and check again. */
  whenWritable(call: ClientCall): Promise<void> | undefined {
    return call.settled ? undefined : whenWritable(call.window, call.link)
  }

  /** Sends one part of a streamed request body. */
  part(call: ClientCall, message: Outgoing): void {
    call.window!.spend(writeMessage(call.link, Kind.part, call.number, message))
    call.transfer = call.link.progress.mark()
    call.bytes += message.data.length
    if (call.reader === undefined) call.sentAt = this.#clock.monotonic()
  }

  /** Ends a streamed request body. */
  endParts(call: ClientCall): void {
    if (!call.settled && !call.link.closed) call.link.sendInOrder(Kind.end, encodeNumber(call.number))
  }

  /** Cancels the call and aborts the remote handler's signal. */
  cancel(call: ClientCall, reason: unknown): void {
    if (!this.#settle(call)) return
    const { link, number } = call
    const isSlow = link.progress.isSending || this.#clock.monotonic() - link.progress.movedAt < SLOW_MS
    const opensSlowly = !link.attached && this.#clock.monotonic() - call.sentAt >= SLOW_MS
    // The first copy overtakes a request that is still queued, so that its handler never starts.
    if (isSlow || link.isInterrupted || opensSlowly) link.send(Kind.cancel, encodeNumber(number), false)
    link.sendInOrder(Kind.cancel, encodeNumber(number))
    call.reject(reason)
    // A queued frame cannot be withdrawn. Resetting a link that no call needs frees the network at once.
    if (((isSlow && link.lane === 'bulk') || link.isSuspended) && !this.busy(link))
      link.abort(new MeshError('ERR_LINK_CLOSED', 'Every call of the link was cancelled.'))
  }

  /** When a link last advanced a backlog while it carried a request to the agent, but at least `since`. */
  movedAt(links: Iterable<StreamLink>, agent: string, since: number): number {
    let at = since
    for (const { handler, progress, state } of links) {
      if (handler !== this || progress.movedAt <= at) continue
      const calls = (state as Calls | undefined)?.client.values()
      if (calls?.some((call) => call.reader === undefined && call.target === agent)) at = progress.movedAt
    }
    return at
  }

  stop(): void {
    this.#timerQueue.stop()
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(given: Link, kind: number, body: Uint8Array): boolean {
    const link = given as StreamLink
    const calls = this.#callsOf(link)
    const outbound = link.direction === 'outbound'
    switch (kind) {
      case Kind.request:
        if (outbound) throw new MeshError('ERR_PROTOCOL', 'The peer sent a request on a stream that this node opened.')
        return this.#request(link, calls, body)
      case Kind.reply:
        return this.#reply(link, calls, body)
      case Kind.part:
        return this.#part(link, calls, body)
      case Kind.fail: {
        const { call, error } = decodeFail(body)
        this.#end(calls, call, fromAnswerShape(error))
        break
      }
      case Kind.end: {
        const id = decodeNumber(body)
        if (outbound) this.#end(calls, id, undefined)
        else calls.server.get(id)?.bodyEnded()
        break
      }
      case Kind.cancel: {
        const id = decodeNumber(body)
        if (outbound) this.#end(calls, id, answerLost(link))
        this.#moves.discard(link, id)
        const call = calls.server.get(id)
        if (call !== undefined) call.cancel(cancelled())
        else (calls.cancelled ??= new BoundedSet(MAX_EARLY_CANCELS)).add(id)
        break
      }
      case Kind.expired:
        this.#end(calls, decodeNumber(body), noReply())
        break
      case Kind.renewed: {
        const call = calls.client.get(decodeNumber(body))
        if (call !== undefined) call.sentAt = link.heardAt
        break
      }
      case Kind.move:
        this.#move(calls, decodeMove(this.#cursor.open(body)))
        break
      case Kind.resume:
        if (outbound) throw new MeshError('ERR_PROTOCOL', 'The peer resumed a call on a stream that this node opened.')
        this.#resumed(link, calls, decodeResume(this.#cursor.open(body)))
        break
      case Kind.queued:
      case Kind.started: {
        const call = calls.client.get(decodeNumber(body))
        if (call !== undefined) call.started = kind === Kind.started
        break
      }
      case Kind.more: {
        const { call, parts, bytes } = decodeMore(this.#cursor.open(body))
        const window = outbound ? calls.client.get(call)?.window : calls.server.get(call)?.window
        window?.raise(parts, bytes)
        break
      }
      default:
        throw new MeshError('ERR_PROTOCOL', `unknown frame of kind ${kind}`)
    }
    // An error's details may contain bytes.
    return kind !== Kind.fail
  }

  opened(link: Link): void {
    this.#opening.changed(link as StreamLink)
  }

  /** Calls that were never sent can only move together, because a queued frame cannot be withdrawn. */
  overdue(link: Link): void {
    const { client, server } = this.#callsOf(link as StreamLink)
    for (const call of [...server.values()]) call.onOverdue?.(call)
    const calls = [...client.values()]
    const moving = calls.filter((call) => call.shouldMove?.(call))
    if (link.attached) for (const call of moving) this.cancel(call, linkClosed(link))
    else if (moving.length > 0 && calls.every((call) => call.window === undefined)) link.abort(linkClosed(link))
  }

  /** The client may have given up on a request during the outage. Its cancellation arrives before the answer to an echo. */
  resumed(given: Link): void {
    const link = given as StreamLink
    if (link.direction === 'outbound') return
    const calls = this.#callsOf(link)
    const deferred = (calls.deferred = [...(calls.deferred ?? [])])
    const start = (): void => {
      if (calls.deferred !== deferred) return
      calls.deferred = undefined
      for (const call of deferred) {
        if (call.timeout !== undefined) call.at = this.#clock.monotonic() + call.timeout
        call.renewTimeout(this.#clock.monotonic())
        if (!call.finished) this.#start(calls, call)
      }
    }
    link.echo().then(start, () => {})
  }

  closed(given: Link, error?: Error): void {
    const link = given as StreamLink
    this.#opening.changed(link)
    this.#moves.discard(link)
    const calls = link.state as Calls | undefined
    if (calls === undefined) return
    const reason = linkClosed(link, error)
    for (const call of calls.client.values()) if (this.#settle(call)) call.reject(reason)
    for (const call of calls.server.values()) call.cancel(reason)
  }

  busy(link: Link): boolean {
    const calls = (link as StreamLink).state as Calls | undefined
    return (
      calls !== undefined && (calls.client.size + calls.server.size > 0 || this.#clock.monotonic() < calls.keepUntil)
    )
  }

  // ---- server ------------------------------------------------------------------------------------------------------

  #request(link: StreamLink, calls: Calls, body: Uint8Array): boolean {
    const cursor = this.#cursor.open(body)
    const id = cursor.varint()
    const timeout = cursor.varint()
    const flags = cursor.byte()
    const message = link.decoder.read(body, cursor.position)
    checkNewCall(calls, id)
    // Short data needs no share of the budget.
    const reservation = message.needsCheck(this.#budget) ? new DecodeReservation(this.#budget) : undefined
    const isSpent = decodeRequest(message, reservation, this.#budget)
    const due = timeout === 0 ? Number.POSITIVE_INFINITY : this.#clock.monotonic() + timeout
    const call = new ServedRemoteCall(
      link,
      id,
      message,
      (flags & RequestFlag.stream) !== 0,
      due,
      body.length,
      this.#messageBuilder,
      this.#served
    )
    call.reservation = reservation
    if ((flags & RequestFlag.streamed) !== 0) {
      call.reader = this.#reader(call, () => {})
      message.carry(values(call.reader))
    } else if ((flags & (RequestFlag.movable | RequestFlag.separable)) !== 0) call.moves = this.#moves
    call.isMovable = (flags & RequestFlag.movable) !== 0
    if ((flags & RequestFlag.elastic) !== 0 && timeout > 0) call.timeout = timeout
    calls.server.add(call)
    if (calls.cancelled?.delete(id)) call.cancel(cancelled())
    else if (calls.deferred === undefined) this.#start(calls, call)
    else if (calls.deferred.push(call) > MAX_CALLS)
      throw new MeshError('ERR_LIMIT', `${link.peer} does not answer pings`)
    return isSpent
  }

  #start(calls: Calls, call: ServedRemoteCall): void {
    this.#serve(call)
    if (call.finished) return
    if (call.at !== Number.POSITIVE_INFINITY) this.#timerQueue.add(call)
    if (!calls.reporting) this.#scheduleReport(calls)
  }

  #resumed(link: StreamLink, calls: Calls, { call: id, ticket, parts, bytes }: Resume): void {
    checkNewCall(calls, id)
    const move = this.#moves.find(link, ticket)
    if (move === undefined) {
      link.sendInOrder(Kind.cancel, encodeNumber(id))
      return
    }
    const call = move.call as ServedRemoteCall
    if (!call.finished) this.#callsOf(call.link).server.delete(call.number)
    call.link = link
    call.number = id
    if (!call.finished) calls.server.add(call)
    // `more` frames that are still on their way over the old link will be ignored.
    if (call.stream) call.window.raiseTo(parts, bytes)
    void this.#moves.resume(move)
  }

  #scheduleReport(calls: Calls): void {
    calls.reporting = true
    this.#clock.after(REPORT_DELAY_MS, () => {
      calls.reporting = false
      for (const call of calls.server.values()) call.report()
    })
  }

  readonly #served = (call: ServedRemoteCall): void => {
    call.reservation?.release()
    this.#timerQueue.remove(call)
    this.#callsOf(call.link).server.delete(call.number)
  }

  // ---- client ------------------------------------------------------------------------------------------------------

  #reply(link: StreamLink, calls: Calls, body: Uint8Array): boolean {
    const cursor = this.#cursor.open(body)
    const call = calls.client.get(cursor.varint())
    const message = link.decoder.read(body, cursor.position)
    link.consumed(body.length)
    if (call === undefined) return true
    // Malformed data throws before the call is settled, so that the closing link fails it.
    const isSpent = message.decodeFrame(this.#budget)
    if (!this.#settle(call)) return true
    if (message.refusal !== undefined) call.reject(message.refusal)
    else if (call.reader !== undefined)
      call.reader.fail(new MeshError('ERR_PROTOCOL', 'Expected a stream, but the peer sent a single reply.'))
    else call.resolve(isSpent ? message : message.detach())
    return isSpent
  }

  #part(link: StreamLink, calls: Calls, body: Uint8Array): boolean {
    const cursor = this.#cursor.open(body)
    const id = cursor.varint()
    // Decode even if the call is gone, because the decoder's state depends on every header.
    const message = link.decoder.read(body, cursor.position)
    link.consumed(body.length)
    const call = link.direction === 'outbound' ? calls.client.get(id) : calls.server.get(id)
    if (call?.reader === undefined) return true
    if (call instanceof ClientCall) {
      message.answers(call)
      call.receivedBytes += body.length
    } else call.renewedAt = link.heardAt
    const isSpent = message.decodeFrame(this.#budget)
    const { refusal } = message
    if (refusal === undefined) call.reader.push(message, body.length)
    else if (call instanceof ClientCall) this.cancel(call, refusal)
    else call.reader.fail(refusal)
    return isSpent
  }

  /** Every earlier part has arrived. If the better link does not open, the call continues where it is. */
  #move(calls: Calls, { call: id, ticket }: Move): void {
    const call = calls.client.get(id)
    if (call === undefined) return
    const { answerLink } = call
    if (answerLink === undefined)
      throw new MeshError('ERR_PROTOCOL', `The peer moved call ${id}, which is not movable.`)
    call.answerLink = undefined
    call.started = call.hasMoved = true
    call.sentAt = this.#clock.monotonic()
    let link = call.link
    try {
      link = answerLink(call.link)
    } catch {
      // The node is stopping.
    }
    const deadline = call.timeout === undefined ? call.at : call.sentAt + call.timeout
    // Only another transport may fail to open, and so endanger the deadline.
    const isOther = link.transport !== call.link.transport
    this.#opening.wait(link, isOther ? deadline : Number.POSITIVE_INFINITY, (open) =>
      this.#resume(call, open ? link : call.link, ticket)
    )
  }

  #resume(call: ClientCall, link: StreamLink, ticket: number): void {
    if (call.settled) return
    const [from, to] = [this.#callsOf(call.link), this.#callsOf(link)]
    from.client.delete(call.number)
    from.keepUntil = this.#clock.monotonic() + MOVE_TIMEOUT_MS
    call.link = link
    call.number = to.next++
    to.client.add(call)
    const { parts, bytes } = call.reader?.granted ?? { parts: 0, bytes: 0 }
    link.send(Kind.resume, encodeResume({ call: call.number, ticket, parts, bytes }), false)
    call.transfer = link.progress.mark()
    call.sentAt = this.#clock.monotonic()
  }

  #end(calls: Calls, id: number, error: MeshError | undefined): void {
    const call = calls.client.get(id)
    if (call === undefined || !this.#settle(call)) return
    if (error !== undefined) call.reject(error)
    else if (call.reader !== undefined) call.reader.end()
    else call.reject(new MeshError('ERR_PROTOCOL', 'Expected a reply, but the peer ended the call without one.'))
  }

  #settle(call: ClientCall): boolean {
    if (call.settled) return false
    call.settled = true
    // Stop the writer of a streamed request body.
    call.window?.close()
    this.#callsOf(call.link).client.delete(call.number)
    this.#timerQueue.remove(call)
    return true
  }

  // ---- both --------------------------------------------------------------------------------------------------------

  #callsOf(link: StreamLink): Calls {
    return (link.state ??= this.#noCalls()) as Calls
  }

  #noCalls(): Calls {
    const entropy = this.#random() * 2 ** 32
    return { next: 0, reporting: false, keepUntil: 0, client: new IdTable(entropy), server: new IdTable(entropy) }
  }

  #reader(call: ClientCall | ServedRemoteCall, cancel: () => void): PartReader {
    const grant = (parts: number, bytes: number): void => {
      if (!call.link.closed) call.link.send(Kind.more, encodeMore({ call: call.number, parts, bytes }), false)
    }
    return new PartReader(grant, cancel, call.link)
  }

  #late(call: ClientCall | ServedRemoteCall): void {
    const left = call.timeout === undefined ? 0 : call.timeLeft(call.timeout)
    if (left >= 1) {
      call.at = this.#clock.monotonic() + left
      this.#timerQueue.add(call)
    } else if (call instanceof ServedRemoteCall) call.expire()
    else this.cancel(call, call.link.isSuspended ? linkClosed(call.link) : noReply())
  }
}

/** Returns true if the message no longer refers to its frame. */
function decodeRequest(
  message: WireMessage,
  reservation: DecodeReservation | undefined,
  budget: DecodeBudget
): boolean {
  try {
    const isSpent = message.decodeFrame(reservation ?? budget)
    if (!isSpent) message.detach()
    return isSpent
  } catch (error) {
    reservation?.release()
    throw error
  }
}

function checkNewCall({ server }: Calls, id: number): void {
  if (server.get(id) !== undefined) throw new MeshError('ERR_PROTOCOL', `call ${id} is already open`)
  if (server.size >= MAX_CALLS) throw new MeshError('ERR_LIMIT', `more than ${MAX_CALLS} calls at once`)
}

/** An open link ends with `ERR_PEER_UNREACHABLE` when its peer is given up, and that error says why. */
function linkClosed({ peer, attached }: Link, cause?: Error): MeshError {
  const reason =
    attached && cause instanceof MeshError && cause.code === 'ERR_PEER_UNREACHABLE' ? `. ${cause.message}` : ''
  return new MeshError('ERR_LINK_CLOSED', `the link to ${peer} closed before the reply${reason}`, { cause })
}

function answerLost({ peer }: StreamLink): MeshError {
  return new MeshError('ERR_LINK_CLOSED', `The answer from ${peer} was lost while it moved to another link.`)
}

function noReply(): MeshError {
  return new MeshError('ERR_TIMEOUT', 'no reply within the timeout')
}

function cancelled(): MeshError {
  return new MeshError('ERR_ABORTED', 'The caller cancelled the request.')
}

async function* values(parts: PartReader): AsyncIterable<unknown> {
  for await (const part of parts) yield part.data
}
