import assert from 'node:assert/strict'
import { SteadyClock } from '../../../src/pubsub/common/steady-clock.ts'
import type { ReliableInbound } from '../../../src/pubsub/reliable/reliable-inbound.ts'
import { ReliableRepair } from '../../../src/pubsub/reliable/reliable-repair.ts'
import { LocalSubscriptions } from '../../../src/pubsub/subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../../../src/pubsub/subscription/reliable-subscription.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

const HOURS = 3_600_000

describe("the repair of a departed publisher's stream", () => {
  it('backs off, and retries when a possible replica joins', async () => {
    const time = new VirtualTime()
    const clock = time.clock()
    const local = new LocalSubscriptions<ReliableSubscription>(1)
    local.add({ pattern: 'a' } as ReliableSubscription)
    const inbound = {
      reached: { epoch: 1, log: 1, sequence: 7, time: 0 },
      state: { owed: new WeakMap(), fetched: new WeakMap() }
    } as ReliableInbound
    let searches = 0
    const repair = new ReliableRepair({
      clock,
      steady: new SteadyClock(clock),
      local,
      inbound: () => inbound,
      learnsLate: () => false,
      lost: () => {},
      repaired: () => {},
      repair: async (_, { after }) => {
        searches++
        return after
      }
    })
    const counted = async (ms: number) => {
      await time.advance(ms)
      const counted = searches
      searches = 0
      return counted
    }
    for (let i = 0; i < 50; i++) repair.down(`gone-${i}`)
    assert.equal(await counted(4 * HOURS), 50 * 12)
    assert.equal(await counted(100 * HOURS), 0)
    for (let i = 0; i < 10; i++) repair.up(`new-${i}`, clock.now())
    assert.equal(await counted(HOURS), 0, 'who has begun to live since')
    repair.up('cut off', 0)
    assert.equal(await counted(4 * HOURS), 50 * 12, 'who was cut off')
    repair.stop()
  })
})
