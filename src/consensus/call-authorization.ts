import type { Call } from '../../protocols/consensus/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { Action } from '../security/authorization/core/types.ts'
import { decodeCommand, partOf } from './core/state/command.ts'
import { agentsOfCall } from './state-calls.ts'
import { type OrderedPublication, publicationOf } from './total-order/sequence-reader.ts'

const SEQUENCES = 'sequences'

export interface CallAuthorizers {
  readonly authority: Authorizer
  /** Whether the rules allow the encoded publication. Reports a denial. */
  mayPublish(publisher: string, topic: string, bytes: Uint8Array): boolean
}

/** Authorizes a peer's call to a local consensus replica. Returns the error if it is denied. */
export function callRefusal(
  authorizers: CallAuthorizers,
  peer: string,
  group: string,
  call: Call
): MeshError | undefined {
  const { authority } = authorizers
  let part: string | undefined
  if (call.op === 'propose') {
    part = partOf(call.command)
    const publication = part === SEQUENCES ? publicationIn(call.command) : undefined
    const refusal = publication && publicationRefusal(authorizers, peer, publication)
    if (refusal !== undefined) return refusal
  } else if ('part' in call) part = call.part
  if (authority.open) return undefined
  const action = actionOf(call.op, part)
  // Taking a lock requires a session, so the `lock` permission also covers sessions.
  if (part === 'sessions' && authority.checkHost('lock', peer, group) === undefined) return undefined
  let refusal = authority.checkHost(action, peer, group)
  // A rule that denies the call for the whole group also overrides `state`.
  if (refusal !== undefined && refusal.details?.['rule'] === undefined && authority.policy.covers('state'))
    refusal = stateRefusal(authority, peer, call, refusal)
  if (refusal !== undefined) authority.report(refusal)
  return refusal
}

/** Judges a call by the `state` permission. `otherwise` is the error for a call that this permission cannot cover. */
function stateRefusal(authority: Authorizer, peer: string, call: Call, otherwise: MeshError): MeshError | undefined {
  const refusalOf = (agent: string): MeshError | undefined => authority.checkHost('state', peer, agent)
  const agents = agentsOfCall(call)
  if (agents === undefined) return otherwise
  if (agents.length > 0) return agents.values().map(refusalOf).find(Boolean)
  return authority.mayKeepSomeState(peer) ? undefined : otherwise
}

/** Readers of the log cannot verify the publisher, and may never learn its role, so both are checked here. */
function publicationRefusal(
  { authority, mayPublish }: CallAuthorizers,
  peer: string,
  { publisher, topic, bytes }: OrderedPublication
): MeshError | undefined {
  if (publisher !== peer) return new MeshError('ERR_UNTRUSTED', `${peer} cannot publish as ${publisher}`)
  if (authority.roles?.checksPeers !== true || mayPublish(peer, topic, bytes)) return undefined
  return new MeshError('ERR_FORBIDDEN', `The voters' access rules do not allow ${peer} to publish to "${topic}".`)
}

function actionOf(op: Call['op'], part: string | undefined): Action {
  if (part === 'locks') return 'lock'
  if (op === 'propose') return 'propose'
  return op === 'change' || op === 'transfer' || op === 'snapshot' ? 'admin' : 'read'
}

/** Undefined unless the command is a totally ordered publication. */
function publicationIn(command: Uint8Array): OrderedPublication | undefined {
  try {
    return publicationOf(Object(decodeCommand(command).body).data)
  } catch {
    return undefined
  }
}
