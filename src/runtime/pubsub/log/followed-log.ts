import type { Entries, Fetch } from '../../../../protocols/publish-subscribe/messages.ts'
import type { Brought, LogPosition, LogReader, Room } from '../../../core/pubsub/log-reader.ts'
import type { RecentLimits } from '../../../core/pubsub/recent.ts'
import { mayHaveHeard } from '../../../core/pubsub/witness.ts'
import type { Clock, Timer } from '../../ports.ts'
import { Replica } from './replica.ts'

export interface FollowedLogComponents {
  clock: Clock
  /** Undefined where nothing is kept for others. */
  replica: RecentLimits | undefined
  ask(peer: string, fetch: Fetch): void
  /** The others that live. */
  others(): Iterable<string>
  room(): Room
  brought(log: FollowedLog, brought: Brought): void
  /** Nobody else has more of it. */
  nobody?(): void
  /** The publisher is gone and no peer holds these entries. */
  unavailable(from: number, to: number): void
  /** True for a subscription that reads logs, false for a gap repair. Only the former passes over unavailable entries. */
  isFeed: boolean
}

/** ms that others are given to tell what they have of a publisher that is gone. A guess: some round trips. */
const DIGEST = 500
/** ms for which an absent publisher is expected back before its entries count as unavailable. */
const RESTART_GRACE_MS = 8_000
/** ms until a reader is opened anew after its link broke: × 2ⁿ, with n at most 4. Guesses, as for numbered batches. */
const RETRY = 250
const SLOWEST_RETRY = 4
/**
 * Others are asked again what they have of a publisher that is gone: after 1, 2, 4 … polls, so many times, which is three hours by the
 * defaults. Guesses.
 */
const SEARCHES = 11

/**
 * One publisher's log as one subscription reads it: from the publisher while it lives, else from whoever has received
 * more of it. Digests first (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", 1987), so that
 * only one of them sends.
 */
export class FollowedLog {
  readonly reader: LogReader
  readonly replica: Replica | undefined
  /** Settles with the first answer, or when there will be none for now. */
  readonly answered = Promise.withResolvers<void>()
  readonly #c: FollowedLogComponents
  /** How much whoever it was last read from instead of the publisher has said to have. */
  aim = 0
  /** Where reading began in the current epoch. */
  origin: LogPosition | undefined
  /** Whether any entry has matched. */
  hasEntries = false
  /** Whom it is read from. */
  #source: string | undefined
  #heard = false
  #tries = 0
  /** Times that others were asked in vain for more since somebody might have had it, and polls until the next. */
  #searches = 0
  #rest = 0
  /** Wall-clock ms when the publisher was last known to live. */
  #livedAt: number
  #timer: Timer | undefined
  /** Who has told what there is, while that is collected. */
  #digests: { peer: string; first: number; last: number }[] | undefined
  /** Monotonic ms since when this reader has missed the publisher. */
  #absentSince: number
  /** The end of the last range reported as unavailable. */
  #reported = 0

  constructor(reader: LogReader, components: FollowedLogComponents) {
    this.reader = reader
    this.#c = components
    this.#livedAt = components.clock.now()
    this.#absentSince = components.clock.monotonic()
    this.replica = components.replica && new Replica(components.replica)
  }

  get publisher(): string {
    return this.reader.publisher
  }

  /** The publisher lives. */
  up(): void {
    if (this.#source !== undefined && this.#source !== this.publisher) this.#c.ask(this.#source, this.reader.leave())
    this.#tries = 0
    this.#reported = 0
    this.reader.rewind()
    this.#read(this.publisher)
  }

  #read(source: string): void {
    this.#digests = undefined
    this.#timer?.cancel()
    this.#timer = undefined
    this.#source = source
    // A gap repair may read stream replicas, whose entries have arrival times and so make no marks.
    if (this.#c.isFeed) this.#c.ask(source, this.reader.presentMark())
    this.#c.ask(source, this.#addressed(this.reader.open(this.#c.room())))
  }

  /** The publisher itself is asked for its own log. */
  #addressed(fetch: Fetch): Fetch {
    return this.#source === this.publisher ? { ...fetch, publisher: '' } : fetch
  }

