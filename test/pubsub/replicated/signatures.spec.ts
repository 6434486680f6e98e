import assert from 'node:assert/strict'
import { gaps, NAMED, REPLICATED, SHARED, topicsMesh } from './kit.ts'

const security = { rotateAfter: 2_000, overlap: 2_000, clockSkew: 500, policy: [{ to: 'orders.>', sign: true }] }

describe('signed replicated publications', () => {
  it('are verified after their publisher is gone and its keys have expired, unless a key was revoked', async () => {
    await using kit = await topicsMesh({ options: { security } })
    const { keys } = kit.mesh.nodes[3]!
    await kit.publish([0, 1])
    await kit.mesh.advance(3_000)
    await kit.publish(['stolen', 'stolen'])
    await keys.revoke(keys.list().find(({ inUse }) => inUse)!.id)
    const retried = () => kit.shop.publish('orders.eu', 2, { ...REPLICATED, id: 'order-2' })
    assert.deepEqual([(await retried()).duplicate, (await retried()).duplicate], [undefined, true])
    await kit.mesh.advance(200)
    kit.mesh.crash(3)
    await kit.mesh.advance(7_000)
    await kit.mesh.restart(4)
    for (const options of [{}, NAMED, SHARED]) {
      const signers = new Set<unknown>()
      const { got, errors } = await kit.subscribe(4, { ...options, from: 'start' }, (message) =>
        signers.add(message.security?.signed && message.security.agent)
      )
      await kit.until(() => got.includes(2))
      assert.deepEqual([got, [...signers]], [[0, 1, 2], ['shop']])
      assert.deepEqual(gaps(errors), [['ERR_GAP', 'revoked', undefined]])
    }
  })
})
