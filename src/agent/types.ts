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

/** Bounds the caller's wait only; `ttl` bounds a message's life. */
export interface WaitOptions {
  signal?: AbortSignal | undefined
  /** ms, at most 2 ** 40 (34 years); `Infinity` is no bound. */
  timeout?: number | undefined
}

export interface CloseOptions extends WaitOptions {
  /** Waits for running handlers, for `timeout` or by default 25 s. Default true. */
  drain?: boolean | undefined
}

/** Whom a message is for: an agent's name, or one host or instance of that name. */
export type Target = string | { name: string; peer?: { toString(): string } | undefined; instance?: string | undefined }

/** What a handler knows beside the message. */
export interface Context {
  /** Aborted when nobody waits for the result any longer: cancelled, timed out, the sender gone, or this node stopped. */
  readonly signal: AbortSignal
  /** 1 for the first transmission. */
  readonly attempt: number
  readonly sender: { readonly peer: string; readonly agent: string }
  /** Wall-clock ms after which nobody waits; undefined: no deadline. */
  readonly deadline: number | undefined
  /** The message is processed, whatever the handler does afterwards. Only for `receive`. */
  ack(): void
  /** Asks for redelivery after `delay` ms (at most a day: `ERR_CONFIG`), or as the sender's retry strategy says. Only for `receive`. */
  nak(delay?: number): void
  /** Gives the message up: its sender fails with `ERR_TERMINATED` and does not try again. Only for `receive`. */
  term(reason?: string): void
  /** Restarts `maxDuration` and an explicit attempt timeout. Only for `receive`. */
  working(): void
  /** The agent's state. What is read of it here is checked at `commit`. */
  readonly state: AgentState
  /**
   * Changes the state, all of it or nothing; of a message received, the fact that it was handled is in the same write, and
   * nothing that the handler does afterwards takes it back. Resolves once that is on disk (where there is a `dataDir`).
   * For `handle` it changes the state alone, as often as it is called.
   *
   * Rejects with `ERR_CONFLICT` where what was read has changed since (it may be read and committed again);
   * `ERR_SETTLED` where the message has met its end: committed, acknowledged, refused, or its time is up;
   * `ERR_STORAGE` if the disk refuses the write, which is retried for up to 30 s for a message: then nothing was
   * stored, and the message comes again once the disk works. `ERR_CONFIG`, `ERR_UNREPRESENTABLE`.
   */
  commit(changes?: readonly StateChange[]): Promise<void>
}

/** What an agent remembers on a host: by key, whatever a message can carry. Kept in the `dataDir`, else in memory. */
export interface AgentState {
  /**
   * Undefined where there is none. Never what a crash could take back, but for a handler of `receive`, whose own commit and
   * acknowledgement go down with it. `ERR_STORAGE`, `ERR_CORRUPT`, `ERR_CONFIG` (no key).
   */
  get(key: string): Promise<Payload | undefined>
  /** All of it, in the order of the keys. */
  entries(): AsyncIterable<readonly [key: string, value: Payload]>
}

export type StateChange =
  | { readonly type: 'put'; readonly key: string; readonly value: unknown }
  | { readonly type: 'delete'; readonly key: string }

/** Returning acknowledges, throwing asks for redelivery. */
export type Receiver = (message: Message<Payload>, ctx: Context) => unknown

/** Returns the reply's data, or a promise of it; a generator, `async` or not, answers with a stream. */
export type RequestHandler = (message: Message<Payload>, ctx: Context) => unknown

/** What becomes of a message that finds no room in a handler's mailbox. */
export type MailboxOverflow = 'reject' | 'drop-oldest' | 'drop-newest' | 'spill-to-disk' | 'redirect'

