/** Fuzz targets for consensus, gossip and ordering. */

import * as causality from '../../../protocols/causality/codec.ts'
import { DeliveryPath, DestinationKind } from '../../../protocols/causality/constants.ts'
import { parseAnnouncement } from '../../../protocols/consensus/announcement.ts'
import * as consensus from '../../../protocols/consensus/codec.ts'
import { decodeAnnouncement } from '../../../protocols/consensus/inquiry.ts'
import type { Call } from '../../../protocols/consensus/messages.ts'
import { parseVoterReport, VOTER_CALLS } from '../../../protocols/consensus/voter-report.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { decodeGossip, encodeGossip } from '../../../protocols/gossip/codec.ts'
import { BUCKETS } from '../../../protocols/gossip/constants.ts'
import { decodeChanges, decodeSeen, encodeChanges, encodeSeen } from '../../../protocols/gossip/map-codec.ts'
import type { GossipMessage, MapChange, Seen } from '../../../protocols/gossip/messages.ts'
import { BatchWriter, openPacket, packetToSign, readRumours, sealPacket } from '../../../protocols/gossip/packet.ts'
import { decodeCall, encodeCall } from '../../../protocols/paged-groups/codec.ts'
import * as raft from '../../../protocols/raft/codec.ts'
import { MAX_BEATS } from '../../../protocols/raft/constants.ts'
import type { Configuration, GroupMessage } from '../../../protocols/raft/messages.ts'
import { decodeStoreList, encodeStoreList } from '../../../protocols/raft/stores.ts'
import {
  decodeRecovery,
  decodeStores,
  encodeRecovery,
  encodeStores
} from '../../../src/consensus/replica/store/records.ts'
import { frame, framed, type Target, target } from './target.ts'

const candidate = {
  id: undefined,
  expect: 3,
  proposal: undefined,
  voters: [],
  term: 0,
  member: false,
  companions: undefined
}

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values)
const group = { group: 'registers', term: 5 }
const configuration: Configuration = { voters: ['a', 'b'], outgoing: ['c'], learners: ['d'] }

const replicas: readonly (readonly GroupMessage[])[] = [
  [
    {
      ...group,
      kind: 'append',
      prevIndex: 8,
      prevTerm: 4,
      commit: 7,
      entries: [
        { kind: 'command', data: bytes(1, 2, 3), index: 9, term: 4 },
        { kind: 'empty', index: 10, term: 5 },
        { kind: 'configuration', configuration, index: 11, term: 5 }
      ]
    }
  ],
  [{ ...group, kind: 'append-reply', index: 9, rejected: { index: 3, term: 2 } }],
  [{ ...group, kind: 'vote', pre: true, force: false, lastIndex: 11, lastTerm: 5 }],
  [{ ...group, kind: 'vote-reply', pre: false, granted: true }],
  [{ ...group, kind: 'timeout-now' }],
  [
    {
      ...group,
      kind: 'snapshot',
      meta: { index: 11, term: 5, configuration },
      offset: 2,
      total: 9,
      data: bytes(4, 5)
    }
  ],
  [{ ...group, kind: 'snapshot-reply', index: 11, received: 4 }],
  new Array<GroupMessage>(2).fill({ ...group, kind: 'heartbeat', commit: 7, round: 3 }),
  new Array<GroupMessage>(2).fill({ ...group, kind: 'heartbeat-reply', round: 3 })
]

const stores = [
  { peer: 'a', store: '0f'.repeat(16), first: '0f'.repeat(16), serial: 0 },
  { peer: 'b', store: 'a1'.repeat(16), first: '27'.repeat(16), serial: 300 }
]

function encodeReplicas(messages: readonly GroupMessage[]): raft.Frame {
  const [first] = messages
  if (messages.length > MAX_BEATS) throw new RangeError('decoded more items than one frame can hold')
  if (first!.kind === 'heartbeat') return raft.encodeHeartbeats(messages as raft.Heartbeat[])
  if (first!.kind === 'heartbeat-reply') return raft.encodeHeartbeatReplies(messages as raft.HeartbeatReply[])
  return raft.encodeMessage(first as Parameters<typeof raft.encodeMessage>[0])
}

