import type { Priority } from '../../../src/index.ts'
import { measurePair } from '../harness/pair.ts'
import { type Case, job, p50, rate } from './types.ts'

const flood = (contender: string, messages: number) => job({ contender, pattern: 'one-way', messages, inFlight: 1024 })

/** Measures the gain from batching, against the same node flushing after every message. */
export const batching: Case = {
  name: 'batching',
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: flood('ours', 500_000),
  against: [{ job: flood('flushed', 100_000), atLeast: 1 }]
}

const PRIORITIES: readonly Priority[] = ['low', 'normal', 'high', 'critical']

/** Warms up nearly as long as `echo`. A plain stream has no priorities, so it is the baseline for each of them. */
const ask = (contender: string, priority: Priority) =>
  job({ contender, pattern: 'lone', messages: 5_000, warmUp: 10_000, priority })

/**
 * Checks that batching adds no latency to a single acknowledged message on an idle link. The baselines are a plain
 * libp2p stream and the node flushing after every message.
 */
export const lone = PRIORITIES.map(
  (priority): Case => ({
    name: `lone-${priority}`,
    unit: 'µs p50',
    measure: measurePair,
    value: p50,
    ours: ask('ours', priority),
    against: [
      { job: ask('plain', priority), atMost: 1.2 },
      { job: ask('flushed', priority), atMost: 1.1 }
    ]
  })
)
