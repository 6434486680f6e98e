/** Public types of the agent API. */

import type {
  Consistency,
  Delivery,
  Latency,
  Message,
  Ordering,
  Payload,
  Priority,
  RetryStrategy,
  TraceContext
} from '../../protocols/envelope/message.ts'

/** Limits how long the caller waits. To limit the lifetime of a message, use `ttl`. */
export interface WaitOptions {
  /** Aborting it rejects the call with `ERR_ABORTED`. */
  signal?: AbortSignal | undefined
  /** Rejects the call with `ERR_TIMEOUT` after this many ms. At most 2 ** 40 (34 years), or `Infinity`. */
  timeout?: number | undefined
}

/** Options of `agent.close()`. */
export interface CloseOptions extends WaitOptions {
  /** Waits for running handlers, for `timeout` or by default 25 s. Default true. */
  drain?: boolean | undefined
}

/** The recipient of a message: an agent name, optionally narrowed to one node (`peer`) or one `instance`. */
export type Target = string | { name: string; peer?: { toString(): string } | undefined; instance?: string | undefined }

/** The second argument of a handler: details of this delivery, acknowledgement and access to the agent's state. */
export interface Context {
  /**
   * Aborted when the result is no longer wanted: the call was cancelled or timed out, the sender is gone, or this node
   * stopped.
   */
  readonly signal: AbortSignal
  /** The number of this delivery attempt, starting at 1. */
  readonly attempt: number
  /** The peer ID of the sending node and the name of the sending agent. */
  readonly sender: { readonly peer: string; readonly agent: string }
  /** When the sender stops waiting, in ms since the Unix epoch. Undefined if there is no deadline. */
  readonly deadline: number | undefined
  /** Acknowledges the message now, regardless of what the handler does afterwards. Only for `receive`. */
  ack(): void
  /**
   * Requests redelivery after `delay` ms, or by default according to the sender's retry strategy. Throws `ERR_CONFIG`
   * if `delay` exceeds one day. Only for `receive`.
   */
  nak(delay?: number): void
  /** Rejects the message permanently. The send fails with `ERR_TERMINATED` and is not retried. Only for `receive`. */
  term(reason?: string): void
  /** Restarts `maxDuration` and an explicit attempt timeout. Only for `receive`. */
  working(): void
  /** The agent's state. `commit()` checks that the values read here have not changed. */
  readonly state: AgentState
  /**
   * Applies state changes atomically, and resolves when they are on disk (if the node has a `dataDir`). In a `receive`
   * handler, the same write marks the message as handled, and nothing the handler does later can undo it. In a request
   * handler, it only changes the state and may be called repeatedly.
   *
   * Rejects with:
   * - `ERR_CONFLICT` if a value changed after it was read. Read it and commit again.
   * - `ERR_SETTLED` if the message was already committed, acknowledged or rejected, or has timed out.
   * - `ERR_STORAGE` if the disk refuses the write, which is retried for up to 30 s for a message. Nothing was stored,
   *   and the message is redelivered once the disk works.
   * - `ERR_CONFIG` or `ERR_UNREPRESENTABLE` if a change is invalid.
   */
  commit(changes?: readonly StateChange[]): Promise<void>
}

/**
 * Read access to an agent's key-value state. A value is anything that a message can carry. The state is stored in
 * `dataDir`, or in memory if there is none.
 */
export interface AgentState {
  /**
   * Reads a value, or undefined if the key is not set. Only returns values that would survive a crash. The exception is
   * a `receive` handler, which may see unsynced writes because its own commit and acknowledgement would be lost with
   * them. Rejects with `ERR_STORAGE`, `ERR_CORRUPT` or, for an invalid key, `ERR_CONFIG`.
   */
  get(key: string): Promise<Payload | undefined>
  /** Yields all entries in key order. */
  entries(): AsyncIterable<readonly [key: string, value: Payload]>
}

/** One write in a call to `ctx.commit()`. */
export type StateChange =
  | { readonly type: 'put'; readonly key: string; readonly value: unknown }
  | { readonly type: 'delete'; readonly key: string }

/** Handles a message. Returning acknowledges it, and throwing requests redelivery. */
export type Receiver = (message: Message<Payload>, ctx: Context) => unknown

/** Handles a request and returns the reply data or a promise of it. A sync or async generator replies with a stream. */
export type RequestHandler = (message: Message<Payload>, ctx: Context) => unknown

/** What happens to a message when a handler's mailbox is full. See `MailboxOptions.overflow`. */
export type MailboxOverflow = 'reject' | 'drop-oldest' | 'drop-newest' | 'spill-to-disk' | 'redirect'

