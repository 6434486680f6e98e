import { measurePair } from '../harness/pair.ts'
import { type Case, job, rate } from './types.ts'

const ask = (contender: string) => job({ contender, pattern: 'requests', messages: 20_000, inFlight: 32 })

/** Compares the HTTP/2 gateway with a bare HTTP/2 server. */
export const http2Requests: Case = {
  name: 'http2-requests',
  unit: 'requests/s',
  measure: measurePair,
  value: rate,
  ours: ask('http2'),
  against: [{ job: ask('bare-http2'), atLeast: 0.9 }]
}

export const http1Requests: Case = {
  ...http2Requests,
  name: 'http1-requests',
  ours: ask('http1'),
  against: [{ job: ask('bare-http1'), atLeast: 0.8 }]
}

const KIB_64 = 65_536
const transfer = (contender: string) => job({ contender, pattern: 'one-way', messages: 4_096, bytes: KIB_64 })

/** One request with 256 MiB in it. */
export const http2Bulk: Case = {
  name: 'http2-bulk',
  unit: 'MB/s',
  measure: measurePair,
  value: ({ messages, seconds }) => (messages * KIB_64) / seconds / 1e6,
  ours: transfer('http2'),
  against: [{ job: transfer('bare-http2') }]
}
