import type { MeshError } from '../../protocols/errors.ts'
import { ActiveHandlers } from '../agent/active-handlers.ts'
import type { ReceiveContext } from '../agent/context.ts'
import type { AgentManager } from '../agent/host/agent-manager.ts'
import { LoadShedder } from '../agent/host/load-shedder.ts'
import type { AgentRegistry } from '../agent/host/registry.ts'
import { SlotOffers } from '../agent/slot-offers.ts'
import { EventHub } from '../base/event-hub.ts'
import type { Clock, Gatekeeper, Host } from '../base/ports.ts'
import { TimerQueue } from '../base/timer-queue.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { ConsensusGroups } from '../consensus/groups.ts'
import { Sequencer } from '../consensus/total-order/sequencer.ts'
import type { DatagramDriver } from '../datagram/driver.ts'
import type { OptionalTransports } from '../datagram/types.ts'
import { IdempotentReceiver } from '../delivery/receiver/idempotent-receiver.ts'
import type { Caller } from '../delivery/requests/caller.ts'
import type { DeliveryService } from '../delivery/sender/delivery-service.ts'
import type { JobPools } from '../delivery/sender/job-pools.ts'
import { lossesOf, lost } from '../delivery/sender/losses.ts'
import { whenNeeded } from '../directory/activation.ts'
import { createDirectory } from '../directory/directory.ts'
import type { Directory } from '../directory/types.ts'
import { RefusalReporter } from '../gateways/refusal-reporter.ts'
import type { GossipDriver } from '../gossip/gossip.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/types.ts'
import type { MessageBuilder } from '../messaging/message-builder.ts'
import { PointToPoint } from '../messaging/point-to-point.ts'
import { RequestResponse } from '../messaging/request-response.ts'
import { SentLog } from '../messaging/sent-log.ts'
import type { OverlayDriver } from '../overlay/overlay.ts'
import { OverlayRelay } from '../overlay/overlay-relay.ts'
import type { Pipelines } from '../pipeline/pipelines.ts'
import type { PubSub } from '../pubsub/types.ts'
import { RateLimitDriver } from '../rate-limits/rate-limit-driver.ts'
import { Router } from '../routing/core/router.ts'
import { ForeignTable } from '../routing/foreign-hosts.ts'
import { LoadReporter } from '../routing/load-reporter.ts'
import { RouteSync } from '../routing/route-sync.ts'
import { Authorizer } from '../security/authorization/authorizer.ts'
import { ProtectionPolicy } from '../security/core/policy.ts'
import type { KeysDriver } from '../security/keys/driver.ts'
import type { SealingService } from '../security/sealed/sealing-service.ts'
import { TopicReaders } from '../security/sealed/topic-readers.ts'
import { Unsealer } from '../security/sealed/unsealer.ts'
import type { PathMonitor } from '../selection/path-monitor.ts'
import type { Store } from '../storage/types.ts'
import { AgentMetrics } from '../telemetry/agent-metrics.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { Counters } from '../telemetry/core/counters.ts'
import type { NodeConfig } from './config/config.ts'
import { EventLog } from './event-log.ts'
import type { NodeEvent, NodeEventBody } from './events.ts'
import { NodeStorage } from './persistence.ts'
import type { Platform } from './platform.ts'
import { createAgents, createKeys, createRegistry } from './wiring/agents.ts'
import { createConsensus } from './wiring/groups.ts'
import { createDatagrams, createDistances, createLinks, createPaths } from './wiring/links.ts'
import { createOverlay, createView } from './wiring/members.ts'
import { createMessageBuilder, createOrder, createResolver } from './wiring/messages.ts'
import { createPipelines } from './wiring/pipelines.ts'
import { createSending } from './wiring/sending.ts'
import { createGossip, createPublishSubscribe, createSealing } from './wiring/topics.ts'

/** The composition root: constructs all of a node's services and connects them to each other. */
export class Services {
  readonly name: string
  readonly host: Host
  readonly clock: Clock
  readonly events = new EventHub<NodeEvent>({ backlog: true })
  readonly log: EventLog
  readonly counters = new Counters()
  readonly authority: Authorizer
  readonly links: LinkTable
  readonly membership: MembershipDriver
  readonly overlay: OverlayDriver
  readonly directory: Directory
  readonly router: Router
  readonly atlas: RouteSync
  readonly foreign: ForeignTable
  readonly paths: PathMonitor
  readonly sent: SentLog
  readonly registry: AgentRegistry
  readonly messageBuilder: MessageBuilder
  readonly agents: AgentManager
  readonly pubsub: PubSub
  readonly gossip: GossipDriver
  readonly keys: KeysDriver
  readonly sealing: SealingService
  readonly unsealing: Unsealer
  readonly readers = new TopicReaders()
  readonly policy: ProtectionPolicy
  readonly order: CausalDriver
  readonly pipelines: Pipelines
  readonly rates: RateLimitDriver
  readonly consensus: ConsensusGroups
  readonly config: NodeConfig
  readonly world: Platform
  readonly pointToPoint: PointToPoint
  readonly receiver: IdempotentReceiver
  readonly sequencer: Sequencer
  readonly requests: RequestResponse
  readonly datagrams: DatagramDriver | undefined
  readonly delivery: DeliveryService
  readonly caller: Caller
  readonly pools: JobPools
  readonly alarm: TimerQueue<ReceiveContext>
  readonly handling = new ActiveHandlers()
  readonly persistence: NodeStorage
  readonly coalescer: Coalescer
  readonly shedder: LoadShedder
  readonly load: LoadReporter | undefined
  readonly work: AgentMetrics
  /** Event counts by kind. */
  readonly told = new Map<string, number>()
  readonly refusals: RefusalReporter

