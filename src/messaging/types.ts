/** Public types for sending: targets, send and request options, and receipts. */

import type {
  Consistency,
  Delivery,
  Latency,
  Message,
  Ordering,
  Priority,
  RetryStrategy,
  TraceContext
} from '../../protocols/envelope/message/message.ts'
import type { OverflowStrategy } from '../base/core/flow/overflow.ts'
import type { PublishPath } from '../base/core/topic.ts'

/** Limits how long the caller waits. To limit the lifetime of a message, use `ttl`. */
export interface WaitOptions {
  /** Aborting it rejects the call with `ERR_ABORTED`. */
  signal?: AbortSignal | undefined
  /** Rejects the call with `ERR_TIMEOUT` after this many ms. At most 2 ** 40 (34 years), or `Infinity`. */
  timeout?: number | undefined
}

/** The recipient of a message: an agent name, optionally narrowed to one node (`peer`) or one `instance`. */
export type Target = string | { name: string; peer?: { toString(): string } | undefined; instance?: string | undefined }

/** What happens to a message when a handler's mailbox is full. See `MailboxOptions.overflow`. */
export type MailboxOverflow = OverflowStrategy

/** Options common to sends, requests and publications. Omitted options take the defaults of the message type. */
export interface MessageOptions extends WaitOptions {
  /**
   * Signs the message with the agent's key, so the receiver can prove its origin to others (`message.security.proof`).
   * The node's `security.policy` applies in addition. Default false.
   */
  sign?: boolean | undefined
  /**
   * Lets the receiver verify, by HMAC, that this agent sent the message and that it is unaltered. Implied by `sign` and
   * `encrypt`. Default false.
   */
  authenticate?: boolean | undefined
  /** Encrypts the message end to end, so only the receiving agent's node can read it. Default false. */
  encrypt?: boolean | undefined
  /** The message type, which selects the handler. Default `'phoenix.agent.message.send'`. */
  type?: string | undefined
  /**
   * The CloudEvents id. Default: a generated id that sorts by time.
   *
   * Passing an id makes an acknowledged `send()` idempotent: the same id from the same agent on the same node to the
   * same target is the same message. The id is remembered for `limits.idRetention`, on disk if there is a `dataDir`.
   * Reusing it with different data or a different type fails with `ERR_ID_REUSED`. The order of properties does not
   * matter.
   *
   * A process without a `dataDir` is a new node at each start. Only `durable: 'replicated'` recognises an id across
   * nodes. Requests are never deduplicated.
   */
  id?: string | undefined
  /** The CloudEvents subject: what the message is about, such as an order number. */
  subject?: string | undefined
  /** When the event occurred, as an RFC 3339 timestamp. Default: now. */
  time?: string | undefined
  /** The media type of `data`. */
  datacontenttype?: string | undefined
  /** The URI of the schema that `data` follows. */
  dataschema?: string | undefined
  /**
   * CloudEvents extension attributes, passed on unchanged. Names use `[a-z0-9]`. Values are strings, 32-bit integers or
   * booleans.
   */
  extensions?: Message['extensions']
  /**
   * The parent trace context. The message continues that trace in a new span. Pass another message's `trace`, or a
   * carrier filled by OpenTelemetry's `propagation.inject`. An object without `traceparent` is ignored.
   *
   * Default: the trace of the message being handled, or a new trace outside handlers.
   *
   * @example
   * for await (const order of orders) await clerk.send('billing', order.data, { trace: order.trace })
   */
  trace?: Partial<TraceContext> | undefined
  /**
   * `'critical'` and `'high'` messages overtake the receiver's other queued messages, unless they must keep an order.
   * A `'low'` replicated job starts after all others. Default: set by the message type.
   */
  priority?: Priority | undefined
  /**
   * A hint passed to the receiver in `message.qos`. Its only effect is that `'strong'` rules out datagrams: it involves
   * no leader, quorum or order. To order messages, use `key` or `ordering` with `send()`. For a strongly consistent
   * value, use `read()` of a consensus group. Default: set by the message type.
   */
  consistency?: Consistency | undefined
  /**
   * The order in which receivers get messages. Default: set by the message type.
   *
   * With `'total'`, every receiver of a sequence gets the same messages in the same order, numbered without gaps in
   * `extensions.sequence`. Publications form one sequence per `key`, or per topic if they have none. Sends form one per
   * agent name and `key`. The consensus `group`, by default the control plane, assigns the numbers. Fails with
   * `ERR_NO_CONSENSUS` if there is no group, and with `ERR_NO_QUORUM` while it has no quorum.
   */
  ordering?: Ordering | undefined
  /**
   * `'realtime'` sends small requests and messages as datagrams if both nodes have `transports.datagram`, so
   * retransmissions on streams cannot delay them. At-most-once datagrams are unordered unless `ordering` is set, in
   * which case late ones are dropped. A stream is used if the message is too large, durable or deduplicated, or if
   * datagrams do not get through.
   *
   * The other values are only hints to the receiver. Default: unset.
   */
  latency?: Latency | undefined
  /**
   * The consensus group for `ordering: 'total'`, opened on this node by `node.consensus()`. Default: the control plane.
   */
  group?: { readonly name: string } | undefined
  /** Time to live in ms, at most 2 ** 40 (34 years). An expired message is neither retried nor handled. */
  ttl?: number | undefined
  /** A token from another agent's `delegate()` that authorizes this message. */
  delegation?: string | undefined
}

