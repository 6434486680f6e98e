/** Identifiers and limits of the rejoin check. */

/** Uses a raw libp2p stream, because it runs before the connection is announced. */
export const REJOIN = '/phoenix/rejoin/1.0.0'

/** The membership entry in which a node with a data folder announces its tag. */
export const TAG_ENTRY = 'rejoin'

export const MAX_TAG_BYTES = 64
