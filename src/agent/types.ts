/** Public types of the agent API. */

import type { Message, Payload } from '../../protocols/envelope/message/message.ts'
import type { RetryOptions } from '../../protocols/errors.ts'
import type { DataOf, InputOf, JobsOf } from '../contracts/types.ts'
import type { ErrorClass, StepContext, StepOptions } from '../messaging/step.ts'
import type { MailboxOverflow, SendOptions, Target, WaitOptions } from '../messaging/types.ts'
import type { JobNotification, SleepOptions, WaitForOptions } from '../messaging/wait-options.ts'
import type { SubscribeOptions, Subscription } from '../pubsub/common/types.ts'
import type { Stored } from './stored.ts'

/** Options of `agent.close()`. */
export interface CloseOptions extends WaitOptions {
  /** Waits for running handlers, for `timeout` or by default 25 s. Default true. */
  drain?: boolean | undefined
}

/**
 * What `ctx.nak()`, `ctx.postpone()` and `ctx.term()` return, which a handler may return in place of its result. It is
 * `undefined` at run time.
 */
export type Settled = void & { readonly '~settled': true }

/** `Settled`, unless the calling function declares a `Result` without it. */
export type SettledAs<Result> = Settled extends Result ? Settled : Result & undefined

// Test doubles of a context must stay assignable, although they return nothing from `nak()`, `postpone()` and `term()`,
// give a step no `used()`, and take the agent of `child()` for a string. So those signatures have type parameters:
// the compiler checks a double against their constraints, and a call against their defaults or inferred types.