/** Options of `agent.send()`. */
export interface SendOptions extends MessageOptions {
  /** The delivery guarantee. Default: set by the message type. */
  delivery?: Delivery | undefined
  /**
   * Messages with the same key go to the same instance, whose handler runs them one at a time. A node's acknowledged
   * messages keep their order. With `durable: 'replicated'`, the order holds across senders.
   */
  key?: string | undefined
  /**
   * Keeps the message on disk until it is settled, so it survives restarts. Needs a `dataDir` (`ERR_NO_DATA_DIR`).
   * Default false.
   *
   * `send()` resolves with the status `'stored'`, or `'delivered'` if that happens first. `receipt.settled` gives the
   * outcome. The message waits for its receiver until its `ttl` expires, by default `limits.durableTtl`. An
   * at-least-once message is transmitted while it is being stored, so it may have been delivered even if the send fails
   * with `ERR_STORAGE`.
   *
   * With `'replicated'` the control plane keeps the message as a job, and this node needs no disk. `send()` resolves
   * with `'stored'` once a majority of the voters has it on disk, or with `'duplicate'`. See `node.jobs`.
   */
  durable?: boolean | 'replicated' | undefined
  /**
   * If the replicated job with this `id` has failed or was cancelled, queues it again as `jobs.retry()` does, with the
   * options of its first send. The status is then `'stored'`. It excludes `delay` and `at`. Default false.
   */
  rerun?: boolean | undefined
  /**
   * The customer for whom a replicated job runs, in up to 256 bytes. The tenants of one agent, type and priority take
   * turns, and `jobs.limit()` can limit each of them. A child has its parent's tenant by default.
   */
  tenant?: string | undefined
  /**
   * The most that the steps of a replicated job and of its descendants may use, such as `{ tokens: 2_000_000 }`. A step
   * that would exceed it fails its job with `ERR_BUDGET_EXCEEDED`.
   */
  budget?: Readonly<Record<string, number>> | undefined
  /**
   * What a replicated job does to the unfinished jobs with its `key`, type and tenant:
   * - `'queue'`, the default: it runs after them.
   * - `'skip'`: it is not stored if there is one. The receipt is a `'duplicate'` with the id of that job.
   * - `'replace'`: it cancels those that have not started. With `delay`, that debounces.
   * - `'restart'`: it cancels them all.
   */
  onKey?: 'queue' | 'skip' | 'replace' | 'restart' | undefined
  /** With `'replace'` or `'restart'`: the job is due at most this many ms after the first of the jobs that it replaces. */
  maxDelay?: number | undefined
  /**
   * `'all'` sends to every instance that this node currently knows and returns a receipt for each. Nodes known only
   * through the directory get one copy each. Default `'one'`.
   *
   * The call settles when every outcome is known. If any instance failed, it rejects with the first error, which lists
   * the successes in `details.receipts` and the failures in `details.refused`.
   */
  to?: 'one' | 'all' | undefined
  /**
   * Sends the message after this many ms, at most 2 ** 40. On a node with a `dataDir` it is `durable` by default, unless
   * it is at most once. `send` resolves with the status `'stored'`, or else at once with `'scheduled'`.
   * `receipt.settled` gives the outcome. `ttl` counts from the due time, and `to: 'all'` reaches the instances known at
   * that time.
   */
  delay?: number | undefined
  /** Like `delay`, but sends at this time on the sender's clock. A time in the past means now. */
  at?: Date | undefined
  /**
   * How many times to retry after the first attempt. Without `retryFor`, it also limits transient errors. Default: the
   * handler's option, or else `limits.maxRetries`, which is 3.
   */
  maxRetries?: number | undefined
  /** How the delay between retries grows. Default `'exponential'`, with full jitter. */
  retryStrategy?: RetryStrategy | undefined
  /**
   * The delay in ms before the first retry after a handler has failed. Later delays grow from it. Default: 1,000 for a job
   * or a transient error, and otherwise a random time of at most 100 ms.
   */
  retryDelay?: number | undefined
  /** The longest delay between retries, in ms. Default: 50 times `retryDelay`, and at least 5,000. */
  maxRetryDelay?: number | undefined
  /**
   * How long transient errors, such as a 429, a 503 or a network failure, cost no retry, in ms. A stored step restarts
   * it. With 0, they count like any other error. Default for a durable message or job without `maxRetries`: the
   * handler's option, or else one hour.
   */
  retryFor?: number | undefined
  /** If false, the message is retried only until a link accepts it, and then settles as `'sent'`. Default true. */
  acknowledgmentRequired?: boolean | undefined
  /**
   * Makes the receiver discard duplicates, which occur when an acknowledgement is lost. Always on for durable and
   * exactly-once messages. Default false.
   */
  duplicateDetection?: boolean | undefined
  /** The retry options as one object. Top-level options of the same name take precedence. */
  guarantee?: GuaranteeOptions | undefined
}

