import type { QueueGroupLimits } from '../../core/pubsub/queue-group.ts'
import { DEFAULT_STREAM_LIMITS, type StreamLimits } from '../../core/pubsub/stream.ts'

export interface PubSubLimits {
  /** Nodes to which one topic goes over links before it goes wide. Default 32: the protocol's README weighs it. */
  directFanout: number
  /** Share of `directFanout` below which a topic returns to links. 0.75, a guess. */
  calm: number
  /** Bytes of one encoded message: `ERR_MESSAGE_TOO_LARGE`. Default 16 MiB less 4 KiB for what its frame adds; the links' own bound may be lower. */
  messageBytes: number
  /** Bytes of messages that wait here for a slow receiver; beyond, `ERR_QUEUE_FULL`. Default 8 MiB. */
  waitingBytes: number
  /** Bytes on wide channels that no receiver has acknowledged. Default 1 MiB: gossipsub bounds nothing by itself. */
  windowBytes: number
  /** ms after which an acknowledgement asked for the window is no longer waited for. Default 1,000 (a guess). */
  acknowledgement: number
  /** ms that further receivers may take to acknowledge once `waitFor` is met. Default 100 (a guess). */
  grace: number
  /**
   * ms for which one slow receiver or subscription, or one that does not answer when a topic changes its path, may hold up
   * a publisher. Default 5,000 (a guess).
   */
  stall: number
  /** ms after joining a channel until a node relies on it: three heartbeats of gossipsub, in which its mesh has formed. */
  settle: number
  /** ms of silence after which a channel's last number is told once more, so that a lost last packet is noticed. Default 250 (a guess). */
  tail: number
  /** Packets and bytes kept for repairs; of batches for at-least-once, for each receiver that is away. */
  history: { packets: number; bytes: number }
  /** ms for which batches are kept for an at-least-once receiver that is away, or that takes none. Default 60,000 (a guess). */
  retention: number
  /** Topics whose routes and matches are remembered. */
  topics: number
  /** Subscriptions open on this node: `ERR_LIMIT`. Default 10,000. */
  subscriptions: number
  /** Publishers whose streams are remembered. */
  publishers: number
  /** Patterns taken from one peer's announcements. */
  patternsPerPeer: number
  /** ms for which a packet is believed by whomever it is brought, and by which clocks may differ. Defaults 60,000 (as `history` is asked back) and `security.clockSkew`. */
  recency: { validity: number; skew: number }
  /** Bytes of packets whose signature is being checked; more are dropped and repaired later. */
  unverifiedBytes: number
  stream: StreamLimits
  log: LogLimits
  queue: QueueGroupLimits
}

/** What a node keeps of what it publishes, for those who read it later. */
export interface LogLimits {
  /** Messages and bytes of them in memory: all there is without a data folder. Default 16,384 and 8 MiB (as `history`). */
  recent: { messages: number; bytes: number }
  /** Messages, bytes and ms on disk. Default 10,000,000, 64 MiB and 7 days (guesses). */
  retention: { messages: number; bytes: number; age: number }
  /** Bytes waiting for the disk at which publishers wait. Default 8 MiB, as a link's queue. */
  unwritten: number
  /** Bytes at which they are written though nobody waits for them. Default 256 KiB (a guess). */
  group: number
  /** ms after which they are written though nobody waits. Default 100 (a guess). */
  linger: number
  /** ms without a word from a publisher after which a reader asks again. Default 5,000 (a guess). */
  poll: number
  /** What each durable subscription keeps of each publisher for others, should it die; 16 MiB in all on a node. Default 1,024 messages and 1 MiB (guesses). */
  replica: { messages: number; bytes: number }
  /** Readers that one peer may have open here; more are not answered. Default 10,000, as `patternsPerPeer`. */
  readers: number
  /** ms between two writes of how far a durable subscription is. Default 100 (a guess): what was acknowledged within comes again after a crash. */
  cursor: number
}

export const DEFAULT_LIMITS: PubSubLimits = {
  directFanout: 32,
  calm: 0.75,
  messageBytes: 16 * 2 ** 20 - 4_096,
  waitingBytes: 8 * 2 ** 20,
  windowBytes: 2 ** 20,
  acknowledgement: 1_000,
  grace: 100,
  stall: 5_000,
  settle: 3_000,
  tail: 250,
  history: { packets: 1_024, bytes: 8 * 2 ** 20 },
  retention: 60_000,
  topics: 4_096,
  subscriptions: 10_000,
  publishers: 1_024,
  patternsPerPeer: 10_000,
  recency: { validity: 60_000, skew: 60_000 },
  unverifiedBytes: 8 * 2 ** 20,
  stream: DEFAULT_STREAM_LIMITS,
  queue: { messages: 100_000, bytes: 32 * 2 ** 20, retention: 600_000 },
  log: {
    recent: { messages: 16_384, bytes: 8 * 2 ** 20 },
    retention: { messages: 10_000_000, bytes: 64 * 2 ** 20, age: 7 * 24 * 3_600_000 },
    unwritten: 8 * 2 ** 20,
    group: 262_144,
    linger: 100,
    poll: 5_000,
    replica: { messages: 1_024, bytes: 2 ** 20 },
    readers: 10_000,
    cursor: 100
  }
}
