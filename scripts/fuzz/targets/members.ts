/** Fuzz targets for membership, overlays and shared state. */

import * as detour from '../../../protocols/detour/codec.ts'
import * as backlogs from '../../../protocols/directory/inquiry.ts'
import { decodeHyParView, encodeHyParView } from '../../../protocols/hyparview/codec.ts'
import { FRAME as HYPARVIEW } from '../../../protocols/hyparview/constants.ts'
import type { HyParViewMessage } from '../../../protocols/hyparview/messages.ts'
import * as overlay from '../../../protocols/overlay/codec.ts'
import type { OverlayMessage, OverlayRecord } from '../../../protocols/overlay/messages.ts'
import { FOUNDING_VALUE } from '../../../protocols/overlay/messages.ts'
import { pack, unpack } from '../../../protocols/overlay/pack.ts'
import * as records from '../../../protocols/overlay/record.ts'
import * as plumtree from '../../../protocols/plumtree/codec.ts'
import * as rates from '../../../protocols/rate-limits/codec.ts'
import { Kind as RATES } from '../../../protocols/rate-limits/constants.ts'
import type { RateMessage } from '../../../protocols/rate-limits/messages.ts'
import { decodeNotice, encodeNotice } from '../../../protocols/relay-notice/codec.ts'
import { holderRecords } from '../../../src/membership/holder-store.ts'
import { decodePeerRecord, encodePeerRecord } from '../../../src/membership/stored-peers.ts'
import { BUCKETS_RECORD } from '../../../src/rate-limits/stored-buckets.ts'
import { frame, framed, type Target, target } from './target.ts'

const peer = '12D3KooWPeer'
const [incarnation, refutation, expires, version] = [1_700_000_000_000, 1, 1_700_000_600_000, 7]
const member: OverlayRecord = {
  peer,
  name: 'node',
  region: 'eu',
  zone: undefined,
  addresses: ['/ip4/10.0.0.1/tcp/4001'],
  incarnation,
  expires
}
const signed = records.encodeSignedRecord(records.encodeRecord(member), new Uint8Array(64).fill(1))

const claims: readonly OverlayMessage[] = [
  {
    kind: 'digest',
    reply: true,
    complete: true,
    more: false,
    room: 4_000,
    region: 'eu',
    zone: undefined,
    others: 1_000,
    buckets: [3, 255],
    hash: 2 ** 40,
    items: [{ peer, incarnation, refutation, state: 'alive', expires, version }]
  },
  { kind: 'buckets', hashes: Array.from({ length: 256 }, (_, i) => i * 2 ** 24) },
  { kind: 'heartbeat', hash: 2 ** 40, next: 2_500 },
  {
    kind: 'delta',
    last: true,
    standing: 'joined',
    items: [
      {
        peer,
        incarnation,
        refutation,
        state: 'suspect',
        accuser: 'other',
        record: { record: member, blob: signed },
        from: 0,
        to: 7,
        done: true,
        full: false,
        floor: 0,
        entries: [
          { key: 'agent/echo', version: 3, value: { tags: ['a'] } },
          { key: 'agent/gone', version: 7, value: undefined }
        ]
      }
    ]
  },
  { kind: 'ack', incarnation, version, held: true, last: false },
  { kind: 'ping', seq: 1 },
  { kind: 'pingRequest', seq: 2, target: peer },
  { kind: 'busyResponse', seq: 2, target: peer }
]

const neighbours: readonly HyParViewMessage[] = [
  { kind: 'join' },
  { kind: 'forward-join', peer, ttl: 3 },
  { kind: 'neighbour', room: 2, inherited: false },
  { kind: 'neighbour-reply', accepted: true, full: false },
  { kind: 'disconnect', alive: true, heir: peer },
  { kind: 'shuffle', path: [peer], ttl: 2, peers: ['a', 'b'] },
  { kind: 'shuffle-reply', path: [], alone: false, peers: ['c'] }
]

const addresses: readonly [string, readonly string[]][] = [[peer, ['/ip4/10.0.0.1/tcp/1']]]

const session = { id: 'tools', session: 7, seq: 1, ack: 0, departed: [9], buckets: [['echo', 1.5]], rest: 2 } as const
const ask = { key: 'echo', number: 3, needs: [1, 5], ahead: 2, patient: true }
const tokens: readonly RateMessage[] = [
  { kind: 'report', ...session, clock: 4.5, settled: true, informed: false, asks: [ask] },
  { kind: 'update', ...session, reach: 10, grants: [{ key: 'echo', number: 3, tokens: 6, until: 9.5, remaining: 4 }] },
  { kind: 'reset', id: 'tools' }
]

