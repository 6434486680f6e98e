/** Benchmark cases for real-time request latency, with and without packet loss. */

import { missingForLoss } from '../harness/lossy.ts'
import { measurePair } from '../harness/pair.ts'
import { type Case, job, p50, p99 } from './types.ts'

const ask = (contender: string) => job({ contender, pattern: 'requests', messages: 20_000, warmUp: 15_000 })

/** One real-time request at a time. */
const median: Case = {
  name: 'datagram-p50',
  unit: 'µs',
  measure: measurePair,
  value: p50,
  ours: ask('datagram'),
  against: [{ job: ask('plain'), atMost: 0.7 }, { job: ask('ours') }]
}

/** Uses few messages, because each lost packet stalls a stream for 200 ms. */
const lossy = (contender: string) => job({ contender, pattern: 'requests', messages: 1_000, loss: 0.05 })

/** Tail latency with 5 % packet loss in each direction. */
const tail: Case = {
  ...median,
  name: 'datagram-lossy-p99',
  lacks: missingForLoss(),
  value: p99,
  ours: lossy('datagram'),
  against: [{ job: lossy('plain'), atMost: 0.3 }]
}

export const datagram: readonly Case[] = [median, tail]
