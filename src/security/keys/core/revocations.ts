/** The bounded, replicated set of revoked keys and hosts. */

import { ID_PREFIX_LENGTH, REVOCATION_MS } from '../../../../protocols/keys/constants.ts'
import type { Revocation } from '../../../../protocols/keys/messages.ts'
import { summand, withMember, withoutMember } from '../../../base/core/fingerprint.ts'

/** Stops one issuer from filling the list. A host with more keys to revoke should revoke itself. */
const MAX_PER_ISSUER = 256
/** A few MB in total. */
const MAX_ENTRIES = 16_384
/** Limit on self-revocations by non-members. Identities are free, so these must not evict other entries. */
const MAX_FROM_NON_MEMBERS = 4_096

/** A revocation with its signed encoding. */
export interface SignedRevocation extends Revocation {
  readonly blob: Uint8Array
  /** A self-revocation by a host that was not a member when it arrived. */
  readonly isNonMember: boolean
}

/** When a revocation may be forgotten. In one stored by 0.1.0, `until` ends with the key, whose messages last longer. */
export function expiryOf({ at, until }: Revocation): number {
  return Math.max(until, at + REVOCATION_MS)
}

/** Entries stay until they expire, so hosts converge in any order. Per issuer and key, the latest expiry wins. */
export class RevocationList {
  /** By issuer, then by subject. */
  readonly #issuers = new Map<string, Map<string, SignedRevocation>>()
  /** Number of entries per revoked subject. A key counts under its id and under the id's prefix. */
  readonly #subjects = new Map<string, number>()
  #size = 0
  #nonMembers = 0
  #fingerprint = 0

  get size(): number {
    return this.#size
  }

  /** Order-independent hash of the entries. */
  get fingerprint(): number {
    return this.#fingerprint
  }

  *[Symbol.iterator](): Iterator<SignedRevocation> {
    for (const entries of this.#issuers.values()) yield* entries.values()
  }

  /** Whether the host, or that key of one of its agents, is revoked. `key` is an id or its prefix. */
  has(peer: string, key?: string): boolean {
    if (this.#size === 0) return false
    return this.#subjects.has(subjectOf(peer)) || (key !== undefined && this.#subjects.has(subjectOf(peer, key)))
  }

  /** Whether an entry that lasts at least as long is already present. */
  knows(revocation: Revocation): boolean {
    const before = this.#issuers.get(revocation.issuer)?.get(subjectOf(revocation.peer, revocation.key))
    return before !== undefined && !outlasts(revocation, before)
  }

  /** Whether another non-member's self-revocation fits. */
  get acceptsNonMembers(): boolean {
    return this.#nonMembers < MAX_FROM_NON_MEMBERS
  }

  /** Returns false if the entry is known or exceeds the non-member limit. `dropped` receives evicted entries. */
  add(revocation: SignedRevocation, dropped: (revocation: SignedRevocation) => void): boolean {
    const { isNonMember } = revocation
    if (this.knows(revocation) || (isNonMember && !this.acceptsNonMembers)) return false
    const entries = this.#issuers.get(revocation.issuer) ?? new Map<string, SignedRevocation>()
    const before = entries.get(subjectOf(revocation.peer, revocation.key))
    if (before !== undefined) this.remove(before)
    if (before?.isNonMember === !isNonMember) dropped(before)
    if (entries.size >= MAX_PER_ISSUER) this.#dropSoonest(entries, dropped)
    else if (this.#size >= MAX_ENTRIES) this.#dropSoonest(this.#longest(), dropped)
    this.#issuers.set(revocation.issuer, entries)
    const subject = subjectOf(revocation.peer, revocation.key)
    entries.set(subject, revocation)
    this.#count(revocation, 1)
    this.#size++
    if (isNonMember) this.#nonMembers++
    this.#fingerprint = withMember(this.#fingerprint, revocationFingerprint(revocation))
    return true
  }

  remove(revocation: SignedRevocation): void {
    const entries = this.#issuers.get(revocation.issuer)
    const subject = subjectOf(revocation.peer, revocation.key)
    if (entries?.get(subject) !== revocation) return
    entries.delete(subject)
    if (entries.size === 0) this.#issuers.delete(revocation.issuer)
    this.#count(revocation, -1)
    this.#size--
    if (revocation.isNonMember) this.#nonMembers--
    this.#fingerprint = withoutMember(this.#fingerprint, revocationFingerprint(revocation))
  }

  #count({ peer, key }: Revocation, change: number): void {
    for (const subject of new Set([subjectOf(peer, key), subjectOf(peer, key?.slice(0, ID_PREFIX_LENGTH))])) {
      const count = (this.#subjects.get(subject) ?? 0) + change
      if (count === 0) this.#subjects.delete(subject)
      else this.#subjects.set(subject, count)
    }
  }

  /** Removes and returns expired entries. */
  expire(now: number): SignedRevocation[] {
    const over = [...this].filter((revocation) => expiryOf(revocation) <= now)
    for (const revocation of over) this.remove(revocation)
    return over
  }

  /** The entries of the issuer that has the most. Ties go to the newest issuer. */
  #longest(): Map<string, SignedRevocation> {
    return [...this.#issuers.values()].reduce((largest, entries) => (entries.size >= largest.size ? entries : largest))
  }

  /** A host's revocation covers many keys, so it is evicted last. */
  #dropSoonest(entries: Map<string, SignedRevocation>, dropped: (revocation: SignedRevocation) => void): void {
    const ofKeys = [...entries.values()].filter(({ key }) => key !== undefined)
    const candidates = ofKeys.length > 0 ? ofKeys : [...entries.values()]
    const soonest = candidates.reduce((first, one) => (one.until < first.until ? one : first))
    this.remove(soonest)
    dropped(soonest)
  }
}

function subjectOf(peer: string, key = ''): string {
  return `${peer}/${key}`
}

function outlasts(a: Revocation, b: Revocation): boolean {
  return a.until === b.until ? a.at > b.at : a.until > b.until
}

function revocationFingerprint({ issuer, peer, key, at, until }: Revocation): number {
  return summand(`${issuer} ${subjectOf(peer, key)} ${at} ${until}`)
}
