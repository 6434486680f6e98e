/** Dispatches the messages and requests of one agent instance to its handlers, by type. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { MeshError } from '../../../protocols/errors.ts'
import { type HandlerKind, operationId } from '../../../protocols/jobs/operations.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { CompiledContract } from '../../contracts/define.ts'
import type { AgentDescription, OperationDescription } from '../../contracts/types.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import { retryOptionsOf } from '../../messaging/options/options.ts'
import { DEFAULT_TYPE } from '../../messaging/options/templates.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { AgentStats } from '../../telemetry/agent-metrics.ts'
import { CallerQueue } from '../mailbox/caller-queue.ts'
import type { HandlerOptions, MailboxOptions, Receiver, RequestHandler } from '../types.ts'
import { isCall, isMovable, isUnrepeatable, reject, type WorkItem } from '../work-item.ts'
import { DEFAULT_MAX_DURATION_MS } from './handler-queue.ts'
import { type ReceiverHost, ReceiverQueue } from './receivers.ts'
import { type ResponderHost, ResponderQueue } from './responders.ts'

export interface InboxHost extends ReceiverHost, ResponderHost {
  /** Whether the rules would let the item's sender use another type. */
  permits(item: WorkItem, type: string): boolean
  /** The agent can be moved to another node. */
  readonly placed?: boolean
}

const FINISH_POLL_MS = 20

export class Inbox {
  /** Called when a handler is added. */
  onHandler: (() => void) | undefined
  readonly contract: CompiledContract | undefined
  readonly #host: InboxHost
  readonly #defaults: MailboxOptions
  readonly #receivers = new Map<string, ReceiverQueue>()
  readonly #responders = new Map<string, ResponderQueue>()
  /** The handlers of subscriptions, each with the function that stops it from taking messages. */
  #subscribers: Map<ReceiverQueue, () => void> | undefined
  /** Handles the types that have no handler of their own. */
  #receiver: ReceiverQueue | undefined
  /**
   * Messages that arrived before the first handler. They are dispatched a microtask after it is registered, so that
   * handlers registered together all get theirs. Unmatched messages are then rejected, or their senders would wait
   * forever.
   */
  readonly #early: CallerQueue<Inbound>
  readonly #earlyCalls: CallerQueue<ServedCall>
  #state: 'waiting' | 'opening' | 'open' = 'waiting'
  #held = false
  /** Starts the queues that `deferStart` has paused. */
  #starts: (() => void)[] = []
  /**
   * The items that arrive in the iteration in which the registration ends. They keep their senders' credit and stay outside
   * the paused queues, which a burst from the registering code would overflow.
   */
  #arrivals: WorkItem[] | undefined

  /** `defaults` applies to the mailbox of every `receive` handler. */
  constructor(host: InboxHost, defaults: MailboxOptions = {}, contract?: CompiledContract) {
    this.contract = contract
    this.#host = host
    this.#defaults = defaults
    const { messages, bytes, highWatermark, lowWatermark } = host.limits
    const limits = { highWatermark, lowWatermark, maxQueue: { messages, bytes } }
    this.#early = new CallerQueue(limits)
    this.#earlyCalls = new CallerQueue(limits)
  }

  /** The handlers' metrics. */
  get work(): AgentStats {
    return this.#host.work
  }

