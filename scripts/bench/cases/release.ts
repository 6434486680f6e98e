import { LATEST_RELEASE, releaseRoot } from '../../release.ts'
import { measurePair } from '../harness/pair.ts'
import type { Job, Measurement, Pattern } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

function measure(asked: Job): Promise<Measurement> {
  // Installs the release, if necessary, before the child processes and their deadlines start.
  releaseRoot(LATEST_RELEASE)
  return measurePair({ ...asked, used: false })
}

function againstRelease(pattern: Pattern, messages: number, inFlight: number): Case {
  const ours = job({ contender: 'ours', pattern, messages, inFlight, warmUp: messages / 2 })
  return {
    name: `release-${pattern}`,
    unit: pattern === 'requests' ? 'requests/s' : 'messages/s',
    measure,
    value: rate,
    ours,
    against: [{ job: { ...ours, contender: 'release' }, atLeast: 0.95 }]
  }
}

/** Regression check: the same benchmark code drives the working tree and the latest release in alternation. */
export const releaseCases: readonly Case[] = [
  againstRelease('one-way', 400_000, 1_024),
  againstRelease('acknowledged', 250_000, 4_096),
  againstRelease('requests', 120_000, 256),
  againstRelease('durable', 60_000, 256)
]
