/** Fuzz targets for nested structures and for the libp2p messages that the node parses itself. */

import { multiaddr } from '@multiformats/multiaddr'
import { newestHostRecord } from '../../../protocols/directory/host-record.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { readAbsentEntry, readStoredEntry } from '../../../protocols/overlay/stored-copies.ts'
import { parsePipelineStats, parseProcessReply } from '../../../protocols/pipeline/messages.ts'
import { readRateEntry } from '../../../protocols/rate-limits/codec.ts'
import { decodeCommand, encodeCommand } from '../../../src/consensus/core/state/command.ts'
import { publicationOf } from '../../../src/consensus/total-order/sequence-reader.ts'
import {
  Punch,
  punchFields,
  readPunch,
  readRequest,
  readResponse,
  requestFields
} from '../../../src/network/nat/messages.ts'
import { decodeFields, encodeFields, type Field } from '../../../src/network/nat/protobuf.ts'
import {
  readChannels,
  readClosedSubscriptions,
  readCursorDeletion,
  readCursorInterest,
  readInterest,
  readQueueInterest
} from '../../../src/pubsub/core/interest.ts'
import { frame, framed, type Target, target } from './target.ts'

/** Creates a target for a parser of decoded MessagePack values. */
function structure<T>(name: string, read: (value: unknown) => T, ...values: readonly T[]): Target {
  return target<T>({ name, read: (input) => read(unpack(input)), write: pack, values })
}

const error = { name: 'Error', code: 'E_OWN', message: 'no', retryable: false }
const stage = {
  name: 'parse',
  agent: 'parser',
  in: 4,
  out: 3,
  failed: 1,
  retried: 0,
  skipped: 1,
  deadLettered: 0,
  queued: 0,
  running: 0,
  latency: { count: 3, p50: 1.5, p90: 2, p99: 3, max: 3 }
}
const READERS = [readPunch, readRequest, readResponse]
const addresses = [multiaddr('/ip4/55.0.0.1/tcp/4001')]

export const structures: readonly Target[] = [
  structure(
    'pipeline reply',
    parseProcessReply,
    { status: 'done', sequence: 4, result: [1] },
    { status: 'lost', sequence: 5, reason: 'skipped', stage: 'parse', attempts: 3, error }
  ),
  structure('pipeline statistics', parsePipelineStats, {
    id: 'orders',
    entered: 4,
    completed: 3,
    inFlight: 1,
    highWatermark: 4,
    stages: [stage]
  }),
  structure('rate-limits announcement', readRateEntry, {
    capacity: 10,
    refillRate: 0.5,
    burst: 20,
    life: 1,
    since: 7,
    reserved: [{ node: 1, mark: 2, share: 0.25, left: 0.5, until: 7 }],
    informed: true
  }),
  structure('overlay stored copy', readStoredEntry, {
    keep: 1_000,
    until: 7,
    asOf: 5,
    summary: { floor: 0, size: 3, heads: [[1, 2]] }
  }),
  structure('overlay absent holder', readAbsentEntry, [
    { peer: 'peer', name: 'office', until: 7, asOf: 5, summary: { floor: 0, size: 3, heads: [[1, 2]] } }
  ]),
  structure('publish-subscribe interest', readInterest, { pattern: 'news.*', count: 2, linked: false }),
  structure(
    'publish-subscribe cursor interest',
    readCursorInterest,
    { pattern: 'news.*', agent: 'reader', kind: 'live', seeks: false },
    { pattern: 'news.>', agent: 'reader', name: 'audit', kind: 'durable', seeks: true }
  ),
  target({
    name: 'publish-subscribe cursor deletion',
    read: (input) => readCursorDeletion(unpack(input)),
    write: (deleted) => pack({ deleted }),
    values: [
      { pattern: 'news.*', agent: 'reader', name: 'audit', peer: 'peer' },
      { pattern: 'jobs', queue: 'pool' }
    ]
  }),
  target({
    name: 'publish-subscribe queue interest',
    read: (input) => readQueueInterest(unpack(input)),
    inputs: [pack({ pattern: 'jobs', queue: 'pool', member: 1, acknowledges: true, created: 7, durable: true })]
  }),
  target({
    name: 'publish-subscribe closed subscriptions',
    read: (input) => readClosedSubscriptions(unpack(input)),
    write: (all) =>
      pack(all.map((one) => [one.peer, one.agent, one.name, one.pattern, one.kind === 'replicated', one.idle])),
    values: [
      [{ peer: 'peer', agent: 'reader', name: 'audit', pattern: 'news.*', kind: 'durable', seeks: false, idle: 7 }]
    ]
  }),
  structure('publish-subscribe channels', (value) => [...readChannels(value)], [1, 2, 63]),
  target({
    name: 'totally ordered publication',
    read: (input) => publicationOf(unpack(input)),
    inputs: [pack(['news', new Uint8Array(3), 'peer', 1, ['pool', 7, 2], ['audit', null, 0]])]
  }),
  target({
    name: 'consensus command',
    read: decodeCommand,
    write: encodeCommand,
    values: [{ session: 4, number: 2, oldest: 1, part: 'map', body: ['set', 'a', 1] }]
  }),
  target({ name: 'directory records', read: (input) => newestHostRecord([input, input]), inputs: [new Uint8Array(9)] }),
  target<{ kind: number; fields: Field[]; message: string }>({
    name: 'libp2p address translation',
    read: framed((kind, body) => {
      const fields = decodeFields(body)
      return { kind, fields, message: String(READERS[kind % READERS.length]!(fields)) }
    }),
    write: ({ kind, fields }) => frame({ kind, body: encodeFields(fields) }),
    inputs: [punchFields(Punch.connect, addresses), requestFields(addresses, 7n)].map((fields, kind) =>
      frame({ kind, body: encodeFields(fields) })
    )
  })
]
