/** Feeds one subscription from the logs of its publishers, and saves its positions. */

import type { Head } from '../../../protocols/envelope/header/head.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_BATCH_MESSAGES } from '../../../protocols/publish-subscribe/constants.ts'
import type { CursorAck, CursorBacklog } from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { CursorNotice, LogHeader, Seek } from '../../../protocols/publish-subscribe/messages.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import type { Timer } from '../../base/ports.ts'
import { WriteBehind } from '../../storage/store/write-behind.ts'
import type { LogOffset, LogProgress } from '../common/types.ts'
import { extendHistory, runOf } from '../log/core/log-history.ts'
import { type LogStart, startsAtCreation } from '../log/log-start.ts'
import { STORED } from '../subscription/backlog.ts'
import type { EntryBlock } from '../subscription/entry-block.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { WayContext } from '../way.ts'
import { CursorExpiry } from './core/cursor-expiry.ts'
import { type LogCheckpoint, LogReader } from './core/log-reader.ts'
import type { PositionStore } from './position-store.ts'

/** A reader, with the state of its conversation with the publisher. */
export class Source extends LogReader {
  readonly feed: LogFeed
  /** Set from when the reader needs a seek until the answer. `link` is the one that has carried it. */
  seek: { link: object | undefined } | undefined
  /** The state and the position in the latest acknowledgement. */
  state: CursorAck['state'] = 'reading'
  released = 0
  /** The latest entry that has left the queue. */
  lastFinished = 0
  /** See `CursorAck`. */
  readonly refused: number[] = []
  /** Entries that precede it are left out. A seek cannot start in the future. */
  start: LogStart | undefined

  constructor(feed: LogFeed, publisher: string, at?: LogCheckpoint) {
    super(publisher, feed.keepsPositions, at)
    this.feed = feed
  }
}

export interface LogFeedComponents extends Pick<WayContext, 'self' | 'clock' | 'steady' | 'view' | 'limits' | 'emit'> {
  /** The publisher must be sent the source's acknowledgement or seek. */
  answer(source: Source): void
  /** The publisher must be asked for a notice. */
  ask(source: Source): void
  added(source: Source): void
  removed(source: Source): void
}

/** Delay before retrying a failed write of positions. */
const RETRY_MS = 1_000
/** How often a subscription that is working off its queue tells its publishers so. */
const PROGRESS_INTERVAL_MS = 100
/** For how long a departed publisher is expected back before its unread entries are a gap. */
const RESTART_GRACE_MS = 8_000

/**
 * It has a source only for the publishers that have had entries for it. Whenever a frame does not continue from a
 * source's position, the source seeks. A stored position may lag behind the finished entries, but is never ahead.
 */
export class LogFeed {
  readonly id: number
  readonly subscription: ReliableSubscription
  /** Whether the subscription has `from` or `durable`. */
  readonly keepsPositions: boolean
  readonly #c: LogFeedComponents
  readonly #sources = new Map<string, Source>()
  readonly #positions: PositionStore | undefined
  readonly #writer: WriteBehind | undefined
  #departed: CursorExpiry | undefined
  #from: LogStart
  /** Whether an earlier process has created the position. Only a wall clock could tell how long ago. */
  #isResumed = false
  #isClosed = false
  #progressTimer: Timer | undefined
  #graceTimers: Set<Timer> | undefined

