/** A reader's place in this node's publication log. */

import type { CursorNotice, Head } from '../../../../protocols/publish-subscribe/messages.ts'
import type { CursorInterest } from '../../core/interest.ts'
import type { LogCut } from '../../log/core/log-timeline.ts'

/** Entries up to `last` that the same cursors need. They count once against the log, whatever the number of cursors. */
export interface Hold {
  first: number
  last: number
  weight: number
  messages: number
  /** Whether its weight counts against the log. Otherwise other cursors have paid for the same entries. */
  readonly isCharged: boolean
  cursors: number
}

/** A reader on this node. It gets its entries by a function call. */
export interface LocalReader {
  readonly isFull: boolean
  /** Whether its queued entries still count as its backlog. */
  readonly isBacklogged?: boolean
  /** With a `head`, `bytes` are the rest of the message. They are shared and immutable. `after` is the previous entry. */
  entry(sequence: number, time: number, topic: string, bytes: Uint8Array, head: Head | undefined, after: number): void
  notice(notice: CursorNotice): void
}

/** Names the subscription or queue group that a cursor belongs to. */
export interface CursorOwner extends CursorInterest {
  readonly peer: string
  readonly queue?: string | undefined
}

/**
 * - `live`: it has been sent every matching entry, and gets the next one as it is published.
 * - `behind`: it continues from the log.
 * - `paused`: its reader has no room.
 * - `unplaced`: its reader has yet to say where it starts.
 * - `parked`: it is durable, and no subscription has it open.
 */
export type CursorState = 'live' | 'behind' | 'paused' | 'unplaced' | 'parked'

/** Invariant: `position` ≤ `received` ≤ `sent` ≤ `scanned`, except that a parked cursor has only a position. */
export class Cursor {
  owner: CursorOwner
  /** Only a queue group has several. */
  readonly patterns = new Set<string>()
  /** The subscription's id on its node. That of a queue group is negative. */
  id = 0
  local: LocalReader | undefined
  state: CursorState = 'live'
  /** The reader needs the matching entries above this one. */
  position: number
  /** The position that its reader has acknowledged last. That of a new cursor is only a guess. */
  acknowledged = 0
  /** The last entry that has reached the reader, and the last that was sent to it. */
  received: number
  sent: number
  /** While it is not live: every matching entry up to this one was sent. */
  scanned: number
  /** No entry above this one matches. */
  last: number
  /** The number of entries that it has yet to be sent. After a seek, it is an upper bound. */
  unsent = 0
  /** Whether its reader has answered, so that `received` is known. */
  isConfirmed = false
  /** Nothing reads the subscription, so the log gives up its entries rather than block a publisher. */
  isIdle = false
  /** False once the log has given them up. */
  isPinning = true
  /** The log has not always kept the entries up to this one for it, so some may have been evicted. */
  exposedThrough = 0
  /** Earlier entries count for its backlog only once they are weighed. */
  countedAfter = 0
  /** Evicted entries up to this one are no gap, because it has asked only for what is retained. */
  lostThrough = 0
  /** Where a gap began whose end has yet to be read. */
  gapAfter: number | undefined
  /** Entries before it are left out. */
  cut: LogCut | undefined
  /** A notice that must reach the reader before any further entry. */
  notice: CursorNotice | undefined
  /** When its reader last showed progress, in monotonic ms. */
  movedAt: number
  /** The total weight of `holds` and `earlyHolds`. */
  backlog = 0
  /** In order. */
  holds: Hold[] = []
  /** Those of the entries up to `countedAfter`, in no order. */
  earlyHolds: Hold[] = []

  constructor(owner: CursorOwner, position: number, now: number) {
    this.owner = owner
    this.position = this.received = this.sent = this.scanned = this.last = position
    this.movedAt = now
  }

  /** About how many entries it needs. */
  get messages(): number {
    return [...this.holds, ...this.earlyHolds].reduce((sum, { messages }) => sum + messages, 0)
  }

  get hasBacklog(): boolean {
    return this.isPinning && this.position < this.last
  }
}
