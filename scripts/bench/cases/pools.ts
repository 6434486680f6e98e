import { measureSolo } from '../harness/solo.ts'
import type { Job, Pattern } from '../harness/types.ts'
import { type Case, job } from './types.ts'

const batch = (contender: string, pattern: Pattern): Job => job({ contender, pattern, messages: 240, size: 4 })

/** The time in which four workers finish a batch of uneven jobs from three senders. */
function makespan(name: string, pattern: Pattern): Case {
  return {
    name,
    unit: 's',
    kind: 'pool',
    measure: measureSolo,
    value: ({ seconds }) => seconds,
    ours: batch('ours', pattern),
    against: [{ job: batch('shared-queue', 'pool-sends'), atMost: 1.1 }]
  }
}

const rollingRestart: Case = {
  name: 'rolling-restart',
  unit: '% succeeded',
  measure: measureSolo,
  value: ({ messages, extra }) => 100 * (1 - extra!['failed calls']! / messages),
  // A median would hide a run in which calls failed.
  summarize: (values) => Math.min(...values),
  ours: job({ contender: 'ours', pattern: 'rolling-restart', messages: 10_000, inFlight: 48, size: 3 }),
  against: [{ name: 'limit', limit: 100, atLeast: 1 }]
}

export const pools: readonly Case[] = [
  makespan('pool-makespan', 'pool-sends'),
  makespan('pool-makespan-requests', 'pool-requests'),
  rollingRestart
]
