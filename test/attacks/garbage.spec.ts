import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import type { Stream } from '@libp2p/interface'
import { encodeCredit } from '../../protocols/framing/messages.ts'
import type { RandomSource } from '../../src/base/ports.ts'
import type { Agent, Node, NodeEvent } from '../../src/index.ts'
import { seededRng } from '../../src/testing/random.ts'
import { frame, HELLO as hello } from '../kit/frames.ts'
import { hostProcess } from '../kit/host-process.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { connectRawPeer, type RawPeer } from '../kit/raw-peer.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

type StreamBurst = typeof import('../kit/floods/stream-burst.ts')

const HELLO = 0x00
const CREDIT = 0x01
const COUNTED = 0x80
const PROTOCOL_KINDS = Array.from({ length: 16 }, (_, i) => 0x10 + i)

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values)
/** The bytes that an attacker sends on a stream, and the expected error code. */
const attacks: Record<string, { says: Uint8Array[]; code: string }> = {
  'nothing at all': { says: [], code: 'ERR_LIMIT' },
  'half a length': { says: [bytes(0xff)], code: 'ERR_LIMIT' },
  'half a hello': { says: [hello.subarray(0, 9)], code: 'ERR_LIMIT' },
  'a frame that never ends': { says: [hello, bytes(0x90, 0x4e, 0x10, 1, 2, 3)], code: 'ERR_LIMIT' },
  'a length of 256 MiB': { says: [bytes(0xff, 0xff, 0xff, 0x7f)], code: 'ERR_MESSAGE_TOO_LARGE' },
  'a length of 256 MiB after its hello': {
    says: [hello, bytes(0xff, 0xff, 0xff, 0x7f)],
    code: 'ERR_MESSAGE_TOO_LARGE'
  },
  'a length that does not end': { says: [bytes(0xff, 0xff, 0xff, 0xff, 0xff)], code: 'ERR_MALFORMED' },
  'an empty frame': { says: [hello, bytes(0)], code: 'ERR_MALFORMED' },
  'no hello first': { says: [frame(0x10, bytes(1, 2, 3))], code: 'ERR_PROTOCOL' },
  'credit before its hello': { says: [frame(CREDIT, encodeCredit({ frames: 9, bytes: 9 }))], code: 'ERR_PROTOCOL' },
  'a credit frame without a number': { says: [hello, frame(CREDIT, bytes(0xff))], code: 'ERR_MALFORMED' },
  'two hellos': { says: [hello, hello], code: 'ERR_PROTOCOL' },
  'a hello that is not MessagePack': { says: [frame(HELLO, bytes(0xc1, 0xff, 0xff))], code: 'ERR_MALFORMED' },
  'a hello that is not a map': { says: [frame(HELLO, bytes(0x2a))], code: 'ERR_MALFORMED' },
  'an unknown framing kind': { says: [hello, frame(0x0f, bytes(1))], code: 'ERR_PROTOCOL' },
  'an unknown protocol kind': { says: [hello, frame(0x6f, bytes(1))], code: 'ERR_PROTOCOL' },
  'an HTTP request': {
    says: [Buffer.from('GET / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: none of ours\r\nAccept: */*\r\n\r\n')],
    code: 'ERR_PROTOCOL'
  }
}

