import assert from 'node:assert/strict'
import fc from 'fast-check'
import { ConnectionAdmission } from '../../../src/network/core/connection-admission.ts'
import { MisbehaviourTracker } from '../../../src/network/core/misbehaviour-tracker.ts'

const LIMITS = { perPeer: 8, perSubnet: 10, handshakes: 4, perSecond: 2 }
const HOME = [{ name: '192.0.2.7', share: 1 }]
const SITE = (lan: number) => [
  { name: `2001:db8:1:${lan}::/64`, share: 1 },
  { name: '2001:db8:1::/48', share: 8 }
]

describe('admission of connections', () => {
  it('limits concurrent handshakes, open connections and the connection rate', () => {
    const admission = new ConnectionAdmission(LIMITS, 0)
    const enter = (now: number): string | undefined => {
      const surplus = admission.exceededLimit(HOME, now)
      if (surplus === undefined) admission.enter(HOME, now)
      return surplus
    }
    for (let i = 0; i < 4; i++) assert.equal(enter(0), undefined)
    assert.match(enter(0)!, /^4 handshakes in progress/)
    for (let i = 0; i < 4; i++) admission.proved(HOME)
    assert.match(enter(0)!, /^too many new connections a second/)
    assert.equal(enter(500), undefined)
    admission.proved(HOME)
    for (let now = 1_000; now < 3_500; now += 500) {
      assert.equal(enter(now), undefined)
      admission.proved(HOME)
    }
    assert.match(enter(10_000)!, /^10 connections from 192\.0\.2\.7/)
    admission.ended(HOME)
    assert.equal(enter(10_000), undefined)
  })

  it("delays a subnet for its peers' penalties, by at most ten seconds", () => {
    const admission = new ConnectionAdmission(LIMITS, 0)
    for (let i = 0; i < 100; i++) admission.charge(HOME, 1_000, 0)
    assert.match(admission.exceededLimit(HOME, 10_000)!, /^too many new connections a second/)
    assert.equal(admission.exceededLimit(HOME, 10_500), undefined)
    // A /64 is charged to its /48 at one eighth.
    admission.charge(SITE(0), 4, 0)
    assert.notEqual(admission.exceededLimit(SITE(0), 0), undefined)
    assert.equal(admission.exceededLimit(SITE(1), 0), undefined)
  })

  it('gives a /48 the limits of eight /64 networks', () => {
    const admission = new ConnectionAdmission(LIMITS, 0)
    for (let lan = 0; lan < 8; lan++) {
      for (let i = 0; i < 4; i++) {
        assert.equal(admission.exceededLimit(SITE(lan), 0), undefined)
        admission.enter(SITE(lan), 0)
      }
      assert.notEqual(admission.exceededLimit(SITE(lan), 0), undefined)
    }
    assert.match(admission.exceededLimit(SITE(8), 0)!, /\/48$/)
    assert.equal(admission.exceededLimit(HOME, 0), undefined)
  })

  it('releases all state after any sequence of connections', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(3), { maxLength: 60 }), (lans) => {
        const admission = new ConnectionAdmission({ ...LIMITS, perSecond: 1_000_000 }, 0)
        const open: (readonly [ReturnType<typeof SITE>, boolean])[] = []
        for (const [i, lan] of lans.entries()) {
          const subnets = SITE(lan)
          if (admission.exceededLimit(subnets, i) !== undefined) continue
          admission.enter(subnets, i)
          if (i % 2 === 0) admission.proved(subnets)
          open.push([subnets, i % 2 === 0])
        }
        for (const [subnets, proved] of open) {
          if (!proved) admission.proved(subnets)
          admission.ended(subnets)
        }
        const [first] = open
        if (first !== undefined) assert.equal(admission.exceededLimit(first[0], 1_000), undefined)
      })
    )
  })
})

describe('MisbehaviourTracker', () => {
  it('temporarily bans only a peer with repeated violations', () => {
    const conduct = new MisbehaviourTracker({ refusals: 3, shutOut: 1_000 }, 0)
    for (let i = 0; i < 3; i++) assert.equal(conduct.refused('a', undefined, 0), false)
    assert.equal(conduct.refusals('a', 0), 3)
    assert.equal(conduct.refused('a', undefined, 0), true)
    assert.equal(conduct.refused('a', undefined, 0), false, 'it is reported once')
    assert.deepEqual(
      [conduct.isBanned('a', 999), conduct.isBanned('a', 1_000), conduct.isBanned('b', 0)],
      [true, false, false]
    )
    assert.equal(conduct.refusals('b', 0), 0)
  })

  it('gives one address the budget of four peers, then bans on any violation', () => {
    const conduct = new MisbehaviourTracker({ refusals: 3, shutOut: 1_000 }, 0)
    for (let i = 0; i < 12; i++) assert.equal(conduct.refused(`sybil-${i}`, '192.0.2.7', 0), false)
    assert.equal(conduct.refused('sybil-12', '192.0.2.7', 0), true)
    assert.equal(conduct.refused('a', '192.0.2.8', 0), false)
    assert.equal(conduct.isBanned('sybil-0', 0), false, 'a peer that stops is not penalised further')
  })

  it('forgets violations over time', () => {
    const conduct = new MisbehaviourTracker({ refusals: 100, shutOut: 1_000 }, 0)
    for (let now = 0; now < 500_000; now += 1_000) assert.equal(conduct.refused('a', undefined, now), false)
  })
})
