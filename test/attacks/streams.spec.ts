import assert from 'node:assert/strict'
import { gzipSync } from 'node:zlib'
import type { Stream } from '@libp2p/interface'
import { writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import { CompressionCode, DataCode } from '../../protocols/envelope/header/outgoing.ts'
import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { COUNTED } from '../../protocols/framing/constants.ts'
import { Kind, PROTOCOL } from '../../protocols/point-to-point/constants.ts'
import * as calls from '../../protocols/request-response/constants.ts'
import type { Node, NodeEvent } from '../../src/index.ts'
import { resets } from '../kit/floods/streams.ts'
import { frame, HELLO } from '../kit/frames.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { connectRawPeer, type RawPeer } from '../kit/raw-peer.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const ids = { ms: 0, counter: 0, time: undefined, trace: undefined, extra: undefined }

/** Encodes a message to the agent `victim` as the first of a stream. */
function message(data: Uint8Array, type = 'note', compression = 0, peer?: string): Uint8Array {
  const attributes = { source: '/stranger', type, routing: { target: 'victim', ...(peer && { peer }) } }
  return encodeStandalone({ ...ids, attributes, id: '1', code: compression | DataCode.bytes, data })
}

/** Five million zeros, compressed to 5,000 bytes that declare a length of 1,000. */
function bomb(): Uint8Array {
  const packed = gzipSync(new Uint8Array(5_000_000), { level: 9 })
  const data = new Uint8Array(4 + packed.length)
  data.set(packed, writeVarint(data, 0, 1_000))
  return message(data, 'note', CompressionCode.gzip)
}

describe('attack: a stream that is abused [slow]', () => {
  let mesh: Mesh<[object, object]>
  let node: Node
  let other: Node
  let stranger: RawPeer
  let events: Recording<NodeEvent>

  before(async () => {
    const limits = { handshakeTimeout: 1_000, readTimeout: 1_000, creditMessages: 1_024, mailbox: { messages: 10_000 } }
    mesh = await meshOf({ limits }, {})
    node = mesh.nodes[0]
    other = mesh.nodes[1]
    events = record(node.events())
    const large = new Uint8Array(100_000)
    await node.agent('victim', {
      handle: { large: () => large, never: () => new Promise(() => {}) },
      receive: () => {}
    })
  })
  after(() => mesh[Symbol.asyncDispose]())

  beforeEach(async () => {
    stranger = await connectRawPeer(node)
  })
  afterEach(() => stranger[Symbol.asyncDispose]())

  const wasReported = (code: string, text: RegExp): boolean =>
    events.all.some(
      (event) =>
        event.kind === 'refused' &&
        event.peer === stranger.peer &&
        'code' in event &&
        event.code === code &&
        text.test(event.message)
    )

  /** Runs the attack alongside honest requests until the stream is reset. The reset must be reported and counted. */
  async function costs(
    code: string,
    text: RegExp,
    play: (stream: Stream) => unknown,
    protocol = PROTOCOL
  ): Promise<void> {
    const before = node.counters().streamsRefused
    await withHonestTraffic(other, node, async () => {
      const stream = await stranger.open(`${protocol}/normal`)
      stream.send(HELLO)
      await play(stream)
      await until('the stream to be reset', () => stream.status !== 'open')
      await until('the refusal to be reported', () => wasReported(code, text))
    })
    assert(node.counters().streamsRefused > before)
  }

  it('by an oversized frame', () =>
    costs('ERR_MESSAGE_TOO_LARGE', /./, (stream) => stream.send(Uint8Array.of(0xff, 0xff, 0xff, 0x7f))))

  it('by an unterminated varint', () =>
    costs('ERR_MALFORMED', /./, (stream) => stream.send(new Uint8Array(8).fill(0xff))))

  it('by a compression bomb', () =>
    costs('ERR_MALFORMED', /inside|compressed/, (stream) => stream.send(frame(Kind.message | COUNTED, bomb()))))

  it('by a slow writer that stops mid-frame', () =>
    costs('ERR_LIMIT', /unfinished/, (stream) => stream.send(frame(Kind.message | COUNTED, bomb()).subarray(0, 100))))

  /** Sends up to `most` requests in batches of 100. They name the node, which would otherwise return the surplus. */
  const asking = (type: string, most: number) => async (stream: Stream) => {
    let call = 0
    const ask = (): Uint8Array => {
      const head = Uint8Array.of(...varint(call++), 0, 0)
      return frame(
        calls.Kind.request | COUNTED,
        Buffer.concat([head, message(new Uint8Array(1), type, 0, String(node.peerId))])
      )
    }
    await until('it to be too much', () => {
      for (let i = 0; i < 100 && call < most && stream.status === 'open'; i++) stream.send(ask())
      return stream.status !== 'open'
    })
  }

  it('by exceeding its credit while no request is answered', () =>
    costs(
      'ERR_PROTOCOL',
      /exceeded its flow-control credit/,
      asking('never', Number.POSITIVE_INFINITY),
      calls.PROTOCOL
    ))

  it('by a slow reader, which does not delay other callers', async () => {
    const client = await other.agent('client')
    await costs(
      'ERR_LIMIT',
      /does not read/,
      async (stream) => {
        stream.pause()
        // Exceeds the handler's concurrency, but stays within the stream's credit.
        const reading = asking('large', 600)(stream)
        for (let i = 0; i < 5; i++) await client.request('victim', i, { type: 'large', timeout: 60_000 })
        await reading
      },
      calls.PROTOCOL
    )
  })

  it('by rapid resets, which ban the peer', async () => {
    await using attack = await resets(String(node.multiaddrs[0]))
    const before = node.counters()
    await withHonestTraffic(other, node, () =>
      until('it to be shut out', async () => {
        await attack.stroke()
        return node.counters().connectionsRefused > before.connectionsRefused
      })
    )
    assert(node.counters().streamsRefused > before.streamsRefused)
  })
})

function varint(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(value >>> 7)]
}
