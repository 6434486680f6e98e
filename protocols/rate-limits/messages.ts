/** Message types of shared rate limits. A stamp is the requester's clock and is echoed unchanged. */

/** The owner requests the receiver's share of a limit. */
export interface Call {
  kind: 'call'
  id: string
  /** The owner's monotonic time, in integer ms. */
  stamp: number
}

/** Lends a share exclusively to the owner until one term after `stamp`. */
export interface Pledge {
  kind: 'pledge'
  id: string
  stamp: number
  /** The participants known to the sender, including itself. Its share is `1 / sharers`. */
  sharers: number
  /** True if the share was never used and so includes its initial tokens. */
  fresh: boolean
}

/** Asks for tokens. A new request replaces an unanswered one for the same key. */
export interface Ask {
  kind: 'ask'
  id: string
  key: string
  /** The requester's monotonic time, in integer ms. */
  stamp: number
  /** Tokens per waiting request, oldest first. An empty list cancels the previous ask and gets no answer. */
  needs: readonly number[]
  /** Tokens to prefetch. Granted only if no other request is waiting. */
  ahead: number
  /** True to wait until the first need can be met, false for an immediate answer. */
  patient: boolean
}

/** Tokens that expire one term after `stamp`. */
export interface Grant {
  kind: 'grant'
  id: string
  key: string
  stamp: number
  tokens: number
  /** Whole tokens that the owner has left. */
  remaining: number
}

export type RateMessage = Call | Pledge | Ask | Grant

/** The membership entry for a shared limit. */
export interface RateEntry {
  capacity: number
  refillRate: number
  burst: number
  /** Changes each time the node joins the limit. */
  life: number
  /** Fingerprint of the participants at the node's first pledge. */
  among?: number
}
