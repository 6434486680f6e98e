/** Identifiers and limits of the HyParView protocol. */

/** Protocol id for neighbour selection. Uses the `control` lane. */
export const HYPARVIEW = '/phoenix/hyparview/1.0.0'

/** Membership entry that announces a node's overlay type. */
export const OVERLAY_KEY = 'overlay'

/** Maximum steps of a random walk. */
export const MAX_WALK = 16
/** Maximum peers in a shuffle. They fit a frame even with the longest addresses. */
export const MAX_PEERS = 16
/** Bytes of a PeerId as text: an Ed25519 one has 52. */
export const MAX_PEER_BYTES = 128
/** Address limits per peer. Its directory record has the full list. */
export const MAX_ADDRESSES = 4
export const MAX_ADDRESS_BYTES = 512
/** Maximum free neighbour slots that a node may announce. */
export const MAX_ROOM = 1_024
export const MAX_FRAME_BYTES = 65_536

/** Rate limit on frames per peer. The burst allows for hundreds of simultaneous joins. */
export const RATE_LIMIT = { burst: 1_024, perSecond: 16 } as const

/** Frame kinds. None consumes credit. */
export const FRAME = {
  join: 0x10,
  'forward-join': 0x11,
  neighbour: 0x12,
  'neighbour-reply': 0x13,
  disconnect: 0x14,
  shuffle: 0x15,
  'shuffle-reply': 0x16
} as const
