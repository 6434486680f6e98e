/** Carries the calls and replies of `protocols/paged-groups` over links. */

import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { decodePiece, decodeReply, encodeCall, type Piece } from '../../../protocols/paged-groups/codec.ts'
import { FRAME_BYTES, Kind } from '../../../protocols/paged-groups/constants.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import type { Answer, AnyCall, LinkCall, PagesCall } from '../../../protocols/paged-groups/messages.ts'
import { type PendingCall, PendingCalls } from '../../links/pending-calls.ts'
import type { Lane, Link, LinkHandler } from '../../links/types.ts'
import { CallLink, type Outgoing, SMALL_BYTES } from './call-link.ts'
import type { CallProgress } from './call-progress.ts'
import { CallServer } from './call-server.ts'
import { type CallChannelComponents, SLACK_BYTES } from './call-types.ts'

export type { ServeCall } from './call-types.ts'

export interface AttemptOptions {
  /** By default, it follows from the size of the body. */
  readonly lane?: Lane | undefined
  /** How long the callee may hold the call, in ms. It adds to the timeout. */
  readonly wait?: number | undefined
  readonly progress?: CallProgress | undefined
}

/** How often an overdue call looks at its progress, and asks the callee about it. */
const CHECK_MS = 500
/** The largest reply accepted from a member of the control plane, whose `limits.messageBytes` may exceed this node's. */
const MAX_REPLY_BYTES = 2 ** 32 - 1
/** The number of a call whose reply is of no interest. */
const UNANSWERED = 0

/** The open calls to one peer. Times are monotonic ms. */
interface Callee {
  readonly calls: Set<PendingCall<Answer, OpenCall>>
  pingedAt: number
  /** When it last answered a ping, and when it last said that its calls advance. */
  heardAt: number
  advancedAt: number
}

interface OpenCall extends Outgoing {
  number: number
  readonly op: string
  /** The size of the largest reply that it accepts. */
  readonly largest: number
  readonly sentOn: CallingLink
  /** The bulk link on which the callee has announced the reply. */
  movedTo: CallingLink | undefined
  /** How long the callee may hold it, in ms. */
  readonly wait: number
  /** When its reply was due, and when it last advanced after that. */
  readonly dueAt: number
  movedAt: number
}

class CallingLink extends CallLink {
  /** For a normal link: the bulk link that is paired with it. */
  partner: CallingLink | undefined
}

/** Calls and replies of any size. Large ones take the bulk lane, and a call times out only while nothing advances it. */
export class CallChannel<Call extends AnyCall> implements LinkHandler {
  readonly protocol: string
  readonly lanes = ['normal', 'bulk'] as const
  readonly counted = new Set<number>([Kind.call, Kind.reply])
  readonly #components: CallChannelComponents<Call>
  readonly #server: CallServer<Call>
  readonly #links = new Map<Link, CallingLink>()
  readonly #callees = new Map<string, Callee>()
  readonly #pending: PendingCalls<string, Answer, OpenCall>
  readonly #local: PendingCalls<string, unknown>

  constructor(components: CallChannelComponents<Call>) {
    this.#components = components
    this.protocol = components.protocol.id
    this.#server = new CallServer(components)
    this.#pending = new PendingCalls(components.clock)
    this.#local = new PendingCalls(components.clock)
    components.links.register(this)
  }

