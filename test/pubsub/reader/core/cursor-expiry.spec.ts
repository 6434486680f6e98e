import assert from 'node:assert/strict'
import { CursorExpiry } from '../../../../src/pubsub/reader/core/cursor-expiry.ts'

const DAY = 86_400_000

describe('cursors of departed publishers', () => {
  const forgettable = (departed: CursorExpiry, now: number) => [...departed.expired(now)]

  it('expire after twice the log retention', () => {
    const departed = new CursorExpiry(7 * DAY)
    departed.left('a', 0)
    departed.left('b', DAY)
    assert.deepEqual(forgettable(departed, 14 * DAY), [])
    assert.deepEqual(forgettable(departed, 14 * DAY + 1), ['a'])
    departed.back('a')
    assert.deepEqual(forgettable(departed, 15 * DAY + 1), ['b'])
  })

  it('are limited to the latest 16,384', () => {
    const departed = new CursorExpiry(7 * DAY)
    for (let i = 0; i < 16_386; i++) departed.left(`host-${i}`, i)
    departed.left('host-0', 16_386)
    assert.deepEqual(forgettable(departed, 20_000), ['host-1', 'host-2'])
  })
})
