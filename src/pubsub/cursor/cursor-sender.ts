/** Sends one node's cursors their entries and notices. */

import { joinedLength } from '../../../protocols/envelope/header/head.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import {
  type CursorBacklogs,
  encodeBacklogs,
  encodeEntries,
  encodeNotices
} from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { CursorNotice, LogHeader } from '../../../protocols/publish-subscribe/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Timer } from '../../base/ports.ts'
import { runOf } from '../log/core/log-history.ts'
import { followsCut } from '../log/core/log-timeline.ts'
import type { PublicationLog } from '../log/publication-log.ts'
import type { Chunk, LogScan } from '../log/scan.ts'
import type { WayContext } from '../way.ts'
import type { Cursor } from './core/cursor.ts'
import type { CursorTable } from './core/cursor-table.ts'
import { FramesInFlight } from './core/frames-in-flight.ts'
import { firstHole, type Hole } from './core/holes.ts'
import { EntriesWriter } from './entries-writer.ts'

export interface CursorSenderComponents
  extends Pick<WayContext, 'self' | 'clock' | 'limits' | 'stats' | 'outbound' | 'view'> {
  readonly log: PublicationLog
  readonly table: CursorTable
  /** With `runs`, the header lists that many runs of the log. */
  header(runs: number): LogHeader
  /** Sends the open batch of live entries, which a cursor must not get twice. */
  flushLive(): void
  /** Gives a cursor on this node an entry. */
  deliver(cursor: Cursor, entry: Chunk['entries'][number]): void
  localBacklogs(backlogs: CursorBacklogs): void
  unreadable(peer: string, error: unknown): void
}

/** Runs in the header of an `entries` frame. A crash can erase the latest one, and notices list more. */
const LIVE_RUNS = 2
const NOTICE_RUNS = 32
const MAX_NOTICES = 2_048
/** How often a subscription that stays behind and acknowledges nothing is told its backlog. */
const BACKLOG_INTERVAL_MS = 1_000
/** Exponential backoff after a closed link or a failed read, up to 4 s. */
const RETRY_MS = 250
const MAX_BACKOFF_EXPONENT = 4
/** Chunks that are read in one event-loop iteration. A sparse pattern may have to pass over the whole log. */
const CHUNKS_PER_TURN = 16
/** Allows for the start of a frame. */
const FRAME_OVERHEAD_BYTES = 1_024

/**
 * All cursors of a node that are behind share one scan, which starts at the lowest of them. Nothing is retransmitted.
 * Each entry names the previous one of its cursor, so a subscriber notices what a closed link has lost, and seeks.
 */
export class CursorSender {
  readonly peer: string
  readonly incarnation: number | undefined
  /** By id. */
  readonly cursors = new Map<number, Cursor>()
  readonly frames = new FramesInFlight()
  readonly #c: CursorSenderComponents
  readonly #behind = new Set<Cursor>()
  /** The cursors whose reader must be sent a notice, and those whose backlog it must be told. */
  readonly #unnoticed = new Set<Cursor>()
  readonly #unreported = new Set<Cursor>()
  /** The cursors that have been sent something that their reader has not acknowledged. */
  readonly unacknowledged = new Set<Cursor>()
  #scan: LogScan | undefined
  #writer: EntriesWriter | undefined
  /** The part of a chunk that the link had no room for. */
  #rest: Chunk | undefined
  #isReading = false
  #isScheduled = false
  #isStopped = false
  /** Set from a closed link until its cursors have been asked where they are. No entry may precede that question. */
  isRecovering = false
  /** The header that the link has carried last. */
  #header: LogHeader | undefined
  #failures = 0
  #retry: Timer | undefined
  #backlogTimer: Timer | undefined

  constructor(peer: string, components: CursorSenderComponents) {
    this.peer = peer
    this.incarnation = components.view.incarnationOf(peer)
    this.#c = components
  }

