import assert from 'node:assert/strict'
import { backoff, RETRY_BASE, RETRY_MAX, retryDelay } from '../../../src/base/core/retry.ts'

const delays = (strategy: 'fixed' | 'linear' | 'exponential', random: number): number[] =>
  [1, 2, 3, 4, 20, 2_000].map((attempts) => retryDelay(strategy, attempts, () => random))

describe('retry delays', () => {
  it('are fixed, linear or exponential, up to the maximum', () => {
    assert.deepEqual(delays('fixed', 0.5), Array(6).fill(RETRY_BASE))
    assert.deepEqual(delays('linear', 0.5), [100, 200, 300, 400, 2_000, RETRY_MAX])
    assert.deepEqual(delays('exponential', 1), [100, 200, 400, 800, RETRY_MAX, RETRY_MAX])
  })

  it('have full jitter when exponential', () => {
    assert.deepEqual(delays('exponential', 0), [0, 0, 0, 0, 0, 0])
    assert.deepEqual(delays('exponential', 0.25), [25, 50, 100, 200, 1_250, 1_250])
  })
})

describe('backoff', () => {
  it('doubles up to the maximum, and stays a number after many retries', () => {
    assert.deepEqual(
      [0, 1, 2, 2_000].map((retries) => backoff(10, retries, 30)),
      [10, 20, 30, 30]
    )
    assert.equal(backoff(0, 2_000), 0)
  })
})
