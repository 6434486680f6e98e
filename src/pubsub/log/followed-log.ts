/** Reads one publisher's log for one subscription, falling back to peers' replicas. */

import type { Entries, Fetch } from '../../../protocols/publish-subscribe/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { GapReason } from '../common/gaps.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { FetchCapacity } from '../core/fetch-capacity.ts'
import { mayHaveReceived } from '../core/may-have-received.ts'
import type { FetchResult, LogPosition, LogReader } from './core/log-reader.ts'
import type { LogTailLimits } from './core/log-tail.ts'
import { LogReplica } from './log-replica.ts'

/** What every reader of a remote log needs. */
export interface LogAccess {
  clock: Clock
  steady: SteadyClock
  /** Sends a fetch request. The peer may be this node. */
  ask(peer: string, fetch: Fetch): void
  /** Calls `expired` when the peers have had `timeout` ms to answer, beyond the time that the network takes. */
  afterAnswers(timeout: number, peers: readonly string[], expired: () => void): Timer
  /** Whether the publisher is reconnecting, so that its entries are only late. */
  isAbsent?(publisher: string): boolean
  /** Whether the publisher's role is being fetched from the peer whose replica is about to be read. */
  awaitsRole?(publisher: string, source: string): boolean
}

export interface FollowedLogComponents extends LogAccess {
  /** Undefined if no replica is kept. */
  replica: LogTailLimits | undefined
  /** The live peers. */
  others(publisher: string): Iterable<string>
  capacity(): FetchCapacity
  fetched(log: FollowedLog, fetched: FetchResult): void
  /** The subscription's creation in steady time, if the source is to leave out the entries before it. */
  created(log: FollowedLog): number | undefined
  /** Called when no peer has further entries. */
  exhausted?(): void
  /** The publisher is gone and no peer holds these entries. `hasLater` is true if a peer holds the ones after them. */
  unavailable(from: number, to: number, log: FollowedLog, hasLater: boolean): void
  /** The publisher reports matching publications that are not in its log. */
  missed(log: FollowedLog, reason: GapReason, messages: number): void
  /**
   * True for a subscription that reads logs, false for a gap repair. Only the former passes over unavailable entries.
   */
  isFeed: boolean
}

/** How long to collect peers' digests. */
const DIGEST_WAIT_MS = 500
/** ms for which an absent publisher is expected back before its entries count as unavailable. */
const RESTART_GRACE_MS = 8_000
/** Exponential backoff for reopening a reader after a link failure. */
const RETRY_MS = 250
const MAX_BACKOFF_EXPONENT = 4
/** Searches for replicas repeat after 1, 2, 4, ... polls, for about three hours by default. */
const MAX_SEARCHES = 11

/**
 * Reads from the publisher while it is alive, and otherwise from a peer that has more. It collects digests first, so
 * that only one peer sends entries (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", 1987).
 */
export class FollowedLog {
  readonly reader: LogReader
  readonly replica: LogReplica | undefined
  /** Resolves on the first response, when the publisher leaves, or on stop. Undefined afterwards. */
  answered: PromiseWithResolvers<void> | undefined = Promise.withResolvers()
  readonly #c: FollowedLogComponents
  /** The last sequence number of the chosen replica. */
  replicaEnd = 0
  /** Where reading began in the current log. */
  origin: LogPosition | undefined
  /** Whether any entry has matched. */
  hasEntries = false
  /** The peer being read. */
  #source: string | undefined
  #hasAnswered = false
  #tries = 0
  /** The number of unsuccessful searches, and the polls left until the next. */
  #searches = 0
  #pollsUntilSearch = 0
  /** When the publisher was last known to be alive, in wall-clock ms. */
  #aliveAt: number
  #timer: Timer | undefined
  /** Defined while digests are being collected. */
  #digests: { peer: string; first: number; last: number }[] | undefined
  /** Monotonic ms since when this reader has missed the publisher. */
  #absentSince: number
  /** The publisher is alive, but no longer in the view. */
  #isEvicted = false
  /** The end of the last range reported as unavailable. */
  #reported = 0

