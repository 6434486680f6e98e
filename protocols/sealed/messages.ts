/** Types for protected publications and group key distribution. */

/** A signature over a batch's Merkle root, with this message's inclusion proof. */
export interface BatchSignature {
  /** Id of the agent's key. */
  readonly key: string
  readonly signature: Uint8Array
  readonly size: number
  readonly index: number
  readonly branch: Uint8Array
}

/** Encryption or authentication under a topic's group key. */
export interface GroupSeal {
  /** The group key's id. */
  readonly id: Uint8Array
  /** The message number, unique under this key. */
  readonly number: number
  /** The plaintext's data code, for encrypted data. Unencrypted data is authenticated by `tag`. */
  readonly code: number
  readonly tag: Uint8Array | undefined
}

/** The protection of a standalone message. */
export interface Protection {
  /** Wall-clock ms at which it was protected. */
  readonly time: number
  readonly signature: BatchSignature | undefined
  readonly seal: GroupSeal | undefined
}

/** Identifies the readers of one agent's publications on one topic. */
export interface Group {
  /** The publishing agent. */
  readonly agent: string
  readonly topic: string
}

export interface KeyAsk extends Group {
  readonly kind: 'ask'
  readonly ask: number
  readonly id: Uint8Array
  /** The reading agent's certificate. */
  readonly certificate: Uint8Array
}

export interface KeyAnswer {
  readonly kind: 'key'
  readonly ask: number
  readonly enc: Uint8Array
  readonly nonce: Uint8Array
  readonly sealed: Uint8Array
}

export interface KeyRefusal {
  readonly kind: 'refusal'
  readonly ask: number
  readonly code: string
  readonly message: string
}

export interface Leave extends Group {
  readonly kind: 'leave'
  readonly ask: number
  /** The agent that leaves. */
  readonly reader: string
}

export interface Left {
  readonly kind: 'left'
  readonly ask: number
}

export interface Who {
  readonly kind: 'who'
  readonly ask: number
  /** Id of the agent's key. */
  readonly key: string
}

export interface Certificate {
  readonly kind: 'certificate'
  readonly ask: number
  readonly blob: Uint8Array | undefined
}

export type SealedMessage = KeyAsk | KeyAnswer | KeyRefusal | Leave | Left | Who | Certificate
