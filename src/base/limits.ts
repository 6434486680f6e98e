/** The `limits` option: types, defaults and validation. */

import * as v from 'valibot'
import { BATCH_BYTES, BATCH_FRAMES } from '../../protocols/framing/constants.ts'
import { MAX_MEMBERS } from '../../protocols/overlay/constants.ts'
import { flag, MAX_TIMER, whole } from './config-schema.ts'
import { DEFAULT_WINDOW_BUDGET_BYTES } from './core/flow/adaptive-window.ts'
import { DEFAULT_MAX_RETRIES } from './core/retry.ts'
import { defaultDecodedBytes } from './decode-budget.ts'
import type { Duration, Size } from './units.ts'

/** Default limits on each handler's queue. Subscriptions set their own limits in `subscribe()`. */
export interface MailboxLimits {
  /**
   * Maximum queued messages. Beyond it, messages in flight wait and keep their sender's credit. Requests, and messages
   * that credit does not limit, fail with `ERR_QUEUE_FULL`. Default 2,000.
   */
  messages: number
  /** The queue length at which senders are slowed. Default: half of `messages`. */
  highWatermark: number
  /** The queue length at which senders resume. Default: a quarter of `highWatermark`. */
  lowWatermark: number
  /** Maximum queued bytes. A request that uses up its link's credit counts a sixteenth of its size. Default 16 MiB. */
  bytes: number
}

/**
 * The size of a node's publication log. `publish()` waits when a subscription's unread messages fill it. Without a
 * `dataDir`, unread messages take at most 64 MiB, and the history for `from` is at most 16,384 messages and 8 MiB.
 */
export interface RetentionLimits {
  /** Maximum messages. Default 10,000,000. */
  messages: number
  /** Maximum bytes, which a log on disk may exceed by an eighth. Default 64 MiB. */
  bytes: number
  /** Maximum age in ms, and how long a durable subscription that does not move holds the log. Default 604,800,000 (7 days). */
  age: number
}

