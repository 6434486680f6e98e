/** Identifiers and limits of the point-to-point protocol. */

/** Point-to-point protocol id. The lane name is appended on the wire. */
export const PROTOCOL = '/phoenix/point-to-point/1.0.0'

export const Kind = {
  /** An at-most-once message. Counted. Body: header, data. */
  message: 0x10,
  /**
   * An acknowledged message, numbered implicitly by its position on the stream. Counted. Body: attempt, header, data.
   */
  tracked: 0x11,
  /** Receiver to sender: ranges of numbers whose handler returned. */
  ack: 0x12,
  /** Receiver to sender: one number that was not processed, and why. */
  nak: 0x13,
  /** Receiver to sender: all messages up to a number have arrived, and unanswered ones are still pending. */
  hold: 0x14,
  /** Receiver to sender: a flow's queue rose above its high watermark, or fell below its low watermark. */
  pause: 0x15,
  resume: 0x16,
  /** A `tracked` message with deduplication. Counted. Body: attempt, epoch, number, number - floor, header, data. */
  numbered: 0x17,
  /** Receiver to sender: ranges of numbers on this stream whose messages were handled before. */
  again: 0x18,
  /** Receiver to sender: the handler has started for this number. */
  started: 0x19,
  /** Receiver to sender: losing the stream no longer means that this handler crashed. */
  stopped: 0x1a,
  /** Sender to receiver: the message that will get this number must run alone. */
  suspect: 0x1b,
  /** Sender to receiver: the message with this number is cancelled. */
  cancel: 0x1c,
  /** Sender to receiver, on a resumable link: this number's attempt has ended, so the message must not start. */
  withdraw: 0x1d
} as const

/** Maximum ranges in one acknowledgement. A receiver sends further ranges in another frame. */
export const MAX_RANGES = 4096
/** Maximum characters in each string of an encoded error. */
export const MAX_ERROR_TEXT = 2048
/** Bytes of an agent's name. */
export const MAX_NAME_BYTES = 255
/** Maximum size of a flow key. Longer flows are never paused. */
export const MAX_FLOW_BYTES = 1024
