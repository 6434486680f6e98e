/** Identifiers and limits of replicated topics. README.md specifies the formats. */

export const REPLICATED_TOPICS = '/phoenix/replicated-topics/1.0.0'

/** The name of the Raft group. */
export const TOPICS_GROUP = 'topics'

/** Stands for the group's log wherever a position names a publisher. */
export const REPLICATED_LOG = 'control-plane/topics'

/** The version of the commands and snapshots that are written. Version 1 has no `evict` or `forget` section. */
export const COMMAND_VERSION = 2

/** Publications in one call or one reply, and sequence numbers in one report. */
export const MAX_ITEMS = 4_096

/** The name of the agent that owns a position. */
export const MAX_AGENT_CHARS = 255

/** Patterns in one `watch` call. */
export const MAX_WATCHED = 16_384

/** How long the leader holds a `watch`, `hold` or `pull` call that has no news. */
export const POLL_MS = 3_000

/** How long it holds a `fetch`. A reader that stays idle for longer joins its node's `watch`. */
export const FETCH_POLL_MS = 1_000

/** A member of a consumer that makes no call for this long is taken to have crashed. */
export const LEASE_MS = 10_000

/** What a stored batch is charged in addition to its bytes, and each of its topics in addition to its name. */
export const BATCH_OVERHEAD = 2_048
export const TOPIC_OVERHEAD = 128

export const FINGERPRINT_BYTES = 16

/** A publication with the caller's own id is a duplicate for this long, or until its agent has the most of this many. */
export const DUPLICATE_WINDOW_MS = 600_000
export const MAX_FINGERPRINTS = 100_000

/** The publishing processes, leaders' runs and evicted topics that the table remembers. */
export const MAX_PRODUCERS = 16_384
export const MAX_RUNS = 4_096
export const MAX_EVICTED_TOPICS = 16_384

export const MAX_CONSUMERS = 10_000
export const MAX_MEMBERS = 8_192

/** The stored positions of one subscription, and of all. */
export const MAX_ENTRY_BYTES = 4 * 2 ** 20
export const MAX_TOTAL_ENTRY_BYTES = 128 * 2 ** 20

/** The key of the consumer whose entries are the dead letters, and their size unless four messages are larger. */
export const LETTERS = '["letters"]'
export const MAX_LETTER_BYTES = 64 * 2 ** 20

/** The characters of a dead letter's `reason` in a `letter` call. */
export const MAX_REASON_LENGTH = 1_024

/** Entries in one call or reply. No more fit in `MAX_ENTRY_BYTES`. */
export const MAX_ENTRIES = 65_536