/** The second argument of a handler: details of this delivery, acknowledgement and access to the agent's state. */
export interface Context {
  /**
   * Aborted when the result is no longer wanted: the call was cancelled or timed out, the sender is gone, or this node
   * stopped.
   */
  readonly signal: AbortSignal
  /** The number of this delivery attempt, starting at 1. A job that resumes after a wait continues its attempt. */
  readonly attempt: number
  /** The peer ID of the sending node and the name of the sending agent. */
  readonly sender: { readonly peer: string; readonly agent: string }
  /** The `tenant` of a replicated job. Undefined if it has none, and for any other message or request. */
  readonly tenant?: string | undefined
  /** When the sender stops waiting, in ms since the Unix epoch. Undefined if there is no deadline. */
  readonly deadline: number | undefined
  /** Acknowledges the message now, regardless of what the handler does afterwards. Not for requests. */
  ack(): void
  /**
   * Requests redelivery after `delay` ms, or by default according to the sender's retry strategy. Throws `ERR_CONFIG`
   * if `delay` exceeds one day. It costs a retry. Not for requests.
   */
  nak<Result = Settled, Double extends [unknown] = [never]>(delay?: number): SettledAs<Result> | Double[0]
  /**
   * Hands the message back to its sender, which delivers it again after `ms`. It costs no retry, and other messages can
   * use the slot once the handler returns. Throws `ERR_CONFIG` if `ms` exceeds one day, and `ERR_UNSUPPORTED` for an
   * at-most-once message. Not for requests.
   */
  postpone<Result = Settled, Double extends [unknown] = [never]>(ms: number): SettledAs<Result> | Double[0]
  /** Rejects the message permanently. The send fails with `ERR_TERMINATED` and is not retried. Not for requests. */
  term<Result = Settled, Double extends [unknown] = [never]>(reason?: string): SettledAs<Result> | Double[0]
  /** Restarts `maxDuration` and an explicit attempt timeout. Not for requests. */
  working(): void
  /**
   * Stores a value as the progress of a replicated job, for `jobs.get()` and `jobs.watch()`. It does nothing for any
   * other message or request. Throws `ERR_UNREPRESENTABLE`, `ERR_MESSAGE_TOO_LARGE`, or `ERR_LIMIT` after 64 MiB in one
   * attempt.
   */
  progress(value: unknown): void
  /**
   * Calls `fn` and resolves once the voters have stored its value. A later attempt of the replicated job gets that value
   * without the call. A repeated name is numbered in call order. Outside a replicated job, it just calls `fn`.
   * A replicated MCP or A2A task counts as one if its operation is `idempotent`.
   *
   * In a job, every attempt gets the stored copy, which `Stored` describes. A class instance returns as the result of
   * its `toJSON()`, or as a plain object of its fields and getters. `ERR_UNREPRESENTABLE` and `ERR_MESSAGE_TOO_LARGE`
   * mean that the value cannot be stored. Unless the handler catches them, the job fails without a retry.
   *
   * Rejects with what `fn` throws. That error is stored too, and is thrown again after an interruption, with its fields
   * but not its class. So branch on `name`, `code` or `status`. A retry of the job runs the failed step again.
   * With `options.retries`, the step runs again before it rejects.
   *
   * @example
   * const plan = await ctx.step('plan', ({ signal, idempotencyKey }) => model(topic, { signal, idempotencyKey }))
   */
  step<T, Call extends { context: StepContext } = { context: Required<StepContext> }>(
    name: unknown extends T
      ? string
      : [Awaited<T>, Stored<Awaited<T>>] extends [Stored<Awaited<T>>, Awaited<T>]
        ? never
        : string,
    fn: (context: Call['context']) => T,
    options?: StepOptions<NoInfer<Stored<Awaited<T>>>>
  ): Promise<Stored<Awaited<T>>>
  // No name fits the overload above if the type stays the same or is still generic. One must fit for `unknown`, because
  // the compiler checks the name once before it has inferred `T`.
  /** Plain data keeps its type, and so does a type that is still generic. */
  step<T, Call extends { context: StepContext } = { context: Required<StepContext> }>(
    name: string,
    fn: (context: Call['context']) => T,
    options?: StepOptions<NoInfer<Awaited<T>>>
  ): Promise<Awaited<T>>
  /**
   * Submits a replicated job, and resolves with its result or rejects with its error. A later attempt finds the same
   * child. A replicated job that only awaits children gives up its slot meanwhile.
   *
   * With a contract in place of the agent's name, the data and the result have the types of the operation
   * `options.type`. That option is needed unless the contract has only one operation.
   *
   * @example
   * const pages = await Promise.all(urls.map((url) => ctx.child('read', 'reader', url, { type: 'read' })))
   */
  child<T = Payload, C extends { name: string } = { name: string }, Type extends ChildType<C> = ChildType<C>>(
    name: string,
    agent: string | (C extends { requests: object } | { streams: object } | { messages: object } ? C : string),
    data: NoInfer<ChildData<JobsOf<C>, Type>>,
    options?: ChildOptions & { type?: Type | undefined }
  ): Promise<ChildResult<JobsOf<C>, Type, NoInfer<T>>>
  /**
   * Waits for `time` ms, or until that date. A replicated job stores the deadline like a step, and leaves its worker
   * meanwhile. Outside a replicated job, it just sleeps.
   *
   * @example
   * await ctx.sleep('cool-off', 3 * 86_400_000)
   */
  sleep(name: string, time: number | Date, options?: SleepOptions): Promise<void>
  /**
   * Takes the job's oldest unread notification with one of these names, and waits for one like `sleep()`. Resolves with
   * undefined if none was stored by the `timeout`. Outside a replicated job, it rejects with `ERR_UNSUPPORTED`.
   *
   * @example
   * const answer = await ctx.waitFor(['approve', 'reject'], { timeout: 7 * 86_400_000 })
   */
  waitFor<Data = Payload, const Name extends string = string>(
    names: Name | readonly Name[],
    options: { readonly signal: AbortSignal | undefined; readonly timeout?: undefined }
  ): Promise<JobNotification<Name, NoInfer<Data>>>
  /** With a `timeout`, it may resolve with undefined. */
  waitFor<Data = Payload, const Name extends string = string>(
    names: Name | readonly Name[],
    options: WaitForOptions
  ): Promise<JobNotification<Name, NoInfer<Data>> | undefined>
  /** Without a `timeout`, only a notification ends the wait. */
  waitFor<Data = Payload, const Name extends string = string>(
    names: Name | readonly Name[]
  ): Promise<JobNotification<Name, NoInfer<Data>>>
  /**
   * Like `Promise.race()`, but drops the waits that lose, so they take no notification. Steps and children that lose
   * continue. To drop a wait inside another function, give it a `signal`.
   *
   * @example
   * const first = await ctx.race([ctx.waitFor('stop'), ctx.step('ask', ask)])
   */
  race<const T extends readonly unknown[]>(contenders: T): Promise<Awaited<T[number]>>
  /** The agent's state. `commit()` checks that the values read here have not changed. */
  readonly state: AgentState
  /**
   * Applies state changes atomically, and resolves when they are on disk (if the node has a `dataDir`). In a `receive`
   * handler, the same write marks the message as handled, and nothing the handler does later can undo it. In a request
   * handler, it only changes the state and may be called repeatedly. So it does for a replicated job, which ends when
   * its handler does. An exactly-once job is never run again once it has committed.
   *
   * Rejects with:
   * - `ERR_CONFLICT` if a value changed after it was read. If the handler then throws, it is run again, unless it has
   *   committed before, or its request or reply is a stream that has begun.
   * - `ERR_SETTLED` if the message was already committed, acknowledged or rejected, or has timed out.
   * - `ERR_STORAGE` if the disk refuses the write, which is retried for up to 30 s for a message. Nothing was stored,
   *   and the message is redelivered once the disk works.
   * - `ERR_CONFIG` or `ERR_UNREPRESENTABLE` if a change is invalid.
   */
  commit(changes?: readonly StateChange[], options?: CommitOptions): Promise<void>
}