const calls: readonly Call[] = [
  { id: 1, op: 'propose', command: bytes(1, 2) },
  { id: 2, op: 'index' },
  { id: 3, op: 'read', least: 9, part: 'map', question: bytes(0xa1, 0x61) },
  { id: 4, op: 'await', part: 'map', question: bytes(1), known: bytes(2) },
  { id: 5, op: 'follow', from: 3, bytes: 1_000, part: 'map' },
  { id: 6, op: 'change', voters: ['a'], learners: [] },
  { id: 7, op: 'transfer', to: undefined },
  { id: 8, op: 'snapshot' }
]

const seen: Seen = [['peer/1', [1, 4, 6, 6]]]
const changes: readonly MapChange[] = [
  { key: 'k', cell: { key: 'k', writer: 'peer/1', number: 3, time: 1_700, value: bytes(1) }, over: [] },
  { key: 'gone', cell: undefined, over: [{ writer: 'peer/2', number: 1 }] }
]

function packet(text: string): Uint8Array {
  const batch = new BatchWriter()
  batch.add('news', Buffer.from(text))
  batch.add('news', bytes(1))
  const header = { origin: 'peer', life: 7, number: 3, oldest: 2, time: 1_700, ttl: 60_000, fanout: 3 }
  return sealPacket(packetToSign(header, batch.finish()), bytes(1, 2, 3, 4))
}

const absent = { peer: 'b', name: 'edge', until: 2, asOf: 1, summary: { floor: 0, size: 1, heads: [[7, 1]] } } as const

const rumours: readonly GossipMessage[] = [
  { kind: 'compare', sum: 12 },
  {
    kind: 'digest',
    reply: true,
    stopping: false,
    lives: [{ origin: 'peer', life: 7, heard: [1, 3] }],
    evicted: [['config.changed', 9]]
  },
  { kind: 'packet', packet: openPacket(packet('short')), hops: 2, age: 12 },
  { kind: 'map-compare', map: 'flags', sum: 4, version: 9 },
  {
    kind: 'map-digest',
    map: 'flags',
    reply: false,
    token: 5,
    sums: new Array(BUCKETS).fill(1),
    floor: 2,
    seen,
    rest: [8]
  },
  { kind: 'map-confirm', map: 'flags', version: 9 },
  { kind: 'map-changes', map: 'flags', changes },
  {
    kind: 'map-census',
    map: 'flags',
    token: 5,
    version: 9,
    ready: true,
    changedAt: 5,
    extent: 'whole',
    floor: 2,
    seen,
    buckets: [{ bucket: 3, dots: [{ writer: 'w', number: 1 }] }]
  }
]

const dependency = { kind: DestinationKind.topic, destination: 'news', producer: 'peer', epoch: 3, number: 9 } as const

