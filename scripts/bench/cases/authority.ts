import { measureSolo } from '../harness/solo.ts'
import { deciding } from '../ours/authority.ts'
import { type Case, job, rate } from './types.ts'

/** Measures the CPU time of an authorization decision with 1,000 rules. */
const decision = (name: string, contender: string): Case => ({
  name,
  unit: 'µs',
  measure: deciding,
  value: ({ cpuSeconds, messages }) => (1e6 * cpuSeconds) / messages,
  ours: job({ contender, pattern: 'decide', messages: 200_000 }),
  against: [{ name: 'limit', limit: 1, atMost: 1 }]
})

const hand = (pattern: 'local' | 'local-ruled') => job({ contender: 'ours', pattern, messages: 200_000, inFlight: 256 })

export const authority: readonly Case[] = [
  decision('authority-decision', 'known'),
  decision('authority-new-decision', 'new'),
  {
    name: 'authority-messages',
    unit: 'messages/s',
    measure: measureSolo,
    value: rate,
    ours: hand('local-ruled'),
    against: [{ name: 'open', job: hand('local'), atLeast: 0.9 }]
  }
]
