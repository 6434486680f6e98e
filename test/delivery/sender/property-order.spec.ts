import assert from 'node:assert/strict'
import { encodeData } from '../../../protocols/envelope/data.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { canonicalData } from '../../../src/delivery/sender/ids/canonical-data.ts'
import type { Agent, MeshError, SendOptions } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const FORMATS = ['messagepack', 'json', 'protobuf', 'erlang-term'] as const
/** Long enough to be compressed. */
const note = 'a note. '.repeat(1_000)
const ORDER = { total: 7, note, items: [{ sku: 'a', count: 1 }, { sku: 'b' }], buyer: { name: 'n', id: 1 } }
const REORDERED = { buyer: { id: 1, name: 'n' }, items: [{ count: 1, sku: 'a' }, { sku: 'b' }], total: 7, note }
const CHANGED = { ...ORDER, items: ORDER.items.toReversed() }

function canonical(value: unknown, format: (typeof FORMATS)[number]): string {
  const { code, data } = canonicalData({ code: DataCode[format], data: encodeData(value, format) })
  return `${code} ${Buffer.from(data).toString('hex')}`
}

describe('the canonical encoding [fast]', () => {
  it('is the same for equal data in any format', () => {
    const rich = (reverse: boolean): unknown => {
      const ordered = <T>(entries: T[]): T[] => (reverse ? entries.toReversed() : entries)
      const pair = Object.fromEntries(ordered(Object.entries({ y: 1n, x: new Date(5) })))
      const entries = ordered<[string, unknown]>([
        [
          'map',
          new Map(
            ordered<[unknown, unknown]>([
              [pair, 1],
              ['k', pair]
            ])
          )
        ],
        ['set', new Set(ordered([2, pair, 'a']))],
        ['__proto__', [pair, Uint8Array.of(1), Float32Array.of(1), undefined, null]]
      ])
      return Object.fromEntries(entries)
    }
    const encodings = FORMATS.flatMap((format) => [canonical(rich(false), format), canonical(rich(true), format)])
    assert.equal(new Set(encodings).size, 1)
    assert.equal(canonical({ b: '\ud800', a: 1 }, 'json'), canonical({ a: 1, b: '\ud800' }, 'json'))
  })

  it('differs for different data', () => {
    const values = [
      ...[1, 1n, '1', null, undefined, '\ud800', '\ud801', new Date(1), [1, 2], [2, 1], new Set([1, 2])],
      ...[{}, { a: undefined }, { a: 1, b: 2 }, { a: 2, b: 1 }, new Map(Object.entries({ a: 1, b: 2 }))],
      ...[JSON.parse('{"__proto__":1}'), Uint8Array.of(1), Int8Array.of(1)]
    ]
    assert.equal(new Set(values.map((value) => canonical(value, 'json'))).size, values.length)
  })

  it('stays as it is, because its digests are stored', () => {
    assert.equal(canonical({ b: [{ d: 1, c: 2 }], a: 'x' }, 'json'), '2 82a161a178a1629182a16302a16401')
  })
})

describe('a send that repeats an id with its properties in another order', () => {
  const outcome = (sender: Agent, data: unknown, options: SendOptions): Promise<string> =>
    sender
      .send('worker', data, { type: 'order', id: 'order-7', ...options })
      .then(({ settled }) => settled)
      .then(
        ({ status }) => status,
        ({ code }: MeshError) => code
      )

  const paths: SendOptions[] = [{}, { delivery: 'exactly-once' }, { durable: true }, { delay: 1_000 }]
  for (const [index, options] of paths.entries()) {
    const format = FORMATS[index]!
    it(`joins the first, and is then a duplicate: ${JSON.stringify(options)} in ${format}`, async () => {
      const formats = [format, ...FORMATS.filter((other) => other !== format)]
      await using mesh = await createMesh({ nodes: [{ formats }, { formats }], disks: true })
      const received: string[] = []
      await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void received.push(JSON.stringify(data)) })
      const sender = await mesh.nodes[0]!.agent('sender')
      const together = [ORDER, REORDERED, CHANGED].map((data) => outcome(sender, data, options))
      assert.deepEqual(await Promise.all(together), ['delivered', 'delivered', 'ERR_ID_REUSED'])
      assert.equal(await outcome(sender, REORDERED, options), 'duplicate')
      await mesh.advance(1_000)
      const restarted = await (await mesh.restart(0)).agent('sender')
      assert.equal(await outcome(restarted, REORDERED, options), 'duplicate')
      assert.equal(await outcome(restarted, CHANGED, options), 'ERR_ID_REUSED')
      assert.deepEqual(received, [JSON.stringify(ORDER)])
    })
  }

  const stored = { 'in the outbox': {}, scheduled: { delay: 9_000 }, 'a dead letter': { ttl: 1 } }
  for (const [state, options] of Object.entries(stored)) {
    it(`finds the first after a restart while that is ${state}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const first = { type: 'order', id: 'order-7', durable: true, ...options }
      await (await mesh.nodes[0]!.agent('sender')).send('worker', ORDER, first)
      await mesh.advance(1_000)
      const sender = await (await mesh.restart(0)).agent('sender')
      const repeat = { ...first, ttl: undefined }
      assert.equal(await outcome(sender, CHANGED, repeat), 'ERR_ID_REUSED')
      const repeated = outcome(sender, REORDERED, repeat)
      const received: string[] = []
      await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void received.push(JSON.stringify(data)) })
      assert.equal(await repeated, 'delivered')
      assert.deepEqual(received, [JSON.stringify(ORDER)])
    })
  }
})
