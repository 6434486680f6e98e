import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import type { Message } from '../../src/index.ts'
import { gate, withMesh } from '../agent/fixtures.ts'

const hex = (length: number) => createHash('shake128', { outputLength: length / 2 }).digest('hex')
const TRACE = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-00` }

describe('a payload whose receive buffer is freed', () => {
  // Compression halves hexadecimal text, and shrinks a repeated letter far more.
  for (const [name, text] of [
    ['slightly compressed', hex(100_000)],
    ['highly compressed', 'a'.repeat(100_000)],
    ['not compressed', hex(500)]
  ] as const) {
    for (const trace of [undefined, TRACE]) {
      it(`arrives through queues and streams when it is ${name}${trace ? ' and traced' : ''}`, async () => {
        await withMesh({ nodes: 2 }, async (mesh) => {
          const seen: unknown[] = []
          const { open, passed } = gate()
          const receive = async ({ data }: Message) => {
            seen.push(data)
            await passed
          }
          async function* echo({ data }: Message) {
            yield* data as AsyncIterable<unknown>
          }
          async function* body() {
            yield* [text, text, text]
          }
          await mesh.run(mesh.nodes[0]!.agent('sink', { receive, handle: { echo } }))
          const agent = await mesh.run(mesh.nodes[1]!.agent('source'))
          const sends = (['at-most-once', 'at-least-once', 'exactly-once'] as const).flatMap((delivery) =>
            [1, 2].map(() => agent.send('sink', text, { delivery, trace }))
          )
          await mesh.advance(200)
          open()
          await mesh.run(Promise.all(sends))
          const parts = await mesh.run(Array.fromAsync(agent.stream('sink', body(), { type: 'echo', trace })))
          assert.deepEqual([...seen, ...parts.map(({ data }) => data)], new Array(9).fill(text))
        })
      })
    }
  }
})

describe('a send from within the encoding of another', () => {
  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    it(`leaves both messages intact (${delivery})`, async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const seen: Record<string, unknown> = {}
        await mesh.run(mesh.nodes[0]!.agent('sink', { receive: ({ type, data }) => void (seen[type] = data) }))
        const agent = await mesh.run(mesh.nodes[1]!.agent('source'))
        await mesh.run(agent.send('sink', 0, { type: 'first' }))
        const data = {
          before: 'a',
          get during() {
            void agent.send('sink', { inner: true }, { type: 'inner', delivery })
            return 'b'
          }
        }
        await mesh.run(agent.send('sink', data, { type: 'outer', delivery }))
        await mesh.advance(100)
        assert.deepEqual(seen, { first: 0, inner: { inner: true }, outer: { before: 'a', during: 'b' } })
      })
    })
  }
})
