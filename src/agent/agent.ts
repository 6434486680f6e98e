import { cloneData } from '../../protocols/envelope/clone.ts'
import type { Message, Payload } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { AgentCallOptions } from '../node/calls/calling.ts'
import type { Evidence, PublishOptions, SubscribeOptions, Subscription } from '../runtime/pubsub/types.ts'
import type { AgentNode } from './agent-port.ts'
import { currentAgent } from './current.ts'
import type { DelegateHolder, DelegateOptions } from './delegate.ts'
import { checkGatherOptions, type GatherOptions, type GatherResult, gather } from './gather.ts'
import { DRAIN_TIMEOUT_MS } from './handler-queue.ts'
import type { Inbox } from './inbox.ts'
import {
  checkMessage,
  checkProtection,
  checkRequestOptions,
  checkWait,
  checkWaitKeys,
  isExactlyOnce,
  wrong
} from './options.ts'
import { particularsOf } from './particulars.ts'
import { Sends } from './sends.ts'
import type { Template, Templates } from './templates.ts'
import type {
  AgentState,
  CloseOptions,
  HandlerOptions,
  MessageOptions,
  Receipt,
  Receiver,
  RequestHandler,
  RequestOptions,
  SendOptions,
  Target
} from './types.ts'

/** One registration of an agent: what it is sent, and what it sends. */
export class Agent {
  readonly name: string
  readonly instance: string
  /**
   * What the agent remembers on this host, all its instances together: in the `dataDir`, else in memory. Handlers change it
   * by `ctx.commit`.
   *
   * @example
   * const total = (await planner.state.get('total')) ?? 0
   */
  readonly state: AgentState
  readonly #node: AgentNode
  readonly #inbox: Inbox
  readonly #sends: Sends
  readonly #requests: Templates
  /** Open ones; most agents have none. */
  #subscriptions: Set<Subscription> | undefined
  #closed = false
  #closing: Promise<void> | undefined

  constructor(
    name: string,
    instance: string,
    node: AgentNode,
    state: AgentState,
    inbox: Inbox,
    sends: Templates,
    requests: Templates
  ) {
    this.name = name
    this.instance = instance
    this.state = state
    this.#node = node
    this.#inbox = inbox
    this.#sends = new Sends(node, sends)
    this.#requests = requests
  }

  /**
   * Takes messages of one type, or of every type that has no handler of its own. Returning acknowledges, throwing asks
   * for redelivery. With `delivery: 'exactly-once'` the effect is what the handler gives `ctx.commit`, and it happens once;
   * see `HandlerOptions`. Throws `ERR_ALREADY_REGISTERED` for a second handler of a type, `ERR_CONFIG`.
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
    if (typeof handler !== 'function') throw new MeshError('ERR_CONFIG', 'receive takes a function')
    if (typeOrHandler === '') throw emptyType()
    const given = (typed ? options : (handlerOrOptions as HandlerOptions | undefined)) ?? {}
    this.#assertOpen()
    this.#inbox.receive(typed ? typeOrHandler : undefined, handler, given)
    return this
  }

  /**
   * Answers requests of one type, or of every other type as `'*'`. A generator answers with a stream.
   * Throws `ERR_ALREADY_REGISTERED` for a second handler of a type.
   *
   * @example
   * planner.handle('plan.make', async (message, ctx) => makePlan(message.data, ctx.signal))
   */
  handle(type: string, handler: RequestHandler, options: HandlerOptions = {}): this {
    if (typeof type !== 'string' || typeof handler !== 'function') {
      throw new MeshError('ERR_CONFIG', 'handle takes a type and a function')
    }
    if (type === '') throw emptyType()
    if (isExactlyOnce(options)) {
      throw new MeshError('ERR_CONFIG', 'a request is answered once or fails: delivery is for receive', {
        details: { key: 'delivery' }
      })
    }
    this.#assertOpen()
    this.#inbox.handle(type, handler, options)
    return this
  }