export interface MailboxOptions {
  /**
   * Default `'reject'`: senders are slowed from the high watermark on, what is under way then keeps its sender's credit and
   * waits, and what no credit bounds is refused with `ERR_QUEUE_FULL`. With any other strategy senders are not slowed, as
   * long as there is a way out:
   *
   * - `'drop-oldest'`, `'drop-newest'`: the message is dropped. To drop one that is acknowledged is to refuse it: its sender
   *   tries again, and hears of it in the end.
   * - `'spill-to-disk'`: it waits on disk, behind those that do already, and so does all that comes until they are read;
   *   needs a `dataDir` (`ERR_NO_DATA_DIR`). It is acknowledged once it was handled. An at-most-once message that waits when
   *   the node ends is handled after its next start, once an agent of that name receives that type in this way; one that is
   *   acknowledged is its sender's, which sends it again.
   * - `'redirect'`: it is sent on, to another member of the group or as `redirect` says, and acknowledged once it was
   *   handled there, in the order of arrival. What has a `key`, names this instance, or was sent exactly-once, stays; so does what was sent on
   *   8 times. Then, and where nobody else can take it, senders are slowed.
   *
   * Each tells by the event `overflow` and counts in `node.counters()`.
   */
  overflow?: MailboxOverflow | undefined
  /** Messages waiting from which senders are slowed. Default `limits.mailbox.highWatermark`, at most `maxQueue.messages`. */
  highWatermark?: number | undefined
  /** Messages waiting at which they may go on. Default `limits.mailbox.lowWatermark`, at most a quarter of `highWatermark`. */
  lowWatermark?: number | undefined
  /** What waits in memory at most. Defaults `limits.mailbox.messages` and `limits.mailbox.bytes`. */
  maxQueue?: { messages?: number | undefined; bytes?: number | undefined } | undefined
  /** Who takes what finds no room, with `overflow: 'redirect'`. Default: another member of this agent's group. */
  redirect?: Target | undefined
}

/** The mailbox is for `receive` only. */
export interface HandlerOptions extends MailboxOptions {
  /**
   * The effect of a handler is what it gives `ctx.commit`, and it happens once. A handler whose commit meets
   * `ERR_CONFLICT` runs again by itself, in its place in the order; once it has committed, the next message may be begun
   * (of another key, where it has one), whatever it goes on with. Only for `receive`.
   *
   * How often a message comes is its sender's choice, and the weaker of the two holds: of one sent exactly-once the effect
   * happens once; of one sent at-least-once without `duplicateDetection` or `durable` each copy that comes has it; one
   * sent at-most-once may be lost. A handler without this option gets each message sent exactly-once until it has returned
   * once, so a crash in the middle repeats whatever it does by other means than `ctx.commit`.
   */
  delivery?: 'exactly-once' | undefined
  /** Messages handled at once. Default 1 for `receive` (they are handled in order), 256 for `handle` (a guess). */
  concurrency?: number | undefined
  /**
   * How long one run may take, in ms, or `Infinity`. After that `ctx.signal` is aborted and the attempt fails with
   * `ERR_TIMEOUT`. The default of 30 minutes does not apply to streams, or where the sender set a timeout of its own.
   */
  maxDuration?: number | undefined
}

/**
 * The handlers that an agent starts with; more may be added by `receive` and `handle`. What is said of the mailbox holds for
 * every handler of `receive` that does not say otherwise. A handler with options is the pair of them.
 *
 * @example
 * await node.agent('worker', { receive: { 'order.placed': [store, { concurrency: 4 }] }, overflow: 'spill-to-disk' })
 */
