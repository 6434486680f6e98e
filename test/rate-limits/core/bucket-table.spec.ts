import assert from 'node:assert/strict'
import { BucketTable } from '../../../src/rate-limits/core/bucket-table.ts'

const QUOTA = { capacity: 10, refillRate: 1, burst: 0 }

describe('BucketTable', () => {
  it('starts at its capacity and collects the burst while idle', () => {
    const table = new BucketTable({ ...QUOTA, burst: 5 }, 10, 0)
    table.found()
    assert.equal(table.available('a', 1), 10)
    table.advance(60_000)
    assert.equal(table.available('a', 1), 15)
  })

  it('charges more at a smaller share, and lends one token from a full bucket', () => {
    const table = new BucketTable(QUOTA, 10, 0)
    table.take('a', 2, 0.5)
    assert.deepEqual([table.available('a', 0.5), table.available('a', 1), table.available('b', 1)], [3, 6, 10])
    assert.equal(table.available('b', 0.05), 1)
    table.take('b', 1, 0.05)
    assert.equal(table.wait('b', 1, 0.05), 20_000)
  })

  it('leaves no more debt than one bucket of a lower quota', () => {
    const table = new BucketTable(QUOTA, 10, 0)
    table.take('a', 10, 1)
    table.redefine({ ...QUOTA, capacity: 2 })
    assert.equal(table.wait('a', 1, 1), 1_000)
  })

  it('drops full buckets as new keys come, and never a used one', () => {
    const table = new BucketTable(QUOTA, 1_000_000, 0)
    for (let now = 0; now < 9_000; now++) {
      table.advance(now)
      table.take(`key-${now}`, now === 0 ? 10 : 0.1, 1)
    }
    assert.ok(table.size < 300, `${table.size} buckets`)
    assert.equal(table.available('key-0', 1), 8)
  })
})