  /**
   * Sends a message to an agent, wherever it lives. At-most-once resolves when it was handed to the link, at-least-once
   * when the receiver's handler has returned, `durable` when it is on disk; `receipt.settled` is the end then. What is left
   * out, the message's type decides; see `SendOptions`.
   *
   * Rejects at once with `ERR_CONFIG` naming the key, `ERR_UNSUPPORTED`, `ERR_STOPPED`, `ERR_MESSAGE_TOO_LARGE`,
   * `ERR_UNREPRESENTABLE`, `ERR_INVALID_MESSAGE`, `ERR_ID_REUSED`, `ERR_NO_DATA_DIR`, `ERR_QUEUE_FULL`; where nobody takes it with
   * `ERR_NO_RESPONDERS`, `ERR_BACKPRESSURE` and `ERR_LINK_CLOSED` (at-most-once), `ERR_STORAGE` (not on disk); where it was given up
   * and is a dead letter with `ERR_MAX_RETRIES` (`ERR_COORDINATION_TIMEOUT` where the last attempt failed since the receiver's group had no majority), `ERR_TTL`, `ERR_NO_HANDLER`, `ERR_TERMINATED`; where the caller's own wait ended with
   * `ERR_TIMEOUT`, `ERR_ABORTED`.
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
      throw new MeshError('ERR_CONFIG', `to must be 'one' or 'all'`, { details: { key: 'to' } })
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Withdraws this agent's scheduled, queued or running send, and aborts the `ctx.signal` of a running handler. The send
   * settles with `ERR_ABORTED` and does not become a dead letter. Resolves with true if it was still unsettled.
   * Rejects with `ERR_CONFIG`, `ERR_STOPPED` or `ERR_STORAGE`.
   *
   * @example
   * const { id } = await planner.send('worker', job, { delay: 60_000 })
   * await planner.cancel(id)
   */
  async cancel(id: string): Promise<boolean> {
    if (typeof id !== 'string' || id === '') {
      throw new MeshError('ERR_CONFIG', 'id must be a non-empty string, such as receipt.id', { details: { key: 'id' } })
    }
    this.#assertOpen()
    return this.#node.cancel(this.#sends.source, id)
  }

