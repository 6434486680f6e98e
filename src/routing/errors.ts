/** The error for an agent name that cannot be routed. */

import { MeshError } from '../../protocols/errors.ts'

/** `unauthorizedHosts` counts the nodes that announce the agent but are not authorized to host it. */
export function noAgentError(name: string, unauthorizedHosts = 0): MeshError {
  const why =
    unauthorizedHosts === 0 ? '' : `; ${unauthorizedHosts} node(s) announce it, but no host rule binds the name to them`
  return new MeshError('ERR_NO_RESPONDERS', `no agent named ${name} is known${why}`, { details: { agent: name } })
}
