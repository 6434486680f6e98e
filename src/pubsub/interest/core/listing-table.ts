/** The subscriber listings that a node holds, indexed by topic and summarised for anti-entropy. */

import { LISTING_BUCKETS, MAX_LISTED_PATTERNS } from '../../../../protocols/subscriber-listings/constants.ts'
import type { ListingId, SignedListing } from '../../../../protocols/subscriber-listings/messages.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { fingerprint, summand, withMember, withoutMember } from '../../../base/core/fingerprint.ts'

/** About 30,000 nodes with a few patterns each. */
const MAX_BYTES = 16 * 2 ** 20
const OVERHEAD_BYTES = 256

interface HeldListing extends SignedListing {
  /** When it expires, in monotonic ms. */
  readonly until: number
}

/** Holds the latest listing of each node. A withdrawal stays until it expires, so that it outranks older copies. */
export class ListingTable {
  readonly #listings = new Map<string, HeldListing>()
  readonly #patterns = new PatternTrie<{ pattern: string; peers: Set<string> }>()
  /** The fingerprint of each bucket. */
  readonly summary: number[] = new Array(LISTING_BUCKETS).fill(0)
  #bytes = 0
  /** Incremented on every change. */
  generation = 0

  get(peer: string): SignedListing | undefined {
    return this.#listings.get(peer)
  }

  isNews({ peer, incarnation, version }: ListingId): boolean {
    const known = this.#listings.get(peer)
    return known === undefined || (incarnation - known.incarnation || version - known.version) > 0
  }

  /** Replaces the peer's listing. Returns false if the table is full. */
  put(listing: SignedListing, until: number): boolean {
    const { peer } = listing
    if (this.#bytes - sizeOf(this.#listings.get(peer)) + sizeOf(listing) > MAX_BYTES) return false
    this.#remove(peer)
    this.#listings.set(peer, { ...listing, until })
    this.#count(listing, withMember, 1)
    for (const pattern of listing.patterns) {
      const peers = this.#patterns.get(pattern)?.peers ?? new Set<string>()
      this.#patterns.set(pattern, { pattern, peers: peers.add(peer) })
    }
    return true
  }

  #remove(peer: string): void {
    const listing = this.#listings.get(peer)
    if (listing === undefined) return
    this.#listings.delete(peer)
    this.#count(listing, withoutMember, -1)
    for (const pattern of listing.patterns) {
      const peers = this.#patterns.get(pattern)?.peers
      if (peers?.delete(peer) && peers.size === 0) this.#patterns.delete(pattern)
    }
  }

  #count(listing: SignedListing, combine: (sum: number, member: number) => number, sign: 1 | -1): void {
    const { peer, incarnation, version } = listing
    const bucket = bucketOf(peer)
    this.summary[bucket] = combine(this.summary[bucket]!, summand(`${peer} ${incarnation} ${version}`))
    this.#bytes += sign * sizeOf(listing)
    this.generation++
  }

  /** `now` is monotonic ms. */
  expire(now: number): void {
    for (const { peer, until } of this.#listings.values()) if (until <= now) this.#remove(peer)
  }

  /** Yields each listed pattern that matches the topic, with its node. */
  *match(topic: string): Generator<[peer: string, pattern: string]> {
    for (const { pattern, peers } of this.#patterns.match(topic, [])) for (const peer of peers) yield [peer, pattern]
  }

  /** The listings in the buckets in which another node's summary differs. */
  differing(summary: readonly number[]): HeldListing[] {
    const differs = this.summary.map((own, bucket) => own !== summary[bucket])
    return differs.includes(true) ? [...this.#listings.values()].filter(({ peer }) => differs[bucketOf(peer)]) : []
  }
}

function bucketOf(peer: string): number {
  return fingerprint(peer) % LISTING_BUCKETS
}

function sizeOf(listing: SignedListing | undefined): number {
  return listing === undefined ? 0 : listing.blob.length + OVERHEAD_BYTES
}

/** Returns few enough patterns for one listing. They match at least the topics of the given ones. */
export function listable(patterns: readonly string[]): readonly string[] {
  if (patterns.length <= MAX_LISTED_PATTERNS) return patterns
  const wider = [...new Set(patterns.map((pattern) => pattern.replace(/\..*/su, '.>')))]
  return wider.length <= MAX_LISTED_PATTERNS ? wider : ['>']
}
