/** Wires consensus groups to links, storage, authorization and agents. */

import type { AgentManager } from '../../agent/host/agent-manager.ts'
import type { AgentRegistry } from '../../agent/host/registry.ts'
import type { EventHub } from '../../base/event-hub.ts'
import { callRefusal } from '../../consensus/call-authorization.ts'
import { ConsensusGroups } from '../../consensus/groups.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/types.ts'
import type { AgentChange } from '../../routing/events.ts'
import type { Authorizer } from '../../security/authorization/authorizer.ts'
import type { NodeEvent } from '../events.ts'
import type { NodeStorage } from '../persistence.ts'
import { maxFrameOf, type NodeContext } from './node-context.ts'

interface ConsensusComponents {
  links: LinkTable
  membership: MembershipDriver
  registry: AgentRegistry
  persistence: NodeStorage
  events: EventHub<NodeEvent>
  authority: Authorizer
  agents(): AgentManager
}

export function createConsensus(
  { config, world, emit }: NodeContext,
  components: ConsensusComponents
): ConsensusGroups {
  const { network, clock, rng } = world
  const { links, membership, registry, persistence, events, authority, agents } = components
  return new ConsensusGroups({
    self: network.host.peer,
    clock,
    rng,
    links,
    membership,
    emit,
    maxFrame: maxFrameOf(config),
    admits: (peer, group) => authority.refusalOfHost('vote', peer, group) === undefined,
    refusal: (peer, group, call) => callRefusal(authority, peer, group, call),
    refusalOfOwn: (action, group) => authority.refusalOfOwn(action, group),
    store: () => persistence.store,
    marks: world.marks,
    mayHave: (agent, peer) => agents().mayHave(agent, peer),
    hasAgent: ({ name, instance }) => [...registry].some((one) => one.name === name && one.instance === instance),
    closings: ({ name, instance }, signal) =>
      events.read(signal, (event): event is NodeEvent & AgentChange => {
        if (event.kind !== 'agent-down' || event.peer !== network.host.peer) return false
        return event.name === name && event.instance === instance
      })
  })
}
