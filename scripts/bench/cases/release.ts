import { measureInSlices, measurePair } from '../harness/pair.ts'
import { measureStartup } from '../harness/startup.ts'
import type { Job, Measurement, Pattern } from '../harness/types.ts'
import { consensus } from './consensus.ts'
import { replicatedJobs } from './replicated-jobs.ts'
import { replicatedSteps } from './replicated-steps.ts'
import { type Case, job, latestRelease, rate } from './types.ts'

function againstRelease(pattern: Pattern, messages: number, inFlight: number): Case {
  const ours = job({ contender: 'ours', pattern, messages, inFlight, warmUp: messages / 2 })
  const unit = pattern === 'requests' ? 'requests/s' : 'messages/s'
  return {
    name: `release-${pattern}`,
    unit,
    measure: measurePair,
    measureBoth: measureInSlices,
    value: rate,
    ours,
    against: [latestRelease({ ours, unit })]
  }
}

/** A single start is too noisy to show a difference of 10 %, so each run reports the median of several. */
async function measureStarts(asked: Job): Promise<Measurement> {
  const starts: Measurement[] = []
  for (let i = 0; i < asked.messages; i++) starts.push(await measureStartup(asked))
  return starts.sort((a, b) => a.seconds - b.seconds)[starts.length >> 1]!
}

const starts = (contender: string) => job({ contender, pattern: 'startup', messages: 7 })

/** The built package is imported, and starts a node with default options. */
const startup: Case = {
  name: 'release-startup',
  unit: 'ms',
  measure: measureStarts,
  value: ({ seconds }) => seconds * 1_000,
  ours: starts('ours'),
  // Like the other release cases, this one has no smoke test of its own. It would rebuild dist/ under other tests.
  kind: 'ours one-way',
  against: [{ job: starts('release'), atMost: 1 }]
}

const replicated: Case = {
  name: 'release-replicated',
  unit: 'jobs/s',
  measure: measurePair,
  measureBoth: measureInSlices,
  value: rate,
  ours: replicatedJobs.ours,
  kind: 'ours one-way',
  against: [latestRelease(replicatedJobs)]
}

const stepsAndRaft: Case[] = [...replicatedSteps, ...consensus]
  .filter(({ measureBoth }) => measureBoth !== undefined)
  .map(({ name, unit, measure, measureBoth, value, ours }) => ({
    ...{ unit, measure, measureBoth, value, ours },
    name: `release-${name.replace(/^replicated-|-etcd$/, '')}`,
    kind: 'ours one-way',
    against: [latestRelease({ ours, unit })]
  }))

/** Regression check: the same benchmark code drives the working tree and the latest release in alternation. */
export const releaseCases: readonly Case[] = [
  startup,
  againstRelease('one-way', 400_000, 1_024),
  againstRelease('acknowledged', 250_000, 4_096),
  againstRelease('requests', 120_000, 256),
  againstRelease('durable', 60_000, 256),
  replicated,
  ...stepsAndRaft
]
