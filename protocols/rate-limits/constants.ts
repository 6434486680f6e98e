/** Identifiers and limits of the shared rate limit protocol. */

/** Shared rate limits; the lane is always `control`. */
export const RATE_LIMITS = '/phoenix/rate-limits/1.0.0'

/** Prefix of the membership entry that announces participation in a limit. */
export const ENTRY_PREFIX = 'rate/'

/** Bytes of a limit's id: with the prefix it fits a key of the view (512). */
export const MAX_ID_BYTES = 255
/** Bytes of a key within a limit: names of agents and topics fit, and PeerIds. */
export const MAX_KEY_BYTES = 768
/** Maximum waiting requests in one ask. The rest go in the next one. */
export const MAX_NEEDS = 64
/** Maximum token count in a frame or a definition. */
export const MAX_TOKENS = 2 ** 40
/** Bytes of a frame: an id, a key and the needs, with room to spare. */
export const MAX_FRAME_BYTES = 4_096

/** Validity of a pledge or lease in ms, counted from the request. Allows four attempts. */
export const TERM = 2_000
/** How long a pledge binds its sender, in ms. Exceeds `TERM` to tolerate 10 % clock drift. */
export const PROMISE = 2_200
/** Interval between pledge requests and between retries, in ms. */
export const RETRY = 500
/**
 * The largest fraction of a limit that nodes which joined after a failure leave unused for the failed nodes. Without
 * this cap, killing and replacing n nodes in turn would leave their replacements with 1/n of the limit.
 */
export const MAX_RESERVED = 0.5

/** Frame kinds. None consumes credit. */
export const Kind = {
  /** The owner requests a node's share of the limit. */
  call: 0x10,
  /** Lends the share to the owner for one term. */
  pledge: 0x11,
  /** Asks the owner for tokens. */
  ask: 0x12,
  /** Grants tokens, which must be spent before their lease ends. */
  grant: 0x13
} as const