  /** Rejects with the peer's error, with `ERR_LINK_CLOSED`, or with `ERR_TIMEOUT` after `timeout` ms without progress. */
  async call(
    peer: string,
    call: Call | PagesCall | LinkCall,
    body: Uint8Array | undefined,
    timeout: number,
    options: AttemptOptions = {}
  ): Promise<unknown> {
    const { self, clock, limits, protocol, boundsReplies } = this.#components
    if (peer === self) return this.#callSelf(call as Call, body ?? EMPTY, timeout, options)
    const { lane = this.laneOf(peer, body), wait = 0, progress } = options
    const { op } = call
    const sentOn = this.#linkTo(peer, lane)
    const callee = this.#calleeOf(peer)
    // A peer outside the control plane has no large replies, and must not be able to prolong a call.
    const isOutside = protocol.outside.includes(op)
    const dueAt = clock.monotonic() + wait
    const open: OpenCall = {
      number: 0,
      op,
      bytes: encodeCall(call, body),
      written: 0,
      transfer: undefined,
      largest: isOutside ? FRAME_BYTES : boundsReplies ? limits.messageBytes + SLACK_BYTES : MAX_REPLY_BYTES,
      sentOn,
      movedTo: undefined,
      wait,
      dueAt,
      movedAt: dueAt
    }
    const pending = this.#pending.add(peer, open, {
      timeout: (lane === 'bulk' ? 0 : wait) + (isOutside ? timeout : Math.min(timeout, CHECK_MS)),
      extension: () => (isOutside ? 0 : Math.min(CHECK_MS, this.#timeLeft(callee, open, timeout, progress))),
      late: () => stalledError(timeout)
    })
    open.number = pending.id
    callee.calls.add(pending)
    if (progress !== undefined) progress.describe = () => this.#describe(callee, open)
    sentOn.write(open)
    let reply: Answer
    try {
      reply = await pending.promise
    } catch (error) {
      progress?.failed()
      throw error
    } finally {
      if (progress !== undefined) progress.describe = undefined
      callee.calls.delete(pending)
      if (callee.calls.size === 0) this.#callees.delete(peer)
      sentOn.withdraw(open)
    }
    if ('value' in reply) return reply.value
    if (!(reply.crowded && (await this.#awaitTransfer(callee, progress)))) progress?.failed()
    const { code, message } = reply.error
    if (code !== 'ERR_NOT_LEADER') throw meshErrorOf(code, message)
    throw new MeshError(code, message, { details: { leader: reply.leader } })
  }

  /** A batch of small items stays on a fast link, because ordered calls have to wait at each change of lane. */
  laneOf(peer: string, { length }: Uint8Array = EMPTY): Lane {
    if (length <= SMALL_BYTES || peer === this.#components.self) return 'normal'
    const isPrompt = (link: Link): boolean => link.peer === peer && link.progress.carriesPromptly(length)
    return this.#links.keys().some(isPrompt) ? 'normal' : 'bulk'
  }

  #callSelf(call: Call, body: Uint8Array, timeout: number, { wait = 0, progress }: AttemptOptions): Promise<unknown> {
    const { self, clock, limits, serve } = this.#components
    const patience = timeout + (body.length > FRAME_BYTES ? limits.readTimeout : 0)
    let movedAt = clock.monotonic() + wait
    const extension = (): number => {
      const now = clock.monotonic()
      if (this.#isAdvancing()) {
        movedAt = now
        progress?.moved(now)
      }
      return Math.min(CHECK_MS, movedAt + patience - now)
    }
    const bounds = { timeout: wait + Math.min(timeout, CHECK_MS), extension, late: () => stalledError(timeout) }
    const { promise, resolve, reject } = this.#local.add(self, undefined, bounds)
    serve(self, call, body, () => true).then(resolve, reject)
    return promise
  }

  #isAdvancing(): boolean {
    try {
      return this.#components.isAdvancing?.() === true
    } catch {
      return false
    }
  }

  /** Rejects like `call` unless the peer leads. */
  async ping(peer: string, timeout: number): Promise<boolean> {
    if (peer === this.#components.self) return this.#isAdvancing()
    return (await this.call(peer, { op: 'ping' }, undefined, timeout)) === true
  }

  /** Notes the progress of an overdue call, and returns the ms that it has left. */
  #timeLeft(callee: Callee, open: OpenCall, timeout: number, progress: CallProgress | undefined): number {
    const { clock, limits } = this.#components
    const now = clock.monotonic()
    if (travels(open, now)) {
      // The callee begins to hold a call when it has the last byte.
      open.movedAt = now + (open.movedTo === undefined ? open.wait : 0)
      progress?.moved(now)
    } else if (callee.advancedAt > open.movedAt) {
      open.movedAt = callee.advancedAt
      progress?.moved(callee.advancedAt)
    }
    if (needsLeader(open) && open.movedTo === undefined) this.#ask(open.sentOn.link.peer, callee, now)
    if (open.bytes.length <= FRAME_BYTES && open.movedTo === undefined) return open.movedAt + timeout - now
    // Repeating a large call is costly. So it waits longer for a callee that is alive, and after a long transfer.
    const heardAt = Math.min(callee.heardAt, open.movedAt + limits.readTimeout)
    const grace = Math.min(Math.max(0, open.movedAt - open.dueAt), 2 * timeout)
    return Math.max(open.movedAt + grace, heardAt) + timeout - now
  }

  #ask(peer: string, callee: Callee, now: number): void {
    const { clock, limits } = this.#components
    if (now - callee.pingedAt < CHECK_MS - 1) return
    callee.pingedAt = now
    const asked = [...callee.calls].filter(({ state }) => needsLeader(state) && !isWritten(state))
    this.ping(peer, limits.readTimeout).then(
      (isAdvancing) => {
        callee.heardAt = clock.monotonic()
        if (isAdvancing) callee.advancedAt = callee.heardAt
      },
      (error: MeshError) => {
        // The callee would refuse these calls only after their last byte.
        if (error.code === 'ERR_NOT_LEADER') for (const call of asked) if (!isWritten(call.state)) call.reject(error)
      }
    )
  }

  /** The callee has no room until one of this node's large transfers ends. Resolves with false if there is none. */
  async #awaitTransfer({ calls }: Callee, progress: CallProgress | undefined): Promise<boolean> {
    const { clock } = this.#components
    const ahead = calls.values().find(({ state }) => (state.movedTo ?? state.sentOn).link.lane === 'bulk')
    if (ahead === undefined) return false
    const follow = (): void => {
      progress?.moved(Math.min(ahead.state.movedAt, clock.monotonic()))
      timer = clock.after(CHECK_MS, follow)
    }
    let timer = clock.after(CHECK_MS, follow)
    await ahead.promise.catch(() => {})
    timer.cancel()
    return true
  }

