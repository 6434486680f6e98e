import type { DiscoveryQuery } from './types.ts'

/** A symbol, because it is no public option. */
export const LAST_KNOWN = Symbol('last known')

/**
 * Marks a gateway's query, which one node must not fail for all clients. A member that does not answer is represented
 * by its last answer to the same query, if any. The query does not wait for hosts that have been declared dead.
 */
export function lastKnown(query: DiscoveryQuery): DiscoveryQuery {
  return Object.assign({ [LAST_KNOWN]: true }, query)
}
