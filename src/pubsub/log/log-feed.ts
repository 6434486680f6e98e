/** Feeds one subscription from the logs of all publishers and saves its cursors. */

import { MeshError } from '../../../protocols/errors.ts'
import { ANY_PUBLISHER } from '../../../protocols/publish-subscribe/constants.ts'
import type { DepartedLog, DepartedLogs } from '../../../protocols/publish-subscribe/messages.ts'
import { REPLICATED_LOG } from '../../../protocols/replicated-topics/constants.ts'
import type { Departure } from '../../membership/core/types.ts'
import { WriteBehind } from '../../storage/store/write-behind.ts'
import type { LogLimits } from '../common/limits.ts'
import type { LogOffset, PubSubEvent } from '../common/types.ts'
import type { FetchCapacity } from '../core/fetch-capacity.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import { CursorExpiry } from './core/cursor-expiry.ts'
import { runOf } from './core/log-history.ts'
import { type FetchResult, type LogCheckpoint, LogReader } from './core/log-reader.ts'
import type { CursorStore } from './cursor-store.ts'
import { FollowedLog, type FollowedLogComponents, type LogAccess } from './followed-log.ts'
import { beginningWith, type LogStart, startsAtCreation } from './log-start.ts'

export interface LogFeedComponents extends LogAccess {
  limits: LogLimits
  pattern: string
  from: LogStart
  /** The subscription's capacity, shared by all publishers. */
  capacity: FetchCapacity
  /** Undefined unless the subscription is durable. */
  cursors: CursorStore | undefined
  subscription: ReliableSubscription
  /** Assigns the reader ID that responses are routed by. */
  register(make: (id: number) => FollowedLog): FollowedLog
  unregister(log: FollowedLog): void
  /** All live members, including this node. */
  members(): string[]
  emit(event: PubSubEvent): void
}

/** Delay before retrying a failed cursor write. */
const RETRY_MS = 1_000

/** Holds one reader per publisher. A stored cursor may lag behind the acknowledgements but is never ahead of them. */
export class LogFeed {
  readonly pattern: string
  readonly #c: LogFeedComponents
  readonly #logs = new Map<string, FollowedLog>()
  /** Shared by all logs, because those of departed publishers are kept for days. */
  readonly #logComponents: FollowedLogComponents
  readonly #live = new Set<string>()
  /** Logs without a match that were resumed from storage, and that may have had one while the subscription was closed. */
  readonly #unwitnessed = new WeakSet<FollowedLog>()
  readonly #departed: CursorExpiry
  /** Batches the cursor writes of a durable subscription. */
  readonly #cursorWriter: WriteBehind | undefined
  #from: LogStart
  /** In steady time. */
  #created: number
  #started = false
  /** Whether it has resumed from stored positions. */
  #isResumed = false
  /** Peers whose list of departed publishers is awaited. */
  readonly #asked = new Set<string>()
  /** Once set, newly discovered publishers are read from the subscription's creation time. */
  #established = false
  #closed = false

