/** Identifiers and limits of the Plumtree protocol. */

/** Plumtree protocol id. Payloads use the `normal` lane, other frames `control`. */
export const PLUMTREE = '/phoenix/plumtree/1.0.0'

/**
 * Length of a payload id, as on gossipsub. A collision takes 2⁶⁴ attempts and affects only the finder's own payloads.
 */
export const ID_BYTES = 16
/** Bytes of a channel's name. */
export const MAX_CHANNEL_BYTES = 255
/** Maximum names in a `channels` frame. A node has 64 channels for topics and one for gossip. */
export const MAX_CHANNELS = 128
/** Same limit as on gossipsub. */
export const MAX_PAYLOAD_BYTES = 2 ** 20
/** Maximum ids in a `have` frame: about one link batch. */
export const MAX_ANNOUNCEMENTS = 3_840
/** The hop count is one byte. */
export const MAX_HOPS = 255

/** Rate limit on announcements per peer. */
export const ANNOUNCED = { burst: 65_536, perSecond: 16_384 } as const
/** Rate limit on grafts per peer. A 17-byte graft can trigger a 1 MiB answer. */
export const ASKED = { burst: 1_024, perSecond: 128 } as const

/** Frame kinds. */
export const FRAME = {
  /** A payload. Counted; the others are not. */
  gossip: 0x10,
  /** Ids of payloads that the sender has. */
  have: 0x11,
  /** Requests a payload and makes the link eager. */
  graft: 0x12,
  /** Asks for announcements instead of payloads from now on. */
  prune: 0x13,
  /** The only channels that the sender takes, or nothing if it takes all. */
  channels: 0x14,
  /** The id and channel of a payload that a leaf does not take. */
  offer: 0x15
} as const