  constructor(config: NodeConfig, world: Platform) {
    const { network, clock, rng } = world
    const { host } = network
    this.config = config
    this.world = world
    this.host = host
    this.clock = clock
    this.name = config.name ?? host.peer.slice(-8)
    this.log = new EventLog(world.logging ?? config, this.name, clock)
    const { counters, events, emit, handling, readers } = this
    const ground = { config, world, emit }
    const random = (): number => rng.random()
    const persistence = (this.persistence = new NodeStorage(world, config.limits.spillBytes, emit))
    const store = (): Store => this.store
    const coalescer = (this.coalescer = new Coalescer(clock))
    const telling = { counters, coalescer, emit }
    const work = (this.work = new AgentMetrics(clock, config.observability.listen !== undefined))
    const authority = (this.authority = new Authorizer(config.authority, world.rules, {
      self: host.peer,
      clock,
      ...telling,
      isRevoked: (peer) => this.keys.isRevoked(peer),
      hasRevoked: () => this.keys.hasRevoked,
      zoneOf: (peer) => (peer === host.peer ? config.zone : this.membership.member(peer)?.record.zone)
    }))

    const links = (this.links = createLinks(ground, {
      counters,
      heard: (peer) => this.membership.heard(peer),
      keys: () => this.keys,
      hosts: (agent) => this.registry.has(agent)
    }))
    const membership = (this.membership = createView(ground, links, this.name))
    const overlay = (this.overlay = createOverlay(ground, links, membership))
    const { broadcast } = overlay
    new OverlayRelay({ host, clock, rng, relay: config.relay, neighbours: () => overlay.neighbours })
    const directory = (this.directory = createDirectory({
      host,
      routing: network.routing,
      clock,
      ownRecord: () => membership.signedRecord(host.peer)
    }))
    whenNeeded(membership, () => directory.start())
    const self = { peer: host.peer, region: config.region, zone: config.zone }
    const router = (this.router = new Router({ self, random, events: { push: emit }, defer: queueMicrotask }))
    const atlas = (this.atlas = new RouteSync(membership, router, clock, emit, authority))
    const foreign = (this.foreign = new ForeignTable(router, emit, authority))
    const distance = createDistances(ground, membership)
    const paths = (this.paths = createPaths(ground, links, distance))
    const resolver = createResolver(ground, {
      router,
      membership,
      directory,
      counters,
      foreign,
      claims: authority,
      unauthorizedHosts: (name) => atlas.unauthorizedHosts(name)
    })

    const shedder = (this.shedder = new LoadShedder({
      clock,
      failureTimeout: config.limits.failureTimeout,
      ...telling
    }))
    const policy = (this.policy = new ProtectionPolicy(config.security.policy))
    const offers = new SlotOffers({
      clock,
      instances: (agent) => {
        const group = router.group(agent)
        const local = group?.targets.get(host.peer)?.members.length ?? 0
        return { local, remote: (group?.size ?? 0) - local }
      }
    })
    const registry = (this.registry = createRegistry(ground, {
      offers,
      ...telling,
      shedder,
      authority,
      policy,
      keys: () => this.keys
    }))
    const keys = (this.keys = createKeys(ground, {
      links,
      membership,
      registry,
      store,
      counters,
      coalescer,
      authority
    }))
    const messageBuilder = (this.messageBuilder = createMessageBuilder(ground, links, distance))
    const alarm = (this.alarm = new TimerQueue(clock, (context) => context.late?.(), true))
    const consensus = (this.consensus = createConsensus(ground, {
      links,
      membership,
      registry,
      persistence,
      events,
      agents: () => this.agents,
      authority
    }))

    this.sequencer = new Sequencer({
      clock,
      gapTimeout: config.limits.totalGapTimeout,
      emit,
      deliver: registry.deliver
    })
    const receiver = (this.receiver = new IdempotentReceiver({
      store,
      clock,
      emit,
      turn: links.turn,
      deliver: this.sequencer.deliver,
      entropy: Buffer.from(rng.bytes(4)).readInt32LE()
    }))
    const order = (this.order = createOrder(ground, links, membership))
    const losses = lossesOf(counters, emit)
    const orphaned = (reason: MeshError): void => handling.orphaned(reason)
    const pointToPoint = (this.pointToPoint = new PointToPoint({
      clock,
      turn: links.turn,
      deliver: registry.deliver,
      order,
      orphaned,
      ...losses,
      cancelled: () => handling.abortCancelled(),
      recognise: (inbound) => receiver.receive(inbound)
    }))
    const requests = (this.requests = new RequestResponse(clock, random, messageBuilder, registry.serve))
    links.register(pointToPoint)
    links.register(requests)
    this.datagrams = createDatagrams(ground, {
      links,
      membership,
      order,
      messageBuilder,
      registry,
      counters,
      late: losses.late,
      orphaned
    })
    const sent = (this.sent = new SentLog((peer) =>
      peer === host.peer ? 'local' : (foreign.at(peer)?.transport ?? host.transportTo(peer) ?? 'tcp')
    ))
    const { forwarder, delivery, caller, pools } = createSending(ground, {
      links,
      roads: this.roads,
      router,
      resolver,
      messageBuilder,
      foreign,
      paths,
      pointToPoint,
      requests,
      order,
      registry,
      receiver,
      groups: consensus,
      policy,
      sent,
      store,
      asked: work.asked,
      lost: (inbound, error) => lost(telling, inbound.target, inbound, error),
      feed: (pipeline, item) => this.pipelines.get(pipeline).send(item)
    })
    this.delivery = delivery
    this.caller = caller
    this.pools = pools

    const pubsub = (this.pubsub = createPublishSubscribe(ground, {
      broadcast,
      links,
      membership,
      order,
      router,
      counters,
      authority,
      policy,
      sent,
      lineage: messageBuilder.lineage,
      atMostOnce: delivery,
      groups: consensus,
      spills: () => persistence.spills,
      unsealing: () => this.unsealing
    }))
    const sealing = (this.sealing = createSealing(ground, { links, membership, keys, readers, authority }))
    const unsealing = (this.unsealing = new Unsealer({
      clock,
      opener: sealing.opener,
      policy,
      refused: (peer, reason) =>
        coalescer.note(`refused ${reason} ${peer}`, 0, (count) => emit({ kind: 'refused', peer, reason, count }))
    }))
    this.gossip = createGossip(ground, { broadcast, links, membership, counters, store, authority })
    const first = config.bootstrap.length === 0 && config.bootstrapFile === undefined
    this.rates = new RateLimitDriver({ clock, links, membership, first })

    const agents = (this.agents = createAgents(ground, {
      offers,
      membership,
      directory,
      registry,
      atlas,
      messageBuilder,
      alarm,
      handling,
      shedder,
      resolver,
      router,
      delivery,
      caller,
      pubsub,
      sealing,
      unsealing,
      readers,
      keys,
      counters,
      coalescer,
      forwarder,
      persistence,
      consensus,
      policy,
      authority,
      sent,
      work
    }))
    this.load = world.busy && new LoadReporter(membership, clock, world.busy, random)
    this.pipelines = createPipelines(ground, { messageBuilder, router, agents, caller, delivery, policy, sent })
    authority.onChange(() => {
      atlas.review()
      foreign.review()
      resolver.review()
    })
    const refused = (protocol: string): void => {
      counters[protocol === 'connection' ? 'connectionsRefused' : 'streamsRefused']++
    }
    this.refusals = new RefusalReporter({ emit, refused, clock }, 'connection')
    this.#connect()
  }

