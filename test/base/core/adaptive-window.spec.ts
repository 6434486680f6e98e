import assert from 'node:assert/strict'
import fc from 'fast-check'
import { AdaptiveWindow, MinRoundTrip, WindowBudget } from '../../../src/base/core/flow/adaptive-window.ts'

const RANGE = { min: 64, max: 32_768, cost: 2 }

/** Simulates a transfer in steps of 1 ms. Rates are units per ms, and the results cover the second half. */
function transfer(roundTrip: number, linkRate: number, readRate: (now: number) => number, budget = new WindowBudget()) {
  const window = new AdaptiveWindow(RANGE, budget)
  const usedByOthers = budget.used
  const duration = 60 * roundTrip
  /** Credit by the time at which its data reaches the bottleneck. */
  const grants = new Map([[0, RANGE.min]])
  let [queued, buffered, unreported, read, maxQueued] = [0, 0, 0, 0, 0]
  for (let now = 0; now < duration; now++) {
    queued += grants.get(now) ?? 0
    const arrived = Math.min(queued, linkRate)
    queued -= arrived
    const taken = Math.min(buffered + arrived, readRate(now))
    buffered += arrived - taken
    unreported += taken
    let credit = 0
    if (unreported >= window.step) {
      credit = window.consume(unreported, now, roundTrip)
      unreported = 0
    }
    if (buffered === 0) credit += window.grow()
    grants.set(now + roundTrip, credit)
    assert.ok(credit >= 0 && queued + buffered <= window.size && window.size <= RANGE.max)
    assert.equal(budget.used - usedByOthers, RANGE.cost * (window.size - RANGE.min))
    if (now < duration / 2) continue
    read += taken
    maxQueued = Math.max(maxQueued, queued)
  }
  return { window, utilisation: read / (linkRate * (duration / 2)), queueMs: maxQueued / linkRate }
}

describe('AdaptiveWindow', () => {
  it('fills any path, and queues less than a round trip [slow]', () => {
    fc.assert(
      fc.property(fc.integer({ min: 20, max: 300 }), fc.integer({ min: 4, max: 60 }), (roundTrip, rate) => {
        const { utilisation, queueMs } = transfer(roundTrip, rate, () => Infinity)
        assert.ok(utilisation > 0.97, `utilisation ${utilisation}`)
        assert.ok(queueMs < roundTrip, `a queue of ${queueMs} ms`)
      }),
      { numRuns: 30 }
    )
  })

  it('keeps its minimum for a slow reader, and on a short path', () => {
    assert.equal(transfer(100, 50, () => 0.25).window.size, RANGE.min)
    assert.equal(transfer(4, 500, () => Infinity).window.size, RANGE.min)
  })

  it('returns to its minimum when the reader slows down', () => {
    assert.equal(transfer(100, 4, (now) => (now < 1_500 ? Infinity : 0.25)).window.size, RANGE.min)
  })

  it('takes at most half of the free budget, and keeps only what is still buffered', () => {
    const budget = new WindowBudget(200)
    const { window } = transfer(100, 50, () => Infinity, budget)
    assert.equal(window.size, RANGE.min + 50)
    assert.equal(transfer(100, 50, () => Infinity, budget).window.size, RANGE.min + 25)
    window.release(RANGE.min + 10)
    assert.equal(budget.used, 70)
    window.release()
    assert.equal(budget.used, 50)
  })
})

describe('MinRoundTrip', () => {
  it('ignores queueing during a transfer, and follows a longer path after a pause', () => {
    const min = new MinRoundTrip()
    const seen = [min.update(undefined, 0), min.update(100, 1), min.update(150, 9_000), min.update(200, 20_000)]
    assert.deepEqual(seen, [undefined, 100, 100, 200])
  })
})
