/** The benchmark case for the cost of many tenants. */

import { measureInSlices, measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, rate } from './types.ts'

const BACKLOG = 100_000

/** Building the backlog is part of the warm-up. */
const tenants = (size: number): Job =>
  timed('tenants', 'replicated-jobs', { inFlight: 256, size, backlog: BACKLOG, seconds: { warmUp: 2, measured: 2 } })

export const replicatedLimits: Case = {
  name: 'replicated-limits-tenants',
  runs: 3,
  unit: 'jobs/s',
  measure: measurePair,
  measureBoth: measureInSlices,
  value: rate,
  ours: tenants(BACKLOG),
  against: [{ name: 'ten', job: tenants(10), isPaired: true, atLeast: 1 }]
}
