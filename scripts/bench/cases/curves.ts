/** Checks that name resolution and topic matching stay flat as agents and subscriptions grow. */

import { measureSolo } from '../harness/solo.ts'
import type { Pattern } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

/** A curve counts as flat if no point costs more than twice the first, including cache effects. */
const FLAT = 2

/** Compares one point of a scaling curve with its first point. */
function point(pattern: Pattern, first: number, size: number, messages: number): Case {
  const at = (size: number) => job({ contender: 'ours', pattern, messages, size })
  return {
    name: `${pattern}-${size}`,
    unit: 'µs each',
    measure: measureSolo,
    value: (measurement) => 1e6 / rate(measurement),
    ours: at(size),
    against: [{ name: String(first), job: at(first), atMost: FLAT }]
  }
}

/** Name resolution as the number of local agents grows. */
export const resolving = [100, 1_000, 10_000].map((size) => point('resolve', 10, size, 50_000))

/** Topic matching as the number of subscriptions grows. */
export const matching = [100, 1_000].map((size) => point('match', 10, size, 5_000))
