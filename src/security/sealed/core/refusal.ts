/** Reasons for rejecting an inbound publication or rumour. */

/** `sealed` means that this node was not given the message's key. */
export type RefusalReason = 'forged' | 'stale' | 'malformed' | 'unverified' | 'sealed' | 'too-many-patterns'
