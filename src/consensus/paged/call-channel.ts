/** Carries the calls and replies of `protocols/paged-groups` over links. */

import { MeshError, meshErrorOf, toRemoteShape } from '../../../protocols/errors.ts'
import {
  decodeCall,
  decodePiece,
  decodeReply,
  encodeCall,
  encodePiece,
  encodeReply
} from '../../../protocols/paged-groups/codec.ts'
import { FRAME_BYTES, Kind } from '../../../protocols/paged-groups/constants.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import type { AnyCall, CallProtocol, PagesCall, Reply } from '../../../protocols/paged-groups/messages.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { PendingCalls } from '../../links/pending-calls.ts'
import type { Lane, Link, LinkHandler, Links } from '../../links/types.ts'

/** Answers a call. `body` belongs to the callee. `isWanted` turns false once the caller's link has closed. */
export type ServeCall<Call> = (peer: string, call: Call, body: Uint8Array, isWanted: () => boolean) => Promise<unknown>

export interface CallChannelComponents<Call extends AnyCall> {
  readonly protocol: CallProtocol<Call>
  readonly self: string
  readonly clock: Clock
  readonly links: Links
  readonly limits: { readonly messageBytes: number; readonly readTimeout: number }
  readonly serve: ServeCall<Call>
  /** Set if the callees are not members of the control plane, so their replies must not exceed a call's size. */
  readonly boundsReplies?: boolean
}

/** The memory that an open call is assumed to take, beyond its bytes. */
const CALL_BYTES = 2_048
/** Room for everything in a call or reply other than its largest values. */
const SLACK_BYTES = 4 * 2 ** 20
/** The calls and replies that a node holds for one peer, and for all, before it answers `ERR_OVERLOADED`. */
const PEER_BYTES = 24 * 2 ** 20
const TOTAL_BYTES = 96 * 2 ** 20

/** No call times out within this time after a piece of a large reply, because its own reply may be next. */
const PIECE_MS = 2_000

/** The largest reply accepted from a member of the control plane, whose `limits.messageBytes` may exceed this node's. */
const MAX_REPLY_BYTES = 2 ** 32 - 1

/** A call or reply that has begun to arrive. `bytes` is undefined if it is being discarded. */
interface Arriving {
  readonly number: number
  readonly size: number
  readonly bytes: Uint8Array | undefined
  left: number
  timer: Timer | undefined
}

interface LinkState {
  arriving: Arriving | undefined
  /** Set while a call or reply is being written. Later ones follow it. */
  writing: Promise<void> | undefined
  /** When a piece last arrived that was not the end of its call or reply, in monotonic ms. */
  pieceAt: number
  /** The calls being served. */
  open: number
}

/** Calls and replies of any size are cut into frames, which follow each other on their link. */
export class CallChannel<Call extends AnyCall> implements LinkHandler {
  readonly protocol: string
  readonly lanes = ['normal', 'bulk'] as const
  readonly counted = new Set<number>([Kind.call, Kind.reply])
  readonly #components: CallChannelComponents<Call>
  readonly #states = new Map<Link, LinkState>()
  /** The bytes of open calls and unwritten replies, by peer. */
  readonly #held = new Shares()
  /** A call's state is the size of the largest reply that it accepts. */
  readonly #pending: PendingCalls<Link, Reply, number>

  constructor(components: CallChannelComponents<Call>) {
    this.#components = components
    this.protocol = components.protocol.id
    this.#pending = new PendingCalls(components.clock)
    components.links.register(this)
  }