  /** Messages and requests waiting or being handled. */
  get pending(): number {
    let pending = this.#early.length + this.#earlyCalls.length + (this.#arrivals?.length ?? 0)
    for (const queue of this.#queues()) pending += queue.length + queue.running
    return pending
  }

  get hasOutsideWorkers(): boolean {
    return this.#host.slots !== undefined
  }

  /** Senders eject only whole nodes, so a gateway judges its outside workers. */
  isEjected(type: string): boolean {
    return this.#host.slots?.isEjected(type) === true
  }

  /** Handlers that have not returned. */
  get running(): number {
    let running = 0
    for (const queue of this.#queues()) running += queue.running
    return running
  }

  receive(type: string | undefined, handler: Receiver, options: HandlerOptions): void {
    const known = type === undefined ? this.#receiver !== undefined : this.#receivers.has(type)
    if (known) throw alreadyRegistered(type ?? 'every type')
    // A coordinated agent's messages may also reach another node, so all its handlers are exactly-once.
    const own = this.#host.coordinator === undefined ? options : { ...options, delivery: 'exactly-once' as const }
    const all = { ...this.#defaults, ...this.#withContract(type, own) }
    if (this.#host.placed && all.overflow === 'spill-to-disk') {
      throw invalidOption(
        'overflow',
        "a strategy other than 'spill-to-disk' for a placed agent, because spilled messages cannot move with it"
      )
    }
    const queue = new ReceiverQueue(handler, all, type, this.#host, this.contract?.receive.get(type ?? '*'))
    if (this.#held) queue.hold()
    if (type === undefined) this.#receiver = queue
    else this.#receivers.set(type, queue)
    this.#open()
  }

  /** Creates the queue that runs a subscription's handler. Throws `ERR_CONFIG`. */
  subscriber(handler: Receiver, options: HandlerOptions, schema: StandardSchemaV1 | undefined): ReceiverQueue {
    return new ReceiverQueue(handler, options, undefined, this.#host, schema)
  }

  /** Counts and drains the runs of a `subscriber` until the returned function is called. */
  attach(queue: ReceiverQueue, leave: () => void): () => void {
    const subscribers = (this.#subscribers ??= new Map()).set(queue, leave)
    return () => subscribers.delete(queue)
  }

  handle(type: string, handler: RequestHandler, options: HandlerOptions): void {
    if (this.#responders.has(type)) throw alreadyRegistered(type)
    const all = this.#withContract(type, options)
    this.#responders.set(type, new ResponderQueue(handler, all, this.#host, this.contract?.handle.get(type)))
    this.#open()
  }

  #withContract(type: string | undefined, options: HandlerOptions): HandlerOptions {
    const declared = this.#declared(type)
    const { maxDuration = declared?.maxDuration } = options
    return { ...options, ...retryOptionsOf(declared ?? {}), ...retryOptionsOf(options), maxDuration }
  }

  #declared(type: string | undefined): OperationDescription | undefined {
    return this.contract?.description.operations.find((operation) => operation.type === type)
  }

  /** `type` is undefined for a catch-all handler. */
  handlers(): { request: boolean; type: string | undefined; queue: ReceiverQueue | ResponderQueue }[] {
    const responders = Array.from(this.#responders, ([key, queue]) => ({
      request: true,
      type: key === '*' ? undefined : key,
      queue
    }))
    const catchAll = this.#receiver === undefined ? [] : [{ request: false, type: undefined, queue: this.#receiver }]
    return [
      ...Array.from(this.#receivers, ([type, queue]) => ({ request: false, type, queue })),
      ...catchAll,
      ...responders
    ]
  }

  /** The contract, extended by the handlers that it does not declare. */
  describe(): AgentDescription {
    const declared = this.contract?.description ?? { name: this.#host.name, tags: [], operations: [], instances: 1 }
    // Outside workers take every kind of call of their types, which must not appear twice.
    const { slots } = this.#host
    const typed = slots === undefined ? this.#receivers.keys() : []
    const messages = [...typed, ...(this.#receiver === undefined ? [] : ['*'])]
    const handled: OperationDescription[] = [
      ...Array.from(this.#responders, ([type, { kind }]) => ({ type, kind, ...slots?.describe(type) })),
      ...messages.map((type) => ({ type, kind: 'message' as const }))
    ]
    const types = new Set(declared.operations.map(({ type }) => type))
    const operations = [...declared.operations, ...handled.filter(({ type }) => !types.has(type))]
    return { ...declared, operations: operations.map((operation) => this.#withMaxDuration(operation)) }
  }

  /** Adds the limit of a request handler. Callers must not wait forever, so `Infinity` counts as the default limit. */
  #withMaxDuration(operation: OperationDescription): OperationDescription {
    const { type, kind } = operation
    const ms = kind === 'message' ? undefined : (this.#responders.get(type) ?? this.#responders.get('*'))?.maxDuration
    if (ms === undefined || ms === operation.maxDuration) return operation
    return { ...operation, maxDuration: ms === Infinity ? DEFAULT_MAX_DURATION_MS : ms }
  }

  /** The ids of the operations that have a handler. */
  get operations(): number[] {
    return this.handlers().map(({ request, type = '*' }) => operationId(request ? 'handle' : 'receive', type))
  }

  /** Throws `ERR_CONFIG` if an operation has no handler. A catch-all handler does not count for a validated type. */
  checkContract(): void {
    const { contract } = this
    if (contract === undefined) return
    for (const { type, kind } of contract.description.operations) {
      const section = kind === 'message' ? 'receive' : 'handle'
      const queues = kind === 'message' ? this.#receivers : this.#responders
      const catchAll = kind === 'message' ? this.#receiver : this.#responders.get('*')
      if (queues.has(type) || (catchAll !== undefined && !contract[section].has(type))) continue
      throw invalidOption(`${section}.${type}`, `a handler, because the contract of "${this.#host.name}" declares it`)
    }
  }

  /** Keeps the present handlers from starting until `registered`, because they may use the agent that it returns. */
  deferStart(): void {
    this.#starts = Array.from(this.#queues(), (queue) => queue.deferStart())
  }

  /** Starts the handlers at the end of this iteration, by which time the caller of `node.agent()` has resumed. */
  registered(): void {
    if (this.#starts.length === 0) return
    this.#arrivals = []
    this.#host.clock.endOfIteration(() => this.#start())
  }

  #start(): void {
    const arrivals = this.#arrivals
    if (arrivals === undefined) return
    this.#arrivals = undefined
    for (const start of this.#starts.splice(0)) start()
    for (const item of arrivals) this.#dispatch(item)
  }

  #dispatch(item: WorkItem): void {
    if (isCall(item)) this.serve(item)
    else this.deliver(item)
  }

  #takeEarly(matches: (item: WorkItem) => boolean = () => true): WorkItem[] {
    return [...this.#early.extract(matches), ...this.#earlyCalls.extract(matches)]
  }

  #open(): void {
    this.onHandler?.()
    if (this.#state !== 'waiting') return
    if (this.#early.length === 0 && this.#earlyCalls.length === 0) {
      this.#state = 'open'
      return
    }
    this.#state = 'opening'
    queueMicrotask(() => {
      this.#state = 'open'
      for (const item of this.#takeEarly()) this.#dispatch(item)
    })
  }

  deliver(inbound: Inbound): void {
    if (this.#arrivals !== undefined) {
      inbound.detach()
      this.#arrivals.push(inbound)
      return
    }
    if (this.#state !== 'open') {
      inbound.detach()
      if (this.#early.push(inbound, inbound.bytes)) inbound.release()
      else reject(this.#host, inbound, earlyQueueFull(inbound))
      return
    }
    const queue = this.#receivers.get(inbound.message.type) ?? this.#receiver
    if (queue !== undefined) queue.push(inbound)
    else reject(this.#host, inbound, this.#noHandler(inbound, 'receive', this.#receivers.keys()))
  }

  serve(call: ServedCall): void {
    if (this.#arrivals !== undefined) {
      this.#arrivals.push(call)
      return
    }
    if (this.#state !== 'open') {
      if (!this.#earlyCalls.push(call, call.bytes)) call.fail(earlyQueueFull(call))
      return
    }
    const queue = this.#responders.get(call.message.type) ?? this.#responders.get('*')
    if (queue !== undefined) queue.push(call)
    else call.fail(this.#noHandler(call, 'request', this.#responders.keys()))
  }

  #noHandler(item: WorkItem, kind: string, types: Iterable<string>): MeshError {
    const { type } = item.message
    const usable = [...types].filter((other) => this.#host.permits(item, other)).map((other) => `"${other}"`)
    const asked = type === DEFAULT_TYPE ? 'the default type' : `type "${type}"`
    const others = usable.length === 0 ? '' : ` Pass "type": one of ${usable.join(', ')}.`
    const remedy = this.#otherCall(item) ?? others
    return new MeshError('ERR_NO_HANDLER', `Agent "${item.target}" has no ${kind} handler for ${asked}.${remedy}`)
  }

  /** The remedy for an item whose type has only a handler of the other kind. */
  #otherCall(item: WorkItem): string | undefined {
    const { type } = item.message
    if (isCall(item)) return this.#receivers.has(type) ? ' It has a `receive` handler for it: use send().' : undefined
    const responder = this.#responders.get(type)
    return responder && ` It has a \`handle\` handler for it: use ${responder.kind}().`
  }

  /** The queue that would take the item, or the items of a reservation. */
  queueFor(item: WorkItem, kind: HandlerKind = kindOf(item)): ReceiverQueue | ResponderQueue | undefined {
    const { type } = item.message
    if (this.#state !== 'open') return undefined
    if (kind === 'receive') return this.#receivers.get(type) ?? this.#receiver
    return this.#responders.get(type) ?? this.#responders.get('*')
  }

  /**
   * A replicated job prefers a handler for its own type to a catch-all one, and then `receive` to `handle`. The turn of
   * a task prefers `handle` unless the contract declares a message, so it gets the same handler as a local task.
   */
  kindForJob({ type, guarantee }: WorkItem['message']): HandlerKind | undefined {
    const isRequest = guarantee?.job?.turn === true && this.#declared(type)?.kind !== 'message'
    if (this.#receivers.has(type) && !(isRequest && this.#responders.has(type))) return 'receive'
    if (this.#responders.has(type)) return 'handle'
    if (this.#receiver !== undefined && !(isRequest && this.#responders.has('*'))) return 'receive'
    return this.#responders.has('*') ? 'handle' : undefined
  }

  /** Running handlers whose result is still wanted. */
  get active(): number {
    let active = 0
    for (const queue of this.#queues()) active += queue.running - queue.abandoned + queue.committedJobs
    return active
  }

  /** Whether a drain has to wait for this instance. */
  get busy(): boolean {
    return this.active > 0 || [...this.#queues()].some((queue) => queue.length > 0)
  }

  /** The number of queued at-least-once messages that no sender would repeat. */
  get unrepeatable(): number {
    let count = this.#arrivals?.filter(isUnrepeatable).length ?? 0
    this.#early.extract((item) => {
      if (isUnrepeatable(item)) count++
      return false
    })
    return this.#receiverQueues().reduce((sum, queue) => sum + queue.count(isUnrepeatable), count)
  }

  /** Whether a closed agent still has handlers to wait for. */
  get finishing(): boolean {
    return this.active > 0 && !this.#host.handling.stopped
  }

  /** Resolves when no handler is running for a sender that still waits, or the node has stopped. */
  async finished(): Promise<void> {
    const { clock } = this.#host
    while (this.finishing) await sleep(clock, FINISH_POLL_MS)
  }

  /** Another instance of the agent has joined. */
  rebalance(): void {
    for (const queue of this.#queues()) queue.rebalance()
    for (const item of this.#takeEarly(isMovable)) this.#host.offers.giveBack(item)
  }

  /** The node is draining. */
  leave(): void {
    this.#start()
    for (const queue of this.#queues()) queue.leave()
    for (const leave of this.#subscribers?.values() ?? []) leave()
  }

  /** Queues messages without starting them until `resume`. Requests are unaffected. */
  hold(): void {
    this.#held = true
    for (const queue of this.#receiverQueues()) queue.hold()
  }

  resume(): void {
    this.#held = false
    for (const queue of this.#receiverQueues()) queue.resume()
  }

  /** Whether a message or a job is being handled. Requests do not count: they are not held, and may never end. */
  get isReceiving(): boolean {
    for (const queue of this.#receiverQueues()) if (queue.running > 0) return true
    return this.#responders.values().some((queue) => queue.runsJob)
  }

  close(): void {
    for (const leave of this.#subscribers?.values() ?? []) leave()
    this.handBack(new MeshError('ERR_NO_RESPONDERS', 'the agent is closed'))
  }

  /**
   * Rejects queued items so that their senders try another instance. Running handlers continue. No sender repeats an
   * at-most-once message, so those are either dropped or run here.
   */
  handBack(reason: MeshError, atMostOnce: 'drop' | 'run' = 'drop'): void {
    this.#start()
    for (const item of this.#takeEarly()) {
      if (isCall(item)) item.fail(reason)
      else reject(this.#host, item, reason)
    }
    for (const queue of this.#queues()) {
      if (atMostOnce === 'drop' || queue.takesCalls) queue.close(reason)
      else queue.returnAcknowledged(reason)
    }
    if (atMostOnce === 'run') this.resume()
  }

  *#queues(): Iterable<ReceiverQueue | ResponderQueue> {
    yield* this.#receiverQueues()
    yield* this.#responders.values()
    yield* this.#subscribers?.keys() ?? []
  }

  *#receiverQueues(): Generator<ReceiverQueue> {
    yield* this.#receivers.values()
    if (this.#receiver !== undefined) yield this.#receiver
  }
}

/** A reservation is a call with the pattern of its items. */
function kindOf(item: WorkItem): HandlerKind {
  const isMessage = !isCall(item) || (item.job === undefined && item.message.routing?.pattern === 'point-to-point')
  return isMessage ? 'receive' : 'handle'
}

function earlyQueueFull({ target }: WorkItem): MeshError {
  return new MeshError('ERR_QUEUE_FULL', `Agent "${target}" has no handler yet, and its queue is full.`)
}

function alreadyRegistered(type: string): MeshError {
  return new MeshError('ERR_ALREADY_REGISTERED', `A handler for ${type} is already registered.`)
}
