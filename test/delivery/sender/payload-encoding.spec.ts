import assert from 'node:assert/strict'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const records = Array.from({ length: 2_000 }, (_, id) => ({ id, text: 'a record like all others', at: new Date(id) }))

describe('payload encoding', () => {
  it('is explained for each formatFor case', async () => {
    await using mesh = await createMesh({
      nodes: [
        {},
        { debug: true },
        { formats: ['json'] },
        { formatFor: { sameRuntime: 'erlang-term' }, compression: false }
      ]
    })
    const [plain, debugging, , erlang] = mesh.nodes
    for (const [i, node] of mesh.nodes.entries()) await node.agent(`agent-${i}`, { receive: () => {} })
    await mesh.advance(5_000)
    const cases = [
      [plain, 'agent-1', {}, 'messagepack', /first of this node's formats/],
      [plain, 'agent-2', {}, 'json', /first of this node's formats that it supports/],
      [plain, 'agent-1', { dataschema: 'https://example.com/s' }, 'protobuf', /schema/],
      [plain, 'agent-0', {}, 'none', /on this node/],
      [debugging, 'agent-0', {}, 'json', /debug/],
      [erlang, 'agent-0', {}, 'erlang-term', /javascript/]
    ] as const
    for (const [node, target, message, format, reason] of cases) {
      const explained = node!.explain({ data: { a: 1 }, ...message }, target)
      assert.deepEqual([explained.format.chosen, target], [format, target])
      assert.match(explained.format.reason, reason)
    }
    assert.equal(plain!.explain({ data: records }, 'agent-1').compression.chosen, 'zstd')
    assert.match(plain!.explain({ data: records }, 'agent-3').compression.reason, /no compression algorithm in common/)
    assert.match(plain!.explain({ data: 1 }, 'agent-1').compression.reason, /more time than it saves/)
  })

  it('compresses large publications in a form that every node reads', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [a, b] = mesh.nodes
    const reader = await b!.agent('reader')
    const writer = await a!.agent('writer')
    const subscription = reader.subscribe('records.*')
    await subscription.ready
    await writer.publish('records.all', records)
    for await (const message of subscription) {
      assert.deepEqual(message.data, records)
      assert.ok((message as WireMessage).byteLength < 25_000)
      break
    }
  })

  it('compresses large records without changing them', async () => {
    await using mesh = await createMesh({ nodes: [{}, {}, { compression: false }] })
    const [sender, ...others] = mesh.nodes
    const taken: number[] = []
    for (const [i, node] of others.entries()) {
      await node.agent(`sink-${i}`, {
        receive: (message: Message) => {
          assert.deepEqual(message.data, records)
          taken[i] = (message as WireMessage).byteLength
        }
      })
    }
    const agent = await sender!.agent('source')
    for (const i of [0, 1]) {
      const { status } = await agent.send(`sink-${i}`, records, { dataschema: 'https://example.com/s' })
      assert.equal(status, 'delivered')
    }
    assert.ok(taken[0]! * 5 < taken[1]!, `${taken}`)
  })
})