/** Limits on the queue of messages waiting for a `receive` handler. */
export interface MailboxOptions {
  /**
   * What to do when the mailbox is full. Default `'reject'`.
   *
   * - `'reject'`: slows senders from the high watermark on. Messages already in flight wait and keep their sender's
   *   flow-control credit. Messages that credit does not limit are rejected with `ERR_QUEUE_FULL`.
   * - `'drop-oldest'`, `'drop-newest'`: drops a message. If it needs an acknowledgement, it is rejected instead, so its
   *   sender retries and eventually gets an error.
   * - `'spill-to-disk'`: queues messages on disk, in order, and acknowledges them once handled. Needs a `dataDir`
   *   (`ERR_NO_DATA_DIR`). After a restart, spilled at-most-once messages are handled once an agent with the same name,
   *   type and strategy registers. Other messages are resent by their senders.
   * - `'redirect'`: forwards the message to another instance, or to `redirect`, and acknowledges it in arrival order
   *   once it is handled there. A message stays here if it has a `key`, names this instance, is exactly-once or has
   *   been forwarded 8 times.
   *
   * Strategies other than `'reject'` slow senders only when they cannot dispose of a message. All emit `overflow`
   * events and are counted in `node.counters()`.
   */
  overflow?: MailboxOverflow | undefined
  /**
   * The queue length at which senders are slowed. Default `limits.mailbox.highWatermark`, capped at
   * `maxQueue.messages`.
   */
  highWatermark?: number | undefined
  /**
   * The queue length at which senders resume. Default `limits.mailbox.lowWatermark`, capped at a quarter of
   * `highWatermark`.
   */
  lowWatermark?: number | undefined
  /** The capacity of the in-memory queue. Defaults to `limits.mailbox.messages` and `limits.mailbox.bytes`. */
  maxQueue?: { messages?: number | undefined; bytes?: number | undefined } | undefined
  /** Where `overflow: 'redirect'` forwards messages. Default: another instance of this agent. */
  redirect?: Target | undefined
}

/** Options of `receive()` and `handle()`. The mailbox options apply only to `receive()`. */
export interface HandlerOptions extends MailboxOptions {
  /**
   * Applies the changes that the handler passes to `ctx.commit()` exactly once. If the commit fails with
   * `ERR_CONFLICT`, the handler is run again automatically and keeps its position in the order. Once it has committed,
   * the next message (with a different key, if it has one) may start while the handler continues. Only for `receive`.
   *
   * The weaker of the sender's and the handler's guarantees applies. An at-least-once message without
   * `duplicateDetection` or `durable` takes effect once per copy received, and an at-most-once message may be lost.
   *
   * Without this option, an exactly-once message is redelivered until the handler has returned once. In both cases, a
   * crash during the handler repeats side effects made outside `ctx.commit()`.
   */
  delivery?: 'exactly-once' | undefined
  /**
   * How many messages are handled at once. Default 1 for `receive`, which keeps them in order, and 256 for `handle`.
   */
  concurrency?: number | undefined
  /**
   * How long one run may take, in ms, or `Infinity`. After that `ctx.signal` is aborted and the attempt fails with
   * `ERR_TIMEOUT`. The default of 30 minutes does not apply to streams, or where the sender set a timeout of its own.
   */
  maxDuration?: number | undefined
}

/**
 * The initial handlers and options of `node.agent()`. Add more handlers later with `receive()` and `handle()`. The
 * mailbox options are defaults for every `receive` handler. `signal` and `timeout` limit the wait until the mesh can
 * find the agent.
 *
 * @example
 * await node.agent('worker', { receive: { 'order.placed': [store, { concurrency: 4 }] }, overflow: 'spill-to-disk' })
 */
export interface AgentHandlers extends MailboxOptions, WaitOptions {
  /**
   * Enables exactly-once delivery with failover. The nodes that host this agent replicate its state and delivery log
   * through a consensus group, so an exactly-once message can move to another node and still take effect once. Every
   * `receive` handler becomes exactly-once. Use the same value on every node that hosts the agent.
   *
   * `true` uses the control plane (`ERR_NO_CONSENSUS` if there is none), and `{ group }` a group from
   * `node.consensus()`. Without a quorum, handlers and `agent.state` fail with the retryable
   * `ERR_COORDINATION_TIMEOUT`. A commit is limited to 1 MiB.
   *
   * Default false: an exactly-once message stays with one node.
   *
   * @example
   * await node.agent('ledger', { receive: book, coordinated: true })
   */
  coordinated?: Grouped | undefined
  /**
   * Makes the agent active only on the node that `node.placement` selects. Instances on other nodes are standbys, which
   * can send but not receive. Implies `coordinated` with the same group, so the state follows the agent. Default false.
   *
   * Registration resolves once the placement is known, even if the agent is not placed yet. A node can have one
   * instance (`ERR_ALREADY_REGISTERED`), and its mailboxes cannot use `'spill-to-disk'`.
   *
   * @example
   * await node.agent('ledger', { receive: book, placed: true })
   * await node.placement.place('ledger', node.peerId)
   */
  placed?: Grouped | undefined
  /** One handler for all messages, or handlers by message type. See `Agent.receive`. */
  receive?: WithOptions<Receiver> | Record<string, WithOptions<Receiver>> | undefined
  /** Request handlers by message type. See `Agent.handle`. */
  handle?: Record<string, WithOptions<RequestHandler>> | undefined
}

