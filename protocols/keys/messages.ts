/** Types of agent certificates, revocations and their frames. */

export type SigningAlgorithm = 'ed25519' | 'p256'

/** An agent's public keys, signed by its host. Times are wall-clock ms. */
export interface Certificate {
  /** PeerId of the host. */
  peer: string
  agent: string
  algorithm: SigningAlgorithm
  /** SubjectPublicKeyInfo (RFC 5280), in DER. */
  verification: Uint8Array
  /** X25519. */
  agreement: Uint8Array
  from: number
  /** When the host switches to the next key. */
  renewal: number
  until: number
}

/** Revokes one key or a whole host. Signed by the issuer. */
export interface Revocation {
  /** The signer's PeerId. */
  issuer: string
  /** PeerId of the host whose key it is. */
  peer: string
  /** The key's id; undefined: the host itself, and with it all keys of its agents. */
  key: string | undefined
  /** Issue time in wall-clock ms. */
  at: number
  /** When the key expires and the revocation can be dropped, in wall-clock ms. */
  until: number
}

export interface Ask {
  kind: 'ask'
  /** Request id, echoed in the answer. */
  ask: number
  agent: string
  /** The id of an unexpired key, or undefined for the current one. */
  key: string | undefined
}

export interface Answer {
  kind: 'certificate'
  ask: number
  /** Undefined if the agent or the key is unknown. */
  blob: Uint8Array | undefined
}

export interface Compare {
  kind: 'compare'
  /** Wall-clock ms of its sender. */
  time: number
  /** Fingerprint of the sender's revocations. */
  fingerprint: number
}

export interface Compared {
  kind: 'compared'
  /** The `time` that it answers. */
  asked: number
  time: number
  fingerprint: number
}

export interface Revocations {
  kind: 'revocations'
  blobs: readonly Uint8Array[]
}

export type KeysMessage = Ask | Answer | Compare | Compared | Revocations
