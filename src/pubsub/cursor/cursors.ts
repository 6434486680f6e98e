/** This node's publication log and the cursors in it. It opens, moves and closes them as their readers say. */

import type { Head } from '../../../protocols/envelope/header/head.ts'
import type { CursorAck, CursorAcks } from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { LogHeader, Seek } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import type { Timer } from '../../base/ports.ts'
import type { Publication } from '../common/publication.ts'
import { randomId } from '../common/random-id.ts'
import type { Memory } from '../common/types.ts'
import type { ClosedSubscription, CursorDeletion, PeerInterest } from '../core/interest.ts'
import { cutAfter, type LogCut } from '../log/core/log-timeline.ts'
import { weightOf } from '../log/core/retention.ts'
import { PublicationLog, RECORD_OVERHEAD_BYTES } from '../log/publication-log.ts'
import type { WayContext } from '../way.ts'
import { Cursor, type CursorOwner, type LocalReader } from './core/cursor.ts'
import { CursorTable } from './core/cursor-table.ts'
import { startOf } from './core/start.ts'
import { CursorRecords, type StoredCursor } from './cursor-records.ts'
import { CursorSender, type CursorSenderComponents } from './cursor-sender.ts'
import { DurableCursors, isDurable } from './durable-cursors.ts'

export interface CursorsComponents extends WayContext, Pick<CursorSenderComponents, 'flushLive' | 'localBacklogs'> {
  /** The set of open cursors has changed. */
  changed(): void
}

/** `left`: the subscription has closed or stopped reading. `missed`: it has refused the entry, or its node is gone. */
export type WatchOutcome = 'reached' | 'left' | 'missed'

/** A `publish()` that waits until its entry has reached a cursor. */
interface Watch {
  readonly sequence: number
  /**
   * A handler must not wait for a full queue, whose own handler may be waiting for it. The entry then counts as delivered
   * once it is in the log, as it does for a queue group.
   */
  readonly isFromHandler: boolean
  /** Undefined once it is cancelled. */
  answer: ((peer: string, outcome: WatchOutcome) => void) | undefined
}

const MAX_ASKED = 65_536
const JOIN_CHECK_MS = 10_000
const NO_CHANNELS: ReadonlySet<number> = new Set()

export class Cursors {
  readonly log: PublicationLog
  readonly table: CursorTable
  readonly senders = new Map<string, CursorSender>()
  /** Set once the log is open, if it is on disk. */
  records: CursorRecords | undefined
  /** The cursors of queue groups that an earlier run has stored, until the queue way takes them. */
  readonly storedQueues = new Map<Cursor, StoredCursor>()
  /**
   * The entries after this one are of this process, or of earlier ones that ended before they had joined the mesh. Those
   * knew no queue group of another node, so such a group may still be owed them.
   */
  unjoinedAfter = 0
  /** Set while `unjoinedAfter` is stored. */
  #joinCheck: Timer | undefined
  /** Set when a graceful stop begins. */
  isEnding = false
  readonly #c: CursorsComponents
  readonly #durable: DurableCursors
  readonly #watches = new Map<Cursor, Watch[]>()
  readonly #asked = new BoundedSet<string>(MAX_ASKED)
  #session: number | undefined
  #isStoring = false
  #isFreeing = false

  constructor(components: CursorsComponents) {
    const { clock, membership, emit, report = () => {}, limits } = (this.#c = components)
    this.table = new CursorTable(limits.topics, (size) => weightOf(size + RECORD_OVERHEAD_BYTES, this.log.bounds))
    this.log = new PublicationLog({
      clock,
      report,
      limits: limits.log,
      cursors: this.table,
      logId: membership.self.incarnation,
      newRun: () => {
        // A node that has never published stores no cursors.
        this.#isStoring = true
        this.#durable.save('all')
        if (!membership.isJoined && this.records !== undefined) {
          this.records.setUnjoined(this.unjoinedAfter)
          this.#checkJoinSoon()
        }
        return randomId(components.rng)
      },
      open: () => components.publisher.pump(),
      failed: (messages) => emit({ kind: 'unlogged', messages })
    })
    this.#durable = new DurableCursors({
      clock,
      membership,
      retention: limits.log.retention.age,
      records: () => (this.#isStoring ? this.records : undefined),
      remove: (cursor) => {
        this.table.remove(cursor)
        this.#rerouted()
      },
      stuck: (cursor) => {
        this.table.unpin(cursor)
        this.#freed()
      }
    })
  }

