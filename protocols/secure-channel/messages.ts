/** Message types of the secure channel handshake. */

/** The initiator's first message in the secure channel handshake. */
export interface Offer {
  /** The target agent, and the requested `Protection` flags. */
  readonly agent: string
  readonly protection: number
  readonly nonce: Uint8Array
  /** Wall-clock ms. */
  readonly time: number
  /** The sending agent's certificate. */
  readonly certificate: Uint8Array
}

export interface Answer {
  readonly nonce: Uint8Array
  readonly time: number
  readonly certificate: Uint8Array
  /** The HPKE encapsulated key. Empty if no shared secret is needed. */
  readonly enc: Uint8Array
}

/** Sent instead of an answer to reject an offer. */
export interface Refusal {
  readonly code: string
  readonly message: string
}
