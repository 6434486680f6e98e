import assert from 'node:assert/strict'
import { Overtaking } from '../../../../src/pubsub/subscription/core/overtaking.ts'

describe('a topic that changes its path', () => {
  it('refuses only what a later publication of the same publisher, run and topic has overtaken', () => {
    const overtaking = new Overtaking()
    const admit = (topic: string, isBroadcast: boolean, number: number, epoch = 1) =>
      overtaking.admit('shop', topic, isBroadcast, { epoch, number })
    assert.deepEqual([admit('a', true, 1), admit('a', false, 9)], [true, true])
    assert.deepEqual([admit('a', true, 2), admit('b', true, 3), admit('a', true, 1, 2)], [false, true, true])
  })
})
