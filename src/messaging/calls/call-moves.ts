/** The server's side of moving a call to another link, on which its large answer travels better. */

import { MeshError } from '../../../protocols/errors.ts'
import { encodeNumber } from '../../../protocols/point-to-point/codec.ts'
import { encodeMove } from '../../../protocols/request-response/codec.ts'
import { Kind, MOVE_TIMEOUT_MS } from '../../../protocols/request-response/constants.ts'
import { afterStall } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'

/**
 * With this many bytes held for one peer, further calls to the same handlers wait, as they do for a full link. The
 * size of an answer is unknown until it is encoded, so calls to other handlers wait only at the second limit. Calls of
 * high priority have limits of their own.
 */
const MAX_HELD_BYTES = 16 * 2 ** 20
const MAX_TOTAL_BYTES = 4 * MAX_HELD_BYTES

type Priority = 'high' | 'normal'

/** A served call, as seen by its move. */
export interface MovingCall {
  readonly link: StreamLink
  readonly number: number
  /** Identifies the handler. */
  readonly operation: string
  move: CallMove | undefined
  /** Ends the call with an error, because a held frame could not be written. */
  failHeld(error: unknown): void
  cancel(reason: MeshError): void
}

/** The frames of one call that wait until the client has resumed it. */
export class CallMove {
  readonly call: MovingCall
  readonly ticket: number
  /** The protection and the priority class of the link on which the call began. */
  readonly terms: string | undefined
  readonly priority: Priority
  /** Each writes one frame to the call's current link. */
  readonly writes: (() => void)[] = []
  readonly ended = Promise.withResolvers<void>()
  bytes = 0
  /** Runs until the call is resumed. */
  timer: Timer | undefined

  constructor(call: MovingCall, ticket: number) {
    this.call = call
    this.ticket = ticket
    this.terms = call.link.security?.terms
    this.priority = priorityOf(call.link)
  }
}

interface PeerMoves {
  readonly byTicket: Map<number, CallMove>
  readonly bytes: Record<Priority, number>
}

/**
 * Holds the answers of moving calls. A move may outlive its call, which finishes when its last frame is held.
 *
 * Invariants: a call writes nothing between `move` and `resume`, so its frames stay in order. Every move ends, with its
 * frames written, or discarded after a cancellation, a closed link or a timeout.
 */
export class CallMoves {
  readonly #clock: Clock
  readonly #peers = new Map<string, PeerMoves>()
  #lastTicket = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Whether any frame is held. */
  get pending(): boolean {
    return this.#peers.size > 0
  }

  /** Returns undefined if the link's calls may hold more. Otherwise, await the result and check again. */
  whenRoom(link: StreamLink, call?: Pick<MovingCall, 'operation'>): Promise<void> | undefined {
    const moves = this.#peers.get(link.peer)
    if (moves === undefined) return undefined
    const priority = priorityOf(link)
    if (moves.bytes[priority] < MAX_HELD_BYTES) return undefined
    const operation = this.hasRoom(link) ? call?.operation : undefined
    const blocks = (move: CallMove): boolean =>
      move.priority === priority && (operation === undefined || move.call.operation === operation)
    return moves.byTicket.values().find(blocks)?.ended.promise
  }

  /** Whether the link's calls are below the second limit. */
  hasRoom(link: StreamLink): boolean {
    return (this.#peers.get(link.peer)?.bytes[priorityOf(link)] ?? 0) < MAX_TOTAL_BYTES
  }

  /** Holds a frame of `bytes`. The first one asks the client to move the call. */
  hold(call: MovingCall, bytes: number, write: () => void): void {
    const isFirst = call.move === undefined
    const move = (call.move ??= this.#begin(call))
    move.writes.push(write)
    move.bytes += bytes
    this.#peers.get(call.link.peer)!.bytes[move.priority] += bytes
    if (isFirst) call.link.sendInOrder(Kind.move, encodeMove({ call: call.number, ticket: move.ticket }))
  }

  /** Returns the move that a `resume` frame refers to. Only the same peer may resume it, with the same protection. */
  find(link: StreamLink, ticket: number): CallMove | undefined {
    const move = this.#peers.get(link.peer)?.byTicket.get(ticket)
    if (move === undefined) return undefined
    if (move.timer === undefined || move.terms !== link.security?.terms)
      throw new MeshError('ERR_PROTOCOL', 'The peer resumed a call twice, or on a link with other protection.')
    return move
  }

  /** Writes the held frames once the call's new link has room. */
  async resume(move: CallMove): Promise<void> {
    const { call } = move
    move.timer?.cancel()
    move.timer = undefined
    try {
      while (!call.link.writable) await call.link.drained()
    } catch {
      // The link has closed, which discards the move.
    }
    if (!this.#end(move)) return
    try {
      for (const write of move.writes) write()
    } catch (error) {
      call.failHeld(error)
    }
  }

  /** Discards the frames held for the calls of a link, or for one of them. */
  discard(link: StreamLink, number?: number): void {
    for (const move of this.#peers.get(link.peer)?.byTicket.values() ?? []) {
      if (move.call.link === link && (number ?? move.call.number) === move.call.number) this.#end(move)
    }
  }

  #begin(call: MovingCall): CallMove {
    const { peer } = call.link
    let moves = this.#peers.get(peer)
    if (moves === undefined) this.#peers.set(peer, (moves = { byTicket: new Map(), bytes: { high: 0, normal: 0 } }))
    const move = new CallMove(call, ++this.#lastTicket)
    moves.byTicket.set(move.ticket, move)
    // The `move` frame may wait behind other answers.
    const movedAt = (): number => Math.max(call.link.progress.movedAt, call.link.suspendedUntil)
    move.timer = afterStall(this.#clock, MOVE_TIMEOUT_MS, movedAt, () => {
      this.#end(move)
      call.link.sendInOrder(Kind.cancel, encodeNumber(call.number))
      call.cancel(new MeshError('ERR_TIMEOUT', `The caller did not take the answer within ${MOVE_TIMEOUT_MS} ms.`))
    })
    return move
  }

  /** Returns false if the move had ended already. */
  #end(move: CallMove): boolean {
    const { call } = move
    if (call.move !== move) return false
    call.move = undefined
    move.timer?.cancel()
    const moves = this.#peers.get(call.link.peer)!
    moves.byTicket.delete(move.ticket)
    moves.bytes[move.priority] -= move.bytes
    if (moves.byTicket.size === 0) this.#peers.delete(call.link.peer)
    move.ended.resolve()
    return true
  }
}

function priorityOf({ lane }: StreamLink): Priority {
  return lane === 'control' ? 'high' : 'normal'
}
