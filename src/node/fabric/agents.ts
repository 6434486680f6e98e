/** Wires the agent registry, agent keys and agent manager. */

import type { ReceiveContext } from '../../agent/context.ts'
import type { Handling } from '../../agent/handling.ts'
import { HandlerRecorder } from '../../agent/recorder.ts'
import type { SlotOffers } from '../../agent/slot-offers.ts'
import type { Counters } from '../../core/flow/counters.ts'
import type { Router } from '../../core/routing/router.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { Alarm } from '../../runtime/delivery/alarm.ts'
import type { Composer } from '../../runtime/delivery/composer.ts'
import type { Directory } from '../../runtime/directory/types.ts'
import { KeysDriver } from '../../runtime/keys/driver.ts'
import type { LinkTable } from '../../runtime/links/table.ts'
import type { MembershipDriver } from '../../runtime/membership/types.ts'
import type { PubSub } from '../../runtime/pubsub/types.ts'
import type { Sealing } from '../../runtime/sealed/sealing.ts'
import type { Store } from '../../runtime/storage/types.ts'
import type { Coalescer } from '../../runtime/telemetry/coalesce.ts'
import { Agents } from '../agents/agents.ts'
import { Mailboxes } from '../agents/mailboxes.ts'
import { agentNode } from '../agents/node.ts'
import { AgentRegistry } from '../agents/registry.ts'
import type { NodeAuthority } from '../authority/authority.ts'
import { Gate } from '../authority/gate.ts'
import type { Caller } from '../calls/caller.ts'
import type { ConsensusGroups } from '../consensus/groups.ts'
import type { Delivery } from '../delivery/delivery.ts'
import { type LossParts, lost } from '../delivery/losses.ts'
import type { SentLog } from '../explain/sent-log.ts'
import type { LoadShedder } from '../load-shedder.ts'
import type { Work } from '../observability/work.ts'
import type { Persistence } from '../persistence.ts'
import { ProtectionGate, protectBy, protectNobody } from '../protection.ts'
import { Publications } from '../publishing.ts'
import type { Atlas } from '../routing/atlas.ts'
import type { Forwarder } from '../routing/forwarder.ts'
import type { Resolver } from '../routing/resolver.ts'
import type { Readers } from '../sealed/readers.ts'
import type { Unsealing } from '../sealed/unsealing.ts'
import { recordedSends } from '../tracing/sends.ts'
import type { Ground } from './ground.ts'

interface RegistryParts extends LossParts {
  shedder: LoadShedder
  offers: SlotOffers
  authority: NodeAuthority
  policy: ProtectionPolicy
  keys: () => KeysDriver
}

/** Creates the registry of local agents with its protection and authorization checks. */
export function createRegistry({ config, world }: Ground, parts: RegistryParts): AgentRegistry {
  const { shedder, authority, policy, keys, offers, ...telling } = parts
  const { peer } = world.network.host
  const protection = new ProtectionGate({
    ...{ self: peer, policy, ...telling },
    keyOf: (agent) => keys().own(agent).certificate.id
  })
  const gate = new Gate(authority, world.clock)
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

interface KeysParts {
  links: LinkTable
  membership: MembershipDriver
  registry: AgentRegistry
  store: () => Store
  counters: Counters
  coalescer: Coalescer
  authority: NodeAuthority
}

/** Creates the service that manages the agents' signing and encryption keys. */
export function createKeys({ config, world, emit }: Ground, { registry, authority, ...parts }: KeysParts): KeysDriver {
  const { network, identity: host, clock, dice } = world
  return new KeysDriver({
    ...{ ...parts, host, clock, dice, emit, options: config.security },
    hosts: (agent) => registry.has(agent),
    isConnected: (peer) => network.host.isConnected(peer),
    mayRevoke: (issuer, peer) => authority.mayRevoke(issuer, peer),
    hangUp: (peer) => {
      authority.reconsider()
      void network.host.hangUp(peer).catch(() => {})
    }
  })
}

interface AgentsParts {
  membership: MembershipDriver
  directory: Directory
  registry: AgentRegistry
  atlas: Atlas
  composer: Composer
  alarm: Alarm<ReceiveContext>
  handling: Handling
  shedder: LoadShedder
  offers: SlotOffers
  resolver: Resolver
  router: Router
  delivery: Delivery
  caller: Caller
  pubsub: PubSub
  sealing: Sealing
  readers: Readers
  unsealing: Unsealing
  policy: ProtectionPolicy
  keys: KeysDriver
  counters: Counters
  coalescer: Coalescer
  forwarder: Forwarder
  persistence: Persistence
  consensus: ConsensusGroups
  authority: NodeAuthority
  sent: Pick<SentLog, 'transportTo'>
  work: Work
}

export function createAgents({ config: { limits }, world, emit }: Ground, parts: AgentsParts): Agents {
  const { membership, directory, registry, atlas, composer, alarm, handling, shedder } = parts
  const { resolver, router, delivery, caller, pubsub, counters, coalescer, forwarder, persistence, consensus } = parts
  const { authority, sealing, readers, unsealing, policy, keys, sent, work } = parts
  const { network, clock, dice, tracer } = world
  const { peer } = network.host
  const { groupFor } = consensus
  const node = agentNode({
    ...{ clock, resolver, delivery, caller, pubsub, publications: new Publications(composer, groupFor) },
    ...{ authority, identity: world.identity, self: peer, tracer },
    ...{ policy, sealer: sealing.sealer, unsealing, readers, keyOf: (agent) => keys.own(agent).certificate.id },
    requestTimeout: limits.requestTimeout
  })
  return new Agents({
    ...{ self: peer, clock, dice, limits, emit, groupFor, authority, work },
    coordinator: (group) => consensus.coordinator(group),
    ...{ protect: protectBy(policy), protectGuest: protectNobody(policy) },
    ...{ membership, directory, registry, router, atlas, composer, alarm, handling, shedder },
    offers: parts.offers,
    home: () => persistence.state,
    mailboxes: new Mailboxes({
      ...{ counters, coalescer, emit },
      spills: () => persistence.spills,
      forwarder: () => forwarder
    }),
    node: tracer === undefined ? node : recordedSends(node, tracer, sent.transportTo),
    recorder: tracer && ((agent) => new HandlerRecorder(tracer, agent))
  })
}
