/** Identifiers and limits of resumable streams. README.md specifies the wire format. */

/** Appended to the protocol id of a link whose stream can be resumed. */
export const RESUMABLE = '/resumable'
/** The protocol of a libp2p stream that continues an earlier one. */
export const RESUME = '/phoenix/resume/1.0.0'

export const TICKET_BYTES = 16

export const RecordType = { data: 0, ack: 1, end: 2, reset: 3 } as const
/** The header of a data record with 4 to 511 KiB, which covers a full batch. */
export const RECORD_HEADER_BYTES = 3

/** A receiver acknowledges at once when this many bytes are unacknowledged, and otherwise about once a second. */
export const ACK_BYTES = 524_288
