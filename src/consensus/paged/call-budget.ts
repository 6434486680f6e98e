/** Bounds the memory of the calls and replies that a node holds for its peers. */

import { MeshError } from '../../../protocols/errors.ts'
import { FRAME_BYTES } from '../../../protocols/paged-groups/constants.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'

/** The memory that an open call is assumed to take, beyond its bytes. */
const CALL_BYTES = 2_048
/** The calls and replies that a node holds for one peer, and for all, before it answers `ERR_OVERLOADED`. */
const PEER_BYTES = 24 * 2 ** 20
const TOTAL_BYTES = 96 * 2 ** 20
/** The unread refusals of one peer, once those of all peers are far beyond the budget. */
const UNREAD_BYTES = 262_144

/** A transfer that has not ended promptly. */
export interface SlowTransfer {
  /** The memory that `drop` frees. */
  readonly bytes: number
  /** The time that it still needs at its rate so far, in ms. */
  readonly needs: number
  drop(): void
}

/**
 * A call is charged to its peer in full from its first piece on, but to the shared budget only as it arrives. When that
 * budget is full, slow transfers keep at most half of it. So no set of slow peers can lock out the others.
 */
export class CallBudget {
  /** The bytes of admitted calls that have not arrived yet. */
  unarrived = 0
  readonly #small = new Shares()
  /** The calls and replies of more than one frame. They never take the room of their peer's small calls. */
  readonly #large = new Shares()
  readonly #slowTransfers: () => SlowTransfer[]

  constructor(slowTransfers: () => SlowTransfer[]) {
    this.#slowTransfers = slowTransfers
  }

  get #total(): number {
    return this.#small.total + this.#large.total - this.unarrived
  }

  #of(peer: string): number {
    return this.#small.of(peer) + this.#large.of(peer)
  }

  /** Charges the size of one call or reply. A negative size gives it back. */
  add(peer: string, size: number): void {
    const shares = Math.abs(size) > FRAME_BYTES ? this.#large : this.#small
    shares.add(peer, size)
  }

  /** Counts a call until `close`. Throws `ERR_PROTOCOL` if the peer keeps calling without reading the refusals. */
  open(peer: string): void {
    if (this.#small.of(peer) > (this.#small.total > 2 * TOTAL_BYTES ? UNREAD_BYTES : 2 * PEER_BYTES))
      throw new MeshError('ERR_PROTOCOL', 'Too many replies are unread.')
    this.#small.add(peer, CALL_BYTES)
  }

  close(peer: string): void {
    this.#small.add(peer, -CALL_BYTES)
  }

  admitsCall(peer: string, size: number): boolean {
    // A refused call has still crossed the link, so calls get more room than replies.
    if (size > FRAME_BYTES) return this.#of(peer) < 2 * PEER_BYTES
    const own = this.#small.of(peer)
    // A small call of an idle peer always fits, so that large ones cannot starve the workers' reports.
    return own < PEER_BYTES && (own + size <= FRAME_BYTES + CALL_BYTES || this.makeRoom())
  }

  admitsReply(peer: string, size: number): boolean {
    return size <= FRAME_BYTES || (!this.isCrowded(peer) && this.makeRoom())
  }

  /** Whether the peer's own calls and replies leave no room for another large reply. */
  isCrowded(peer: string): boolean {
    return this.#of(peer) > PEER_BYTES
  }

  /** Returns whether the shared budget has room. The transfers that are closest to their end are dropped last. */
  makeRoom(): boolean {
    if (this.#total < TOTAL_BYTES) return true
    const slow = this.#slowTransfers().sort((a, b) => a.needs - b.needs)
    let held = slow.reduce((sum, { bytes }) => sum + bytes, 0)
    while (this.#total >= TOTAL_BYTES && held > TOTAL_BYTES / 2 && slow.length > 1) {
      const { bytes, drop } = slow.pop()!
      held -= bytes
      drop()
    }
    return this.#total < TOTAL_BYTES
  }

  /** Whether a call of which `arrived` bytes are held may take another piece. One call may exceed the whole budget. */
  admitsPiece(arrived: number): boolean {
    return this.#total - arrived < TOTAL_BYTES || this.makeRoom()
  }
}
