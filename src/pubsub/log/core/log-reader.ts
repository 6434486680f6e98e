/** Subscriber-side state for fetching one publisher's log, with credit-based flow control. */

import type {
  Entries,
  Fetch,
  LogEntry,
  LogHistory,
  StartPosition
} from '../../../../protocols/publish-subscribe/messages.ts'
import type { FetchCapacity } from '../../core/fetch-capacity.ts'
import { type Finished, FinishedEntries } from '../../subscription/core/finished-entries.ts'
import { LogCursor } from './log-cursor.ts'
import { extendHistory, runOf } from './log-history.ts'

/** A position in a publisher's log. `epoch` is the log ID, named as on the wire and in `LogOffset`. */
export interface LogPosition {
  readonly epoch: number
  readonly sequence: number
}

/** Entries above `after`, up to `to`. */
interface LogRange {
  readonly after: number
  readonly to: number
}

/**
 * What a subscription stands to lose if the publisher's log is replaced:
 *
 * - `unmatched`: no entry has matched its pattern;
 * - `matched`: entries have matched, and more may follow;
 * - `complete`: this node witnessed the publisher's end, and had read all of its log that it knew of;
 * - `unreported`: the log was replaced, and no loop has been given the error yet.
 */
export type LogStake = 'unmatched' | 'matched' | 'complete' | 'unreported'

/** What a reader needs in order to resume. */
export interface LogCheckpoint extends LogPosition {
  /** The log's latest runs. The publisher checks them to detect that its log was restored from a copy. */
  readonly history?: LogHistory | undefined
  /** Entries that were skipped while the publisher was gone. */
  readonly hole?: LogRange | undefined
  readonly stake?: LogStake | undefined
  /** The entries up to this one exist and may match. If the publisher is gone, a successor reports them as lost. */
  readonly head?: number | undefined
  readonly finished?: Finished | undefined
}

/** The result of processing an `entries` frame. */
export interface FetchResult {
  /** The frame covers the sequence numbers above this one. */
  after: number
  entries: readonly LogEntry[]
  /** The number of unavailable entries directly before these. Some may not have matched the pattern. */
  missing: number
  /** The log was replaced or rolled back, so its unread entries are lost. */
  restarted: boolean
}

/**
 * The fraction of capacity that must be free before more credit is granted. A grant per message would double the
 * traffic.
 */
const CREDIT_THRESHOLD = 1 / 4

/**
 * Builds fetch requests and interprets their responses. Each reopening starts a new generation, which the wire calls `turn`.
 *
 * Invariants: received entries are contiguous except for gaps that `take` reports. Unsettled entries exceed the granted
 * credit by at most one message.
 */
export class LogReader {
  readonly id: number
  readonly publisher: string
  readonly #pattern: string
  #begin: { beginning: StartPosition; value: number }
  #generation = 0
  history: LogHistory
  #hole: LogRange | undefined
  /** Entries after a hole that were already processed, and are left out while the hole is filled. */
  #processed: LogRange | undefined
  /** The newest sequence number known to exist. */
  head = 0
  /** The application has been told that the unfetched entries up to this one are lost. */
  reportedTo = 0
  stake: LogStake
  /** How often the log was replaced or rolled back. */
  resets = 0
  /** The end of the received range. Undefined before the first response. */
  #received: LogPosition | undefined
  #cursor = new LogCursor(0)
  #finished: FinishedEntries
  /** Total received since the last `open`. */
  #taken: FetchCapacity = { messages: 0, bytes: 0 }
  /** Received but not yet settled. */
  #held: FetchCapacity = { messages: 0, bytes: 0 }
  /** Total credit granted since the last `open`. */
  #granted: FetchCapacity = { messages: 0, bytes: 0 }

