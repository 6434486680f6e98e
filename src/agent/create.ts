/** Factories of the agent services. Delivery needs the registry, and the agent manager in turn needs delivery. */

import type { Limits } from '../base/limits.ts'
import { TimerQueue } from '../base/timer-queue.ts'
import type { Discovery } from '../contracts/discovery.ts'
import type { ContractEvent } from '../contracts/types.ts'
import type { DeliveryEvent } from '../delivery/events.ts'
import { lost } from '../delivery/sender/dead-letters/losses.ts'
import type { Directory } from '../directory/types.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { SharedPins } from '../membership/shared-pins.ts'
import type { ReceiptLog } from '../messaging/outgoing/receipt.ts'
import { PublicationFactory } from '../pubsub/common/publishing.ts'
import type { Router } from '../routing/core/router.ts'
import type { AgentChange } from '../routing/events.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import { InboundAuthorizer } from '../security/authorization/inbound-authorizer.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import type { SealingServices } from '../security/create.ts'
import type { KeysDriver } from '../security/keys/driver.ts'
import { noProtection, type ProtectionEvent, ProtectionGate, protectBy } from '../security/protection-gate.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { CycleMonitor } from './cycles/cycle-monitor.ts'
import type { AgentEvent } from './events.ts'
import { ActiveHandlers } from './handlers/active-handlers.ts'
import type { ReceiveContext } from './handlers/context.ts'
import { SlotOffers, type SlotOffersComponents } from './handlers/slot-offers.ts'
import { AgentManager, type AgentManagerComponents } from './host/agent-manager.ts'
import { type AgentNodeComponents, agentNode } from './host/agent-node.ts'
import { LoadShedder } from './host/load-shedder.ts'
import { LocalStateMonitor } from './host/local-state-monitor.ts'
import { AgentRegistry } from './host/registry.ts'
import type { StoredStates } from './state/stored-states.ts'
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
  components: Components & {
    keys: () => KeysDriver
    membership: MembershipDriver
    links: SlotOffersComponents['links']
  }
): RegistryServices {
  const { host, clock, counters, coalescer, emit, router, authority, policy, keys } = components
  const reporting = { counters, coalescer, emit }
  const shedder = new LoadShedder({ clock, failureTimeout: limits.failureTimeout, ...reporting })
  const offers = new SlotOffers({
    clock,
    links: components.links,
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
  const registry = new AgentRegistry({
    self: host.peer,
    limit: limits.agents,
    shedder,
    protection,
    gate,
    offers,
    history: handling.history,
    dropped: (inbound, error) => lost(reporting, inbound.target, inbound, error)
  })
  const timerQueue = new TimerQueue<ReceiveContext>(clock, (context) => context.late?.(), true)
  return { registry, protection, shedder, offers, handling, timerQueue }
}

/** What `createAgents` makes itself. */
type Derived = 'self' | 'limits' | 'catalog' | 'node' | 'localState' | 'protect' | 'protectProxy'
type DerivedForNode = 'self' | 'invalidPublication' | 'publications' | 'sealer' | 'keyOf'

type AgentsComponents = Components &
  SealingServices &
  Omit<AgentManagerComponents, Derived> &
  Omit<AgentNodeComponents, DerivedForNode> & {
    discovery: Discovery
    keys: KeysDriver
    sent: ReceiptLog
    states: StoredStates
    pins: SharedPins
    directory: Directory
  }

interface AgentServices {
  agents: AgentManager
  cycles: CycleMonitor
}

/** Creates the manager that registers agents and connects them to the messaging patterns, and its cycle monitor. */
export function createAgents({ limits }: { limits: Limits }, components: AgentsComponents): AgentServices {
  const { host, tracer, coalescer, emit, messageBuilder, consensus, sealing, policy, keys } = components
  const { caller, discovery, resolver, sent } = components
  const self = host.peer
  const node = agentNode({
    ...components,
    self,
    invalidPublication: (owner, pattern, { message }) =>
      coalescer.note(`invalid ${owner} ${pattern}`, 0, (count) =>
        emit({ kind: 'invalid-publication', owner, pattern, count, message })
      ),
    publications: new PublicationFactory(messageBuilder, consensus.groupFor),
    sealer: sealing.sealer,
    keyOf: (agent) => keys.own(agent).certificate.id
  })
  caller.fetchDurations = (member, source) => void discovery.fetchDurations(member, source)
  const instancesOf = (agent: string) => resolver.members(agent)
  const cycles = new CycleMonitor({ ...components, self, instancesOf, receipts: sent })
  const localState = new LocalStateMonitor({ ...components, self, absent: resolver.absent })
  const agents = new AgentManager({
    ...components,
    self,
    limits,
    localState,
    protect: protectBy(policy),
    protectProxy: noProtection(policy),
    catalog: discovery.catalog,
    node: cycles.sends.wrap(tracedSends(node, tracer, sent.transportTo))
  })
  return { agents, cycles }
}