  /** `from` is undefined for a subscription that keeps no positions. */
  constructor(
    components: LogFeedComponents,
    id: number,
    subscription: ReliableSubscription,
    from: LogStart | undefined,
    positions: PositionStore | undefined
  ) {
    const { clock, limits } = (this.#c = components)
    this.id = id
    this.subscription = subscription
    this.keepsPositions = from !== undefined
    this.#from = from ?? FROM_NOW
    this.#positions = positions
    const write = (publishers: readonly string[]): Promise<void> => this.#write(publishers)
    this.#writer = positions && new WriteBehind({ clock, linger: limits.log.cursor, retry: RETRY_MS, write })
    for (const { publisher, epoch, sequence, run = -1 } of from?.after ?? []) {
      const history = Number.isSafeInteger(run) && run >= 0 ? [{ run, sequence }] : []
      if (publisher !== REPLICATED_LOG) this.#add(publisher, { epoch, sequence, history })
    }
  }

  /** Whether the subscription may start anywhere but at the end of a log. */
  get seeks(): boolean {
    return this.#isResumed || this.#from.kind !== 'now'
  }

  /** Loads or creates a durable position. Rejects with `ERR_STORAGE`, or `ERR_CONFIG` if it has another pattern. */
  async load(): Promise<void> {
    const { steady, clock, view, self } = this.#c
    const { pattern, created } = this.subscription
    const positions = this.#positions!
    const stored = await positions.load()
    if (this.#isClosed) return
    if (stored === undefined) {
      const record = { pattern, created: await positions.toStored(created, steady), from: this.#from }
      if (!this.#isClosed) await positions.write([positions.creation(record)])
      return
    }
    if (stored.pattern !== pattern) {
      const message = `name: this durable subscription already exists with the pattern "${stored.pattern}". Use that pattern or another name.`
      throw new MeshError('ERR_CONFIG', message, { details: { key: 'name', pattern: stored.pattern } })
    }
    this.#isResumed = true
    this.#from = stored.from
    const now = clock.now()
    for (const [publisher, at] of [...stored.positions].sort(
      ([, a], [, b]) => (a.aliveAt ?? now) - (b.aliveAt ?? now)
    )) {
      const source = this.#add(publisher, at)
      if (at.stake === 'unreported') this.#reportReplaced(source)
      if (publisher === self || view.knows(publisher)) this.up(source)
      else this.#left(source, at.aliveAt ?? now)
      if (source.isBehind && publisher !== self && !view.knows(publisher) && !view.isAbsent(publisher))
        this.#awaitReturn(source)
    }
    this.#forgetDeparted()
  }

  #add(publisher: string, at?: LogCheckpoint): Source {
    const source = new Source(this, publisher, at)
    this.#sources.set(publisher, source)
    this.#c.added(source)
    return source
  }

  /**
   * Returns the source if the publisher's next frame, on this link, continues after the entry `after`. Otherwise the
   * source seeks. A new one need not if the cursor begins at 0, or if the publisher has heard of the subscription in time.
   */
  follow(publisher: string, header: LogHeader, after: number, link: object): Source | undefined {
    const source = this.#sources.get(publisher) ?? this.#add(publisher)
    if (source.logId === undefined && source.seek === undefined && (after === 0 || this.#isKnownInTime(publisher)))
      this.#place(source, header, after, 'at')
    if (source.session === header.session) {
      source.note(header)
      if (source.received === after && source.seek === undefined) return source
    }
    this.#seek(source, link)
    return undefined
  }

  #isKnownInTime(publisher: string): boolean {
    if (this.#isResumed || !startsAtCreation(publisher, this.#from)) return false
    return !this.#c.view.learnsLate(publisher, this.subscription.created)
  }

  /** A link loses nothing while it is open, so a seek is repeated only on another one. */
  #seek(source: Source, link: object): void {
    if (source.seek?.link === link) return
    source.seek = { link: undefined }
    this.#c.answer(source)
  }

  #place(source: Source, header: LogHeader, position: number, kind: CursorNotice['kind']): void {
    if (source.logId === undefined && !startsAtCreation(source.publisher, this.#from)) source.start = this.#from
    source.seek = undefined
    this.#departed?.back(source.publisher)
    source.lastFinished = Math.min(source.lastFinished, position)
    if (source.place(header, position, kind)) {
      source.start = undefined
      this.#c.emit({ kind: 'lost', publisher: source.publisher, channel: undefined, packets: undefined })
      if (source.stake === 'matched') this.#reportReplaced(source)
    }
    if (source.stake === 'complete') source.stake = 'matched'
    this.#writer?.changed(source.publisher)
  }

  notice(publisher: string, header: LogHeader, { kind, after, to, messages }: CursorNotice, link: object): void {
    const asking = this.#sources.get(publisher)
    if ((kind === 'started' || kind === 'diverged') && asking?.seek?.link === link) {
      this.#place(asking, header, to, kind)
      this.#c.answer(asking)
      return
    }
    // A new source starts at `after`, and may then find that entries were lost with a link.
    if (kind === 'at' && asking === undefined) this.follow(publisher, header, after, link)
    const source = this.follow(publisher, header, kind === 'at' ? to : after, link)
    if (source === undefined) return
    this.#c.answer(source)
    if (kind === 'at' || kind === 'started' || kind === 'diverged') return
    // A gap holds the position back, like a message, until the application has seen it.
    source.receive(to, undefined)
    const offset = this.keepsPositions ? { publisher, epoch: header.log, sequence: to, time: 0 } : undefined
    if (kind === 'evicted') this.#c.emit({ kind: 'lost', publisher, channel: undefined, packets: messages })
    this.subscription.missed(publisher, kind, messages, offset)
  }

  backlog(publisher: string, session: number, { last, run, messages }: CursorBacklog): void {
    // The report may overtake the publisher's first entry.
    const source = this.#sources.get(publisher) ?? this.#add(publisher)
    if (source.session !== session && source.seek === undefined && source.logId !== undefined) return
    // A crash may lose entries that the reader has only heard of.
    if (source.session === session && run > 0) source.history = extendHistory(source.history, [{ run, sequence: last }])
    source.head = last
    source.backlog = messages
    if (source.isBehind && source.stake === 'unmatched') source.stake = 'matched'
    this.#writer?.changed(publisher)
    if (!source.isBehind) this.#c.answer(source)
    this.subscription.review()
  }

  /** The `count` entries up to `last` have reached this node. Some may wait for their causal predecessors. */
  expect(publisher: string, session: number, last: number, count: number): void {
    const source = this.#sources.get(publisher) ?? this.#add(publisher)
    const isCurrent = source.session === session || source.logId === undefined
    if (!isCurrent || last <= Math.max(source.head, source.received) || this.subscription.isFinishing) return
    source.head = last
    source.backlog += count
  }

  /** Whether the source's next entries can be queued. Otherwise it stays where it is, and the publisher keeps them. */
  admits(source: Source, link: object): boolean {
    const { subscription } = this
    if (subscription.isFinishing && !this.#finishes(source)) return false
    if (!subscription.isOverfull) return true
    this.#seek(source, link)
    return false
  }

  /** Whether a subscription that is closing still reads the source's backlog, which no successor would get. */
  #finishes(source: Source): boolean {
    return this.#positions === undefined && source.isBehind && this.subscription.finishesBacklog
  }

  /** Like `entry` for each entry of the block. `allowed` is undefined if the access rules refuse none. */
  entries(
    source: Source,
    first: number,
    time: number,
    topic: string,
    block: EntryBlock,
    backlogSince: number,
    allowed: readonly boolean[] | undefined
  ): void {
    const { subscription } = this
    if (!this.keepsPositions && !allowed && subscription.offerBlock(source, first, topic, block, backlogSince)) {
      if (source.stake === 'unmatched') source.stake = 'matched'
      source.receive(first + block.length - 1, undefined, block.length)
      return
    }
    for (let i = 0; i < block.length; i++) {
      // A filter may keep one entry, which would keep its whole block alive.
      const bytes = subscription.selective ? block.at(i).slice() : block.at(i)
      this.entry(source, first + i, time, topic, bytes, block.head, backlogSince, allowed?.[i] ?? true)
    }
  }

  /** `isAllowed` is false if the access rules refuse the entry. */
  entry(
    source: Source,
    sequence: number,
    time: number,
    topic: string,
    bytes: Uint8Array,
    head: Head | undefined,
    backlogSince: number,
    isAllowed: boolean
  ): void {
    const { publisher, start } = source
    if (source.stake === 'unmatched') source.stake = 'matched'
    if (!isAllowed && source.refused.length < MAX_BATCH_MESSAGES) source.refused.push(sequence)
    const run = this.keepsPositions ? runOf(source.history, sequence) : undefined
    const isNew = source.receive(sequence, run)
    const offset = this.keepsPositions ? { publisher, epoch: source.logId!, sequence, time, run } : undefined
    const isEarly = start !== undefined && (start.kind === 'time' ? time : sequence) < start.value
    const isQueued =
      isNew &&
      isAllowed &&
      !isEarly &&
      this.subscription.offerEntry(source, sequence, topic, bytes, head, offset, offset ? STORED : backlogSince)
    if (offset === undefined) return
    if (isQueued) this.#writer?.changed(publisher)
    else this.settled(offset)
  }

  settled({ publisher, epoch, sequence, run }: LogOffset): void {
    this.#sources.get(publisher)?.settle(epoch, sequence, run)
    this.#writer?.changed(publisher)
  }

  #stateOf(source: Source): CursorAck['state'] {
    const { subscription } = this
    const isDurable = this.#positions !== undefined
    if (subscription.isFinishing && !this.#finishes(source)) return isDurable ? 'paused' : 'idle'
    if (!subscription.isFullFor(source.publisher)) return 'reading'
    if (subscription.isIdle && !isDurable) return 'idle'
    // A stopping publisher hands its backlog over.
    return source.isEnding && !subscription.isOverfull ? 'reading' : 'paused'
  }

  /** Describes what the publisher must be told now, on this link. */
  answerOf(source: Source, link: object): CursorAck | Seek | undefined {
    const { id } = this
    if (source.seek?.link !== undefined) return undefined
    if (source.seek !== undefined) {
      source.seek.link = link
      return { id, log: source.logId ?? 0, history: source.history, creation: undefined, ...this.#startOf(source) }
    }
    const { received } = source
    source.state = this.#stateOf(source)
    const position = (source.released = Math.min(this.#positionOf(source), received))
    return { id, state: source.state, received, position, refused: source.refused.splice(0) }
  }

  /**
   * A live subscription needs no entry that it has queued. One with a backlog still releases them only as it finishes
   * them, so that a full log has room again at its pace, and not in bursts that would crowd out its own handler.
   */
  #positionOf({ received, savedPosition, lastFinished, isEnding, isStored, isBehind, state }: Source): number {
    if (this.#positions !== undefined) return isStored || !isEnding ? savedPosition : received
    return (isBehind || this.subscription.isBacklogged) && state !== 'idle' && !isEnding ? lastFinished : received
  }

  #startOf({ logId, received, publisher }: Source): Pick<Seek, 'start' | 'value'> & Partial<Seek> {
    const { kind, value } = this.#from
    if (logId !== undefined) return { start: 'position', value: received }
    const isFromCreation = kind === 'now' || startsAtCreation(publisher, this.#from)
    // A position in no log asks for all of this one, and makes a gap of what it has evicted.
    if (this.#isResumed && (isFromCreation || kind === 'start')) return { start: 'position', value: 0 }
    if (!isFromCreation) return { start: kind, value }
    return { start: 'creation', value: 0, creation: this.#c.steady.creationOf(this.subscription.created) }
  }

  /** Tells the publishers if the subscription's queue has become full or has room again. */
  review(): void {
    for (const source of this.#sources.values()) if (source.state !== this.#stateOf(source)) this.#c.answer(source)
  }

  /** A subscription with a backlog has finished a message. */
  progressed(): void {
    this.#progressTimer ??= this.#c.clock.after(PROGRESS_INTERVAL_MS, () => {
      this.#progressTimer = undefined
      for (const source of this.#sources.values())
        if (source.state !== 'reading' || source.released < source.received) this.#c.answer(source)
    })
  }

  /** The publisher has left the view. If this node `witnessed` its end, it has published nothing unheard. */
  down(source: Source, witnessed: boolean): void {
    if (witnessed) source.isEnding = true
    if (witnessed && !source.isBehind && source.stake === 'matched') source.stake = 'complete'
    this.#left(source, this.#c.clock.now())
    this.#writer?.changed(source.publisher)
    this.#forgetDeparted()
  }

  #left({ publisher }: Source, since: number): void {
    this.#departed ??= new CursorExpiry(this.#c.limits.log.retention.age)
    this.#departed.left(publisher, since)
  }

  /** The publisher is in the view. If its log was replaced, it has no entry that would make it contact this node. */
  up(source: Source): void {
    this.#departed?.back(source.publisher)
    if (source.session === undefined && source.stake === 'matched') this.#c.ask(source)
  }

  /** The publisher is no longer reconnecting. */
  gone(source: Source): void {
    source.isEnding = true
    source.session = undefined
    this.#awaitReturn(source)
    this.subscription.review()
  }

  #awaitReturn(source: Source): void {
    const { clock, emit } = this.#c
    const { subscription } = this
    const { publisher, resets } = source
    const isMissing = (): boolean =>
      source.session === undefined && source.head > Math.max(source.received, source.reportedTo)
    const timer = clock.after(RESTART_GRACE_MS, () => {
      this.#graceTimers!.delete(timer)
      if (!isMissing() || source.stake === 'unreported') return
      const { owner, pattern } = subscription
      const [from, to] = [source.received + 1, source.head]
      emit({ kind: 'publications-unavailable', owner, pattern, publisher, from, to })
      subscription.gap(publisher, 'publisher-gone', source.unfetched, () => {
        if (source.resets > resets) return true
        if (!isMissing()) return false
        source.reportedTo = to
        this.#writer?.changed(publisher)
        return true
      })
    })
    ;(this.#graceTimers ??= new Set()).add(timer)
  }

  #reportReplaced(source: Source): void {
    source.stake = 'unreported'
    this.subscription.gap(source.publisher, 'log-replaced', 0, () => {
      source.stake = 'matched'
      this.#writer?.changed(source.publisher)
      return true
    })
  }

  /** Starting again from a fixed sequence number would report a false gap, so such a subscription forgets nothing. */
  #forgetDeparted(): void {
    if (this.#from.kind === 'sequence') return
    for (const publisher of this.#departed?.expired(this.#c.clock.now()) ?? []) {
      const source = this.#sources.get(publisher)!
      if (source.unfinished > 0) continue
      this.#sources.delete(publisher)
      this.#departed!.back(publisher)
      this.#c.removed(source)
      this.#writer?.changed(publisher)
    }
  }

  unfetched(): number {
    return this.#sources.values().reduce((sum, { unfetched }) => sum + unfetched, 0)
  }

  /** The entries that no other process would get if the subscription closed now. `queued` are in its queue. */
  unrepeatable(queued: number): number {
    const sources = this.#sources.values()
    if (this.#positions !== undefined)
      return sources.reduce((sum, one) => sum + (one.isEnding && !one.isStored ? one.unfinished : 0), 0)
    // The backlog of a publisher that is gone counts until its gap has been reported.
    return sources.reduce(
      (sum, one) => sum + (one.session !== undefined || one.head > one.reportedTo ? one.unfetched : 0),
      queued
    )
  }

  offsets(): LogProgress[] {
    return [...(this.keepsPositions ? this.#sources.values() : [])].flatMap((source) => {
      const { publisher, logId: epoch, position: sequence, history, unfetched, resets } = source
      return epoch === undefined
        ? []
        : [{ publisher, epoch, sequence, run: runOf(history, sequence), unfetched, resets }]
    })
  }

  /** Saves the positions in the logs of these publishers, which may then give up the earlier entries. */
  async #write(publishers: readonly string[]): Promise<void> {
    const positions = this.#positions!
    const now = this.#c.clock.now()
    const saved: [Source, number, number][] = []
    const changes = publishers.flatMap((publisher) => {
      const source = this.#sources.get(publisher)
      if (source === undefined) return [positions.without(publisher)]
      const { checkpoint, resets } = source
      if (checkpoint === undefined) return []
      saved.push([source, checkpoint.sequence, resets])
      return [positions.at(publisher, checkpoint, Math.floor(this.#departed?.since(publisher) ?? now))]
    })
    if (changes.length > 0) await positions.write(changes)
    for (const [source, position, resets] of saved) {
      if (source.resets !== resets || source.savedPosition === position) continue
      source.savedPosition = position
      this.#c.answer(source)
    }
  }

  /** Resolves once the positions are saved. Rejects with `ERR_STORAGE`. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#progressTimer?.cancel()
    for (const timer of this.#graceTimers ?? []) timer.cancel()
    for (const source of this.#sources.values()) this.#c.removed(source)
    await this.#writer?.close()
  }
}

const FROM_NOW: LogStart = { kind: 'now', value: 0, publisher: undefined }
