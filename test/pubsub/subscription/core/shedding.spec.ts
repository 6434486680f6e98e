import assert from 'node:assert/strict'
import { SheddingPolicy } from '../../../../src/pubsub/subscription/core/shedding.ts'

describe('shedding', () => {
  it('starts if nothing was settled between two timeouts', () => {
    const shedding = new SheddingPolicy()
    shedding.settled()
    assert.ok(!shedding.overrun())
    assert.ok(!shedding.active)
    assert.ok(shedding.overrun())
    assert.ok(shedding.active)
  })

  it('reports each publisher once, with a running count', () => {
    const shedding = new SheddingPolicy()
    assert.ok(shedding.overrun())
    const news = shedding.drop('a')
    assert.equal(shedding.drop('a'), undefined)
    assert.deepEqual(shedding.drop('b'), { messages: 1 })
    assert.deepEqual(news, { messages: 2 })
    shedding.end()
    assert.ok(!shedding.active)
    shedding.settled()
    assert.ok(!shedding.overrun())
  })
})
