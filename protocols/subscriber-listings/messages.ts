/** Messages of the subscriber listings protocol. */

import * as b from '../envelope/control/binary-fields.ts'
import { MAX_ADDRESS_BYTES, MAX_ADDRESSES } from '../overlay/constants.ts'
import { MAX_PEER_BYTES, MAX_TOPIC_BYTES } from '../publish-subscribe/constants.ts'
import { MAX_LISTED_PATTERNS } from './constants.ts'

export const PATTERN = b.name(MAX_TOPIC_BYTES)
export const LISTING_ID = { peer: b.name(MAX_PEER_BYTES), incarnation: b.count, version: b.count }

/** Identifies one listing of a node. The higher incarnation wins, and then the higher version. */
export type ListingId = Readonly<b.Shape<typeof LISTING_ID>>

export const LISTING = b.struct({
  ...LISTING_ID,
  addresses: b.list(b.name(MAX_ADDRESS_BYTES), MAX_ADDRESSES),
  patterns: b.list(PATTERN, MAX_LISTED_PATTERNS)
})

/** The patterns for which a node must be known to publishers outside its view. No patterns withdraw a listing. */
export type Listing = Readonly<b.Infer<typeof LISTING>>

export interface SignedListing extends Listing {
  /** The whole encoding, which is forwarded unchanged. */
  readonly blob: Uint8Array
  /** The part of `blob` that the signature covers. */
  readonly signed: Uint8Array
  readonly signature: Uint8Array
}
