import assert from 'node:assert/strict'
import { PathMtu } from '../../../src/datagram/core/path-mtu.ts'

/** Runs the MTU search to its end and returns the sizes tried. */
function search(mtu: PathMtu, passes: number, now: number): number[] {
  const tried: number[] = []
  for (let size = mtu.probe(now); size !== undefined; size = mtu.probe(now)) {
    tried.push(size)
    assert.equal(mtu.probe(now), undefined, 'one at a time')
    if (size <= passes) mtu.arrived(size)
    else mtu.lost(size)
  }
  return tried
}

describe('PathMtu', () => {
  it('finds the largest size that passes, and tries none twice (RFC 8899 §5.3)', () => {
    for (const [passes, found] of [
      [1_472, 1_472],
      [1_400, 1_392],
      [1_210, 1_200]
    ] as const) {
      const mtu = new PathMtu(1_472)
      assert.equal(mtu.size, 1_200)
      const tried = search(mtu, passes, 0)
      assert.equal(mtu.size, found)
      assert.equal(new Set(tried).size, tried.length)
    }
  })

  it('never probes above the local MTU', () => {
    const mtu = new PathMtu(1_440)
    assert.deepEqual(search(mtu, 1_472, 0), [1_392])
    assert.equal(mtu.size, 1_392)
  })

  it('tries larger ones again after ten minutes', () => {
    const mtu = new PathMtu(1_472)
    search(mtu, 1_400, 0)
    assert.deepEqual(search(mtu, 1_472, 599_999), [])
    assert.deepEqual(search(mtu, 1_472, 600_001), [1_472])
    assert.equal(mtu.size, 1_472)
  })

  it('returns to the base size when large packets are lost (RFC 8899 §4.3)', () => {
    const mtu = new PathMtu(1_472)
    search(mtu, 1_472, 0)
    for (const size of [1_300, 1_400]) mtu.lost(size)
    mtu.arrived(1_300)
    for (const size of [1_300, 400, 1_400]) mtu.lost(size)
    assert.equal(mtu.size, 1_472)
    mtu.lost(1_300)
    assert.equal(mtu.size, 1_200)
    search(mtu, 1_400, 1)
    assert.equal(mtu.size, 1_392)
  })
})