  /** The peer is gone: what it has not sent must come from elsewhere. */
  down(peer: string): void {
    if (peer === this.publisher) {
      this.#livedAt = this.#c.clock.now()
      this.#absentSince = this.#c.clock.monotonic()
      this.answered.resolve()
    }
    if (peer === this.#source) this.#searchAnew()
  }

  /** Asks the others how much they have. `began`: only if one whose life began then (wall-clock ms) may have heard the publisher. */
  seek(began = 0): void {
    if (this.#source === undefined && mayHaveHeard(began, this.#livedAt)) this.#searchAnew()
  }

  #searchAnew(): void {
    this.#searches = this.#rest = 0
    this.#seek()
  }

  #seek(): void {
    this.#source = undefined
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.reader.received === undefined) {
      this.#c.nobody?.()
      return
    }
    this.#digests = []
    for (const peer of this.#c.others()) this.#c.ask(peer, this.reader.digest())
    this.#timer = this.#c.clock.after(DIGEST, () => this.#choose())
  }

  #choose(): void {
    const digests = this.#digests ?? []
    this.#digests = undefined
    this.#timer = undefined
    const next = this.reader.received!.sequence + 1
    // The smallest gap wins, then the longest replica.
    const [nearest] = digests.sort((a, b) => Math.max(a.first, next) - Math.max(b.first, next) || b.last - a.last)
    const gapEnd = nearest === undefined ? this.reader.head : nearest.first - 1
    const best = gapEnd < next || this.#passGap(next, gapEnd, nearest !== undefined) ? nearest : undefined
    this.aim = best?.last ?? this.aim
    if (best !== undefined) this.#read(best.peer)
    else this.#c.nobody?.()
  }

  /** Reports entries that no peer holds. Returns whether the reader has moved past them. */
  #passGap(from: number, to: number, hasLater: boolean): boolean {
    const { clock, isFeed, unavailable, brought } = this.#c
    const grace = this.#absentSince + RESTART_GRACE_MS - clock.monotonic()
    if (isFeed && grace > 0) {
      this.#timer = clock.after(grace, () => this.#seek())
      return false
    }
    if (to > this.#reported) unavailable(from, to)
    this.#reported = to
    if (!isFeed || !hasLater) return false
    // Skipping gives up the publisher's order, so it waits until the subscriber has nothing else to do.
    if (this.reader.position!.sequence < from - 1) {
      this.#timer = clock.after(RESTART_GRACE_MS, () => this.#seek())
      return false
    }
    brought(this, this.reader.skip(to))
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
    const brought = this.reader.take(frame)
    if (brought === undefined) return
    if (this.origin?.epoch !== frame.epoch) this.origin = { epoch: frame.epoch, sequence: frame.after }
    this.hasEntries ||= frame.entries.length > 0
    this.#heard = true
    this.#tries = 0
    this.replica?.extend(frame.epoch, frame.after, frame.to, frame.entries)
    this.answered.resolve()
    this.#c.brought(this, brought)
  }

  settled(epoch: number, sequence: number, room: Room, time?: number): void {
    this.reader.settle(epoch, sequence, room, time)
    if (this.#source === undefined || !this.reader.due(this.#c.room())) return
    this.#c.ask(this.#source, this.#addressed(this.reader.renew(this.#c.room())))
  }

  /** Nothing may have come for a while: whether it was lost is asked. */
  poll(): void {
    const quiet = !this.#heard
    this.#heard = false
    if (!quiet || this.#timer !== undefined) return
    if (this.#source !== undefined) this.#renew(this.#source)
    else if (this.#searches < SEARCHES && --this.#rest <= 0) {
      this.#rest = 2 ** this.#searches++
      this.#seek()
    }
  }

  #renew(source: string): void {
    const { received, unfetched } = this.reader
    if (received === undefined) this.#read(source)
    else if (source !== this.publisher && received.sequence >= this.aim && unfetched > 0) {
      // This replica is exhausted, and more is known to exist.
      this.#c.ask(source, this.reader.leave())
      this.#searchAnew()
    } else this.#c.ask(source, this.#addressed(this.reader.renew(this.#c.room())))
  }

  /** A link to the peer is gone, and perhaps what was on it. */
  broken(peer: string): void {
    if (peer === this.#source) this.#retry()
  }

  #retry(): void {
    const source = this.#source!
    const ms = RETRY * 2 ** Math.min(this.#tries, SLOWEST_RETRY)
    this.#timer ??= this.#c.clock.after(ms, () => {
      this.#tries++
      this.#read(source)
    })
  }

  stop(): void {
    this.#timer?.cancel()
    if (this.#source !== undefined) this.#c.ask(this.#source, this.reader.leave())
    this.#source = undefined
    this.#digests = undefined
    this.answered.resolve()
  }
}
