/** Shrinks a non-linearizable history to a small counterexample. */

import type { Operation } from './history.ts'
import { settled } from './outcomes.ts'
import { ABSENT, ANY, type Step, type Value } from './register.ts'
import { search } from './search.ts'

/** Maximum operations for one-by-one shrinking, which takes quadratic time. */
const FEW = 400
/** Configuration limit per shrinking search. If it is reached, the longer example is kept. */
const LIMIT = 500_000
/** Number of operations before the failure point that are searched first. */
const NEAR = 500

/** Operations on one key that cannot be linearized, regardless of earlier operations. */
export interface CounterExample {
  readonly operations: readonly Operation[]
  /** For each value that `operations` observed, the last other operation that wrote it. */
  readonly writers: readonly Operation[]
}

/**
 * Shrinks a non-linearizable history, starting near the failure point. Each reduction only permits more orders, so a
 * non-linearizable remainder is a valid counterexample.
 */
export function counterExample(steps: readonly Step[], stuck: number): CounterExample {
  const left =
    window(until(steps, stuck), NEAR) ?? window(shortest(steps), Infinity) ?? minimized(shortest(steps), ABSENT)
  return { operations: left.map(({ operation }) => operation), writers: writersOf(left, steps) }
}

/** Returns the shortest non-linearizable prefix. */
function shortest(steps: readonly Step[]): Step[] {
  const ends = steps.map(({ end }) => end).sort((a, b) => a - b)
  return until(steps, ends[least(ends.length - 1, (i) => contradicts(until(steps, ends[i]!)))]!)
}

/** Returns the shortest suffix, of at most `most` steps, that is non-linearizable from any initial value. */
function window(steps: readonly Step[], most: number): readonly Step[] | undefined {
  const starts = steps.map(({ start }) => start).reverse()
  const count = Math.min(starts.length, most)
  const first = least(count, (i) => contradicts(from(steps, starts[i]!), ANY))
  return first < count ? minimized(from(steps, starts[first]!), ANY) : undefined
}

function writersOf(left: readonly Step[], all: readonly Step[]): Operation[] {
  const own = new Set(left.map(({ operation }) => operation))
  const seen = new Set(left.map(({ needs }) => needs))
  const last = new Map<Value, Operation>()
  const end = Math.max(...left.map((step) => step.end))
  for (const { writes, start, operation } of all)
    if (start <= end && writes !== undefined && seen.has(writes) && !own.has(operation)) last.set(writes, operation)
  return [...last.values()]
}

function contradicts(steps: readonly Step[], initial: Value = ABSENT): boolean {
  return search(settled(steps, initial), initial, LIMIT).answer === 'not linearizable'
}

/** Truncates the history at `time`. Operations still in flight get an unknown outcome. */
function until(steps: readonly Step[], time: number): Step[] {
  return steps.filter(({ start }) => start <= time).flatMap((step) => (step.end <= time ? [step] : opened(step)))
}

/** Drops operations that ended before `time`. Those in flight may already have taken effect. */
function from(steps: readonly Step[], time: number): Step[] {
  return steps.filter(({ end }) => end >= time).flatMap((step) => (step.start >= time ? [step] : opened(step)))
}

/** Makes a write optional, and drops a read. */
function opened(step: Step): Step[] {
  return step.writes === undefined ? [] : [{ ...step, end: Infinity }]
}

/** Removes unnecessary steps one at a time. */
function minimized(steps: readonly Step[], initial: Value): readonly Step[] {
  if (settled(steps, initial).length > FEW) return settled(steps, initial)
  let left = steps
  for (const step of [...left].reverse()) {
    const fewer = left.flatMap((other) => (other === step ? opened(step) : [other]))
    if (step.end !== Infinity && contradicts(fewer, initial)) left = fewer
  }
  return settled(left, initial)
}

/** Returns the lowest index that satisfies a monotonic predicate, or `count` if none does. */
function least(count: number, holds: (i: number) => boolean): number {
  let [low, high] = [0, count]
  // Failing searches are slow, so try short histories first.
  for (let probe = 0; probe < count; probe = 2 * probe + 1) {
    if (holds(probe)) {
      high = probe
      break
    }
    low = probe + 1
  }
  while (low < high) {
    const middle = (low + high) >> 1
    if (holds(middle)) high = middle
    else low = middle + 1
  }
  return low
}
