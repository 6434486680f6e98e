import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { setImmediate as endOfIteration } from 'node:timers/promises'
import type { Stream, StreamMuxer } from '@libp2p/interface'
import { AbstractMessageStream, type SendResult } from '@libp2p/utils'
import type { Uint8ArrayList } from 'uint8arraylist'
import { WindowBudget } from '../../src/base/core/flow/adaptive-window.ts'
import { INITIAL_WINDOW_BYTES } from '../../src/network/core/receive-window.ts'
import { withNullLogger } from '../../src/network/null-logger.ts'
import { Flag, FrameType, GoAwayCode, HEADER_BYTES, writeHeader, YamuxReader } from '../../src/network/yamux/frames.ts'
import { yamuxMuxer } from '../../src/network/yamux/muxer.ts'
import { RawPeer } from '../kit/raw-peer.ts'
import { Loopback, until } from './loopback.ts'

type Header = [type: number, flags: number, stream: number, length: number]

/** An inbound connection whose peer is the test. */
class ScriptedConnection extends AbstractMessageStream {
  readonly sent: Header[] = []
  readonly muxer: StreamMuxer
  readonly accepted: Stream[] = []
  error: Error | undefined
  reads = true
  writes = 0
  readonly #reader = new YamuxReader({ header: (...header) => this.sent.push(header), body() {}, end() {} })

  /** Without `listens`, libp2p has not finished setting up the connection. */
  constructor({ streams = 2, listens = true } = {}) {
    super({ log: withNullLogger().logger!.forComponent('test'), direction: 'inbound' })
    this.muxer = yamuxMuxer({ streams, windowBytes: 2 ** 20, budget: new WindowBudget() }).createStreamMuxer(this)
    if (listens) this.listen()
    this.sent.length = this.writes = 0
  }

  listen(): void {
    this.muxer.addEventListener('stream', ({ detail }) => this.accepted.push(detail))
  }

  /** A data frame gets a body of zeros. */
  frame(...[type, flags, stream, length]: Header): void {
    const bytes = new Uint8Array(HEADER_BYTES + (type === FrameType.data ? length : 0))
    writeHeader(bytes, type, flags, stream, length)
    this.onData(bytes)
  }

  /** Opens a stream whose protocol has been negotiated. */
  open(stream: number): Stream {
    this.frame(FrameType.windowUpdate, Flag.syn, stream, 0)
    if (this.accepted.length > 0) this.accepted.at(-1)!.protocol = '/test'
    return this.accepted.at(-1)!
  }

  sendData(data: Uint8ArrayList): SendResult {
    this.writes++
    this.#reader.push(data.subarray())
    return { sentBytes: data.byteLength, canSendMore: this.reads }
  }

  sendReset(error: Error): void {
    this.error = error
  }

  sendPause(): void {}
  sendResume(): void {}
  async close(): Promise<void> {
    this.onTransportClosed()
  }
}

