import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { OverloadDetector } from '../../../src/base/core/flow/overload.ts'

const SETTINGS = { target: 100, interval: 500 }

/** Feeds the given delays every `every` ms, starting at `at` and lasting `ms`. */
function load(overload: OverloadDetector, at: number, ms: number, every: number, delay: () => number): void {
  for (let now = at; now < at + ms; now += every) overload.observe(delay(), now)
}

describe('overload', () => {
  it('sheds low priority first, then normal, and nothing higher', () => {
    const overload = new OverloadDetector(SETTINGS)
    load(overload, 0, 751, 50, () => 150)
    assert.equal(overload.level, 1)
    assert.deepEqual(
      (['low', 'normal', 'high', 'critical'] as const).map((priority) => overload.sheds(priority)),
      [true, false, false, false]
    )
    load(overload, 1_001, 10_000, 50, () => 10_000)
    assert.deepEqual(
      (['low', 'normal', undefined, 'high', 'critical'] as const).map((priority) => overload.sheds(priority)),
      [true, true, true, false, false]
    )
  })

  it('is not detected while the queue drains occasionally', () => {
    const overload = new OverloadDetector(SETTINGS)
    let i = 0
    load(overload, 0, 60_000, 50, () => (i++ % 9 === 0 ? 0 : 5_000))
    assert.equal(overload.level, 0)
  })

  it('recovers one level at a time, or at once when idle', () => {
    const overload = new OverloadDetector(SETTINGS)
    load(overload, 0, 5_000, 50, () => 1_000)
    assert.equal(overload.level, 2)
    load(overload, 5_000, 1_600, 50, () => 1)
    assert.equal(overload.level, 0)
    load(overload, 10_000, 5_000, 50, () => 1_000)
    assert.equal(overload.sheds('normal'), true)
    overload.observe(1, 60_000)
    assert.equal(overload.sheds('low'), false)
  })

  it('never sheds high or critical, and nothing at level 0, whatever is observed', () => {
    void fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(3_000), fc.nat(2_000)), { maxLength: 200 }), (samples) => {
        const overload = new OverloadDetector(SETTINGS)
        let now = 0
        for (const [delay, ms] of samples) {
          now += ms
          overload.observe(delay, now)
          const { level } = overload
          assert.ok(level >= 0 && level <= 2)
          assert.equal(overload.sheds('high') || overload.sheds('critical'), false)
          if (level === 0) assert.equal(overload.sheds('low'), false)
          if (overload.sheds('normal')) assert.ok(overload.sheds('low'))
        }
      })
    )
  })
})