  /** Rejects with the peer's error, with `ERR_LINK_CLOSED` or with `ERR_TIMEOUT`. */
  async call(
    peer: string,
    call: Call | PagesCall,
    body: Uint8Array | undefined,
    timeout: number,
    lane: Lane = 'normal'
  ): Promise<unknown> {
    const { self, clock, links, limits, serve, boundsReplies } = this.#components
    if (peer === self)
      return withDeadline(
        serve(self, call as Call, body ?? EMPTY, () => true),
        clock,
        { timeout }
      )
    const link = links.to(peer, this.protocol, lane)
    if (link.closed) throw closedError(peer)
    const state = this.#stateOf(link)
    const bytes = encodeCall(call, body)
    const isOutside = this.#components.protocol.outside.includes(call.op)
    const largest = boundsReplies ? limits.messageBytes + SLACK_BYTES : MAX_REPLY_BYTES
    // The caller cannot allow for the size of a reply. Repeating the call would only queue another copy behind it. A peer
    // outside the control plane has no large replies, and must not be able to prolong a call.
    const extension = (): number => (isOutside ? 0 : state.pieceAt + PIECE_MS - clock.monotonic())
    const { id, promise } = this.#pending.add(link, isOutside ? FRAME_BYTES : largest, { timeout, extension })
    void this.#write(link, state, Kind.call, id, bytes)
    const reply = await promise
    if ('value' in reply) return reply.value
    const { code, message } = reply.error
    if (code !== 'ERR_NOT_LEADER') throw meshErrorOf(code, message)
    throw new MeshError(code, message, { details: { leader: reply.leader } })
  }

