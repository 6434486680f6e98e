import assert from 'node:assert/strict'
import {
  backoff,
  failureDelay,
  MAX_RETRY_AFTER,
  RETRY_BASE,
  RETRY_MAX,
  type RetryPolicy
} from '../../../src/base/core/retry.ts'

const delays = (strategy: 'fixed' | 'linear' | 'exponential', random: number): number[] =>
  [1, 2, 3, 4, 20, 2_000].map((attempts) => failureDelay({ strategy, maxRetries: 3 }, attempts, () => random))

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

describe('failureDelay', () => {
  const failureDelays = (policy: Partial<RetryPolicy>, random: number): number[] =>
    [1, 2, 3, 4, 20, 2_000].map((failures) =>
      failureDelay({ strategy: 'exponential', maxRetries: 3, ...policy }, failures, () => random)
    )

  it('equals the default retry delay if no delay is set', () => {
    for (const strategy of ['fixed', 'linear', 'exponential'] as const)
      for (const random of [0, 0.25, 1]) assert.deepEqual(failureDelays({ strategy }, random), delays(strategy, random))
  })

  it('treats retryDelay as a lower bound, and adds up to a quarter', () => {
    assert.deepEqual(failureDelays({ retryDelay: 1_000 }, 0), [1_000, 2_000, 4_000, 8_000, 50_000, 50_000])
    assert.deepEqual(failureDelays({ retryDelay: 1_000 }, 1), [1_250, 2_500, 5_000, 10_000, 50_000, 50_000])
    assert.deepEqual(failureDelays({ retryDelay: 0 }, 1), [0, 0, 0, 0, 0, 0])
  })

  it('never exceeds maxRetryDelay', () => {
    const policy = { retryDelay: 100, maxRetryDelay: 300 }
    assert.deepEqual(failureDelays(policy, 1), [125, 250, 300, 300, 300, 300])
    assert.deepEqual(failureDelays({ ...policy, strategy: 'linear' }, 1), [100, 200, 300, 300, 300, 300])
    assert.deepEqual(failureDelays({ strategy: 'fixed', maxRetryDelay: 30 }, 1), Array(6).fill(30))
  })

  it('has a default maximum between 5 s and a day', () => {
    assert.equal(failureDelays({ retryDelay: 1 }, 1).at(-1), RETRY_MAX)
    assert.equal(failureDelays({ retryDelay: 3_600_000 }, 1).at(-1), MAX_RETRY_AFTER)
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
