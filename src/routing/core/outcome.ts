/** Classifies the result of a call for circuit breakers and concurrency limits. */

/** The target or the path to it is failing. */
const FAILURE_CODES = new Set(['ERR_TIMEOUT', 'ERR_PEER_UNREACHABLE', 'ERR_LINK_CLOSED', 'ERR_HTTP'])
/** The target is healthy but at capacity. */
const CAPACITY_CODES = new Set(['ERR_BACKPRESSURE', 'ERR_QUEUE_FULL', 'ERR_OVERLOADED'])

/**
 * 'refused' lowers the concurrency limit but never opens a circuit. 'neutral' has no effect: for example, the caller
 * cancelled, its short timeout expired, or there was no handler. 'late' is a request that timed out. It lowers the
 * concurrency limit, and opens only its `TimeoutCircuit`.
 */
export type CallOutcome = 'success' | 'failure' | 'refused' | 'late' | 'neutral'

/** An error thrown by the handler counts as success, whatever its code, because the target was reached and answered. */
export function callOutcomeOf(code: string | undefined, thrown = false): CallOutcome {
  if (code === undefined || thrown || code === 'ERR_HANDLER') return 'success'
  if (FAILURE_CODES.has(code)) return 'failure'
  if (CAPACITY_CODES.has(code)) return 'refused'
  return code.startsWith('ERR_') ? 'neutral' : 'success'
}
