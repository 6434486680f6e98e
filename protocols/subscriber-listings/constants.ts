/** Identifiers and limits of the subscriber listings protocol. */

/** Protocol id for the listings of subscribers in a mesh that is larger than the view. Uses the `normal` lane. */
export const LISTINGS = '/phoenix/subscriber-listings/1.0.0'
export const LISTING_SIGNATURE_DOMAIN = 'phoenix-subscriber-listing-1:'
/** Patterns in one listing. A node with more lists wider ones. */
export const MAX_LISTED_PATTERNS = 64
/** Buckets in a summary of listings. */
export const LISTING_BUCKETS = 64

/** Frame kinds of the listings protocol. */
export const LISTING_FRAME = {
  /** A new listing, to be forwarded and then confirmed. Counted. */
  flood: 0x10,
  confirm: 0x11,
  summary: 0x12,
  /** A listing and its remaining lifetime, in answer to a summary. An empty body ends the answer. Counted. */
  listing: 0x13,
  /** A publisher asks a subscriber to keep it in its view. */
  meet: 0x14,
  met: 0x15
} as const
