import assert from 'node:assert/strict'
import { PathHealth } from '../../../src/datagram/core/path-health.ts'
import { seeded } from '../../base/core/seeded.ts'

describe('PathHealth', () => {
  it('closes after three timeouts and backs off up to five minutes', () => {
    const standing = new PathHealth(() => 1)
    assert.equal(standing.tries(0), true)
    assert.equal(standing.tries(0), false, 'once')
    const waits: number[] = []
    let now = 0
    for (let i = 0; i < 12; i++) {
      assert.equal(standing.silent(2, now), false)
      assert.equal(standing.silent(3, now), true)
      const from = now
      while (!standing.tries(now)) now += 100
      waits.push(now - from)
    }
    assert.deepEqual(waits.slice(0, 4), [1_000, 2_000, 4_000, 8_000])
    assert.equal(waits.at(-1), 300_000)
  })

  it('resets its failure count after a minute of stability', () => {
    const standing = new PathHealth(() => 1)
    standing.silent(3, 0)
    standing.silent(3, 0)
    standing.proved(10_000)
    standing.silent(3, 80_000)
    assert.equal(standing.tries(81_000), true)
  })

  it('tolerates 10% loss for a million packets, and fails within 100 at 50%', () => {
    const random = seeded(7)
    const standing = new PathHealth(random)
    standing.proved(0)
    for (let i = 0; i < 1_000_000; i++) {
      if (random() < 0.1) assert.equal(standing.lost(i), false, `after ${i}`)
      else standing.arrived()
    }
    let closed = false
    for (let i = 0; i < 100 && !closed; i++) {
      if (random() < 0.5) closed = standing.lost(i)
      else standing.arrived()
    }
    assert.equal(closed, true)
  })
})
