/** Infers unknown outcomes from the rest of a history, which shrinks the search without changing its verdict. */

import { ABSENT, ANY, OTHER, type Step, type Value } from './register.ts'

/**
 * Infers unknown outcomes from the rest of the history, without changing whether it is linearizable. Each unknown
 * outcome can double the search.
 *
 * - The only write of an observed value took effect before its first observer ended, unless it may be the initial
 *   value.
 * - A write of an unobserved value is dropped, unless it may explain a failed compare-and-set.
 */
export function settled(steps: readonly Step[], initial: Value = ABSENT): Step[] {
  let now = [...steps]
  for (let before = -1; before !== now.length; ) {
    before = now.length
    now = withoutUnseen(now)
  }
  now = alike(now)
  if (initial === ANY) return now
  const seen = new Map<Value, number>()
  const writers = new Map<Value, number>([[initial, 1]])
  for (const { needs, writes, end } of now) {
    if (needs !== undefined) seen.set(needs, Math.min(seen.get(needs) ?? Infinity, end))
    if (writes !== undefined) writers.set(writes, (writers.get(writes) ?? 0) + 1)
  }
  return now.map((step) => {
    const { writes, end } = step
    if (end !== Infinity || writes === undefined || writers.get(writes) !== 1) return step
    return { ...step, end: Math.max(step.start, seen.get(writes) ?? Infinity) }
  })
}

function withoutUnseen(steps: readonly Step[]): Step[] {
  const seen = new Set<Value>()
  let lastRefusal = Number.NEGATIVE_INFINITY
  for (const { needs, refuses, end } of steps) {
    if (needs !== undefined) seen.add(needs)
    if (refuses !== undefined) lastRefusal = Math.max(lastRefusal, end)
  }
  return steps.filter(({ writes, start, end }) => end !== Infinity || seen.has(writes!) || start <= lastRefusal)
}

/** Merges all values that no step requires or excludes. */
function alike(steps: readonly Step[]): Step[] {
  const asked = new Set(steps.flatMap(({ needs, refuses }) => [needs, refuses]))
  return steps.map((step) => (asked.has(step.writes) ? step : { ...step, writes: OTHER }))
}