  /** Installs the callbacks of the host, connection gate and tracer. */
  #connect(): void {
    const { host, keeper, links, membership, keys, counters } = this
    const { tracer } = this.world
    if (tracer !== undefined) {
      tracer.onDropped = (spans) => {
        counters.spansDropped += spans
      }
    }
    if (keeper !== undefined) {
      keeper.onRefused = (who, error, protocol) => this.refusals.note(who, error, protocol)
    }
    host.onConnect = (peer) => {
      links.reachable(peer)
      if (keys.connected(peer)) membership.connected(peer)
    }
    host.onDisconnect = (peer) => {
      membership.disconnected(peer)
      this.overlay.disconnected(peer)
      keys.disconnected(peer)
    }
    host.roundTrip = (peer) => membership.rtt(peer)
    host.isMember = (peer) => membership.member(peer) !== undefined
    host.onDirect = (peer) => links.moved(peer)
    host.onReachability = (reachability) => this.emit({ kind: 'reachability', ...reachability })
  }

  get keeper(): Gatekeeper | undefined {
    return this.world.network.gate
  }

  get roads(): OptionalTransports {
    return { datagram: this.datagrams }
  }

  get endpoints(): string[] {
    return (this.world.gateways ?? []).flatMap(({ endpoint }) => endpoint ?? [])
  }

  get store(): Store {
    return this.persistence.store
  }

  readonly emit = (event: NodeEventBody): void => {
    const told = { at: this.clock.now(), ...event }
    this.world.log?.(told)
    this.log.write(told)
    this.events.emit(told)
    this.told.set(event.kind, (this.told.get(event.kind) ?? 0) + 1)
    if (event.kind === 'agent-up' || event.kind === 'agent-down') this.pools.changed(event.name, event.peer)
    if (event.kind === 'agent-up') {
      this.delivery.wake(event.name)
      this.registry.rebalance(event.name)
    }
    if (event.kind === 'duplicate-identity') this.delivery.cloned()
  }
}
