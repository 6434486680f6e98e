import type { Revocation } from '../../../../protocols/keys/messages.ts'
import { fingerprint, withMember, withoutMember } from '../../../base/core/fingerprint.ts'

/** Revocations of one issuer at most, so that none can fill the table: a host that has more to revoke revokes itself. A guess. */
const MAX_OF_ISSUER = 256
/** Of all together: some MB. A guess. */
const MAX = 16_384
/** Of those what strangers said of themselves: identities cost nothing, and must not push out what was said of others. A guess. */
const MAX_OF_STRANGERS = 4_096

/** A revocation, and what proves it. */
export interface SignedRevocation extends Revocation {
  readonly blob: Uint8Array
  /** Of a host that was no member when it was heard, by itself. */
  readonly isStranger: boolean
}

/**
 * What was revoked and is not over: a set that only grows until entries end, so hosts agree once each has heard all, in
 * whatever order. Of one issuer's words about one key the one that lasts longest counts.
 */
export class RevocationList {
  /** By issuer, then by what it revoked. */
  readonly #issuers = new Map<string, Map<string, SignedRevocation>>()
  /** How many issuers revoked it. */
  readonly #subjects = new Map<string, number>()
  #size = 0
  #strangers = 0
  #fingerprint = 0

  get size(): number {
    return this.#size
  }

  /** The same for everybody who knows the same. */
  get fingerprint(): number {
    return this.#fingerprint
  }

  *[Symbol.iterator](): Iterator<SignedRevocation> {
    for (const said of this.#issuers.values()) yield* said.values()
  }

  /** Whether the host, or that key of one of its agents, is revoked. */
  has(peer: string, key?: string): boolean {
    if (this.#size === 0) return false
    return this.#subjects.has(subjectOf(peer)) || (key !== undefined && this.#subjects.has(subjectOf(peer, key)))
  }

  /** Whether it would say nothing new. */
  knows(revocation: Revocation): boolean {
    const before = this.#issuers.get(revocation.issuer)?.get(subjectOf(revocation.peer, revocation.key))
    return before !== undefined && !outlasts(revocation, before)
  }

  /** Whether one more stranger can say something of itself. */
  get hearsStrangers(): boolean {
    return this.#strangers < MAX_OF_STRANGERS
  }

  /** False where it says nothing new, or is a stranger's and there is no room. `dropped` is told what had to make room. */
  add(revocation: SignedRevocation, dropped: (revocation: SignedRevocation) => void): boolean {
    const { isStranger } = revocation
    if (this.knows(revocation) || (isStranger && !this.hearsStrangers)) return false
    const said = this.#issuers.get(revocation.issuer) ?? new Map<string, SignedRevocation>()
    const before = said.get(subjectOf(revocation.peer, revocation.key))
    if (before !== undefined) this.remove(before)
    if (before?.isStranger === !isStranger) dropped(before)
    if (said.size >= MAX_OF_ISSUER) this.#dropSoonest(said, dropped)
    else if (this.#size >= MAX) this.#dropSoonest(this.#longest(), dropped)
    this.#issuers.set(revocation.issuer, said)
    const subject = subjectOf(revocation.peer, revocation.key)
    said.set(subject, revocation)
    this.#subjects.set(subject, (this.#subjects.get(subject) ?? 0) + 1)
    this.#size++
    if (isStranger) this.#strangers++
    this.#fingerprint = withMember(this.#fingerprint, printOf(revocation))
    return true
  }

  remove(revocation: SignedRevocation): void {
    const said = this.#issuers.get(revocation.issuer)
    const subject = subjectOf(revocation.peer, revocation.key)
    if (said?.get(subject) !== revocation) return
    said.delete(subject)
    if (said.size === 0) this.#issuers.delete(revocation.issuer)
    const left = this.#subjects.get(subject)! - 1
    if (left === 0) this.#subjects.delete(subject)
    else this.#subjects.set(subject, left)
    this.#size--
    if (revocation.isStranger) this.#strangers--
    this.#fingerprint = withoutMember(this.#fingerprint, printOf(revocation))
  }

  /** Forgets those whose keys are over anyway, and returns them. */
  expire(now: number): SignedRevocation[] {
    const over = [...this].filter(({ until }) => until <= now)
    for (const revocation of over) this.remove(revocation)
    return over
  }

  /** Of those that have said most the latest. */
  #longest(): Map<string, SignedRevocation> {
    return [...this.#issuers.values()].reduce((most, said) => (said.size >= most.size ? said : most))
  }

  #dropSoonest(said: Map<string, SignedRevocation>, dropped: (revocation: SignedRevocation) => void): void {
    const soonest = [...said.values()].reduce((first, one) => (one.until < first.until ? one : first))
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

function printOf({ issuer, peer, key, at, until }: Revocation): number {
  return fingerprint(`${issuer} ${subjectOf(peer, key)} ${at} ${until}`)
}
