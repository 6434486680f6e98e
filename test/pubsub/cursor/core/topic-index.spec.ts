import assert from 'node:assert/strict'
import fc from 'fast-check'
import { matches } from '../../../../src/base/core/topic-pattern.ts'
import { TopicIndex } from '../../../../src/pubsub/log/core/topic-index.ts'
import { pattern, topic } from './patterns.ts'

describe('the topic index of a log', () => {
  it('finds the newest entry and the newest evicted entry of a pattern', () => {
    const entries = fc.array(fc.record({ topic, isEvicted: fc.boolean() }), { size: 'medium' })
    fc.assert(
      fc.property(entries, pattern, (entries, pattern) => {
        const index = new TopicIndex()
        for (const [i, { topic }] of entries.entries()) index.add(topic, i + 1, 1)
        for (const [i, { topic, isEvicted }] of entries.entries())
          if (isEvicted) index.evict(topic, i + 1, 10 * (i + 1), 1)
        const last = entries.findLastIndex(({ topic }) => matches(pattern, topic)) + 1
        const lost = entries.findLastIndex(({ topic, isEvicted }) => isEvicted && matches(pattern, topic)) + 1
        assert.deepEqual(index.find(pattern), { last, lost, lostTime: 10 * lost, certain: lost })
      })
    )
  })

  it('remembers the losses of any number of topics in bounded space [slow]', () => {
    const index = new TopicIndex()
    for (let i = 0; i < 100_000; i++) index.evict(`app.run-${i}.done`, i + 1, i, 0)
    assert.ok(index.evicted().length <= 65_536)
    for (const pattern of ['app.run-5.done', '*.run-5.*', 'app.run-5.>']) assert.ok(index.find(pattern).lost >= 6)
    for (const pattern of ['app', 'other.>']) assert.equal(index.find(pattern).lost, 0)
    assert.equal(index.find('app.orders').certain, 0)
  })
})
