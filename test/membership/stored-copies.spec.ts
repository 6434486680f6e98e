import assert from 'node:assert/strict'
import { ABSENT_PREFIX, STORED_PREFIX } from '../../protocols/overlay/stored-copies.ts'
import { StoredCopies } from '../../src/membership/stored-copies.ts'

const ITEM = 'rate/daily'

describe('StoredCopies', () => {
  it("ignores a late record that promises more than its running holder's copy has", () => {
    const entries = new Map([[STORED_PREFIX + ITEM, { value: { until: 9_000, asOf: 100 } }]])
    const holder = { record: { peer: 'office', name: 'office' }, entries }
    let notify = (_: unknown): void => {}
    const membership = {
      self: { peer: 'cloud' },
      members: () => [holder],
      subscribe: (listener: typeof notify) => (notify = listener),
      set() {}
    }
    const copies = new StoredCopies(membership as never, { now: () => 1_000 })
    const value = [{ peer: 'office', name: 'office', until: 9_000, asOf: 500 }]
    notify({ kind: 'entry', member: holder, entry: { key: ABSENT_PREFIX + ITEM, value } })
    assert.equal(copies.holderOf(ITEM)?.asOf, 100)
  })
})