/** A node's limits and timeouts. Sizes are in bytes and times in ms, both as integers. */
export interface Limits {
  /**
   * Maximum encoded size of a message's data (`ERR_MESSAGE_TOO_LARGE`). Use a stream for larger data. Local requests,
   * replies and at-most-once messages are copied without encoding, so for them only `Uint8Array` data is checked.
   * Default 16 MiB.
   */
  messageBytes: number
  /**
   * Maximum memory that the values of one message from outside the node may take once decoded, as estimated before
   * decoding (`ERR_MESSAGE_TOO_LARGE`). Stored and committed data is never limited. A node does not start with more
   * than a quarter of the heap (`ERR_CONFIG`). Default: an eighth of the heap, and at least 16 MiB.
   */
  decodedBytes: number
  /**
   * Maximum bytes queued for one link (`ERR_QUEUE_FULL`). An empty queue always accepts one message. Requests wait for
   * room within their timeout, until the waiting ones hold 64 times this size. Default 8 MiB.
   */
  linkQueueBytes: number
  /**
   * The flow-control window of a link, in frames. Values below the initial window of 1,024 have no effect. Default
   * 4,096, which grows on a long path. See `adaptiveCredit`.
   */
  creditMessages: number
  /** The flow-control window of a link, in bytes. Values below 256 KiB have no effect. Default 4 MiB. */
  creditBytes: number
  /**
   * Whether a link's window grows beyond `creditMessages` and `creditBytes` when the round trip limits its throughput.
   * Default: true, unless one of them is set.
   */
  adaptiveCredit: boolean
  /**
   * The memory by which the windows of all links, streams and topics together may grow on long paths. Yamux windows
   * have a second budget of the same size. With 0, none of them grows. Default 64 MiB.
   */
  windowBudgetBytes: number
  /**
   * The size at which a batch of messages is sent. A larger message is sent alone. The default and maximum is 65,507
   * bytes, which fill one Noise message. The batch options do not apply to `high` and `critical` priority.
   */
  batchBytes: number
  /** The number of messages at which a batch is sent. The default and maximum is 1,024. */
  batchMessages: number
  /**
   * How long a batch that is not full waits for more messages, at most 1,000 ms. Default 0: it is sent within the
   * current event loop iteration.
   */
  batchWait: number
  /** Maximum inbound streams per peer, across all protocols and lanes. A peer needs about 12. Default 64. */
  streamsPerPeer: number
  /**
   * Time allowed to open a stream and negotiate its protocol and options. A connected member gets `readTimeout` if that
   * is longer. Default 10,000 ms, as in libp2p.
   */
  handshakeTimeout: number
  /** How long a partly received frame may make no progress, which means under 500 bytes per second. Default 30,000 ms. */
  readTimeout: number
  /** A link is closed after this long without a frame. Default 300,000 ms. */
  idleTimeout: number
  /** The time within which a dead peer, or a half-open connection that is in use, is detected, or twice that on a lossy path. Default 5,000 ms. */
  failureTimeout: number
  /** The longest outage through which calls to a live peer continue. With 0, they end with their connection. Default 60,000 ms. */
  resumeTimeout: number
  /**
   * Maximum peers in the membership view. Agents on other peers are found through the directory. The default and
   * maximum is 5,000.
   */
  members: number
  /** The largest mesh in which every node connects to every other. Default 50, which makes 1,225 connections. */
  fullMesh: number
  /**
   * Maximum agent instances on this node. Default 30,000. Peers accept 81,920 entries per node, counting agents and
   * subscriptions.
   */
  agents: number
  /** Maximum open subscriptions on this node. Default 30,000. */
  subscriptions: number
  /** A topic is broadcast to its at-most-once subscriptions if more than this many peers have them. Default 32. */
  directFanout: number
  /** The default `timeout` of a request, to which a handler's `maxDuration` is added. Transfers do not count. Default 5,000 ms. */
  requestTimeout: number
  /** How long a sender waits without hearing from the receiver before it retries a message, in ms. Default 5,000. */
  deliveryTimeout: number
  /**
   * Whether a receiver renews `deliveryTimeout` while its handler runs. If false, the timeout also bounds the handler.
   * Default: true, unless `deliveryTimeout` is set.
   */
  deliveryLease: boolean
  /** How many workers may die while they handle one message before it becomes a dead letter. Default 3. */
  maxCrashes: number
  /** How long an at-most-once send may wait for capacity on a link that makes no progress. Default 1,000 ms. */
  atMostOnceTimeout: number
  /** How long a call to an unknown name waits for news of it outside a full mesh. Default 2,000 ms. */
  resolveTimeout: number
  /** The default number of retries after the first attempt. Default 3. */
  maxRetries: number
  /** Maximum bytes that one mailbox or subscription may spill to disk. Default 4 GiB. */
  spillBytes: number
  /**
   * Maximum unsettled messages that are durable, deduplicated, keyed or have a caller-supplied id (`ERR_QUEUE_FULL`).
   * Other senders and targets than those that fill it get a quarter more. Default 1,000,000. 100,000 stored messages take about 46 MB.
   */
  outboxMessages: number
  /** How long a durable message without a `ttl` is retried. Default 604,800,000 ms (7 days). */
  durableTtl: number
  /** How long a caller-supplied id is remembered after its message settles. Default 86,400,000 ms (24 hours). */
  idRetention: number
  /** Maximum caller-supplied ids remembered. Beyond it, new ids fail with `ERR_LIMIT`. Default 1,000,000, about 32 MB. */
  sentIds: number
  /**
   * Maximum unfinished replicated jobs. Beyond it, only agents with few jobs get more, from a reserve of a
   * quarter. This limit and the next three are set on the voters, and the leader's apply. Default 2,000,000.
   */
  jobBacklog: number
  /** Maximum size of the unfinished replicated jobs, with the same reserve. Each counts 1 KiB extra. Default 8 GiB. */
  jobBacklogBytes: number
  /** How long the record of a finished replicated job is kept. Default 604,800,000 ms (7 days). */
  jobRetention: number
  /** Maximum size of the finished replicated jobs. Those of the agent with the most are evicted. Default 1 GiB. */
  finishedJobBytes: number
  /** How long the control plane keeps a replicated publication. Default 604,800,000 ms (7 days). */
  topicRetention: number
  /**
   * The size of the replicated publications, plus 2 KiB for each batch. Beyond it, those that no position needs are
   * evicted, and the topics of a position that fills it wait. Other positions may use a quarter more. Default 1 GiB.
   */
  topicBytes: number
  /**
   * Maximum dead letters. Those of durable or delayed messages and of pipeline items are never evicted, and new work
   * fails instead (`ERR_QUEUE_FULL`). Of the others, the sender and target with the most lose their oldest. Default 10,000.
   */
  deadLetters: number
  /**
   * How long a causally ordered message waits for a missing dependency. It waits six times as long while the
   * dependency's sender reports it in flight. It is then delivered with a `causal-gap` event. Default 5,000 ms.
   */
  causalGapTimeout: number
  /**
   * Maximum messages held back for causal order. Beyond it, the oldest gap is skipped. Default 8,192, or two credit
   * windows.
   */
  causalWaiting: number
  /** Maximum bytes held back for causal order. Default 16 MiB. */
  causalWaitingBytes: number
  /**
   * How long a totally ordered message waits for an earlier sequence number. That number is then voided
   * (`sequence-voided`), and its message is resent under a new number if it arrives later. Default 10,000 ms.
   */
  totalGapTimeout: number
  mailbox: MailboxLimits
  retention: RetentionLimits
}

