/** The errors for an agent name that cannot be routed. */

import { MeshError } from '../../protocols/errors.ts'

/** `unauthorizedHosts` counts the nodes that announce the agent but are not authorized to host it. */
export function noAgentError(name: string, unauthorizedHosts = 0): MeshError {
  const unknown = `no agent named ${name} is known`
  const unbound = `${unauthorizedHosts} node(s) announce it, but no host rule binds the name to them.`
  const message = unauthorizedHosts === 0 ? unknown : `${unknown}. ${unbound}`
  return new MeshError('ERR_NO_RESPONDERS', message, { details: { agent: name } })
}

/** `details.placed` tells this error from that of an unknown name. */
export function noHostError(name: string): MeshError {
  const advice = 'Retry later. If this lasts, check that a standby runs and that the voters have a leader.'
  return new MeshError('ERR_NO_RESPONDERS', `The placed agent "${name}" has no reachable host. ${advice}`, {
    details: { agent: name, placed: true }
  })
}

export function reconnectingError(name: string): MeshError {
  const advice = 'Retry later, or pass a larger "timeout".'
  return new MeshError('ERR_NO_RESPONDERS', `The host of agent "${name}" is reconnecting. ${advice}`, {
    details: { agent: name }
  })
}

export function unlistedHostsError(name: string, peers: string[], hosts: string): MeshError {
  const message =
    `Cannot list the instances of agent "${name}". This node joined while ${hosts} was reconnecting, ` +
    'which has too many agents for the other nodes to report. Retry later, or pass a larger "timeout".'
  return new MeshError('ERR_NO_RESPONDERS', message, { details: { agent: name, peers } })
}

export function circuitOpenError(name: string): MeshError {
  return new MeshError(
    'ERR_CIRCUIT_OPEN',
    `The circuit breaker is open for every matching instance of agent "${name}". Retry later.`,
    { details: { agent: name } }
  )
}

export function partialViewError(name: string): MeshError {
  const message =
    `Cannot reach every instance of agent "${name}", because this node's view, or those of its peers, cannot hold the mesh. ` +
    'Name a `peer`, publish to a topic, or raise `limits.members` where you have lowered it. If only its peers have small views, a retry after a minute may succeed.'
  return new MeshError('ERR_LIMIT', message, { details: { agent: name } })
}
