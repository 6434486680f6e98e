/** Benchmark cases for QUIC and for large streams. */

import { measurePair } from '../harness/pair.ts'
import type { Measurement } from '../harness/types.ts'
import { type Case, job, rate } from './types.ts'

const MIB = 2 ** 20
const PART = MIB / 16

/** Compares agents over QUIC with hand-written loops over the same streams and over the QUIC package's own. */
export const quicOneWay: Case = {
  name: 'quic-one-way',
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: job({ contender: 'quic', pattern: 'one-way', messages: 500_000, inFlight: 1024 }),
  against: [
    { job: job({ contender: 'quic-batched', pattern: 'one-way', messages: 300_000 }), atLeast: 0.95 },
    { job: job({ contender: 'quic-packaged', pattern: 'one-way', messages: 300_000 }) }
  ]
}

const stream = (contender: string, bytes: number) =>
  job({ contender, pattern: 'stream', messages: bytes / PART, bytes: PART })

/** Compares automatic transport selection for large data with each transport alone. */
export const streamed: Case = {
  name: 'stream-1GiB',
  unit: 'MB/s',
  measure: measurePair,
  value: ({ messages, seconds }: Measurement) => (messages * PART) / seconds / 1e6,
  ours: stream('choosing', 1024 * MIB),
  against: [
    { name: 'tcp', job: stream('ours', 1024 * MIB), atLeast: 0.95 },
    { job: stream('quic', 1024 * MIB), atLeast: 0.95 }
  ]
}

/** Streaming sixteen times as much data must not use more memory. */
export const streamMemory: Case[] = ['ours', 'quic'].map((contender) => ({
  name: `stream-memory-${contender === 'ours' ? 'tcp' : contender}`,
  unit: 'MiB resident',
  measure: measurePair,
  value: ({ peakMiB }: Measurement) => peakMiB,
  ours: stream(contender, 1024 * MIB),
  against: [{ name: '64 MiB', job: stream(contender, 64 * MIB), atMost: 1.25 }]
}))