  /** Fails the calls that wait for this peer, because it no longer leads. */
  abandon(peer: string): void {
    const deposed = (): MeshError => new MeshError('ERR_NOT_LEADER', `${peer} no longer leads.`)
    for (const link of this.#states.keys())
      if (link.peer === peer && link.lane !== 'bulk') this.#pending.fail(link, deposed)
  }

  /** Returns a promise unless the link has taken everything. Never rejects: a failure closes the link, which fails its calls. */
  #write(link: Link, state: LinkState, kind: number, number: number, bytes: Uint8Array): Promise<void> | undefined {
    const { clock, limits } = this.#components
    const write = (from = 0): Promise<void> | undefined => {
      try {
        for (let at = from; at < bytes.length; at += FRAME_BYTES) {
          const piece = bytes.subarray(at, at + FRAME_BYTES)
          const end = at + piece.length
          if (!link.send(kind, encodePiece({ number, left: bytes.length - end, bytes: piece }), true))
            return withDeadline(link.drained(), clock, { timeout: limits.readTimeout }).then(() => write(end))
        }
        return undefined
      } catch (error) {
        return Promise.reject(error)
      }
    }
    const writing = state.writing?.then(() => write()) ?? write()
    if (writing === undefined) return undefined
    const written: Promise<void> = writing
      .catch((error: Error) => link.abort(error))
      .then(() => {
        if (state.writing === written) state.writing = undefined
      })
    return (state.writing = written)
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    if (kind !== (link.direction === 'inbound' ? Kind.call : Kind.reply))
      throw new MeshError('ERR_PROTOCOL', `unexpected frame of kind ${kind}`)
    const state = this.#stateOf(link)
    const { number, left, bytes } = decodePiece(body)
    const arriving = (state.arriving ??= this.#begin(link, number, left + bytes.length))
    if (arriving.number !== number || arriving.left !== left + bytes.length)
      throw new MeshError('ERR_PROTOCOL', 'A piece does not continue its call.')
    arriving.bytes?.set(bytes, arriving.size - arriving.left)
    arriving.left = left
    link.consumed(body.byteLength)
    if (left > 0) {
      state.pieceAt = this.#components.clock.monotonic()
      arriving.timer ??= this.#components.clock.after(this.#components.limits.readTimeout, () =>
        link.abort(new MeshError('ERR_TIMEOUT', 'The rest of a call did not arrive.'))
      )
      return
    }
    const { bytes: whole, timer } = arriving
    const decoded = kind === Kind.call && whole !== undefined ? decodeCall(this.#components.protocol, whole) : undefined
    timer?.cancel()
    state.arriving = undefined
    if (kind === Kind.call) void this.#answer(link, state, arriving, decoded)
    else if (whole !== undefined) this.#pending.get(link, number)?.resolve(decodeReply(whole))
  }

  #begin(link: Link, number: number, size: number): Arriving {
    const { messageBytes } = this.#components.limits
    const isCall = link.direction === 'inbound'
    const held = this.#held.of(link.peer)
    // A peer that keeps calling without reading the refusals gets no further.
    const allowed =
      this.#held.total > 2 * TOTAL_BYTES + 4 * messageBytes ? SLACK_BYTES / 16 : 2 * PEER_BYTES + 4 * messageBytes
    if (isCall && held > allowed) throw new MeshError('ERR_PROTOCOL', 'Too many replies are unread.')
    // A small call of an idle peer always fits, so that large ones cannot starve the workers' reports.
    const hasRoom = held < PEER_BYTES && (this.#held.total < TOTAL_BYTES || held + size <= FRAME_BYTES)
    const fits = isCall
      ? hasRoom && size <= messageBytes + SLACK_BYTES
      : size <= (this.#pending.get(link, number)?.state ?? 0)
    if (isCall) this.#held.add(link.peer, CALL_BYTES + (fits ? size : 0))
    return { number, size, left: size, bytes: fits ? new Uint8Array(size) : undefined, timer: undefined }
  }

  async #answer(
    link: Link,
    state: LinkState,
    arrived: Arriving,
    decoded: ReturnType<typeof decodeCall<Call>> | undefined
  ): Promise<void> {
    const { peer } = link
    let reply: Reply
    state.open++
    try {
      if (decoded === undefined) throw this.#refusal(arrived.size)
      if (decoded.call === undefined)
        throw new MeshError('ERR_UNSUPPORTED', 'This call needs a later release on the leader.')
      reply = { value: await this.#components.serve(peer, decoded.call, decoded.body, () => !link.closed) }
    } catch (error) {
      reply = { error: toRemoteShape(error), leader: (error as MeshError).details?.['leader'] as string | undefined }
    }
    let bytes = link.closed ? EMPTY : encodeReply(reply)
    if (bytes.length > FRAME_BYTES && this.#isCrowded(peer))
      bytes = encodeReply({ error: toRemoteShape(this.#refusal(0)) })
    this.#held.add(peer, bytes.length)
    await this.#write(link, state, Kind.reply, arrived.number, bytes)
    this.#held.add(peer, -(bytes.length + heldBy(arrived)))
    state.open--
  }

  #isCrowded(peer: string): boolean {
    return this.#held.of(peer) > PEER_BYTES || this.#held.total > TOTAL_BYTES
  }

  #refusal(size: number): MeshError {
    if (size <= this.#components.limits.messageBytes + SLACK_BYTES)
      return new MeshError(
        'ERR_OVERLOADED',
        `The leader of the ${this.#components.protocol.subject} has too many open calls.`
      )
    return new MeshError(
      'ERR_MESSAGE_TOO_LARGE',
      `The call has ${size} bytes, more than the leader's limits.messageBytes.`
    )
  }

  closed(link: Link): void {
    const state = this.#states.get(link)
    if (state === undefined) return
    this.#states.delete(link)
    state.arriving?.timer?.cancel()
    if (state.arriving !== undefined && link.direction === 'inbound') this.#held.add(link.peer, -heldBy(state.arriving))
    this.#pending.fail(link, () => closedError(link.peer))
  }

  busy(link: Link): boolean {
    return this.#pending.has(link) || (this.#states.get(link)?.open ?? 0) > 0
  }

  #stateOf(link: Link): LinkState {
    let state = this.#states.get(link)
    if (state === undefined)
      this.#states.set(link, (state = { arriving: undefined, writing: undefined, pieceAt: -Infinity, open: 0 }))
    return state
  }
}

function heldBy({ bytes }: Arriving): number {
  return CALL_BYTES + (bytes?.length ?? 0)
}

function closedError(peer: string): MeshError {
  return new MeshError('ERR_LINK_CLOSED', `The link to ${peer} closed.`)
}
