/** Wires consensus groups to links, storage, authorization and agents. */

import type { LinkTable } from '../../runtime/links/table.ts'
import type { MembershipDriver } from '../../runtime/membership/types.ts'
import type { Agents } from '../agents/agents.ts'
import type { AgentRegistry } from '../agents/registry.ts'
import type { NodeAuthority } from '../authority/authority.ts'
import { callRefusal } from '../authority/group-calls.ts'
import { ConsensusGroups } from '../consensus/groups.ts'
import type { AgentChange, EventHub, NodeEvent } from '../events.ts'
import type { Persistence } from '../persistence.ts'
import { type Ground, maxFrameOf } from './ground.ts'

interface ConsensusParts {
  links: LinkTable
  membership: MembershipDriver
  registry: AgentRegistry
  persistence: Persistence
  events: EventHub<NodeEvent>
  authority: NodeAuthority
  agents(): Agents
}

export function createConsensus({ config, world, emit }: Ground, parts: ConsensusParts): ConsensusGroups {
  const { network, clock, dice } = world
  const { links, membership, registry, persistence, events, authority, agents } = parts
  return new ConsensusGroups({
    ...{ self: network.host.peer, clock, dice, links, membership, emit },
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
