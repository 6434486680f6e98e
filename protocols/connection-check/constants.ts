/** Identifiers and limits of the connection check. */

/** Uses a raw libp2p stream, because it tests one particular connection. */
export const CONNECTION_CHECK = '/phoenix/connection-check/1.0.0'

/** The answer is one byte: a number of connections up to `MAX_COUNT`, or `NO_COUNT`. */
export const NO_COUNT = 0
export const MAX_COUNT = 255
