import type { Call } from '../../protocols/consensus/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Action } from '../security/authorization/core/types.ts'
import { decodeCommand, partOf } from './core/state/command.ts'
import { publicationOf } from './total-order/sequence-reader.ts'

const SEQUENCES = 'sequences'

/** Authorizes a peer's call to a local consensus replica. Returns the error if it is denied. */
export function callRefusal(authority: Authorizer, peer: string, group: string, call: Call): MeshError | undefined {
  let part: string | undefined
  if (call.op === 'propose') {
    part = partOf(call.command)
    const publisher = part === SEQUENCES ? publisherIn(call.command) : undefined
    // Readers of the log cannot verify the publisher, so it is checked here.
    if (publisher !== undefined && publisher !== peer)
      return new MeshError('ERR_UNTRUSTED', `${peer} cannot publish as ${publisher}`)
  } else if ('part' in call) part = call.part
  if (authority.open) return undefined
  const action = actionOf(call.op, part)
  // Taking a lock requires a session, so the `lock` permission also covers sessions.
  if (part === 'sessions' && authority.checkHost('lock', peer, group) === undefined) return undefined
  return authority.refusalOfHost(action, peer, group)
}

function actionOf(op: Call['op'], part: string | undefined): Action {
  if (part === 'locks') return 'lock'
  if (op === 'propose') return 'propose'
  return op === 'change' || op === 'transfer' || op === 'snapshot' ? 'admin' : 'read'
}

/** The publisher of a totally ordered publication. Undefined for other commands. */
function publisherIn(command: Uint8Array): string | undefined {
  try {
    return publicationOf(Object(decodeCommand(command).body).data)?.publisher
  } catch {
    return undefined
  }
}