/** `signal` and `timeout` bound the wait until the mesh can find it. */
export interface AgentHandlers extends MailboxOptions, WaitOptions {
  /**
   * The coordinated exactly-once mode: the hosts of this name share its state, and a log of what was delivered, through a
   * group that agrees; every host of the name is to say the same. A message sent exactly-once may then go on to another of them when
   * the one that had it is gone, and its effect still happens once: the handlers of `receive` are all exactly-once ones, their effect
   * is what they commit. `true`: by the control plane (`ERR_NO_CONSENSUS` where there is none), `{ group }`: by a group that
   * `node.consensus` gave. Handlers and `agent.state` meet `ERR_COORDINATION_TIMEOUT` (retryable) while the group has no majority; a
   * commit may have 1 MiB. Default false: a message sent exactly-once stays with one host.
   *
   * @example
   * await node.agent('ledger', { receive: book, coordinated: true })
   */
  coordinated?: Grouped | undefined
  /**
   * The agent is active only at the host that `node.placement` says, of all that register it so: there it is found, and takes what
   * comes. Elsewhere it waits to be moved or placed there; it may send. Implies `coordinated` with the same group, so that its state
   * goes with it. No mailbox of it can be `'spill-to-disk'`. Resolves once it is known where it is placed, nowhere included. A second
   * one of that name on one node is `ERR_ALREADY_REGISTERED`. Default false.
   *
   * @example
   * await node.agent('ledger', { receive: book, placed: true })
   * await node.placement.place('ledger', node.peerId)
   */
  placed?: Grouped | undefined
  receive?: WithOptions<Receiver> | Record<string, WithOptions<Receiver>> | undefined
  handle?: Record<string, WithOptions<RequestHandler>> | undefined
}

/** By a group of hosts that agree, one that `node.consensus` gave; `true` is the control plane. */
export type Grouped = boolean | { readonly group: { readonly name: string } }

export type WithOptions<Handler> = Handler | readonly [handler: Handler, options: HandlerOptions]

/** What all sends have in common. What is left out, the message's type decides. */
export interface MessageOptions extends WaitOptions {
  /**
   * The agent's key signs the message, so that its receiver can prove to others who said it (`message.security.proof`). What the
   * node's policy (`security.policy`) demands is done besides. Default false.
   */
  sign?: boolean | undefined
  /** The receiver knows that the agent has sent it and that nobody has altered it (HMAC). Implied by `sign` and `encrypt`. Default false. */
  authenticate?: boolean | undefined
  /** Nobody reads it but the host of the receiving agent, whoever passes it on. Default false. */
  encrypt?: boolean | undefined
  /** Default `'phoenix.agent.message.send'`. */
  type?: string | undefined
  /**
   * The CloudEvents id. Default: one made here, sortable by time. With an acknowledged `send` an id of the caller's own makes
   * it idempotent: the same id from the same agent to the same name is the same message, remembered for
   * `limits.idRetention`, on disk where there is a `dataDir`; with other data or another type it is `ERR_ID_REUSED`.
   */
  id?: string | undefined
  subject?: string | undefined
  /** When what the message tells of happened (RFC 3339). Default: now. */
  time?: string | undefined
  datacontenttype?: string | undefined
  dataschema?: string | undefined
  /** CloudEvents attributes of other systems, passed on as they are: names in `[a-z0-9]`; texts, 32-bit integers, booleans. */
  extensions?: Message['extensions']
  /**
   * What the message follows from: it goes on with that trace, as a span of its own. A message's own `trace` will do, and so will the object
   * that a tracer's propagation has written to (OpenTelemetry's `propagation.inject`); one without `traceparent` names nothing.
   * Default: the message being handled; outside of handlers the message begins a trace.
   *
   * @example
   * for await (const order of orders) await clerk.send('billing', order.data, { trace: order.trace })
   */
  trace?: Partial<TraceContext> | undefined
  /** `'critical'` and `'high'` go before all else that waits for the agent, unless they have an order to keep. Default: as the type implies. */
  priority?: Priority | undefined
  /** Told to the receiver, and keeps what is `'strong'` off datagrams. What order a message has `ordering` says. Default: as the type implies. */
  consistency?: Consistency | undefined
  /**
   * `'total'`: of a sequence every receiver gets the same messages in the same order, each numbered (`extensions.sequence`) without a
   * gap. A sequence is all that is published under one `key` (default: to one topic), or sent to one name under one `key`
   * (default: all that has none). A group of hosts gives the numbers: `group`, else the control plane's; `ERR_NO_CONSENSUS`
   * where there is none, `ERR_NO_QUORUM` while too few of its hosts can be reached.
   */
  ordering?: Ordering | undefined
  /**
   * How soon it is wanted. `'realtime'`: where both hosts have datagrams (`transports.datagram`), a small message or request goes by one, past
   * whatever is repeated on the streams: of messages those sent at-most-once. Such a message waits for nothing, and has no
   * order unless it is asked for: then one that comes behind what follows it is dropped. What does not fit, or finds no way, goes over a
   * stream. The other two are told to the receiver and change nothing. Default: none is said.
   */
  latency?: Latency | undefined
  /** The group that gives the total order, as `node.consensus` opened it on this node. Default: the control plane's. */
  group?: { readonly name: string } | undefined
  /** ms after which the message is worthless: it is neither tried again nor handled. At most 2 ** 40 (34 years). */
  ttl?: number | undefined
  /** Shows the receiver that another agent has let this one do so, as that one's `delegate` gave it. Default: none. */
  delegation?: string | undefined
}

