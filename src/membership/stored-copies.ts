/** Tracks which node stores a gossip map or a rate limit, also while that node is absent. */

import { MeshError } from '../../protocols/errors.ts'
import {
  ABSENT_PREFIX,
  COPY_HOLDER,
  type CopyHolder,
  MAX_ABSENCE_MS,
  readAbsentEntry,
  readStoredEntry,
  STORED_PREFIX,
  type StoredEntry
} from '../../protocols/overlay/stored-copies.ts'
import type { Clock } from '../base/ports.ts'
import { isAnnouncer } from './announcers.ts'
import type { Member, MembershipEvent } from './core/types.ts'
import type { Membership } from './types.ts'

/** Enough for all maps and limits of two nodes. Beyond it, the oldest record goes. */
const MAX_ABSENT = 4_000

export type HolderRecord = readonly [item: string, holder: CopyHolder]

/**
 * A node announces each item that it stores. When the node with the newest copy leaves or fails, the members keep a
 * record of it and announce that, so newcomers learn it with the view. A node without a copy can then tell a new item
 * from one whose holder is away, and a node with an older copy can tell that it lacks changes.
 *
 * A record ends when it expires or a live member has a copy that is as new. Its expiry is a wall-clock time, so that
 * passing it on does not extend it. There is no timer: expired records are ignored, and removed at the next change of the members.
 */
export class StoredCopies {
  /** Rises whenever `records` may have changed, apart from the times of live holders. */
  revision = 0
  readonly #membership: Membership
  readonly #clock: Pick<Clock, 'now'>
  readonly #own = new Map<string, StoredEntry>()
  readonly #absent = new Map<string, CopyHolder>()
  readonly #announced = new Map<string, CopyHolder>()