describe('attack: a peer that sends garbage [slow]', () => {
  let mesh: Mesh<[object, object]>
  let node: Node
  let caller: Agent
  let stranger: RawPeer
  let ours: string[]
  let events: Recording<NodeEvent>
  let rng: RandomSource

  const noise = (length: number): Uint8Array => rng.bytes(length)
  const refused = (code: string): number =>
    events.all.filter((event) => {
      if (event.kind !== 'refused' || event.peer !== stranger.peer || !('code' in event)) return false
      return event.code === code
    }).length
  const over = ({ status }: Stream): boolean => status !== 'open'

  before(async () => {
    // Long enough for a busy machine to read the input before the timeouts.
    const limits = { handshakeTimeout: 2_000, readTimeout: 2_000 }
    // Raise the ban threshold, because the attacker is refused many times.
    const security = { connections: { refusals: 100_000 } }
    mesh = await meshOf({ limits, security }, {})
    node = mesh.nodes[0]
    await node.agent('worker', { handle: { double: ({ data }) => data * 2 } })
    caller = await mesh.nodes[1].agent('caller')
    ours = node.libp2p.getProtocols().filter((id) => /^\/phoenix\/.*\/(control|normal|bulk)$/.test(id))
    events = record(node.events())
    rng = seededRng(process.env.SEED ?? '1')
  })
  after(() => mesh[Symbol.asyncDispose]())

  beforeEach(async () => {
    stranger = await connectRawPeer(node)
  })
  afterEach(async () => {
    // The attacker lost its streams but kept its connection, and other peers were unaffected.
    assert.equal(stranger.connection.status, 'open')
    assert.equal((await caller.request('worker', 21, { type: 'double' })).data, 42)
    await stranger[Symbol.asyncDispose]()
  })

  it('discovers the mesh protocols and their lanes', () => {
    const names = new Set(ours.map((id) => id.split('/')[2]))
    assert.deepEqual([...names].sort(), [
      ...['causality', 'consensus', 'directory-backlogs', 'discovery', 'gossip', 'hyparview', 'keys', 'monitoring'],
      ...['overlay', 'plumtree', 'point-to-point', 'publish-subscribe', 'raft', 'rate-limits', 'replicated-jobs'],
      ...['replicated-topics', 'request-response', 'sealed', 'subscriber-listings', 'voters']
    ])
  })

  for (const [what, { says, code }] of Object.entries(attacks)) {
    it(`loses each stream on which it sends ${what}, counted as ${code}`, async () => {
      const before = refused(code)
      const streams = await Promise.all(ours.map((protocol) => stranger.open(protocol)))
      for (const stream of streams) for (const chunk of says) stream.send(chunk)
      await until('every stream to be reset', () => streams.every(over))
      await until('every refusal to be reported', () => refused(code) >= before + ours.length)
    })
  }

  it('loses each stream on which it sends beyond its credit', async () => {
    const streams = await Promise.all(ours.map((protocol) => stranger.open(protocol)))
    const large = frame(0x10 | COUNTED, new Uint8Array(100_000))
    for (const stream of streams) {
      stream.send(hello)
      for (let i = 0; i < 100 && !over(stream); i++) stream.send(large)
    }
    await until('every stream to be reset', () => streams.every(over))
  })

  it('causes no harm with random bytes on any protocol', async () => {
    const all = node.libp2p.getProtocols()
    for (let round = 0; round < 4; round++) {
      const streams = await Promise.allSettled(all.map((protocol) => stranger.open(protocol)))
      for (const opened of streams) {
        if (opened.status === 'rejected') continue
        const { value: stream } = opened
        if (ours.includes(stream.protocol) && round > 0 && !over(stream)) stream.send(hello)
        for (let i = 0; i < 3 && !over(stream); i++) stream.send(noise(1 + Math.floor(rng.random() * 2_000)))
        if (round % 2 === 1) stream.abort(new Error('gone'))
      }
      assert.equal((await caller.request('worker', round, { type: 'double' })).data, round * 2)
      // Two rounds together exceed the limit of streams per peer.
      for (const opened of streams) if (opened.status === 'fulfilled') opened.value.abort(new Error('gone'))
    }
  })

  it('causes no harm with random bodies in any frame kind', async () => {
    for (const protocol of ours) {
      for (const kind of PROTOCOL_KINDS) {
        const stream = await stranger.open(protocol)
        stream.send(hello)
        for (let i = 0; i < 4 && !over(stream); i++) {
          stream.send(frame(i % 2 === 0 ? kind : kind | COUNTED, noise(Math.floor(rng.random() * 40))))
        }
        void stream.close().catch(() => {})
      }
      assert.equal((await caller.request('worker', 1, { type: 'double' })).data, 2)
    }
    for (const event of events.all) {
      if (event.kind !== 'refused' || !('code' in event)) continue
      assert.match(event.code, /^ERR_(PROTOCOL|MALFORMED|MESSAGE_TOO_LARGE|LIMIT|UNSUPPORTED|UNTRUSTED)$/)
    }
  })

  it('gets no more than its share of streams, however many thousands it opens', async () => {
    const held = (): number => node.libp2p.getConnections(stranger.libp2p.peerId)[0]?.streams.length ?? 0
    const streams: Stream[] = []
    for (let round = 0; round < 30; round++) {
      const wave = Array.from({ length: 40 }, (_, i) => stranger.open(ours[i % ours.length]!))
      for (const opened of await Promise.allSettled(wave)) {
        if (opened.status === 'rejected') continue
        if (!over(opened.value)) opened.value.send(hello)
        streams.push(opened.value)
      }
      assert.equal((await caller.request('worker', round, { type: 'double' })).data, round * 2)
      // Two rounds together exceed the limit of streams per peer.
      for (const opened of streams) if (opened.status === 'fulfilled') opened.value.abort(new Error('gone'))
    }
    assert.ok(streams.length > 500, `${streams.length} streams were opened at all`)
    await until('the surplus to be refused', () => held() <= 80 && streams.filter((one) => !over(one)).length <= 80)
    assert.ok(refused('ERR_LIMIT') > 400)
  })

  it('affects only its own connection by opening a thousand streams at once', async () => {
    await using attacker = await hostProcess<StreamBurst>(new URL('../kit/floods/stream-burst.ts', import.meta.url))
    const peer = await attacker.call('openStreams', String(node.multiaddrs[0]), ours, 1_000)
    assert.equal((await caller.request('worker', 4, { type: 'double' })).data, 8)
    const connection = node.libp2p.getConnections().find(({ remotePeer }) => String(remotePeer) === peer)
    assert.ok((connection?.streams.length ?? 0) <= 700)
  })

  it('causes no harm with silent or garbage-sending sockets', async () => {
    const port = Number(String(node.multiaddrs[0]).split('/')[4])
    const sockets = Array.from({ length: 100 }, () => connect(port, '127.0.0.1'))
    await Promise.all(sockets.map((socket) => once(socket, 'connect')))
    for (const [i, socket] of sockets.entries()) {
      socket.on('error', () => {})
      if (i % 2 === 0) socket.write(noise(500))
    }
    assert.equal((await caller.request('worker', 5, { type: 'double' })).data, 10)
    for (const socket of sockets) socket.destroy()
  })
})
