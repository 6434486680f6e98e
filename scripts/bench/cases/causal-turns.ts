import { measurePair } from '../harness/pair.ts'
import { type Case, job, rate } from './types.ts'

const send = (contender: string) => job({ contender, pattern: 'one-way', messages: 500_000, inFlight: 1024, size: 10 })

/**
 * Measures the worst case for causal order: one node sends to ten others in turn, so every message carries nine new
 * dependencies. The goal is a throughput loss of at most 15%.
 */
export const causalTurns: Case = {
  name: 'causal-turns',
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: send('causal'),
  against: [{ job: send('unordered'), atLeast: 0.85 }]
}