/** Options of `ctx.child()`. `timeout` and `signal` end the wait for the result, and not the child. */
export type ChildOptions = Omit<SendOptions, 'id' | 'durable' | 'rerun' | 'to' | 'onKey' | 'maxDelay'>

/** The message types of a child with the contract `C`. Without a contract, any type is allowed. */
export type ChildType<C> = unknown extends JobsOf<C> ? string : keyof JobsOf<C> & string

/** The data of a child. Nothing fits if `Type` is several operations, as it is when `options.type` is missing. */
export type ChildData<Jobs, Type, All = Type> = unknown extends Jobs
  ? unknown
  : Type extends keyof Jobs
    ? [All] extends [Type]
      ? InputOf<Jobs[Type], 'input'>
      : { 'options.type must name one operation': never }
    : never

/** The result of a child. Without a contract, it is `Untyped`. */
export type ChildResult<Jobs, Type, Untyped> = unknown extends Jobs
  ? Untyped
  : DataOf<Jobs[Type & keyof Jobs], 'output'>

/** Options of `ctx.commit()`. */
export interface CommitOptions {
  /**
   * The result of a replicated job, unless its handler returns another. An exactly-once job stores it in the same write,
   * so that it outlasts the worker. It does nothing for any other message or request.
   */
  result?: unknown
}

/**
 * Read access to an agent's key-value state. A value is anything that a message can carry. The state is stored in
 * `dataDir`, or in memory if there is none.
 */
export interface AgentState {
  /**
   * Reads a value, or undefined if the key is not set. Only returns values that would survive a crash. The exception is
   * a `receive` handler, which may see unsynced writes because its own commit and acknowledgement would be lost with
   * them. Rejects with `ERR_STORAGE`, `ERR_CORRUPT` or `ERR_CONFIG`. The last means an invalid key, or that
   * the agent has local state on another node.
   */
  get(key: string): Promise<Payload | undefined>
  /** Yields all entries in key order. */
  entries(): AsyncIterable<readonly [key: string, value: Payload]>
}

/** One write in a call to `ctx.commit()`. */
export type StateChange =
  | { readonly type: 'put'; readonly key: string; readonly value: unknown }
  | { readonly type: 'delete'; readonly key: string }

// With an `unknown` result, a handler passed to the overloaded `node.agent()` could not refer to its own agent.

/** Handles a message. Returning acknowledges it, and throwing requests redelivery. */
export type Receiver = (message: Message<Payload>, ctx: Context) => Payload

/** Handles a request and returns the reply data or a promise of it. A sync or async generator replies with a stream. */
export type RequestHandler = (message: Message<Payload>, ctx: Context) => Payload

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
export interface HandlerOptions extends MailboxOptions, RetryOptions {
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
   * If it is set, requests without a `timeout` wait that much longer than `limits.requestTimeout`.
   */
  maxDuration?: number | undefined
  /**
   * Declares that the handler uses the bytes and typed arrays in `message.data` only until it returns. The node then
   * frees large ones at once, which leaves them empty, and the garbage collector has much less work. A reply may contain
   * them. Default false.
   */
  borrow?: boolean | undefined
  /**
   * The classes that a job's stored errors keep when they are replayed, so that `instanceof` recognises them. Default:
   * only the built-in classes.
   */
  errors?: readonly ErrorClass[] | undefined
}

/** Options of `subscribe()` with a handler. `delivery` is `'at-least-once'` by default, unless `overflow` may drop messages. */
export interface SubscribeHandlerOptions extends SubscribeOptions, RetryOptions {
  /** How many messages are handled at once. Default 1. */
  concurrency?: number | undefined
  /** How long one run may take, in ms, or `Infinity`. Default 30 minutes. The attempt then fails and frees its slot. */
  maxDuration?: number | undefined
  /** Aborting it closes the subscription. */
  signal?: AbortSignal | undefined
}

/**
 * A subscription that is read by a handler. `close()` and `unsubscribe()` first wait up to 25 s for the handler to finish
 * the backlog that no successor would get, and otherwise reject with `ERR_ABANDONED`. If the handler itself calls them,
 * they resolve at once and take effect when it has returned.
 */
export interface HandlerSubscription extends Omit<Subscription, typeof Symbol.asyncIterator> {}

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
   * `node.consensus()`. Without a quorum, a running handler's reads and commit wait until its `signal` is aborted.
   * New attempts and `agent.state` fail with the retryable `ERR_COORDINATION_TIMEOUT`. A commit is limited to 1 MiB.
   *
   * Without a `timeout`, registration waits for as long as the control plane is forming.
   *
   * By default the state is local to the node, and a commit that changes it fails with `ERR_CONFIG` while another node
   * hosts the agent. `false` asks for one copy of the state on each node.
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
