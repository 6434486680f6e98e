/** Framing constants, shared by every protocol that runs over links. README.md specifies the wire format. */

/** Priority lanes. Each has its own stream, so that a bulk transfer never blocks a control message. */
export type Lane = 'control' | 'normal' | 'bulk'
export const LANES: readonly Lane[] = ['control', 'normal', 'bulk']

/** The `runtime` that this implementation announces in its hello frame. */
export const RUNTIME = 'javascript'

/** Lower frame kinds are reserved for framing. Protocols use 0x10 to 0x7f. */
export const FIRST_PROTOCOL_KIND = 0x10
/** Bit set in the kind byte of a frame that consumes credit. */
export const COUNTED = 0x80
export const Kind = { hello: 0x00, credit: 0x01, echo: 0x02, echoed: 0x03, padding: 0x04, progress: 0x05 } as const

/** A receiver reports within this many ms, once this many bytes are unreported or a frame is incomplete. */
export const PROGRESS_INTERVAL_MS = 250
export const PROGRESS_BYTES = 8_192

/**
 * Size at which a batch is flushed immediately: the payload of one Noise message (65,535 bytes minus its tag) minus a
 * 12-byte Yamux header. One more byte would need a second message and two more system calls.
 */
export const BATCH_BYTES = 65_507
/** Maximum number of counted frames in a batch. It bounds how far a sender may overshoot its credit. */
export const BATCH_FRAMES = 1024

/**
 * The most that the frames of one batch may grow when the receiver expands them. Credit counts the expanded size, so
 * this also bounds how far a sender may overshoot.
 */
export const BATCH_EXPANSION = 524_288

/** Credit available before the peer's hello arrives. An estimate that fits a first burst of small messages. */
export const INITIAL_CREDIT = { frames: 1024, bytes: 262_144 } as const

/**
 * Rate limit for a peer's uncounted frames, across all streams. A correct peer sends at most one per message it
 * receives, which is far below the limit. A full burst takes about 0.1 s of CPU time.
 */
export const FREE_FRAMES = { burst: 100_000, perSecond: 100_000 } as const
/** Weight of an echo frame against `FREE_FRAMES`. It is high because an echo requires a response. */
export const ECHO_COST = 100

/** Maximum size of a hello or credit frame, in bytes. */
export const MAX_FRAMING_BODY = 4096
