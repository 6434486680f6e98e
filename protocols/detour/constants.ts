/** Identifiers and limits of the multi-hop relay protocol. */

/** Protocol id for multi-hop relaying. Uses a raw libp2p stream, which carries a whole connection. */
export const DETOUR = '/phoenix/detour/1.0.0'

/** Maximum relays on a path. */
export const MAX_RELAYS = 3
/** Bytes of a PeerId as text. */
export const MAX_PEER_BYTES = 128
/** Fits the target and the longest path. */
export const MAX_REQUEST_BYTES = 1_024

/** Rate limit on path searches per peer. Each may cost a dial. */
export const SOUGHT = { burst: 64, perSecond: 4 } as const

/** The one-byte answer. After `through`, the stream is connected to the target. */
export const ANSWER = { through: 0, none: 1 } as const
