import type { Message, Payload } from '../../protocols/envelope/message/message.ts'
import { cloneData } from '../../protocols/envelope/values/clone.ts'
import { MeshError } from '../../protocols/errors.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { withDeadline } from '../base/deadline.ts'
import { plural } from '../base/plural.ts'
import { discardSource } from '../base/source.ts'
import { createClient } from '../contracts/client.ts'
import { isTopicContract } from '../contracts/define.ts'
import type { HostedSearch } from '../contracts/discovery.ts'
import { createJobTracker } from '../contracts/job-tracker.ts'
import { runValidator } from '../contracts/run-validator.ts'
import { typedSubscription } from '../contracts/typed-subscription.ts'
import type {
  AgentContract,
  AgentDescription,
  ContractClient,
  DiscoveryQuery,
  TopicContract,
  TypedSubscription
} from '../contracts/types.ts'
import { validationError } from '../contracts/validate.ts'
import type { AgentCallOptions } from '../delivery/requests/outgoing-request.ts'
import {
  checkMessage,
  checkProtection,
  checkRequestOptions,
  checkWait,
  checkWaitKeys
} from '../messaging/options/options.ts'
import { NO_OPTIONS } from '../messaging/options/options-cache.ts'
import type { Template, Templates } from '../messaging/options/templates.ts'
import { currentAgent, currentRun, isThenable, parentOf } from '../messaging/trace-context.ts'
import type {
  MessageOptions,
  PublishResult,
  Receipt,
  RequestOptions,
  SendOptions,
  Target,
  WaitOptions
} from '../messaging/types.ts'
import type { PublishOptions, SubscribeOptions, Subscription } from '../pubsub/common/types.ts'
import type { UnsealedSubscription } from '../pubsub/unsealed-subscription.ts'
import type { DelegateHolder, DelegateOptions } from '../security/authorization/delegate.ts'
import type { AgentNode } from './agent-port.ts'
import type { ReceiveContext } from './handlers/context.ts'
import { HandledSubscription } from './handlers/handled-subscription.ts'
import { isExactlyOnce } from './handlers/handler-options.ts'
import { DRAIN_TIMEOUT_MS } from './handlers/handler-queue.ts'
import type { Inbox } from './handlers/inbox.ts'
import { AgentSender } from './sending/agent-sender.ts'
import { checkGatherOptions, type GatherOptions, type GatherResult, gather } from './sending/gather.ts'
import { overridesOf } from './sending/overrides.ts'
import type {
  AgentState,
  CloseOptions,
  Context,
  HandlerOptions,
  HandlerSubscription,
  Receiver,
  RequestHandler,
  SubscribeHandlerOptions
} from './types.ts'

/**
 * The target for a request that continues work on one node. It stays valid while that node drains, when its agents are
 * no longer listed. It is not a method, because only gateways use it.
 */
export let targetForContinuing: (agent: Agent, name: string, peer: string) => Target
/** Runs work that a drain of the agent's node must wait for. A drain does not wait for streams as such. */
export let awaitedByDrain: <T>(agent: Agent, work: () => Promise<T>) => Promise<T>
/** The nodes to which calls for a name are routed at present. */
export let hostsOf: (agent: Agent, name: string) => string[]
/** See `Discovery.findOnceHosted`. */
export let findOnceHosted: <T>(agent: Agent, search: HostedSearch<T>) => Promise<T | undefined>

/** One registered instance of an agent, as returned by `node.agent()`. It sends messages and holds their handlers. */
export class Agent {
  readonly name: string
  readonly instance: string
  /**
   * Key-value state shared by all instances of this agent on this node. It is stored in `dataDir`, or in memory if
   * there is none. Handlers change it with `ctx.commit()`.
   *
   * @example
   * const total = (await planner.state.get('total')) ?? 0
   */
  readonly state: AgentState
  readonly #node: AgentNode
  readonly #inbox: Inbox
  readonly #sends: AgentSender
  readonly #requests: Templates
  /** Withdraws the agent from the mesh, and resolves once that is announced. */
  readonly #withdraw: () => Promise<void>
  /** Open subscriptions. Allocated lazily because most agents have none. */
  #subscriptions: Set<UnsealedSubscription> | undefined
  #closed = false
  #closing: Promise<void> | undefined

