/** The names under which nodes own what the control plane stores: jobs, schedules and positions. */

import { MeshError } from '../../../protocols/errors.ts'
import { CONTROL_PLANE, NOT_OWNER } from '../../base/core/control-plane.ts'
import type { Authorizer } from './authorizer.ts'
import { isPeerId } from './core/names.ts'
import { forbidden } from './core/policy.ts'
import type { Principal } from './core/types.ts'

/** Whether a `host` rule binds the name to the peer. A name that starts with a peer ID is never bound. */
export function isBound(authority: Authorizer, name: string, peer: string): boolean {
  return !isPeerId(name.split('/', 1)[0]!) && authority.policy.binds(name, { peer, zone: authority.zoneOf(peer) })
}

/** Reports an attempt to use what another owner has stored, and returns the error. `sharing` says how to share it. */
export function notOwner(authority: Authorizer, from: Principal, what: string, sharing: string): MeshError {
  authority.report(forbidden({ action: 'admin', from, to: CONTROL_PLANE, type: undefined, rule: undefined }))
  const problem = `${what} ${NOT_OWNER}. Only its owner or an admin may use it.`
  return new MeshError('ERR_FORBIDDEN', `${problem} ${sharing}`)
}
