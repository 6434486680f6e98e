/** Builds the annotated byte vectors of protocols/minimal-client.md with the real codecs. */
import assert from 'node:assert/strict'
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { HeaderEncoder } from '../../protocols/envelope/header/header-encoder.ts'
import { DataCode, type Outgoing } from '../../protocols/envelope/header/outgoing.ts'
import { pack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { COUNTED, Kind as Framing } from '../../protocols/framing/constants.ts'
import { FrameWriter } from '../../protocols/framing/frame-writer.ts'
import { encodeCredit, encodeHello } from '../../protocols/framing/messages.ts'
import { encodeMessage } from '../../protocols/overlay/codec.ts'
import type { OverlayMessage } from '../../protocols/overlay/messages.ts'
import { pack as packOverlay } from '../../protocols/overlay/pack.ts'
import { encodeRecord, signRecord } from '../../protocols/overlay/record.ts'
import { encodeAck } from '../../protocols/point-to-point/codec.ts'
import { Kind as PointToPoint } from '../../protocols/point-to-point/constants.ts'
import { BatchWriter } from '../../protocols/publish-subscribe/batch.ts'
import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import { encodeFail } from '../../protocols/request-response/codec.ts'
import { Kind as Calls } from '../../protocols/request-response/constants.ts'

/** A field's size in bytes, and its annotation. */
type Note = [size: number, text: string]

const TIME = 1_700_000_000_000
export const CLIENT_KEY = await generateKeyPairFromSeed('Ed25519', new Uint8Array(32).fill(1))
const peer = peerIdFromPrivateKey(CLIENT_KEY).toString()

function annotate(bytes: Uint8Array, notes: Note[]): string {
  let offset = 0
  const lines = notes.flatMap(([size, text]) => {
    const hex = Buffer.from(bytes.subarray(offset, (offset += size))).toString('hex')
    const rows = hex.match(/.{1,32}/g)!.map((row) => row.match(/../g)!.join(' '))
    return rows.with(0, `${rows[0]!.padEnd(47)}  # ${text}`)
  })
  assert.equal(offset, bytes.length, `the notes must cover every byte:\n${lines.join('\n')}`)
  return lines.join('\n')
}

function frame(kind: number, name: string, body: Uint8Array, notes: Note[]): string {
  const writer = new FrameWriter(1_024)
  const start = writer.begin(kind, body.length)
  writer.buffer.set(body, start)
  writer.end(start + body.length)
  const label = kind & COUNTED ? `${name} (0x${(kind - COUNTED).toString(16)} + counted)` : name
  return annotate(writer.seal(), [[2, `length ${body.length + 1}`], [1, label], ...notes])
}

function mapNotes(map: object, encode: (value: unknown) => Uint8Array = pack): Note[] {
  const members = Object.entries(map).map(
    ([key, value]): Note => [pack(key).length + pack(value).length, `${key}: ${JSON.stringify(value)}`]
  )
  const head = encode(map).length - members.reduce((sum, [size]) => sum + size, 0)
  return [[head, `map of ${members.length}`], ...members]
}

function definitionNotes(flags: string, set: AttributeSet): Note[] {
  const { length } = pack(set)
  return [
    [1, `flags: ${flags}`],
    [1, 'slot 0'],
    [length < 128 ? 1 : 2, `attribute set of ${length} bytes`],
    ...mapNotes(set)
  ]
}

function message(encoder: HeaderEncoder, attributes: AttributeSet, id: string | number, data: string): Buffer {
  const literal = typeof id === 'string'
  const outgoing: Outgoing = {
    attributes,
    id: literal ? id : undefined,
    ms: TIME,
    counter: literal ? 0 : id,
    time: literal ? new Date(TIME).toISOString() : undefined,
    trace: undefined,
    extra: undefined,
    code: DataCode.messagepack,
    data: Uint8Array.from(pack(data))
  }
  const out = Buffer.alloc(encoder.measure(outgoing))
  return out.subarray(0, encoder.write(out, 0, outgoing))
}

function prefixed(prefix: number[], rest: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from(prefix), rest])
}

function overlay(value: OverlayMessage, notes: Note[]): string {
  const { kind, body } = encodeMessage(value)
  return frame(kind | COUNTED, value.kind, body, notes)
}

const hello = { frames: 1_024, bytes: 262_144, maxFrame: 1_048_576, formats: ['messagepack'] } as const
const request = { source: '/client', type: 'greet', routing: { target: 'greeter' } }
const reply = { source: '/greeter', type: 'greet.reply', lineage: 'a0123456789' }
const tracked = {
  source: '/client',
  type: 'note',
  guarantee: { mode: 'at-least-once', timeout: 30_000 },
  routing: request.routing
} as const
const publication = { source: `phoenix://${peer}/client`, type: 'note', routing: { topic: 'news.eu' } }
const LITERAL = 'define slot, literal id, time, MessagePack data'
const FIRST: Note[] = [
  [2, 'id "1"'],
  [6, `time: +${TIME} ms (zigzag)`],
  [4, 'data "Ada"']
]
const requests = new HeaderEncoder()
const replies = new HeaderEncoder()

