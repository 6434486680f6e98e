/** Reasons for rejecting an inbound publication or rumour. */

/** `sealed` means that this node was not given the message's key, and `too-large` refers to `limits.decodedBytes`. */
export type RefusalReason =
  | 'forged'
  | 'stale'
  | 'malformed'
  | 'unverified'
  | 'sealed'
  | 'too-many-patterns'
  | 'too-large'
