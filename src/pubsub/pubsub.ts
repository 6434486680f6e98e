import type { Message } from '../../protocols/envelope/message.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { PositionRecord } from '../../protocols/replicated-topics/messages.ts'
import type { LetterReader } from '../delivery/sender/dead-letter-record.ts'
import type { ReplicatedLetters } from '../delivery/sender/dead-letters.ts'
import { NO_OPTIONS } from '../messaging/options-cache.ts'
import { authorOf } from '../messaging/source.ts'
import type { PublishResult } from '../messaging/types.ts'
import { PubSubAssembly } from './assembly.ts'
import { checkPublish, isOrdered } from './common/options.ts'
import type { PubSubStats } from './common/stats.ts'
import type {
  Memory,
  Positions,
  PublishOptions,
  PubSub,
  PubSubComponents,
  SubscribeOptions,
  Subscription,
  SubscriptionLag
} from './common/types.ts'
import type { RouteExplanation } from './core/explain.ts'
import type { QueueGroupStatus } from './core/queue-types.ts'
import { withoutDeadline } from './queue/queue-letters.ts'
import { positionsOf } from './replicated/client/positions.ts'

/**
 * Creates the publish-subscribe service, which implements protocols/publish-subscribe/README.md. It immediately
 * registers a link handler and sets `broadcast.onMessage`.
 *
 * @example
 * const pubsub = createPubSub(components)
 * const subscription = pubsub.subscribe('orders.>')
 * await subscription.ready
 */
export function createPubSub(components: PubSubComponents): PubSub {
  return new MeshPubSub(components)
}

class MeshPubSub implements PubSub {
  readonly #components: PubSubComponents
  readonly #assembly: PubSubAssembly

  constructor(components: PubSubComponents) {
    this.#components = components
    this.#assembly = new PubSubAssembly(components)
  }

  open(memory: Memory): Promise<void> {
    return this.#assembly.open(memory)
  }

  /** Not an async function, because most publications are done at once and its state would be a fifth of the garbage. */
  publish(message: Message, options: PublishOptions = NO_OPTIONS): Promise<PublishResult> {
    try {
      this.#check()
      if (options !== NO_OPTIONS) checkPublish(options)
      if (options.signal?.aborted) {
        throw new MeshError('ERR_ABORTED', 'The publication was aborted.', { cause: options.signal.reason })
      }
      // A totally ordered publication is already durable in its group's log.
      const isLogged = options.durable === true && !isOrdered(message)
      if (isLogged) this.#assembly.log.checkDurable()
      const result = this.#publish(message, options)
      if (isLogged || result instanceof Promise) return this.#complete(message, result, isLogged)
      this.#components.published?.(message, result)
      return Promise.resolve(result)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #complete(
    message: Message,
    result: PublishResult | Promise<PublishResult>,
    isLogged: boolean
  ): Promise<PublishResult> {
    const outcome = result instanceof Promise ? await result : result
    if (isLogged) await this.#assembly.log.log.confirm(outcome.topic)
    this.#components.published?.(message, outcome)
    return outcome
  }

  #publish(message: Message, options: PublishOptions): PublishResult | Promise<PublishResult> {
    const { ackTracker, replicated, context } = this.#assembly
    const { ordered } = replicated
    if (options.durable === 'replicated' && options.waitFor === undefined)
      return replicated.topics.publisher.publish(message, options)
    const wanted = options.waitFor?.subscribers ?? (options.delivery === 'at-least-once' ? this.#known(message) : 0)
    const wantsKnown = options.waitFor === undefined && options.delivery === 'at-least-once' && !isOrdered(message)
    if (wantsKnown && context.rendezvous.holds(message.routing!.topic!))
      return ackTracker.publish(message, 'known', options)
    if (wanted > 0) return ackTracker.publish(message, wanted, options)
    if (!isOrdered(message)) return context.publisher.publish(message, options)
    if (ordered === undefined) throw new MeshError('ERR_NO_CONSENSUS', 'Total ordering requires a consensus group.')
    return ordered.publish(message, options)
  }

  /** For total order, the commit is the acknowledgement. */
  #known(message: Message): number {
    return isOrdered(message) ? 0 : this.#assembly.context.publisher.known(message.routing?.topic ?? '')
  }

  subscribe(
    pattern: string,
    options: SubscribeOptions = {},
    owner = '',
    onClosed: (subscription: Subscription) => void = () => {}
  ): Subscription {
    this.#check()
    return this.#assembly.subscriptions.open(pattern, options, owner, onClosed)
  }

  #check(): void {
    if (this.#assembly.context.stopped.aborted) throw new MeshError('ERR_STOPPED', 'Publish-subscribe has stopped.')
  }

  explain(topic: string): RouteExplanation {
    return this.#assembly.context.publisher.explain(topic)
  }

  stats(): PubSubStats & { retained: number } {
    const { newest, first } = this.#assembly.log.log
    return { ...structuredClone(this.#assembly.context.stats), retained: Math.max(0, newest - first + 1) }
  }

  get busy(): boolean {
    return this.#assembly.drain.busy
  }

  drained(): Promise<void> {
    return this.#assembly.drain.run()
  }

  lag(): SubscriptionLag[] {
    return this.#assembly.subscriptions.lag()
  }

  backlogs(): [queue: string, messages: number][] {
    const { queue, replicated } = this.#assembly
    const backlogs = new Map(queue.dispatcher.backlogs())
    for (const [name, messages] of replicated.backlogs()) backlogs.set(name, (backlogs.get(name) ?? 0) + messages)
    return [...backlogs]
  }

  positions(checkRunning: () => void): Positions {
    return positionsOf(() => {
      checkRunning()
      return this.#assembly.replicated.topics.client
    })
  }

  ledPositions(): PositionRecord[] {
    return this.#components.replication ? this.#assembly.replicated.topics.positions() : []
  }

  queueStatuses(): [queue: string, status: QueueGroupStatus][] {
    const { queue, replicated } = this.#assembly
    const statuses = new Map(queue.dispatcher.statuses())
    // The leader of the topics group may also publish to a queue group. Report the view that is stalled for longer.
    for (const [name, status] of replicated.statuses()) {
      const own = statuses.get(name) ?? status
      const isFailing = own.isFailing || status.isFailing
      statuses.set(name, { ...(status.stalledFor >= own.stalledFor ? status : own), isFailing })
    }
    return [...statuses]
  }

  get replicatedLetters(): ReplicatedLetters {
    return this.#assembly.replicated.topics.letters
  }

  async replay(reader: LetterReader, message: WireMessage): Promise<void> {
    this.#check()
    if (reader.subscription !== undefined) return this.#assembly.subscriptions.letters.replay(reader, message)
    const { agent: queue } = reader
    const { replicated } = this.#assembly
    // A leader of release 0.2.0 kept the dead letters of replicated publications on its own disk.
    if (message.guarantee?.replicated && replicated.topics.isMember) {
      const bytes = withoutDeadline(message, this.#assembly.context.clock.now())
      if (
        await replicated.topics.publisher.replay(queue, authorOf(message.source).peer, message.routing!.topic!, bytes)
      )
        return
    }
    return this.#assembly.queue.replay(queue, message)
  }

  flush(): void {
    this.#assembly.context.publisher.flush()
  }

  /**
   * Sends pending batches, fails blocked publications with `ERR_STOPPED` and closes subscriptions. Does not wait for
   * peers.
   */
  stop(): Promise<void> {
    return this.#assembly.stop()
  }
}
