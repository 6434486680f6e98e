import { DestinationKind } from '../../protocols/causality/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import { encodeAssignment } from '../../protocols/publish-subscribe/queue-codec.ts'
import type { CausalDriver } from '../causality/driver.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { BroadcastChannels } from './broadcast/broadcast-channels.ts'
import { BroadcastPublisher } from './broadcast/broadcast-publisher.ts'
import { BroadcastWindow } from './broadcast/broadcast-window.ts'
import { ReplayGuard } from './broadcast/replay-guard.ts'
import { Acknowledgements } from './common/acknowledgements.ts'
import { IncidentReporter } from './common/incident-reporter.ts'
import { DEFAULT_LIMITS } from './common/limits.ts'
import { PublisherLinks } from './common/publisher-links.ts'
import { emptyStats, type PubSubStats } from './common/stats.ts'
import { ALLOW_ALL } from './common/topic-authorizer.ts'
import type { PubSubComponents } from './common/types.ts'
import type { AnnouncedVacancy } from './core/queue-vacancies.ts'
import { Drain } from './drain.ts'
import { InterestAnnouncer } from './interest/interest-announcer.ts'
import { InterestView, VACANCIES_KEY } from './interest/interest-view.ts'
import { TopicRoutes } from './interest/topic-routes.ts'
import { LogManager } from './log/log-manager.ts'
import { PublishAckTracker } from './publish-ack-tracker.ts'
import { Publisher } from './publisher.ts'
import { QueueDispatcher } from './queue/queue-dispatcher.ts'
import { QueueLetters } from './queue/queue-letters.ts'
import { QueueMembers } from './queue/queue-members.ts'
import { PubSubReceiver } from './receiver.ts'
import { ReliablePublisher } from './reliable/reliable-publisher.ts'
import { ReliableReceiver } from './reliable/reliable-receiver.ts'
import { OrderedPublications } from './replicated/ordered-publications.ts'
import { Backpressure } from './subscription/backpressure.ts'
import { LocalSubscriptions } from './subscription/local-subscriptions.ts'
import { PublicationDispatcher } from './subscription/publication-dispatcher.ts'
import type { ReliableSubscription } from './subscription/reliable-subscription.ts'
import type { LocalSubscription } from './subscription/subscription.ts'
import { Subscriptions } from './subscriptions.ts'

/** Creates, connects and stops the components of publish-subscribe. */
export class PubSubAssembly {
  readonly stats: PubSubStats = emptyStats()
  readonly publisher: Publisher
  readonly ackTracker: PublishAckTracker
  readonly ordered: OrderedPublications | undefined
  readonly subscriptions: Subscriptions
  readonly logs: LogManager
  readonly drain: Drain
  readonly queues: QueueDispatcher
  readonly queueMembers: QueueMembers
  readonly queueLetters: QueueLetters
  readonly freshness: ReplayGuard
  readonly #components: PubSubComponents
  readonly #stopped = new AbortController()
  readonly #coalescer: Coalescer
  readonly #incidents: IncidentReporter
  readonly #pressure: Backpressure
  /**
   * Backpressure from at-least-once subscriptions. It affects only their streams and lasts while they make progress.
   */
  readonly #reliablePressure: Backpressure
  readonly #view: InterestView
  readonly #local: LocalSubscriptions<LocalSubscription>
  readonly #reliableLocal: LocalSubscriptions<ReliableSubscription>
  readonly #channels: BroadcastChannels
  readonly #acknowledgements: Acknowledgements
  readonly #outbound: PublisherLinks
  readonly #broadcastPublisher: BroadcastPublisher
  readonly #reliablePublisher: ReliablePublisher
  readonly #reliableReceiver: ReliableReceiver
  readonly #receiver: PubSubReceiver
  #announcesVacancies = false

