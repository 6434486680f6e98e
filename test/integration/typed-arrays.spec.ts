import assert from 'node:assert/strict'
import { releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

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

  needs('git', 'tar').it('are refused while the reader runs the first release [slow]', async function () {
    this.timeout(120_000)
    const release = await importRelease(releaseRoot())
    await using old: Node = await release.createNode()
    await using node = await createNode({ bootstrap: old.multiaddrs.map(String) })
    await node.ready()
    const legacy = await old.agent('legacy', { handle: { echo: ({ data }) => data }, receive: () => {} })
    const agent = await node.agent('current', { handle: { embed: () => vector } })
    const group = await node.consensus('vectors', { voters: [node.peerId] })
    const refused = { code: 'ERR_UNREPRESENTABLE', message: /too old to read typed arrays/ }
    for (const attempt of [
      () => agent.request('legacy', { vector }, { type: 'echo' }),
      () => agent.send('legacy', vector),
      () => agent.send('legacy', vector, { delivery: 'at-most-once' }),
      () => agent.send('legacy', vector, { delivery: 'exactly-once' }),
      () => legacy.request('current', null, { type: 'embed' }),
      () => agent.publish('vectors', { toJSON: () => vector }),
      () => node.gossip.spread('vectors', vector),
      async () => node.gossip.map('vectors').set('a', vector),
      () => group.propose('a', vector)
    ]) {
      await assert.rejects(attempt, refused, String(attempt))
    }
    assert.equal((await agent.request('legacy', '$typedArray', { type: 'echo' })).data, '$typedArray')
    await agent.send('legacy', 'later messages are not held up')

    await old.stop()
    await until('the old node is gone', () =>
      group.propose('a', vector).then(
        () => true,
        () => false
      )
    )
    assert.equal(await group.compareAndSet('a', Float64Array.from(vector), 1), false)
    assert.equal(await group.compareAndSet('a', vector, 1), true)
  })
})
