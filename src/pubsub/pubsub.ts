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
import { GAP_TYPE } from './common/publishing.ts'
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
import { CursorWay } from './cursor/cursor-way.ts'
import { DirectWay } from './direct/direct-way.ts'
import { Drain } from './drain.ts'
import { createLocalWay } from './local/local-way.ts'
import { PublishAckTracker } from './publish-ack-tracker.ts'
import { encodeReplay } from './queue/queue-letters.ts'
import { QueueWay } from './queue/queue-way.ts'
import { ReaderWay } from './reader/reader-way.ts'
import { PubSubReceiver } from './receiver.ts'
import { positionsOf } from './replicated/client/positions.ts'
import type { TopicClient } from './replicated/client/topic-client.ts'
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
  readonly #cursors: CursorWay
  readonly #queue: QueueWay
  readonly #replicated: ReplicatedWay
  readonly #ackTracker: PublishAckTracker
  readonly #subscriptions: Subscriptions
  readonly #drain: Drain
  readonly #broadcast: BroadcastWay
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
      rendezvous: {
        hasPublished: (pattern) => cursors.log.topics.find(pattern).last > 0,
        channels: () => broadcast.channels,
        released: () => {
          context.publisher.pump()
          changed()
        },
        unserved: (...unserved) => this.#subscriptions.unserved(...unserved)
      }
    }))
    const changed = () => this.#ackTracker.changed()
    const cursorWay: CursorWay = (this.#cursors = new CursorWay({
      ...context,
      changed,
      localBacklogs: (backlogs) => reliable.backlogs(context.self, backlogs),
      deleteQueue: (...deletion) => queue.dispatcher.delete(...deletion)
    }))
    const { cursors } = cursorWay
    const reliable: ReaderWay = new ReaderWay(context, cursorWay)
    const direct = new DirectWay(context)
    const broadcast: BroadcastWay = (this.#broadcast = createBroadcastWay(context))
    const local = createLocalWay(context, broadcast.channels)
    const queue: QueueWay = (this.#queue = new QueueWay(context, cursorWay))
    const replicated = (this.#replicated = new ReplicatedWay(context, cursors, reliable, queue.dispatcher.queuesOf))
    const ways: readonly Way[] = [cursorWay, reliable, direct, broadcast, local, queue, replicated]
    // The log assigns the sequence number. Local delivery follows the senders with a causal stamp, because it runs
    // filters, which may publish.
    const stamping = [direct, broadcast.publisher, cursorWay.push]
    const senders: WaySender[] = [cursorWay.append, ...stamping, queue.dispatcher, cursorWay.local, local.sender]
    this.#ways = ways

    const { ordered } = replicated
    this.#subscriptions = new Subscriptions({
      ...context,
      ways: { local, reliable, queue, replicated },
      groups: replicated,
      hasRemoteMember: (name) => queue.dispatcher.hasRemoteMember(name),
      opened: changed
    })
    const parts = { ...context, replicated, ordered: ordered?.publisher }
    this.#ackTracker = new PublishAckTracker({ ...parts, cursors, queues: queue.dispatcher })
    this.#drain = new Drain({
      ...parts,
      ways,
      queue,
      subscriptions: this.#subscriptions,
      broadcastPublisher: broadcast.publisher
    })
    this.#listen()
  }

  /** Subscribes to membership, causal order and links. */
  #listen(): void {
    const { view, order, links, publisher, outbound, acknowledgements, local, reliableLocal } = this.context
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
        newIncarnation: (peer) => outbound.discard(peer)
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
      retained: (peer) => this.#cursors.retains(peer),
      unreceived: (peer) => this.#cursors.unreceived(peer),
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

  #linkWritable(): void {
    for (const way of this.#ways) way.linkWritable?.()
    this.context.publisher.pump()
  }

  /** Loads the stored state. Call it before publishing or subscribing. Rejects with `ERR_STORAGE`. */
  async open(memory: Memory): Promise<void> {
    for (const way of this.#ways) await way.open?.(memory)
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
      if (isLogged) this.#cursors.checkDurable()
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
    if (isLogged) await this.#cursors.synced()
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
    const { newest, first } = this.#cursors.cursors.log
    return { ...structuredClone(this.context.stats), retained: Math.max(0, newest - first + 1) }
  }

  /** Whether a subscription here is working on a message, or a queue group on a stored backlog of this node. */
  get busy(): boolean {
    return this.#drain.busy || this.#queue.dispatcher.isServing
  }

  /**
   * Begins a graceful stop: queue group members here take no more work from other nodes. May be called again.
   * Resolves when connected subscribers have received what this node published and its queue group members are idle.
   * It gives up on subscribers that make no progress for `limits.stall` ms, and on everything at `stop()`. Never
   * rejects. The `timeout` of the first call is how long the stop may take, in ms.
   */
  drained(timeout = 0): Promise<void> {
    this.#queue.dispatcher.beginStop(timeout)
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
    const client = (): TopicClient => {
      checkRunning()
      return this.#replicated.topics.client
    }
    return positionsOf(client, (deletion) => this.#cursors.deleteEverywhere(deletion))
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
    if (message.type === GAP_TYPE)
      throw new MeshError(
        'ERR_GAP',
        'This dead letter stands for missing publications, so it cannot be replayed. Discard it.'
      )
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
    this.#stopped.abort(error)
    this.context.peerClocks.stop()
    await this.#subscriptions.close()
    await rendezvous.stop()
    // The other ways keep handling acknowledgements while the log waits for the disk.
    for (const way of new Set([this.#queue, this.#replicated, this.#cursors, ...this.#ways])) await way.stop?.()
    view.stop()
    acknowledgements.stop()
    pressure.stop()
    outbound.stop()
    coalescer.stop()
  }
}
