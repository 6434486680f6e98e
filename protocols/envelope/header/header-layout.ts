/**
 * Layout of the binary message header, specified in ../README.md:
 *
 *     flags(1) slot [set] id [time] [trace] [extra] [stamp] data…
 *
 * Ids and times are deltas from the previous message, so both ends must process every header of a stream in order.
 */
export const Flag = { define: 0x01, literalId: 0x02, time: 0x04, trace: 0x08, extra: 0x10, stamp: 0x80 } as const
export const FORMAT_SHIFT = 5
export const FORMAT_MASK = 3
/** Highest data code that fits in the flags. A higher code precedes the data, and its flag bits are 0. */
export const LAST_FLAGGED = 3

export const TRACE_BYTES = 25
/** Maximum size of a caller-supplied id. An estimate that fits UUIDs and URLs. */
export const MAX_ID_BYTES = 1024
export const MAX_EXTRA_BYTES = 16_384
