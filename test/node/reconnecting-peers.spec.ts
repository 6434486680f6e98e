import assert from 'node:assert/strict'
import type { MeshObserver, Node } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

async function gaugeOf(node: Node, name: string): Promise<number> {
  return (await node.metrics()).find((metric) => metric.name === `phoenix_reconnecting_${name}`)!.values[0]!.value
}

function viewOf(observer: MeshObserver): unknown[] {
  const { state, reconnecting } = observer.snapshot().nodes.find(({ name }) => name === 'laptop')!
  return [state, reconnecting]
}

describe('a reconnecting peer', () => {
  for (const returns of [true, false]) {
    it(`is shown after it is declared dead, until it ${returns ? 'returns' : 'is gone'}`, async () => {
      const lines: string[] = []
      const info = (_: unknown, line: string): void => void lines.push(line)
      const logger = { debug() {}, info, warn: info, error() {} }
      await using mesh = await createMesh({ nodes: [{ logger }, { name: 'laptop' }] })
      const node = mesh.nodes[0]!
      const listed = () => node.peers({ all: true }).map(({ name, reconnecting }) => [name, reconnecting])
      await mesh.nodes[1]!.agent('echo', { handle: { echo: () => 1 } })
      const user = await node.agent('user')
      await user.request('echo', 1, { type: 'echo' })
      await using early = await node.observe()

      mesh.partition([0], [1])
      user.request('echo', 'x'.repeat(1_000), { type: 'echo' }).catch(() => {})
      await mesh.advance(15_000)
      await using late = await node.observe()
      assert.deepEqual([node.peers(), listed()], [[], [['laptop', true]]])
      for (const observer of [early, late]) assert.deepEqual(viewOf(observer), ['failed', true])
      assert.equal(await gaugeOf(node, 'peers'), 1)
      assert.ok((await gaugeOf(node, 'bytes')) > 1_000)

      if (returns) mesh.heal()
      await mesh.advance(returns ? 5_000 : 60_000)
      assert.deepEqual(listed(), returns ? [['laptop', undefined]] : [])
      for (const observer of [early, late]) assert.deepEqual(viewOf(observer), [returns ? 'up' : 'failed', undefined])
      assert.deepEqual([await gaugeOf(node, 'peers'), await gaugeOf(node, 'bytes')], [0, 0])
      assert.match(lines.join(), returns ? /lost the connection.*reconnected to/ : /stopped waiting.*\(timeout\)/)
    })
  }

  it('causes a warning when it is given up, and no advice about the configuration', async () => {
    const lines: string[] = []
    const logger = { debug() {}, info() {}, warn: (_: unknown, line: string) => void lines.push(line), error() {} }
    await using mesh = await createMesh({ nodes: [{}, { logger }] })
    mesh.partition([0], [1])
    await mesh.advance(70_000)
    assert.match(lines.join(), /ERR_BOOTSTRAP.*stopped waiting.*limits\.resumeTimeout/)
    assert.doesNotMatch(lines.join(), /privateNetwork/)
  })

  it('is not listed by an invalid filter', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    for (const key of ['all', 'al'])
      assert.throws(() => mesh.nodes[0]!.peers({ [key]: 1 }), { code: 'ERR_CONFIG', details: { key } })
  })
})
