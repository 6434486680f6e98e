import assert from 'node:assert/strict'
import type { Segment } from '../../src/storage/log/segment.ts'
import { KeyDir } from '../../src/storage/store/key-dir.ts'

const segment = { number: 1 } as Segment

describe('KeyDir', () => {
  it('keeps long-lived keys under heavy churn', () => {
    const directory = new KeyDir()
    const stay = Array.from({ length: 1_000 }, (_, i) => `stays/${i}`)
    for (const [i, key] of stay.entries()) directory.set(key, i + 1, segment, i, 10, 5, 3)
    const { bytes } = directory
    for (let i = 0; i < 30_000; i++) {
      directory.set(`goes/${i}`, 7, segment, 5_000 + i, 10, 5, 3)
      if (i >= 100) directory.delete(`goes/${i - 100}`)
    }
    for (let i = 29_900; i < 30_000; i++) {
      assert.ok(directory.isAt(`goes/${i}`, segment, 5_000 + i, 5))
      directory.delete(`goes/${i}`)
    }
    assert.deepEqual([...directory.keys()].sort(), stay.toSorted())
    for (const [i, key] of stay.entries()) {
      assert.equal(directory.version(key), i + 1)
      assert.equal(directory.find(key)?.record, i)
    }
    assert.equal(directory.bytes, bytes)
    assert.equal(directory.keysIn(segment), stay.length)
  })
})
