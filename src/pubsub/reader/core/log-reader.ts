/** One subscription's position in one publisher's log. */

import type { CursorNotice, LogHeader, LogHistory } from '../../../../protocols/publish-subscribe/messages.ts'
import { extendHistory } from '../../log/core/log-history.ts'
import { type Finished, FinishedEntries } from '../../subscription/core/finished-entries.ts'
import { LogCursor } from './log-cursor.ts'

/**
 * What a subscription stands to lose if the publisher's log is replaced:
 *
 * - `unmatched`: no entry has matched its pattern;
 * - `matched`: entries have matched, and more may follow;
 * - `complete`: this node witnessed the publisher's end, and had read all of its log that it knew of;
 * - `unreported`: the log was replaced, and the application has not been told yet.
 */
export type LogStake = 'unmatched' | 'matched' | 'complete' | 'unreported'

/** What a reader needs in order to resume. `epoch` is the log ID, named as in `LogOffset`. */
export interface LogCheckpoint {
  readonly epoch: number
  readonly sequence: number
  /** The log's latest runs. The publisher checks them to detect that its log was restored from a copy. */
  readonly history?: LogHistory | undefined
  readonly stake?: LogStake | undefined
  /** The entries up to this one exist and may match. If the publisher is gone, a successor reports them as lost. */
  readonly head?: number | undefined
  readonly finished?: Finished | undefined
}

/** Invariant: every matching entry up to `received` has been queued, or reported as a gap. */
export class LogReader {
  readonly publisher: string
  /** Undefined until the reader is placed in a log. */
  logId: number | undefined
  /** The publisher's process that has confirmed the position. */
  session: number | undefined
  received = 0
  history: LogHistory = []
  /** The newest entry that may match, and how many the publisher has yet to send. */
  head = 0
  backlog = 0
  /** The application has been told that the entries up to this one are lost. */
  reportedTo = 0
  stake: LogStake = 'unmatched'
  /** How often the log was replaced or rolled back. */
  resets = 0
  /** Whether the log outlasts its publisher's process. Unknown logs count as stored. */
  isStored = true
  /** The publisher is stopping or has ended. */
  isEnding = false
  /** The position that the publisher may be told. */
  savedPosition = 0
  /** Undefined unless the subscription keeps positions. */
  #cursor: LogCursor | undefined
  #finished: FinishedEntries | undefined

  constructor(publisher: string, keepsPosition: boolean, at?: LogCheckpoint) {
    this.publisher = publisher
    if (keepsPosition) {
      this.#cursor = new LogCursor(at?.sequence ?? 0)
      this.#finished = new FinishedEntries(at?.finished)
    }
    if (at === undefined) return
    this.logId = at.epoch
    this.received = this.savedPosition = at.sequence
    this.history = at.history ?? []
    this.head = at.head ?? 0
    this.stake = at.stake ?? (at.sequence > 0 ? 'matched' : 'unmatched')
  }

  get isBehind(): boolean {
    return this.head > this.received
  }

  /** The number of entries that are known to exist and have not been received. */
  get unfetched(): number {
    return this.isBehind ? Math.min(this.head - this.received, this.backlog || Number.POSITIVE_INFINITY) : 0
  }

  /** Every entry up to this one is finished. */
  get position(): number {
    return this.#cursor?.position ?? this.received
  }

  get unfinished(): number {
    return this.#cursor?.length ?? 0
  }

  get checkpoint(): LogCheckpoint | undefined {
    const { logId: epoch, position: sequence, history } = this
    if (epoch === undefined) return undefined
    const known = Math.max(this.received, this.head > this.reportedTo ? this.head : 0)
    const isOwed = this.stake !== 'unmatched' && known > sequence
    // The entries in this process's queue are lost to its successor.
    const stake = isOwed && this.stake === 'complete' ? 'matched' : this.stake
    // Without a run, a restored log could have other entries under the same numbers.
    const finished = history.at(-1)?.run ? this.#finished?.beyond(this.#cursor!) : undefined
    return { epoch, sequence, history, stake, head: isOwed ? known : 0, finished }
  }

  /** Places the reader after `position`. Returns whether its earlier log is gone, wholly or in part. */
  place(header: LogHeader, position: number, kind: CursorNotice['kind']): boolean {
    const isOtherLog = this.logId !== header.log
    const isReset = this.logId !== undefined && (isOtherLog || kind === 'diverged')
    if (isOtherLog) this.#cursor &&= new LogCursor(position)
    else this.#cursor?.truncate(position)
    if (isReset) {
      this.resets++
      this.history = []
      this.#finished &&= new FinishedEntries()
      this.reportedTo = 0
      this.savedPosition = isOtherLog ? 0 : Math.min(this.savedPosition, position)
    }
    if (isReset || (this.session ?? header.session) !== header.session) this.head = this.backlog = 0
    this.logId = header.log
    this.session = header.session
    this.received = position
    this.note(header)
    return isReset
  }

  note({ history, isStored, isEnding }: LogHeader): void {
    this.history = extendHistory(this.history, history)
    this.isStored = isStored
    this.isEnding = isEnding
  }

  /**
   * Records an entry or a gap. Returns false if a previous holder of the position has finished it.
   * A reader without a position may record the last of `count` entries.
   */
  receive(sequence: number, run: number | undefined, count = 1): boolean {
    this.received = sequence
    this.backlog = Math.max(0, this.backlog - count)
    if (this.#cursor === undefined) return true
    this.#cursor.delivered(sequence, run)
    return !this.#finished!.has(sequence)
  }

  /** `run` tells the entry from an earlier one with the same number, before its log was restored. */
  settle(logId: number, sequence: number, run: number | undefined): void {
    if (logId !== this.logId) return
    this.#cursor?.settled(sequence, run)
    this.#finished?.settled(sequence)
  }
}
