import assert from 'node:assert/strict'
import fc from 'fast-check'
import { PacketWindow, WINDOW_SIZE } from '../../../src/datagram/core/packet-window.ts'

describe('PacketWindow', () => {
  it('behaves as a sliding set for any sequence of numbers', () => {
    const step = fc.oneof(fc.integer({ min: -80, max: 80 }), fc.integer({ min: -3_000, max: 3_000 }))
    fc.assert(
      fc.property(fc.array(step, { maxLength: 200 }), fc.constantFrom(0, 2 ** 31 - 50, 2 ** 40), (steps, start) => {
        const seen = new PacketWindow()
        const model = new Set<number>()
        let highest = -1
        for (const ahead of steps) {
          const number = Math.max(0, (highest < 0 ? start : highest) + ahead)
          const known = model.has(number) || highest - number >= WINDOW_SIZE
          assert.equal(seen.has(number), known, `${number} after ${highest}`)
          if (known) continue
          seen.add(number)
          model.add(number)
          highest = Math.max(highest, number)
        }
        assert.equal(seen.highest, highest)
      })
    )
  })

  it('returns a bitmap of the 32 preceding numbers', () => {
    fc.assert(
      fc.property(fc.uniqueArray(fc.nat({ max: 200 }), { minLength: 1 }), (numbers) => {
        const seen = new PacketWindow()
        for (const number of numbers) seen.add(number)
        const { highest } = seen
        for (const from of [highest, highest - 32]) {
          const bits = seen.before(from)
          for (let i = 0; i < 32; i++) {
            assert.equal(
              (bits >>> (31 - i)) & 1,
              Number(numbers.includes(from - 1 - i)),
              `${from - 1 - i} of ${numbers}`
            )
          }
        }
      })
    )
  })
})
