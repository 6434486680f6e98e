import { supportsJobs } from '../../protocols/jobs/reservation.ts'
import { Kind } from '../../protocols/point-to-point/constants.ts'
import type { FlushScheduler } from '../links/flush-scheduler.ts'
import type { StreamLink } from '../links/link.ts'
import { AckBatch } from './ack-batch.ts'
import { SentWindow } from './sent-window.ts'

/** ms between signs of life for what is queued here, where no sender wants them sooner. */
export const HOLD = 1_000

/** Handler starts of first attempts that are reported per `hold` interval. Each report costs a write. */
export const START_REPORTS = 32

/** What becomes of a tracked transmission. */
export interface Tracked {
  /** ms without a sign of life after which the attempt has failed. */
  readonly timeout: number
  acknowledged(): void
  /** Acknowledged, and handled before: this was a second copy. Only of what was sent with a place. */
  recognised(): void
  failed(error: unknown, delay: number | undefined): void
  /** The receiver's handler has started or stopped. A handler on this node waits for the returned promise. */
  progress?(running: boolean): Promise<unknown> | undefined
  readonly running?: boolean
  readonly suspect?: boolean
  readonly cancelled?: boolean
  /** Set before `failed` if the receiver was lost while the message only waited in its queue. */
  unstarted?: boolean
}

export interface Sent {
  entry: Tracked
  at: number
}

/** What this protocol keeps for each of its links, in both roles. */
export class LinkState {
  readonly sent = new SentWindow<Sent>()
  /** Everything up to `heldUpTo` was in the receiver's queue at `heldAt`. */
  heldUpTo = -1
  heldAt = 0
  /** The number of the next tracked message to come. */
  received = 0
  /** ms between signs of life, as its most impatient sender since it last held nothing needs them. */
  rhythm = HOLD
  readonly acks: AckBatch
  readonly #link: StreamLink
  readonly #turn: FlushScheduler
  #repeats: AckBatch | undefined
  /** Tracked messages that came and were not settled yet. */
  open = 0
  startReports = START_REPORTS
  /** The number of the next message, if the sender has marked it as a suspect. */
  suspect = -1
  /** Numbers of received messages that their sender has cancelled. */
  cancelled: Set<number> | undefined

  constructor(link: StreamLink, turn: FlushScheduler) {
    this.#link = link
    this.#turn = turn
    this.acks = new AckBatch(link, turn)
  }

  /** The receiver is lost. Marks the messages that are known to have only waited there. */
  markUnstarted(): void {
    if (!supportsJobs(this.#link.remote)) return
    const open = [...this.sent]
    const wasBusy = open.some(([, { entry }]) => entry.running)
    for (const [sequence, { entry }] of open) entry.unstarted = !entry.running && (wasBusy || sequence <= this.heldUpTo)
  }

  /** The acknowledgements of what was handled before: most streams never have one. */
  get repeats(): AckBatch {
    this.#repeats ??= new AckBatch(this.#link, this.#turn, Kind.again)
    return this.#repeats
  }
}