export const members: readonly Target[] = [
  target({
    name: 'relay notice',
    read: decodeNotice,
    write: encodeNotice,
    values: [{ limit: 'peers', value: 0, peer: 'p' }]
  }),
  target({
    name: 'remembered peers',
    read: decodePeerRecord,
    write: encodePeerRecord,
    values: [
      {
        tag: 'a',
        origin: { restore: '', file: '', seeds: [peer] },
        peers: [{ peer, tag: 'b', addresses: [`/p2p/${peer}`], since: 1, seenAt: 2 }]
      }
    ]
  }),
  target({
    name: 'remembered holders',
    read: holderRecords.decode,
    write: holderRecords.encode,
    values: [
      {
        format: 1,
        holders: [
          ['item', { peer, name: 'office', until: 7, asOf: 5, summary: { floor: 0, size: 3, heads: [[1, 2]] } }]
        ],
        away: [[peer, { name: 'office', incarnation: 1, until: 7, isAwaited: true, instances: [['agent', 'a', [1]]] }]]
      }
    ]
  }),
  target({
    name: 'overlay',
    read: framed(overlay.decodeMessage),
    write: (message) => frame(overlay.encodeMessage(message)),
    values: claims
  }),
  target({ name: 'overlay record', read: records.decodeRecord, write: records.encodeRecord, values: [member] }),
  target({
    name: 'overlay signed record',
    read: records.decodeSignedRecord,
    write: ({ bytes, signature }) => records.encodeSignedRecord(bytes, signature),
    inputs: [signed]
  }),
  target({
    name: 'hyparview',
    read: framed((kind, body) => {
      const known = new Map<string, readonly string[]>()
      const message = decodeHyParView(kind, body, (peer, addresses) => known.set(peer, addresses))
      // A join frame is the only source of the joining peer's id.
      return { message, known, self: kind === HYPARVIEW.join ? [...known.keys()][0]! : '' }
    }),
    write: ({ message, known, self }) => frame(encodeHyParView(message, self, (peer) => known.get(peer) ?? [])),
    values: neighbours.map((message) => ({ message, known: new Map(addresses), self: peer }))
  }),
  target({
    name: 'plumtree gossip',
    read: (body) => {
      const { channel, payload, hops, id } = new plumtree.Gossip(body)
      return { channel, payload, hops, id }
    },
    inputs: [plumtree.encodeGossip('phoenix/1', new Uint8Array(20).fill(9), 3)]
  }),
  target({
    name: 'plumtree announcements',
    read: plumtree.decodeHave,
    write: plumtree.encodeHave,
    values: [[{ id: 'sixteen letters!', hops: 4 }]]
  }),
  target({
    name: 'plumtree channels',
    read: plumtree.decodeChannels,
    write: plumtree.encodeChannels,
    values: [undefined, [], ['phoenix/1', 'phoenix/2']]
  }),
  target({
    name: 'plumtree offer',
    read: plumtree.decodeOffer,
    write: plumtree.encodeOffer,
    values: [{ id: 'x'.repeat(16), channel: 'phoenix/1' }]
  }),
  target({ name: 'plumtree graft', read: plumtree.decodeGraft, write: plumtree.encodeGraft, values: [undefined] }),
  target({
    name: 'detour',
    read: detour.decodeRequest,
    write: (request) => (request === undefined ? new Uint8Array(1) : detour.encodeRequest(request)),
    values: [{ target: peer, ttl: 2, path: ['origin', 'relay'] }]
  }),
  target<backlogs.BacklogMessage>({
    name: 'directory backlogs',
    read: framed(backlogs.decodeBacklog),
    write: (message) => frame({ kind: backlogs.Kind[message.kind], body: backlogs.encodeBacklog(message) }),
    values: [
      { kind: 'inquiry', id: 1, name: 'worker' },
      {
        kind: 'answer',
        id: 1,
        provides: false,
        hasBacklog: true,
        hosts: [[peer, ['/ip4/127.0.0.1/tcp/1']]],
        referrals: [[peer, []]]
      }
    ]
  }),
  target({
    name: 'founding entry',
    read: (bytes) => FOUNDING_VALUE.decode(unpack(bytes)),
    write: (value) => pack(FOUNDING_VALUE.encode(value) ?? null),
    values: [{ awaits: [peer], leads: [[7, peer]] }]
  }),
  target({
    name: 'stored rate-limit buckets',
    read: BUCKETS_RECORD.decode,
    write: BUCKETS_RECORD.encode,
    values: [
      {
        format: 1,
        savedAt: 5,
        rest: 0,
        reserved: [{ node: 1, mark: 2, share: 0.25, left: 0.5, until: 7 }],
        buckets: [['echo', 1.5]]
      }
    ]
  }),
  target({
    name: 'rate-limits',
    read: framed(rates.decodeRateMessage),
    write: (message) => frame({ kind: RATES[message.kind], body: rates.encodeRateMessage(message) }),
    values: tokens
  })
]
