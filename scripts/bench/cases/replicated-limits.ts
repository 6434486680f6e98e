/** Benchmark cases for tenants and limits: the cost of many tenants, and the cost to jobs that use neither. */

import { measureInSlices, measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { timed } from './peers.ts'
import { type Case, latestRelease, rate } from './types.ts'

const BACKLOG = 100_000
const STEPS = 10

const sliced = { runs: 3, unit: 'jobs/s', measure: measurePair, measureBoth: measureInSlices, value: rate }
const load = (contender: string, more: Partial<Job> = {}): Job =>
  timed(contender, 'replicated-jobs', { inFlight: 256, seconds: { warmUp: 4, measured: 2 }, ...more })
/** Building the backlog is part of the warm-up. */
const tenants = (size: number): Job => load('tenants', { size, backlog: BACKLOG, seconds: { warmUp: 2, measured: 2 } })

function unused(name: string, ours: Job, more: Partial<Case> = {}): Case {
  // Like the release cases, these have no smoke test of their own, which would have to install the release.
  const it = { ...sliced, name: `replicated-limits-unused-${name}`, kind: 'ours one-way', ours, ...more }
  return { ...it, against: [latestRelease(it)] }
}

export const replicatedLimits: readonly Case[] = [
  {
    ...sliced,
    name: 'replicated-limits-tenants',
    ours: tenants(BACKLOG),
    // The goal is an equal rate. The margin is for noise.
    against: [{ name: 'ten', job: tenants(10), isPaired: true, atLeast: 0.9 }]
  },
  unused('jobs', load('jobs')),
  unused('steps', load('job-steps', { size: STEPS, inFlight: 64, messages: 128, warmUp: 128 }), {
    unit: 'steps/s',
    value: (measurement) => STEPS * rate(measurement)
  })
]