  constructor(components: PubSubComponents) {
    const { membership, links, broadcast, host, clock, rng, codec, order, admission = ALLOW_ALL } = components
    const { ordering, emit } = components
    const { stats } = this
    this.#components = components
    const limits = { ...DEFAULT_LIMITS, ...components.limits }
    const coalescer = (this.#coalescer = new Coalescer(clock))
    const incidents = (this.#incidents = new IncidentReporter(components, stats, coalescer))
    const pressure = (this.#pressure = new Backpressure(clock, limits.stall, emit))
    const reliablePressure = (this.#reliablePressure = new Backpressure(clock, limits.retention, emit))
    const self = host.peer
    const dropped = incidents.queueDropped.bind(incidents)
    const letters = (this.queueLetters = new QueueLetters({
      ...components,
      dispatcher: () => this.queues,
      members: () => this.queueMembers
    }))
    const queues = (this.queues = new QueueDispatcher({
      self,
      clock,
      rng,
      limits,
      dropped,
      gaveUp: (queue, job, code) => letters.add(queue, job, job.charges!, code),
      stalled: (queue, reason, messages) => incidents.queueStalled(queue, reason, messages),
      ejected: (queue, peer, duration) => emit({ kind: 'queue-member-ejected', queue, peer, duration }),
      writable: (peer) => peer === self || this.#outbound.ready([peer]),
      isolated: () => !Iterator.from(membership.members()).some(({ state }) => state === 'alive'),
      announce: (vacancies) => this.#announceVacancies(vacancies),
      send: (peer, assignment) => {
        if (peer === self) this.queueMembers.assigned(self, assignment)
        else this.#outbound.send([peer], FRAME.assign, encodeAssignment(assignment))
      },
      relieved: () => this.publisher.pump()
    }))
    const queueMembers = (this.queueMembers = new QueueMembers({
      ...components,
      self,
      admission,
      coalescer,
      limits,
      dropped,
      gaveUp: (queue, task, charges) => letters.add(queue, task, charges, 'ERR_MAX_RETRIES'),
      dispatcher: queues,
      stopped: this.#stopped.signal
    }))
    const view = (this.#view = new InterestView(membership, limits.patternsPerPeer, admission, queues))
    const local = (this.#local = new LocalSubscriptions<LocalSubscription>(limits.topics))
    const reliableLocal = (this.#reliableLocal = new LocalSubscriptions<ReliableSubscription>(limits.topics))
    const channels = (this.#channels = new BroadcastChannels(membership, broadcast, clock, limits, view))
    const acknowledgements = (this.#acknowledgements = new Acknowledgements(clock))
    const outbound = (this.#outbound = new PublisherLinks(links, clock, limits.stall))
    const window = new BroadcastWindow(limits.windowBytes, limits.acknowledgement, acknowledgements, rng)
    const routes = new TopicRoutes(view, clock, limits)
    const epoch = membership.self.incarnation
    const broadcastPublisher = (this.#broadcastPublisher = new BroadcastPublisher({
      host,
      broadcast,
      clock,
      outbound,
      window,
      limits,
      stats,
      epoch,
      failed: (error) => incidents.undelivered('', (error as { code?: string }).code ?? 'broadcast')
    }))
    const announcer = new InterestAnnouncer(membership, clock, this.#stopped.signal)
    const reliablePublisher = (this.#reliablePublisher = new ReliablePublisher({
      clock,
      view,
      outbound,
      limits,
      stats,
      epoch,
      log: () => this.logs.log
    }))
    const lost = (publisher: string, channel: number | undefined, packets: number | undefined) =>
      emit({ kind: 'lost', publisher, channel, packets })
    const arrivals = new PublicationDispatcher(order, stats, admission)
    const reliable = (this.#reliableReceiver = new ReliableReceiver({
      arrivals,
      clock,
      view,
      local: reliableLocal,
      pressure: reliablePressure,
      stats,
      publishers: limits.publishers,
      lost: (publisher, batches) => lost(publisher, undefined, batches),
      repair: (subscription, gap) => this.logs.repair(subscription, gap),
      replica: limits.log.replica
    }))
    const logs = (this.logs = new LogManager({
      rng,
      clock,
      membership,
      outbound,
      admission,
      limits: limits.log,
      coalescer,
      emit,
      report: components.report ?? (() => {}),
      streamed: (publisher, pattern, epoch) => reliable.replica(publisher, pattern, epoch),
      open: () => this.publisher.pump(),
      read: () => this.ackTracker.changed()
    }))
    const shared = { self, queues, clock, view, local, reliableLocal, acknowledgements, outbound, limits, stats }
    const publisher = (this.publisher = new Publisher({
      ...shared,
      codec,
      order,
      routes,
      window,
      broadcastPublisher,
      reliable: reliablePublisher,
      logs
    }))
    this.ordered = ordering && new OrderedPublications({ ...shared, ordering, publisher, coalescer, emit, membership })
    this.ackTracker = new PublishAckTracker({
      ...shared,
      publisher,
      ordered: this.ordered?.publisher,
      logs,
      grace: limits.grace
    })
    this.freshness = new ReplayGuard(clock, limits.recency)
    this.#receiver = new PubSubReceiver({
      prefetchKeys: (peer) => components.prefetchKeys?.(peer, this.subscriptions.unread(peer)),
      queueMembers,
      ...shared,
      host,
      order,
      arrivals,
      admission,
      channels,
      pressure,
      broadcastPublisher,
      reliable,
      reliablePublisher,
      logs,
      freshness: this.freshness,
      incidents,
      lost
    })
    this.subscriptions = new Subscriptions({
      queueMembers,
      components,
      limits,
      admission,
      local,
      reliableLocal,
      channels,
      pressure,
      reliablePressure,
      reliable,
      logs,
      coalescer,
      announcer,
      ackTracker: this.ackTracker,
      ordered: this.ordered,
      stopped: this.#stopped.signal
    })
    this.drain = new Drain({
      ...shared,
      publisher,
      ordered: this.ordered?.publisher,
      broadcastPublisher,
      reliablePublisher,
      logs,
      queueMembers,
      stopped: this.#stopped.signal
    })
    this.#connect()
  }

  #connect(): void {
    const { links, broadcast, order } = this.#components
    if (order !== undefined) this.#connectOrder(order)
    this.#outbound.onDropped = (peer, reason) => this.#incidents.undelivered(peer, reason)
    this.#pressure.onReleased = () => this.publisher.pump()
    this.#reliablePressure.onReleased = () => {
      this.#reliableReceiver.relieved()
      this.publisher.pump()
    }
    this.#view.onTooMany = (peer) => this.#incidents.refused(peer, 'too-many-patterns')
    this.#view.onChange = () => {
      this.#channels.review()
      this.ackTracker.changed()
    }
    this.#view.onDown = (peer, mayReturn) => {
      this.#outbound.discard(peer)
      this.#acknowledgements.gone(peer)
      this.queueMembers.down(peer, mayReturn)
      this.#reliableReceiver.repair.down(peer)
    }
    this.#view.onNewIncarnation = (peer) => {
      this.#outbound.discard(peer)
      this.#broadcastPublisher.newIncarnation(peer)
    }
    this.#view.onUp = (peer, began) => this.#reliableReceiver.repair.up(peer, began)
    this.#view.onAway = (peer) => this.#reliablePublisher.away(peer)
    this.#view.onBack = (peer) => this.#reliablePublisher.back(peer)
    this.#view.onWanted = (peer, number, first) => this.#reliablePublisher.wanted(peer, number, first)
    this.#view.onUnwanted = (peer) => this.#reliablePublisher.forget(peer)
    links.register(this.#receiver)
    broadcast.onMessage = (name, bytes) => this.#receiver.broadcast(name, bytes)
  }

  #announceVacancies(vacancies: AnnouncedVacancy[]): void {
    const { membership } = this.#components
    try {
      if (vacancies.length > 0) membership.set(VACANCIES_KEY, vacancies)
      else if (this.#announcesVacancies) membership.delete(VACANCIES_KEY)
      this.#announcesVacancies = vacancies.length > 0
    } catch (error) {
      // This node's entries are at their limit. It still collects, and the other nodes announce the same vacancies.
      if (!(error instanceof MeshError)) throw error
    }
  }

  #connectOrder(order: CausalDriver): void {
    order.wants = (kind, topic) =>
      (kind === DestinationKind.reliable ? this.#reliableLocal : this.#local).matching(topic).length > 0
    order.retained = (peer) => this.#reliablePublisher.retains(peer)
    order.unreceived = (peer) => this.#reliablePublisher.unreceived(peer)
    order.onCapacity = () => this.publisher.pump()
  }

  get stopped(): boolean {
    return this.#stopped.signal.aborted
  }

  async stop(): Promise<void> {
    if (this.stopped) return
    const error = new MeshError('ERR_STOPPED', 'Publish-subscribe has stopped.')
    this.publisher.stop(error)
    this.ackTracker.stop()
    this.#stopped.abort(error)
    await this.subscriptions.close()
    this.queues.stop()
    this.ordered?.stop()
    await this.logs.stop()
    this.#view.stop()
    this.#channels.stop()
    this.#receiver.stop()
    this.#broadcastPublisher.stop()
    this.#acknowledgements.stop()
    this.#pressure.stop()
    this.#reliablePressure.stop()
    this.#reliablePublisher.stop()
    this.#reliableReceiver.repair.stop()
    this.#outbound.stop()
    this.#coalescer.stop()
  }
}
