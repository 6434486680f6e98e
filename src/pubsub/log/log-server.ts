/** Serves fetch requests from this node's publication log and its replicas of other logs. */

import { MAX_HISTORY_RUNS } from '../../../protocols/publish-subscribe/constants.ts'
import { EntriesWriter } from '../../../protocols/publish-subscribe/log-codec.ts'
import type { Creation, Fetch, LogEntry, LogHistory } from '../../../protocols/publish-subscribe/messages.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import { commonPrefix, headOf } from './core/log-history.ts'
import { followsCut, type LogCut } from './core/log-timeline.ts'
import { type CreationClocks, locateCreation } from './locate-creation.ts'
import type { LogScan, ReadableLog } from './types.ts'
import { UnloggedEntries } from './unlogged-entries.ts'

export interface LogServerComponents extends CreationClocks {
  own: ReadableLog
  /** Returns a local replica that is complete for the pattern. */
  replica(publisher: string, pattern: string, logId: number): ReadableLog | undefined
  /** Whether the peer may receive matching entries. The log's length is never restricted. */
  reads(peer: string, pattern: string): boolean
  /** Sends an `entries` frame. Returns false if the link is full. `pump` is called when it drains. */
  send(peer: string, body: Uint8Array): boolean
  unreadable(peer: string, error: unknown): void
  /** Tells a reader of matching publications that are not in the log. `messages` is 0 if their number is unknown. */
  missed(peer: string, reader: number, reason: 'unlogged' | 'retention', messages: number): void
  /** Whether a subscription created at that wall-clock time may have read this log and let its cursor expire. */
  mayBeForgotten(created: number): boolean
  /** Maximum readers per peer. */
  readers: number
  /** Called with true when a reader opens, and with false when the last one closes. */
  read(anyReader: boolean): void
}

/** Server-side state of one reader. */
interface Reader {
  readonly peer: string
  readonly fetch: Fetch
  readonly log: ReadableLog
  /** The next frame tells it that the log was restored. */
  diverged: boolean
  /** How many runs the next frame lists. After the first frame, only the newest run changes. */
  runs: number
  /** Earlier entries are left out. */
  cut: LogCut
  scan: LogScan
  /** The last sequence number scanned. */
  at: number
  /** The last sequence number covered by an encoded frame. */
  sentThrough: number
  /** The last sequence number passed to the link. */
  written: number
  /** The position that the reader last reported. */
  received: number
  /** Set while a reader that starts now waits for these earlier entries to be written. */
  startsAfter: number | undefined
  /** The end of the log that the latest frame stated. */
  stated: number
  /** The reader starts by time, and its first frame has yet to fix its position. */
  startsByTime: boolean
  granted: { messages: number; bytes: number }
  sent: { messages: number; bytes: number }
  /** A response is due even if no entry matches. */
  owed: boolean
  /** A disk read is in progress. */
  busy: boolean
  gone: boolean
  /** Entries read but not yet sent. */
  ahead: { to: number; entries: readonly LogEntry[] } | undefined
  /** A frame waiting for the link. */
  frame: { body: Uint8Array; to: number } | undefined
}

/** A `publish()` that waits until these readers have been sent its message. */
interface Watch {
  readonly sequence: number
  readonly left: Set<Reader>
  readonly reached: (peer: string) => void
}

/** About the size of one link write. */
const FRAME_BYTES = 65_536
/** After this many non-matching entries, an empty frame advances the reader's cursor. */
const MAX_SKIPPED_ENTRIES = 1_024
/** The response for an unknown reader, which makes the subscriber reopen it. */
const UNKNOWN = { turn: 0, epoch: 0, first: 1, last: 0, to: 0, diverged: false }

/** Each reader advances on its own credit and never slows the publisher. */
export class LogServer {
  readonly #c: LogServerComponents
  readonly #readers = new Map<string, Map<number, Reader>>()
  readonly #unlogged = new UnloggedEntries()
  readonly #watches = new Set<Watch>()

  constructor(components: LogServerComponents) {
    this.#c = components
  }

  fetch(peer: string, fetch: Fetch): void {
    const known = this.#readers.get(peer)?.get(fetch.reader)
    if (fetch.turn === 0) this.#drop(known)
    else if (fetch.beginning !== 'more') this.#open(peer, fetch, known)
    else if (known?.fetch.turn === fetch.turn) this.#renew(known, fetch)
    else this.#c.send(peer, new EntriesWriter(0).finish({ ...UNKNOWN, reader: fetch.reader }))
  }

