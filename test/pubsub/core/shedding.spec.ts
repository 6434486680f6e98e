import assert from 'node:assert/strict'
import { SheddingPolicy } from '../../../src/pubsub/core/shedding.ts'

describe('shedding', () => {
  it('begins where nothing was done with since the last time that it was slow', () => {
    const shedding = new SheddingPolicy()
    shedding.settled()
    assert.ok(!shedding.overrun())
    assert.ok(!shedding.active)
    assert.ok(shedding.overrun())
    assert.ok(shedding.active)
  })

  it('tells of each publisher once, with a count that goes on until there is room', () => {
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
