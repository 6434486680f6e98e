import assert from 'node:assert/strict'
import { PublisherEpoch } from '../../../src/pubsub/core/publisher-epoch.ts'

describe("a publisher's accepted epoch", () => {
  const heard = (...lives: [epoch: number, incarnation: number | undefined][]): PublisherEpoch => {
    const life = new PublisherEpoch()
    for (const one of lives) life.accept(...one)
    return life
  }

  it('is replaced by a higher one, before or after membership reports it', () => {
    assert(!heard([10, 1]).isStale(20, 1))
    assert(heard([10, 1], [20, 1]).isStale(10, 1))
  })

  it('is replaced by a lower one only after membership reports a restart', () => {
    assert(heard([20, 1]).isStale(10, 1))
    assert(!heard([20, 1]).isStale(10, 2))
    const later = heard([20, 1], [10, 2])
    assert(later.isStale(20, 2), 'replicas of the previous incarnation')
    assert(!later.isStale(10, 2))
    assert(!later.isStale(21, 2))
  })

  it('is not replaced by a replay of an earlier one after a restart that has published nothing', () => {
    assert(heard([10, 1], [20, 2]).isStale(10, 3))
    assert(!heard([10, 1], [20, 2]).isStale(15, 3))
  })

  it('is not replaced by replays while the publisher is unknown', () => {
    assert(heard([10, 1], [20, 2]).isStale(10, undefined))
    assert(heard([20, undefined]).isStale(10, 3))
  })
})