  /** The stored cursors are loaded first, so that the log weighs their entries and evicts none of them. */
  async open({ store, disk }: Memory): Promise<void> {
    if (disk === undefined) return
    const { clock, limits } = this.#c
    const { log } = this
    const loaded = new Map<Cursor, StoredCursor>()
    await log.open(disk, async () => {
      this.records = new CursorRecords(store, log.logId, clock, limits.log.cursor)
      for (const stored of await this.records.load()) {
        const cursor = new Cursor(stored.owner, stored.position, clock.monotonic() - stored.idle)
        cursor.countedAfter = Number.POSITIVE_INFINITY
        cursor.state = 'parked'
        for (const pattern of stored.patterns) this.table.add(cursor, pattern)
        loaded.set(cursor, stored)
      }
    })
    this.#isStoring = log.newest > 0 || loaded.size > 0
    const unjoinedAfter = await this.records!.loadUnjoined()
    this.unjoinedAfter = Math.min(unjoinedAfter ?? log.began, log.began)
    if (unjoinedAfter !== undefined) this.#checkJoinSoon()
    for (const [cursor, stored] of loaded) {
      // A crash or a restore may have shortened the log.
      cursor.position = cursor.acknowledged = Math.min(cursor.position, log.newest)
      cursor.countedAfter = 0
      cursor.last = this.#lastMatch(cursor)
      if (cursor.owner.queue !== undefined) this.storedQueues.set(cursor, stored)
      else {
        this.#durable.opened(cursor)
        this.#durable.closed(cursor)
      }
    }
  }

