import { MeshError } from '../../../../protocols/errors.ts'
import { ANY_PUBLISHER } from '../../../../protocols/publish-subscribe/constants.ts'
import type { DepartedLog, DepartedLogs, Fetch } from '../../../../protocols/publish-subscribe/messages.ts'
import { Departed } from '../../../core/pubsub/departed.ts'
import { type Brought, type LogCheckpoint, LogReader, type Room } from '../../../core/pubsub/log-reader.ts'
import { mayHaveHeard } from '../../../core/pubsub/witness.ts'
import type { Clock } from '../../ports.ts'
import { WriteBehind } from '../../storage/write-behind.ts'
import type { AssuredSubscription } from '../assured-subscription.ts'
import type { LogLimits } from '../limits.ts'
import type { LogPlace, PubSubEvent } from '../types.ts'
import type { CursorStore } from './cursor-store.ts'
import { FollowedLog } from './followed-log.ts'
import { beginningWith, type From } from './from.ts'

export interface LogFeedComponents {
  clock: Clock
  limits: LogLimits
  pattern: string
  from: From
  /** What the subscription may hold of all publishers together. */
  room: Room
  /** Undefined for a subscription that is not durable. */
  cursors: CursorStore | undefined
  subscription: AssuredSubscription
  /** Gives the reader its name, under which entries come for it. */
  register(make: (id: number) => FollowedLog): FollowedLog
  unregister(log: FollowedLog): void
  ask(peer: string, fetch: Fetch): void
  /** Everybody that lives, this node included. */
  members(): string[]
  emit(event: PubSubEvent): void
}

/** ms until how far a subscription is is written again, where it could not be. A guess. */
const AGAIN = 1_000

/**
 * All logs that one subscription reads, one for each publisher, and how far it is with each: what it has acknowledged is
 * written later, never earlier.
 */
export class LogFeed {
  readonly pattern: string
  readonly #c: LogFeedComponents
  readonly #logs = new Map<string, FollowedLog>()
  readonly #live = new Set<string>()
  readonly #departed: Departed
  /** Of a durable subscription: how far it is with each publisher. */
  readonly #behind: WriteBehind | undefined
  #from: From
  #created: number
  #started = false
  /** Wall-clock ms when it resumed from stored positions; undefined for a new subscription. */
  #resumedAt: number | undefined
  /** Peers whose list of departed publishers is awaited. */
  readonly #asked = new Set<string>()
  /** Whom it meets from now on has published before, and after, the subscription was made. */
  #established = false
  #closed = false

