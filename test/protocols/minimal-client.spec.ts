import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import type { Stream } from '@libp2p/interface'
import { HeaderDecoder } from '../../protocols/envelope/header/header-decoder.ts'
import { FrameReader } from '../../protocols/framing/frame-reader.ts'
import { readBatch } from '../../protocols/publish-subscribe/codec.ts'
import { createNode, type Node } from '../../src/index.ts'
import { RawPeer } from '../kit/raw-peer.ts'
import { until } from '../kit/until.ts'
import { CLIENT_KEY, VECTORS } from './client-vectors.ts'

type Vector = keyof typeof VECTORS

const PAGE = new URL('../../protocols/minimal-client.md', import.meta.url)
const BLOCK = /```text ([\w-]+)\n[^`]*```/g
const listen = ['/ip4/127.0.0.1/tcp/0']
const OVERLAY = '/phoenix/overlay/1.0.0/control'
const PUBSUB = '/phoenix/publish-subscribe/1.0.0/normal'

function bytesOf(name: Vector): Buffer {
  return Buffer.from(VECTORS[name].replace(/#.*|\s/g, ''), 'hex')
}

/** Writes a hello and the vectors. The bodies of incoming frames of the given kind are appended to `bodies`. */
function converse(stream: Stream, vectors: Vector[], kind?: number, bodies: Buffer[] = []): Buffer[] {
  const reader = new FrameReader(2 ** 20, (received, body) => {
    if (received === kind) bodies.push(Buffer.from(body))
  })
  stream.addEventListener('message', ({ data }) => reader.push(data.subarray()))
  stream.send(Buffer.concat([bytesOf('hello'), ...vectors.map(bytesOf)]))
  return bodies
}

function connect(node: Node): Promise<RawPeer> {
  return RawPeer.to(String(node.multiaddrs[0]), {}, CLIENT_KEY)
}

describe('the minimal client page', () => {
  it('shows the bytes that the codecs produce (UPDATE_VECTORS=1 rewrites them)', () => {
    const page = readFileSync(PAGE, 'utf8')
    const expected = page.replace(BLOCK, (_, name: Vector) => `\`\`\`text ${name}\n${VECTORS[name]}\n\`\`\``)
    if (process.env['UPDATE_VECTORS'] === '1') writeFileSync(PAGE, expected)
    assert.equal(readFileSync(PAGE, 'utf8'), expected)
    assert.deepEqual(
      Array.from(page.matchAll(BLOCK), ([, name]) => name),
      Object.keys(VECTORS)
    )
  })

  it('requests, sends and publishes without joining the mesh', async () => {
    await using node = await createNode({ listen })
    const agent = await node.agent('greeter')
    const notes: unknown[] = []
    agent.handle('greet', ({ data }) => `Hi ${data}`)
    agent.receive('note', ({ data }) => void notes.push(data))
    const news = agent.subscribe('news.>', { delivery: 'at-most-once' })
    await news.ready
    await using client = await connect(node)

    const calls = await client.open('/phoenix/request-response/1.0.0/normal')
    const replies = converse(calls, ['request', 'credit', 'second-request'], 0x91)
    await until('the replies', () => replies.length === 2)
    const decoder = new HeaderDecoder()
    assert.deepEqual(
      replies.map((body) => `${body[0]} ${decoder.read(body, 1).data}`),
      ['1 Hi Ada', '2 Hi Bob']
    )

    const acks = converse(await client.open('/phoenix/point-to-point/1.0.0/normal'), ['tracked'], 0x12)
    await until('the acks', () => acks.length === 1)
    assert.deepEqual(acks, [bytesOf('ack').subarray(3)])
    assert.deepEqual(notes, ['Ada'])

    converse(await client.open(PUBSUB), ['publication'])
    assert.equal((await news[Symbol.asyncIterator]().next()).value.data, 'Ada')
  })

  it('subscribes without the causality protocol and does not stall the publisher', async () => {
    await using node = await createNode({ listen })
    const agent = await node.agent('publisher')
    const problems: string[] = []
    void (async () => {
      for await (const { kind } of node.events()) if (kind === 'causal-gap' || kind === 'refused') problems.push(kind)
    })()
    await using client = await connect(node)
    const acks: Buffer[] = []
    const batches: Buffer[] = []
    await client.libp2p.handle(OVERLAY, (stream) => void converse(stream, [], 0x13, acks))
    await client.libp2p.handle(PUBSUB, (stream) => void converse(stream, ['credit'], 0x90, batches))
    const overlay = await client.open(OVERLAY)
    converse(overlay, ['digest', 'delta'])
    // Any frame counts as a sign of life, so this replaces answering pings.
    using _heartbeat = setInterval(() => overlay.send(bytesOf('delta')), 200)
    await until('the acks', () => acks.length > 0)

    const topics = Array.from({ length: 140 }, (_, i) => `news.${i}`)
    for (const topic of topics) await agent.publish(topic, 1, { ordering: 'causal' })
    const received = (): string[] => {
      // Slots last as long as the stream.
      const [heads, found] = [[], [] as string[]]
      for (const batch of batches) readBatch(batch, (topic) => void found.push(topic), heads)
      return found
    }
    await until('the batches', () => received().length === topics.length)
    assert.deepEqual(received(), topics)
    assert.deepEqual(problems, [])
  })
})
