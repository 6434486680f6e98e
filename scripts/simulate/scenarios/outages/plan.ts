/** The random choices of one seed. Times are in ms. */

import type { SeededRandom } from '../../seeded-random.ts'

export const FAILURES = ['unavailable', 'rate limit', 'network', 'slow'] as const
export type Failure = (typeof FAILURES)[number]

/** The cost of a seed grows with its virtual time, so most outages are short. */
const LONGEST_OUTAGES_MS = [20_000, 60_000, 60_000, 120_000, 120_000, 120_000, 300_000, 300_000, 600_000, 1_800_000]
/** A job with this many flaky steps fails more often than the default retries allow. */
const FLAKY_STEPS = 6

export interface Plan {
  readonly voters: number
  /** The healthy workers. */
  readonly workers: number
  readonly concurrency: number | undefined
  /** The errors of one more worker, whose every call fails. */
  readonly broken: 'ordinary' | 'transient' | undefined
  /** The workers finish some jobs before the outage. */
  readonly isProven: boolean
  readonly jobs: number
  /** The jobs are submitted evenly over this time. */
  readonly arrivalMs: number
  /** With 0, the jobs have no key. */
  readonly keys: number
  /** With 0, a job makes one call outside any step. */
  readonly steps: number
  /** Each step fails once with an ordinary error while the provider is up. */
  readonly isFlaky: boolean
  /** The outage begins after this many calls, so that some jobs have stored steps. */
  readonly callsBefore: number
  readonly outageMs: number
  readonly failures: readonly Failure[]
  readonly slowMs: number
  /** In order. `at` counts from the start of the outage. */
  readonly faults: readonly { readonly kind: 'deployment' | 'leader'; readonly at: number }[]
}

export function drawPlan(chance: SeededRandom): Plan {
  const outageMs = Math.round(chance.pick(LONGEST_OUTAGES_MS) * chance.between(0.5, 1))
  const jobs = chance.pick([1, 1, 2, 4, 8, 30, 120, 120])
  const broken = chance.pick([undefined, undefined, undefined, 'ordinary', 'transient'] as const)
  const isFlaky = broken === undefined && jobs <= 8 && chance.happens(0.25)
  const steps = isFlaky ? FLAKY_STEPS : chance.pick([0, 0, 1, 3])
  const faults = Array.from({ length: chance.pick([0, 1, 2, 4]) }, () => ({
    kind: chance.pick(['deployment', 'deployment', 'leader'] as const),
    at: Math.round(chance.between(0, outageMs + 5_000))
  }))
  return {
    // The heartbeats of three voters would take most of the time of a long outage.
    voters: outageMs <= 120_000 && chance.happens(0.2) ? 3 : 1,
    workers: chance.pick([1, 2, 2, 3]),
    concurrency: chance.pick([undefined, 4, 64]),
    broken,
    isProven: chance.happens(0.6),
    jobs,
    arrivalMs: chance.happens(0.3) ? Math.round(outageMs * chance.between(0, 1)) : 0,
    keys: chance.pick([0, 0, 0, 2, 10]),
    steps,
    isFlaky,
    callsBefore: chance.happens(0.5) ? chance.below(Math.min(jobs * Math.max(1, steps), 20)) : 0,
    outageMs,
    failures: chance.happens(0.25) ? FAILURES : [chance.pick(FAILURES)],
    slowMs: chance.pick([2_000, 8_000, 20_000]),
    faults: faults.sort((a, b) => a.at - b.at)
  }
}