  static {
    findOnceHosted = (agent, search) => agent.#node.discovery.findOnceHosted(search)
    hostsOf = (agent, name) => agent.#node.resolver.members(name).map(({ peer }) => peer)
    awaitedByDrain = (agent, work) => agent.#node.counted(work)
    targetForContinuing = (agent, name, peer) => {
      agent.#node.resolver.routeToUnlisted(name, peer)
      return { name, peer }
    }
  }

  constructor(
    name: string,
    instance: string,
    node: AgentNode,
    state: AgentState,
    inbox: Inbox,
    sends: Templates,
    requests: Templates,
    withdraw: () => Promise<void>
  ) {
    this.name = name
    this.instance = instance
    this.state = state
    this.#node = node
    this.#inbox = inbox
    this.#sends = new AgentSender(node, sends)
    this.#requests = requests
    this.#withdraw = withdraw
  }

  /**
   * Registers a handler for messages sent with `send()`. Without `type`, it handles every type that has no handler of
   * its own. Returning acknowledges the message, and throwing requests redelivery. With `delivery: 'exactly-once'`, the
   * changes passed to `ctx.commit()` are applied once; see `HandlerOptions`.
   *
   * Throws `ERR_ALREADY_REGISTERED` if the type already has a handler, or `ERR_CONFIG`.
   *
   * @example
   * planner.receive('order.placed', async (message, ctx) => store(message.data), { concurrency: 4 })
   *
   * @example
   * planner.receive(
   *   async (message, ctx) => {
   *     const count = (await ctx.state.get('count')) ?? 0
   *     await ctx.commit([{ type: 'put', key: 'count', value: count + 1 }])
   *   },
   *   { delivery: 'exactly-once' }
   * )
   */
  receive(handler: Receiver, options?: HandlerOptions): this
  receive(type: string, handler: Receiver, options?: HandlerOptions): this
  receive(
    typeOrHandler: string | Receiver,
    handlerOrOptions?: Receiver | HandlerOptions,
    options?: HandlerOptions
  ): this {
    const typed = typeof typeOrHandler === 'string'
    const handler = typed ? handlerOrOptions : typeOrHandler
    if (typeof handler !== 'function') throw new MeshError('ERR_CONFIG', '`receive()` needs a handler function.')
    if (typeOrHandler === '') throw invalidOption('type', 'a non-empty string')
    const handlerOptions = (typed ? options : (handlerOrOptions as HandlerOptions | undefined)) ?? {}
    this.#assertOpen()
    this.#inbox.receive(typed ? typeOrHandler : undefined, handler, handlerOptions)
    return this
  }

  /**
   * Registers a handler for requests of one type. The type `'*'` matches every type that has no handler of its own. The
   * return value is the reply, and a generator replies with a stream.
   *
   * Throws `ERR_ALREADY_REGISTERED` if the type already has a handler, or `ERR_CONFIG`.
   *
   * @example
   * planner.handle('plan.make', async (message, ctx) => makePlan(message.data, ctx.signal))
   */
  handle(type: string, handler: RequestHandler, options: HandlerOptions = {}): this {
    if (typeof type !== 'string' || typeof handler !== 'function') {
      throw new MeshError(
        'ERR_CONFIG',
        '`handle()` needs a message type and a handler function. Use the type "*" to handle every request.'
      )
    }
    if (type === '') throw invalidOption('type', 'a non-empty string')
    if (isExactlyOnce(options)) {
      const message = '`handle()` has no option "delivery". For exactly-once handling, use `receive()`.'
      throw new MeshError('ERR_CONFIG', message, { details: { key: 'delivery' } })
    }
    this.#assertOpen()
    this.#inbox.handle(type, handler, options)
    return this
  }

