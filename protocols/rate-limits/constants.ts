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
/** How many graceful departures a node remembers and passes on. */
export const MAX_DEPARTED = 256
/** A sender stops adding buckets, asks and grants to a frame once they may take this many bytes. */
export const PAGE_BYTES = 32_768
/** Bytes of a frame: a page, its last item and the other fields, with room to spare. */
export const MAX_FRAME_BYTES = 49_152

/** The least validity of granted tokens in ms, counted from when the owner took them. */
export const TERM = 2_000
/** Interval between probes of a peer that does not answer, in ms. */
export const RETRY = 500
/**
 * The largest fraction of a limit that stays unused for nodes that have failed one at a time. Without
 * this cap, killing and replacing n nodes in turn would leave their replacements with 1/n of the limit.
 */
export const MAX_RESERVED = 0.5
/** The most items in a reservation that is received or read from the disk. */
export const MAX_WITHHELD = 256
/** How long a failed node's share is passed on, at most, in ms. */
export const MAX_WITHHELD_MS = 7 * 86_400_000

/** Frame kinds. None consumes credit. */
export const Kind = {
  /** From a sharer to the owner: its buckets, asks and acknowledgements. */
  report: 0x10,
  /** From the owner to a sharer: changed buckets, grants and acknowledgements. */
  update: 0x11,
  /** The owner has no session with the sharer. */
  reset: 0x12
} as const