  constructor(reader: LogReader, components: FollowedLogComponents) {
    this.reader = reader
    this.#c = components
    this.#aliveAt = components.clock.now()
    this.#absentSince = components.clock.monotonic()
    this.replica = components.replica && new LogReplica(components.replica)
  }

  get publisher(): string {
    return this.reader.publisher
  }

  /** Whether the publisher itself is being read. */
  get isLive(): boolean {
    return this.#source === this.publisher
  }

  missed(reason: GapReason, messages: number): void {
    this.#c.missed(this, reason, messages)
  }

  /** Stops reading a publisher that was evicted from the view. It returns to the view if it publishes on the pattern. */
  evicted(): void {
    this.stop()
    this.#timer = undefined
    this.#isEvicted = true
  }

  /** Switches to the publisher, which is alive. */
  up(): void {
    if (this.#source !== undefined && this.#source !== this.publisher) this.#c.ask(this.#source, this.reader.leave())
    this.#tries = 0
    this.#reported = 0
    this.#isEvicted = false
    this.reader.rewind()
    this.#read(this.publisher)
  }

  #read(source: string): void {
    this.#digests = undefined
    this.#timer?.cancel()
    this.#timer = undefined
    this.#source = source
    const { ask, steady, capacity, isFeed } = this.#c
    const created = this.#c.created(this)
    const creation = created === undefined ? undefined : steady.creationOf(created)
    // A gap repair may read stream replicas, which have no history.
    const history = isFeed ? this.reader.history : undefined
    ask(source, this.#addressed({ ...this.reader.open(capacity()), history, creation }))
  }

  /** An empty `publisher` field requests the peer's own log. */
  #addressed(fetch: Fetch): Fetch {
    return this.#source === this.publisher ? { ...fetch, publisher: '' } : fetch
  }

  /** Looks for another source if the current one has left. */
  down(peer: string): void {
    if (peer === this.publisher) {
      this.#aliveAt = this.#c.clock.now()
      this.#absentSince = this.#c.clock.monotonic()
      this.#answer()
    }
    if (peer === this.#source) this.#restartSearch()
  }

  /** Searches for replicas. With `began`, does so only if a peer started at that wall-clock time could have one. */
  seek(began = 0): void {
    if (this.#source === undefined && mayHaveReceived(began, this.#aliveAt)) this.#restartSearch()
  }

  #restartSearch(): void {
    this.#searches = this.#pollsUntilSearch = 0
    this.#seek()
  }

  #seek(): void {
    this.#source = undefined
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.reader.received === undefined || this.#isEvicted) {
      this.#c.exhausted?.()
      return
    }
    this.#digests = []
    const peers = [...this.#c.others(this.publisher)]
    for (const peer of peers) this.#c.ask(peer, this.reader.digest())
    this.#timer = this.#c.afterAnswers(DIGEST_WAIT_MS, peers, () => this.#choose())
  }