export const groups: readonly Target[] = [
  target({
    name: 'raft',
    read: framed(raft.decodeMessages),
    write: (messages) => frame(encodeReplicas(messages)),
    values: replicas.map((messages) => [...messages])
  }),
  target({
    name: 'raft recovery record',
    read: decodeRecovery,
    write: encodeRecovery,
    values: [
      { restored: true, request: 'id', restoreId: 'id', recoveryIndex: 2 ** 50, announcer: 'a', former: ['a', 'b'] }
    ],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'raft store list',
    read: decodeStoreList,
    write: encodeStoreList,
    values: [{ group: 'registers', reply: true, version: 3, pair: true, stores }]
  }),
  target({
    name: 'raft store record',
    read: decodeStores,
    write: encodeStores,
    values: [{ entries: stores, origin: '0f'.repeat(16) }],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'consensus calls',
    read: consensus.decodeCalls,
    write: consensus.encodeCalls,
    values: [{ group: 'registers', calls }, ...calls.map((call) => ({ group: 'g', calls: [call] }))]
  }),
  target({
    name: 'consensus answers',
    read: consensus.decodeAnswers,
    write: consensus.encodeAnswers,
    values: [
      [{ id: 1, index: 9, term: 5, value: bytes(0xc3), rest: 0 }],
      [{ id: 1, index: 2 ** 50 + 9, term: 2 ** 50, value: bytes(0xc3), rest: 0 }],
      [{ id: 2, code: 'ERR_NOT_LEADER', message: 'ask another', leader: 'a', members: ['a', 'b'] }]
    ]
  }),
  target({
    name: 'consensus progress query',
    read: consensus.decodeProgressQuery,
    write: consensus.encodeProgressQuery,
    values: [{ group: 'orders' }]
  }),
  target({
    name: 'consensus progress',
    read: consensus.decodeGroupProgress,
    write: consensus.encodeGroupProgress,
    values: [{ group: 'orders', committing: true, catchingUp: false }]
  }),
  target({
    name: 'consensus cancellation',
    read: consensus.decodeCancel,
    write: consensus.encodeCancel,
    values: [[1, 2, 3]]
  }),
  target({
    name: 'control plane announcement',
    read: decodeAnnouncement,
    write: (announcement) => pack(announcement),
    values: [
      { ...candidate, proposal: { id: '0123456789abcdef', founders: ['a', 'b', 'c'], confirmed: false } },
      { ...candidate, id: '', companions: { jobs: { voters: ['a'], member: true, complete: true, applied: 7 } } }
    ]
  }),
  target({
    name: 'control plane entry',
    read: (input) => parseAnnouncement(unpack(input)),
    write: (announcement) => pack(announcement),
    values: [{ ...candidate, disk: { free: 1, capacity: 2, limit: 3 } }]
  }),
  target({
    name: 'voter call',
    read: (input) => decodeCall(VOTER_CALLS, input),
    inputs: [
      encodeCall({ op: 'report', group: 'jobs' }),
      encodeCall({ op: 'report', group: 'jobs', handover: { term: 2, distance: 80.5 } })
    ]
  }),
  target({
    name: 'voter report',
    read: (input): unknown => parseVoterReport(unpack(input)),
    write: (report) => pack(report),
    values: [
      { state: 'following', commit: 9, applied: 7, voters: ['a', 'b', 'c'], outgoing: ['a'] },
      { state: 'following', commit: 9, applied: 9, voters: ['a', 'b', 'c'], outgoing: [], distance: 5.5, chosenIn: 3 }
    ]
  }),
  target({
    name: 'gossip',
    read: framed(decodeGossip),
    write: (message) => frame(encodeGossip(message)),
    values: [
      ...rumours,
      { kind: 'map-inquiry', map: 'flags' },
      {
        kind: 'map-holders',
        map: 'flags',
        holds: true,
        away: [absent],
        others: [{ peer: 'a', addresses: ['/memory/a'] }]
      },
      { kind: 'absent-copies', records: [['gossip-map/flags', absent]] }
    ] satisfies GossipMessage[]
  }),
  target({
    name: 'gossip packet',
    read(input) {
      const told: unknown[] = []
      readRumours(openPacket(input), (topic, message) => told.push([topic, message]))
      return told
    },
    inputs: [packet('short'), packet('long '.repeat(200))],
    codes: ['ERR_MALFORMED', 'ERR_MESSAGE_TOO_LARGE']
  }),
  target({ name: 'gossip changes', read: decodeChanges, write: encodeChanges, values: [[...changes]] }),
  target({ name: 'gossip versions', read: decodeSeen, write: encodeSeen, values: [seen] }),
  target({
    name: 'causality statements',
    read: causality.decodeStatements,
    write: causality.encodeStatements,
    values: [[{ producer: 'peer', epoch: 3, number: 9 }]]
  }),
  target({
    name: 'causality missing',
    read: causality.decodeMissing,
    write: causality.encodeMissing,
    values: [{ epoch: 3, way: DeliveryPath.broadcast, passed: 4, number: 6 }]
  }),
  target({
    name: 'causality coming',
    read: causality.decodeComing,
    write: ({ epoch, way }) => causality.encodeComing(epoch, way),
    values: [{ epoch: 3, way: DeliveryPath.link }]
  }),
  target({
    name: 'causality clock query',
    read: causality.decodeClockQuery,
    write: causality.encodeClockQuery,
    values: [{ token: 3_000, first: 9 }]
  }),
  target({
    name: 'causality clock answer',
    read: causality.decodeClockAnswer,
    write: causality.encodeClockAnswer,
    values: [{ token: 3_000, time: 1_700_000_000_000 }]
  }),
  target({
    name: 'causality fill',
    read: causality.decodeFill,
    write: causality.encodeFill,
    values: [{ epoch: 3, way: DeliveryPath.reliable, previous: 4, number: 6, dependencies: [dependency] }]
  })
]
