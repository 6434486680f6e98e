/** The point-to-point protocol's state for one link, as both sender and receiver. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { RunState } from '../../../protocols/jobs/messages.ts'
import { encodeNumber } from '../../../protocols/point-to-point/codec.ts'
import { Kind } from '../../../protocols/point-to-point/constants.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Transmission } from '../transmission.ts'
import { AckBatch } from './ack-batch.ts'
import { SentWindow } from './sent-window.ts'
import { UnconfirmedCount } from './unconfirmed-count.ts'

/** The default interval between `hold` frames, in ms. */
export const HOLD_INTERVAL_MS = 1_000

/** Handler starts of first attempts that are reported per `hold` interval. Each report costs a write. */
export const START_REPORTS = 32

const MAX_OVERDUE = 256

/** Callbacks and state of a transmission that awaits acknowledgement. */
export interface Tracked {
  /** The attempt fails after this many ms without an acknowledgement or `hold` frame. */
  readonly timeout: number
  /** Set once it is queued on a link. */
  transmission?: Transmission | undefined
  acknowledged(): void
  /** The acknowledgement has arrived after the attempt timed out. */
  acknowledgedLate?(): void
  /** The receiver reported a duplicate. Only for messages with a sequence number. */
  recognised(): void
  failed(error: unknown, delay: number | undefined): void
  /** The receiver's handler has started or stopped. A handler on this node waits for the returned promise. */
  progress?(running: boolean): Promise<unknown> | undefined
  readonly running?: boolean
  readonly suspect?: boolean
  readonly cancelled?: boolean
  /** Once sent, it cannot go to another worker. It waits for its link to open or fail, so that its fate is known. */
  readonly exclusive?: boolean
  /** Whether the attempt should end instead of waiting for its link to resume. `isUnsent` rules out that it has run. */
  shouldMove?(isUnsent: boolean): boolean
  /** Replaces `failed` if no answer came. The receiver was `silent` unless the link closed while it was in use. */
  lost?(error: unknown, run: RunState, silent: boolean): void
}

export interface Sent extends Transmission {
  entry: Tracked
  /** When it was queued, in monotonic ms. */
  at: number
}

export class LinkState {
  readonly sent = new SentWindow<Sent>()
  /** The latest messages that timed out, by number. */
  overdue: BoundedMap<number, Tracked> | undefined
  /** Everything up to `heldUpTo` was in the receiver's queue at `heldAt`. */
  heldUpTo = -1
  heldAt = 0
  /** The number of the next tracked message to arrive. */
  received = 0
  /** The interval between `hold` frames in ms, set by the shortest timeout since the link was last idle. */
  holdIntervalMs = HOLD_INTERVAL_MS
  readonly acks: AckBatch
  readonly #link: StreamLink
  readonly #flushes: FlushScheduler
  #repeats: AckBatch | undefined
  /** Received tracked messages that are not settled. */
  open = 0
  startReports = START_REPORTS
  /** The number of the next message, if the sender has marked it as a suspect. */
  suspect = -1
  /** Numbers of received messages that their sender has cancelled. */
  cancelled: Set<number> | undefined
  /** Numbers of the messages whose attempts their sender has ended. */
  withdrawn: Set<number> | undefined
  /** The highest number in those two sets. Its message may still be on its way. */
  lastRevoked = -1
  /** The messages that have arrived since the link resumed, while their withdrawals may still follow. */
  deferred: (() => void)[] | undefined
  /** The first number that was queued during the current suspension. */
  unsentFrom = Number.POSITIVE_INFINITY
  readonly unconfirmed = new UnconfirmedCount()

  constructor(link: StreamLink, flushes: FlushScheduler) {
    this.#link = link
    this.#flushes = flushes
    this.acks = new AckBatch(link, flushes)
  }

  /** Fails a message that has had no answer. `busy` says that another message of the link was running. */
  lose(sequence: number, error: MeshError, silent: boolean, busy: boolean): void {
    const entry = this.sent.settle(sequence)?.entry
    if (entry === undefined) return
    if (!this.#link.closed) (this.overdue ??= new BoundedMap(MAX_OVERDUE)).set(sequence, entry)
    if (this.canRevoke) this.#link.send(Kind.withdraw, encodeNumber(sequence), false)
    if (entry.lost === undefined) entry.failed(error, undefined)
    else entry.lost(error, this.#runOf(sequence, busy), silent)
  }

  /** Whether the link may carry `withdraw`, and a `cancel` that overtakes its message. Only a resumable link does. */
  get canRevoke(): boolean {
    return this.#link.resumable !== undefined || this.#link.isInterrupted
  }

  /** Whether the message has not left this node, and cannot start once it is lost. */
  isUnsent(sequence: number): boolean {
    const { attached, closed } = this.#link
    return attached ? sequence >= this.unsentFrom : closed || this.canRevoke
  }

  /** Removes and returns the overdue messages in an inclusive range. */
  takeOverdue(first: number, last: number): Tracked[] {
    const taken = [...(this.overdue ?? [])].filter(([sequence]) => sequence >= first && sequence <= last)
    for (const [sequence] of taken) this.overdue!.delete(sequence)
    if (this.overdue?.size === 0) this.overdue = undefined
    return taken.map(([, entry]) => entry)
  }

  /** What is known about a message whose start was not reported. */
  #runOf(sequence: number, busy: boolean): RunState {
    if (this.isUnsent(sequence)) return 'unsent'
    return this.#link.greeted && (busy || sequence <= this.heldUpTo) ? 'queued' : 'sent'
  }

  /** Acknowledgements of duplicates. Allocated lazily because they are rare. */
  get repeats(): AckBatch {
    this.#repeats ??= new AckBatch(this.#link, this.#flushes, Kind.again)
    return this.#repeats
  }
}
