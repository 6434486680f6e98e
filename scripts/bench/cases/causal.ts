/** Measures the cost of causal order, against the same traffic without it. */

import { measurePair } from '../harness/pair.ts'
import { type Case, job, rate } from './types.ts'

/** Total nodes, including the measured pair. The others send background traffic to both. */
const NODES = 10

const send = (pattern: 'one-way' | 'causal') =>
  job({ contender: 'ours', pattern, messages: 300_000, inFlight: 1_024, size: NODES })

export const causal: Case = {
  name: 'causal',
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: send('causal'),
  against: [{ name: 'unordered', job: send('one-way'), atLeast: 0.85 }]
}
