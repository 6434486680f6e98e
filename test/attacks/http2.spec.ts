import assert from 'node:assert/strict'
import { once } from 'node:events'
import { constants } from 'node:http2'
import { gzipSync } from 'node:zlib'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { Flag, Frames, Kind, literal, repeated } from '../kit/http2-frames.ts'
import { Client, EVENT, http2Node, over } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const TOKEN = 'sixteen-letters-or-more'
const CALLER = { ...EVENT, authorization: `Bearer ${TOKEN}` }
const ASK = { ':method': 'POST', ':path': '/agents/worker/requests', ...CALLER }
const RAW = { ':scheme': 'https', ':authority': 'localhost', ...ASK }
const MAX_MEMORY = 64 * 2 ** 20

needs('openssl').describe('attack: over HTTP/2 [slow]', () => {
  let node: Node
  let url: string
  let ca: string
  let honest: Node
  let events: Recording<NodeEvent>
  const asked: string[] = []

  before(async () => {
    const served = await http2Node({ tokens: { shop: TOKEN }, timeout: 1_000 })
    ;({ node, url } = served)
    ca = served.trust.ca
    events = record(node.events())
    const flood = async function* () {
      for (;;) yield new Uint8Array(2 ** 15)
    }
    await node.agent('worker', { handle: { '*': ({ type }) => void asked.push(type), flood } })
    // The honest client uses the listener that is under attack.
    honest = await createNode({ transports: { http2: { peers: { [url]: { ca, token: TOKEN } } } } })
  })
  after(() => Promise.all([honest?.stop(), node?.stop()]))

  /**
   * Asserts that the attack is refused, counted and reported, retains no memory, and does not block an honest client.
   */
  async function refused(code: RegExp, attack: () => Promise<unknown>): Promise<void> {
    const [counted, since, memory] = [node.counters().outsidersRefused, events.all.length, process.memoryUsage().rss]
    const told = (): boolean =>
      events.all.slice(since).some((event) => event.kind === 'refused' && 'code' in event && code.test(event.code))
    const whole = async (): Promise<void> => {
      await attack()
      await until('the refusal to be reported', told)
    }
    await withHonestTraffic(honest, node, whole, url)
    assert.ok(node.counters().outsidersRefused > counted)
    assert.ok(process.memoryUsage().rss - memory < MAX_MEMORY)
  }

  /** Frames that a client repeats until the server closes the connection. */
  const floods: Record<string, (frames: Frames, round: number) => void> = {
    'streams that are reset as soon as they are open (CVE-2023-44487)': (frames, round) => {
      const stream = 2 * round + 1
      frames.say(Kind.headers, Flag.endHeaders | Flag.endStream, stream, literal(RAW))
      frames.say(Kind.reset, 0, stream, Buffer.alloc(4))
    },
    'headers that never end (CVE-2024-27316)': (frames, round) => {
      if (round === 0) frames.say(Kind.headers, 0, 1, literal(RAW))
      frames.say(Kind.continuation, 0, 1, literal({ [`x-${round}`]: 'x'.repeat(1_000) }))
    },
    'pings whose answers are never read (CVE-2019-9512)': (frames) => {
      frames.socket.pause()
      frames.say(Kind.ping, 0, 0, Buffer.alloc(8))
    },
    'frames with nothing in them (CVE-2019-9518)': (frames, round) => {
      if (round === 0) frames.say(Kind.headers, Flag.endHeaders, 1, literal(RAW))
      frames.say(Kind.data, 0, 1)
    }
  }
  for (const [what, flood] of Object.entries(floods)) {
    it(`a flood of ${what}`, () =>
      refused(/^ERR_(PROTOCOL|LIMIT)$/, async () => {
        using frames = await Frames.to(url, ca)
        for (let round = 0; !frames.over; round++) {
          flood(frames, round)
          if (round % 100 === 99) await new Promise(setImmediate)
        }
      }))
  }

  it('headers that expand a thousandfold reach no agent', async () => {
    const before = asked.length
    const memory = process.memoryUsage().rss
    using frames = await Frames.to(url, ca)
    const say = (stream: number, headers: Buffer): void =>
      frames.say(Kind.headers, Flag.endHeaders | Flag.endStream, stream, headers)
    const bombs = async (): Promise<void> => {
      const bomb = Buffer.concat([literal(RAW), repeated('x-bomb', 'x'.repeat(3_900), 4_000)])
      for (let i = 0; i < 100; i++) say(2 * i + 1, bomb)
      // Frames on one connection are read in order.
      say(201, literal({ ...RAW, 'ce-type': 'last' }))
      await until('the last to be asked', () => asked.length > before)
    }
    await withHonestTraffic(honest, node, bombs, url)
    assert.deepEqual(asked.slice(before), ['last'])
    assert.ok(process.memoryUsage().rss - memory < MAX_MEMORY)
  })

  it('an unfinished body', () =>
    refused(/^ERR_LIMIT$/, async () => {
      using client = new Client(url, ca)
      const streams = Array.from({ length: 50 }, () => client.session.request(ASK).on('error', () => {}))
      for (const stream of streams) stream.write('{')
      await Promise.all(streams.map(over))
      for (const stream of streams) assert.equal(stream.rstCode, constants.NGHTTP2_ENHANCE_YOUR_CALM)
    }))

  it('an unread response', () =>
    refused(/^ERR_LIMIT$/, async () => {
      using client = new Client(url, ca)
      const stream = client.session.request({ ...ASK, ':path': '/agents/worker/streams', 'ce-type': 'flood' })
      stream.on('error', () => {}).end()
      await once(stream, 'response')
      await over(stream)
      assert.equal(stream.rstCode, constants.NGHTTP2_ENHANCE_YOUR_CALM)
    }))

  it('token guessing', () =>
    refused(/^ERR_UNTRUSTED$/, async () => {
      using client = new Client(url, ca)
      const guesses = Array.from({ length: 50 }, (_, i) =>
        client.post(ASK[':path'], { ...ASK, authorization: `Bearer ${i}` })
      )
      for (const { status } of await Promise.all(guesses)) assert.equal(status, 401)
    }))

  it('a compression bomb is not decompressed', async () => {
    using client = new Client(url, ca)
    const bomb = gzipSync(new Uint8Array(2 ** 26))
    const memory = process.memoryUsage().rss
    const drop = async (): Promise<void> => {
      for (const path of ['requests', 'messages', 'streams']) {
        const headers = { ...CALLER, 'content-encoding': 'gzip', 'content-type': 'application/json' }
        const answer = await client.post(`/agents/worker/${path}`, headers, bomb)
        assert.deepEqual([answer.status, answer.headers['accept-encoding']], [415, 'identity'])
      }
    }
    await withHonestTraffic(honest, node, drop, url)
    assert.ok(process.memoryUsage().rss - memory < MAX_MEMORY)
  })
})
