/** Summarises a stored copy of a map, so that a replica can tell whether it has all of that copy's changes. */

import { MAX_HEADS } from '../../../protocols/overlay/constants.ts'
import type { CopySummary } from '../../../protocols/overlay/messages.ts'
import { fingerprint } from '../../base/core/fingerprint.ts'
import type { CausalContext } from './causal-context.ts'

/** Stands for a stored copy that has no summary. Only an empty replica is known to lack it. */
export const UNKNOWN_COPY: CopySummary = { floor: 0, size: 1, heads: [] }

/** `changed` lists the writers whose rows have changed since the `previous` summary, oldest first. */
export function summarise(context: CausalContext, changed: readonly string[], previous: CopySummary): CopySummary {
  const latest = changed.slice(-MAX_HEADS).map(fingerprint).reverse()
  const writers = new Set([...latest, ...previous.heads.map(([writer]) => writer)])
  const heads = [...writers].map((writer) => [writer, context.countOf(writer)] as const)
  return { floor: context.floor, size: context.size, heads: heads.filter(([, count]) => count > 0).slice(0, MAX_HEADS) }
}

/**
 * A copy that was changed out of the replica's reach has such a change among its latest, which the heads show. The size
 * shows the older changes that a replica lacks although it has heard the latest as rumours.
 */
export function includesCopy(context: CausalContext, { floor, size, heads }: CopySummary): boolean {
  // A writer without a row may be below the higher floor, and its writes then count as seen.
  const hasHead = ([writer, count]: CopySummary['heads'][number]): boolean => {
    const seen = context.countOf(writer)
    return seen >= count || (seen === 0 && context.floor > floor)
  }
  return (context.floor - floor || context.size - size) >= 0 && heads.every(hasHead)
}
