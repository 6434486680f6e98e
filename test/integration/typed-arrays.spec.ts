import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

const vector = Float32Array.of(0.25, -1, 3)

describe('typed arrays between nodes', () => {
  it('arrive with their time as written, locally and remotely', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 1, disks: true })
    const time = '2025-03-04T05:06:07.123456+02:00'
    const sender = await mesh.nodes[0]!.agent('sender')
    for (const [i, node] of mesh.nodes.entries()) {
      const name = `worker${i}`
      const worker = await node.agent(name, {
        handle: { echo: ({ data, time }) => [data, time] },
        receive: ({ data, time }, ctx) => ctx.commit([{ type: 'put', key: 'last', value: [data, time] }])
      })
      assert.deepEqual((await sender.request(name, vector, { type: 'echo', time })).data, [vector, time])
      await (await sender.send(name, vector, { durable: true, time })).settled
      assert.deepEqual(await worker.state.get('last'), [vector, time])
      await using subscription = worker.subscribe(name)
      await subscription.ready
      await sender.publish(name, vector, { time })
      const { value } = await subscription[Symbol.asyncIterator]().next()
      assert.deepEqual([value.data, value.time], [vector, time])
    }
  })
})