/** `Limits` with every field optional, including those of `mailbox` and `retention`. Values may have units. */
export type LimitOptions = {
  [K in Exclude<keyof Limits, 'mailbox' | 'retention'>]?:
    | (K extends `${string}Bytes`
        ? Size
        : K extends `${string}${'Timeout' | 'Ttl' | 'Retention' | 'Wait'}`
          ? Duration
          : Limits[K])
    | undefined
} & {
  mailbox?: { [K in keyof MailboxLimits]?: (K extends 'bytes' ? Size : number) | undefined } | undefined
  retention?: { messages?: number | undefined; bytes?: Size | undefined; age?: Duration | undefined } | undefined
}

const MAX_BYTES = 2 ** 31 - 1

const bytes = (fallback: number, min: number) => v.optional(whole('bytes', min, MAX_BYTES), fallback)
const ms = (fallback: number) => v.optional(whole('milliseconds', 1, MAX_TIMER), fallback)
const count = (of: string, fallback: number, min = 1) => v.optional(whole(of, min, 10_000_000), fallback)

const mailbox = v.pipe(
  v.strictObject(
    {
      messages: count('messages', 2_000),
      highWatermark: v.optional(whole('messages', 1, 10_000_000)),
      lowWatermark: v.optional(whole('messages', 0, 10_000_000)),
      bytes: bytes(2 ** 24, 1_024)
    },
    'must be an object'
  ),
  v.transform(({ messages, bytes, ...given }) => {
    const highWatermark = given.highWatermark ?? Math.max(1, Math.floor(messages / 2))
    const lowWatermark = given.lowWatermark ?? Math.floor(highWatermark / 4)
    return { messages, highWatermark, lowWatermark, bytes }
  }),
  v.forward(
    v.check(({ messages, highWatermark }) => highWatermark <= messages, 'must not be above limits.mailbox.messages'),
    ['highWatermark']
  ),
  v.forward(
    v.check(({ highWatermark, lowWatermark }) => lowWatermark < highWatermark, 'must be below the high watermark'),
    ['lowWatermark']
  )
)

const retention = v.strictObject(
  {
    messages: v.optional(whole('messages', 1, Number.MAX_SAFE_INTEGER), 10_000_000),
    bytes: v.optional(whole('bytes', 65_536, Number.MAX_SAFE_INTEGER), 64 * 2 ** 20),
    age: v.optional(whole('milliseconds', 1, Number.MAX_SAFE_INTEGER), 7 * 24 * 3_600_000)
  },
  'must be an object'
)

