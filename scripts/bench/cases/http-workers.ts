/** Benchmark cases for replicated jobs that HTTP workers run. */

import { measureInSlices, measurePair } from '../harness/pair.ts'
import { timed } from './peers.ts'
import { type Case, latestRelease, rate } from './types.ts'

const SLOTS = 32

const common = { runs: 3, unit: 'jobs/s', measure: measurePair, value: rate }
const plain = timed('http-worker', 'replicated-jobs', {
  inFlight: 256,
  size: SLOTS,
  messages: 128,
  warmUp: 128,
  seconds: { warmUp: 3, measured: 1 }
})

export const httpWorkers: readonly Case[] = [
  {
    ...common,
    name: 'http-workers-plain',
    // A smoke test of its own would have to install the release.
    kind: 'ours one-way',
    measureBoth: measureInSlices,
    ours: plain,
    against: [latestRelease({ ...common, ours: plain })]
  }
]
