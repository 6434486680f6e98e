/** Factories of the agent services. Delivery needs the registry, and the agent manager in turn needs delivery. */

import type { Limits } from '../base/limits.ts'
import { TimerQueue } from '../base/timer-queue.ts'
import type { ConsensusGroups } from '../consensus/groups.ts'
import type { Discovery } from '../contracts/discovery.ts'
import type { ContractEvent } from '../contracts/types.ts'
import type { DeliveryEvent } from '../delivery/events.ts'
import type { Caller } from '../delivery/requests/caller.ts'
import type { DeliveryService } from '../delivery/sender/delivery-service.ts'
import type { Forwarder } from '../delivery/sender/forwarder.ts'
import { lost } from '../delivery/sender/losses.ts'
import type { Directory } from '../directory/types.ts'
import type { MembershipDriver } from '../membership/types.ts'
import type { MessageBuilder } from '../messaging/message-builder.ts'
import type { ReceiptLog } from '../messaging/receipt.ts'
import { PublicationFactory } from '../pubsub/common/publishing.ts'
import type { PubSub } from '../pubsub/common/types.ts'
import type { Router } from '../routing/core/router.ts'
import type { AgentChange } from '../routing/events.ts'
import type { Resolver } from '../routing/resolver.ts'
import type { RouteSync } from '../routing/route-sync.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import { InboundAuthorizer } from '../security/authorization/inbound-authorizer.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import type { SealingServices } from '../security/create.ts'
import type { KeysDriver } from '../security/keys/driver.ts'
import type { HostKey } from '../security/keys/host-key.ts'
import { noProtection, type ProtectionEvent, ProtectionGate, protectBy } from '../security/protection-gate.ts'
import type { SpillFolders } from '../storage/spill-folders.ts'
import type { Store } from '../storage/types.ts'
import type { AgentMetrics } from '../telemetry/agent-metrics.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { ActiveHandlers } from './active-handlers.ts'
import type { JobSubmissions } from './agent-port.ts'
import type { ReceiveContext } from './context.ts'
import { CycleMonitor } from './cycles/cycle-monitor.ts'
import type { AgentEvent } from './events.ts'
import { AgentManager } from './host/agent-manager.ts'
import { agentNode, type ReportTopics } from './host/agent-node.ts'
import { LoadShedder } from './host/load-shedder.ts'
import { LocalStateMonitor } from './host/local-state-monitor.ts'
import { Mailboxes } from './host/mailboxes.ts'
import { AgentRegistry } from './host/registry.ts'
import { HandlerRecorder } from './recorder.ts'
import { SlotOffers } from './slot-offers.ts'
import type { LocalStateBackend } from './state-backend.ts'
import { tracedSends } from './tracing/traced-sends.ts'

interface Components
  extends FeatureContext<AgentChange | AgentEvent | ContractEvent | DeliveryEvent | ProtectionEvent> {
  router: Router
  authority: Authorizer
  policy: ProtectionPolicy
}

interface RegistryServices {
  registry: AgentRegistry
  protection: ProtectionGate
  shedder: LoadShedder
  offers: SlotOffers
  handling: ActiveHandlers
  timerQueue: TimerQueue<ReceiveContext>
}

/** Creates the registry of local agents, with its admission checks and the state that all handlers share. */
export function createRegistry(
  { limits }: { limits: Limits },
  components: Components & { keys: () => KeysDriver; membership: MembershipDriver }
): RegistryServices {
  const { host, clock, counters, coalescer, emit, router, authority, policy, keys } = components
  const reporting = { counters, coalescer, emit }
  const shedder = new LoadShedder({ clock, failureTimeout: limits.failureTimeout, ...reporting })
  const offers = new SlotOffers({
    clock,
    crowded: () => components.membership.crowded,
    instances: (agent) => {
      const group = router.group(agent)
      const local = group?.targets.get(host.peer)?.members.length ?? 0
      return { local, remote: (group?.size ?? 0) - local }
    }
  })
  const keyOf = (agent: string) => keys().own(agent).certificate.id
  const protection = new ProtectionGate({
    self: host.peer,
    policy,
    keyOf,
    isRevoked: (peer, key) => keys().isRevoked(peer, key),
    hasRevoked: () => keys().hasRevoked,
    ...reporting
  })
  const gate = new InboundAuthorizer(authority, clock)
  const handling = new ActiveHandlers(clock, limits.deliveryTimeout)
  handling.history.lapseSince = (since, timeout) => shedder.lapseSince(since, timeout)
  const registry = new AgentRegistry(
    host.peer,
    limits.agents,
    shedder,
    (inbound, error) => lost(reporting, inbound.target, inbound, error),
    // Check protection first, so authorization knows which claims are verified.
    {
      refusal: (action, message) => protection.refusal(message) ?? gate.refusal(action, message),
      defers: (action, message, resume) => gate.defers(action, message, resume),
      leaderRefusal: (peer) => gate.leaderRefusal(peer),
      permits: (action, message, type) => gate.permits(action, message, type)
    },
    offers,
    handling.history
  )
  const timerQueue = new TimerQueue<ReceiveContext>(clock, (context) => context.late?.(), true)
  return { registry, protection, shedder, offers, handling, timerQueue }
}