/** Keep these defaults in step with the doc comments of `Limits`. */
const members = v.strictObject(
  {
    messageBytes: bytes(16 * 2 ** 20, 1_024),
    decodedBytes: v.optional(whole('bytes', 2 ** 20, 2 ** 40), () => defaultDecodedBytes()),
    linkQueueBytes: bytes(8 * 2 ** 20, 1_024),
    creditMessages: v.optional(whole('messages', 1, 10_000_000)),
    creditBytes: v.optional(whole('bytes', 65_536, MAX_BYTES)),
    adaptiveCredit: v.optional(flag),
    windowBudgetBytes: bytes(DEFAULT_WINDOW_BUDGET_BYTES, 0),
    batchBytes: v.optional(whole('bytes', 1_024, BATCH_BYTES), BATCH_BYTES),
    batchMessages: v.optional(whole('messages', 1, BATCH_FRAMES), BATCH_FRAMES),
    batchWait: v.optional(whole('milliseconds', 0, 1_000), 0),
    streamsPerPeer: count('streams', 64),
    handshakeTimeout: ms(10_000),
    readTimeout: ms(30_000),
    idleTimeout: ms(300_000),
    failureTimeout: ms(5_000),
    resumeTimeout: v.optional(whole('milliseconds', 0, MAX_TIMER), 60_000),
    members: v.optional(whole('members', 1, MAX_MEMBERS), MAX_MEMBERS),
    fullMesh: count('members', 50, 0),
    agents: count('agents', 30_000),
    subscriptions: count('subscriptions', 30_000),
    directFanout: count('peers', 32, 0),
    requestTimeout: ms(5_000),
    deliveryTimeout: v.optional(whole('milliseconds', 1, MAX_TIMER)),
    deliveryLease: v.optional(flag),
    maxCrashes: count('crashes', 3),
    atMostOnceTimeout: ms(1_000),
    resolveTimeout: ms(2_000),
    maxRetries: count('retries', DEFAULT_MAX_RETRIES, 0),
    spillBytes: v.optional(whole('bytes', 1_024, 2 ** 40), 2 ** 32),
    outboxMessages: count('messages', 1_000_000),
    durableTtl: ms(604_800_000),
    idRetention: ms(86_400_000),
    sentIds: count('ids', 1_000_000),
    jobBacklog: v.optional(whole('jobs', 1, 4_000_000), 2_000_000),
    jobBacklogBytes: v.optional(whole('bytes', 2_048, 2 ** 40), 2 ** 33),
    jobRetention: v.optional(whole('milliseconds', 1, 2 ** 40), 604_800_000),
    finishedJobBytes: v.optional(whole('bytes', 2_048, 2 ** 40), 2 ** 30),
    topicRetention: v.optional(whole('milliseconds', 1, 2 ** 40), 604_800_000),
    topicBytes: v.optional(whole('bytes', 2_048, 2 ** 40), 2 ** 30),
    deadLetters: count('letters', 10_000),
    causalGapTimeout: ms(5_000),
    causalWaiting: count('messages', 8_192),
    causalWaitingBytes: bytes(2 ** 24, 1_024),
    totalGapTimeout: ms(10_000),
    mailbox: v.optional(mailbox, {}),
    retention: v.optional(retention, {})
  },
  'must be an object'
)

export const limits = v.pipe(
  members,
  v.transform((given) => ({
    ...given,
    creditMessages: given.creditMessages ?? 4_096,
    creditBytes: given.creditBytes ?? 4 * 2 ** 20,
    adaptiveCredit: given.adaptiveCredit ?? (given.creditMessages === undefined && given.creditBytes === undefined),
    deliveryTimeout: given.deliveryTimeout ?? 5_000,
    deliveryLease: given.deliveryLease ?? given.deliveryTimeout === undefined
  })),
  v.forward(
    v.check(
      ({ batchWait, requestTimeout, deliveryTimeout }) => 2 * batchWait < Math.min(requestTimeout, deliveryTimeout),
      'must be below half of limits.requestTimeout and limits.deliveryTimeout, because a request and its reply both wait'
    ),
    ['batchWait']
  )
)

/** The maximum frame size in bytes: the largest payload plus an allowance for headers. */
export function maxFrameOf(limits: Limits): number {
  return limits.messageBytes + 65_536
}
