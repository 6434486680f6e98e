/** Side-by-side cases: the mesh against other messaging systems through their usual Node.js clients. */
import { missingPrograms } from '../baselines/broker.ts'
import { measureInSlices, measurePair } from '../harness/pair.ts'
import { measureSolo } from '../harness/solo.ts'
import { measureStartup } from '../harness/startup.ts'
import type { Job, Pattern } from '../harness/types.ts'
import { type Case, job, p50, rate } from './types.ts'

/** A phase takes seconds, so a lost message should fail it soon. */
const DEADLINE_MS = 30_000
const IN_FLIGHT = 256
const BULK_BYTES = 64 * 1024

/** Contenders differ tenfold in speed, so each gets the same time instead of the same number of messages. */
export function timed(contender: string, pattern: Pattern, more: Partial<Job> = {}): Job {
  return job({ contender, pattern, messages: 1_000, warmUp: 1_000, seconds: { warmUp: 1, measured: 1 }, ...more })
}

export const sideBySide = {
  sideBySide: true as const,
  measure: (it: Job) => measurePair(it, DEADLINE_MS),
  measureBoth: measureInSlices,
  value: rate,
  lacks: missingPrograms('nats-server') ?? missingPrograms('openssl')
}

function loneRequest(name: string, warmUp: number, atMost: number): Case {
  const ask = (contender: string) => timed(contender, 'requests', { warmUp: 200, seconds: { warmUp, measured: 1 } })
  return {
    ...sideBySide,
    name,
    unit: 'µs p50',
    value: p50,
    ours: ask('application'),
    against: [{ job: ask('grpc'), atMost }]
  }
}

/** ZeroMQ sends a large buffer later and without a copy, so its sender cannot reuse one. */
function bulk(name: string, reuses: boolean, atLeast: number): Case {
  const send = (contender: string) => timed(contender, 'one-way', { bytes: BULK_BYTES, warmUp: 200 })
  return {
    ...sideBySide,
    name,
    unit: 'MB/s',
    value: (measurement) => (rate(measurement) * BULK_BYTES) / 1e6,
    ours: { ...send('application'), reuses },
    against: [{ job: send('zeromq'), atLeast }]
  }
}

const pipelined = (contender: string, pattern: Pattern) => timed(contender, pattern, { inFlight: IN_FLIGHT })
/** A disk's first writes are its fastest, so these runs are longer. */
const durable = (contender: string) =>
  timed(contender, 'durable', { inFlight: IN_FLIGHT, seconds: { warmUp: 2, measured: 3 } })
const start = (contender: string) => job({ contender, pattern: 'startup', messages: 1 })
const startup = { sideBySide: true as const, measure: measureStartup, ours: start('ours') }

export const peerCases: readonly Case[] = [
  {
    ...sideBySide,
    name: 'peer-publish',
    unit: 'messages/s',
    ours: timed('application', 'publish'),
    against: [{ job: timed('nats', 'one-way'), atLeast: 1.5 }]
  },
  loneRequest('peer-lone-warm', 6, 0.95),
  loneRequest('peer-lone-cold', 1, 1),
  bulk('peer-bulk', false, 0.7),
  bulk('peer-borrowed', true, 1),
  {
    ...startup,
    name: 'peer-startup-time',
    unit: 'ms',
    value: ({ seconds }) => seconds * 1_000,
    against: [{ job: start('libp2p'), atMost: 1.2 }, { job: start('libp2p-deduplicated') }]
  },
  {
    ...startup,
    name: 'peer-startup-memory',
    unit: 'MiB',
    value: ({ peakMiB }) => peakMiB,
    against: [{ job: start('libp2p'), atMost: 1.25 }, { job: start('libp2p-deduplicated') }]
  },
  {
    // The bare loop carries whole envelopes, so here both receivers read every attribute.
    ...sideBySide,
    name: 'peer-acknowledged',
    unit: 'messages/s',
    ours: pipelined('ours', 'acknowledged'),
    against: [{ job: pipelined('tls', 'acknowledged'), atLeast: 1 }]
  },
  {
    ...sideBySide,
    name: 'peer-durable',
    unit: 'messages/s',
    measure: (it) => (it.contender === 'jetstream' ? measureSolo(it) : sideBySide.measure(it)),
    ours: durable('application'),
    against: [
      // A client that writes the protocol straight to a socket shows the limit of the server.
      { job: job({ contender: 'jetstream', pattern: 'durable', messages: 250_000, inFlight: IN_FLIGHT }), atLeast: 1 },
      { job: durable('nats-jetstream'), atLeast: 1 }
    ]
  },
  {
    ...sideBySide,
    name: 'peer-requests',
    unit: 'requests/s',
    ours: pipelined('application', 'requests'),
    against: [
      { job: pipelined('nats', 'requests'), atLeast: 1.5 },
      { job: pipelined('grpc', 'requests'), atLeast: 1.5 }
    ]
  },
  {
    ...sideBySide,
    name: 'peer-one-way',
    unit: 'messages/s',
    ours: timed('application', 'one-way'),
    against: [{ job: timed('nats', 'one-way'), atLeast: 1.5 }]
  }
]