  /**
   * Asks an agent and resolves with its reply. Rejects with what the handler threw, `ERR_NO_RESPONDERS` at once where
   * nobody has that name, `ERR_NO_HANDLER`, `ERR_OVERLOADED`, `ERR_CIRCUIT_OPEN`, `ERR_QUEUE_FULL` (beyond the handler's concurrency and the mailbox behind it,
   * 256 and 2,000 by default), `ERR_TTL` (it was not begun within its `ttl`), `ERR_TIMEOUT`, `ERR_ABORTED`, `ERR_LINK_CLOSED`.
   * A `Uint8Array` as `data` is not copied: leave it as it is until the reply is there, since another member may be asked meanwhile.
   *
   * @example
   * const { data } = await planner.request('worker', { job: 7 }, { type: 'plan.make', timeout: 500 })
   */
  request(target: Target, data: unknown, options: RequestOptions = NO_OPTIONS): Promise<Message<Payload>> {
    try {
      checkRequestOptions(options)
      const template = this.#requests.for(target, options)
      return this.#node.request(template, data, this.#callOptions(template, options, this.#node.requestTimeout))
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Asks an agent for a stream of replies. Leaving the loop early cancels the remote handler. `data` may itself be an
   * AsyncIterable: the handler reads `message.data` with `for await`. No timeout unless one is given.
   *
   * @example
   * for await (const part of planner.stream('worker', query, { type: 'plan.watch', signal })) use(part.data)
   */
  stream(target: Target, data: unknown, options: RequestOptions = NO_OPTIONS): AsyncIterable<Message<Payload>> {
    checkRequestOptions(options)
    const template = this.#requests.for(target, options)
    return this.#node.stream(template, data, this.#callOptions(template, options, undefined))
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
    this.#requests.for(target, options)
    const copy = cloneData(data)
    const shared = { ...options, trace: this.#node.parent(options.trace) }
    return gather(this.#node, target, shared, (member, signal) => this.request(member, copy, { ...shared, signal }))
  }

  /**
   * Publishes to whoever subscribes to a pattern that the topic matches. With `waitFor` it resolves once so many
   * subscriptions were reached; the evidence says which. With `durable` it resolves once the message is on this node's disk
   * too, for durable subscriptions and those that begin in the past. Rejects with `ERR_TIMEOUT` (`details.evidence`),
   * `ERR_INVALID_TOPIC`, `ERR_INVALID_MESSAGE`, `ERR_CONFIG`, `ERR_NO_DATA_DIR`, `ERR_STORAGE`.
   *
   * @example
   * const evidence = await planner.publish('orders.eu.created', order, { waitFor: { subscribers: 2 }, timeout: 1_000 })
   */
  async publish(topic: string, data: unknown, options: PublishOptions & MessageOptions = {}): Promise<Evidence> {
    this.#assertOpen()
    checkProtection(options)
    checkMessage(options)
    return this.#node.publish(this.#sends.source, topic, data, options)
  }

  /**
   * Subscribes to topics: `*` stands for one token, a trailing `>` for one or more. Await `ready` before relying on it.
   * With `delivery: 'at-least-once'` asking for the next message acknowledges the last, publishers wait for whoever is slow,
   * and a loop fails with `ERR_GAP` where messages of a publisher are missing; see `Subscription`. A `durable` one resumes
   * where it stopped, and `from` begins in the past. `signal` closes it. Throws `ERR_CONFIG`, `ERR_INVALID_TOPIC`, `ERR_LIMIT`, `ERR_NO_DATA_DIR`,
   * `ERR_ALREADY_REGISTERED`.
   *
   * @example
   * await using orders = planner.subscribe('orders.*.created', { filter: (m) => m.data.total > 100 })
   * await orders.ready
   * for await (const message of orders) …
   */
  subscribe(pattern: string, options: SubscribeOptions & { signal?: AbortSignal | undefined } = {}): Subscription {
    this.#assertOpen()
    const { signal, ...own } = options
    checkWait({ signal })
    const open = (this.#subscriptions ??= new Set())
    const leave = (): void => void subscription.close()
    const subscription = this.#node.subscribe(this.#sends.source, pattern, own, (closed) => {
      open.delete(closed)
      signal?.removeEventListener('abort', leave)
    })
    open.add(subscription)
    if (signal?.aborted) leave()
    else signal?.addEventListener('abort', leave, { once: true })
    return subscription
  }

  /**
   * Lets an agent on another host, or this one, do some of what this agent may, for some time: it shows what this returns as `delegation`
   * with what it sends. That is signed by this host and worth nothing to anybody else. With `delegation`, one that this agent was
   * given is given on: whatever is written here, it allows no more than that. Throws `ERR_CONFIG` naming the key, `ERR_MALFORMED`.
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
   * Withdraws the agent from the mesh, closes its subscriptions, returns unstarted jobs to their senders and waits for
   * running handlers. Handlers that outlast the wait keep running and can still send. Rejects with `ERR_TIMEOUT` if the
   * mesh was not told within `timeout`, and with `ERR_ABORTED`. Safe to call twice, and from the agent's own handler.
   *
   * @example
   * await planner.close({ timeout: 1_000 })
   */
  async close(options: CloseOptions = {}): Promise<void> {
    checkWait(options)
    checkWaitKeys(options, 'drain')
    const { drain = true, timeout = DRAIN_TIMEOUT_MS, signal } = options
    if (typeof drain !== 'boolean') throw wrong('drain', 'true or false')
    this.#closing ??= this.#close()
    const announced = this.#node.bounded(this.#closing, options)
    // A handler that closes its own agent would wait for itself.
    if (!drain || this.#inbox.active === 0 || currentAgent() === this.name) return announced
    const finished = this.#node.bounded(this.#inbox.finished(), { timeout, signal }).catch((error: MeshError) => {
      if (error.code !== 'ERR_TIMEOUT') throw error
    })
    await Promise.all([announced, finished])
  }

  async #close(): Promise<void> {
    this.#closed = true
    for (const subscription of this.#subscriptions ?? []) void subscription.close()
    const announced = this.#node.closeAgent()
    this.#inbox.close()
    await announced
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  #assertOpen(): void {
    if (this.#closed && !this.#inbox.finishing) throw new MeshError('ERR_STOPPED', `the agent ${this.name} is closed`)
  }

  #callOptions(template: Template, options: RequestOptions, fallback: number | undefined): AgentCallOptions {
    this.#assertOpen()
    const { signal, timeout = fallback, idempotent = false } = options
    const particulars = particularsOf(this.#node, template, options)
    return { particulars, wish: particulars?.wish, timeout, signal, idempotent }
  }
}

function emptyType(): MeshError {
  return new MeshError('ERR_CONFIG', 'a type is a text that is not empty', { details: { key: 'type' } })
}

const NO_OPTIONS: Record<string, never> = Object.freeze({})