  #describe({ advancedAt }: Callee, open: OpenCall): string | undefined {
    const { number, bytes, written, transfer, sentOn, movedTo } = open
    const { arriving } = movedTo ?? sentOn
    if (arriving?.number === number) return `with ${arriving.size - arriving.left} of ${arriving.size} bytes received`
    if (movedTo !== undefined) return 'while its reply was on its way'
    const now = this.#components.clock.monotonic()
    const sent = Math.max(0, written - (transfer === undefined ? 0 : sentOn.link.progress.undelivered(transfer)))
    if (sent < bytes.length && travels(open, now)) return `with ${sent} of ${bytes.length} bytes sent`
    return now - advancedAt < 2 * CHECK_MS ? `with ${sent} bytes sent, while the voters were copying data` : undefined
  }

  /** Fails the calls that wait for this peer, because it no longer leads. A reply that is on its way still counts. */
  abandon(peer: string): void {
    for (const { state, reject } of this.#callees.get(peer)?.calls ?? [])
      if (state.op !== 'pages' && state.movedTo === undefined)
        reject(new MeshError('ERR_NOT_LEADER', `${peer} no longer leads.`))
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    if (kind !== (link.direction === 'inbound' ? Kind.call : Kind.reply))
      throw new MeshError('ERR_PROTOCOL', `unexpected frame of kind ${kind}`)
    const piece = decodePiece(body)
    link.consumed(body.byteLength)
    if (kind === Kind.call) this.#server.onPiece(link, piece)
    else this.#onReplyPiece(this.#stateOf(link), piece)
  }

  #onReplyPiece(from: CallingLink, piece: Piece): void {
    const { number, left, bytes } = piece
    const call = this.#pending.get(from.link.peer, number)
    const size = left + bytes.length
    // Even the reply to a call that has ended may ask to pair the links.
    const largest = call?.state.largest ?? SMALL_BYTES
    from.arriving ??= { number, size, left: size, pieces: size <= largest ? [] : undefined }
    const whole = from.read(piece)
    if (left === 0) from.arriving = undefined
    if (whole === undefined) return
    const reply = decodeReply(whole)
    if (!('moved' in reply)) call?.resolve(reply)
    else if (from.link.lane === 'normal') this.#onMoved(from, reply.moved, call?.state)
  }

  #onMoved(normal: CallingLink, ticket: number, open: OpenCall | undefined): void {
    if (normal.partner?.link.closed !== false) {
      const bytes = encodeCall({ op: 'pair', ticket })
      normal.partner = this.#linkTo(normal.link.peer, 'bulk')
      normal.partner.write({ number: UNANSWERED, bytes, written: 0, transfer: undefined })
    }
    if (open === undefined || open.movedTo !== undefined) return
    open.movedTo = normal.partner
    open.movedAt = this.#components.clock.monotonic()
  }

  closed(link: Link): void {
    this.#server.closed(link)
    const calling = this.#links.get(link)
    if (calling === undefined) return
    this.#links.delete(link)
    calling.close()
    for (const call of this.#callsOn(calling)) call.reject(closedError(link.peer))
  }

  busy(link: Link): boolean {
    const calling = this.#links.get(link)
    return calling === undefined ? this.#server.busy(link) : !this.#callsOn(calling).next().done
  }

  /** The calls whose replies may arrive on the link. */
  *#callsOn(calling: CallingLink): Generator<PendingCall<Answer, OpenCall>> {
    for (const call of this.#callees.get(calling.link.peer)?.calls ?? []) {
      const { sentOn, movedTo } = call.state
      if (sentOn === calling || movedTo === calling || sentOn === calling.partner) yield call
    }
  }

  #calleeOf(peer: string): Callee {
    let callee = this.#callees.get(peer)
    if (callee === undefined) {
      callee = { calls: new Set(), pingedAt: -Infinity, heardAt: -Infinity, advancedAt: -Infinity }
      this.#callees.set(peer, callee)
    }
    return callee
  }

  #linkTo(peer: string, lane: Lane): CallingLink {
    const link = this.#components.links.to(peer, this.protocol, lane)
    if (link.closed) throw closedError(peer)
    return this.#stateOf(link)
  }

  #stateOf(link: Link): CallingLink {
    const { clock, limits } = this.#components
    let calling = this.#links.get(link)
    if (calling === undefined) this.#links.set(link, (calling = new CallingLink(link, clock, limits.readTimeout)))
    return calling
  }
}

function needsLeader({ op }: OpenCall): boolean {
  return op !== 'ping' && op !== 'pages'
}

function isWritten({ written, bytes }: Outgoing): boolean {
  return written === bytes.length
}

/** Whether the call, its reply, or a transfer ahead of them has advanced since the last check. */
function travels(open: OpenCall, now: number): boolean {
  const { number, sentOn, movedTo } = open
  const { link, arriving, pieceAt, drainedAt } = movedTo ?? sentOn
  const isSent = movedTo === undefined && isWritten(open)
  if ((!isSent || arriving?.number === number) && now - Math.max(pieceAt, drainedAt) <= CHECK_MS) return true
  return link.progress.timeLeft(isSent ? open.transfer! : link.progress.mark(), -Infinity, CHECK_MS) >= 1
}

function stalledError(timeout: number): MeshError {
  return new MeshError('ERR_TIMEOUT', `The call timed out after ${timeout} ms without progress.`)
}

function closedError(peer: string): MeshError {
  return new MeshError('ERR_LINK_CLOSED', `The link to ${peer} closed.`)
}
