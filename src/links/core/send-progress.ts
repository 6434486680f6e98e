import { PROGRESS_BYTES, PROGRESS_INTERVAL_MS } from '../../../protocols/framing/constants.ts'
import { creditedUntil } from '../../base/core/flow/least-rate.ts'

/** The bytes that a link had queued at one moment. Positions count bytes from the start of the stream. */
export interface Transfer {
  readonly end: number
  /** The link's `movedAt` when the peer confirmed the end. Undefined until then. */
  arrivedAt: number | undefined
  /** The received position up to which an overdue answer may still come. */
  answerBy: number | undefined
  /** Set once its answer is overdue beside a transfer on another link. */
  probe: Probe | undefined
}

/** An echo that follows the link's bytes up to `end`. Times are monotonic ms. */
export interface Probe {
  readonly end: number
  readonly sentAt: number
  answeredAt: number | undefined
}

/** How far a link has come with sending. */
export interface SendPosition {
  /** Bytes given to the channel. */
  readonly written: number
  /** Bytes that wait in the link. */
  readonly queued: number
}

/**
 * Follows the peer's reports of what it has received. Only a backlog counts as progress, so traffic that the link
 * carries promptly prolongs no wait. Positions are exact to within `PROGRESS_BYTES`, because less is not reported.
 */
export class SendProgress {
  delivered = 0
  /** Whether the network needs more than a round trip and a report interval for the undelivered bytes. */
  backlogged = false
  /** When a backlog last advanced, in monotonic ms. */
  movedAt = Number.NEGATIVE_INFINITY
  /** The unconfirmed transfers, oldest first. */
  readonly #open: Transfer[] = []

  has(position: number): boolean {
    return position - this.delivered < PROGRESS_BYTES
  }

  follow(end: number): Transfer {
    const transfer: Transfer = { end, arrivedAt: undefined, answerBy: undefined, probe: undefined }
    if (this.has(end)) transfer.arrivedAt = this.movedAt
    else this.#open.push(transfer)
    return transfer
  }

  /** Returns the bytes that the report newly confirms. Times are in ms. */
  reported(received: number, { written, queued }: SendPosition, now: number, roundTrip: number): number {
    const advance = Math.min(received, written) - this.delivered
    if (advance <= 0) return 0
    this.delivered += advance
    const drainTime = ((written + queued - this.delivered) / advance) * PROGRESS_INTERVAL_MS
    // Once everything written has arrived, queued frames wait for the receiver's credit and not for the network.
    const backlogged = !this.has(written) && drainTime > roundTrip + PROGRESS_INTERVAL_MS
    if (this.backlogged) this.movedAt = creditedUntil(this.movedAt, advance, now)
    else if (backlogged) this.movedAt = now
    this.backlogged = backlogged
    const arrived = this.#open.findLastIndex(({ end }) => this.has(end)) + 1
    for (const transfer of this.#open.splice(0, arrived)) transfer.arrivedAt = this.movedAt
    return advance
  }
}
