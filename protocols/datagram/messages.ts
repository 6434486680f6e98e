/** Types of the datagram key exchange and acknowledgements. */

/** An IP address and a UDP port. */
export interface Endpoint {
  readonly address: string
  readonly port: number
}

/** The first message of the key exchange. */
export interface Offer {
  /** Identifies the keys in incoming datagrams. The sender picks a new value for each exchange. */
  readonly session: number
  /** X25519, new for each offer. */
  readonly key: Uint8Array
}

export interface Answer extends Offer {
  /** The session that was offered. */
  readonly offered: number
  /** The answering node's UDP endpoints. */
  readonly addresses: readonly Endpoint[]
}

/** A selective acknowledgement. */
export interface Acknowledgement {
  readonly largest: number
  /** Time since `largest` arrived, in ms. */
  readonly delay: number
  /** Bitmaps of the 32 numbers before `largest` and the 32 before those. The highest bit is the highest number. */
  readonly recent: number
  readonly earlier: number
}
