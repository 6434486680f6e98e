/** Wires the agent registry, agent keys and agent manager. */

import type { ActiveHandlers } from '../../agent/active-handlers.ts'
import type { ReceiveContext } from '../../agent/context.ts'
import { AgentManager } from '../../agent/host/agent-manager.ts'
import { agentNode } from '../../agent/host/agent-node.ts'
import type { LoadShedder } from '../../agent/host/load-shedder.ts'
import { Mailboxes } from '../../agent/host/mailboxes.ts'
import { AgentRegistry } from '../../agent/host/registry.ts'
import { HandlerRecorder } from '../../agent/recorder.ts'
import type { SlotOffers } from '../../agent/slot-offers.ts'
import { tracedSends } from '../../agent/tracing/traced-sends.ts'
import type { TimerQueue } from '../../base/timer-queue.ts'
import type { ConsensusGroups } from '../../consensus/groups.ts'
import type { Caller } from '../../delivery/requests/caller.ts'
import type { DeliveryService } from '../../delivery/sender/delivery-service.ts'
import type { Forwarder } from '../../delivery/sender/forwarder.ts'
import { type LossComponents, lost } from '../../delivery/sender/losses.ts'
import type { Directory } from '../../directory/types.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import type { MessageBuilder } from '../../messaging/message-builder.ts'
import type { SentLog } from '../../messaging/sent-log.ts'
import { PublicationFactory } from '../../pubsub/publishing.ts'
import type { PubSub } from '../../pubsub/types.ts'
import type { Router } from '../../routing/core/router.ts'
import type { Resolver } from '../../routing/resolver.ts'
import type { RouteSync } from '../../routing/route-sync.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import { InboundAuthorizer } from '../../security/authorization/inbound-authorizer.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import { KeysDriver } from '../../security/keys/driver.ts'
import { noProtection, ProtectionGate, protectBy } from '../../security/protection-gate.ts'
import type { SealingService } from '../../security/sealed/sealing-service.ts'
import type { TopicReaders } from '../../security/sealed/topic-readers.ts'
import type { Unsealer } from '../../security/sealed/unsealer.ts'
import type { Store } from '../../storage/types.ts'
import type { AgentMetrics } from '../../telemetry/agent-metrics.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import type { NodeStorage } from '../persistence.ts'
import type { NodeContext } from './node-context.ts'

interface RegistryComponents extends LossComponents {
  emit: NodeContext['emit']
  shedder: LoadShedder
  offers: SlotOffers
  authority: Authorizer
  policy: ProtectionPolicy
  keys: () => KeysDriver
}

/** Creates the registry of local agents with its protection and authorization checks. */
export function createRegistry({ config, world }: NodeContext, parts: RegistryComponents): AgentRegistry {
  const { shedder, authority, policy, keys, offers, ...telling } = parts
  const { peer } = world.network.host
  const protection = new ProtectionGate({
    self: peer,
    policy,
    ...telling,
    keyOf: (agent) => keys().own(agent).certificate.id
  })
  const gate = new InboundAuthorizer(authority, world.clock)
  return new AgentRegistry(
    peer,
    config.limits.agents,
    shedder,
    (inbound, error) => lost(telling, inbound.target, inbound, error),
    // Check protection first, so authorization knows which claims are verified.
    {
      refusal: (action, arriving) => protection.refusal(arriving) ?? gate.refusal(action, arriving),
      permits: (action, arriving, type) => gate.permits(action, arriving, type)
    },
    offers
  )
}

interface KeysComponents {
  links: LinkTable
  membership: MembershipDriver
  registry: AgentRegistry
  store: () => Store
  counters: Counters
  coalescer: Coalescer
  authority: Authorizer
}

/** Creates the service that manages the agents' signing and encryption keys. */
export function createKeys(
  { config, world, emit }: NodeContext,
  { registry, authority, ...parts }: KeysComponents
): KeysDriver {
  const { network, identity: host, clock, rng } = world
  return new KeysDriver({
    ...parts,
    host,
    clock,
    rng,
    emit,
    options: config.security,
    hosts: (agent) => registry.has(agent),
    isConnected: (peer) => network.host.isConnected(peer),
    mayRevoke: (issuer, peer) => authority.mayRevoke(issuer, peer),
    hangUp: (peer) => {
      authority.reconsider()
      void network.host.hangUp(peer).catch(() => {})
    }
  })
}

interface AgentsComponents {
  membership: MembershipDriver
  directory: Directory
  registry: AgentRegistry
  atlas: RouteSync
  messageBuilder: MessageBuilder
  alarm: TimerQueue<ReceiveContext>
  handling: ActiveHandlers
  shedder: LoadShedder
  offers: SlotOffers
  resolver: Resolver
  router: Router
  delivery: DeliveryService
  caller: Caller
  pubsub: PubSub
  sealing: SealingService
  readers: TopicReaders
  unsealing: Unsealer
  policy: ProtectionPolicy
  keys: KeysDriver
  counters: Counters
  coalescer: Coalescer
  forwarder: Forwarder
  persistence: NodeStorage
  consensus: ConsensusGroups
  authority: Authorizer
  sent: Pick<SentLog, 'transportTo'>
  work: AgentMetrics
}

export function createAgents({ config: { limits }, world, emit }: NodeContext, parts: AgentsComponents): AgentManager {
  const { membership, directory, registry, atlas, messageBuilder, alarm, handling, shedder } = parts
  const { resolver, router, delivery, caller, pubsub, counters, coalescer, forwarder, persistence, consensus } = parts
  const { authority, sealing, readers, unsealing, policy, keys, sent, work } = parts
  const { network, clock, rng, tracer } = world
  const { peer } = network.host
  const { groupFor } = consensus
  const node = agentNode({
    clock,
    resolver,
    delivery,
    caller,
    pubsub,
    publications: new PublicationFactory(messageBuilder, groupFor),
    authority,
    identity: world.identity,
    self: peer,
    tracer,
    policy,
    sealer: sealing.sealer,
    unsealing,
    readers,
    keyOf: (agent) => keys.own(agent).certificate.id,
    requestTimeout: limits.requestTimeout
  })
  return new AgentManager({
    self: peer,
    clock,
    rng,
    limits,
    emit,
    groupFor,
    authority,
    work,
    coordinator: (group) => consensus.coordinator(group),
    protect: protectBy(policy),
    protectGuest: noProtection(policy),
    membership,
    directory,
    registry,
    router,
    atlas,
    messageBuilder,
    alarm,
    handling,
    shedder,
    offers: parts.offers,
    home: () => persistence.state,
    mailboxes: new Mailboxes({
      counters,
      coalescer,
      emit,
      spills: () => persistence.spills,
      forwarder: () => forwarder
    }),
    node: tracer === undefined ? node : tracedSends(node, tracer, sent.transportTo),
    recorder: tracer && ((agent) => new HandlerRecorder(tracer, agent))
  })
}
