/** Tracks which node stores a gossip map, a rate limit or an agent's local state, also while that node is absent. */

import { MeshError } from '../../protocols/errors.ts'
import type { CopySummary } from '../../protocols/overlay/messages.ts'
import {
  ABSENT,
  ABSENT_PREFIX,
  AGENT_STATE_PREFIX,
  type CopyHolder,
  compareSummaries,
  MAX_ABSENCE_MS,
  MAX_HOLDERS,
  readAbsentEntry,
  readStoredEntry,
  STATE_WRITER_KEY,
  STORED_PREFIX,
  type StoredEntry
} from '../../protocols/overlay/stored-copies.ts'
import type { Clock } from '../base/ports.ts'
import { isAnnouncer } from './announcers.ts'
import type { Member, MemberRecord, MembershipEvent } from './core/types.ts'
import type { Membership } from './types.ts'

/** Enough for all items of two nodes. Beyond it, the oldest item's records go. */
const MAX_ABSENT = 8_000
/** The record of a live holder expires as if it had left when the record was made, so it is renewed. */
export const RENEWAL_MS = 3_600_000

export type HolderRecord = readonly [item: string, holder: CopyHolder]

/**
 * A node announces each item that it stores. When it leaves or fails and no other copy is known to have all its changes, the members keep a
 * record of it and announce that, so newcomers learn it with the view. A node without a copy can then tell a new item
 * from one whose holder is away, and a node with an older copy can tell that it lacks changes.
 *
 * A record ends when it expires or another copy is known to have all its changes. Its expiry is a wall-clock time, so that
 * passing it on does not extend it. There is no timer: expired records are ignored, and removed at the next change of the members.
 */
export class StoredCopies {
  /** Rises whenever `records` or `formerCopy` may have changed, apart from the times of live holders. */
  revision = 0
  readonly #membership: Membership
  readonly #clock: Pick<Clock, 'now'>
  readonly #own = new Map<string, StoredEntry>()
  /** The latest relayed record of each live copy, by the object that announces it. */
  readonly #liveRecords = new WeakMap<object, CopyHolder>()
  /** The lists are not empty, and have the newest copy first. A map has several records if its copies may have diverged. */
  readonly #absent = new Map<string, readonly CopyHolder[]>()
  readonly #announced = new Map<string, readonly CopyHolder[]>()
  #writer: number | undefined