/** Retry and acknowledgement options, described in `SendOptions`. */
export interface GuaranteeOptions {
  /** How long one attempt may take, handler included, in ms. By default only a silent receiver times out. */
  timeout?: number | undefined
  retryStrategy?: RetryStrategy | undefined
  maxRetries?: number | undefined
  retryDelay?: number | undefined
  maxRetryDelay?: number | undefined
  retryFor?: number | undefined
  acknowledgmentRequired?: boolean | undefined
  duplicateDetection?: boolean | undefined
}

/** Options of `agent.request()` and `agent.stream()`. */
export interface RequestOptions extends MessageOptions {
  /**
   * Requests with the same key go to the same instance while the set of instances is unchanged. They still run
   * concurrently and in any order. To run one at a time for each key, use `send()` with a `key`.
   */
  key?: string | undefined
  /** Allows a retry on another instance even if the request may have reached the first. Default false. */
  idempotent?: boolean | undefined
}

/** The result of `agent.send()`. */
export interface Receipt {
  /** The message id. Pass it to `agent.cancel()` to withdraw the message. */
  readonly id: string
  /**
   * How far the message has got:
   * - `'sent'`: a link accepted it, and no acknowledgement is expected. Or the send was resolved early, because
   *   handlers awaited each other, and `settled` has its outcome.
   * - `'scheduled'`: it waits in memory for its due time.
   * - `'stored'`: it is on the sender's disk.
   * - `'delivered'`: the receiver acknowledged it.
   * - `'duplicate'`: it was recognised as a repeat of an earlier message.
   */
  readonly status: 'sent' | 'scheduled' | 'stored' | 'delivered' | 'duplicate'
  /** The state of a replicated job whose id already existed. Undefined for a new job and for other messages. */
  readonly state?: JobState | undefined
  /** The number of delivery attempts so far. */
  readonly attempts: number
  /**
   * The transport used: `'tcp'`, `'quic'`, `'datagram'`, `'relay'`, `'http2'`, `'erlang'`, `'local'` or, in a simulated
   * mesh, `'memory'`. `node.explain()` gives the reason.
   */
  readonly transport: string
  /** `'local'`, `'direct'` or `'relayed'`. */
  readonly route: string
  /** The peer ID of the receiving node. Before the outcome is known, the intended node or `''`. */
  readonly peer: string
  /**
   * Resolves with the final receipt, which is this one if the outcome is already known. Rejects with `ERR_MAX_RETRIES`,
   * `ERR_TTL` or `ERR_TERMINATED` if the message became a dead letter. Rejects with `ERR_STOPPED` if this node stops
   * first; a stored message then resumes at the next start.
   */
  readonly settled: Promise<Receipt>
}

/** The target of redirected messages. An undefined `name` means another instance of the same agent. */
export interface MailboxRedirect {
  readonly name: string | undefined
  readonly peer: string | undefined
  readonly instance: string | undefined
}

/** The result of `publish()`. */
export interface PublishResult {
  id: string
  topic: string
  path: PublishPath
  /** The sequence number, with total ordering or `durable: 'replicated'`. */
  sequence?: number
  /** Set if an earlier replicated publication had the same `id` and data, so that this one was not stored. */
  duplicate?: true
  /** The number of subscriptions reached if `acknowledged` is true, otherwise the number known. */
  subscribers: number
  /** The nodes that acknowledged, including this one. A log reader is listed as soon as it is sent the message. */
  peers: { peer: string; subscribers: number }[]
  acknowledged: boolean
}

/** `'scheduled'` means that the job is not due yet, because of `delay`, `at`, a retry delay or `ctx.postpone()`. */
export type JobState = 'scheduled' | 'waiting' | 'running' | 'succeeded' | 'failed' | 'cancelled'
