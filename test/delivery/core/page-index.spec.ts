import assert from 'node:assert/strict'
import { PageIndex } from '../../../src/delivery/core/page-index.ts'
import { seededRng } from '../../../src/testing/random.ts'

describe('a page index', () => {
  it("finds each name's page, except on forgotten pages", () => {
    const { random } = seededRng('page-index')
    const index = new PageIndex()
    // The generator gives 32 bits, and only the low bits must be uniform.
    const half = (): number => Math.floor(random() * 2 ** 24)
    const names = Array.from({ length: 50_000 }, () => half() * 2 ** 24 + half())
    for (const [i, name] of names.entries()) {
      index.add(name, i >> 10)
      // A quarter of the entries are still live.
      if (i % 1_024 === 0) index.forgetBefore((i >> 10) - 12)
    }
    const first = (names.length >> 10) - 12
    for (const [i, name] of names.entries()) {
      assert.equal(index.pagesOf(name).join(), i >> 10 < first ? '' : `${i >> 10}`)
    }
    assert(index.slots <= 65_536, `${index.slots} slots for at most 13,312 names`)
  })

  it('returns both pages of a name written twice, and accepts the extreme fingerprints', () => {
    const index = new PageIndex()
    for (const name of [0, 2 ** 48 - 1]) {
      index.add(name, 1)
      index.add(name, 2)
      index.add(name, 2)
      assert.deepEqual(index.pagesOf(name), [1, 2])
    }
    assert.deepEqual(index.pagesOf(1), [])
  })
})
