/** Identifiers and limits of tickets, and of calls to a mesh's issuer. */

/** Protocol id of a call to the issuer. Uses a raw libp2p stream. */
export const INVITATIONS = '/phoenix/invitations/1.0.0'

/** Starts the text of a ticket, and is followed by the format's version. */
export const TICKET_PREFIX = 'phxticket'
export const TICKET_VERSION = 1
export const SECRET_BYTES = 16
export const MAX_ADDRESSES = 16
export const MAX_ADDRESS_BYTES = 512
export const MAX_ROLE_BYTES = 128

/** The largest request from a peer that is not admitted, and from one that is. */
export const MAX_STRANGER_BYTES = 2_048
export const MAX_REQUEST_BYTES = 32_768
export const MAX_REPLY_BYTES = 16 * 2 ** 20
/** The rate of calls from one admitted peer. */
export const CALLS = { burst: 256, perSecond: 8 } as const

/** Why the issuer gives a peer no certificate. */
export const REFUSALS = ['wrong', 'used', 'expired', 'withdrawn', 'full', 'removed', 'unknown'] as const
