import assert from 'node:assert/strict'
import { BoundedMap, BoundedSet } from '../../../src/base/core/collections/bounded-map.ts'

describe('bounded collections', () => {
  it('evict in insertion order, and not when a key is overwritten', () => {
    const map = new BoundedMap<string, number>(2).set('a', 1).set('b', 2).set('a', 3)
    assert.deepEqual([...map.values()], [3, 2])
    assert.deepEqual([...map.set('c', 4).keys()], ['b', 'c'])
    assert.deepEqual([...new BoundedSet<number>(2).add(1).add(2).add(1).add(3)], [2, 3])
  })

  it('evict a touched key last', () => {
    const map = new BoundedMap<string, number>(2).set('a', 1).set('b', 2)
    map.touch('a', 3)
    assert.deepEqual([...map.set('c', 4).keys()], ['a', 'c'])
  })
})
