/** The error for an agent name that cannot be routed. */

import { MeshError } from '../../protocols/errors.ts'

/** `unauthorizedHosts` counts the nodes that announce the agent but are not authorized to host it. */
export function noAgentError(name: string, unauthorizedHosts = 0): MeshError {
  const remedy =
    unauthorizedHosts === 0
      ? 'Check the name, and that its node has joined the mesh.'
      : `${unauthorizedHosts} node(s) announce it, but no host rule binds the name to them.`
  return new MeshError('ERR_NO_RESPONDERS', `No agent named "${name}" is known. ${remedy}`, {
    details: { agent: name }
  })
}
