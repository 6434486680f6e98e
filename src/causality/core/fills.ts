/** Computes a sender's answer to a receiver that reports missing messages. */

import type { Fill } from '../../../protocols/causality/messages.ts'
import type { Covered, Destination } from './destination.ts'

export interface Runs {
  /** Flattened pairs (previous, last]: ranges of sequence numbers that will never arrive. */
  readonly runs: readonly number[]
  /** Some of the awaited messages will still arrive. */
  readonly coming: boolean
  /** The dependencies that the fills repeat, if they are not those of the host's own messages. */
  readonly covered?: readonly Covered[]
}

/**
 * Splits the ranges around each message that carried a dependency. That dependency may itself wait for an earlier
 * number of the range, so a single fill could deadlock.
 */
export function* splitRuns(
  runs: readonly number[],
  covered: readonly Covered[]
): Generator<Omit<Fill, 'epoch' | 'way'>> {
  for (let i = 0; i < runs.length; i += 2) {
    let previous = runs[i]!
    const last = runs[i + 1]!
    for (const { carrier } of covered) {
      if (carrier <= previous || carrier > last) continue
      if (carrier - 1 > previous) yield { previous, number: carrier - 1, dependencies: [] }
      const dependencies = covered.filter((item) => item.carrier === carrier).map((item) => item.dependency)
      yield { previous: carrier - 1, number: carrier, dependencies }
      previous = carrier
    }
    if (last > previous) yield { previous, number: last, dependencies: [] }
  }
}

/**
 * Classifies our messages to a host in (`passed`, `number`]. Those that will be retried, or were sent since a link last
 * closed, are still coming. The rest were lost with a link or went to other destinations. `last` is our latest sequence
 * number overall.
 */
export function fillFor(target: Destination | undefined, passed: number, number: number, last: number): Runs {
  // Ignore a number that we have not assigned yet.
  if (number > last) return { runs: [], coming: false }
  if (target === undefined) return { runs: [passed, number], coming: false }
  const runs: number[] = []
  let covered = passed
  // Messages sent to the host's previous incarnation will not come again, and neither will confirmed ones. A host that
  // considered us dead has forgotten that it received them.
  const settledThrough = Math.max(target.first, target.confirmed)
  if (passed < settledThrough) {
    covered = Math.min(number, settledThrough)
    runs.push(passed, covered)
    if (covered === number) return { runs, coming: false }
  }
  const marks = target.unsettled.values().filter((mark) => mark.number > passed)
  for (const mark of marks.sort((a, b) => a.number - b.number)) {
    const lost = Math.min(mark.previous, target.severed)
    if (lost > covered) runs.push(covered, lost)
    covered = mark.number
  }
  if (target.severed > covered) {
    runs.push(covered, target.severed)
    covered = target.severed
  }
  // Nothing later was sent to this host, so the remaining numbers went elsewhere.
  if (target.last <= covered && covered < number) runs.push(covered, number)
  return { runs, coming: marks.length > 0 || target.last > covered }
}
