import assert from 'node:assert/strict'
import { RttEstimator } from '../../../src/datagram/core/rtt-estimator.ts'

describe('RttEstimator', () => {
  it('expires the minimum, so that a longer route is not mistaken for queueing', () => {
    const roundTrip = new RttEstimator()
    let now = 1_000_000
    const answers = (ms: number, seconds: number): void => {
      for (let i = 0; i < seconds; i++) roundTrip.sample(ms, 0, (now += 1_000))
    }
    answers(5, 300)
    answers(150, 50)
    assert.equal(roundTrip.min, 5, 'it may be a queue')
    answers(150, 75)
    assert.equal(roundTrip.min, 150)
    answers(4, 1)
    assert.equal(roundTrip.min, 4)
    now += 86_400_000
    answers(90, 1)
    assert.ok(roundTrip.min <= 90)
  })
})