  /** `at` is the checkpoint to resume from. */
  constructor(
    id: number,
    publisher: string,
    pattern: string,
    begin: { beginning: StartPosition; value: number },
    at: LogCheckpoint | undefined
  ) {
    this.id = id
    this.publisher = publisher
    this.#pattern = pattern
    this.#begin = begin
    if (at !== undefined) this.#restart({ epoch: at.epoch, sequence: at.sequence })
    this.history = at?.history ?? []
    this.#hole = at?.hole
    this.head = at?.head ?? 0
    this.#finished = new FinishedEntries(at?.finished)
    this.stake = at?.stake ?? (at !== undefined && at.sequence > 0 ? 'matched' : 'unmatched')
  }

  /** A reader that has had no answer to "now" starts at its creation, because its publisher may return much later. */
  fixStart(): void {
    if (this.#begin.beginning === 'now') this.#begin = { beginning: 'time', value: 0 }
  }

  get startsByTime(): boolean {
    return this.#begin.beginning === 'time'
  }

  get received(): LogPosition | undefined {
    return this.#received
  }

  /** Every entry up to this position is settled. */
  get position(): LogPosition | undefined {
    return this.#received && { epoch: this.#received.epoch, sequence: this.#cursor.position }
  }

  get checkpoint(): LogCheckpoint | undefined {
    const { position, history } = this
    if (position === undefined) return undefined
    const known = Math.max(this.#received!.sequence, this.head > this.reportedTo ? this.head : 0)
    const isOwed = this.stake !== 'unmatched' && known > position.sequence
    // The entries in this process's queue are lost to its successor.
    const stake = isOwed && this.stake === 'complete' ? 'matched' : this.stake
    // Without a run, a restored log could have other entries under the same numbers.
    const finished = history.at(-1)?.run ? this.#finished.beyond(this.#cursor) : undefined
    return { ...position, history, hole: this.#hole, stake, head: isOwed ? known : 0, finished }
  }

  /** Whether the unsettled entries have used up the credit, so that the source sends no more. */
  get lacksCredit(): boolean {
    const { messages, bytes } = this.#granted
    return this.#held.messages > 0 && (this.#taken.messages >= messages || this.#taken.bytes >= bytes)
  }

  /** The number of entries known to exist and not yet received. */
  get unfetched(): number {
    return Math.max(0, this.head - (this.#received?.sequence ?? this.head))
  }

  /** Passes over entries that no peer holds, and remembers them for `rewind`. */
  skip(to: number): FetchResult {
    const { epoch, sequence: after } = this.#received!
    this.#hole = { after: Math.min(after, this.#hole?.after ?? after), to }
    this.#cursor.delivered(to)
    this.#received = { epoch, sequence: to }
    return { after: to, entries: [], missing: to - after, restarted: false }
  }

  /** Goes back to the skipped entries, because the publisher has returned. */
  rewind(): void {
    if (this.#hole === undefined) return
    const { epoch, sequence } = this.position!
    this.#processed = { after: this.#hole.to, to: sequence }
    this.#restart({ epoch, sequence: Math.min(sequence, this.#hole.after) })
    this.#hole = undefined
    this.#finished = new FinishedEntries()
  }

  wasProcessed(sequence: number): boolean {
    if (this.#finished.has(sequence)) return true
    return this.#processed !== undefined && sequence > this.#processed.after && sequence <= this.#processed.to
  }

  #restart(at: LogPosition): void {
    this.#received = at
    this.#cursor = new LogCursor(at.sequence)
  }

  /** Opens or reopens the reader. Responses still in flight will be ignored. */
  open(capacity: FetchCapacity): Fetch {
    this.#generation++
    this.#taken = { messages: 0, bytes: 0 }
    this.#granted = { messages: 0, bytes: 0 }
    this.#granted = this.#grant(capacity)
    return this.#fetch(this.#received === undefined ? this.#begin.beginning : 'position')
  }

  /** Reports progress and grants more credit. A source that does not know the reader says so. */
  renew(capacity: FetchCapacity): Fetch {
    this.#granted = this.#grant(capacity)
    return this.#fetch('more')
  }

  /** Whether enough capacity is free to justify `renew`. */
  due(capacity: FetchCapacity): boolean {
    const { messages, bytes } = this.#grant(capacity)
    return (
      messages - this.#granted.messages >= capacity.messages * CREDIT_THRESHOLD ||
      bytes - this.#granted.bytes >= capacity.bytes * CREDIT_THRESHOLD
    )
  }

  /** Asks which range a peer holds. The generation is at least 1, because 0 means close. */
  digest(): Fetch {
    return { ...this.#fetch('digest'), turn: Math.max(1, this.#generation) }
  }

  /** Builds the request that closes the remote reader. */
  leave(): Fetch {
    return { ...this.#fetch('digest'), turn: 0 }
  }

  #grant({ messages, bytes }: FetchCapacity): FetchCapacity {
    const most = (capacity: number, taken: number, held: number, granted: number) =>
      Math.max(granted, taken + Math.max(0, capacity - held))
    return {
      messages: most(messages, this.#taken.messages, this.#held.messages, this.#granted.messages),
      bytes: most(bytes, this.#taken.bytes, this.#held.bytes, this.#granted.bytes)
    }
  }

  #fetch(beginning: StartPosition): Fetch {
    const { epoch, sequence } = this.#received ?? { epoch: 0, sequence: this.#begin.value }
    const { id: reader, publisher } = this
    return {
      reader,
      publisher,
      turn: this.#generation,
      pattern: this.#pattern,
      beginning,
      epoch,
      value: sequence,
      ...this.#granted,
      history: undefined,
      creation: undefined
    }
  }

  /** Returns undefined for a frame from an earlier generation. */
  take(frame: Entries): FetchResult | undefined {
    const { turn, epoch, after, to, entries } = frame
    if (turn !== this.#generation) return undefined
    const before = this.#received
    const asked = this.#begin.beginning === 'sequence' ? this.#begin.value - 1 : after
    let restarted = frame.diverged
    let missing = 0
    if (before === undefined) {
      missing = Math.max(0, after - asked)
      this.#restart({ epoch, sequence: after - missing })
    } else if (before.epoch !== epoch) {
      restarted = true
      missing = after
      this.#restart({ epoch, sequence: 0 })
    } else if (after < before.sequence) {
      restarted = true
      this.#cursor.truncate(after)
    } else missing = after - before.sequence
    this.#noteHead(frame, restarted)
    // A gap holds the cursor back, like a message, until the application has seen it.
    if (missing > 0) this.#cursor.delivered(after)
    for (const { sequence, bytes } of entries) {
      this.#cursor.delivered(sequence, runOf(this.history, sequence))
      this.#held.messages++
      this.#held.bytes += bytes.length
      this.#taken.messages++
      this.#taken.bytes += bytes.length
    }
    this.#cursor.passed(to)
    this.#received = { epoch, sequence: to }
    return { after, entries, missing, restarted }
  }

  #noteHead({ last, history }: Entries, restarted: boolean): void {
    if (restarted) {
      this.resets++
      this.history = []
      this.#processed = undefined
      this.#finished = new FinishedEntries()
      this.reportedTo = 0
    }
    this.head = restarted ? last : Math.max(this.head, last)
    // A replica without a history is assumed to continue the latest run. A wrong guess causes only duplicates.
    const marks = history ?? this.history.slice(-1).map(({ run }) => ({ run, sequence: last }))
    this.history = extendHistory(this.history, marks)
  }

  /** Settles a message or a gap notice. A gap notice uses no capacity. */
  settle(logId: number, sequence: number, capacity: FetchCapacity, run?: number): void {
    this.#held.messages -= capacity.messages
    this.#held.bytes -= capacity.bytes
    if (logId !== this.#received?.epoch) return
    this.#cursor.settled(sequence, run)
    this.#finished.settled(sequence)
  }
}
