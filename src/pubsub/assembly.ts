import { DestinationKind } from '../../protocols/causality/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { type BroadcastWay, createBroadcastWay } from './broadcast/broadcast-way.ts'
import type { Memory, PubSubComponents } from './common/types.ts'
import { createContext } from './context.ts'
import { DirectWay } from './direct/direct-way.ts'
import { Drain } from './drain.ts'
import { createLocalWay } from './local/local-way.ts'
import { LogWay } from './log/log-way.ts'
import { PublishAckTracker } from './publish-ack-tracker.ts'
import { QueueWay } from './queue/queue-way.ts'
import { PubSubReceiver } from './receiver.ts'
import { createReliableWay, type ReliableWay } from './reliable/reliable-way.ts'
import { ReplicatedWay } from './replicated/replicated-way.ts'
import { Subscriptions } from './subscriptions.ts'
import type { Way, WayContext, WaySender } from './way.ts'

/** Creates the ways and the components that loop over them, and stops them. */
export class PubSubAssembly {
  readonly context: WayContext
  readonly log: LogWay
  readonly queue: QueueWay
  readonly replicated: ReplicatedWay
  readonly ackTracker: PublishAckTracker
  readonly subscriptions: Subscriptions
  readonly drain: Drain
  readonly #broadcast: BroadcastWay
  readonly #reliable: ReliableWay
  /**
   * In dispatch order. The log assigns the sequence number that reliable streams transmit. Local delivery follows the
   * ways with a causal stamp, because it runs filters, which may publish.
   */
  readonly #ways: readonly Way[]
  readonly #stopped = new AbortController()

  constructor(components: PubSubComponents) {
    const context: WayContext = (this.context = createContext(components, {
      stopped: this.#stopped.signal,
      senders: () => senders,
      switched: (topic, before, after) => broadcast.publisher.fence(topic, before, after),
      linkWritable: () => this.#linkWritable(),
      rendezvous: {
        hasPublished: (pattern) => log.log.topics.mayMatch(pattern),
        channels: () => broadcast.channels,
        released: () => {
          context.publisher.pump()
          changed()
        },
        unserved: (...unserved) => this.subscriptions.unserved(...unserved)
      }
    }))
    const changed = () => this.ackTracker.changed()
    const log: LogWay = (this.log = new LogWay({
      ...context,
      streamed: (publisher, pattern, epoch) => reliable.receiver.replica(publisher, pattern, epoch),
      read: changed
    }))
    const broadcast: BroadcastWay = (this.#broadcast = createBroadcastWay(context, () => reliable.receiver.fallback))
    const reliable: ReliableWay = (this.#reliable = createReliableWay(context, log, broadcast.channels))
    const local = createLocalWay(context, broadcast.channels)
    const queue = (this.queue = new QueueWay(context, log.log))
    const replicated = (this.replicated = new ReplicatedWay(context, queue.dispatcher, log.client))
    const ways: readonly Way[] = [log, new DirectWay(context), broadcast, reliable, local, queue, replicated]
    const senders: WaySender[] = ways.flatMap((way) => way.senders ?? [])
    this.#ways = ways

    const { ordered } = replicated
    const parts = { ...context, logs: log, queues: queue.dispatcher, ordered: ordered?.publisher }
    this.ackTracker = new PublishAckTracker({ ...parts, replicated, logServer: log.server })
    this.drain = new Drain({
      ...parts,
      ways,
      replicated,
      broadcastPublisher: broadcast.publisher,
      queue
    })
    this.subscriptions = new Subscriptions({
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
        down: (peer) => {
          outbound.discard(peer)
          acknowledgements.gone(peer)
        },
        newIncarnation: (peer) => outbound.discard(peer),
        tooMany: (peer) => incidents.refused(peer, 'too-many-patterns')
      },
      ...this.#ways.flatMap((way) => way.peers ?? []),
      { changed: () => this.ackTracker.changed() }
    ])
    order?.attach({
      wants: (kind, topic) => (kind === DestinationKind.reliable ? reliableLocal : local).matching(topic).length > 0,
      retained: (peer) => this.#reliable.publisher.retains(peer),
      unreceived: (peer) => this.#reliable.publisher.unreceived(peer),
      resume: () => publisher.pump()
    })
    links.register(
      new PubSubReceiver({
        ...this.context,
        ways: this.#ways,
        prefetchKeys: (peer) => this.context.prefetchKeys?.(peer, this.subscriptions.unread(peer)),
        syncChannel: (...sync) => this.#broadcast.receiver.sync(...sync)
      })
    )
  }

  /** In reverse order, so that a log reader that is catching up does not take the credit from live streams. */
  #linkWritable(): void {
    for (const way of this.#ways.toReversed()) way.linkWritable?.()
    this.context.publisher.pump()
  }

  async open(memory: Memory): Promise<void> {
    for (const way of this.#ways.toReversed()) await way.open?.(memory)
  }

  async stop(): Promise<void> {
    const { publisher, view, acknowledgements, pressure, outbound, coalescer, rendezvous, stopped } = this.context
    if (stopped.aborted) return
    const error = new MeshError('ERR_STOPPED', 'Publish-subscribe has stopped.')
    publisher.stop(error)
    this.ackTracker.stop()
    this.#stopped.abort(error)
    await this.subscriptions.close()
    await rendezvous.stop()
    // The other ways keep handling acknowledgements while the log waits for the disk.
    for (const way of new Set([this.queue, this.replicated, this.log, ...this.#ways])) await way.stop?.()
    view.stop()
    acknowledgements.stop()
    pressure.stop()
    outbound.stop()
    coalescer.stop()
  }
}
