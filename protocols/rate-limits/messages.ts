/** Messages of shared rate limits. */

import * as f from '../envelope/control/fields.ts'
import { MAX_DEPARTED, MAX_ID_BYTES, MAX_KEY_BYTES, MAX_NEEDS, MAX_TOKENS, MAX_WITHHELD } from './constants.ts'

const id = f.name(MAX_ID_BYTES)
const key = f.text(MAX_KEY_BYTES)
const tokens = f.integer(0, MAX_TOKENS)
/** The tokens that a bucket lacks to be full. */
const used = f.number(0)

/** Asks for tokens. It replaces the sender's unanswered ask for the same key. */
const ASK = f.struct({
  key,
  /** The grant echoes it. */
  number: f.count,
  /** Tokens per waiting request, oldest first. An empty list cancels the previous ask and gets no answer. */
  needs: f.list(f.integer(1, MAX_TOKENS), MAX_NEEDS),
  /** Tokens to prefetch. Granted only if no other node is waiting. */
  ahead: tokens,
  /** True to wait until the first need can be met, false for an immediate answer. */
  patient: f.flag
})

const GRANT = f.struct({
  key,
  number: f.count,
  tokens: f.count,
  /** When the tokens expire, on the receiver's clock. */
  until: f.number(-Number.MAX_VALUE),
  /** Whole tokens that are left. Nil if the limit has no room for another key. */
  remaining: f.orNil(f.count)
})

const BUCKET = f.tuple(key, used)

/** The fields that both directions of a session have. */
const SESSION = {
  id,
  session: f.integer(1),
  /** Numbers the sender's frames from 1. It is 0 in a frame that only acknowledges. */
  seq: f.count,
  /** The last `seq` that the sender has applied. */
  ack: f.count,
  /** In the first frame: the marks of participants that have left gracefully. */
  departed: f.list(f.count, MAX_DEPARTED),
  buckets: f.list(BUCKET),
  /** Ends a copy of the sender's whole table, and gives the bucket of all other keys. */
  rest: f.orNil(used)
}

export const FRAMES = {
  report: f.struct({
    ...SESSION,
    /** The sender's monotonic time in ms. */
    clock: f.number(-Number.MAX_VALUE),
    /** Whether the sender has a share. */
    settled: f.flag,
    /** Whether the sender's table holds the history of the limit. */
    informed: f.flag,
    asks: f.list(ASK)
  }),
  update: f.struct({
    ...SESSION,
    /** The largest request that the owner can grant. */
    reach: f.integer(1),
    grants: f.list(GRANT)
  }),
  reset: f.struct({ id })
}

export type RateMessage = f.Tagged<'kind', typeof FRAMES>
export type Report = Extract<RateMessage, { kind: 'report' }>
export type Update = Extract<RateMessage, { kind: 'update' }>
export type Ask = f.Infer<typeof ASK>
export type Grant = f.Infer<typeof GRANT>
export type Bucket = f.Infer<typeof BUCKET>

const QUOTA = { capacity: f.integer(1, MAX_TOKENS), refillRate: f.number(Number.MIN_VALUE), burst: tokens }

/** The parameters of a limit's buckets. */
export type Quota = f.Shape<typeof QUOTA>

/** The shares of failed participants. */
export const RESERVATION = f.list(
  f.map({
    /** The hash of the participant's PeerId. */
    node: f.count,
    mark: f.count,
    share: f.number(1e-6, 1),
    /** The shares of the participants that were left when it failed. */
    left: f.number(1e-6, 1),
    /** When the share is free again, in ms since the Unix epoch. */
    until: f.count
  }),
  MAX_WITHHELD
)

export type Reservation = f.Infer<typeof RESERVATION>

export const ENTRY = f.map({
  ...QUOTA,
  /** Changes each time the node creates the limit. */
  life: f.count,
  /** Since when the node has taken part without losing the mesh, in ms since the Unix epoch. */
  since: f.count,
  /** The shares that the node keeps unused for failed participants. */
  reserved: f.optional(RESERVATION),
  /** True once the node has the limit's buckets, from its disk or from the mesh, or has founded the limit. */
  informed: f.optional(f.flag),
  /** True until the node has settled for the first time. Other participants may not know of it yet. */
  joining: f.optional(f.flag),
  /** True if the node stores the buckets. */
  durable: f.optional(f.flag),
  /** True once the node has begun a graceful stop. */
  stopping: f.optional(f.flag)
})

/** The membership entry for a shared limit, with the quota that the node declares. */
export type RateEntry = f.Infer<typeof ENTRY>
