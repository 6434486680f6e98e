import assert from 'node:assert/strict'
import { PublishBuffer } from '../../src/pubsub/publish-buffer.ts'
import { createMesh } from '../../src/testing/index.ts'

describe('budgets: publications that are not replicated', () => {
  it('let a quiet topic wait after a busy one has filled the buffer', () => {
    const buffer = new PublishBuffer(10_000)
    let isBlocked = true
    const enter = (topic: string): void =>
      buffer.enter(
        { topic, isFromHandler: false, size: 100, canResume: () => !isBlocked, resume() {}, fail() {} },
        () => ({ text: '', details: {} })
      )
    for (const [heavy, light] of ['ab', 'ba']) {
      isBlocked = true
      for (let i = 0; i < 100; i++) enter(heavy!)
      assert.throws(() => enter(heavy!), { code: 'ERR_QUEUE_FULL' })
      for (let i = 0; i < 10; i++) enter(light!)
      isBlocked = false
      buffer.pump()
    }
  })

  it("let an agent subscribe after another has reached the node's limit", async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { subscriptions: 40 } }], seed: 1 })
    const [heavy, light] = [await mesh.nodes[0]!.agent('heavy'), await mesh.nodes[0]!.agent('light')]
    for (let i = 0; i < 40; i++) heavy.subscribe('a')
    assert.throws(() => heavy.subscribe('a'), { code: 'ERR_LIMIT' })
    for (let i = 0; i < 4; i++) light.subscribe('b')
  })
})
