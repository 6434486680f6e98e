/** Benchmark cases for the throughput and memory use of protected messages. */

import { HEAP_HELD } from '../harness/heap.ts'
import { measurePair } from '../harness/pair.ts'
import { measureSolo } from '../harness/solo.ts'
import { type Case, job, rate } from './types.ts'

const send = (contender: string) => job({ contender, pattern: 'one-way', messages: 500_000, inFlight: 1024 })

/** Memory growth of both nodes between 50,000 and 100,000 protected messages and publications. */
export const replayWindow: Case = {
  name: 'replay-window-100000',
  unit: 'MB of heap',
  measure: measureSolo,
  value: ({ extra }) => extra![HEAP_HELD]!,
  ours: job({ contender: 'ours', pattern: 'replay-window', messages: 100_000, warmUp: 50_000 }),
  against: [{ name: 'limit', limit: 2, atMost: 1 }]
}

/** Compares messages protected by agent keys with unprotected ones. */
export const protectedOneWay: Case[] = [
  { contender: 'signed', atLeast: 0.5 },
  { contender: 'authenticated', atLeast: 0.85 },
  { contender: 'encrypted', atLeast: 0.5 }
].map(({ contender, atLeast }) => ({
  name: contender,
  unit: 'messages/s',
  measure: measurePair,
  value: rate,
  ours: send(contender),
  against: [{ name: 'unprotected', job: send('ours'), atLeast }]
}))