  get #isLocal(): boolean {
    return this.peer === this.#c.self
  }

  /** Whether a frame can be sent now. Otherwise `schedule` is called when that changes. */
  get hasRoom(): boolean {
    const { outbound } = this.#c
    return (
      this.#isLocal || (this.#retry === undefined && !this.isHeldUp && !this.isUnlinked && outbound.hasRoom(this.peer))
    )
  }

  /** The peer has been declared dead, and has no link that could resume. */
  get isUnlinked(): boolean {
    return !this.#c.view.knows(this.peer) && this.#c.outbound.linkTo(this.peer) === undefined
  }

  /** The subscriber's causal buffer has room for one window. */
  get isHeldUp(): boolean {
    return this.frames.heldBytes >= this.#c.limits.windowBytes
  }

  /** The number of cursors that wait for this sender and not for their readers. */
  get pending(): number {
    return this.#unnoticed.size + this.#behind.size
  }

  remove(cursor: Cursor): void {
    this.cursors.delete(cursor.id)
    for (const set of [this.#behind, this.#unnoticed, this.#unreported, this.unacknowledged]) set.delete(cursor)
    this.isRecovering &&= this.#unnoticed.size > 0
  }

  /** Makes the cursor continue from the log, after `scanned`. */
  resume(cursor: Cursor): void {
    cursor.state = 'behind'
    this.#behind.add(cursor)
    this.schedule()
  }

  /** Call it after the open batch was sent. */
  suspend(cursor: Cursor, state: 'paused' | 'unplaced', scanned = this.#c.log.newest): void {
    if (cursor.state === 'live') cursor.scanned = scanned
    cursor.state = state
    this.#behind.delete(cursor)
  }

  /** A cursor that is not live has missed a new entry. */
  missed(cursor: Cursor): void {
    const isFirst = cursor.unsent++ === 0
    if (isFirst || !this.#unreported.has(cursor)) this.report(cursor, isFirst || this.#isLocal)
  }

  report(cursor: Cursor, isUrgent: boolean): void {
    this.#unreported.add(cursor)
    if (isUrgent) this.#c.clock.endOfIteration(this.reportBacklogs)
    else this.#backlogTimer ??= this.#c.clock.after(BACKLOG_INTERVAL_MS, this.reportBacklogs)
  }

  readonly reportBacklogs = (): void => {
    this.#backlogTimer?.cancel()
    this.#backlogTimer = undefined
    const all = [...this.#unreported]
      .filter(({ id }) => id > 0)
      .map(({ id, last, unsent }) => ({ id, last, run: runOf(this.#c.log.history, last) ?? 0, messages: unsent }))
    this.#unreported.clear()
    while (all.length > 0 && !this.#isStopped) {
      const frame = { session: this.#c.header(0).session, backlogs: all.splice(0, MAX_NOTICES) }
      if (this.#isLocal) this.#c.localBacklogs(frame)
      else if (!this.isUnlinked) this.#c.outbound.signal(this.peer, FRAME.backlogs, encodeBacklogs(frame))
    }
  }

  /** Without a `notice`, it tells the reader where its cursor is. A reader that disagrees seeks. */
  notify(cursor: Cursor, notice?: CursorNotice): void {
    if (notice !== undefined) {
      cursor.notice = notice
      cursor.sent = notice.to
    }
    this.#unnoticed.add(cursor)
    this.schedule()
  }

  /** The link has closed, so its frames and their answers may be lost. */
  unlinked(): void {
    this.frames.clear()
    this.#header = undefined
    for (const cursor of this.cursors.values())
      if (this.unacknowledged.has(cursor) || cursor.state !== 'live' || cursor.hasBacklog) this.#unnoticed.add(cursor)
    this.isRecovering = this.#unnoticed.size > 0
    if (this.pending > 0) this.#backOff()
  }

  #backOff(): void {
    this.#retry ??= this.#c.clock.after(backoff(RETRY_MS, Math.min(this.#failures++, MAX_BACKOFF_EXPONENT)), () => {
      this.#retry = undefined
      this.schedule()
    })
  }

  /** The peer is in the view again. If it has taken this node for dead, its subscriptions must confirm their positions. */
  returned(): void {
    if (this.#c.outbound.linkTo(this.peer) === undefined) this.unlinked()
    this.reached()
  }

  /** The peer has answered, or its outage is over. */
  reached(): void {
    this.#failures = 0
    this.#retry?.cancel()
    this.#retry = undefined
    this.schedule()
  }

  /** Sends the spans to the cursors that `select` returns for each. Only live ones have a `causalNumber`, which may be 0. */
  send<A>(writer: EntriesWriter<A>, select: (audience: A) => readonly Cursor[], causalNumber?: number): void {
    const { outbound, stats } = this.#c
    const spans = writer.spans.map(({ audience, first, count, time }) => {
      const cursors = select(audience).map((cursor) => {
        const distance = first - cursor.sent
        cursor.sent = first + count - 1
        this.unacknowledged.add(cursor)
        return [cursor.id, distance] as const
      })
      return { first, count, time, cursors }
    })
    const entries = {
      header: this.#changedHeader(),
      serial: this.frames.nextSerial,
      isLive: causalNumber !== undefined,
      spans
    }
    const sent = outbound.sendCompact([this.peer], FRAME.entries, writer.batch, (batch) =>
      encodeEntries(entries, batch)
    )
    stats.batches.direct += sent.peers
    stats.bytes.direct += sent.bytes
    if (sent.peers > 0) this.frames.sent(writer.batch.length, causalNumber ?? 0)
    else this.unlinked()
  }

  #changedHeader(): LogHeader | undefined {
    const before = this.#header
    const header = (this.#header = this.#c.header(LIVE_RUNS))
    const isSame = before?.isEnding === header.isEnding && before.history.at(-1)?.run === header.history.at(-1)?.run
    return isSame ? undefined : header
  }

  /** Whether the subscriber would refuse a frame with this message. */
  isTooLarge(size: number): boolean {
    const maxFrame = this.#c.outbound.linkTo(this.peer)?.remote?.maxFrame ?? Number.POSITIVE_INFINITY
    return size + FRAME_OVERHEAD_BYTES > maxFrame
  }

  schedule(): void {
    if (this.#isScheduled || this.pending === 0) return
    this.#isScheduled = true
    this.#c.clock.endOfIteration(() => {
      this.#isScheduled = false
      this.#pump()
    })
  }

  #pump(): void {
    if (this.#isStopped) return
    this.#c.flushLive()
    for (let chunks = 0; this.pending > 0 && this.hasRoom; chunks++) {
      if (chunks === CHUNKS_PER_TURN) {
        this.schedule()
        return
      }
      if (this.#unnoticed.size > 0) this.#sendNotices()
      else if (this.#isReading || this.#retry !== undefined) return
      else this.#catchUp()
    }
    if (this.#behind.size > 0 || this.#isReading) return
    this.#scan?.close()
    this.#rest = this.#writer = undefined
  }

  #sendNotices(): void {
    const cursors = [...this.#unnoticed.values().take(MAX_NOTICES)]
    const notices = cursors.map((cursor): CursorNotice => {
      const { id, notice, received, sent, unsent } = cursor
      cursor.notice = undefined
      this.#unnoticed.delete(cursor)
      if (cursor.local === undefined) this.unacknowledged.add(cursor)
      if (unsent > 0) this.report(cursor, false)
      return notice ?? { id, kind: 'at', after: received, to: sent, messages: 0 }
    })
    this.isRecovering &&= this.#unnoticed.size > 0
    if (this.#isLocal) for (const [i, cursor] of cursors.entries()) cursor.local?.notice(notices[i]!)
    else
      this.#c.outbound.send([this.peer], FRAME.notices, encodeNotices({ header: this.#c.header(NOTICE_RUNS), notices }))
  }

  /** Reads one chunk for the cursors that are furthest behind. */
  #catchUp(): void {
    const { log, table, unreadable } = this.#c
    let after = Number.POSITIVE_INFINITY
    for (const cursor of this.#behind) {
      if (cursor.scanned < Math.min(cursor.last, log.newest) || this.#lostOf(cursor) > 0) {
        after = Math.min(after, cursor.scanned)
        continue
      }
      this.#behind.delete(cursor)
      cursor.state = 'live'
      if (cursor.unsent > 0 || cursor.last > cursor.sent) this.report(cursor, true)
      cursor.unsent = 0
      table.caughtUp(cursor)
    }
    if (this.#behind.size === 0) return
    const rest = this.#rest
    this.#rest = undefined
    const chunk = rest?.after === after ? rest : (this.#scan ??= log.scan()).read(after)
    if (!(chunk instanceof Promise)) {
      this.#serve(after, chunk)
      return
    }
    this.#isReading = true
    const failed = (error: unknown): void => {
      if (this.#isStopped) return
      unreadable(this.peer, error)
      this.#backOff()
    }
    const served = (read: Chunk): void => {
      if (this.#unnoticed.size === 0 && !this.#isStopped) this.#serve(after, read)
    }
    void chunk.then(served, failed).finally(() => {
      this.#isReading = false
      this.#pump()
    })
  }

  /** The newest evicted entry that may match the cursor and that it has not passed, or 0. */
  #lostOf({ patterns, scanned, isPinning, exposedThrough, lostThrough }: Cursor): number {
    const { topics, compactedThrough } = this.#c.log
    const through = isPinning ? Math.min(exposedThrough, compactedThrough) : compactedThrough
    if (scanned >= through) return 0
    const newest = patterns.values().reduce((max, one) => Math.max(max, topics.find(one).lost), topics.unknownThrough)
    const lost = Math.min(newest, through)
    return lost > Math.max(scanned, lostThrough) ? lost : 0
  }

  /** Sends a chunk that was read after `from`. It stops at the first gap, because the notice must precede later entries. */
  #serve(from: number, chunk: Chunk): void {
    const readers = new Set(this.#behind.values().filter(({ scanned }) => scanned >= from && scanned < chunk.to))
    const holes = new Map<Cursor, Hole>()
    for (const cursor of readers) {
      const hole = firstHole(cursor, chunk, this.#lostOf(cursor))
      if (hole !== undefined) holes.set(cursor, hole)
    }
    const through = holes.values().reduce((min, { to }) => Math.min(min, to), chunk.to)
    const to = this.#sendEntries(readers, chunk, through)
    for (const cursor of readers) {
      if (cursor.state !== 'behind' || cursor.notice !== undefined) continue
      const hole = holes.get(cursor)
      if (hole?.isGap) cursor.gapAfter ??= cursor.scanned
      cursor.scanned = Math.max(cursor.scanned, to)
      if (cursor.gapAfter === undefined || cursor.scanned !== hole?.to || hole.goesOn) continue
      if (cursor.cut) this.#skip(cursor, 'retention', hole.to, 0)
      else this.#skip(cursor, 'evicted', hole.to, hole.to - cursor.gapAfter)
    }
    if (to < chunk.to)
      this.#rest = { after: to, to: chunk.to, entries: chunk.entries.filter((one) => one.sequence > to) }
  }

  #skip(cursor: Cursor, kind: CursorNotice['kind'], to: number, messages: number): void {
    cursor.scanned = to
    cursor.gapAfter = undefined
    this.notify(cursor, { id: cursor.id, kind, after: cursor.sent, to, messages })
  }

  /** Sends at most one frame. Returns the sequence number up to which the chunk was sent. */
  #sendEntries(readers: ReadonlySet<Cursor>, { entries }: Chunk, through: number): number {
    const { table, deliver } = this.#c
    const writer = this.#isLocal ? undefined : (this.#writer ??= new EntriesWriter())
    let audience: readonly Cursor[] = []
    for (const entry of entries) {
      const { sequence, time, topic, bytes, head } = entry
      if (sequence > through) break
      const wants = (one: Cursor): boolean =>
        readers.has(one) &&
        one.state === 'behind' &&
        one.scanned < sequence &&
        (one.cut === undefined || followsCut(one.cut, sequence, time))
      const cursors = table.match(topic).filter(wants)
      if (cursors.length === 0) continue
      const size = joinedLength(head, bytes)
      if (writer?.fits(size) === false) {
        through = sequence - 1
        break
      }
      for (const cursor of cursors) {
        cursor.scanned = sequence
        cursor.unsent = Math.max(0, cursor.unsent - 1)
        if (writer === undefined) deliver(cursor, entry)
      }
      if (writer?.batch.count === 0 && this.isTooLarge(size)) {
        for (const cursor of cursors) this.#skip(cursor, 'too-large', sequence, 1)
        return sequence
      }
      if (cursors.length !== audience.length || cursors.some((one, i) => one !== audience[i])) audience = cursors
      writer?.add(audience, sequence, time, topic, bytes, head)
    }
    if (writer !== undefined && writer.spans.length > 0) this.send(writer, (cursors) => cursors)
    writer?.clear()
    return through
  }

  stop(): void {
    this.#isStopped = true
    this.#retry?.cancel()
    this.#backlogTimer?.cancel()
    this.#scan?.close()
  }
}
