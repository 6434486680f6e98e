import assert from 'node:assert/strict'
import { MAX_COMPRESSIBLE } from '../../../protocols/envelope/constants.ts'
import { type CompressionInput, CompressionStats, chooseCompression } from '../../../src/selection/core/compression.ts'

const question: CompressionInput = {
  size: 70_000,
  datacontenttype: undefined,
  offered: ['gzip', 'zstd', 'brotli'],
  distance: 'near',
  shrinks: true
}

describe('selection: compression', () => {
  it('picks the best common algorithm, or gives the reason for none', () => {
    const cases: [Partial<CompressionInput>, string, RegExp][] = [
      [{}, 'zstd', /70000 bytes to a nearby peer/],
      [{ offered: ['gzip', 'brotli'] }, 'brotli', /fastest/],
      [{ offered: [] }, 'none', /in common/],
      [{ size: 40_000 }, 'none', /below 65536/],
      [{ size: 40_000, distance: 'region' }, 'zstd', /within a region/],
      [{ size: 10_000, distance: 'region' }, 'none', /below 16384/],
      [{ size: 10_000, distance: 'far' }, 'zstd', /distant peer/],
      [{ size: 2_000, distance: 'far' }, 'none', /below 2048/],
      [{ size: MAX_COMPRESSIBLE + 1 }, 'none', /stream/],
      [{ datacontenttype: 'image/png' }, 'none', /already compressed/],
      [{ datacontenttype: 'image/svg+xml' }, 'zstd', /fastest/],
      [{ shrinks: false }, 'none', /did not become smaller/]
    ]
    for (const [change, chosen, reason] of cases) {
      const choice = chooseCompression({ ...question, ...change })
      assert.equal(choice.chosen, chosen, JSON.stringify(change))
      assert.match(choice.reason, reason)
    }
  })

  it('backs off on incompressible data and resumes after a success', () => {
    const learned = new CompressionStats()
    const pauses: number[] = []
    for (let i = 0; i < 14; i++) {
      assert.equal(learned.tried(1_000, 950), false)
      let pause = 0
      while (!learned.next()) pause++
      pauses.push(pause)
    }
    assert.deepEqual(pauses, [1, 3, 7, 15, 31, 63, 127, 255, 511, 1023, 1024, 1024, 1024, 1024])
    assert.equal(learned.tried(1_000, 900), true)
    assert.ok(learned.next() && learned.next())
  })
})
