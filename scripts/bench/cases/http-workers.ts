/** Benchmark cases for replicated jobs that HTTP workers run. */

import { measureInSlices, measurePair } from '../harness/pair.ts'
import type { Job } from '../harness/types.ts'
import { missingPython } from '../ours/http-workers/python.ts'
import { timed } from './peers.ts'
import { type Case, latestRelease, rate } from './types.ts'

const SLOTS = 32

const load = (contender: string, seconds: NonNullable<Job['seconds']>): Job =>
  timed(contender, 'replicated-jobs', { inFlight: 256, size: SLOTS, messages: 128, warmUp: 128, seconds })
const common = { runs: 3, unit: 'jobs/s', measure: measurePair, value: rate }
const plain = load('http-worker', { warmUp: 3, measured: 1 })

export const httpWorkers: readonly Case[] = [
  {
    ...common,
    name: 'http-workers-plain',
    // A smoke test of its own would have to install the release.
    kind: 'ours one-way',
    measureBoth: measureInSlices,
    ours: plain,
    against: [latestRelease({ ...common, ours: plain })]
  },
  {
    ...common,
    name: 'http-workers-python',
    lacks: missingPython(),
    ours: load('python-worker', { warmUp: 1.5, measured: 1.5 }),
    against: [{ name: '200-per-s', limit: 200, atLeast: 1 }]
  }
]
