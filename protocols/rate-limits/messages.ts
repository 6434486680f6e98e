/** Messages of shared rate limits. */

import * as f from '../envelope/control/fields.ts'
import { MAX_ID_BYTES, MAX_KEY_BYTES, MAX_NEEDS, MAX_RESERVED, MAX_TOKENS } from './constants.ts'

const key = f.text(MAX_KEY_BYTES)
const tokens = f.integer(0, MAX_TOKENS)

const HEADER = {
  id: f.name(MAX_ID_BYTES),
  /** The requester's monotonic time, in integer ms. The answer echoes it unchanged. */
  stamp: f.count
}

export const FRAMES = {
  /** The owner requests the receiver's share of a limit. */
  call: f.struct(HEADER),
  /** Lends a share exclusively to the owner until one term after `stamp`. */
  pledge: f.struct({
    ...HEADER,
    /** The participants that the sender counts, including itself. Its share is `1 / sharers`. */
    sharers: f.integer(1),
    /** True if the share was never used and so includes its initial tokens. */
    fresh: f.flag
  }),
  /** Asks for tokens. A new request replaces an unanswered one for the same key. */
  ask: f.struct({
    ...HEADER,
    key,
    /** Tokens per waiting request, oldest first. An empty list cancels the previous ask and gets no answer. */
    needs: f.list(f.integer(1, MAX_TOKENS), MAX_NEEDS),
    /** Tokens to prefetch. Granted only if no other request is waiting. */
    ahead: tokens,
    /** True to wait until the first need can be met, false for an immediate answer. */
    patient: f.flag
  }),
  /** Tokens that expire one term after `stamp`. */
  grant: f.struct({
    ...HEADER,
    key,
    tokens,
    /** Whole tokens that the owner has left. */
    remaining: tokens
  })
}

export type RateMessage = f.Tagged<'kind', typeof FRAMES>
export type Call = Extract<RateMessage, { kind: 'call' }>
export type Pledge = Extract<RateMessage, { kind: 'pledge' }>
export type Ask = Extract<RateMessage, { kind: 'ask' }>
export type Grant = Extract<RateMessage, { kind: 'grant' }>

const QUOTA = { capacity: f.integer(1, MAX_TOKENS), refillRate: f.number(Number.MIN_VALUE), burst: tokens }

/** The parameters of a limit's buckets. */
export type Quota = f.Shape<typeof QUOTA>

export const ENTRY = f.map({
  ...QUOTA,
  /** Changes each time the node joins the limit. */
  life: f.count,
  /** Fingerprint of the participants at the node's first pledge. */
  among: f.optional(f.count),
  /** The fraction of the limit that the node keeps unused for failed participants. */
  reserved: f.optional(f.number(0, MAX_RESERVED)),
  /** The largest request that the node can grant as the owner, if that is less than its declared quota allows. */
  reach: f.optional(f.integer(1))
})

/** The membership entry for a shared limit, with the quota that the node declares. */
export type RateEntry = f.Infer<typeof ENTRY>
