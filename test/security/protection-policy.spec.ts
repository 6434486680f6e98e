import assert from 'node:assert/strict'
import type { Message, Node } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const policy = [
  { to: 'parser', sign: true },
  { type: 'pay.>', encrypt: true },
  { to: 'orders.>', authenticate: true }
]

describe('a protection policy', () => {
  it('applies to pipelines, real-time messages and publications', async () => {
    await using mesh = await createMesh({
      nodes: [{ security: { policy } }, { security: { policy } }],
      seed: 4,
      datagrams: true
    })
    const [here, there] = mesh.nodes as [Node, Node]
    const heard: Message[] = []
    const parse = (message: Message): unknown => {
      heard.push(message)
      return message.data
    }
    await there.agent('parser', { handle: { parse } })
    await there.agent('bank', { receive: (message) => void heard.push(message) })
    const orders = (await there.agent('clerk')).subscribe('orders.>')
    await orders.ready
    void (async () => {
      for await (const message of orders) heard.push(message)
    })()
    const till = await here.agent('till')

    const pipeline = await here.pipeline('ingest', { stages: [{ name: 'parse', agent: 'parser' }] })
    const parsed: unknown[] = []
    for await (const part of pipeline.process([1, 2])) parsed.push(part)
    assert.equal(parsed.length, 2)
    await till.send('bank', 3, { type: 'pay.now', latency: 'realtime' })
    await till.publish('orders.new', 4)
    await mesh.advance(2_000)
    assert.deepEqual(
      heard.map(({ data, security }) => [data, security?.signed ?? false, security?.encrypted ?? false]),
      [
        [1, true, false],
        [2, true, false],
        [3, false, true],
        [4, false, false]
      ]
    )
    assert.ok(heard.every(({ security }) => security?.authenticated === true))
    assert.equal(there.counters().unprotected, 0)
  })
})