  #checkJoinSoon(): void {
    this.#joinCheck?.cancel()
    this.#joinCheck = this.#c.clock.after(JOIN_CHECK_MS, () => {
      this.#checkJoinSoon()
      this.checkJoin()
    })
  }

  /** Deletes the stored `unjoinedAfter` once the node has joined, because it then has a cursor for each queue group. */
  checkJoin(): void {
    if (this.#joinCheck === undefined || !this.#c.membership.isJoined) return
    this.#joinCheck.cancel()
    this.#joinCheck = undefined
    this.records!.setUnjoined(undefined)
  }

  readonly header = (runs: number): LogHeader => {
    const { logId: log, durable: isStored, history } = this.log
    const session = (this.#session ??= randomId(this.#c.rng))
    return {
      session,
      log,
      isStored,
      isEnding: this.isEnding,
      history: runs === 0 ? [] : history.slice(-runs).map((mark) => ({ ...mark }))
    }
  }

  senderOf({ owner: { peer } }: Pick<Cursor, 'owner'>): CursorSender {
    let sender = this.senders.get(peer)
    if (sender === undefined) {
      const { coalescer, emit } = this.#c
      sender = new CursorSender(peer, {
        ...this.#c,
        log: this.log,
        table: this.table,
        header: this.header,
        deliver: (cursor, { sequence, time, topic, bytes, head }) =>
          this.deliver(cursor, sequence, time, topic, bytes, head),
        unreadable: (peer, error) =>
          coalescer.note('unreadable', 0, () => emit({ kind: 'publication-log-unreadable', peer, error }))
      })
      this.senders.set(peer, sender)
    }
    return sender
  }

  #lastMatch({ patterns }: Cursor): number {
    const { topics } = this.log
    return patterns.values().reduce((last, pattern) => Math.max(last, topics.find(pattern).last), topics.unknownThrough)
  }

  /**
   * Opens the cursor of an announced subscription at the end of the log, or where a durable one was left. The
   * subscriber is contacted only if the log may have had entries for it, so a silent topic costs no connection.
   */
  subscribe(id: number, owner: CursorOwner, local?: { reader: LocalReader; position: number }): void {
    const { log, table } = this
    const now = this.#c.clock.monotonic()
    this.#c.flushLive()
    const parked = isDurable(owner) ? this.#durable.parked(owner) : undefined
    const cursor = parked ?? new Cursor(owner, log.newest, now)
    if (parked === undefined) table.add(cursor, owner.pattern)
    if (isDurable(owner)) this.#durable.opened(cursor)
    const lastMatch = this.#lastMatch(cursor)
    // A durable subscription on this node has loaded its position since it was created.
    if (parked === undefined && local !== undefined) table.rewind(cursor, local.position, log.newest)
    // Without an earlier match, every entry that the cursor gets is newer than the subscription, whatever its start.
    if (lastMatch === 0) cursor.position = 0
    Object.assign(cursor, { id, owner, local: local?.reader, movedAt: now, isConfirmed: false })
    cursor.isIdle = owner.kind === 'yielding'
    cursor.sent = cursor.received = cursor.scanned = cursor.position
    cursor.last = Math.max(cursor.position, lastMatch)
    cursor.state = lastMatch > (owner.seeks ? 0 : cursor.position) ? 'unplaced' : 'live'
    this.attach(cursor)
    const isAsked = this.#asked.delete(`${owner.peer} ${id}`)
    if (isAsked || (lastMatch > 0 && (local === undefined || cursor.state === 'unplaced')))
      this.senderOf(cursor).notify(cursor)
  }

  /** The question may arrive before the subscriptions' announcements. */
  asked(peer: string, ids: readonly number[]): void {
    const sender = this.senders.get(peer)
    for (const id of ids) {
      const cursor = sender?.cursors.get(id)
      if (cursor === undefined) this.#asked.add(`${peer} ${id}`)
      else sender!.notify(cursor)
    }
  }

  attach(cursor: Cursor): void {
    this.senderOf(cursor).cursors.set(cursor.id, cursor)
    this.#rerouted()
  }

  /** Takes the cursor from its reader. One that `isParked` goes on holding the log. */
  detach(cursor: Cursor, isParked: boolean): void {
    const sender = this.senderOf(cursor)
    this.#c.flushLive()
    sender.remove(cursor)
    if (sender.cursors.size === 0) {
      sender.stop()
      this.senders.delete(sender.peer)
    }
    this.abandonWatches(cursor, 'left')
    cursor.local = cursor.notice = undefined
    cursor.movedAt = this.#c.clock.monotonic()
    cursor.state = 'parked'
    if (!isParked) this.table.remove(cursor)
    this.#rerouted()
  }

  /** The subscription has closed, or its node is gone. A durable cursor goes on holding the log. */
  unsubscribe(peer: string, id: number): void {
    const cursor = this.senders.get(peer)?.cursors.get(id)
    if (cursor === undefined) return
    this.detach(cursor, isDurable(cursor.owner))
    if (isDurable(cursor.owner)) this.#durable.closed(cursor)
  }

  /** Deletes the parked cursors that the deletion names. Returns whether there was one. */
  delete(deletion: CursorDeletion, mayDelete: (owner: CursorOwner) => boolean): boolean {
    return this.#durable.deleteNamed(deletion, mayDelete)
  }

  /** Parks a cursor for a durable subscription that another node knew, so that the log keeps what is published now. */
  park({ idle, ...owner }: ClosedSubscription): void {
    const { clock, limits } = this.#c
    // Other nodes end the retention a little later, and must not bring the cursor back.
    if (idle >= limits.log.retention.age * 0.75 || !this.#durable.isNews(owner)) return
    const cursor = new Cursor(owner, this.log.newest, clock.monotonic() - idle)
    cursor.state = 'parked'
    this.table.add(cursor, owner.pattern)
    this.table.rewind(cursor, 0, this.log.newest)
    cursor.last = this.#lastMatch(cursor)
    this.#durable.opened(cursor)
    this.#durable.closed(cursor)
    this.#rerouted()
  }

  #rerouted(): void {
    this.#c.routes.invalidate()
    this.#c.changed()
    this.#freed()
  }

  /** Deferred, because a filter may close a subscription in the middle of a publication. */
  #freed(): void {
    if (this.#isFreeing) return
    this.#isFreeing = true
    queueMicrotask(() => {
      this.#isFreeing = false
      if (this.table.holding.size === 0) this.log.trim()
      this.#c.publisher.pump()
    })
  }

  acknowledged(peer: string, { received, released, acks, seeks, closed }: CursorAcks): void {
    const sender = this.senders.get(peer)
    if (sender === undefined) return
    this.#c.flushLive()
    sender.frames.acknowledged(received, released)
    for (const ack of acks) {
      const cursor = sender.cursors.get(ack.id)
      if (cursor !== undefined && cursor.notice === undefined) this.#acknowledge(cursor, ack)
    }
    for (const seek of seeks) {
      const cursor = sender.cursors.get(seek.id)
      if (cursor !== undefined) this.#seek(cursor, seek)
    }
    // A subscription that is closing reads only as far as the backlog that it knows of.
    sender.reportBacklogs()
    sender.reached()
    for (const id of closed) this.unsubscribe(peer, id)
    this.#freed()
  }

  /** The cursor's reader has finished the entries up to `position`. */
  advance(cursor: Cursor, position: number): void {
    cursor.movedAt = this.#c.clock.monotonic()
    this.table.advance(cursor, position)
    this.#freed()
  }

  #acknowledge(cursor: Cursor, { state, received, position, refused }: CursorAck): void {
    const sender = this.senderOf(cursor)
    const wasCounted = this.isCounted(cursor)
    cursor.isConfirmed = true
    cursor.movedAt = this.#c.clock.monotonic()
    cursor.isIdle = state === 'idle' || cursor.owner.kind === 'yielding'
    cursor.received = Math.min(received, cursor.sent)
    if (cursor.received === cursor.sent) sender.unacknowledged.delete(cursor)
    const needed = Math.min(position, cursor.received)
    if (needed !== cursor.acknowledged && isDurable(cursor.owner)) this.#durable.changed(cursor)
    cursor.acknowledged = needed
    if (cursor.isPinning && !isDurable(cursor.owner)) this.table.advance(cursor, needed)
    else if (cursor.isPinning || state === 'reading') this.table.rewind(cursor, needed, this.log.newest)
    // A full queue may take long to get its first entry, and must know of a backlog that a crash would lose.
    if (cursor.state === 'unplaced' && state !== 'reading' && cursor.last > cursor.sent) sender.report(cursor, true)
    if (state !== 'reading') sender.suspend(cursor, 'paused')
    else if (cursor.state === 'paused' || cursor.state === 'unplaced') sender.resume(cursor)
    for (const sequence of refused) {
      this.#answer(cursor, sequence - 1, 'reached')
      this.#answer(cursor, sequence, 'missed')
    }
    this.#answer(cursor, cursor.received, 'reached')
    if (state === 'idle') this.abandonWatches(cursor, 'left')
    if (state === 'paused') this.#answerHandlers(cursor)
    if (wasCounted !== this.isCounted(cursor)) this.#c.routes.invalidate()
  }

  #seek(cursor: Cursor, seek: Seek): void {
    const { clock, peerClocks } = this.#c
    const { log } = this
    const sender = this.senderOf(cursor)
    sender.suspend(cursor, 'unplaced')
    const place = (creation?: LogCut): void => {
      if (sender.cursors.get(seek.id) !== cursor || cursor.state !== 'unplaced') return
      // A durable subscription forgets its position in the log of a publisher that has long been away.
      const finished = seek.start === 'position' && seek.log !== log.logId ? cursor.acknowledged : 0
      const { position, isDiverged, cut, excused = finished } = startOf(seek, cursor.owner.pattern, log, creation)
      this.rewind(cursor, position, seek.start === 'position' && !isDiverged)
      Object.assign(cursor, { cut, lostThrough: excused, isConfirmed: false })
      // The answer to the notice says whether the subscription has room.
      sender.suspend(cursor, 'paused')
      sender.notify(cursor, {
        id: cursor.id,
        kind: isDiverged ? 'diverged' : 'started',
        after: position,
        to: position,
        messages: 0
      })
    }
    if (seek.start !== 'creation' || seek.creation === undefined) {
      place()
      return
    }
    // The seek was delayed by an unknown time, so its age shows only that the log is entirely newer.
    const latest = log.cutAt(clock.monotonic() - seek.creation.age)
    if (latest.after === 0 && latest.timedThrough === 0) {
      place(latest)
      return
    }
    peerClocks.locate(cursor.owner.peer, seek.creation.time, {
      sequenceAt: (time) => log.cutAt(time).after,
      located: (time) => {
        // Without an answer, the subscription may be of any age.
        place(time === undefined ? cutAfter(0) : log.cutAt(time))
      }
    })
  }

  /** Makes the cursor continue after `position`. With `keepsEarlier`, the reader may have earlier entries unfinished. */
  rewind(cursor: Cursor, position: number, keepsEarlier: boolean): void {
    const { log, table } = this
    const sender = this.senderOf(cursor)
    this.#c.flushLive()
    if (!keepsEarlier || position < cursor.position || !cursor.isPinning) table.rewind(cursor, position, log.newest)
    cursor.sent = cursor.received = cursor.scanned = position
    cursor.last = Math.max(position, this.#lastMatch(cursor))
    cursor.unsent = cursor.last - position
    cursor.gapAfter = undefined
    sender.report(cursor, true)
    if (isDurable(cursor.owner)) this.#durable.changed(cursor)
    sender.resume(cursor)
  }

  /** Gives an entry to a cursor on this node. */
  deliver(
    cursor: Cursor,
    sequence: number,
    time: number,
    topic: string,
    bytes: Uint8Array,
    head: Head | undefined
  ): void {
    const { local: reader, sent: after } = cursor
    if (reader === undefined) return
    cursor.sent = cursor.received = sequence
    reader.entry(sequence, time, topic, bytes, head, after)
    if (cursor.local === undefined) return
    if (cursor.owner.kind === 'live' && cursor.state === 'live' && !reader.isBacklogged)
      this.table.advance(cursor, sequence)
    if (this.#watches.size > 0) this.#answer(cursor, sequence, 'reached')
    if (reader.isFull && cursor.state !== 'unplaced') this.senderOf(cursor).suspend(cursor, 'paused', sequence)
  }

  /** Whether `result.subscribers` counts the cursor, and `delivery: 'at-least-once'` waits for it. */
  readonly isCounted = (cursor: Cursor): boolean => cursor.owner.kind === 'live' && this.isPresent(cursor)

  /** Whether the cursor belongs to a subscription that is open, within reach and read. */
  readonly isPresent = ({ state, owner, isIdle }: Cursor): boolean =>
    state !== 'parked' &&
    owner.queue === undefined &&
    (!isIdle || owner.kind === 'yielding') &&
    this.isReachable(owner.peer)

  readonly isReachable = (peer: string): boolean => {
    const { self, view } = this.#c
    return peer === self || (view.knows(peer) && !view.isAbsent(peer))
  }

  /** The other nodes with counted subscriptions to the topic. */
  subscribedPeers(topic: string): PeerInterest[] {
    const remote = this.table.match(topic).filter((cursor) => !cursor.local && this.isCounted(cursor))
    return Array.from(
      Map.groupBy(remote, ({ owner }) => owner.peer),
      ([peer, { length }]) => ({ peer, subscribers: length, linked: true, channels: NO_CHANNELS })
    )
  }

  /** Calls `answer` once for each cursor, when the entry has reached it or cannot. Returns a cancel function. */
  watch(
    cursors: readonly Cursor[],
    { sequence, isFromHandler }: Publication,
    answer: NonNullable<Watch['answer']>
  ): () => void {
    const watch: Watch = { sequence, isFromHandler, answer }
    for (const cursor of cursors) {
      if (isFromHandler && cursor.state === 'paused') {
        answer(cursor.owner.peer, 'reached')
        continue
      }
      const watches = this.#watches.get(cursor) ?? []
      while (watches.length > 0 && watches[0]!.answer === undefined) watches.shift()
      watches.push(watch)
      this.#watches.set(cursor, watches)
      if (cursor.isConfirmed || cursor.local) this.#answer(cursor, cursor.received, 'reached')
    }
    return () => {
      watch.answer = undefined
    }
  }

  abandonWatches(cursor: Cursor, outcome: WatchOutcome): void {
    this.#answer(cursor, Number.POSITIVE_INFINITY, outcome)
  }

  #answerHandlers(cursor: Cursor): void {
    const watches = this.#watches.get(cursor) ?? []
    if (!watches.some(({ isFromHandler }) => isFromHandler)) return
    this.#watches.set(
      cursor,
      watches.filter(({ isFromHandler }) => !isFromHandler)
    )
    for (const { isFromHandler, answer } of watches) if (isFromHandler) answer?.(cursor.owner.peer, 'reached')
  }

  #answer(cursor: Cursor, through: number, outcome: WatchOutcome): void {
    const watches = this.#watches.get(cursor)
    if (watches === undefined) return
    const open = watches.findIndex(({ sequence }) => sequence > through)
    if (open < 0) this.#watches.delete(cursor)
    for (const { answer } of watches.splice(0, open < 0 ? watches.length : open)) answer?.(cursor.owner.peer, outcome)
  }

  async stop(): Promise<void> {
    for (const sender of this.senders.values()) {
      // A reader that is behind learns what it misses, also if the stop did not wait for it.
      for (const cursor of sender.cursors.values()) if (cursor.received < cursor.last) sender.report(cursor, false)
      sender.reportBacklogs()
      sender.stop()
    }
    this.#durable.stop()
    this.#joinCheck?.cancel()
    await this.log.close()
    // An older position only makes the log keep more, and a queue group repeat more.
    await this.records?.close().catch(() => {})
  }
}
