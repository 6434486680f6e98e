/** Message types of the subscriber listings protocol. */

/** Identifies one listing of a node. The higher incarnation wins, and then the higher version. */
export interface ListingId {
  readonly peer: string
  readonly incarnation: number
  readonly version: number
}

/** The patterns for which a node must be known to publishers outside its view. No patterns withdraw a listing. */
export interface Listing extends ListingId {
  /** Wall-clock ms. */
  readonly expires: number
  readonly addresses: readonly string[]
  readonly patterns: readonly string[]
}

export interface SignedListing extends Listing {
  /** The whole encoding, which is forwarded unchanged. */
  readonly blob: Uint8Array
  /** The part of `blob` that the signature covers. */
  readonly signed: Uint8Array
  readonly signature: Uint8Array
}
