import assert from 'node:assert/strict'
import { PublisherEpoch } from '../../../src/pubsub/core/publisher-epoch.ts'

describe('the life of a publisher that is listened to', () => {
  const heard = (...lives: [epoch: number, incarnation: number | undefined][]): PublisherEpoch => {
    const life = new PublisherEpoch()
    for (const one of lives) life.hear(...one)
    return life
  }

  it('ends with a later one, of which members know first or last', () => {
    assert(!heard([10, 1]).isOver(20, 1))
    assert(heard([10, 1], [20, 1]).isOver(10, 1))
  })

  it('ends with one whose clock was set back only once members know of it', () => {
    assert(heard([20, 1]).isOver(10, 1))
    assert(!heard([20, 1]).isOver(10, 2))
    const later = heard([20, 1], [10, 2])
    assert(later.isOver(20, 2), 'what others have kept of the life before')
    assert(!later.isOver(10, 2))
    assert(!later.isOver(21, 2))
  })

  it('does not end by what others have kept while nobody knows the publisher', () => {
    assert(heard([10, 1], [20, 2]).isOver(10, undefined))
    assert(heard([20, undefined]).isOver(10, 3))
  })
})