  #choose(): void {
    const digests = this.#digests ?? []
    this.#digests = undefined
    this.#timer = undefined
    const next = this.reader.received!.sequence + 1
    // The smallest gap wins, then the longest replica.
    const [nearest] = digests.sort((a, b) => Math.max(a.first, next) - Math.max(b.first, next) || b.last - a.last)
    if (nearest !== undefined && this.#c.awaitsRole?.(this.publisher, nearest.peer)) {
      // Without the role, the entries would be skipped as forbidden.
      this.#timer = this.#c.clock.after(RETRY_MS, () => this.#seek())
      return
    }
    const gapEnd = nearest === undefined ? this.reader.head : nearest.first - 1
    const best = gapEnd < next || this.#passGap(next, gapEnd, nearest !== undefined) ? nearest : undefined
    this.replicaEnd = best?.last ?? this.replicaEnd
    if (best !== undefined) this.#read(best.peer)
    else this.#c.exhausted?.()
  }

  /** Reports entries that no peer holds. Returns whether the reader has moved past them. */
  #passGap(from: number, to: number, hasLater: boolean): boolean {
    const { clock, isFeed, unavailable, fetched } = this.#c
    const grace = this.#c.isAbsent?.(this.publisher)
      ? RESTART_GRACE_MS
      : this.#absentSince + RESTART_GRACE_MS - clock.monotonic()
    if (isFeed && grace > 0) {
      this.#timer = clock.after(grace, () => this.#seek())
      return false
    }
    if (to > this.#reported) unavailable(from, to, this, hasLater)
    this.#reported = to
    if (!isFeed || !hasLater) return false
    // Skipping gives up the publisher's order, so it waits until the subscriber has nothing else to do.
    if (this.reader.position!.sequence < from - 1) {
      this.#timer = clock.after(RESTART_GRACE_MS, () => this.#seek())
      return false
    }
    fetched(this, this.reader.skip(to))
    return true
  }

  entries(peer: string, frame: Entries): void {
    const { received } = this.reader
    if (this.#digests !== undefined) {
      this.#noteDigest(peer, frame)
      return
    }
    if (peer !== this.#source) return
    const foreign = peer !== this.publisher
    if (frame.turn === 0) {
      if (foreign) this.#source = undefined
      else this.#retry()
    } else if (foreign && (frame.epoch !== received?.epoch || frame.after !== received.sequence)) {
      this.#source = undefined
    } else this.#take(frame)
  }

  #noteDigest(peer: string, { epoch, first, last }: Entries): void {
    const { reader } = this
    if (epoch !== reader.received?.epoch || last <= reader.received.sequence) return
    reader.head = Math.max(reader.head, last)
    if (first <= last && peer !== this.publisher) this.#digests!.push({ peer, first, last })
  }

  #take(frame: Entries): void {
    const fetched = this.reader.take(frame)
    if (fetched === undefined) return
    if (this.origin?.epoch !== frame.epoch) this.origin = { epoch: frame.epoch, sequence: frame.after }
    this.hasEntries ||= frame.entries.length > 0
    this.#hasAnswered = true
    this.#tries = 0
    this.replica?.extend(frame.epoch, frame.after, frame.to, frame.entries)
    if (this.replica !== undefined && this.reader.history.length > 0) this.replica.history = this.reader.history
    this.#answer()
    this.#c.fetched(this, fetched)
  }

  settled(logId: number, sequence: number, capacity: FetchCapacity, run?: number): void {
    this.reader.settle(logId, sequence, capacity, run)
    if (this.#source === undefined || !this.reader.due(this.#c.capacity())) return
    this.#c.ask(this.#source, this.#addressed(this.reader.renew(this.#c.capacity())))
  }

  /** Repeats the request or search if nothing has arrived since the last poll. */
  poll(): void {
    const quiet = !this.#hasAnswered
    this.#hasAnswered = false
    if (!quiet || this.#timer !== undefined) return
    if (this.#source !== undefined) this.#renew(this.#source)
    else if (this.#searches < MAX_SEARCHES && --this.#pollsUntilSearch <= 0) {
      this.#pollsUntilSearch = 2 ** this.#searches++
      this.#seek()
    }
  }

  #renew(source: string): void {
    const { received, unfetched } = this.reader
    // Reopening would discard a first answer that is still travelling.
    if (source !== this.publisher && received!.sequence >= this.replicaEnd && unfetched > 0) {
      // This replica is exhausted, and more is known to exist.
      this.#c.ask(source, this.reader.leave())
      this.#restartSearch()
    } else this.#c.ask(source, this.#addressed(this.reader.renew(this.#c.capacity())))
  }

  /** Handles a closed link, whose frames may have been lost. */
  broken(peer: string): void {
    if (peer === this.#source) this.#retry()
  }

  #retry(): void {
    const source = this.#source!
    const ms = backoff(RETRY_MS, Math.min(this.#tries, MAX_BACKOFF_EXPONENT))
    this.#timer ??= this.#c.clock.after(ms, () => {
      this.#tries++
      this.#read(source)
    })
  }

  #answer(): void {
    this.answered?.resolve()
    this.answered = undefined
  }

  stop(): void {
    this.#timer?.cancel()
    if (this.#source !== undefined) this.#c.ask(this.#source, this.reader.leave())
    this.#source = undefined
    this.#digests = undefined
    this.#answer()
  }
}
