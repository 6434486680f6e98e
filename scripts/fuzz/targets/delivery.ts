/** Fuzz targets for link framing and the messaging protocols. */

import * as datagram from '../../../protocols/datagram/codec.ts'
import {
  decodeAnswer as decodeDescriptions,
  decodeQuery,
  encodeDescription,
  encodeQuery
} from '../../../protocols/discovery/codec.ts'
import { Cursor } from '../../../protocols/envelope/bytes/varint.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { FrameReader } from '../../../protocols/framing/frame-reader.ts'
import { FrameWriter } from '../../../protocols/framing/frame-writer.ts'
import * as framing from '../../../protocols/framing/messages.ts'
import { parseHandlerReport } from '../../../protocols/jobs/handler-report.ts'
import { operationId, parseDurations, parseOperations } from '../../../protocols/jobs/operations.ts'
import { parseReservation, parseSlots } from '../../../protocols/jobs/reservation.ts'
import * as pointToPoint from '../../../protocols/point-to-point/codec.ts'
import { decodeClock, encodeClock } from '../../../protocols/publish-subscribe/clock-codec.ts'
import * as pubsub from '../../../protocols/publish-subscribe/codec.ts'
import { addPieces, joinPieces, piecesOf } from '../../../protocols/publish-subscribe/compact-frame.ts'
import * as cursors from '../../../protocols/publish-subscribe/cursor-codec.ts'
import * as log from '../../../protocols/publish-subscribe/log-codec.ts'
import { decodeMissed, encodeMissed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import * as queue from '../../../protocols/publish-subscribe/queue-codec.ts'
import * as requestResponse from '../../../protocols/request-response/codec.ts'
import * as listings from '../../../protocols/subscriber-listings/codec.ts'
import { type Target, target, Unequal } from './target.ts'

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values)

type Frame = readonly [kind: number, body: Uint8Array]

function framesIn(chunks: readonly Uint8Array[]): Frame[] {
  const frames: Frame[] = []
  const reader = new FrameReader(1 << 16, (kind, body) => frames.push([kind, body.slice()]))
  for (const chunk of chunks) reader.push(chunk)
  return frames
}

/** Checks that the frames do not depend on chunk boundaries. */
function readFrames(input: Uint8Array): Frame[] {
  const frames = framesIn([input])
  const crumbs = framesIn(Array.from(input, (_, at) => input.slice(at, at + 1)))
  if (crumbs.length !== frames.length) throw new Unequal(frames, crumbs)
  return frames
}

function writeFrames(frames: readonly Frame[]): Uint8Array {
  const writer = new FrameWriter(1 << 16)
  const batches = frames.map(([kind, body]) => {
    const at = writer.begin(kind, body.length)
    writer.buffer.set(body, at)
    writer.end(at + body.length)
    return writer.seal().slice()
  })
  return Buffer.concat(batches)
}

function cursor<T>(read: (cursor: Cursor) => T): (input: Uint8Array) => T {
  return (input) => read(new Cursor().open(input))
}

function written(most: number, write: (out: Buffer) => number): Uint8Array {
  const out = Buffer.alloc(most)
  return out.subarray(0, write(out))
}

const batch = new pubsub.BatchWriter()
batch.add('news', bytes(1, 2, 3), bytes(9))
batch.add('news', bytes(4))
const messages = batch.finish()

const compact = new pubsub.BatchWriter({ compact: true })
compact.add('news', bytes(1, 0, 2, 7, 7, 1, 2, 3), bytes(9))
compact.add('news', bytes(1, 0, 2, 7, 7, 4), pubsub.SAME_STAMP)
compact.add('sport', bytes(0x21, 0, 1, 8, 5))
compact.add('sport', bytes(6))

const header = { session: 5, log: 3, isStored: true, isEnding: false, history: [{ run: 1_700, sequence: 9 }] }

const packet = {
  publisher: 'peer',
  epoch: 3,
  time: 1_700,
  channel: 2,
  number: 1,
  ask: { token: 4, peers: ['a'] },
  batch: messages
}
const error = { name: 'RoutingError', code: 'ERR_NO_HANDLER', message: 'nobody', retryable: false, thrown: false }
const advice = { transient: true, retryAfter: 1_500, steps: 2, maxRetries: 5, retryDelay: 0.5, retryFor: 60_000 }
const key = new Uint8Array(32).fill(7)