/** Selects a consensus group: one returned by `node.consensus()`, or the control plane for `true`. */
export type Grouped = boolean | { readonly group: { readonly name: string } }

/** A handler, or a `[handler, options]` pair. */
export type WithOptions<Handler> = Handler | readonly [handler: Handler, options: HandlerOptions]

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
   * Passing an id makes an acknowledged `send()` idempotent: the same id from the same agent to the same name is the
   * same message. The id is remembered for `limits.idRetention`, on disk if there is a `dataDir`. Reusing it with
   * different data or a different type fails with `ERR_ID_REUSED`.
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
   * Default: set by the message type.
   */
  priority?: Priority | undefined
  /**
   * A hint passed to the receiver. `'strong'` messages are never sent as datagrams. To control order, use `ordering`.
   * Default: set by the message type.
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
   * `'realtime'` sends small requests and at-most-once messages as datagrams if both nodes have `transports.datagram`,
   * so retransmissions on streams cannot delay them. They are unordered unless `ordering` is set, in which case late
   * messages are dropped. A stream is used if the message is too large or datagrams do not get through.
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
  /** Messages with the same key go to the same instance, in order. */
  key?: string | undefined
  /**
   * Keeps the message on disk until it is settled, so it survives restarts. Needs a `dataDir` (`ERR_NO_DATA_DIR`).
   * Default false.
   *
   * `send()` resolves with the status `'stored'`, or `'delivered'` if that happens first. `receipt.settled` gives the
   * outcome. The message waits for its receiver until its `ttl` expires, by default `limits.durableTtl`. An
   * at-least-once message is transmitted while it is being stored, so it may have been delivered even if the send fails
   * with `ERR_STORAGE`.
   */
  durable?: boolean | undefined
  /**
   * `'all'` sends to every instance that this node currently knows and returns a receipt for each. Nodes known only
   * through the directory get one copy each. Default `'one'`.
   *
   * The call settles when every outcome is known. If any instance failed, it rejects with the first error, which lists
   * the successes in `details.receipts` and the failures in `details.refused`.
   */
  to?: 'one' | 'all' | undefined
  /**
   * Sends the message after this many ms, at most 2 ** 40. `send` resolves at once with the status `'scheduled'`, or with
   * `'stored'` if the message is `durable` and so survives restarts. `receipt.settled` gives the outcome. `ttl` counts from
   * the due time, and `to: 'all'` reaches the instances known at that time.
   */
  delay?: number | undefined
  /** Like `delay`, but sends at this time on the sender's clock. A time in the past means now. */
  at?: Date | undefined
  /** How many times to retry after the first attempt. Default `limits.maxRetries`, which is 3. */
  maxRetries?: number | undefined
  /** How the delay between retries grows. Default `'exponential'`, with full jitter. */
  retryStrategy?: RetryStrategy | undefined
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
  acknowledgmentRequired?: boolean | undefined
  duplicateDetection?: boolean | undefined
}

/** Options of `agent.request()` and `agent.stream()`. */
export interface RequestOptions extends MessageOptions {
  /** Requests with the same key go to the same instance. */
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
   * - `'sent'`: a link accepted it, and no acknowledgement is expected.
   * - `'scheduled'`: it waits in memory for its due time.
   * - `'stored'`: it is on the sender's disk.
   * - `'delivered'`: the receiver acknowledged it.
   * - `'duplicate'`: it was recognised as a repeat of an earlier message.
   */
  readonly status: 'sent' | 'scheduled' | 'stored' | 'delivered' | 'duplicate'
  /** The number of delivery attempts so far. */
  readonly attempts: number
  /**
   * The transport used: `'tcp'`, `'quic'`, `'datagram'`, `'relay'`, `'http2'`, `'erlang'`, `'local'` or, in a simulated
   * mesh, `'memory'`. `node.explain()` gives the reason.
   */
  readonly transport: string
  /** `'local'`, `'direct'` or `'relayed'`. */
  readonly route: string
  /** The peer ID of the receiving node. For a `'stored'` message, the intended node, or `''` if none is known yet. */
  readonly peer: string
  /**
   * Resolves with the final receipt, which is this one if the outcome is already known. Rejects with `ERR_MAX_RETRIES`,
   * `ERR_TTL` or `ERR_TERMINATED` if the message became a dead letter. Rejects with `ERR_STOPPED` if this node stops
   * first; a stored message then resumes at the next start.
   */
  readonly settled: Promise<Receipt>
}
