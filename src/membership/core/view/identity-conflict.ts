/** Detects a second running process with this node's identity, and decides which one stops. */

import { fingerprint } from '../../../base/core/fingerprint.ts'

/** The fields that tell two records of one peer apart. */
interface Version {
  readonly incarnation: number
  readonly expires: number
}

const TAGS = 4_096
const RANKS = 16
/** The rank of a process that is stepping back. */
const YIELDING = 0
/** Own records for which a reply is recognised. */
const RECENT_RECORDS = 8
/** Two replies within this many ms prove a running copy. One can be a coincidence. */
const WINDOW_MS = 60_000

export interface Resolution {
  /** The incarnation to sign next, if any. */
  incarnation?: number | undefined
  /** Set when another running copy was detected: what this process does about it. */
  action?: 'continuing' | 'stopping'
}

/**
 * Tells a running copy of this node from an earlier process whose clock was ahead. Both appear as a validly signed
 * record that outranks ours, and we reply to both with a higher incarnation. Only a running copy can reply in turn.
 *
 * The size of a reply's step encodes a hash of the record it replies to and a rank that grows with uptime. The
 * evidence is therefore signed, and other members forward it. A process steps back only for a higher record
 * whose signer was not stepping back, so at least one copy continues.
 */
export class IdentityConflict {
  #own: Version[] = []
  #startedAt: number | undefined
  /** The lowest expiry signed in the current incarnation. */
  #firstExpiry = 0
  /** The latest incarnation that was requested. Signing is asynchronous. */
  #requested = 0
  #repliedAt = Number.NEGATIVE_INFINITY
  #reportedAt = Number.NEGATIVE_INFINITY
  #yielded = false

  /** This process has signed a record. */
  signed(record: Version, now: number): void {
    this.#startedAt ??= now
    const same = this.#own.at(-1)?.incarnation === record.incarnation
    this.#firstExpiry = same ? Math.min(this.#firstExpiry, record.expires) : record.expires
    this.#own = [...this.#own, record].slice(-RECENT_RECORDS)
  }

  /** A digest names this version of us. Returns an incarnation to sign if another process has used our current one. */
  mentioned(version: Version, now: number): number | undefined {
    const foreign = version.incarnation === this.#own.at(-1)?.incarnation && version.expires < this.#firstExpiry
    return foreign && this.#isOpen(version) ? this.#reply(version, this.#rank(now)) : undefined
  }

  /** A verified record of our identity outranks every record that this process has signed. */
  outranked(record: Version, now: number): Resolution {
    if (!this.#isOpen(record)) return {}
    const rank = this.#rank(now)
    const theirs = this.#rankOf(record)
    const proven = theirs !== undefined && now - this.#repliedAt < WINDOW_MS
    if (theirs !== undefined) this.#repliedAt = now
    if (proven && theirs >= rank) {
      this.#yielded = true
      return { incarnation: this.#reply(record, YIELDING), action: 'stopping' }
    }
    const incarnation = this.#reply(record, rank)
    const isNews = proven && now - this.#reportedAt >= WINDOW_MS
    // Once the other copy has stepped back, the next conflict is with a new one.
    if (theirs === YIELDING) this.#reportedAt = Number.NEGATIVE_INFINITY
    else if (isNews) this.#reportedAt = now
    return isNews ? { incarnation, action: 'continuing' } : { incarnation }
  }

  #isOpen({ incarnation }: Version): boolean {
    return !this.#yielded && incarnation >= this.#requested
  }

  #reply(to: Version, rank: number): number {
    this.#requested = firstReplyTo(to) + rank
    return this.#requested
  }

  /** The signer's rank, if the record is a reply to one of ours. */
  #rankOf({ incarnation }: Version): number | undefined {
    for (const own of this.#own) {
      const rank = incarnation - firstReplyTo(own)
      if (rank >= 0 && rank < RANKS) return rank
    }
    return undefined
  }

  /** From 1, rising each time the uptime triples. */
  #rank(now: number): number {
    const seconds = (now - (this.#startedAt ?? now)) / 1_000
    return Math.min(RANKS - 1, 1 + Math.floor(Math.log1p(seconds) / Math.log(3)))
  }
}

function firstReplyTo({ incarnation, expires }: Version): number {
  return incarnation + 2 + RANKS * (fingerprint(`${incarnation} ${expires}`) % TAGS)
}