  constructor(components: LogFeedComponents) {
    this.#c = components
    this.pattern = components.pattern
    this.#from = components.from
    this.#created = components.steady.now()
    this.#departed = new CursorExpiry(components.limits.retention.age)
    const { clock, cursors, limits, members } = components
    this.#logComponents = {
      ...components,
      replica: cursors && limits.replica,
      others: (publisher) => members().filter((peer) => peer !== publisher),
      capacity: () => this.#creditShare(),
      isFeed: true,
      unavailable: (from, to, log, hasLater) => this.#unavailable(log, from, to, hasLater),
      created: (log) => (log.reader.received === undefined && this.#catchesUp(log) ? this.#created : undefined),
      missed: (log, reason, messages) => {
        // A subscription that asks for the past is owed only what the log still holds.
        const isOwed = reason !== 'retention' || this.#catchesUp(log)
        if (isOwed) this.#c.subscription.gap(log.publisher, reason, messages)
      },
      fetched: (log, fetched) => this.#deliver(log, fetched)
    }
    const write = cursors && ((publishers: readonly string[]) => this.#write(cursors, publishers))
    this.#cursorWriter = write && new WriteBehind({ clock, linger: limits.cursor, retry: RETRY_MS, write })
  }

  /** Whether the publisher was discovered late, and is read from the subscription's creation. */
  #catchesUp({ publisher, reader }: FollowedLog): boolean {
    return reader.startsByTime && startsAtCreation(publisher, this.#from)
  }

  unfetched(): number {
    return this.#logs.values().reduce((sum, { reader }) => sum + reader.unfetched, 0)
  }

  get logs(): Iterable<FollowedLog> {
    return this.#logs.values()
  }

  /**
   * Resolves once every live publisher has answered and durable cursors are saved. Rejects with `ERR_STORAGE` if a new
   * subscription cannot be stored, or `ERR_CONFIG` if its name belongs to another pattern.
   */
  async start(): Promise<void> {
    await this.#resume()
    if (this.#closed) return
    this.#started = true
    const members = this.#c.members()
    // Register all members first, or the first reader would get more than its share of credit.
    for (const peer of members) {
      this.#live.add(peer)
      this.#departed.back(peer)
    }
    for (const peer of members) (this.#logs.get(peer) ?? this.#log(peer, undefined)).up()
    this.#established = true
    // Peers may have more entries of departed publishers.
    for (const log of this.#logs.values()) log.seek()
    for (const peer of members) this.#discover(peer)
    // Only live members can answer.
    await Promise.all(members.map((peer) => this.#logs.get(peer)!.answered?.promise))
    // A failed write is harmless: without a cursor, reading resumes from the creation time.
    await this.#cursorWriter?.attempt()
  }

  async #resume(): Promise<void> {
    const { cursors, pattern, steady } = this.#c
    const now = this.#c.clock.now()
    for (const { publisher, epoch, sequence, run = -1 } of this.#from.after ?? []) {
      if (publisher === REPLICATED_LOG) continue
      const history = Number.isSafeInteger(run) && run >= 0 ? [{ run, sequence }] : []
      this.#log(publisher, { epoch, sequence, history })
      this.#departed.left(publisher, now)
    }
    if (cursors === undefined) return
    const remembered = await cursors.load()
    if (this.#closed) return
    if (remembered === undefined) {
      const created = await cursors.toStored(this.#created, steady)
      if (!this.#closed) await cursors.write([cursors.creation({ pattern, created, from: this.#from })])
      return
    }
    if (remembered.pattern !== pattern) {
      throw new MeshError(
        'ERR_CONFIG',
        `name: this durable subscription already exists with the pattern "${remembered.pattern}". Use that pattern or another name.`,
        {
          details: { key: 'name', pattern: remembered.pattern }
        }
      )
    }
    this.#created = await cursors.fromStored(remembered.created, steady)
    if (this.#closed) return
    this.#isResumed = true
    this.#from = remembered.from
    this.#established = true
    const positions = [...remembered.positions].sort(([, a], [, b]) => (a.aliveAt ?? now) - (b.aliveAt ?? now))
    for (const [publisher, at] of positions) {
      const log = this.#log(publisher, at)
      if (at.stake === 'unreported') this.#reportReplaced(log)
      else if (log.reader.stake === 'unmatched') this.#unwitnessed.add(log)
      this.#departed.left(publisher, at.aliveAt ?? now)
    }
  }

  #log(publisher: string, at: LogCheckpoint | undefined): FollowedLog {
    const begin = beginningWith(publisher, this.#from, this.#established)
    const log = this.#c.register((id) => {
      const reader = new LogReader(id, publisher, this.pattern, begin, at)
      return new FollowedLog(reader, this.#logComponents)
    })
    this.#logs.set(publisher, log)
    return log
  }

  /** Divides the capacity among live publishers. Departed ones supply too little to need a share. */
  #creditShare(): FetchCapacity {
    const { messages, bytes } = this.#c.capacity
    const share = (total: number) => Math.max(1, Math.floor(total / Math.max(1, this.#live.size)))
    return { messages: share(messages), bytes: share(bytes) }
  }

  /** Handles a member that joined. `began` is its start time in wall-clock ms. */
  up(peer: string, began: number): void {
    if (!this.#started || this.#closed) return
    this.#live.add(peer)
    this.#departed.back(peer)
    const log = this.#logs.get(peer) ?? this.#log(peer, undefined)
    log.up()
    // It may have replicas of departed publishers.
    for (const other of this.#logs.values()) other.seek(began)
    this.#discover(peer)
  }

  /** Asks a peer for publishers that came and went while this subscription was closed. */
  #discover(peer: string): void {
    const { ask, steady } = this.#c
    const { kind, value } = this.#from
    if (!this.#isResumed || kind === 'sequence') return
    const { reader } = this.#logs.get(peer)!
    this.#asked.add(peer)
    const since = kind === 'time' ? { value } : { value: 0, creation: steady.creationOf(this.#created) }
    ask(peer, { ...reader.digest(), publisher: ANY_PUBLISHER, ...since })
  }

  departedSince(since: number): DepartedLog[] {
    return [...this.#logs].flatMap(([publisher, { origin, hasEntries, replica }]) => {
      const isRecent =
        (this.#departed.since(publisher) ?? -1) >= Math.max(since, this.#c.clock.now() - this.#c.limits.retention.age)
      return isRecent && hasEntries && origin && replica ? [{ publisher, ...origin }] : []
    })
  }

  discovered(peer: string, { reader, logs }: DepartedLogs): void {
    if (this.#closed || this.#logs.get(peer)?.reader.id !== reader || !this.#asked.delete(peer)) return
    for (const { publisher, epoch, sequence } of logs) {
      if (publisher === '' || this.#logs.has(publisher)) continue
      this.#departed.left(publisher, this.#c.clock.now())
      this.#log(publisher, { epoch, sequence: this.#from.kind === 'start' ? 0 : sequence }).seek()
    }
  }

  down(peer: string, reason: Departure = 'dead', witnessed = false): void {
    this.#asked.delete(peer)
    const own = this.#logs.get(peer)
    own?.reader.fixStart()
    if (own?.isLive) {
      const { reader } = own
      const isCurrent = reader.unfetched === 0 || reader.stake === 'unmatched'
      if (reason === 'evicted' && isCurrent) own.evicted()
      else if (witnessed && isCurrent && reader.stake === 'matched') reader.stake = 'complete'
    }
    if (this.#live.delete(peer)) {
      this.#departed.left(peer, this.#c.clock.now())
      this.#cursorWriter?.changed(peer)
    }
    for (const log of this.#logs.values()) log.down(peer)
  }

  broken(peer: string): void {
    for (const log of this.#logs.values()) log.broken(peer)
  }

  poll(): void {
    for (const log of this.#logs.values()) log.poll()
    // Starting again from a fixed sequence number would report a false gap.
    if (this.#from.kind !== 'sequence') this.#forgetDeparted()
  }

  #forgetDeparted(): void {
    const isSilent = (publisher: string): boolean => {
      const { received, head } = this.#logs.get(publisher)?.reader ?? {}
      return !received?.sequence && !head
    }
    for (const publisher of this.#departed.expired(this.#c.clock.now(), isSilent)) {
      const log = this.#logs.get(publisher)!
      const { position, received } = log.reader
      // Some of its messages are still unacknowledged.
      if (position?.sequence !== received?.sequence) continue
      log.stop()
      this.#c.unregister(log)
      this.#logs.delete(publisher)
      this.#departed.back(publisher)
      this.#cursorWriter?.changed(publisher)
    }
  }

  #deliver(log: FollowedLog, { after, entries, missing, restarted }: FetchResult): void {
    const { subscription, emit } = this.#c
    const { publisher, reader } = log
    const { epoch } = reader.received!
    if (restarted) emit({ kind: 'lost', publisher, channel: undefined, packets: undefined })
    this.#updateStake(log, restarted, entries.length > 0)
    if (missing > 0) {
      emit({ kind: 'lost', publisher, channel: undefined, packets: missing })
      subscription.missed({ publisher, epoch, sequence: after, time: 0 }, missing)
    }
    for (const { sequence, time, topic, bytes } of entries) {
      const offset = { publisher, epoch, sequence, time, run: runOf(reader.history, sequence) }
      const taken = !reader.wasProcessed(sequence) && subscription.offerLogged(publisher, topic, bytes, offset)
      if (!taken) this.settled(offset, bytes.length)
    }
    this.#cursorWriter?.changed(publisher)
  }

  /** Reports a replaced log, unless it was read to its end or its publisher does not publish on the pattern. */
  #updateStake(log: FollowedLog, restarted: boolean, hasMatch: boolean): void {
    const { reader } = log
    if (reader.resets === 0 && log.isLive) this.#unwitnessed.delete(log)
    const isFirstMatchSinceLoss = hasMatch && this.#unwitnessed.delete(log) && reader.resets > 0
    if ((restarted && reader.stake === 'matched') || isFirstMatchSinceLoss) this.#reportReplaced(log)
    else if (reader.stake === 'complete' ? log.isLive : hasMatch && reader.stake === 'unmatched')
      reader.stake = 'matched'
  }

  #reportReplaced({ publisher, reader }: FollowedLog): void {
    reader.stake = 'unreported'
    this.#c.subscription.gap(publisher, 'log-replaced', 0, () => {
      reader.stake = 'matched'
      this.#cursorWriter?.changed(publisher)
      return true
    })
  }

  /** Entries before those that a peer holds are skipped and reported by the reader. */
  #unavailable(log: FollowedLog, from: number, to: number, hasLater: boolean): void {
    const { subscription, emit } = this.#c
    const { owner, pattern } = subscription
    const { publisher, reader } = log
    emit({ kind: 'publications-unavailable', owner, pattern, publisher, from, to })
    if (hasLater || reader.stake !== 'matched') return
    const { resets } = reader
    subscription.gap(publisher, 'publisher-gone', to - from + 1, () => {
      if (reader.resets > resets) return true
      if (log.isLive || reader.unfetched === 0) return false
      reader.reportedTo = to
      this.#cursorWriter?.changed(publisher)
      return true
    })
  }

  /** Advances the cursor and returns credit. `bytes` is undefined for a gap notice. */
  settled({ publisher, epoch, sequence, run }: LogOffset, bytes: number | undefined): void {
    if (this.#closed) return
    const capacity = bytes === undefined ? { messages: 0, bytes: 0 } : { messages: 1, bytes }
    this.#logs.get(publisher)?.settled(epoch, sequence, capacity, run)
    this.#cursorWriter?.changed(publisher)
  }

  /** Saves the cursors of these publishers. */
  async #write(cursors: CursorStore, publishers: readonly string[]): Promise<void> {
    const now = this.#c.clock.now()
    const changes = publishers.flatMap((publisher) => {
      const log = this.#logs.get(publisher)
      if (log === undefined) return [cursors.without(publisher)]
      const position = log.reader.checkpoint
      const aliveAt = Math.floor(this.#departed.since(publisher) ?? now)
      return position === undefined ? [] : [cursors.at(publisher, position, aliveAt)]
    })
    if (changes.length > 0) await cursors.write(changes)
  }

  /** Resolves once the cursors are on disk. Rejects with `ERR_STORAGE`. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    for (const log of this.#logs.values()) {
      log.stop()
      this.#c.unregister(log)
    }
    await this.#cursorWriter?.close()
  }
}
