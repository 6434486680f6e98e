import assert from 'node:assert/strict'
import { WindowBudget } from '../../../src/base/core/flow/adaptive-window.ts'
import { INITIAL_WINDOW_BYTES, ReceiveWindow } from '../../../src/network/core/receive-window.ts'

const MIB = 2 ** 20

/** Receives a full window in each of several round trips, and returns the final size. */
function saturate(window: ReceiveWindow, roundTrip: number | undefined, keepsUp = true): number {
  let size = INITIAL_WINDOW_BYTES
  for (let round = 0; round < 10; round++) {
    window.use(size)
    size = window.update(round * (roundTrip ?? 1), roundTrip, keepsUp)
  }
  return size
}

describe('ReceiveWindow', () => {
  it('opens to its minimum at the first update, and then updates at half of it', () => {
    const window = new ReceiveWindow(16 * MIB, new WindowBudget())
    window.use(INITIAL_WINDOW_BYTES - 100)
    assert.equal(window.update(0, 1, true), 2 * MIB - 100)
    assert.deepEqual([window.allows(2 * MIB), window.allows(2 * MIB + 1)], [true, false])
    window.use(MIB - 1)
    assert.equal(window.updateDue, false)
    window.use(1)
    assert.equal(window.updateDue, true)
  })

  for (const [roundTrip, keepsUp, size] of [
    [undefined, true, 2 * MIB],
    [1, true, 2 * MIB],
    [100, false, 2 * MIB],
    [100, true, 16 * MIB]
  ] as const) {
    it(`reaches ${size} bytes at an RTT of ${roundTrip ?? 'unknown'} ms with a ${keepsUp ? 'fast' : 'slow'} reader`, () => {
      assert.equal(saturate(new ReceiveWindow(16 * MIB, new WindowBudget()), roundTrip, keepsUp), size)
    })
  }

  it('corrects an inflated round-trip time by timing its updates', () => {
    const window = new ReceiveWindow(16 * MIB, new WindowBudget())
    window.use(INITIAL_WINDOW_BYTES / 2)
    window.update(0, 400, true)
    assert.deepEqual([window.use(INITIAL_WINDOW_BYTES / 2), window.use(1)], [false, true])
    window.sample(100)
    // 10 MiB/s needs no more than the minimum at 100 ms, but 6 MiB at 400 ms.
    for (let now = 100; now < 3_000; now += 50) {
      window.use(MIB / 2)
      window.update(now, 400, true)
    }
    assert.equal(window.allows(3 * MIB), false)
  })

  it('grows by half of the free budget, and returns its share', () => {
    const budget = new WindowBudget(MIB)
    const window = new ReceiveWindow(16 * MIB, budget)
    assert.equal(saturate(window, 100), 2.5 * MIB)
    window.release()
    assert.equal(budget.used, 0)
  })
})