interface AgentsComponents extends Components, RegistryServices, SealingServices {
  identity: HostKey
  membership: MembershipDriver
  directory: Directory
  discovery: Discovery
  routeSync: RouteSync
  resolver: Resolver
  messageBuilder: MessageBuilder
  delivery: DeliveryService
  jobs: JobSubmissions
  caller: Caller
  forwarder: Forwarder
  pubsub: PubSub
  keys: KeysDriver
  consensus: ConsensusGroups
  sent: ReceiptLog
  work: AgentMetrics
  reports: ReportTopics
  state: () => LocalStateBackend
  store: () => Store
  spills: () => SpillFolders | undefined
}

interface AgentServices {
  agents: AgentManager
  cycles: CycleMonitor
  localState: LocalStateMonitor
}

/** Creates the manager that registers agents and connects them to the messaging patterns, and its monitors. */
export function createAgents({ limits }: { limits: Limits }, components: AgentsComponents): AgentServices {
  const { host, identity, clock, rng, tracer, counters, coalescer, emit, work, state, spills } = components
  const { membership, directory, registry, routeSync, messageBuilder, timerQueue, handling, shedder, offers } =
    components
  const { resolver, router, delivery, caller, pubsub, forwarder, consensus, sent } = components
  const { authority, sealing, readers, unsealing, policy, keys } = components
  const { peer } = host
  const { groupFor } = consensus
  const node = agentNode({
    discovery: components.discovery,
    reports: components.reports,
    emit,
    invalidPublication: (owner, pattern, { message }) =>
      coalescer.note(`invalid ${owner} ${pattern}`, 0, (count) =>
        emit({ kind: 'invalid-publication', owner, pattern, count, message })
      ),
    clock,
    resolver,
    delivery,
    jobs: components.jobs,
    caller,
    pubsub,
    publications: new PublicationFactory(messageBuilder, groupFor),
    authority,
    identity,
    self: peer,
    tracer,
    policy,
    sealer: sealing.sealer,
    unsealing,
    readers,
    keyOf: (agent) => keys.own(agent).certificate.id
  })
  caller.fetchDurations = (member, source) => void components.discovery.fetchDurations(member, source)
  const monitoring = { self: peer, instancesOf: node.members, emit }
  const cycles = new CycleMonitor({ ...monitoring, clock, membership, handling, registry, receipts: sent })
  const localState = new LocalStateMonitor(monitoring)
  const agents = new AgentManager({
    self: peer,
    clock,
    rng,
    limits,
    emit,
    groupFor,
    authority,
    work,
    coordinator: (group) => consensus.coordinator(group),
    withGroup: (group, wait, call) => consensus.withGroup(group, wait, call),
    protect: protectBy(policy),
    protectProxy: noProtection(policy),
    protection: components.protection,
    membership,
    directory,
    catalog: components.discovery.catalog,
    registry,
    router,
    routeSync,
    messageBuilder,
    timerQueue,
    handling,
    shedder,
    offers,
    stateBackend: state,
    localState,
    ephemeral: () => !components.store().durable,
    mailboxes: new Mailboxes({
      counters,
      coalescer,
      emit,
      spills,
      forwarder: () => forwarder
    }),
    node: cycles.sends.wrap(tracedSends(node, tracer, sent.transportTo)),
    recorder: (agent) => new HandlerRecorder(tracer, agent, clock)
  })
  return { agents, cycles, localState }
}
