/** Identifiers and limits of relay notices. */

/** Uses a raw libp2p stream for each notice. */
export const RELAY_NOTICE = '/phoenix/relay-notice/1.0.0'

export const MAX_NOTICE_BYTES = 256

export const RELAY_LIMITS = ['connectionBytes', 'connectionTime', 'reservations', 'peers'] as const