  constructor(membership: Membership, clock: Pick<Clock, 'now'>) {
    this.#membership = membership
    this.#clock = clock
    membership.subscribe((event) => this.#onMembership(event))
  }

  /** Announces that this node stores the item. Members wait for it for `keep` ms after it has left or failed. */
  hold(item: string, keep: number = MAX_ABSENCE_MS): void {
    this.#hold(item, { keep: Math.min(MAX_ABSENCE_MS, Math.ceil(keep)) })
  }

  /** Announces a copy of a map that has at least what the summary says. */
  holdAt(item: string, summary: CopySummary): void {
    this.#hold(item, { summary })
  }

  /** Announces a copy that has the changes up to `asOf`, and is of no use after `until`. Both are in ms since the Unix epoch. */
  holdUntil(item: string, until: number, asOf: number): void {
    const latest = this.#clock.now() + MAX_ABSENCE_MS
    this.#hold(item, { until: Math.ceil(Math.min(until, latest)), asOf: Math.floor(asOf) })
  }

  #hold(item: string, entry: StoredEntry): void {
    const known = this.#own.get(item)
    if (JSON.stringify(known) === JSON.stringify(entry)) return
    this.revision++
    if (this.#set(STORED_PREFIX + item, entry)) this.#own.set(item, entry)
    this.#forget(item, (absent) => this.#covers(entry, absent))
  }

  /** Announces that the `stored/` entries list all local state that this writer still has. */
  announceStateWriter(writer: number): void {
    if (writer !== this.#writer && this.#set(STATE_WRITER_KEY, writer)) this.#writer = writer
  }

  release(item: string): void {
    if (this.#own.delete(item)) this.#membership.delete(STORED_PREFIX + item)
  }

  /** The other nodes, live or absent, with copies of the item that still matter. */
  holdersOf(item: string): CopyHolder[] {
    const live = Iterator.from(this.#membership.members()).flatMap((member) =>
      [this.#asHolder(member, item) ?? []].flat()
    )
    return [...live, ...this.#unexpired(item)]
  }

  /** The one of them with the newest copy. */
  holderOf(item: string): CopyHolder | undefined {
    return this.holdersOf(item).sort((a, b) => compare(b, a))[0]
  }

  /** A member's record that names this node. It lasts until this node announces the item again. */
  formerCopy(item: string): CopyHolder | undefined {
    return Iterator.from(this.#membership.members())
      .flatMap(({ entries }) => readAbsentEntry(entries.get(ABSENT_PREFIX + item)?.value) ?? [])
      .find(({ peer, until }) => peer === this.#membership.self.peer && until > this.#clock.now())
  }

  /** The largest copy of a map that another member announces. */
  largestLive(item: string): CopySummary | undefined {
    const summaries = Array.from(this.#membership.members(), (member) => entryOf(member, item)?.summary)
    return summaries.reduce((largest, one) => (compareSummaries(one, largest) > 0 ? one : largest), undefined)
  }

  /** The records that this node would have if all members left now. */
  records(): HolderRecord[] {
    const records = new Map(this.#absent.keys().map((item) => [item, this.#unexpired(item)]))
    for (const [item, holder] of Iterator.from(this.#membership.members()).flatMap((member) => this.#heldBy(member))) {
      const isNeeded = !this.#covers(this.#own.get(item), holder) && (records.size < MAX_ABSENT || records.has(item))
      if (isNeeded) records.set(item, withHolder(records.get(item) ?? [], holder))
    }
    return [...records].flatMap(([item, holders]) => holders.map((holder) => [item, holder] as const))
  }

  /**
   * The records of absent nodes, and of the summarised copies that few views may hold when their node fails: this node's
   * own, and those in a crowded view. An unchanged record keeps its holder object.
   */
  *relayed(): Generator<HolderRecord> {
    for (const item of this.#absent.keys()) for (const holder of this.#unexpired(item)) yield [item, holder]
    for (const [item, entry] of this.#own) yield* this.#liveRecord(item, this.#membership.self, entry, entry)
    if (this.#membership.crowded) for (const member of this.#membership.members()) yield* this.#liveRecordsOf(member)
  }

  *#liveRecordsOf({ record, entries }: Member): Generator<HolderRecord> {
    for (const entry of entries.values()) {
      if (entry.key.startsWith(STORED_PREFIX))
        yield* this.#liveRecord(entry.key.slice(STORED_PREFIX.length), record, entry, readStoredEntry(entry.value))
    }
  }

  /** Many nodes may relay one copy. Its time is rounded, so that their records are equal and spread only once. */
  *#liveRecord(
    item: string,
    { peer, name }: MemberRecord,
    source: object,
    entry: StoredEntry | undefined
  ): Generator<HolderRecord> {
    if (entry?.summary === undefined) return
    const asOf = Math.floor(this.#clock.now() / RENEWAL_MS) * RENEWAL_MS
    if (this.#liveRecords.get(source)?.asOf !== asOf)
      this.#liveRecords.set(source, { peer, name, until: asOf + MAX_ABSENCE_MS, asOf, summary: entry.summary })
    yield [item, this.#liveRecords.get(source)!]
  }

  /** Adopts a record that a peer has passed on. It evicts none, because the peers would keep sending evicted ones back. */
  adopt(item: string, holder: CopyHolder): void {
    if (this.#absent.size < MAX_ABSENT || this.#absent.has(item)) this.#remember(item, holder)
  }

  #unexpired(item: string): readonly CopyHolder[] {
    return this.#absent.get(item)?.filter(({ until }) => until > this.#clock.now()) ?? []
  }

  /** Adopts the records of an earlier process. Call it before membership starts. */
  restore(records: readonly HolderRecord[]): void {
    for (const [item, holder] of records) if (this.#remember(item, holder)) this.#announce(item)
  }

  *#heldBy(member: Member): Generator<HolderRecord> {
    for (const key of member.entries.keys()) {
      if (!key.startsWith(STORED_PREFIX)) continue
      const item = key.slice(STORED_PREFIX.length)
      const holder = this.#asHolder(member, item)
      if (holder !== undefined) yield [item, holder]
    }
  }

  #asHolder(member: Member, item: string): CopyHolder | undefined {
    const entry = entryOf(member, item)
    if (entry === undefined) return undefined
    const { peer, name } = member.record
    const now = Math.floor(this.#clock.now())
    const until = Math.min(now + (entry.keep ?? MAX_ABSENCE_MS), entry.until ?? Number.POSITIVE_INFINITY)
    return until > now ? { peer, name, until, asOf: entry.asOf ?? now, summary: entry.summary } : undefined
  }

  /** Whether a live node's copy still matters, and has every change that the absent node has. */
  #covers(entry: StoredEntry | undefined, absent: CopyHolder): boolean {
    if (entry === undefined) return false
    const { until = Number.POSITIVE_INFINITY, asOf = Number.POSITIVE_INFINITY, summary } = entry
    return until > this.#clock.now() && includes({ asOf, summary }, absent)
  }

  #onMembership(event: MembershipEvent): void {
    if (event.kind === 'entry') {
      const { key, value } = event.entry
      if (key.startsWith(STORED_PREFIX)) this.#onStored(event.member, key.slice(STORED_PREFIX.length))
      else if (key.startsWith(ABSENT_PREFIX)) {
        const item = key.slice(ABSENT_PREFIX.length)
        this.revision++
        const news = readAbsentEntry(value)?.filter((holder) => this.#remember(item, holder)) ?? []
        if (news.length > 0 && isAnnouncer(this.#membership)) this.#announce(item)
      } else if (key === STATE_WRITER_KEY) {
        for (const item of this.#absent.keys()) this.#forget(item, (absent) => isBack(event.member, item, absent))
      } else this.#forget(key, (absent) => isBack(event.member, key, absent))
    } else if (event.kind === 'member-down') {
      // This node has declined the relayed records of an evicted member, and its neighbours do not send them again.
      if (event.reason === 'evicted') for (const record of this.#liveRecordsOf(event.member)) this.adopt(...record)
      else for (const record of this.#heldBy(event.member)) this.#remember(...record)
      this.#review()
    } else if (event.kind === 'member-up') this.#review()
  }

  #onStored(member: Member, item: string): void {
    this.revision++
    this.#forget(item, (absent) => absent.peer === member.record.peer || this.#covers(entryOf(member, item), absent))
  }

  /** Returns true if the record is news. */
  #remember(item: string, holder: CopyHolder): boolean {
    if (holder.peer === this.#membership.self.peer) return false
    const now = this.#clock.now()
    // The margin allows for skew, and keeps a wrong clock from making a record permanent.
    if (holder.until <= now || holder.until > now + 2 * MAX_ABSENCE_MS) return false
    const holders = withHolder(this.#unexpired(item), holder)
    if (!holders.includes(holder) || this.#covers(this.#own.get(item), holder)) return false
    for (const member of this.#membership.members())
      if (this.#covers(entryOf(member, item), holder) || isBack(member, item, holder)) return false
    this.#absent.set(item, holders)
    this.revision++
    if (this.#absent.size > MAX_ABSENT) this.#forget(this.#absent.keys().next().value!, () => true)
    return true
  }

  #review(): void {
    if (this.#absent.size === 0) return
    const now = this.#clock.now()
    for (const item of this.#absent.keys()) this.#forget(item, ({ until }) => until <= now)
    if (isAnnouncer(this.#membership)) for (const item of this.#absent.keys()) this.#announce(item)
  }

  #announce(item: string): void {
    const holders = this.#absent.get(item)!
    const announced = this.#announced.get(item)
    // Members note one departure at slightly different times, which is not worth another update.
    const isAnnounced = ({ peer, summary, asOf }: CopyHolder): boolean =>
      announced!.some(
        (one) => one.peer === peer && compareSummaries(one.summary, summary) === 0 && asOf - one.asOf < 60_000
      )
    if (announced?.length === holders.length && holders.every(isAnnounced)) return
    if (this.#set(ABSENT_PREFIX + item, ABSENT.encode(holders))) this.#announced.set(item, holders)
  }

  #forget(item: string, isOver: (holder: CopyHolder) => boolean): void {
    const known = this.#absent.get(item)
    if (known === undefined || !known.some(isOver)) return
    const holders = known.filter((holder) => !isOver(holder))
    if (holders.length === 0) {
      this.#absent.delete(item)
      if (this.#announced.delete(item)) this.#membership.delete(ABSENT_PREFIX + item)
    } else {
      this.#absent.set(item, holders)
      if (this.#announced.has(item)) this.#announce(item)
    }
  }

  /** Returns false if this node has no room for the entry. The callers are timers and listeners, which must not throw. */
  #set(key: string, value: unknown): boolean {
    try {
      this.#membership.set(key, value)
      return true
    } catch (error) {
      if (error instanceof MeshError) return false
      throw error
    }
  }
}

type Copy = Pick<CopyHolder, 'summary' | 'asOf'>

/** Positive if the first copy is the newer one. The copies of a rate limit have no summary. */
function compare(a: Copy, b: Copy): number {
  return compareSummaries(a.summary, b.summary) || a.asOf - b.asOf
}

/** Whether the first copy is known to have all changes of the second. Only a replica can tell that of unlisted writers. */
function includes(a: Copy, b: Copy): boolean {
  const counts = new Map(a.summary?.heads)
  return compare(a, b) >= 0 && (b.summary?.heads ?? []).every(([writer, count]) => (counts.get(writer) ?? 0) >= count)
}

/** Adds a holder unless a listed one makes it needless, and drops those that it makes needless. */
function withHolder(holders: readonly CopyHolder[], holder: CopyHolder): readonly CopyHolder[] {
  const replaces = (a: CopyHolder, b: CopyHolder): boolean => (a.peer === b.peer ? compare(a, b) >= 0 : includes(a, b))
  if (holders.some((known) => replaces(known, holder))) return holders
  const others = holders.filter((known) => !replaces(holder, known))
  return [holder, ...others].sort((a, b) => compare(b, a)).slice(0, MAX_HOLDERS)
}

/**
 * Whether the member is the holder, and its entries replace the record, which could promise more than it has and never end.
 * That holds if it announces the item or its copy, or runs with the same data folder and has deleted an agent's state.
 */
function isBack(member: Member, item: string, holder: CopyHolder): boolean {
  if (member.record.peer !== holder.peer) return false
  const writer = item.startsWith(AGENT_STATE_PREFIX) ? holder.summary?.heads[0]?.[0] : undefined
  if (writer !== undefined && writer === member.entries.get(STATE_WRITER_KEY)?.value) return true
  return member.entries.has(item) || entryOf(member, item) !== undefined
}

function entryOf({ entries }: Member, item: string): StoredEntry | undefined {
  return readStoredEntry(entries.get(STORED_PREFIX + item)?.value)
}

/** The error of a call that has waited in vain for a stored copy of `subject`, such as `map "flags"`. */
export function holderAway(subject: string, { peer, name, until }: CopyHolder): MeshError {
  const date = new Date(until).toISOString()
  const text =
    `Timed out waiting for ${subject}. Node "${name}" (${peer}) has a stored copy with changes that no running node serves. ` +
    'Start that node with its dataDir and its program, and try again. ' +
    `If its data is gone for good, use another name for the ${subject}, or wait until ${date}, when the mesh gives up on that copy.`
  return new MeshError('ERR_TIMEOUT', text, { details: { peers: [peer], until } })
}