const published = message(new HeaderEncoder('standalone'), publication, '1', 'Ada')
const batch = new BatchWriter()
batch.add('news.eu', published)

const record = {
  peer,
  name: 'client',
  region: undefined,
  zone: undefined,
  addresses: [],
  incarnation: TIME,
  expires: TIME + 3_600_000
}
const signed = await signRecord(record, async (input) => CLIENT_KEY.sign(input))
const subscription = { pattern: 'news.>', delivery: 'at-most-once', count: 1, linked: true }

export const VECTORS = {
  hello: frame(Framing.hello, 'hello', encodeHello(hello), mapNotes(hello)),
  request: frame(Calls.request | COUNTED, 'request', prefixed([1, 0, 0], message(requests, request, '1', 'Ada')), [
    [3, 'call 1, no deadline, no request flags'],
    ...definitionNotes(LITERAL, request),
    ...FIRST
  ]),
  reply: frame(Calls.reply | COUNTED, 'reply', prefixed([1], message(replies, reply, 7, 'Hi Ada')), [
    [1, 'call 1'],
    ...definitionNotes('define slot, MessagePack data', reply),
    [6, `id: ms +${TIME} (zigzag)`],
    [1, 'id: counter +7 (zigzag)'],
    [7, 'data "Hi Ada"']
  ]),
  'second-request': frame(
    Calls.request | COUNTED,
    'request',
    prefixed([2, 0, 0], message(requests, request, '2', 'Bob')),
    [
      [3, 'call 2, no deadline, no request flags'],
      [1, 'flags: literal id, time, MessagePack data'],
      [1, 'slot 0'],
      [2, 'id "2"'],
      [1, 'time: +0 ms'],
      [4, 'data "Bob"']
    ]
  ),
  'second-reply': frame(Calls.reply | COUNTED, 'reply', prefixed([2], message(replies, reply, 8, 'Hi Bob')), [
    [1, 'call 2'],
    [1, 'flags: MessagePack data'],
    [1, 'slot 0'],
    [2, 'id: ms +0, counter +1 (zigzag)'],
    [7, 'data "Hi Bob"']
  ]),
  fail: frame(
    Calls.fail,
    'fail',
    encodeFail(3, { name: 'Error', code: 'ERR_HANDLER', message: 'no', retryable: false, thrown: true }),
    [
      [2, 'array of 6, call 3'],
      [6, 'name "Error"'],
      [12, 'code "ERR_HANDLER"'],
      [3, 'message "no"'],
      [2, 'retryable false, thrown true']
    ]
  ),
  credit: frame(Framing.credit, 'credit', encodeCredit({ frames: 2_048, bytes: 524_288 }), [
    [2, '2048 frames in total'],
    [3, '524288 bytes in total']
  ]),
  tracked: frame(
    PointToPoint.tracked | COUNTED,
    'tracked',
    prefixed([1], message(new HeaderEncoder(), tracked, '1', 'Ada')),
    [[1, 'attempt 1'], ...definitionNotes(LITERAL, tracked), ...FIRST]
  ),
  ack: frame(PointToPoint.ack, 'ack', encodeAck([0, 0]), [[2, 'range: first 0, last - first 0']]),
  publication: frame(FRAME.messages | COUNTED, 'messages', batch.finish(), [
    [8, 'topic of 7 bytes: "news.eu"'],
    [1, 'causal stamp of 0 bytes'],
    [1, `message of ${published.length} bytes`],
    ...definitionNotes(LITERAL, publication),
    ...FIRST
  ]),
  digest: overlay({ kind: 'digest', reply: false, complete: true, more: false, room: 5_000, items: [] }, [
    [1, 'array of 10'],
    [3, 'reply false, complete true, more false'],
    [3, 'room for 5000 members'],
    [5, 'no region, zone, others, buckets or hash'],
    [1, 'no members known']
  ]),
  delta: overlay(
    {
      kind: 'delta',
      last: true,
      items: [
        {
          peer,
          incarnation: TIME,
          refutation: 0,
          state: 'alive',
          accuser: undefined,
          record: signed,
          from: 0,
          to: 1,
          done: true,
          full: false,
          floor: 0,
          entries: [{ key: 'subscription/0', version: 1, value: subscription }]
        }
      ]
    },
    [
      [4, 'array of 2, last true, 1 item, array of 12'],
      [54, `peer ${peer}`],
      [9, `incarnation ${TIME} (float 64)`],
      [3, 'refutation 0, state alive, no accuser'],
      [2, `record: bin of ${signed.blob.length} bytes`],
      [1, '  array of 2'],
      [2, `  bin of ${encodeRecord(record).length} bytes: the signed part`],
      [1, '    array of 7'],
      [54, '    peer'],
      [7, '    name "client"'],
      [3, '    no region, zone or addresses'],
      [9, '    incarnation'],
      [9, '    expires one hour later'],
      [66, '  bin of 64 bytes: the signature'],
      [5, 'from 0, to 1, done true, full false, floor 0'],
      [2, '1 entry, array of 3'],
      [15, 'key "subscription/0"'],
      [1, 'version 1'],
      ...mapNotes(subscription, packOverlay)
    ]
  )
}
