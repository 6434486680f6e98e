import assert from 'node:assert/strict'
import fc from 'fast-check'
import { KeyedBuckets } from '../../../src/base/core/flow/keyed-buckets.ts'

const definition = { capacity: 10, refillRate: 10, burst: 5 }

function whole(keys = 100): KeyedBuckets {
  return new KeyedBuckets(definition, keys, 0)
}

describe('KeyedBuckets', () => {
  it('starts at its capacity and accumulates the burst only while idle', () => {
    const buckets = whole()
    assert.equal(buckets.level('a'), 10)
    assert.equal(buckets.take('a', 11), false)
    buckets.advance(300)
    assert.equal(buckets.level('a'), 13)
    buckets.advance(60_000)
    assert.equal(buckets.level('a'), 15)
    assert.equal(buckets.take('a', 15), true)
    assert.equal(buckets.level('b'), 15, 'an unknown key behaves like an untouched one')
  })

  it('evicts a key only if that creates no tokens, and otherwise denies new keys', () => {
    const buckets = whole(2)
    for (const key of ['a', 'b']) assert.equal(buckets.take(key, 8), true)
    assert.equal(buckets.take('c', 1), false)
    assert.equal(buckets.size, 2)
    buckets.advance(10_000)
    assert.equal(buckets.take('c', 1), true)
    assert.equal(buckets.size, 2)
  })

  /** The reference model: a level and its timestamp. */
  it('matches one plain bucket per key under random operations', () => {
    const step = fc.record({
      after: fc.nat({ max: 3_000 }),
      key: fc.constantFrom('a', 'b', 'c', 'd'),
      tokens: fc.integer({ min: 1, max: 16 })
    })
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), fc.integer({ min: 1, max: 5 }), (steps, keys) => {
        const buckets = whole(keys)
        const plain = new Map(['a', 'b', 'c', 'd'].map((key) => [key, 10]))
        let now = 0
        const grow = (seconds: number): void => {
          for (const [key, level] of plain) plain.set(key, Math.min(15, level + seconds * 10))
        }
        for (const { after, key, tokens } of steps) {
          now += after
          buckets.advance(now)
          grow(after / 1_000)
          const most = plain.get(key)!
          assert.ok(buckets.level(key) <= most + 1e-6, `${key} holds ${buckets.level(key)}, and ${most} were right`)
          const taken = buckets.take(key, tokens)
          if (taken) plain.set(key, most - tokens)
          // It is exact if all keys fit, and otherwise may only grant less.
          if (keys >= 4) assert.equal(taken, most + 1e-6 >= tokens)
          assert.ok(buckets.size <= keys)
        }
      })
    )
  })
})
