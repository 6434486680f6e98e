import assert from 'node:assert/strict'
import fc from 'fast-check'
import { ChannelOutbox } from '../../../src/gateways/http2/workers/channel-outbox.ts'

function setUp() {
  const link = { now: 0, items: [], pings: 0 }
  const sink = { send: (message) => link.items.push(...JSON.parse(message)), ping: () => link.pings++ }
  const outbox = new ChannelOutbox(sink, { monotonic: () => link.now })
  let count = 0
  const add = (job, length) => outbox.add(JSON.stringify({ id: count++, job, text: 'x'.repeat(length) }), job)
  const pong = (ms) => {
    link.now += ms
    outbox.onPong()
    outbox.write()
  }
  return { link, outbox, add, pong }
}

describe('the outbox of a channel', () => {
  it("sends each item once, in its attempt's order, and lets no item without an attempt overtake", () => {
    const item = fc.record({ job: fc.constantFrom(undefined, 1, 2, 3), length: fc.constantFrom(0, 3_000, 60_000) })
    fc.assert(
      fc.property(fc.array(fc.oneof(item, item, fc.nat(1_000)), { maxLength: 60, size: 'max' }), (actions) => {
        const { link, outbox, add, pong } = setUp()
        for (const action of actions) typeof action === 'number' ? pong(action) : add(action.job, action.length)
        do pong(0)
        while (outbox.waitingLength > 0)
        assert.equal(new Set(link.items.map(({ id }) => id)).size, link.items.length)
        assert.equal(link.items.length, actions.filter((action) => typeof action !== 'number').length)
        for (const [index, { id, job }] of link.items.entries())
          for (const later of link.items.slice(index + 1))
            assert.ok(later.id > id || (job !== undefined && later.job !== job))
      })
    )
  })

  it('widens its window on a fast link however far, and narrows it on a slow one', () => {
    const { link, outbox, add, pong } = setUp()
    const sentAfter = (ms) => {
      while (outbox.waitingLength < 5_000_000) add(1, 33_000)
      link.items = []
      pong(ms)
      return link.items.length
    }
    assert.deepEqual([600, 600, 600, 800, 2_000, 2_000].map(sentAfter), [2, 4, 8, 8, 4, 2])
  })
})
