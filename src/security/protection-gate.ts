/** Enforces the message protection policy on outgoing and incoming messages. */

import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { ALL, Protection } from '../../protocols/secure-channel/constants.ts'
import { declaredProtection, describeProtection, marksOf, protectionOf } from '../base/core/protection.ts'
import type { ServedCall } from '../messaging/calls/served-call.ts'
import type { Protect } from '../messaging/options/templates.ts'
import type { Inbound } from '../messaging/point-to-point/inbound.ts'
import { agentOf } from '../messaging/source.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { Counters } from '../telemetry/core/counters.ts'
import { securitySpec } from './channel/security-spec.ts'
import type { ProtectionPolicy } from './core/policy.ts'

/** For local agents: combines the protection that a call requests with what the policy requires. */
export function protectBy(policy: ProtectionPolicy): Protect {
  return (source, to, type, options) => {
    const protection = protectionOf(options) | policy.demands(type, to)
    return protection === 0 ? undefined : securitySpec(protection, agentOf(source), to)
  }
}

/** For external callers, which have no agent keys: rejects messages that require protection. */
export function noProtection(policy: ProtectionPolicy): Protect {
  return (source, to, type, options) => {
    const protection = protectionOf(options) | policy.demands(type, to)
    if (protection === 0) return undefined
    throw unproven(
      `messages of type ${type} to ${to} must be ${describeProtection(protection)}, and ${source} is outside the mesh`
    )
  }
}

export interface ProtectionGateComponents {
  readonly self: string
  readonly policy: ProtectionPolicy
  /** Returns a local agent's key id. */
  readonly keyOf: (agent: string) => string
  readonly isRevoked: (peer: string, key: string) => boolean
  readonly hasRevoked: () => boolean
  readonly counters: Counters
  readonly coalescer: Coalescer
  readonly emit: (event: ProtectionEvent) => void
}

/** Rejects messages that lack the protection that the policy requires or that they declare. */
export class ProtectionGate {
  readonly #components: ProtectionGateComponents

  constructor(components: ProtectionGateComponents) {
    this.#components = components
  }

  /** Returns undefined if the message is accepted. */
  refusal({
    message: given,
    target,
    peer
  }: Pick<Inbound | ServedCall, 'message' | 'target' | 'peer'>): MeshError | undefined {
    const { policy, self, keyOf, counters, coalescer, emit } = this.#components
    const message = given as WireMessage
    const { declaredSecurity } = message
    if (declaredSecurity === undefined && policy.empty) return undefined
    const demanded = policy.demands(message.type, target)
    const wanted = demanded | (declaredSecurity === undefined ? 0 : declaredProtection(declaredSecurity))
    if (wanted === 0) return undefined
    // A message that never left this process counts as fully protected. A replicated job has been stored elsewhere.
    const isLocal = peer === self && message.routing?.hops === undefined && message.guarantee?.job === undefined
    if (message.proven === undefined && isLocal) {
      const agent = agentOf(message.source)
      message.proven = { protection: ALL, of: () => ({ agent, key: keyOf(agent), ...marksOf(wanted) }) }
    }
    const isProvable = (demanded & Protection.signed) === 0 || message.proven?.proves?.(message) !== false
    const missing = (wanted & ~(message.proven?.protection ?? 0)) | (isProvable ? 0 : Protection.signed)
    if (missing === 0) return undefined
    const lacks = describeProtection(missing)
    counters.unprotected++
    const { type } = message
    coalescer.note(`unprotected ${peer} ${target} ${lacks}`, 0, (count) =>
      emit({ kind: 'unprotected', peer, agent: target, type, lacks, count })
    )
    return unproven(`a message of type ${type} to ${target} must be ${lacks}, and is not`)
  }

  /** Returns an error if the key that protected a queued message has been revoked since it arrived. */
  revocation({ message, peer }: Pick<Inbound | ServedCall, 'message' | 'peer'>): MeshError | undefined {
    const { isRevoked, hasRevoked } = this.#components
    if ((message as WireMessage).proven === undefined || !hasRevoked()) return undefined
    const { key, agent } = message.security!
    if (key === undefined || !isRevoked(peer, key)) return undefined
    return unproven(`The key ${key} of agent "${agent}" was revoked before the message was handled. Send it again.`)
  }
}

function unproven(message: string): MeshError {
  return new MeshError('ERR_UNTRUSTED', message)
}

/**
 * Messages or requests were rejected for lacking required signing, authentication or encryption. Rate-limited like
 * `overflow`.
 */
export type ProtectionEvent = {
  kind: 'unprotected'
  peer: string
  agent: string
  type: string
  lacks: string
  count: number
}
