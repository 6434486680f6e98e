import assert from 'node:assert/strict'
import { digest, ListDigest } from '../../src/ai/digest.ts'

describe('the incremental digest of a list', () => {
  it('equals the digest of the joined items, however the list has changed', () => {
    const list = new ListDigest()
    for (const names of ['', 'a', 'abc', 'abc', 'ab', 'bc', 'bcd', 'bad', '']) {
      const items = Array.from(names, (name) => digest(name))
      for (const values of [[], [undefined], [{ b: '"\ud83c', a: 1n }]])
        assert.equal(list.of(items, ...values), digest(items.join(''), ...values))
    }
  })
})
