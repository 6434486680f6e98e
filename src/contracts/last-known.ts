import type { DiscoveryQuery } from './types.ts'

/** A symbol, because it is no public option. */
export const LAST_KNOWN = Symbol('last known')

/**
 * Marks a gateway's query, which lists the agents that are in the view. It does not wait for hosts that have been declared
 * dead. A member that does not answer is represented by its last answer to the same query, and is awaited if it has none.
 */
export function lastKnown(query: DiscoveryQuery): DiscoveryQuery {
  return Object.assign({ [LAST_KNOWN]: true }, query)
}
