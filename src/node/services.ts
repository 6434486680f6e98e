import { createAgents, createRegistry } from '../agent/create.ts'
import type { CycleMonitor } from '../agent/cycles/cycle-monitor.ts'
import type { ActiveHandlers } from '../agent/handlers/active-handlers.ts'
import type { ReceiveContext } from '../agent/handlers/context.ts'
import type { AgentManager } from '../agent/host/agent-manager.ts'
import type { LoadShedder } from '../agent/host/load-shedder.ts'
import type { AgentRegistry } from '../agent/host/registry.ts'
import { StoredStates } from '../agent/state/stored-states.ts'
import { DecodeBudget } from '../base/decode-budget.ts'
import { EventHub } from '../base/event-hub.ts'
import type { Clock, Gatekeeper, Host } from '../base/ports.ts'
import type { TimerQueue } from '../base/timer-queue.ts'
import { createCausalOrder } from '../causality/create.ts'
import type { CausalDriver } from '../causality/driver.ts'
import { CONTROL_PLANE } from '../consensus/control-plane/names.ts'
import { createConsensus } from '../consensus/create.ts'
import type { ConsensusGroups } from '../consensus/groups.ts'
import type { Sequencer } from '../consensus/total-order/sequencer.ts'
import { Discovery } from '../contracts/discovery.ts'
import { createDatagrams } from '../datagram/create.ts'
import type { DatagramDriver } from '../datagram/driver.ts'
import { createReceiving, createSending } from '../delivery/create.ts'
import type { IdempotentReceiver } from '../delivery/receiver/idempotent-receiver.ts'
import type { Caller } from '../delivery/requests/caller.ts'
import type { DeliveryService } from '../delivery/sender/delivery-service.ts'
import type { PoolBacklogs } from '../delivery/sender/pools/pool-backlogs.ts'
import type { StalledItems } from '../delivery/sender/pools/stalled-items.ts'
import { whenNeeded } from '../directory/activation.ts'
import { createDirectory } from '../directory/directory.ts'
import type { Directory } from '../directory/types.ts'
import { RefusalReporter } from '../gateways/refusal-reporter.ts'
import { createGossip } from '../gossip/create.ts'
import type { GossipDriver } from '../gossip/gossip.ts'
import { ReplicatedJobs } from '../jobs/create.ts'
import { createLinks } from '../links/create.ts'
import type { LinkTable } from '../links/link-table.ts'
import { reportAbsences } from '../membership/absences.ts'
import { createMembership } from '../membership/create.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import { SharedPins } from '../membership/shared-pins.ts'
import { StoredCopies } from '../membership/stored-copies.ts'
import type { RequestResponse } from '../messaging/calls/request-response.ts'
import { createMessageBuilder } from '../messaging/create.ts'
import type { MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import type { SentLog } from '../messaging/outgoing/sent-log.ts'
import type { PointToPoint } from '../messaging/point-to-point/point-to-point.ts'
import { Monitoring } from '../monitoring/monitoring.ts'
import { reportTopics } from '../monitoring/report-topics.ts'
import { createOverlay } from '../overlay/create.ts'
import type { OverlayDriver } from '../overlay/overlay.ts'
import { createPipelines } from '../pipeline/create.ts'
import type { Pipelines } from '../pipeline/pipelines.ts'
import { createPublicationCheck, createPublishSubscribe } from '../pubsub/create.ts'
import type { PubSub } from '../pubsub/pubsub.ts'
import { RateLimitDriver } from '../rate-limits/rate-limit-driver.ts'
import type { AbsentHosts } from '../routing/absent-hosts.ts'
import type { Router } from '../routing/core/router.ts'
import { createRouting } from '../routing/create.ts'
import type { AgentChange } from '../routing/events.ts'
import type { ForeignTable } from '../routing/foreign-hosts.ts'
import { LoadReporter } from '../routing/load-reporter.ts'
import type { PlacedHosts } from '../routing/placed-hosts.ts'
import type { RouteSync } from '../routing/route-sync.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import { createKeys, createRoles, createSealing, createSecurity } from '../security/create.ts'
import type { Enrolment } from '../security/hosts/enrolment.ts'
import type { KeysDriver } from '../security/keys/driver.ts'
import type { Roles } from '../security/roles/roles.ts'
import type { SealingService } from '../security/sealed/sealing-service.ts'
import type { TopicReaders } from '../security/sealed/topic-readers.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import { createSelection } from '../selection/create.ts'
import type { PathMonitor } from '../selection/path-monitor.ts'
import type { Store } from '../storage/types.ts'
import { AgentMetrics } from '../telemetry/agent-metrics.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { Counters } from '../telemetry/core/counters.ts'
import { NodeTracer } from '../telemetry/node-tracer.ts'
import type { NodeConfig } from './config/config.ts'
import { EventLog } from './event-log.ts'
import type { NodeEvent, NodeEventBody } from './events.ts'
import { NodeStorage } from './persistence.ts'
import type { Platform } from './platform.ts'
import { reportEvent } from './reports/events.ts'
import { listJobs } from './reports/jobs.ts'
import { NodeReports } from './reports/node-reports.ts'

/** The composition root: calls the factory of each feature and connects the resulting services. */
export class Services {
  readonly name: string
  readonly host: Host
  readonly clock: Clock
  readonly events = new EventHub<NodeEvent>({ backlog: true })
  readonly log: EventLog
  readonly counters = new Counters()
  readonly authority: Authorizer
  readonly roles: Roles | undefined
  readonly enrolment: Enrolment | undefined
  readonly links: LinkTable
  readonly membership: MembershipDriver
  readonly overlay: OverlayDriver
  readonly directory: Directory
  readonly discovery: Discovery
  readonly router: Router
  readonly routeSync: RouteSync
  readonly placedHosts: PlacedHosts
  readonly absentHosts: AbsentHosts
  readonly foreign: ForeignTable
  readonly paths: PathMonitor
  readonly sent: SentLog
  readonly registry: AgentRegistry
  readonly messageBuilder: MessageBuilder
  readonly agents: AgentManager
  readonly cycles: CycleMonitor
  readonly pubsub: PubSub
  readonly copies: StoredCopies
  readonly states: StoredStates
  readonly gossip: GossipDriver
  readonly keys: KeysDriver
  readonly sealing: SealingService
  readonly unsealing: Unsealer
  readonly readers: TopicReaders
  readonly policy: ProtectionPolicy
  readonly order: CausalDriver
  readonly pipelines: Pipelines
  readonly jobs: ReplicatedJobs
  readonly rates: RateLimitDriver
  readonly consensus: ConsensusGroups
  readonly config: NodeConfig
  readonly platform: Platform
  readonly pointToPoint: PointToPoint
  readonly receiver: IdempotentReceiver
  readonly sequencer: Sequencer
  readonly requests: RequestResponse
  readonly datagrams: DatagramDriver | undefined
  readonly delivery: DeliveryService
  readonly caller: Caller
  readonly pools: PoolBacklogs
  readonly stalls: StalledItems
  readonly timerQueue: TimerQueue<ReceiveContext>
  readonly handling: ActiveHandlers
  readonly persistence: NodeStorage
  readonly coalescer: Coalescer
  readonly shedder: LoadShedder
  readonly load: LoadReporter | undefined
  readonly work: AgentMetrics
  /** Event counts by kind. */
  readonly eventCounts = new Map<string, number>()
  readonly refusals: RefusalReporter
  readonly decoding: DecodeBudget
  readonly tracer: NodeTracer
  readonly monitoring: Monitoring

  constructor(config: NodeConfig, platform: Platform) {
    const { network, clock, rng } = platform
    const { host } = network
    this.config = config
    this.platform = platform
    this.host = host
    this.clock = clock
    this.name = config.name ?? host.peer.slice(-8)
    this.log = new EventLog(platform.logging ?? config, this.name, clock)
    const { counters, events, emit } = this
    const persistence = (this.persistence = new NodeStorage(platform, config.limits.spillBytes, emit))
    this.coalescer = new Coalescer(clock)
    this.work = new AgentMetrics(clock, config.observability.listen !== undefined)
    this.tracer = new NodeTracer({ clock, rng, name: this.name, peer: host.peer, exporter: platform.tracer })

    this.decoding = new DecodeBudget(config.limits.decodedBytes)

    // Each tier extends the components of the one below, so using a service before it exists is a type error.
    const foundation = {
      host,
      clock,
      rng,
      counters,
      emit,
      coalescer: this.coalescer,
      decoding: this.decoding,
      work: this.work,
      tracer: this.tracer,
      identity: platform.identity,
      gate: network.gate,
      store: () => persistence.store,
      spills: () => persistence.spills,
      state: () => persistence.state
    }
    // References to services that are built later. No factory may call these during construction.
    const later = {
      keys: () => this.keys,
      unsealing: () => this.unsealing,
      storeId: () => this.store.id,
      onHeard: (peer: string) => this.membership.heard(peer),
      zoneOf: (peer: string) => (peer === host.peer ? config.zone : this.membership.member(peer)?.record.zone),
      hostsAgent: (agent: string) => this.registry.has(agent),
      localAgents: () => this.registry
    }

    const security = createSecurity(config, { ...foundation, ...later, rulesFile: platform.rules })
    this.authority = security.authority
    this.policy = security.policy
    const links = (this.links = createLinks(config, { ...foundation, ...security, ...later }))
    const membership = (this.membership = createMembership({ ...config, name: this.name }, { ...foundation, links }))
    reportAbsences(membership, links.reconnections)
    membership.onExcused = (peer, until) => links.reconnections.excuse(peer, until)
    this.overlay = createOverlay(config, { ...foundation, links, membership, broadcast: network.broadcast })
    // A node that has just joined may have no place in the overlay yet.
    const neighbours = (): string[] => (this.overlay.neighbours.length > 0 ? this.overlay.neighbours : host.connected())
    const directory = (this.directory = createDirectory({
      host,
      routing: network.routing,
      links,
      clock,
      membership,
      neighbours,
      reunite: (peer) => this.overlay.reunite(peer)
    }))
    whenNeeded(membership, (isNeeded) => (isNeeded ? directory.start() : directory.pause()))
    const pins = new SharedPins(membership)
    const networkTier = {
      ...foundation,
      ...security,
      links,
      membership,
      pins,
      directory,
      broadcast: this.overlay.broadcast
    }

    this.roles = createRoles(config, { ...networkTier, admission: network.admission, Roles: platform.roles })
    this.enrolment = platform.enrol?.({
      ...networkTier,
      name: this.name,
      roles: this.roles!,
      admission: network.admission!,
      groups: persistence.marks
    })

    const mayVote = (peer: string): boolean => security.authority.checkHost('vote', peer, CONTROL_PLANE) === undefined
    const routing = createRouting(config, { ...networkTier, claims: security.authority, mayVote })
    this.placedHosts = routing.placedHosts
    this.absentHosts = routing.absentHosts
    this.router = routing.router
    this.routeSync = routing.routeSync
    this.foreign = routing.foreign
    const { paths, distance } = createSelection(config, networkTier)
    this.paths = paths
    const local = createRegistry(config, { ...networkTier, ...routing, ...later })
    this.registry = local.registry
    this.shedder = local.shedder
    this.handling = local.handling
    this.timerQueue = local.timerQueue
    const keys = (this.keys = createKeys(config, { ...networkTier, ...later }))
    const messageBuilder = (this.messageBuilder = createMessageBuilder(config, { ...networkTier, distance }))
    const consensus = (this.consensus = createConsensus(config, {
      ...networkTier,
      ...local,
      placedHosts: routing.placedHosts,
      marks: persistence.marks,
      mayPublish: createPublicationCheck(config.limits, security.authority, network.host.peer),
      replicaOptions: platform.replicaOptions,
      mayHave: (agent, peer) => this.agents.mayHave(agent, peer),
      closings: ({ name, instance }, signal) =>
        events.read(signal, (event): event is NodeEvent & AgentChange => {
          if (event.kind !== 'agent-down' || event.peer !== host.peer) return false
          return event.name === name && event.instance === instance
        })
    }))
    const order = (this.order = createCausalOrder(config, networkTier))
    const routingTier = { ...networkTier, ...routing, ...local, paths, keys, messageBuilder, consensus, order }

    const receiving = createReceiving(config, routingTier)
    this.sequencer = receiving.sequencer
    this.receiver = receiving.receiver
    this.pointToPoint = receiving.pointToPoint
    this.requests = receiving.requests
    this.datagrams = createDatagrams(config, { ...routingTier, ...receiving, udp: platform.datagrams })
    const sending = createSending(config, {
      ...routingTier,
      ...receiving,
      datagrams: this.datagrams,
      feed: (pipeline, item) => this.pipelines.get(pipeline).send(item)
    })
    this.delivery = sending.delivery
    this.caller = sending.caller
    this.pools = sending.pools
    this.stalls = sending.stalls
    this.sent = sending.sent
    const deliveryTier = { ...routingTier, ...sending }

    this.pubsub = createPublishSubscribe(config, {
      ...deliveryTier,
      unsealing: later.unsealing,
      topicReplica: platform.topicReplica
    })
    const sealed = createSealing(config, routingTier)
    this.sealing = sealed.sealing
    this.unsealing = sealed.unsealing
    this.readers = sealed.readers
    const copies = (this.copies = new StoredCopies(membership, clock))
    this.states = new StoredStates({ ...networkTier, self: networkTier.host.peer, copies })
    this.gossip = createGossip(config, { ...networkTier, copies, neighbours })
    this.rates = new RateLimitDriver({ ...networkTier, copies })
    this.discovery = new Discovery(routingTier)
    this.monitoring = new Monitoring({
      ...deliveryTier,
      letters: sending.delivery.letters,
      replicatedJobs: () => this.jobs.api(),
      listJobs: (selection) => listJobs(this, selection),
      source: new NodeReports(this),
      observing: platform.observing
    })
    this.jobs = new ReplicatedJobs(config, {
      ...deliveryTier,
      zoneOf: later.zoneOf,
      jobReplica: platform.jobReplica,
      waits: () => this.cycles.sends
    })
    const hosting = createAgents(config, {
      ...deliveryTier,
      jobs: this.jobs,
      states: this.states,
      ...sealed,
      pubsub: this.pubsub,
      discovery: this.discovery,
      reports: reportTopics(this.monitoring, deliveryTier)
    })
    this.agents = hosting.agents
    this.cycles = hosting.cycles
    const { busy } = platform
    this.load = busy && new LoadReporter({ membership, clock, rng, busy, hasAgents: () => this.registry.size > 0 })
    this.pipelines = createPipelines(config, { ...deliveryTier, agents: this.agents })

    security.authority.onChange(routing.reviewRoutes)
    const refused = (protocol: string): void => {
      counters[protocol === 'connection' ? 'connectionsRefused' : 'streamsRefused']++
    }
    this.refusals = new RefusalReporter({ emit, refused, clock }, 'connection')
    this.#connect()
  }

  /** Installs the callbacks of the host, connection gate and tracer. */
  #connect(): void {
    const { host, gatekeeper, links, membership, keys, counters } = this
    const { tracer } = this.platform
    if (tracer !== undefined) {
      tracer.onDropped = (spans, message) => {
        counters.spansDropped += spans
        if (message !== undefined) this.emit({ kind: 'trace-export-failed', message })
      }
    }
    if (gatekeeper !== undefined) {
      gatekeeper.onRefused = (who, error, protocol) => this.refusals.note(who, error, protocol)
      // The vain dials of a removed host would use up the connection limits of the hosts that share its address.
      gatekeeper.isRevoked = (peer) => keys.isRevoked(peer) || this.enrolment?.removal.aborted === true
    }
    host.onConnect = (peer) => {
      links.reachable(peer)
      this.roles?.lists.connected(peer)
      if (keys.connected(peer)) membership.connected(peer)
    }
    host.onDisconnect = (peer) => {
      links.reconnections.disconnected(peer, !membership.partial)
      membership.disconnected(peer)
      this.overlay.disconnected(peer)
      keys.disconnected(peer)
    }
    membership.onOutranked = () => this.delivery.cloned()
    host.roundTrip = (peer) => membership.rtt(peer)
    host.distance = (peer) => membership.distance(peer, false)
    host.isMember = (peer) => membership.member(peer) !== undefined
    host.onDirect = (peer) => links.leaveRelay(peer)
    host.onReachability = (reachability) => this.emit({ kind: 'reachability', ...reachability })
  }

  get gatekeeper(): Gatekeeper | undefined {
    return this.platform.network.gate
  }

  get endpoints(): string[] {
    return (this.platform.gateways ?? []).flatMap(({ endpoint }) => endpoint ?? [])
  }

  get store(): Store {
    return this.persistence.store
  }

  readonly emit = (event: NodeEventBody): void => {
    // A removed host has reported why it no longer dials.
    if (event.kind === 'bootstrap-failed' && this.enrolment?.removal.aborted) return
    const stamped = { at: this.clock.now(), ...event }
    this.platform.log?.(stamped)
    this.log.write(stamped)
    this.events.emit(stamped)
    // Events can be emitted while the services are being built.
    if (this.monitoring !== undefined) reportEvent(stamped, this.host.peer, this.monitoring.reporter)
    this.eventCounts.set(event.kind, (this.eventCounts.get(event.kind) ?? 0) + 1)
    // A wrong clock is one cause of these refusals.
    if (event.kind === 'refused' && ('code' in event ? event.code === 'ERR_UNTRUSTED' : event.reason === 'stale')) {
      this.keys.checkClock(event.peer)
    }
    if (event.kind === 'agent-up') this.registry.rebalance(event.name)
  }
}