  /**
   * Sends a message to an agent on any node. An at-most-once send resolves when the link has accepted the message, and
   * an at-least-once send when the handler has returned. A `durable` send resolves when the message is on disk; await
   * `receipt.settled` for its outcome. Omitted options take the defaults of the message type; see `SendOptions`.
   *
   * Rejects with:
   * - `ERR_CONFIG`, `ERR_UNSUPPORTED`, `ERR_STOPPED`, `ERR_MESSAGE_TOO_LARGE`, `ERR_UNREPRESENTABLE`,
   *   `ERR_INVALID_MESSAGE`, `ERR_ID_REUSED`, `ERR_NO_DATA_DIR`, `ERR_LIMIT` or `ERR_QUEUE_FULL` if the message was not
   *   accepted.
   * - `ERR_NO_RESPONDERS` if no agent has that name.
   * - `ERR_BACKPRESSURE` or `ERR_LINK_CLOSED` if the link did not accept an at-most-once message.
   * - `ERR_STORAGE` if a durable message could not be stored.
   * - `ERR_MAX_RETRIES`, `ERR_TTL`, `ERR_NO_HANDLER` or `ERR_TERMINATED` if the message became a dead letter. The code
   *   is `ERR_COORDINATION_TIMEOUT` if the last attempt failed because the receiver's consensus group had no quorum.
   * - `ERR_TIMEOUT` or `ERR_ABORTED` if the caller's `timeout` or `signal` ended the wait.
   *
   * @example
   * const receipt = await planner.send('worker', { job: 7 }, { delivery: 'at-least-once' })
   */
  send(target: Target, data: unknown, options: SendOptions & { to: 'all' }): Promise<Receipt[]>
  send(target: Target, data: unknown, options?: SendOptions): Promise<Receipt>
  send(target: Target, data: unknown, options: SendOptions = NO_OPTIONS): Promise<Receipt | Receipt[]> {
    try {
      this.#assertOpen()
      const { to } = options
      if (to === undefined || to === 'one') return this.#sends.one(target, data, options)
      if (to === 'all') return this.#sends.all(target, data, options)
      throw invalidOption('to', "'one' or 'all'")
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Withdraws this agent's scheduled, queued or running send, and aborts the `ctx.signal` of a running handler. The
   * send settles with `ERR_ABORTED` and does not become a dead letter. Resolves with true if it was still unsettled.
   * Rejects with `ERR_CONFIG`, `ERR_STOPPED` or `ERR_STORAGE`.
   *
   * @example
   * const { id } = await planner.send('worker', job, { delay: 60_000 })
   * await planner.cancel(id)
   */
  async cancel(id: string): Promise<boolean> {
    if (typeof id !== 'string' || id === '') throw invalidOption('id', 'a non-empty string, such as receipt.id')
    this.#assertOpen()
    return this.#node.cancel(this.#sends.source, id)
  }

  /**
   * Sends a request to an agent and resolves with the reply. A `Uint8Array` passed as `data` is not copied. Do not
   * modify it until the request settles, because it may be sent again to another instance. The default `timeout` is
   * `limits.requestTimeout` plus the handler's `maxDuration`, if that is set. An `AsyncIterable` passed as `data` is
   * streamed. It belongs to this call, which closes it however the call ends.
   *
   * Rejects with the handler's error, or with:
   * - `ERR_NO_RESPONDERS`, immediately, if no agent has that name. A placed agent's next host is awaited for 30 s.
   * - `ERR_NO_HANDLER` if the agent has no handler for the type.
   * - `ERR_QUEUE_FULL` if the handler's concurrency (default 256) and mailbox (default 2,000) are both exhausted.
   * - `ERR_TTL` if the handler did not start within `ttl`.
   * - `ERR_OVERLOADED`, `ERR_CIRCUIT_OPEN`, `ERR_LINK_CLOSED`, `ERR_TIMEOUT` or `ERR_ABORTED`.
   *
   * @example
   * const { data } = await planner.request('worker', { job: 7 }, { type: 'plan.make', timeout: 500 })
   */
  request<T = Payload>(
    target: Target,
    data: unknown,
    options: RequestOptions = NO_OPTIONS
  ): Promise<Message<NoInfer<T>>> {
    try {
      checkRequestOptions(options)
      const template = this.#requests.for(target, options)
      return this.#node.request(template, data, this.#callOptions(template, options)) as Promise<Message<T>>
    } catch (error) {
      discardSource(data)
      return Promise.reject(error)
    }
  }

  /**
   * Sends a request and yields a stream of replies. Leaving the loop early cancels the handler. If `data` is an
   * `AsyncIterable`, it is streamed too, and the handler reads `message.data` with `for await`. There is no default
   * timeout.
   *
   * @example
   * for await (const part of planner.stream('worker', query, { type: 'plan.watch', signal })) use(part.data)
   */
  stream<T = Payload>(target: Target, data: unknown, options?: RequestOptions): AsyncIterable<Message<T>>
  stream(target: Target, data: unknown, options?: RequestOptions): AsyncIterable<Message<Payload>>
  stream(target: Target, data: unknown, options: RequestOptions = NO_OPTIONS): AsyncIterable<Message<Payload>> {
    try {
      checkRequestOptions(options)
      const template = this.#requests.for(target, options)
      return this.#node.stream(template, data, this.#callOptions(template, options))
    } catch (error) {
      discardSource(data)
      throw error
    }
  }

  /**
   * Asks every instance of an agent and yields each reply or error in order of arrival. Leaving the loop cancels the
   * remaining requests. Throws `ERR_CONFIG`; the loop throws `ERR_NO_RESPONDERS` or `ERR_ABORTED`.
   *
   * @example
   * for await (const { peer, reply, error } of planner.gather('worker', null, { type: 'status' })) {
   *   console.log(peer, error ? error.code : reply.data)
   * }
   */
  gather(
    target: Target,
    data: unknown,
    options: GatherOptions = NO_OPTIONS
  ): AsyncIterableIterator<GatherResult, void> {
    this.#assertOpen()
    checkGatherOptions(options)
    // Building the template reports a bad attribute once, instead of once per instance.
    const template = this.#requests.for(target, options)
    const copy = cloneData(data)
    const shared = { ...options, trace: parentOf(options.trace) }
    return gather(this.#node.resolver, target, shared, this.#node.defaultTimeout(template), (member, signal) =>
      this.request(member, copy, { ...shared, signal })
    )
  }

  /**
   * Publishes a message to every subscription whose pattern matches `topic`. With `waitFor`, resolves once that many
   * subscriptions have been reached; the result lists them. With `durable`, also waits until the message is on this
   * node's disk, where durable and replaying subscriptions can read it. With `durable: 'replicated'`, it waits for a
   * majority of the control plane instead.
   *
   * The call waits while a matching subscription's unread messages fill this node's log. It then rejects with
   * `ERR_TIMEOUT`, and `details.subscription` describes that subscription.
   *
   * Also rejects with `ERR_TIMEOUT` if too few subscriptions are reached (the partial result is in `details.evidence`),
   * and with `ERR_BACKPRESSURE`, `ERR_QUEUE_FULL`, `ERR_NOT_JOINED`, `ERR_INVALID_TOPIC`,
   * `ERR_INVALID_MESSAGE`, `ERR_CONFIG`, `ERR_NO_DATA_DIR`, `ERR_STORAGE`, `ERR_NO_CONSENSUS` or `ERR_NO_QUORUM`.
   *
   * @example
   * const result = await planner.publish('orders.eu.created', order, { waitFor: { subscribers: 2 }, timeout: 1_000 })
   */
  publish<T>(
    topic: TopicContract<T, unknown>,
    data: NoInfer<T>,
    options?: PublishOptions & MessageOptions
  ): Promise<PublishResult>
  publish(topic: string, data: unknown, options?: PublishOptions & MessageOptions): Promise<PublishResult>
  publish(
    topic: string | TopicContract,
    data: unknown,
    options: PublishOptions & MessageOptions = NO_OPTIONS
  ): Promise<PublishResult> {
    try {
      this.#assertOpen()
      if (options !== NO_OPTIONS) {
        checkProtection(options)
        checkMessage(options)
      }
      return typeof topic === 'string' || !isTopicContract(topic)
        ? this.#node.publish(this.#sends.source, topic, data, options)
        : this.#publishValidated(topic, data, options)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #publishValidated(
    topic: TopicContract,
    data: unknown,
    options: PublishOptions & MessageOptions
  ): Promise<PublishResult> {
    const result = runValidator(topic.schema, data)
    const { issues } = isThenable(result) ? await result : result
    if (issues) throw validationError(topic.name, issues)
    return this.#node.publish(this.#sends.source, topic.name, data, options)
  }

  /**
   * Subscribes to a topic pattern, in which `*` matches one token and a trailing `>` matches one or more. Await
   * `subscription.ready` before relying on it. Aborting `signal` closes it. A `durable` subscription resumes where it
   * stopped, `from` replays earlier messages, and `queue` shares them among a group.
   *
   * A handler runs like one of `receive()`. Returning acknowledges the message. Throwing retries it, and after
   * `limits.maxRetries` retries it becomes a dead letter. A gap becomes a dead letter too, and raises the event
   * `subscription-gap`.
   *
   * Without a handler, read the subscription with `for await`. Reading the next message acknowledges the previous one,
   * and the loop throws `ERR_GAP` if messages are missing. See `Subscription`.
   *
   * Both forms are at least once by default: a slow subscription's backlog waits in its publishers' logs. With
   * `delivery: 'at-most-once'`, it drops messages instead.
   *
   * Throws `ERR_CONFIG`, `ERR_INVALID_TOPIC`, `ERR_LIMIT`, `ERR_NO_DATA_DIR` or `ERR_ALREADY_REGISTERED`.
   *
   * @example
   * await using orders = planner.subscribe('orders.*.created', ({ data }) => book(data), { concurrency: 4 })
   * await orders.ready
   *
   * @example
   * await using orders = planner.subscribe('orders.*.created', { filter: (m) => m.data.total > 100 })
   * for await (const message of orders) await book(message.data)
   */
  subscribe<T>(
    topic: TopicContract<unknown, T>,
    handler: (message: Message<T>, ctx: Context) => Payload,
    options?: SubscribeHandlerOptions
  ): HandlerSubscription
  subscribe(pattern: string, handler: Receiver, options?: SubscribeHandlerOptions): HandlerSubscription
  subscribe<T>(
    topic: TopicContract<unknown, T>,
    options?: SubscribeOptions & { signal?: AbortSignal | undefined }
  ): TypedSubscription<T>
  subscribe(pattern: string, options?: SubscribeOptions & { signal?: AbortSignal | undefined }): Subscription
  subscribe(
    topic: string | TopicContract,
    handlerOrOptions: Receiver | SubscribeHandlerOptions = {},
    handlerOptions?: SubscribeHandlerOptions
  ): Subscription | HandlerSubscription {
    this.#assertOpen()
    const hasHandler = typeof handlerOrOptions === 'function'
    if (!hasHandler && handlerOptions !== undefined)
      throw new MeshError('ERR_CONFIG', '`subscribe()` needs a handler function before its options.')
    const options = hasHandler ? (handlerOptions ?? {}) : handlerOrOptions
    if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object')
    const { signal, ...own } = options
    checkWait({ signal })
    const { name: pattern, schema } = isTopicContract(topic) ? topic : { name: topic, schema: undefined }
    const { clock, emit } = this.#node
    const invalid = (error: Error): void => this.#node.invalidPublication(this.name, pattern, error)
    if (hasHandler) {
      const open = (given: SubscribeOptions, closed: () => void) => this.#subscribe(pattern, given, closed)
      const components = { owner: this.name, inbox: this.#inbox, clock, emit, schema, invalid, open }
      return new HandledSubscription(handlerOrOptions, options, components)
    }
    const leave = (): void => void subscription.close().catch(() => {})
    const subscription = this.#subscribe(pattern, own, () => signal?.removeEventListener('abort', leave))
    if (signal?.aborted) leave()
    else signal?.addEventListener('abort', leave, { once: true })
    return isTopicContract(topic) ? typedSubscription(subscription, topic, invalid) : subscription
  }

  #subscribe(pattern: string, options: SubscribeOptions, closed: () => void): UnsealedSubscription {
    const open = (this.#subscriptions ??= new Set())
    const subscription = this.#node.subscribe(this.#sends.source, pattern, options, (one) => {
      open.delete(one)
      closed()
    })
    open.add(subscription)
    return subscription
  }

  /**
   * Returns a typed method for each operation of a contract. Requests and streams yield the data of their replies.
   * Each method also has `submit()`, `result()`, `watch()`, `notify()`, `get()` and `list()` for the operation's
   * replicated jobs.
   *
   * @example
   * const text = await planner.client(greeter).greet({ name: 'Ada' }, { timeout: 500 })
   */
  client<C extends AgentContract>(contract: C): ContractClient<C> {
    return createClient(this, contract, this.#node.jobResult, (type) => createJobTracker(this.#node, contract, type))
  }

  /**
   * Describes the agents that match the query, with only the operations that this agent may call. It waits for every
   * node that could have a matching agent. Rejects with `ERR_CONFIG`, `ERR_NOT_JOINED`, `ERR_LIMIT`, `ERR_STOPPED`,
   * `ERR_TIMEOUT` or `ERR_ABORTED`.
   *
   * @example
   * const [translator] = await planner.discover({ type: 'translate' })
   */
  async discover(query: DiscoveryQuery = {}, options: WaitOptions = {}): Promise<AgentDescription[]> {
    this.#assertOpen()
    return this.#node.discovery.discover(this.#sends.source, query, options)
  }

  /**
   * Calls `listener` when the result of `discover()` may have changed, until the returned function is called or the
   * node stops. Bursts of changes are coalesced.
   *
   * @example
   * const unsubscribe = planner.onDiscoveryChange(() => refreshTools())
   */
  onDiscoveryChange(listener: () => void): () => void {
    this.#assertOpen()
    return this.#node.discovery.onChange(listener)
  }

  /**
   * Grants another agent some of this agent's permissions for a limited time. Returns a token that the holder passes as
   * the `delegation` option when it sends. This node signs the token, and only the holder can use it.
   *
   * To pass on a token that this agent received, set `options.delegation`. The new token never allows more than that
   * one. Throws `ERR_CONFIG` or `ERR_MALFORMED`.
   *
   * @example
   * const delegation = planner.delegate({ name: 'helper', peer }, { to: 'ledger', type: 'balance.read', ttl: 60_000 })
   * // on that host:
   * await helper.request('ledger', { account: 7 }, { type: 'balance.read', delegation })
   */
  delegate(holder: DelegateHolder, options: DelegateOptions): string {
    this.#assertOpen()
    return this.#node.delegate(this.name, holder, options)
  }

  /**
   * Withdraws the agent from the mesh, closes its subscriptions, returns unstarted messages to their senders and waits for
   * running handlers, for the backlog of its subscriptions' handlers and for the current messages of its queue group
   * members. Handlers that outlast the wait keep running and can still send. Its delayed messages stay scheduled.
   * Rejects with `ERR_ABANDONED` if it had to drop at-least-once work that no sender will repeat, with `ERR_TIMEOUT` if
   * the mesh was not told within `timeout`, and with `ERR_ABORTED`. Safe to call twice, and from the agent's own handler.
   *
   * @example
   * await planner.close({ timeout: 1_000 })
   */
  async close(options: CloseOptions = {}): Promise<void> {
    checkWait(options)
    checkWaitKeys(options, 'drain')
    const { drain = true, timeout = DRAIN_TIMEOUT_MS, signal } = options
    if (typeof drain !== 'boolean') throw invalidOption('drain', 'true or false')
    const subscriptions = [...(this.#subscriptions ?? [])]
    // A handler that closes its own agent would wait for itself, and wants no further message.
    const isOwn = (currentAgent() ?? (currentRun() as ReceiveContext | undefined)?.owner?.agent) === this.name
    const waits = drain && !isOwn
    const members = drain ? subscriptions.filter(({ busy, unhandled }) => busy || (waits && unhandled > 0)) : []
    const closing = subscriptions.map((one) =>
      members.includes(one)
        ? (waits ? one.finishBacklog() : one.finish()).catch(() => {})
        : void one.close().catch(() => {})
    )
    const messages = waits ? this.#inbox.unrepeatable : 0
    this.#closing ??= this.#close()
    const announced = withDeadline(this.#closing, this.#node.clock, options)
    if (!waits || this.#inbox.active + members.length + messages === 0) return announced
    let publications = 0
    const work = Promise.all([this.#inbox.finished(), ...closing])
    const finished = withDeadline(work, this.#node.clock, { timeout, signal }).catch((error: MeshError) => {
      publications = members.reduce((sum, { unhandled }) => sum + unhandled, 0)
      for (const member of members) member.close().catch(() => {})
      if (error.code !== 'ERR_TIMEOUT') throw error
    })
    await Promise.all([announced, finished])
    if (messages + publications > 0) throw closeAbandoned(this.name, messages, publications)
  }

  async #close(): Promise<void> {
    this.#closed = true
    const announced = this.#withdraw()
    this.#inbox.close()
    await announced
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  #assertOpen(): void {
    if (
      this.#closed &&
      !this.#inbox.finishing &&
      !this.#subscriptions?.values().some(({ busy, unhandled }) => busy || unhandled > 0)
    )
      throw new MeshError(
        'ERR_STOPPED',
        `Agent "${this.name}" is closed. Register a new instance with \`node.agent()\`.`
      )
  }

  #callOptions(template: Template, options: RequestOptions): AgentCallOptions {
    this.#assertOpen()
    const { signal, timeout, idempotent = false } = options
    const overrides = overridesOf(this.#node.clock, template, options)
    return { overrides, constraints: overrides?.constraints, timeout, signal, idempotent }
  }
}

function closeAbandoned(agent: string, messages: number, publications: number): MeshError {
  const counts = `${plural(messages, 'message')} and ${plural(publications, 'publication')}`
  const remedy = 'Give close() a longer `timeout`, or use acknowledged messages and durable subscriptions.'
  const details = { ...(messages > 0 && { messages }), ...(publications > 0 && { publications }) }
  return new MeshError('ERR_ABANDONED', `Agent "${agent}" has closed and abandoned ${counts}. ${remedy}`, { details })
}
