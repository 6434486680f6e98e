import { measurePair } from '../harness/pair.ts'
import { type Case, job, rate } from './types.ts'

/** Small requests have the least work to hide the cost in. The run lasts for several report intervals. */
function against(name: string, contender: string, atLeast: number): Case {
  const ours = job({ contender, pattern: 'requests', messages: 300_000, warmUp: 150_000, inFlight: 256 })
  return {
    name,
    unit: 'requests/s',
    measure: measurePair,
    value: rate,
    ours,
    kind: 'observed',
    against: [{ job: { ...ours, contender: 'unobserved' }, atLeast }]
  }
}

/** A closed observer costs nothing, so its target allows only for the noise of the measurement. */
export const monitoring: readonly Case[] = [
  against('observer-open', 'observed', 0.95),
  against('observer-closed', 'observed-before', 0.98)
]