export interface SendOptions extends MessageOptions {
  delivery?: Delivery | undefined
  /** Messages with one key go to one member, in order. */
  key?: string | undefined
  /**
   * The message is on disk when this resolves, and until it is settled: it outlives this process. Resolves with `'stored'`,
   * or `'delivered'` where that came first; `receipt.settled` is the end. At-least-once it leaves while it is being stored: what
   * is refused with `ERR_STORAGE` may have been delivered. It waits for an agent of that name, and for its
   * host, until its `ttl`, or else for `limits.durableTtl`. Needs `dataDir`: `ERR_NO_DATA_DIR`. Default false.
   */
  durable?: boolean | undefined
  /**
   * `'all'` reaches each member of the group that this node knows at the moment of sending, with a receipt for each. Of
   * hosts beyond its view, which the directory named, one instance each. Settles once each member's end is known: where some did
   * not take it, rejects as the first of them, with `details.receipts` of those that did and `details.refused`.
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
  /** Attempts after the first. Default 3 (the specification's). */
  maxRetries?: number | undefined
  /** Default `'exponential'`, with full jitter. */
  retryStrategy?: RetryStrategy | undefined
  /** False: the message ends, as `'sent'`, when a link has taken it, and is tried again until then. Default true (the specification's). */
  acknowledgmentRequired?: boolean | undefined
  /**
   * The receiver recognises a second copy of the message, which it may get when an acknowledgement was lost, and does not
   * handle it. Always so with `durable` and exactly-once. Default false (the specification's).
   */
  duplicateDetection?: boolean | undefined
  /** The specification's struct, for whoever keeps its members together. What stands beside it goes first. */
  guarantee?: GuaranteeOptions | undefined
}

/** The specification's `Guarantee`: delivery and ordering are options of their own. */
export interface GuaranteeOptions {
  /** How long one attempt may take, handler included, in ms. By default only a silent receiver times out. */
  timeout?: number | undefined
  retryStrategy?: RetryStrategy | undefined
  maxRetries?: number | undefined
  acknowledgmentRequired?: boolean | undefined
  duplicateDetection?: boolean | undefined
}

export interface RequestOptions extends MessageOptions {
  key?: string | undefined
  /** The request may be tried on another member although it was transmitted to one. */
  idempotent?: boolean | undefined
}

/** What became of a message. */
export interface Receipt {
  readonly id: string
  readonly status: 'sent' | 'scheduled' | 'stored' | 'delivered' | 'duplicate'
  readonly attempts: number
  /** What carried it: `'tcp'`, `'quic'`, `'datagram'`, `'relay'`, `'http2'`, `'erlang'`, `'local'`, `'memory'` (the simulated mesh). `node.explain` says why. */
  readonly transport: string
  /** `'local'`, `'direct'` or `'relayed'`. */
  readonly route: string
  /** The host reached; of a `'stored'` message the one it is meant for, or `''` where nobody is known yet. */
  readonly peer: string
  /**
   * The end of it: this receipt for a message whose fate is known, else the later one. Rejects with `ERR_MAX_RETRIES`,
   * `ERR_TTL`, `ERR_TERMINATED` (it is a dead letter then), and with `ERR_STOPPED` where this node stopped before: what is
   * stored goes on at its next start.
   */
  readonly settled: Promise<Receipt>
}