  constructor(membership: Membership, clock: Pick<Clock, 'now'>) {
    this.#membership = membership
    this.#clock = clock
    membership.subscribe((event) => this.#onMembership(event))
  }

  /** Announces that this node stores the item. Members wait for it for `keep` ms after it has left or failed. */
  hold(item: string, keep: number = MAX_ABSENCE_MS): void {
    this.#hold(item, { keep: Math.min(MAX_ABSENCE_MS, Math.ceil(keep)) })
  }

  /** Announces a copy of a map that has at least this progress. */
  holdAt(item: string, progress: number): void {
    this.#hold(item, { progress })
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
    const absent = this.#absent.get(item)
    if (absent !== undefined && this.#covers(entry, absent)) this.#forget(item)
  }

  release(item: string): void {
    if (this.#own.delete(item)) this.#membership.delete(STORED_PREFIX + item)
  }

  /** The other node, live or absent, with the newest of the item's copies that still matter. */
  holderOf(item: string): CopyHolder | undefined {
    const absent = this.#absent.get(item)
    let newest = absent !== undefined && absent.until > this.#clock.now() ? absent : undefined
    for (const member of this.#membership.members()) {
      const holder = this.#asHolder(member, item)
      if (holder !== undefined && (newest === undefined || compare(holder, newest) >= 0)) newest = holder
    }
    return newest
  }

  /** The highest progress that another member announces for a map, or 0. */
  liveProgress(item: string): number {
    const members = Iterator.from(this.#membership.members())
    return members.reduce((highest, member) => Math.max(highest, entryOf(member, item)?.progress ?? 0), 0)
  }

  /** The records that this node would have if all members left now. */
  records(): HolderRecord[] {
    const records = new Map(this.#absent)
    for (const [item, holder] of Iterator.from(this.#membership.members()).flatMap((member) => this.#heldBy(member))) {
      const isNeeded = this.#isNewer(holder, records.get(item)) && !this.#covers(this.#own.get(item), holder)
      if (isNeeded && (records.size < MAX_ABSENT || records.has(item))) records.set(item, holder)
    }
    return [...records]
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
    return until > now ? { peer, name, until, asOf: entry.asOf ?? now, progress: entry.progress } : undefined
  }

  /** Whether a live node's copy still matters, and has every change that the absent node has. */
  #covers(entry: StoredEntry | undefined, absent: CopyHolder): boolean {
    if (entry === undefined) return false
    const { until = Number.POSITIVE_INFINITY, asOf = Number.POSITIVE_INFINITY, progress } = entry
    return until > this.#clock.now() && compare({ asOf, progress }, absent) >= 0
  }

  #onMembership(event: MembershipEvent): void {
    if (event.kind === 'entry') {
      const { key, value } = event.entry
      if (key.startsWith(STORED_PREFIX)) this.#onStored(event.member, key.slice(STORED_PREFIX.length))
      else if (key.startsWith(ABSENT_PREFIX)) {
        const item = key.slice(ABSENT_PREFIX.length)
        if (this.#remember(item, readAbsentEntry(value)) && isAnnouncer(this.#membership)) this.#announce(item)
      } else if (isBack(event.member, key, this.#absent.get(key))) this.#forget(key)
    } else if (event.kind === 'member-down' || event.kind === 'member-up') {
      if (event.kind === 'member-down' && event.reason !== 'evicted')
        for (const [item, holder] of this.#heldBy(event.member)) this.#remember(item, holder)
      this.#review()
    }
  }

  #onStored(member: Member, item: string): void {
    this.revision++
    const absent = this.#absent.get(item)
    if (absent === undefined) return
    if (absent.peer === member.record.peer || this.#covers(entryOf(member, item), absent)) this.#forget(item)
  }

  /** Returns true if the record is news. */
  #remember(item: string, holder: CopyHolder | undefined): boolean {
    if (holder === undefined || holder.peer === this.#membership.self.peer) return false
    const now = this.#clock.now()
    // The margin allows for skew, and keeps a wrong clock from making a record permanent.
    if (holder.until <= now || holder.until > now + 2 * MAX_ABSENCE_MS) return false
    if (!this.#isNewer(holder, this.#absent.get(item)) || this.#covers(this.#own.get(item), holder)) return false
    for (const member of this.#membership.members())
      if (this.#covers(entryOf(member, item), holder) || isBack(member, item, holder)) return false
    this.#absent.set(item, holder)
    this.revision++
    if (this.#absent.size > MAX_ABSENT) this.#forget(this.#absent.keys().next().value!)
    return true
  }

  #isNewer(holder: CopyHolder, known: CopyHolder | undefined): boolean {
    return known === undefined || known.until <= this.#clock.now() || compare(holder, known) > 0
  }

  #review(): void {
    if (this.#absent.size === 0) return
    const now = this.#clock.now()
    const announces = isAnnouncer(this.#membership)
    for (const [item, { until }] of this.#absent) {
      if (until <= now) this.#forget(item)
      else if (announces) this.#announce(item)
    }
  }

  #announce(item: string): void {
    const holder = this.#absent.get(item)!
    const announced = this.#announced.get(item)
    // Members note one departure at slightly different times, which is not worth another update.
    const isSameCopy = announced?.peer === holder.peer && announced.progress === holder.progress
    if (isSameCopy && holder.asOf - announced.asOf < 60_000) return
    if (this.#set(ABSENT_PREFIX + item, COPY_HOLDER.encode(holder))) this.#announced.set(item, holder)
  }

  #forget(item: string): void {
    this.#absent.delete(item)
    if (this.#announced.delete(item)) this.#membership.delete(ABSENT_PREFIX + item)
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

/** Positive if the first copy is the newer one. The copies of a rate limit have no progress. */
function compare(a: Pick<CopyHolder, 'progress' | 'asOf'>, b: CopyHolder): number {
  return (a.progress ?? 0) - (b.progress ?? 0) || a.asOf - b.asOf
}

/** Whether the member is the holder, and announces the item or its copy. A record could promise more than it has, and never end. */
function isBack(member: Member, item: string, holder: CopyHolder | undefined): boolean {
  return member.record.peer === holder?.peer && (member.entries.has(item) || entryOf(member, item) !== undefined)
}

function entryOf({ entries }: Member, item: string): StoredEntry | undefined {
  return readStoredEntry(entries.get(STORED_PREFIX + item)?.value)
}

/** The error of a call that has waited in vain for the newest stored copy of `subject`, such as `map "flags"`. */
export function holderAway(subject: string, { peer, name, until }: CopyHolder): MeshError {
  const date = new Date(until).toISOString()
  const text =
    `Timed out waiting for ${subject}. Node "${name}" (${peer}) has its newest stored copy, and no running node serves it. ` +
    'Start that node with its dataDir and its program, and try again. ' +
    `If its data is gone for good, use another name for the ${subject}, or wait until ${date}, when the mesh gives up on that copy.`
  return new MeshError('ERR_TIMEOUT', text, { details: { peers: [peer], until } })
}
