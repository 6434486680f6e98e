/** The other members by peer ID and by bucket, with the hashes by which two views are compared. */

import { BUCKETS } from '../../../../protocols/overlay/constants.ts'
import { summand, withMember, withoutMember } from '../../../base/core/fingerprint.ts'
import { rankOf } from './claim.ts'
import type { MemberEntry } from './member-entry.ts'

/**
 * The hashes cover the status and version of the local member and of all live ones. Dead members are excluded because
 * nodes forget them at different times. Only the members that have been touched are hashed again.
 */
export class MemberTable extends Map<string, MemberEntry> {
  readonly #own: MemberEntry
  readonly #buckets: (MemberEntry[] | undefined)[] = []
  readonly #sums = new Uint32Array(BUCKETS)
  readonly #touched = new Set<MemberEntry>()
  #hash = 0

  constructor(own: MemberEntry) {
    super()
    this.#own = own
  }

  /** The peer must not be in the table. */
  override set(peer: string, member: MemberEntry): this {
    this.#buckets[member.bucket] = [...this.inBucket(member.bucket), member]
    this.touch(member)
    return super.set(peer, member)
  }

  override delete(peer: string): boolean {
    const member = this.get(peer)
    if (member === undefined) return false
    this.#buckets[member.bucket] = this.inBucket(member.bucket).filter((other) => other !== member)
    this.touch(member)
    return super.delete(peer)
  }

  /** Call it when a member's record, claim or version may change. */
  touch(member: MemberEntry): void {
    this.#touched.add(member)
  }

  inBucket(bucket: number): readonly MemberEntry[] {
    return this.#buckets[bucket] ?? []
  }

  get hash(): number {
    this.#update()
    return this.#hash
  }

  /** A bucket that has only dead members is not empty, because a peer that holds them alive has to ask about them. */
  bucketHashes(): number[] {
    this.#update()
    const isEmpty = (bucket: number): boolean => this.inBucket(bucket).length === 0 && bucket !== this.#own.bucket
    return Array.from(this.#sums, (sum, bucket) => (isEmpty(bucket) ? 0 : (2 * sum + 1) % 2 ** 32))
  }

  #update(): void {
    for (const member of this.#touched.add(this.#own)) {
      const isHeld = member === this.#own || (member.isLive && this.get(member.peer) === member)
      const hash = isHeld ? hashOf(member) : 0
      this.#hash = withMember(withoutMember(this.#hash, member.hash), hash)
      this.#sums[member.bucket]! += hash - member.hash
      member.hash = hash
    }
    this.#touched.clear()
  }
}

function hashOf({ peer, incarnation, listedExpiry, refutation, state, version }: MemberEntry): number {
  return summand(`${peer} ${incarnation} ${listedExpiry} ${refutation} ${rankOf(state)} ${version}`)
}
