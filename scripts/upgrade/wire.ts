// Records what two nodes of a release write to their streams. test/upgrade/wire.spec.ts decodes and replays it.
import { mock } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Stream } from '@libp2p/interface'
import { COUNTED, FrameReader } from '../../protocols/framing/index.ts'
import type { Node } from '../../src/index.ts'
import { temporaryFolder } from '../../test/kit/folder.ts'
import { type Files, importFrom, readFiles } from './fixtures.ts'

/** One direction of one stream. */
export interface RecordedStream {
  /** `/phoenix/<name>/<version>/<lane>` */
  protocol: string
  /** `outbound` if these bytes came from the node that opened the stream. */
  direction: string
  base64: string
}

export interface WireFixture {
  recordedAt: number
  clientFiles: Files
  /** `decoded` is the release's own reading of each frame. */
  streams: (RecordedStream & { decoded: unknown[] })[]
  /** What the server's application saw. */
  received: string[]
}

const HELLO = 0x00
const FIRST_PROTOCOL_KIND = 0x10
const PAYLOAD = { text: 'żółć', big: 2n ** 70n, bytes: Uint8Array.of(1, 2), list: [1.5, null] }

/** The exported decoder of each protocol: one for all kinds of frame, or one for each kind. */
const DECODERS: Record<string, string | Record<number, string>> = {
  overlay: 'decodeMessage',
  raft: 'decodeMessages',
  gossip: 'decodeGossip',
  keys: 'decodeKeysMessage',
  consensus: { 16: 'decodeCalls', 17: 'decodeAnswers', 18: 'decodeCancel' },
  'publish-subscribe': { 17: 'decodeAsked', 21: 'decodeAcknowledgement', 23: 'decodeNumbered', 24: 'decodeTaken' },
  'request-response': { 18: 'decodeFail' }
}

function toJson(value: unknown): string {
  return JSON.stringify(value, function (key, converted) {
    const original: unknown = this[key]
    if (original instanceof Uint8Array) return Buffer.from(original).toString('hex')
    if (original instanceof Map || original instanceof Set) return [...original]
    return typeof original === 'bigint' ? `${original}n` : converted
  })
}

export function framesOf(bytes: Uint8Array): { kind: number; body: Uint8Array }[] {
  const frames: { kind: number; body: Uint8Array }[] = []
  new FrameReader(2 ** 24, (kind, body) => frames.push({ kind: kind & ~COUNTED, body })).push(bytes)
  return frames
}

/** Decodes a stream with the codecs under `root`. Frames without a stateless decoder yield only their kind. */
export async function decodeStream(root: string, { protocol, base64 }: RecordedStream): Promise<unknown[]> {
  type Codecs = Record<string, (...input: unknown[]) => unknown>
  const name = protocol.split('/')[2]!
  const framing = await importFrom<Codecs>(root, 'protocols/framing/index.ts')
  const codecs = await importFrom<Codecs>(root, `protocols/${name}/index.ts`)
  const decoders = DECODERS[name] ?? {}
  const decoded = framesOf(Buffer.from(base64, 'base64')).map(({ kind, body }) => {
    if (kind < FIRST_PROTOCOL_KIND) return kind === HELLO ? framing['decodeHello']!(body) : kind
    if (typeof decoders === 'string') return codecs[decoders]!(kind, body)
    return decoders[kind] === undefined ? kind : codecs[decoders[kind]]!(body)
  })
  return JSON.parse(toJson(decoded))
}

/** Starts the server's application. The returned list grows as messages, requests and publications arrive. */
export async function serve(node: Node): Promise<string[]> {
  const received: string[] = []
  const note = ({ id, type, source, data }: { id: string; type: string; source: string; data?: unknown }): void => {
    received.push(toJson([id, type, source, data]))
  }
  const server = await node.agent('server', {
    receive: note,
    handle: {
      echo: (message) => {
        note(message)
        return message.data
      },
      parts: async function* (message) {
        note(message)
        yield* [1, 2]
      },
      fail: (message) => {
        note(message)
        throw new Error('thrown by the handler')
      }
    }
  })
  const news = server.subscribe('news')
  await news.ready
  void (async () => {
    for await (const message of news) note(message)
  })()
  return received
}

async function converse(server: Node, client: Node): Promise<void> {
  await client.ready()
  const agent = await client.agent('client')
  for (const delivery of ['at-most-once', 'at-least-once', 'exactly-once'] as const) {
    await agent.send('server', PAYLOAD, { delivery })
  }
  await agent.request('server', PAYLOAD, { type: 'echo' })
  await agent.request('server', null, { type: 'fail' }).catch(() => {})
  for await (const _ of agent.stream('server', null, { type: 'parts' }));
  await agent.publish('news', PAYLOAD, { waitFor: { subscribers: 1 } })
  await client.gossip.spread('rumour', PAYLOAD, { ttl: 60_000 })
  for (const node of [server, client]) node.gossip.map('settings').set(String(node.peerId), PAYLOAD)
  await client.keys.revoke(client.keys.rotate('client').id)
  const voters = [server.peerId, client.peerId]
  for (const group of await Promise.all([server, client].map((node) => node.consensus('config', { voters })))) {
    await group.propose('key', PAYLOAD)
    await group.read('key')
  }
  // Periodic exchanges need some time to occur.
  await sleep(3_000)
}

export async function recordWire(root: string): Promise<WireFixture> {
  const { createNode } = await importFrom(root)
  const utils = await importFrom<typeof import('@libp2p/utils')>(root, 'node_modules/@libp2p/utils/dist/src/index.js')
  const { prototype } = utils.AbstractMessageStream
  const { send } = prototype
  const written = new Map<Stream, Buffer[]>()
  mock.method(prototype, 'send', function (this: Stream, data: Parameters<typeof send>[0]) {
    if (/^\/phoenix\/(?!kad)/.test(this.protocol))
      written.set(this, [...(written.get(this) ?? []), Buffer.from(data.subarray())])
    return send.call(this, data)
  })

  await using folder = await temporaryFolder()
  const recordedAt = Date.now()
  await using server = await createNode()
  const received = await serve(server)
  await using client = await createNode({ dataDir: folder.path, bootstrap: server.multiaddrs })
  const clientFiles = readFiles(folder.path)
  await converse(server, client)
  mock.restoreAll()

  const streams: WireFixture['streams'] = []
  for (const [{ protocol, direction }, chunks] of written) {
    const stream = { protocol, direction, base64: Buffer.concat(chunks).toString('base64') }
    streams.push({ ...stream, decoded: await decodeStream(root, stream) })
  }
  return { recordedAt, clientFiles, streams, received }
}