describe('Yamux [fast]', () => {
  let peer: ScriptedConnection
  beforeEach(() => {
    peer = new ScriptedConnection()
  })
  afterEach(() => peer.onTransportClosed())

  it('acknowledges a stream with its first frame, and sends no more than the window', async () => {
    const stream = peer.open(1)
    assert.equal(stream.send(new Uint8Array(INITIAL_WINDOW_BYTES + 10)), false)
    assert.deepEqual(
      peer.sent.map(([, flags]) => flags),
      [Flag.ack, Flag.none, Flag.none]
    )
    assert.equal(stream.writeBufferLength, 10)
    peer.frame(FrameType.windowUpdate, Flag.none, 1, 100)
    await until(() => stream.writeBufferLength === 0)
    assert.deepEqual(peer.sent.at(-1), [FrameType.data, Flag.none, 1, 10])
  })

  it('sends the frames that open streams in one write at the end of the turn', async () => {
    for (const stream of await Promise.all([peer.muxer.createStream(), peer.muxer.createStream()]))
      stream.send(new Uint8Array(20))
    assert.equal(peer.writes, 0)
    await endOfIteration()
    assert.equal(peer.writes, 1)
    assert.deepEqual(peer.sent, [
      [FrameType.windowUpdate, Flag.syn, 2, 0],
      [FrameType.windowUpdate, Flag.syn, 4, 0],
      [FrameType.data, Flag.none, 2, 20],
      [FrameType.data, Flag.none, 4, 20]
    ])
  })

  it('sends held frames before any later frame', async () => {
    const stream = await peer.muxer.createStream()
    stream.send(new Uint8Array(20))
    stream.send(new Uint8Array(2_000))
    const second = await peer.muxer.createStream()
    second.abort(new Error('The caller gives up.'))
    await endOfIteration()
    assert.deepEqual(peer.sent, [
      [FrameType.windowUpdate, Flag.syn, 2, 0],
      [FrameType.data, Flag.none, 2, 20],
      [FrameType.data, Flag.none, 2, 2_000],
      [FrameType.windowUpdate, Flag.syn, 4, 0],
      [FrameType.windowUpdate, Flag.rst, 4, 0]
    ])
  })

  it('ignores window updates until a saturated connection has drained', async () => {
    const stream = peer.open(1)
    peer.reads = false
    assert.equal(stream.send(new Uint8Array(1)), false)
    peer.frame(FrameType.windowUpdate, Flag.none, 1, 100)
    assert.equal(stream.writableNeedsDrain, true)
    peer.safeDispatchEvent('drain')
    assert.equal(stream.writableNeedsDrain, false)
  })

  it('grants no window while a stream is paused', () => {
    const stream = peer.open(1)
    stream.addEventListener('message', () => {})
    stream.pause()
    peer.frame(FrameType.data, Flag.none, 1, INITIAL_WINDOW_BYTES)
    assert.deepEqual(peer.sent, [])
    stream.resume()
    assert.deepEqual(peer.sent, [[FrameType.windowUpdate, Flag.ack, 1, 2 ** 20]])
  })

  it('grants no window until a stream has a reader', async () => {
    const stream = peer.open(1)
    peer.frame(FrameType.data, Flag.none, 1, INITIAL_WINDOW_BYTES)
    assert.equal(peer.sent.length, 0)
    await once(stream, 'message')
    assert.deepEqual(peer.sent[0]?.slice(0, 3), [FrameType.windowUpdate, Flag.ack, 1])
  })

  it('delivers the data of a final frame before the end of the stream', async () => {
    const stream = peer.open(1)
    peer.frame(FrameType.data, Flag.fin, 1, 5)
    peer.frame(FrameType.data, Flag.none, 1, 7)
    assert.deepEqual(await Array.fromAsync(stream, (chunk) => chunk.byteLength), [5])
  })

  it('resets streams beyond the limit, and accepts one again after a close', () => {
    for (const id of [1, 3, 5]) peer.open(id)
    assert.deepEqual(peer.sent, [[FrameType.windowUpdate, Flag.rst, 5, 0]])
    peer.frame(FrameType.windowUpdate, Flag.rst, 1, 0)
    peer.frame(FrameType.data, Flag.none, 1, 9)
    peer.open(7)
    assert.deepEqual(
      peer.accepted.map(({ id, status }) => `${id} ${status}`),
      ['1 reset', '3 open', '7 open']
    )
  })

  it('answers pings, but not without limit if the peer does not read', () => {
    peer.frame(FrameType.ping, Flag.syn, 0, 42)
    assert.deepEqual(peer.sent, [[FrameType.ping, Flag.ack, 0, 42]])
    peer.reads = false
    for (let i = 0; i < 17_000; i++) peer.frame(FrameType.ping, Flag.syn, 0, i)
    assert.match(String(peer.error), /does not read/)
  })

  it('keeps a connection that is always busy but drains', () => {
    const stream = peer.open(1)
    peer.reads = false
    for (let round = 0; round < 2; round++) {
      assert.equal(stream.send(new Uint8Array(1)), false)
      for (let i = 0; i < 9_000; i++) peer.frame(FrameType.ping, Flag.syn, 0, i)
      peer.safeDispatchEvent('drain')
    }
    assert.equal(peer.status, 'open')
  })

  for (const [violation, header] of Object.entries<Header>({
    'data beyond the window': [FrameType.data, Flag.none, 1, INITIAL_WINDOW_BYTES + 1],
    'a stream that is opened twice': [FrameType.windowUpdate, Flag.syn, 1, 0],
    "a stream id of the listener's": [FrameType.windowUpdate, Flag.syn, 2, 0],
    'data without a stream': [FrameType.data, Flag.none, 0, 1],
    'a ping on a stream': [FrameType.ping, Flag.syn, 1, 0],
    'an unknown frame type': [4, Flag.none, 1, 0]
  })) {
    it(`resets the connection after ${violation}`, () => {
      const stream = peer.open(1)
      peer.frame(...header)
      assert.deepEqual([peer.status, stream.status], ['aborted', 'aborted'])
      assert.deepEqual(peer.sent.at(-1), [FrameType.goAway, Flag.none, 0, GoAwayCode.protocolError])
    })
  }

  const ENDINGS: Record<string, () => unknown> = {
    'a normal go-away': () => peer.frame(FrameType.goAway, Flag.none, 0, GoAwayCode.normal),
    'a go-away with an error': () => peer.frame(FrameType.goAway, Flag.none, 0, GoAwayCode.internalError),
    'a go-away with an unknown code': () => peer.frame(FrameType.goAway, Flag.none, 0, 0x1005),
    'a protocol error': () => peer.frame(FrameType.data, Flag.none, 0, 1),
    "the end of the peer's side": () => peer.onRemoteCloseWrite(),
    'a local abort': () => peer.muxer.abort(new Error('The test ends the session.')),
    'a local close': () => peer.muxer.close(),
    'a local close that times out': () => assert.rejects(peer.muxer.close({ signal: AbortSignal.abort() }))
  }
  for (const [ending, end] of Object.entries(ENDINGS)) {
    it(`closes the connection and fails waiting callers after ${ending}`, async () => {
      peer.onTransportClosed()
      peer = new ScriptedConnection({ streams: 300 })
      const opened = await Promise.all(Array.from({ length: 256 }, () => peer.muxer.createStream()))
      const waiting = assert.rejects(async () => peer.muxer.createStream(), { name: 'MuxerClosedError' })
      await end()
      await waiting
      assert.notEqual(peer.status, 'open')
      assert.ok(opened.every(({ status }) => status !== 'open'))
    })
  }

  it('opens at most 256 unacknowledged streams, and the others in order as room appears', async () => {
    peer.onTransportClosed()
    peer = new ScriptedConnection({ streams: 261 })
    const create = async (signal?: AbortSignal): Promise<Stream> => peer.muxer.createStream(signal && { signal })
    const opened = await Promise.all(Array.from({ length: 256 }, () => create()))
    const impatient = new AbortController()
    const abandoned = assert.rejects(create(impatient.signal), { name: 'AbortError' })
    const waiting = [create(), create(), create(), create()]
    await assert.rejects(create(), { name: 'TooManyOutboundProtocolStreamsError' })
    impatient.abort()
    await abandoned
    const count = (): number => peer.sent.filter(([, flags]) => flags === Flag.syn).length
    await endOfIteration()
    assert.equal(count(), 256)
    for (const [step, expected] of [
      [() => peer.frame(FrameType.windowUpdate, Flag.ack, 2, 0), 257],
      [() => peer.frame(FrameType.windowUpdate, Flag.rst, 2, 0), 257],
      [() => peer.frame(FrameType.windowUpdate, Flag.rst, 4, 0), 258],
      [() => peer.frame(FrameType.data, Flag.none, 6, 1), 259],
      [() => opened[3]!.abort(new Error('The caller gives up.')), 260]
    ] as const) {
      step()
      await endOfIteration()
      assert.equal(count(), expected)
    }
    assert.deepEqual(
      (await Promise.all(waiting)).map(({ id }) => id),
      ['514', '516', '518', '520']
    )
  })

  it('holds 256 streams until libp2p listens, and resets further ones without ending the session', async () => {
    peer.onTransportClosed()
    peer = new ScriptedConnection({ streams: 300, listens: false })
    for (let i = 0; i < 257; i++) peer.open(2 * i + 1)
    assert.deepEqual(peer.sent, [[FrameType.windowUpdate, Flag.rst, 513, 0]])
    peer.listen()
    await until(() => peer.accepted.length === 256)
    assert.equal(peer.status, 'open')
  })
})

describe("a connection with libp2p's own Noise and Yamux", () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  /** Never pauses, because libp2p's default window is larger than the buffer of a paused stream. */
  async function echo(stream: Stream): Promise<void> {
    for await (const chunk of stream) stream.send(chunk)
    await stream.close()
  }

  /** Sends writes of many sizes, several windows in total, and expects them back. */
  async function assertEchoes(stream: Stream): Promise<void> {
    const writes = [1, 499, 500, 65_507, 65_508, 3, 131_027, 5_000_000, 20].map((size) => randomBytes(size))
    const echoed = Array.fromAsync(stream, (chunk) => chunk.slice())
    for (const bytes of writes) if (!stream.send(bytes)) await once(stream, 'drain')
    await stream.close()
    assert.ok(Buffer.concat(await echoed).equals(Buffer.concat(writes)))
  }

  it('carries streams that either side opens', async () => {
    const { libp2p, host } = await loopback.start()
    await using stock = await RawPeer.to(host.addresses()[0]!)
    for (const each of [libp2p, stock.libp2p]) await each.handle('/echo', echo)
    await assertEchoes(await stock.open('/echo'))
    await assertEchoes(await libp2p.dialProtocol(stock.libp2p.peerId, '/echo'))
  })
})
