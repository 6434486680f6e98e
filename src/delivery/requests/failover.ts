/** Applies the failure policy to requests: decides whether a failed attempt is repeated, and where it waits. */

import type { MeshError } from '../../../protocols/errors.ts'
import { isUntried } from '../../routing/core/candidates.ts'
import { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { Charges, detourOf, type Outcome, outcomeOfError } from '../core/failure-policy.ts'
import { acquitSurvivors, lossOf, wasAlreadyGone } from '../core/worker-loss.ts'
import { hasCode } from '../failures.ts'
import { attempted, type CallerComponents, type OpenCall, type OutgoingRequest } from './outgoing-request.ts'

/** Unstarted attempts in a row after which a request fails. For a pipeline stage or a placed agent, it waits. */
const MAX_MISSES = 4
/** Workers that a request passes because they lack its type and have not announced that. */
const MAX_LACKING = 16

/** How the next attempt of a request differs from the last. Undefined if there is none. */
type Changes = Partial<OutgoingRequest> | undefined

/**
 * The outcome of a request that ended with this error. `wasGone` says that the worker had fallen silent before the
 * request was sent, and `started` is what the worker had reported.
 */
export function outcomeOfRequest(error: unknown, wasGone: boolean, started?: boolean): Outcome {
  if (!hasCode(error, 'ERR_LINK_CLOSED')) return outcomeOfError(error)
  const { details } = error as MeshError
  if (details?.['interrupted'] === true) return 'interrupted'
  const report = started ?? details?.['started']
  if (report !== undefined) return report === false ? 'disconnected' : 'crashed'
  // A start is reported only after a delay, so a worker that has reported nothing may have died of the request.
  return wasGone ? 'disconnected' : 'unconfirmed'
}

/** Returns the request to send next, or undefined if a retry is useless or could run it twice. */
export function failOver(
  components: CallerComponents,
  failed: OutgoingRequest,
  call: OpenCall,
  member: Member,
  error: unknown,
  sentAt: number
): OutgoingRequest | undefined {
  // A streamed request body cannot be replayed.
  if (failed.body !== undefined) return undefined
  const changes = changesFor(components, failed, call, member, error, sentAt)
  if (changes === undefined) return undefined
  const request = { ...failed, waitsFor: undefined, copied: false, data: call.data, ...changes }
  if (failed.options.timeout === undefined && request.timeout !== undefined && call.wasDelayed)
    request.deadline = components.clock.monotonic() + request.timeout
  return request
}

function changesFor(
  components: CallerComponents,
  request: OutgoingRequest,
  call: OpenCall,
  member: Member,
  error: unknown,
  sentAt: number
): Changes {
  const { router, clock, limits } = components
  const { template, options } = request
  const { peer } = member.target.locality
  const now = clock.monotonic()
  switch (detourOf(error)) {
    case 'offer':
      return { waitsFor: 'offer', backlogged: true }
    case 'other-instance':
      return missed(components, request, error)
    case 'other-handler': {
      router.lacks(member, template, template.instance !== undefined, now)
      const lacking = (request.lacking ?? 0) + 1
      return lacking > MAX_LACKING ? undefined : { lacking, waitsFor: 'handler', error }
    }
    case 'other-node': {
      const { refusals = new RefusedHosts() } = request
      return refusals.add(member, template.attributes.type, now, options.constraints) ? { refusals } : undefined
    }
    case 'other-contract': {
      // Routing repeats an instance only if the others are unreachable.
      const { rejectedBy: before = [] } = request
      const rejectedBy = [...before, peer]
      const elsewhere = isUntried(member, before) && router.hasUntried(template, now, options.constraints, rejectedBy)
      return elsewhere ? { rejectedBy } : undefined
    }
  }
  const isUnreachable = hasCode(error, 'ERR_PEER_UNREACHABLE')
  const isLost = isUnreachable || hasCode(error, 'ERR_LINK_CLOSED')
  const lost = isLost ? { lostOn: [...new Set(request.lostOn).add(peer)] } : undefined
  if (isLost && (!call.transmitted || (isUnreachable && options.idempotent))) {
    const miss = missed(components, request, error)
    return miss && { ...lost, ...miss }
  }
  if (!options.idempotent || !(isLost || hasCode(error, 'ERR_INTERRUPTED'))) return undefined
  const { charges = new Charges() } = request
  acquitSurvivors(charges, router.group(template.name), now, limits.failureTimeout)
  const policy = { maxRetries: 0, maxCrashes: limits.maxCrashes, durable: false, repeatable: true }
  const outcome = outcomeOfRequest(error, wasAlreadyGone(member, now - sentAt, limits.failureTimeout), call.started)
  if (charges.judge(outcome, lossOf(member, request.attempt), now, policy) !== 'wait') return undefined
  const attempt = request.attempt + 1
  const overrides = attempted(options.overrides, attempt)
  return { ...lost, charges, attempt, misses: 0, options: { ...options, overrides } }
}

/** Follows an attempt that no worker has started. */
function missed({ resolver }: CallerComponents, request: OutgoingRequest, error: unknown): Changes {
  const misses = (request.misses ?? 0) + 1
  if (misses < MAX_MISSES) return { misses }
  const { template, options } = request
  if (options.stage === undefined && !resolver.placed.has(template.name, options.constraints)) return undefined
  return { misses: 0, waitsFor: options.stage === undefined ? 'host' : 'worker', error }
}
