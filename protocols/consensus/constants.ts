/** Identifiers and limits of the consensus client protocol. */

/** Protocol id for clients of a consensus group. README.md gives the lane of each call. */
export const CONSENSUS = '/phoenix/consensus/1.0.0'

/** Maximum size of the name of a part (one state machine of a group). */
export const MAX_PART_BYTES = 64
/** Maximum size of an error message. */
export const MAX_MESSAGE_BYTES = 4_096
/** Maximum calls or answers per frame. Equals a session's in-flight window. */
export const MAX_BATCH = 1_024
/** Flush threshold, which fits every link. A single call may exceed it; a larger answer is split. */
export const FRAME_BYTES = 49_152
/** Size limit for the entries in one `follow` answer. The last entry may exceed it. */
export const FOLLOW_BYTES = 262_144
/** Long-poll timeout in ms. Answering without a change lets the client detect a silent peer. */
export const POLL = 10_000
/** Maximum pending calls per peer (eight full sessions). Further calls fail with `ERR_QUEUE_FULL`. */
export const MAX_WAITING = 8_192

/** Frame kinds. Calls and answers consume credit. */
export const Kind = {
  /** A batch of client calls. */
  call: 0x10,
  /** Answers to any number of calls, in any order. */
  answer: 0x11,
  /** Cancels pending calls. */
  cancel: 0x12,
  /** Asks whether late calls wait for a transfer between the members. */
  progressQuery: 0x13,
  progress: 0x14
} as const

/** Operation codes. */
export const Op = {
  propose: 0,
  index: 1,
  read: 2,
  await: 3,
  follow: 4,
  change: 5,
  transfer: 6,
  snapshot: 7
} as const
