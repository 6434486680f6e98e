import { DestinationKind } from '../../protocols/causality/constants.ts'
import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { PositionRecord } from '../../protocols/replicated-topics/messages.ts'
import type { LetterReader } from '../delivery/sender/dead-letters/dead-letter-record.ts'
import type { ReplicatedLetters } from '../delivery/sender/dead-letters/dead-letters.ts'
import { NO_OPTIONS } from '../messaging/options/options-cache.ts'
import { authorOf } from '../messaging/source.ts'
import type { PublishResult } from '../messaging/types.ts'
import { type BroadcastWay, createBroadcastWay } from './broadcast/broadcast-way.ts'
import { checkPublish, isOrdered } from './common/options.ts'
import type { PubSubStats } from './common/stats.ts'
import type {
  Memory,
  Positions,
  PublishOptions,
  PubSubComponents,
  SubscribeOptions,
  Subscription,
  SubscriptionLag
} from './common/types.ts'
import { createContext } from './context.ts'
import type { RouteExplanation } from './core/explain.ts'
import type { QueueGroupStatus } from './core/queue-types.ts'
import { DirectWay } from './direct/direct-way.ts'
import { Drain } from './drain.ts'
import { createLocalWay } from './local/local-way.ts'
import { LogWay } from './log/log-way.ts'
import { PublishAckTracker } from './publish-ack-tracker.ts'
import { encodeReplay } from './queue/queue-letters.ts'
import { QueueWay } from './queue/queue-way.ts'
import { PubSubReceiver } from './receiver.ts'
import { createReliableWay, type ReliableWay } from './reliable/reliable-way.ts'
import { positionsOf } from './replicated/client/positions.ts'
import { ReplicatedWay } from './replicated/replicated-way.ts'
import { Subscriptions } from './subscriptions.ts'
import type { Way, WayContext, WaySender } from './way.ts'

/**
 * The publish-subscribe service, which implements protocols/publish-subscribe/README.md. It creates the ways and the
 * components that loop over them. It immediately registers a link handler and sets `broadcast.onMessage`.
 *
 * @example
 * const pubsub = new PubSub(components)
 * const subscription = pubsub.subscribe('orders.>')
 * await subscription.ready
 */
export class PubSub {
  /** The components that the ways share. */
  readonly context: WayContext
  readonly #log: LogWay
  readonly #queue: QueueWay
  readonly #replicated: ReplicatedWay
  readonly #ackTracker: PublishAckTracker
  readonly #subscriptions: Subscriptions
  readonly #drain: Drain
  readonly #broadcast: BroadcastWay
  readonly #reliable: ReliableWay
  /**
   * In dispatch order. The log assigns the sequence number that reliable streams transmit. Local delivery follows the
   * ways with a causal stamp, because it runs filters, which may publish.
   */
  readonly #ways: readonly Way[]
  readonly #stopped = new AbortController()
  /** Mirrors `#stopped`, because the getters of a signal are too slow for each publication. */
  #isStopped = false

