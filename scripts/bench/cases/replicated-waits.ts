/** Benchmark cases for jobs in `ctx.waitFor()`: how soon they resume, and what they cost while they wait. */

import { measureSolo, measureSolosTogether } from '../harness/solo.ts'
import type { Job } from '../harness/types.ts'
import { type Case, job, p50 } from './types.ts'

/** Timeout in ms, sufficient for 100,000 jobs on a slow disk. */
const LONG = 900_000
const measure: Case['measure'] = (it) => measureSolo(it, LONG)
const measureBoth: Case['measureBoth'] = (first, second) => measureSolosTogether(first, second, LONG)

const lone = (contender: string): Job => job({ contender, pattern: 'replicated-waits', messages: 300, warmUp: 3_000 })

function notification(name: string, atMost: number): Case {
  const against = [{ job: lone('plain-job'), atMost }]
  return { name: `replicated-waits-${name}`, unit: 'µs p50', measure, value: p50, ours: lone(name), against }
}

const parked = (size: number): Job =>
  job({
    contender: 'parked-jobs',
    pattern: 'replicated-waits',
    size,
    messages: 1,
    warmUp: 5_000,
    inFlight: 256,
    seconds: { warmUp: 10, measured: 20 }
  })

/** These cases report different figures of the same measurement. */
function cost(name: string, unit: string, figure: string, aim: { atMost?: number } = {}): Case {
  const value: Case['value'] = ({ extra }) => extra![`${figure} ${unit}`]!
  const against = [{ name: 'no-jobs', job: parked(0), isPaired: true, ...aim }]
  return { name: `replicated-waits-${name}`, unit, measure, measureBoth, value, ours: parked(100_000), against }
}

export const replicatedWaits: readonly Case[] = [
  // A plain job starts after one commit. A wait needs two, for the notification and for its own outcome.
  notification('notify-running', 2),
  // A parked job must also be dispatched again.
  notification('notify-parked', 3),
  // The worker keeps about 4,000 handlers, however many jobs wait.
  cost('worker-heap', 'MB', 'worker heap', { atMost: 3 }),
  cost('voter-heap', 'MB', 'voter heap'),
  cost('voter-memory', 'MB', 'voter resident'),
  cost('worker-cpu', 'ms per s', 'worker CPU', { atMost: 1.25 }),
  cost('voter-cpu', 'ms per s', 'voter CPU', { atMost: 1.25 })
]