  constructor(components: LogFeedComponents) {
    this.#c = components
    this.pattern = components.pattern
    this.#from = components.from
    this.#created = Math.floor(components.clock.now())
    this.#departed = new Departed(components.limits.retention.age)
    const { clock, cursors, limits } = components
    const write = cursors && ((publishers: readonly string[]) => this.#write(cursors, publishers))
    this.#behind = write && new WriteBehind({ clock, linger: limits.cursor, retry: AGAIN, write })
  }

  unfetched(): number {
    return this.#logs.values().reduce((sum, { reader }) => sum + reader.unfetched, 0)
  }

  get logs(): Iterable<FollowedLog> {
    return this.#logs.values()
  }

  /**
   * Resolves once every publisher that lives knows where this subscription is, and, where it is durable, the disk does.
   * `ERR_STORAGE` where a new one cannot be remembered, `ERR_CONFIG` where one of that name has another pattern.
   */
  async start(): Promise<void> {
    await this.#resume()
    if (this.#closed) return
    this.#started = true
    const members = this.#c.members()
    // All of them before the first is read, which would be given more than its share.
    for (const peer of members) {
      this.#live.add(peer)
      this.#departed.back(peer)
    }
    for (const peer of members) (this.#logs.get(peer) ?? this.#log(peer, undefined)).up()
    this.#established = true
    // Of publishers that are gone others may have received more.
    for (const log of this.#logs.values()) log.seek()
    for (const peer of members) this.#discover(peer)
    // Who is gone answers nothing, and publishes nothing.
    await Promise.all(members.map((peer) => this.#logs.get(peer)!.answered.promise))
    // Should it not get there now: what was published since the subscription was made is read all the same.
    await this.#behind?.attempt()
  }

  async #resume(): Promise<void> {
    const { cursors, pattern } = this.#c
    const now = this.#c.clock.now()
    for (const { publisher, epoch, sequence, time = 0 } of this.#from.after ?? []) {
      const mark = Number.isSafeInteger(time) && time > 0 ? { sequence, time } : undefined
      this.#log(publisher, { epoch, sequence, mark })
      this.#departed.left(publisher, now)
    }
    if (cursors === undefined) return
    const remembered = await cursors.load()
    if (this.#closed) return
    if (remembered === undefined) {
      await cursors.write([cursors.made({ pattern, created: this.#created, from: this.#from })])
      return
    }
    if (remembered.pattern !== pattern) {
      throw new MeshError('ERR_CONFIG', `name: this durable subscription is to ${remembered.pattern}`, {
        details: { key: 'name', pattern: remembered.pattern }
      })
    }
    this.#created = remembered.created
    this.#resumedAt = now
    this.#from = remembered.from
    this.#established = true
    const positions = [...remembered.positions].sort(([, a], [, b]) => (a.lived ?? now) - (b.lived ?? now))
    for (const [publisher, at] of positions) {
      this.#log(publisher, at)
      this.#departed.left(publisher, at.lived ?? now)
    }
  }

  #log(publisher: string, at: LogCheckpoint | undefined): FollowedLog {
    const { clock, limits, cursors, ask, members, register } = this.#c
    const begin = beginningWith(publisher, this.#from, this.#created, this.#established)
    const log = register((id) => {
      const reader = new LogReader(id, publisher, this.pattern, begin, at)
      return new FollowedLog(reader, {
        ...{ clock, ask, replica: cursors && limits.replica },
        others: () => members().filter((peer) => peer !== publisher),
        room: () => this.#room(),
        isFeed: true,
        unavailable: (from, to) => {
          const { owner, pattern } = this.#c.subscription
          this.#c.emit({ kind: 'publications-unavailable', owner, pattern, publisher, from, to })
        },
        brought: (log, brought) => this.#brought(log, brought)
      })
    })
    this.#logs.set(publisher, log)
    return log
  }

  /** The share of each publisher that lives of what the subscription may hold: those that are gone bring next to nothing. */
  #room(): Room {
    const { messages, bytes } = this.#c.room
    const share = (whole: number) => Math.max(1, Math.floor(whole / Math.max(1, this.#live.size)))
    return { messages: share(messages), bytes: share(bytes) }
  }

  /** A member lives, since `began`: wall-clock ms. */
  up(peer: string, began: number): void {
    if (!this.#started || this.#closed) return
    this.#live.add(peer)
    this.#departed.back(peer)
    const log = this.#logs.get(peer) ?? this.#log(peer, undefined)
    log.up()
    // It may have more of those that are gone.
    for (const other of this.#logs.values()) other.seek(began)
    this.#discover(peer, began)
  }

  /** Asks a peer, running since `began`, for publishers that came and went while this subscription was closed. */
  #discover(peer: string, began = 0): void {
    const { kind } = this.#from
    if (this.#resumedAt === undefined || !mayHaveHeard(began, this.#resumedAt) || kind === 'sequence') return
    const since = kind === 'time' ? this.#from.value : this.#created
    this.#asked.add(peer)
    this.#c.ask(peer, { ...this.#logs.get(peer)!.reader.digest(), publisher: ANY_PUBLISHER, value: since })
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

  down(peer: string): void {
    this.#asked.delete(peer)
    if (this.#live.delete(peer)) {
      this.#departed.left(peer, this.#c.clock.now())
      this.#behind?.changed(peer)
    }
    for (const log of this.#logs.values()) log.down(peer)
  }

  broken(peer: string): void {
    for (const log of this.#logs.values()) log.broken(peer)
  }

  poll(): void {
    for (const log of this.#logs.values()) log.poll()
    // A number to begin from would be told as missed again.
    if (this.#from.kind !== 'sequence') this.#forgetDeparted()
  }

  #forgetDeparted(): void {
    const isSilent = (publisher: string): boolean => (this.#logs.get(publisher)?.reader.received?.sequence ?? 0) === 0
    for (const publisher of this.#departed.forgettable(this.#c.clock.now(), isSilent)) {
      const log = this.#logs.get(publisher)!
      const { position, received } = log.reader
      // Something of it waits for its reader.
      if (position?.sequence !== received?.sequence) continue
      log.stop()
      this.#c.unregister(log)
      this.#logs.delete(publisher)
      this.#departed.back(publisher)
      this.#behind?.changed(publisher)
    }
  }

  #brought(log: FollowedLog, { after, entries, missing, restarted }: Brought): void {
    const { subscription, emit } = this.#c
    const { publisher, reader } = log
    const { epoch } = reader.received!
    if (restarted) emit({ kind: 'lost', publisher, channel: undefined, packets: undefined })
    if (missing > 0) {
      emit({ kind: 'lost', publisher, channel: undefined, packets: missing })
      subscription.missed({ publisher, epoch, sequence: after, time: 0 }, missing)
    }
    for (const { sequence, time, topic, bytes } of entries) {
      const place = { publisher, epoch, sequence, time }
      const taken = !reader.wasProcessed(sequence) && subscription.offerLogged(publisher, topic, bytes, place)
      if (!taken) this.settled(place, bytes.length)
    }
    this.#behind?.changed(publisher)
  }

  /** The subscription is done with a message of so many bytes; undefined: with the news that some are missing. */
  settled({ publisher, epoch, sequence, time }: LogPlace, bytes: number | undefined): void {
    if (this.#closed) return
    const room = bytes === undefined ? { messages: 0, bytes: 0 } : { messages: 1, bytes }
    this.#logs.get(publisher)?.settled(epoch, sequence, room, time)
    this.#behind?.changed(publisher)
  }

  /** Writes how far it is with these publishers. */
  async #write(cursors: CursorStore, publishers: readonly string[]): Promise<void> {
    const now = this.#c.clock.now()
    const changes = publishers.flatMap((publisher) => {
      const log = this.#logs.get(publisher)
      if (log === undefined) return [cursors.without(publisher)]
      const position = log.reader.checkpoint
      const lived = Math.floor(this.#departed.since(publisher) ?? now)
      return position === undefined ? [] : [cursors.at(publisher, position, lived)]
    })
    if (changes.length > 0) await cursors.write(changes)
  }

  /** Resolves once how far it is is on disk. `ERR_STORAGE`. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    for (const log of this.#logs.values()) {
      log.stop()
      this.#c.unregister(log)
    }
    await this.#behind?.close()
  }
}
