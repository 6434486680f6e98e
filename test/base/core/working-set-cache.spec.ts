import assert from 'node:assert/strict'
import { WorkingSetCache } from '../../../src/base/core/collections/working-set-cache.ts'

/** Cycles through the keys and returns how many are cached afterwards. */
function cachedAfter(rounds: number, length: number): number {
  const cache = new WorkingSetCache<string>(1_000)
  const keys = Array.from({ length }, (_, i) => `agent-${i}`)
  for (let round = 0; round < rounds; round++) {
    for (const key of keys) if (cache.get(key) === undefined) cache.set(key, key)
  }
  return keys.filter((key) => cache.get(key) === key).length
}

describe('WorkingSetCache', () => {
  it('stays small if keys never recur', () => assert.equal(cachedAfter(1, 5_000), 64))
  it('holds a recurring set from its second use', () => assert.equal(cachedAfter(2, 900), 900))
  it('stops growing at its maximum', () => assert.equal(cachedAfter(4, 1_050), 1_000))
})
