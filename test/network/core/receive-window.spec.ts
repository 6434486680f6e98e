import assert from 'node:assert/strict'
import { INITIAL_WINDOW_BYTES, ReceiveWindow } from '../../../src/network/core/receive-window.ts'

const MAX_BYTES = 4 * 2 ** 20

describe('ReceiveWindow', () => {
  for (const [roundTrip, size] of [
    [undefined, 2 ** 21],
    [1, 2 ** 21],
    [24, 3_000_000],
    [200, MAX_BYTES]
  ] as const) {
    it(`grows to ${size} bytes for an RTT of ${roundTrip ?? 'unknown'} ms`, () => {
      const window = new ReceiveWindow(MAX_BYTES)
      window.use(INITIAL_WINDOW_BYTES - 100)
      assert.equal(window.update(roundTrip), size - 100)
      assert.deepEqual([window.allows(size), window.allows(size + 1)], [true, false])
      window.use(size / 2 - 1)
      assert.equal(window.updateDue, false)
      window.use(1)
      assert.equal(window.updateDue, true)
    })
  }

  it('uses the minimum RTT, since higher samples include queueing', () => {
    const window = new ReceiveWindow(MAX_BYTES)
    const increments = [24, 40, 3].map((roundTrip) => window.update(roundTrip))
    assert.deepEqual(increments, [3_000_000 - INITIAL_WINDOW_BYTES, 0, 0])
  })
})