export const delivery: readonly Target[] = [
  target({
    name: 'frames',
    read: readFrames,
    write: writeFrames,
    values: [
      [
        [0x10, bytes(1, 2, 3)],
        [0x90, new Uint8Array(200)]
      ]
    ],
    codes: ['ERR_MALFORMED', 'ERR_MESSAGE_TOO_LARGE']
  }),
  target({
    name: 'hello',
    read: framing.decodeHello,
    write: framing.encodeHello,
    values: [
      {
        frames: 100,
        bytes: 100_000,
        maxFrame: 1 << 20,
        runtime: 'javascript',
        formats: ['messagepack'],
        compressions: ['gzip'],
        resumes: true
      }
    ]
  }),
  target({
    name: 'progress',
    read: framing.decodeProgress,
    write: framing.encodeProgress,
    values: [{ received: 100_000, backlogged: true }]
  }),
  target({
    name: 'credit',
    read: framing.decodeCredit,
    write: framing.encodeCredit,
    values: [{ frames: 9, bytes: 100_000 }]
  }),
  target({
    name: 'point-to-point acknowledgement',
    read(input) {
      const ranges: number[] = []
      pointToPoint.decodeAck(input, 1_000, (first, last) => ranges.push(first, last))
      return ranges
    },
    write: pointToPoint.encodeAck,
    values: [[1, 4, 6, 9]]
  }),
  target({
    name: 'point-to-point refusal',
    read: pointToPoint.decodeNak,
    write: pointToPoint.encodeNak,
    values: [
      { sequence: 4, error, delay: 100 },
      { sequence: 5, error: { ...error, advice }, delay: undefined }
    ]
  }),
  target({
    name: 'point-to-point place',
    read: cursor(pointToPoint.readProducerSequence),
    write: (place) => written(pointToPoint.MAX_PLACE_BYTES, (out) => pointToPoint.writeProducerSequence(out, 0, place)),
    values: [{ epoch: 1_700, number: 9, floor: 3 }]
  }),
  target({
    name: 'point-to-point number',
    read: pointToPoint.decodeNumber,
    write: pointToPoint.encodeNumber,
    values: [300]
  }),
  target({
    name: 'point-to-point flow',
    read: pointToPoint.decodeFlow,
    write: pointToPoint.encodeFlow,
    values: [pointToPoint.flowOf('echo', 'order')]
  }),
  target<ReturnType<typeof requestResponse.decodeFail>>({
    name: 'request-response failure',
    read: requestResponse.decodeFail,
    write: ({ call, error }) => requestResponse.encodeFail(call, error),
    values: [
      { call: 4, error },
      { call: 5, error: { ...error, detailsJson: '{"data":1}' } },
      { call: 6, error: { ...error, advice } },
      { call: 7, error: { ...error, detailsJson: '{"data":1}', advice } }
    ]
  }),
  target({
    name: 'request-response room',
    read: cursor(requestResponse.decodeMore),
    write: requestResponse.encodeMore,
    values: [{ call: 4, parts: 10, bytes: 1_000 }]
  }),
  target({
    name: 'request-response move',
    read: cursor(requestResponse.decodeMove),
    write: requestResponse.encodeMove,
    values: [{ call: 4, ticket: 300 }]
  }),
  target({
    name: 'request-response resume',
    read: cursor(requestResponse.decodeResume),
    write: requestResponse.encodeResume,
    values: [{ call: 4, ticket: 300, parts: 10, bytes: 1_000 }]
  }),
  target({
    name: 'datagram offer',
    read: datagram.decodeOffer,
    write: datagram.encodeOffer,
    values: [{ session: 4, key }]
  }),
  target({
    name: 'datagram answer',
    read: datagram.decodeAnswer,
    write: datagram.encodeAnswer,
    values: [{ session: 4, key, offered: 5, addresses: [{ address: '10.0.0.1', port: 4_001 }] }]
  }),
  target({ name: 'datagram header', read: (input) => datagram.readHeader(Buffer.from(input)), inputs: [key] }),
  target({
    name: 'datagram acknowledgement',
    read: cursor(datagram.readAcknowledgement),
    write: (ack) => written(32, (out) => datagram.writeAcknowledgement(out, 0, ack)),
    values: [{ largest: 70, delay: 8, recent: 0xffff, earlier: 1 }]
  }),
  target({
    name: 'publish-subscribe batch',
    read(input) {
      const told: (readonly [string, Uint8Array, Uint8Array])[] = []
      pubsub.readBatch(input, (topic, message, stamp) => told.push([topic, message, stamp]))
      return told
    },
    write(told) {
      const writer = new pubsub.BatchWriter()
      for (const message of told) writer.add(...message)
      return writer.finish()
    },
    inputs: [messages]
  }),
  target({
    name: 'publish-subscribe compact batch',
    read(input) {
      const told: (readonly [string, Uint8Array, Uint8Array])[] = []
      pubsub.readBatch(input, (topic, message, stamp) => told.push([topic, message, stamp]))
      return told
    },
    write(told) {
      const writer = new pubsub.BatchWriter({ compact: true })
      for (const message of told) writer.add(...message)
      return writer.finish()
    },
    inputs: [compact.finish()]
  }),
  target({
    name: 'publish-subscribe compact frame',
    read: (input) => joinPieces(piecesOf(input)),
    write(body) {
      const writer = new pubsub.BatchWriter({ compact: true })
      addPieces(writer, body)
      return Buffer.concat([bytes(0x17), writer.finish()])
    },
    values: [new Uint8Array(Buffer.from(`frame${'\x01\x00\x88\x00\x81\xa6sourcedata'.repeat(3)}`, 'latin1'))]
  }),
  target({
    name: 'publish-subscribe packet',
    read(input) {
      const { signed: _, signature, ...opened } = pubsub.openPacket(input)
      return { opened, signature }
    },
    write: ({ opened, signature }) => pubsub.sealPacket(pubsub.packetToSign(opened), signature),
    inputs: [pubsub.sealPacket(pubsub.packetToSign(packet), key)]
  }),
  target({
    name: 'publish-subscribe asked batch',
    read: pubsub.decodeAsked,
    write: ({ token, batch }) => pubsub.encodeAsked(token, batch),
    values: [{ token: 4, batch: messages }]
  }),
  target({
    name: 'publish-subscribe acknowledgement',
    read: pubsub.decodeAcknowledgement,
    write: pubsub.encodeAcknowledgement,
    values: [{ token: 4, subscribers: 2 }]
  }),
  target({
    name: 'publish-subscribe sync',
    read: pubsub.decodeSync,
    write: pubsub.encodeSync,
    values: [{ token: 4, channel: 2, number: 9 }]
  }),
  target({
    name: 'publish-subscribe repair',
    read: pubsub.decodeRepair,
    write: pubsub.encodeRepair,
    values: [
      { epoch: 3, channel: 2, from: 4, to: 9 },
      { epoch: 3, channel: 2, from: 4, to: 9, joined: 1_800_000_000_000 },
      { epoch: 3, channel: 2, from: 4, to: 9, joined: 6, earliest: 1 }
    ]
  }),
  target({
    name: 'publish-subscribe skip',
    read: pubsub.decodeSkip,
    write: pubsub.encodeSkip,
    values: [{ epoch: 3, channel: 2, from: 4, to: 9, lost: 1 }]
  }),
  target({
    name: 'publish-subscribe entries',
    read: cursors.decodeEntries,
    write: ({ entries, batch }) => cursors.encodeEntries(entries, batch),
    values: [header, undefined].map((header) => ({
      entries: {
        header,
        serial: 1,
        isLive: true,
        spans: [{ first: 4, count: 2, time: 1_700, cursors: [[7, 1] as const] }]
      },
      batch: messages
    }))
  }),
  target({
    name: 'publish-subscribe notices',
    read: cursors.decodeNotices,
    write: cursors.encodeNotices,
    values: [{ header, notices: [{ id: 7, kind: 'evicted', after: 4, to: 9, messages: 5 }] }]
  }),
  target({
    name: 'publish-subscribe backlogs',
    read: cursors.decodeBacklogs,
    write: cursors.encodeBacklogs,
    values: [{ session: 5, backlogs: [{ id: 7, last: 9, run: 1_700, messages: 2 }] }]
  }),
  target({
    name: 'publish-subscribe cursor acknowledgements',
    read: cursors.decodeAcks,
    write: cursors.encodeAcks,
    values: [
      {
        received: 2,
        released: 1,
        acks: [{ id: 7, state: 'paused', received: 9, position: 4, refused: [8] }],
        seeks: [
          { id: 8, start: 'position', value: 4, log: 3, history: header.history, creation: undefined },
          { id: 9, start: 'creation', value: 0, log: 0, history: [], creation: { time: 5, age: 6 } }
        ],
        closed: [6]
      }
    ]
  }),
  target({ name: 'publish-subscribe asks', read: cursors.decodeAsks, write: cursors.encodeAsks, values: [[7, 8]] }),
  target({
    name: 'discovery query',
    read: decodeQuery,
    write: encodeQuery,
    values: [{ caller: 'a', external: true, names: ['b.*'], tag: 'c', type: 'd' }]
  }),
  target({
    name: 'discovery answer',
    read: decodeDescriptions,
    inputs: [
      encodeDescription({
        name: 'a',
        tags: ['b'],
        instances: 1,
        operations: [
          { type: 'c', kind: 'request', input: { type: 'string' } },
          { type: 'd', kind: 'message', maxDuration: 9, maxRetries: 5, retryDelay: 0.5, retryFor: 60_000 }
        ]
      })
    ]
  }),
  target({
    name: 'jobs operations',
    read: (input) => parseOperations(unpack(input)),
    write: (operations) => pack(operations === undefined ? {} : { types: [...operations] }),
    values: [new Set([operationId('receive', 'resize'), operationId('handle', '*')]), new Set<number>(), undefined]
  }),
  target({
    name: 'jobs durations',
    read: (input) => parseDurations(unpack(input)),
    write: (durations) => pack({ durations: [...durations] }),
    values: [new Map([[operationId('handle', 'think'), 120_000]]), new Map<number, number>()]
  }),
  target({
    name: 'jobs reservation',
    read: (input) => parseReservation(unpack(input)),
    write: (reservation) => pack(reservation),
    values: [{ jobs: 3, age: 1.5 }]
  }),
  target({
    name: 'jobs handler report',
    read: (input) => parseHandlerReport(unpack(input)),
    write: (report) => pack(report),
    values: [{ held: 3, slots: 2, run: 1.5, block: 0.5 }]
  }),
  target({ name: 'jobs slots', read: (input) => parseSlots(unpack(input)), write: pack, values: [3] }),
  target({
    name: 'publish-subscribe missed',
    read: decodeMissed,
    write: encodeMissed,
    values: [{ reason: 'closed', messages: 2, queue: 'pool', publisher: 'p', topics: ['jobs'] }]
  }),
  target({ name: 'publish-subscribe clock', read: decodeClock, write: encodeClock, values: [{ token: 1, time: 2 }] }),
  target({
    name: 'subscriber listing with lifetime',
    read: listings.decodeTimedListing,
    write: listings.encodeTimedListing,
    inputs: [Uint8Array.of(9, 1, 0x70, 1, 2, 0, 1, 1, 0x3e, 1, 0)]
  }),
  target({
    name: 'subscriber listing',
    read: listings.decodeListing,
    write: (listing) => listings.sealListing(listings.encodeListing(listing), listing.signature),
    seen: ({ blob: _blob, signed: _signed, ...listing }) => listing,
    inputs: [
      listings.sealListing(
        listings.encodeListing({
          peer: 'p',
          incarnation: 1,
          version: 2,
          addresses: ['/a'],
          patterns: ['>']
        }),
        bytes(1, 2)
      )
    ]
  }),
  target({
    name: 'subscriber listing confirm',
    read: listings.decodeListingId,
    write: listings.encodeListingId,
    values: [{ peer: 'p', incarnation: 1, version: 2 }]
  }),
  target({
    name: 'subscriber listing summary',
    read: listings.decodeListingSummary,
    write: listings.encodeListingSummary,
    values: [Array.from({ length: 64 }, (_, i) => i)]
  }),
  target({ name: 'subscriber listing meet', read: listings.decodeMeet, write: listings.encodeMeet, values: ['a.>'] }),
  target({
    name: 'publish-subscribe assign',
    read: queue.decodeAssignment,
    write: queue.encodeAssignment,
    values: [
      {
        session: 1,
        member: 2,
        round: 4,
        mode: 'work',
        messages: [{ tag: 3, redeliveries: 0, topic: 'jobs', bytes: bytes(1, 2) }]
      },
      {
        session: 1,
        member: 2,
        round: 4,
        mode: 'handover',
        messages: [{ tag: 3, redeliveries: 0, topic: 'jobs', bytes: bytes(1, 2), publisher: 'p' }]
      }
    ]
  }),
  target({
    name: 'publish-subscribe report',
    read: queue.decodeReport,
    write: queue.encodeReport,
    values: [
      { session: 1, member: 2, round: 4, state: 'active', want: 1, complete: true, outcomes: [[3, 'done']] },
      {
        session: 1,
        member: 2,
        round: 4,
        state: 'active',
        want: 1,
        complete: false,
        outcomes: [
          [3, 'failed', advice],
          [4, 'failed'],
          [5, 'failed', {}]
        ]
      }
    ]
  }),
  target({
    name: 'publish-subscribe record',
    read: (input) => log.decodeRecord(4, input),
    write: (record) => log.encodeRecord({ run: 0, ...record }),
    // A record without a run counts as one of run 0.
    seen: (record) => ({ run: 0, ...record }),
    inputs: [bytes(9, 1, 0x61, 7)],
    values: [
      { sequence: 4, time: 1_700, run: 77, topic: 'news', bytes: bytes(1) },
      { sequence: 4, time: 1_700, run: 77, distance: 0, topic: 'news', bytes: bytes(1, 0, 1, 7, 1) },
      { sequence: 4, time: 1_700, run: 77, distance: 3, topic: '', bytes: bytes(1) }
    ]
  })
]
