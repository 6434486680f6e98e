/** Maintains the listing of this node's own subscriptions. */

import {
  decodeListing,
  encodeListing,
  listingSignatureInput,
  sealListing
} from '../../../protocols/subscriber-listings/codec.ts'
import type { SignedListing } from '../../../protocols/subscriber-listings/messages.ts'
import { covers } from '../../base/core/topic-pattern.ts'
import type { PubSubComponents } from '../common/types.ts'
import { listable } from './core/listing-table.ts'
import { LISTING_LIFETIME_MS } from './listing-exchange.ts'

export interface OwnListingComponents extends PubSubComponents {
  patterns(): string[]
  flood(listing: SignedListing): Promise<void>
}

const RENEWAL_MS = LISTING_LIFETIME_MS / 3
/** How long a pattern stays listed after its last subscription, so that short-lived ones do not flood the mesh. */
const LINGER_MS = 10_000

/** New patterns are listed at the end of the event-loop iteration. Withdrawals and renewals wait for `review`. */
export class OwnListing {
  readonly #c: OwnListingComponents
  #listed: readonly string[] = []
  /** The incarnation and addresses in the latest listing. */
  #location = ''
  #version = 0
  /** Monotonic ms. */
  #listedAt = 0
  #flooded: Promise<void> = Promise.resolve()
  #scheduled = false

  constructor(components: OwnListingComponents) {
    this.#c = components
  }

  get isEmpty(): boolean {
    return this.#listed.length === 0
  }

  /** Resolves once a listing that covers the pattern has been flooded. */
  include(pattern: string): Promise<void> {
    if (!this.#listed.some((listed) => covers(listed, pattern))) this.#schedule()
    return this.#flooded
  }

  review(): void {
    const age = this.#c.clock.monotonic() - this.#listedAt
    if (this.isEmpty || age < LINGER_MS) return
    const hasChanged = String(listable(this.#c.patterns())) !== String(this.#listed)
    if (hasChanged || age >= RENEWAL_MS || this.#location !== this.#currentLocation()) this.#schedule()
  }

  /** Resolves once the withdrawal has been passed to the links. */
  async withdraw(): Promise<void> {
    if (!this.isEmpty) void this.#c.flood(await this.#sign([]))
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#flooded = new Promise<void>((resolve) => this.#c.clock.endOfIteration(resolve)).then(async () => {
      this.#scheduled = false
      await this.#c.flood(await this.#sign(listable(this.#c.patterns())))
    })
  }

  #currentLocation(): string {
    const { incarnation, addresses } = this.#c.membership.self
    return `${incarnation} ${addresses}`
  }

  async #sign(patterns: readonly string[]): Promise<SignedListing> {
    const { host, membership, clock } = this.#c
    this.#listed = patterns
    this.#listedAt = clock.monotonic()
    this.#location = this.#currentLocation()
    const signed = encodeListing({ ...membership.self, version: ++this.#version, patterns })
    return decodeListing(sealListing(signed, await host.sign(listingSignatureInput(signed))))
  }
}
