import assert from 'node:assert/strict'
import fc from 'fast-check'
import { LastWriterWins } from '../../src/gossip/core/last-writer-wins.ts'

const write = fc.record({ key: fc.constantFrom('a', 'b', 'c'), at: fc.nat(9), by: fc.nat(9) })
const outranks = (a: { at: number; by: number }, b: { at: number; by: number }): boolean => {
  return a.at === b.at ? a.by > b.by : a.at > b.at
}

describe('a last-writer-wins map', () => {
  it('keeps the latest write in any arrival order, and returns the loser', () => {
    fc.assert(
      fc.property(fc.array(write), (writes) => {
        const map = new LastWriterWins<(typeof writes)[number]>(outranks)
        const lost = writes.map((write) => map.put(write)).filter((write) => write !== undefined)
        for (const key of ['a', 'b', 'c']) {
          const [last] = writes.filter((write) => write.key === key).sort((a, b) => b.at - a.at || b.by - a.by)
          assert.deepEqual(map.winners.get(key), last)
        }
        assert.deepEqual(new Set([...lost, ...map.winners.values()]), new Set(writes))
        assert.equal(lost.length + map.winners.size, writes.length)
      })
    )
  })

  it('accepts any write after a delete', () => {
    const map = new LastWriterWins<{ key: string; at: number; by: number }>(outranks)
    map.put({ key: 'a', at: 5, by: 1 })
    assert.deepEqual([map.delete('a'), map.delete('a')], [true, false])
    const earlier = { key: 'a', at: 1, by: 1 }
    assert.equal(map.put(earlier), undefined)
    assert.equal(map.winners.get('a'), earlier)
  })
})
