/** Applies the failure policy to requests: decides whether a failed attempt is repeated, and where it waits. */

import { type MeshError, wasThrown } from '../../../protocols/errors.ts'
import { isUntried } from '../../routing/core/candidates.ts'
import { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { Charges, codeOf, type Outcome, outcomeOfError } from '../core/failure-policy.ts'
import { acquitSurvivors, lossOf, wasAlreadyGone } from '../core/worker-loss.ts'
import { hasCode } from '../failures.ts'
import { attempted, type CallerComponents, type OpenCall, type OutgoingRequest, streamOf } from './outgoing-request.ts'

/** Unstarted attempts in a row after which a request fails. For a pipeline stage or a placed agent, it waits. */
const MAX_MISSES = 4
/** Workers that a request passes because they lack its type and have not announced that. */
const MAX_LACKING = 16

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
  if (streamOf(failed.data) !== undefined || wasThrown(error)) return undefined
  const { router, clock, limits } = components
  const { template, options } = failed
  const request = { ...failed, waitsFor: undefined, copied: false }
  if (options.timeout === undefined && request.timeout !== undefined && call.wasDelayed)
    request.deadline = clock.monotonic() + request.timeout
  const code = codeOf(error)
  const now = clock.monotonic()
  if (code === 'ERR_RETURNED') return { ...request, data: call.data, waitsFor: 'offer', backlogged: true }
  if (code === 'ERR_NO_HANDLER') {
    router.lacks(member, template, template.instance !== undefined, now)
    const lacking = (request.lacking ?? 0) + 1
    return lacking > MAX_LACKING ? undefined : { ...request, data: call.data, lacking, waitsFor: 'handler', error }
  }
  if (code === 'ERR_VALIDATION') {
    // During a deployment, another instance may have a contract that accepts the data. Routing repeats an instance only
    // if the others are unreachable.
    const { rejectedBy: before = [] } = request
    const rejectedBy = [...before, member.target.locality.peer]
    const elsewhere = isUntried(member, before) && router.hasUntried(template, now, options.constraints, rejectedBy)
    return elsewhere ? { ...request, data: call.data, rejectedBy } : undefined
  }
  if (code === 'ERR_QUEUE_FULL' || code === 'ERR_OVERLOADED' || code === 'ERR_BACKPRESSURE') {
    const refusals = request.refusals ?? new RefusedHosts()
    const elsewhere = refusals.add(member, template.attributes.type, now, options.constraints)
    return elsewhere ? { ...request, data: call.data, refusals } : undefined
  }
  const isLost = code === 'ERR_LINK_CLOSED' || code === 'ERR_PEER_UNREACHABLE'
  if (isLost) request.lostOn = [...new Set(request.lostOn).add(member.target.locality.peer)]
  if (code === 'ERR_NO_RESPONDERS' || (isLost && !call.transmitted))
    return missed(components, request, call.data, error)
  if (!options.idempotent || !(isLost || code === 'ERR_INTERRUPTED')) return undefined
  if (code === 'ERR_PEER_UNREACHABLE') return missed(components, request, call.data, error)
  const charges = request.charges ?? new Charges()
  acquitSurvivors(charges, router.group(template.name), now, limits.failureTimeout)
  const policy = { maxRetries: 0, maxCrashes: limits.maxCrashes, durable: false, repeatable: true }
  const worker = lossOf(member, request.attempt)
  const outcome = outcomeOfRequest(error, wasAlreadyGone(member, now - sentAt, limits.failureTimeout), call.started)
  if (charges.judge(outcome, worker, now, policy) !== 'wait') return undefined
  const attempt = request.attempt + 1
  const overrides = attempted(options.overrides, attempt)
  return { ...request, data: call.data, charges, attempt, misses: 0, options: { ...options, overrides } }
}

/** Follows an attempt that no worker has started. */
function missed(
  { resolver }: CallerComponents,
  request: OutgoingRequest,
  data: unknown,
  error: unknown
): OutgoingRequest | undefined {
  const misses = (request.misses ?? 0) + 1
  if (misses < MAX_MISSES) return { ...request, data, misses }
  const { template, options } = request
  if (options.stage === undefined && !resolver.placed.has(template.name, options.constraints)) return undefined
  return { ...request, data, misses: 0, waitsFor: options.stage === undefined ? 'host' : 'worker', error }
}