  constructor(components: PubSubComponents) {
    const context: WayContext = (this.context = createContext(components, {
      stopped: this.#stopped.signal,
      senders: () => senders,
      switched: (topic, before, after) => broadcast.publisher.fence(topic, before, after),
      linkWritable: () => this.#linkWritable(),
      deadlocks: {
        consumers: (from) => ways.flatMap((way) => way.consumers?.(from) ?? []),
        advanced: (handler) => {
          for (const one of context.reliableLocal.all()) if (one.policy?.id === handler) one.advanced()
        }
      },
      rendezvous: {
        hasPublished: (pattern) => log.log.topics.mayMatch(pattern),
        channels: () => broadcast.channels,
        released: () => {
          context.publisher.pump()
          changed()
        },
        unserved: (...unserved) => this.#subscriptions.unserved(...unserved)
      }
    }))
    const changed = () => this.#ackTracker.changed()
    const log: LogWay = (this.#log = new LogWay({
      ...context,
      streamed: (publisher, pattern, logId) => reliable.receiver.replica(publisher, pattern, logId),
      read: changed
    }))
    const broadcast: BroadcastWay = (this.#broadcast = createBroadcastWay(context, () => reliable.receiver.fallback))
    const reliable: ReliableWay = (this.#reliable = createReliableWay(context, log, broadcast.channels))
    const local = createLocalWay(context, broadcast.channels)
    const queue = (this.#queue = new QueueWay(context, log.log))
    const replicated = (this.#replicated = new ReplicatedWay(context, queue.dispatcher, log.client))
    const ways: readonly Way[] = [log, new DirectWay(context), broadcast, reliable, local, queue, replicated]
    const senders: WaySender[] = ways.flatMap((way) => way.senders ?? [])
    this.#ways = ways

    const { ordered } = replicated
    const parts = { ...context, logs: log, queues: queue.dispatcher, ordered: ordered?.publisher }
    this.#ackTracker = new PublishAckTracker({
      ...parts,
      replicated,
      logServer: log.server,
      streams: reliable.publisher
    })
    this.#drain = new Drain({
      ...parts,
      ways,
      replicated,
      broadcastPublisher: broadcast.publisher,
      queue
    })
    this.#subscriptions = new Subscriptions({
      ...context,
      ways: { local, reliable, log, queue, replicated },
      groups: replicated,
      hasRemoteMember: (name) => queue.dispatcher.hasRemoteMember(name),
      opened: changed
    })
    this.#listen()
  }

  /** Subscribes to membership, causal order and links. */
  #listen(): void {
    const { view, order, links, publisher, outbound, acknowledgements, incidents, local, reliableLocal } = this.context
    view.start([
      {
        gone: (peer, failed) => {
          outbound.discard(peer, failed)
          acknowledgements.gone(peer)
        },
        // A link that resumes sends every frame that it has kept.
        forbidden: (peer) => {
          publisher.flush()
          outbound.linkTo(peer)?.abort(new MeshError('ERR_LINK_CLOSED', `Peer ${peer} has lost a right to subscribe.`))
        },
        newIncarnation: (peer) => outbound.discard(peer),
        tooMany: (peer) => incidents.refused(peer, 'too-many-patterns')
      },
      this.context.peerClocks,
      ...this.#ways.flatMap((way) => way.peers ?? []),
      {
        changed: () => this.#ackTracker.changed(),
        absence: () => this.#linkWritable(),
        forbidden: () => this.#linkWritable()
      }
    ])
    order?.attach({
      wants: (kind, topic) => (kind === DestinationKind.reliable ? reliableLocal : local).matching(topic).length > 0,
      retained: (peer) => this.#reliable.publisher.retains(peer),
      unreceived: (peer) => this.#reliable.publisher.unreceived(peer),
      broadcastingSince: () => this.#broadcast.publisher.travellingSince(),
      syncBroadcasts: (...request) => this.#broadcast.publisher.syncMissing(...request),
      readClock: (first) => this.#broadcast.publisher.readClock(first),
      resume: () => publisher.pump()
    })
    links.register(
      new PubSubReceiver({
        ...this.context,
        ways: this.#ways,
        prefetchKeys: (peer) => this.context.prefetchKeys?.(peer, this.#subscriptions.unread(peer)),
        syncChannel: (...sync) => this.#broadcast.receiver.sync(...sync)
      })
    )
  }

  /** In reverse order, so that a log reader that is catching up does not take the credit from live streams. */
  #linkWritable(): void {
    for (const way of this.#ways.toReversed()) way.linkWritable?.()
    this.context.publisher.pump()
  }

  /** Loads the stored state. Call it before publishing or subscribing. Rejects with `ERR_STORAGE`. */
  async open(memory: Memory): Promise<void> {
    for (const way of this.#ways.toReversed()) await way.open?.(memory)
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
      if (isLogged) this.#log.checkDurable()
      const result = this.#publish(message, options)
      if (isLogged || result instanceof Promise) return this.#complete(message, result, isLogged)
      this.context.published?.(message, result)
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
    if (isLogged) await this.#log.log.confirm(outcome.topic)
    this.context.published?.(message, outcome)
    return outcome
  }

  #publish(message: Message, options: PublishOptions): PublishResult | Promise<PublishResult> {
    const { context } = this
    const { ordered } = this.#replicated
    if (options.durable === 'replicated' && options.waitFor === undefined)
      return this.#replicated.topics.publisher.publish(message, options)
    const wanted = options.waitFor?.subscribers ?? (options.delivery === 'at-least-once' ? this.#known(message) : 0)
    const wantsKnown = options.waitFor === undefined && options.delivery === 'at-least-once' && !isOrdered(message)
    if (wantsKnown && context.rendezvous.holds(message.routing!.topic!))
      return this.#ackTracker.publish(message, 'known', options)
    if (wanted > 0) return this.#ackTracker.publish(message, wanted, options)
    if (!isOrdered(message)) return context.publisher.publish(message, options)
    if (ordered === undefined) throw new MeshError('ERR_NO_CONSENSUS', 'Total ordering requires a consensus group.')
    return ordered.publish(message, options)
  }

  /** For total order, the commit is the acknowledgement. */
  #known(message: Message): number {
    return isOrdered(message) ? 0 : this.context.publisher.known(message.routing?.topic ?? '')
  }

  /** Calls `onClosed` when the subscription closes for any reason. */
  subscribe(
    pattern: string,
    options: SubscribeOptions = {},
    owner = '',
    onClosed: (subscription: Subscription) => void = () => {}
  ): Subscription {
    this.#check()
    return this.#subscriptions.open(pattern, options, owner, onClosed)
  }

  #check(): void {
    if (this.#isStopped) throw new MeshError('ERR_STOPPED', 'Publish-subscribe has stopped.')
  }

  /**
   * Explains the route of the topic's next message, ignoring total order. Has no side effects. Throws
   * `ERR_INVALID_TOPIC`.
   */
  explain(topic: string): RouteExplanation {
    return this.context.publisher.explain(topic)
  }

  /** `retained` is the number of publications in the node's log. */
  stats(): PubSubStats & { retained: number } {
    const { newest, first } = this.#log.log
    return { ...structuredClone(this.context.stats), retained: Math.max(0, newest - first + 1) }
  }

  /** Whether a member of a queue group is working on a message. */
  get busy(): boolean {
    return this.#drain.busy
  }

  /**
   * Begins a graceful stop: queue group members here take no more work from other nodes. May be called again.
   * Resolves when connected subscribers have received what this node published and its queue group members are idle.
   * It gives up on subscribers that make no progress for `limits.stall` ms, and on everything at `stop()`. Never
   * rejects.
   */
  drained(): Promise<void> {
    return this.#drain.run()
  }

  /** The number of at-least-once publications that a graceful stop has lost. Read it after `stop()`. */
  get abandoned(): number {
    return this.#drain.abandoned
  }

  lag(): SubscriptionLag[] {
    return this.#subscriptions.lag()
  }

  /** Publications of this node that wait for a member, by queue group. */
  backlogs(): [queue: string, messages: number][] {
    const backlogs = new Map(this.#queue.dispatcher.backlogs())
    for (const [name, messages] of this.#replicated.backlogs()) backlogs.set(name, (backlogs.get(name) ?? 0) + messages)
    return [...backlogs]
  }

  /** Builds `node.positions`. */
  positions(checkRunning: () => void): Positions {
    return positionsOf(() => {
      checkRunning()
      return this.#replicated.topics.client
    })
  }

  /** Empty unless this node leads the topics group. */
  ledPositions(): PositionRecord[] {
    return this.context.replication ? this.#replicated.topics.positions() : []
  }

  queueStatuses(): [queue: string, status: QueueGroupStatus][] {
    const statuses = new Map(this.#queue.dispatcher.statuses())
    // The leader of the topics group may also publish to a queue group. Report the view that is stalled for longer.
    for (const [name, status] of this.#replicated.statuses()) {
      const own = statuses.get(name) ?? status
      const isFailing = own.isFailing || status.isFailing
      statuses.set(name, { ...(status.stalledFor >= own.stalledFor ? status : own), isFailing })
    }
    return [...statuses]
  }

  get replicatedLetters(): ReplicatedLetters {
    return this.#replicated.topics.letters
  }

  /** Gives a dead letter to its queue group or subscription. Resolves once that has processed it. */
  async replay(reader: LetterReader, message: WireMessage): Promise<void> {
    this.#check()
    if (reader.subscription !== undefined) return this.#subscriptions.letters.replay(reader, message)
    const { agent: queue } = reader
    // Such a letter is on this node's disk if the group could not keep it, or if release 0.2.0 stored it.
    if (message.guarantee?.replicated && this.#replicated.topics.isMember) {
      const bytes = encodeReplay(message, this.context.clock.now())
      const { publisher } = this.#replicated.topics
      if (await publisher.replay(queue, authorOf(message.source).peer, message.routing!.topic!, bytes)) return
    }
    return this.#queue.replay(queue, message)
  }

  /** Sends all pending batches immediately. */
  flush(): void {
    this.context.publisher.flush()
  }

  /**
   * Sends pending batches, fails blocked publications with `ERR_STOPPED` and closes subscriptions. Does not wait for
   * peers.
   */
  async stop(): Promise<void> {
    const { publisher, view, acknowledgements, pressure, outbound, coalescer, rendezvous, stopped } = this.context
    if (stopped.aborted) return
    const error = new MeshError('ERR_STOPPED', 'Publish-subscribe has stopped.')
    publisher.stop(error)
    this.#drain.end()
    this.#ackTracker.stop()
    this.#isStopped = true
    this.context.peerClocks.stop()
    this.#stopped.abort(error)
    await this.#subscriptions.close()
    await rendezvous.stop()
    // The other ways keep handling acknowledgements while the log waits for the disk.
    for (const way of new Set([this.#queue, this.#replicated, this.#log, ...this.#ways])) await way.stop?.()
    view.stop()
    acknowledgements.stop()
    pressure.stop()
    outbound.stop()
    coalescer.stop()
  }
}
