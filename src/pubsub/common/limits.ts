/** Limits and timeouts of publish-subscribe, with their defaults. */

import { MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { QueueGroupLimits } from '../core/queue-types.ts'
import { DEFAULT_STREAM_LIMITS, type StreamLimits } from '../core/stream-limits.ts'

export interface PubSubLimits {
  /** The most peers that a topic is sent to over links before it is broadcast. Default 32. */
  directFanout: number
  /** The fraction of `directFanout` at which a topic returns to links. Default 0.75. */
  hysteresis: number
  /**
   * Maximum encoded message size (`ERR_MESSAGE_TOO_LARGE`). Default 16 MiB minus 4 KiB of framing. Links may have a
   * lower limit.
   */
  messageBytes: number
  /** Maximum size of the publications waiting for slow receivers (`ERR_QUEUE_FULL`). Default 8 MiB. */
  waitingBytes: number
  /** Maximum unacknowledged bytes, on the broadcast channels, and that causal order holds back at a subscriber. Default 1 MiB. */
  windowBytes: number
  /** Timeout for a broadcast window acknowledgement, in ms. Default 1,000. */
  acknowledgement: number
  /** How long to wait for more acknowledgements once `waitFor` is met, in ms. Default 100. */
  grace: number
  /** How long a slow receiver, slow subscription or path change may block a publisher without progress, in ms. Default 5,000. */
  stall: number
  /** The silence after which membership declares a peer dead, in ms. Default 5,000. */
  failureTimeout: number
  /** The longest outage that subscriptions continue through, in ms. 0, the default without a node, disables that. */
  resumeTimeout: number
  /** Delay between joining and announcing a channel, in ms. Default 3,000: three gossipsub heartbeats. */
  settle: number
  /** Idle time before an empty packet is sent to reveal the loss of the last one, in ms. Default 250. */
  tail: number
  /** Limits of the history from which broadcasts are repaired. */
  history: { packets: number; bytes: number }
  /** How long a live publication may have been on its way, and a dead publisher is expected back, in ms. Default 60,000. */
  retention: number
  /** The size of the per-topic caches. */
  topics: number
  /** Maximum open subscriptions on this node (`ERR_LIMIT`), plus a reserve for agents with few. Default 30,000. */
  subscriptions: number
  /** The maximum number of publishers with tracked streams. */
  publishers: number
  /** Maximum age of a relayed packet and tolerated clock skew, in ms. Defaults 60,000 and `security.clockSkew`. */
  recency: { validity: number; skew: number }
  /** Limit on packets awaiting signature verification. Further packets are dropped and repaired later. */
  unverifiedBytes: number
  stream: StreamLimits
  log: LogLimits
  queue: QueueGroupLimits
}

/** Limits of the publication log and its readers. */
export interface LogLimits {
  /** The in-memory tail, and the history of a log without a data folder. Default 16,384 messages and 8 MiB. */
  recent: { messages: number; bytes: number }
  /** Retention on disk and the limit for the cursors' backlogs, with `age` in ms. Default 10,000,000 messages, 64 MiB and 7 days. */
  retention: { messages: number; bytes: number; age: number }
  /** Unwritten bytes at which publishers wait. Default 8 MiB. */
  unwritten: number
  /** Maximum delay before a write, in ms. Default 100. */
  writeDelay: number
  /**
   * Time between cursor writes, in ms. Messages acknowledged since the last write are redelivered after a crash.
   * Default 100.
   */
  cursor: number
}

export const DEFAULT_LIMITS: PubSubLimits = {
  directFanout: 32,
  hysteresis: 0.75,
  messageBytes: 16 * 2 ** 20 - 4_096,
  waitingBytes: 8 * 2 ** 20,
  windowBytes: 2 ** 20,
  acknowledgement: 1_000,
  grace: 100,
  stall: 5_000,
  failureTimeout: 5_000,
  resumeTimeout: 0,
  settle: 3_000,
  tail: 250,
  history: { packets: 16_384, bytes: 8 * 2 ** 20 },
  retention: 60_000,
  topics: 4_096,
  subscriptions: 30_000,
  publishers: MAX_TRACKED_PEERS,
  recency: { validity: 60_000, skew: 60_000 },
  unverifiedBytes: 8 * 2 ** 20,
  stream: DEFAULT_STREAM_LIMITS,
  queue: { messages: 100_000, bytes: 32 * 2 ** 20, retention: 600_000, maxRetries: 3, maxCrashes: 3 },
  log: {
    recent: { messages: 16_384, bytes: 8 * 2 ** 20 },
    retention: { messages: 10_000_000, bytes: 64 * 2 ** 20, age: 7 * 24 * 3_600_000 },
    unwritten: 8 * 2 ** 20,
    writeDelay: 100,
    cursor: 100
  }
}
