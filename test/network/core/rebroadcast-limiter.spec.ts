import assert from 'node:assert/strict'
import fc from 'fast-check'
import { GOSSIP_LIMITS } from '../../../protocols/publish-subscribe/constants.ts'
import { RebroadcastLimiter } from '../../../src/network/core/rebroadcast-limiter.ts'

const { own, shared, perMessage, behind } = GOSSIP_LIMITS

describe('RebroadcastLimiter', () => {
  it('applies a burst and a base rate while there are no broadcasts [slow]', () => {
    const allows = new RebroadcastLimiter(GOSSIP_LIMITS, 0).listen('stranger', undefined)
    let allowed = 0
    for (let now = 0; now <= 10_000; now++) for (let i = 0; i < 100; i++) if (allows(1, now)) allowed++
    assert.equal(allowed, own.burst + 10 * own.perSecond)
  })

  it('grants no extra budget for new identities or reopened streams', () => {
    const repetition = new RebroadcastLimiter(GOSSIP_LIMITS, 0)
    let allowed = 0
    for (let peer = 0; peer < 100; peer++) {
      for (let stream = 0; stream < 3; stream++) {
        const allows = repetition.listen(`stranger ${peer}`, '192.0.2.7')
        while (allows(64, 0)) allowed += 64
      }
    }
    assert.equal(allowed, shared.burst)
  })

  it('never limits a peer that forwards each message once, at any load or lag', () => {
    const second = fc.record({ messages: fc.nat(1_000), joined: fc.nat(64), stands: fc.boolean() })
    fc.assert(
      fc.property(fc.array(second, { maxLength: 60 }), (seconds) => {
        const repetition = new RebroadcastLimiter(GOSSIP_LIMITS, 0)
        const allows = repetition.listen('neighbour', '192.0.2.7')
        let waiting = 0
        for (const [at, { messages, joined, stands }] of seconds.entries()) {
          const now = 1_000 * (at + 1)
          for (let i = 0; i < messages; i++) repetition.heard()
          waiting += messages
          // RPCs for two heartbeats with 3 s of announcements, plus one per channel join within the 6 s leave delay.
          const upkeep = 2 + Math.ceil((3 * messages * 18) / 256) + (at % 6 === 0 ? 2 * joined : 0)
          for (let i = 0; i < upkeep; i++) assert(allows(1, now))
          if (stands && perMessage * (waiting + 1_000) < behind) continue
          // The message and its earlier announcement.
          for (; waiting > 0; waiting--) assert(allows(1, now) && allows(2, now))
        }
      })
    )
  })
})
