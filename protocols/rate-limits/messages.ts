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
  /** The participants that the sender counts, including itself. Its share is `1 / sharers`. */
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

/** The parameters of a limit's buckets. */
export interface Quota {
  capacity: number
  refillRate: number
  burst: number
}

/** The membership entry for a shared limit. Legacy nodes compare its top-level quota with their own. */
export interface RateEntry extends Quota {
  /** Changes each time the node joins the limit. */
  life: number
  /** Fingerprint of the participants at the node's first pledge. */
  among?: number | undefined
  /** The quota that the node was given. Only a legacy node omits it. */
  declared?: Quota | undefined
  /** The fraction of the limit that the node keeps unused for failed participants. */
  reserved?: number | undefined
  /** The largest request that the node can grant as the owner, if that is less than its declared quota allows. */
  reach?: number | undefined
}