  #renew(reader: Reader, { messages, bytes, value }: Fetch): void {
    reader.granted.messages = Math.max(reader.granted.messages, messages)
    reader.granted.bytes = Math.max(reader.granted.bytes, bytes)
    reader.received = value
    // Nothing is in flight, so respond to confirm that the reader is still open.
    if (value >= reader.sentThrough) reader.owed = true
    this.#serve(reader)
  }

  #open(peer: string, fetch: Fetch, known: Reader | undefined): void {
    const { history: seen = [], creation } = fetch
    const byTime = fetch.beginning === 'time'
    const log = fetch.publisher === '' ? this.#c.own : this.#c.replica(fetch.publisher, fetch.pattern, fetch.epoch)
    const digest = fetch.beginning === 'digest'
    if (!digest) this.#drop(known)
    if (log === undefined) return
    const end = fetch.beginning === 'now' ? log.end() : undefined
    const agreed = agreedPrefix(fetch, log, seen)
    const isOwn = log === this.#c.own
    // A replica of another history is of no use to the reader.
    if (!isOwn && agreed !== undefined && agreed < Math.min(headOf(seen), log.last)) return
    const diverged = isOwn && agreed !== undefined && agreed < headOf(seen)
    const at = typeof end === 'number' ? end : beginningOf(fetch, log, diverged ? agreed : undefined)
    const { messages, bytes } = fetch
    const reader: Reader = {
      diverged,
      runs: MAX_HISTORY_RUNS,
      peer,
      fetch,
      log,
      at,
      sentThrough: diverged ? at : coveredFrom(fetch, log, at),
      stated: 0,
      startsAfter: end instanceof Promise ? log.newest : undefined,
      startsByTime: byTime && !this.#c.mayBeForgotten(creation ? this.#c.clock.now() - creation.age : fetch.value),
      cut: { after: 0, time: byTime ? fetch.value : 0, timedThrough: Number.POSITIVE_INFINITY },
      written: at,
      received: at,
      scan: log.scan(at, fetch.pattern),
      granted: { messages, bytes },
      sent: { messages: 0, bytes: 0 },
      owed: true,
      busy: false,
      gone: false,
      ahead: undefined,
      frame: undefined
    }
    if (digest) {
      this.#c.send(peer, this.#finish(reader, new EntriesWriter(at), at))
      return
    }
    const readers = this.#readers.get(peer) ?? new Map<number, Reader>()
    if (readers.size >= this.#c.readers) return
    this.#readers.set(peer, readers.set(fetch.reader, reader))
    this.#c.read(true)
    if (isOwn && fetch.beginning === 'position') this.#reportUnlogged([reader], at)
    if (end instanceof Promise) this.#await(reader, end)
    else if (creation !== undefined) void this.#locate(reader, creation)
    else this.#serve(reader)
  }

  /** Reports a failed write to the readers that are open now, and to those that resume before it. */
  unlogged(topics: Map<string, number>): void {
    this.#unlogged.add(this.#c.own.last, topics)
    this.#reportUnlogged(this.#ownReaders(), this.#c.own.last)
  }

  #reportUnlogged(readers: readonly Reader[], position: number): void {
    for (const same of Map.groupBy(readers, ({ peer, fetch }) => `${peer} ${fetch.pattern}`).values()) {
      const { peer, fetch } = same[0]!
      const messages = this.#unlogged.take(peer, fetch.pattern, position)
      if (messages === 0 || !this.#c.reads(peer, fetch.pattern)) continue
      const affected = same.filter(({ startsAfter }) => startsAfter === undefined || startsAfter < this.#c.own.newest!)
      for (const reader of affected) this.#c.missed(peer, reader.fetch.reader, 'unlogged', messages)
    }
  }

  /** Serves the reader once its starting point is known. */
  #await(reader: Reader, end: Promise<number>): void {
    reader.busy = true
    void end.then((at) => {
      reader.startsAfter = undefined
      reader.busy = false
      if (reader.gone) return
      startAfter(reader, at)
      this.#serve(reader)
    })
  }

  /** Serves the reader once its subscription's creation is found in the log. A dropped reader is reopened by its peer. */
  async #locate(reader: Reader, creation: Creation): Promise<void> {
    const { peer, fetch, log } = reader
    reader.busy = true
    const cut = await locateCreation(this.#c, log, peer, fetch.pattern, creation)
    reader.busy = false
    if (cut === undefined || reader.gone) return this.#drop(reader)
    reader.cut = cut
    if (fetch.beginning === 'time')
      startAfter(reader, Math.max(reader.at, cut.after, Math.min(cut.timedThrough, log.before(cut.time))))
    this.#serve(reader)
  }

  #drop(reader: Reader | undefined): void {
    if (reader === undefined || reader.gone) return
    reader.gone = true
    reader.scan.close()
    const readers = this.#readers.get(reader.peer)
    readers?.delete(reader.fetch.reader)
    if (readers?.size === 0) this.#readers.delete(reader.peer)
    if (this.#readers.size === 0) this.#c.read(false)
  }

  /** Sends entries until the log, the credit or the link's capacity runs out. */
  #serve(reader: Reader): void {
    while (!reader.busy && !reader.gone && this.#flush(reader)) {
      const capacity = reader.sent.messages < reader.granted.messages && reader.sent.bytes < reader.granted.bytes
      if (reader.ahead !== undefined && capacity) {
        this.#frame(reader, reader.ahead.entries, reader.ahead.to)
        continue
      }
      if (reader.ahead === undefined && capacity && reader.at < reader.log.last) {
        const chunk = reader.scan.next(FRAME_BYTES)
        if (chunk instanceof Promise) {
          reader.busy = true
          chunk
            .then(
              (found) => this.#found(reader, found),
              (error) => {
                if (!reader.gone) this.#c.unreadable(reader.peer, error)
                this.#drop(reader)
              }
            )
            .finally(() => {
              reader.busy = false
              this.#serve(reader)
            })
        } else this.#found(reader, chunk)
        continue
      }
      // A reader that was told of further entries must learn that they did not match, or it would miss them.
      reader.owed ||= reader.stated > reader.sentThrough && reader.at >= reader.log.last
      if (!reader.owed) return
      this.#queueFrame(reader, new EntriesWriter(reader.sentThrough), reader.at)
    }
  }

  #found(reader: Reader, { after, to, entries }: { after: number; to: number; entries: readonly LogEntry[] }): void {
    const { fetch, log } = reader
    if (after > reader.at && log.topics?.excludes(fetch.pattern, reader.at, after)) reader.at = after
    if (after > reader.at) {
      // Entries are missing. Report the progress before them first, so that the next frame shows the exact gap.
      if (reader.sentThrough < reader.at) this.#queueFrame(reader, new EntriesWriter(reader.sentThrough), reader.at)
      reader.sentThrough = reader.at = after
      reader.owed = true
    }
    reader.ahead = { to, entries }
  }

  /** Encodes the matching entries that fit the frame and the credit. The rest stay in `ahead`. */
  #frame(reader: Reader, entries: readonly LogEntry[], to: number): void {
    const { granted, sent, fetch } = reader
    const writer = new EntriesWriter(reader.sentThrough)
    const isAllowed = this.#c.reads(reader.peer, fetch.pattern)
    let count = 0
    for (const entry of entries) {
      if (sent.messages >= granted.messages || sent.bytes >= granted.bytes || writer.length >= FRAME_BYTES) break
      count++
      if (!isAllowed || !followsCut(reader.cut, entry.sequence, entry.time) || !matches(fetch.pattern, entry.topic))
        continue
      writer.add(entry)
      sent.messages++
      sent.bytes += entry.bytes.length
    }
    const allFit = count === entries.length
    reader.ahead = allFit ? undefined : { to, entries: entries.slice(count) }
    reader.at = allFit ? to : entries[count]!.sequence - 1
    if (writer.length > 0 || reader.owed || reader.at - reader.sentThrough >= MAX_SKIPPED_ENTRIES)
      this.#queueFrame(reader, writer, reader.at)
  }

  /** A reader that starts by time has no position from which it could tell that its first entries were evicted. */
  #reportEvicted({ peer, fetch, log, cut }: Reader): void {
    const lost = log.evicted?.of(fetch.pattern)
    const mayHaveMissed = lost?.topic !== undefined && followsCut(cut, lost.through, lost.time)
    if (mayHaveMissed && this.#c.reads(peer, fetch.pattern)) this.#c.missed(peer, fetch.reader, 'retention', 0)
  }

  #queueFrame(reader: Reader, writer: EntriesWriter, to: number): void {
    if (reader.startsByTime) this.#reportEvicted(reader)
    reader.startsByTime = false
    reader.frame = { body: this.#finish(reader, writer, to), to }
    reader.stated = reader.log.last
    reader.runs = 1
    reader.diverged = false
    reader.sentThrough = to
    reader.owed = false
  }

  #finish({ fetch, log, runs, diverged }: Reader, writer: EntriesWriter, to: number): Uint8Array {
    const { reader, turn } = fetch
    const { logId: epoch, first, last } = log
    const history = fetch.history && log.history?.slice(-runs)
    return writer.finish({ reader, turn, epoch, first, last, to, history, diverged })
  }

  #flush(reader: Reader): boolean {
    if (reader.frame === undefined) return true
    if (!this.#c.send(reader.peer, reader.frame.body)) return false
    reader.written = reader.frame.to
    reader.frame = undefined
    for (const watch of this.#watches) check(watch, reader)
    return true
  }

  #ownReaders(): Reader[] {
    return [...this.#readers.values()].flatMap((readers) =>
      [...readers.values()].filter(({ log }) => log === this.#c.own)
    )
  }

  /** For each reader of this node's log that is behind `newest`: its peer and the entries still to send. */
  behind(newest: number): { peer: string; entries: number }[] {
    return this.#ownReaders()
      .map(({ peer, at, written, frame }) => ({ peer, entries: newest - (frame === undefined ? at : written) }))
      .filter(({ entries }) => entries > 0)
  }

  /** Tells every reader how long the log is, including readers that have no room for more. */
  reportHead(): void {
    for (const reader of this.#ownReaders()) {
      const { log, fetch, at, busy } = reader
      reader.owed = true
      if (busy || at >= log.last || !log.topics?.excludes(fetch.pattern, at, log.last)) continue
      // A reader without credit has missed nothing if the rest does not match.
      reader.scan.close()
      reader.scan = log.scan(log.last, fetch.pattern)
      reader.ahead = undefined
      reader.at = log.last
    }
    this.pump()
  }

  /** The authorized readers of this node's log that match the topic. */
  wanting(topic: string): Reader[] {
    return this.#ownReaders().filter(({ peer, fetch: { pattern } }) => {
      return matches(pattern, topic) && this.#c.reads(peer, pattern)
    })
  }

  /** The peers of the open readers that have yet to be sent `sequence`, unless they have received all that was sent. */
  sending(readers: readonly Reader[], sequence: number): string[] {
    const isBehind = ({ gone, written, received, frame }: Reader): boolean =>
      !gone && written < sequence && (frame !== undefined || received < written)
    return readers.filter(isBehind).map(({ peer }) => peer)
  }

  /** Calls `reached` as each reader is sent `sequence`, possibly synchronously. Returns a cancel function. */
  watch(readers: readonly Reader[], sequence: number, reached: (peer: string) => void): () => void {
    const watch = { sequence, left: new Set(readers), reached }
    this.#watches.add(watch)
    for (const reader of readers) check(watch, reader)
    return () => void this.#watches.delete(watch)
  }

  /** Resumes all readers after the log grows or a link drains. */
  pump(): void {
    for (const readers of this.#readers.values()) for (const reader of [...readers.values()]) this.#serve(reader)
  }

  /** Drops the peer's readers after a link failure. The peer will reopen them. */
  forget(peer: string): void {
    for (const reader of [...(this.#readers.get(peer)?.values() ?? [])]) this.#drop(reader)
  }

  stop(): void {
    for (const peer of [...this.#readers.keys()]) this.forget(peer)
  }
}

function startAfter(reader: Reader, sequence: number): void {
  reader.scan.close()
  reader.scan = reader.log.scan(sequence, reader.fetch.pattern)
  reader.at = reader.sentThrough = reader.written = sequence
}

function check({ sequence, left, reached }: Watch, reader: Reader): void {
  if (reader.written >= sequence && left.delete(reader)) reached(reader.peer)
}

/** The sequence number up to which the log is the one that a resuming reader saw, if both sides have a history. */
function agreedPrefix({ beginning, epoch }: Fetch, log: ReadableLog, seen: LogHistory): number | undefined {
  if (beginning !== 'position' || epoch !== log.logId || seen.length === 0 || log.history === undefined)
    return undefined
  if (log.history.length === 0) return log.last
  const common = commonPrefix(log.history, seen)
  // A node's own history outlasts its entries. Otherwise, entries that are no longer retained cannot be compared.
  return common > 0 && log.began !== undefined ? common : Math.max(log.first - 1, common)
}

/** Returns where the first frame starts. It covers the deleted entries before `at` if none of them matched. */
function coveredFrom({ beginning, epoch, value, pattern }: Fetch, log: ReadableLog, at: number): number {
  if (beginning !== 'position' && beginning !== 'sequence') return at
  const resumed = epoch === log.logId ? value : 0
  const position = beginning === 'sequence' ? Math.max(0, value - 1) : resumed
  if (position >= at || log.evicted === undefined) return at
  return log.evicted.of(pattern).through <= position || log.topics?.excludes(pattern, position, at) ? position : at
}

/** Returns the sequence number after which the scan starts. */
function beginningOf(
  { beginning, epoch, value, pattern }: Fetch,
  log: ReadableLog,
  divergedAt: number | undefined
): number {
  const start = log.first - 1
  if (beginning === 'now' || beginning === 'digest') return log.last
  if (beginning === 'time' || beginning === 'start') {
    // A reader without a position starts where the log is complete for its pattern.
    return Math.max(start, log.evicted?.of(pattern).certain ?? 0, beginning === 'time' ? log.before(value) : 0)
  }
  if (beginning === 'sequence') return Math.max(start, value - 1)
  if (epoch !== log.logId) return start
  if (divergedAt !== undefined) return Math.max(start, Math.min(value, divergedAt))
  // Without a history, a position beyond the end is the only sign of a restore.
  if (value > (log.newest ?? log.last)) return Math.max(start, log.began ?? log.last)
  return Math.max(start, Math.min(value, log.last))
}
