import assert from 'node:assert/strict'
import fc from 'fast-check'
import { formatId } from '../../../../protocols/envelope/message/id.ts'
import { DeliveredIds } from '../../../../src/consensus/core/state/delivered-ids.ts'
import { MAX_TEXTS } from '../../../../src/consensus/core/state/delivery-source.ts'

function restored(delivered: DeliveredIds): DeliveredIds {
  const copy = new DeliveredIds()
  copy.restore(structuredClone(delivered.toData()))
  return copy
}

describe('the set of delivered IDs', () => {
  it('gives no false positives or false negatives', () => {
    const place = fc
      .tuple(fc.nat(30), fc.nat(2), fc.constantFrom('a0123456789', 'b0123456789'))
      .map(([n, page, lineage]) => {
        return `s://a ${formatId(page * 2 ** 21, (n + 0xfffffff0) >>> 0, lineage)}`
      })
    fc.assert(
      fc.property(fc.array(fc.tuple(place, fc.boolean())), (steps) => {
        let delivered = new DeliveredIds()
        const expected = new Set<string>()
        for (const [i, [what, restarts]] of steps.entries()) {
          assert.equal(delivered.has(what), expected.has(what))
          if (!expected.has(what)) delivered.add(what, i + 1)
          expected.add(what)
          if (restarts) delivered = restored(delivered)
        }
        for (const what of expected) assert.equal(delivered.has(what), true)
      })
    )
  })

  it('evicts the least recently used source at the source limit [slow]', () => {
    let delivered = new DeliveredIds()
    let index = 0
    const add = (what: string) => delivered.add(what, ++index)
    for (let i = 0; i < 65_536; i++) add(`s${i} a`)
    add('s0 b')
    delivered = restored(delivered)
    add('one more')
    const known = ['s0 a', 's0 b', 's1 a', 's2 a', 'one more'].map((what) => delivered.has(what))
    assert.deepEqual(known, [true, true, false, true, true])
  })

  it('evicts the least recently used source at the size limit [slow]', () => {
    let delivered = new DeliveredIds()
    let index = 0
    const fill = (source: string) => {
      for (let i = 0; i < MAX_TEXTS; i++) delivered.add(`${source} ${i}`, ++index)
    }
    const most = 262_144 / MAX_TEXTS
    for (let i = 0; i < most; i++) fill(`s${i}`)
    delivered = restored(delivered)
    assert.equal(delivered.has('s0 0'), true)
    fill('more')
    assert.deepEqual([delivered.has('s0 0'), delivered.has('s1 0'), delivered.has('more 0')], [false, true, true])
    // Evicted records no longer count towards the limit.
    fill('s0')
    assert.deepEqual([delivered.has('s1 0'), delivered.has('s2 0'), delivered.has('s0 0')], [false, true, true])
  })

  it('does not take the generated IDs of an evicted source for undelivered [slow]', () => {
    let delivered = new DeliveredIds()
    const [earlier, later, latest] = [1, 2, 3].map((n) => `laptop ${formatId(n * 1_000, n, 'a0123456789')}`)
    delivered.add(earlier!, 1)
    for (let i = 0; i < 262_144; i++) delivered.add(`s${i % 128} ${i}`, i + 2)
    delivered = restored(delivered)
    assert.deepEqual([delivered.has(earlier!), delivered.has(later!)], [undefined, false])
    delivered.add(later!, 300_000)
    assert.deepEqual(
      [earlier!, later!, latest!].map((name) => delivered.has(name)),
      [undefined, true, false]
    )
  })
})
