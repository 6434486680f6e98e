/** Message types of Plumtree. */

/** Announces a payload to a lazy neighbour. */
export interface Announcement {
  /** The payload id; see `idOf`. */
  id: string
  /** Hops from the origin to the announcing node. */
  hops: number
}

/** A recent payload of a channel that a leaf does not take. */
export interface Offer {
  readonly id: string
  readonly channel: string
}
