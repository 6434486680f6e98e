/** Cuts calls and replies into pieces, and joins the pieces that arrive. */

import { MeshError } from '../../../protocols/errors.ts'
import { encodePiece, type Piece } from '../../../protocols/paged-groups/codec.ts'
import { FRAME_BYTES, Kind } from '../../../protocols/paged-groups/constants.ts'
import { creditedUntil } from '../../base/core/flow/least-rate.ts'
import { afterStall, withDeadline } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link } from '../../links/types.ts'
import type { SlowTransfer } from './call-budget.ts'

/** Larger calls and replies take the bulk lane, so that they delay no small ones. */
export const SMALL_BYTES = 16_384
/** A transfer that lasts longer can lose its memory to others. */
export const PROMPT_MS = 2_000

/** A call or reply to be sent. */
export interface Outgoing {
  readonly number: number
  readonly bytes: Uint8Array
  /** The bytes that the link has taken, and their place in it. */
  written: number
  transfer: Transfer | undefined
  /** The link has taken all bytes, or has closed. */
  done?(): void
}

/** A call or reply that has begun to arrive. */
export interface Arriving {
  readonly number: number
  readonly size: number
  /** Undefined if it is being discarded. */
  pieces: Uint8Array[] | undefined
  left: number
}

/** One link of a `CallChannel`. Invariant: the pieces of a call or reply follow each other. Times are monotonic ms. */
export class CallLink {
  readonly link: Link
  arriving: Arriving | undefined
  /** When a piece last arrived that was not the end of its call or reply. */
  pieceAt = Number.NEGATIVE_INFINITY
  /** When the link last had room again. */
  drainedAt = Number.NEGATIVE_INFINITY
  readonly #clock: Clock
  readonly #readTimeout: number
  readonly #queue = new Set<Outgoing>()
  #arrivalTimer: Timer | undefined
  #arrivingSince = 0
  /** Set while the queue waits for the link: since when, and what the link has taken since. */
  #blocked: { readonly since: number; bytes: number } | undefined

  constructor(link: Link, clock: Clock, readTimeout: number) {
    this.link = link
    this.#clock = clock
    this.#readTimeout = readTimeout
  }

  /** Whether a frame that is sent now would wait behind more than a small call. */
  get hasBacklog(): boolean {
    const { progress } = this.link
    return this.#queue.size > 0 || progress.undelivered(progress.mark()) > SMALL_BYTES
  }

  /** Never throws: a failure closes the link, which fails its calls. */
  write(outgoing: Outgoing): void {
    this.#queue.add(outgoing)
    if (this.#blocked === undefined) this.#writeQueued()
  }

  /** Stops sending. A call that has begun can only be ended with its link. */
  withdraw(outgoing: Outgoing): void {
    if (this.#queue.delete(outgoing) && outgoing.written > 0)
      this.link.abort(new MeshError('ERR_LINK_CLOSED', 'A call was given up while it was being sent.'))
  }

  #writeQueued(): void {
    try {
      for (const outgoing of this.#queue) {
        if (this.#writePieces(outgoing)) continue
        this.#awaitRoom()
        return
      }
      this.#blocked = undefined
    } catch (error) {
      this.link.abort(error as Error)
      this.close()
    }
  }

  /** Returns whether the link takes more. */
  #writePieces(outgoing: Outgoing): boolean {
    const { link } = this
    const { number, bytes } = outgoing
    const kind = link.direction === 'outbound' ? Kind.call : Kind.reply
    let isWritable = true
    while (isWritable && outgoing.written < bytes.length) {
      const piece = bytes.subarray(outgoing.written, outgoing.written + FRAME_BYTES)
      outgoing.written += piece.length
      if (this.#blocked !== undefined) this.#blocked.bytes += piece.length
      isWritable = link.send(kind, encodePiece({ number, left: bytes.length - outgoing.written, bytes: piece }), true)
    }
    outgoing.transfer = link.progress.mark()
    if (outgoing.written === bytes.length && this.#queue.delete(outgoing)) outgoing.done?.()
    return isWritable
  }

  #awaitRoom(): void {
    const { link } = this
    this.#blocked ??= { since: this.#clock.monotonic(), bytes: 0 }
    withDeadline(link.drained(), this.#clock, {
      timeout: this.#readTimeout,
      movedAt: () => link.progress.movedAt
    }).then(
      () => {
        this.drainedAt = this.#clock.monotonic()
        this.#writeQueued()
      },
      (error: Error) => link.abort(error)
    )
  }

  /** Adds the next piece of `arriving`. Returns all bytes after the last, unless they are discarded. */
  read({ number, left, bytes }: Piece): Uint8Array | undefined {
    const arriving = this.arriving!
    const { pieces, size } = arriving
    if (arriving.number !== number || arriving.left !== left + bytes.length)
      throw new MeshError('ERR_PROTOCOL', 'A piece does not continue its call.')
    arriving.left = left
    if (left > 0) {
      // A view would keep its whole receive buffer in memory.
      pieces?.push(new Uint8Array(bytes))
      this.pieceAt = this.#clock.monotonic()
      this.#arrivalTimer ??= this.#awaitRest()
      return undefined
    }
    this.#arrivalTimer?.cancel()
    this.#arrivalTimer = undefined
    if (pieces === undefined) return undefined
    const whole = new Uint8Array(size)
    for (const [i, piece] of pieces.splice(0).entries()) whole.set(piece, i * FRAME_BYTES)
    whole.set(bytes, size - bytes.length)
    return whole
  }

  /** Other frames also move a link, so its progress counts only for the time that one piece takes at the least rate. */
  #awaitRest(): Timer {
    const { link } = this
    const movedAt = (): number =>
      Math.max(this.pieceAt, creditedUntil(this.pieceAt, FRAME_BYTES, link.progress.movedAt))
    this.#arrivingSince = this.pieceAt
    return afterStall(this.#clock, this.#readTimeout, movedAt, () =>
      link.abort(new MeshError('ERR_TIMEOUT', 'The rest of a call did not arrive.'))
    )
  }

  /** Undefined unless the link holds memory for a transfer that has not ended promptly. */
  slowTransfer(now: number): SlowTransfer | undefined {
    const { arriving } = this
    let [bytes, needs] = [0, 0]
    if (arriving?.pieces?.length && now - this.#arrivingSince > PROMPT_MS) {
      bytes = arriving.size - arriving.left
      needs = (arriving.left * (now - this.#arrivingSince)) / bytes
    }
    if (this.#blocked !== undefined && now - this.#blocked.since > PROMPT_MS) {
      const msPerByte = (now - this.#blocked.since) / (this.#blocked.bytes + 1)
      for (const outgoing of this.#queue) {
        bytes += outgoing.bytes.length
        needs += (outgoing.bytes.length - outgoing.written) * msPerByte
      }
    }
    const drop = (): void => this.link.abort(new MeshError('ERR_OVERLOADED', 'Too many large calls travel slowly.'))
    return bytes > 0 ? { bytes, needs, drop } : undefined
  }

  close(): void {
    this.#arrivalTimer?.cancel()
    this.#blocked = undefined
    for (const outgoing of this.#queue) outgoing.done?.()
    this.#queue.clear()
  }
}
