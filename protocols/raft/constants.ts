/** Identifiers and limits of the Raft protocol. */

/** Protocol id for Raft replicas. README.md specifies the wire format. */
export const RAFT = '/phoenix/raft/1.0.0'

/** Bytes of a group's id. */
export const MAX_GROUP_BYTES = 255
/** Bytes of a PeerId, as in the overlay. */
export const MAX_PEER_BYTES = 128
/** Maximum length of each list in a configuration: voters, outgoing voters and learners. */
export const MAX_MEMBERS = 64
/** Store ids that a replica keeps: those of the largest configuration, and of some former members. */
export const MAX_KNOWN_STORES = 4 * MAX_MEMBERS
/** Maximum term, index or round. Leaves headroom for exact addition. */
export const MAX_NUMBER = 2 ** 52
/** Commands are kept small because every replica writes them to disk. */
export const MAX_COMMAND_BYTES = 1_048_576
/** Both ends hold a snapshot in memory. */
export const MAX_SNAPSHOT_BYTES = 268_435_456
/** Maximum heartbeats or replies per frame. They fit the smallest configurable frame, even with the longest ids. */
export const MAX_BEATS = 128

/** Frame kinds. */
export const Kind = {
  /** Heartbeats of several groups. */
  heartbeats: 0x10,
  heartbeatReplies: 0x11,
  /** Entries of one group's log. Counted. */
  append: 0x12,
  appendReply: 0x13,
  vote: 0x14,
  voteReply: 0x15,
  /** Leadership transfer: the receiver campaigns immediately. */
  timeoutNow: 0x16,
  /** A part of a snapshot. Counted. */
  snapshot: 0x17,
  snapshotReply: 0x18,
  /** The store ids of a group's members. Sent only to a peer whose hello has a store id. */
  stores: 0x19
} as const

/** The frame kinds that consume flow-control credit. */
export const COUNTED_KINDS: ReadonlySet<number> = new Set([Kind.append, Kind.snapshot])
