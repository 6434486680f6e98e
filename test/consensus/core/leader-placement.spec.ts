import assert from 'node:assert/strict'
import type { VoterReport } from '../../../protocols/consensus/messages.ts'
import { LeaderPlacement, majorityDistance, OTHER_REGION_MS } from '../../../src/consensus/core/leader-placement.ts'

interface Conditions {
  term?: number
  distance?: number
  labelled?: number
  stall?: number
  canTakeOver?: boolean
  voters?: Record<string, Partial<VoterReport>>
}

/** Runs a leader, 160 ms from a majority by default, with one check a second. Returns its attempts as `peer@second`. */
function attempts(seconds: number, at: Conditions | ((second: number) => Conditions)): string[] {
  const placement = new LeaderPlacement()
  const found: string[] = []
  for (let second = 0; second < seconds; second++) {
    const given = typeof at === 'function' ? at(second) : at
    const { term = 1, distance = 160, labelled, stall = 0, canTakeOver = true, voters = { b: { distance: 5 } } } = given
    if (!placement.measured(second * 1_000, term, distance, labelled)) continue
    const healthy: VoterReport = { state: 'following', commit: second, applied: second, voters: [], outgoing: [] }
    const reports = new Map(Object.entries(voters).map(([peer, report]) => [peer, { ...healthy, ...report }]))
    const to = placement.surveyed(second * 1_000, { reports, commit: second, stall, canTakeOver: () => canTakeOver })
    if (to !== undefined) found.push(`${to}@${second}`)
  }
  return found
}

describe('leader placement', () => {
  it('takes the distance to the farthest voter of the nearest majority', () => {
    const distances: Record<string, number> = { b: 90, c: 5, d: 40 }
    const among = (voters: string) => majorityDistance('a', [...voters], (peer) => distances[peer])
    assert.deepEqual(['abc', 'abcd', 'abcde', 'abe', 'aef'].map(among), [5, 40, 40, 90, undefined])
  })

  it('hands over to the nearest voter once the gain has lasted', () => {
    assert.deepEqual(attempts(30, { voters: { b: { distance: 40 }, c: { distance: 5 } } }), ['c@8'])
    const interrupted = (second: number) => ({ distance: second % 8 === 0 ? 5 : 160 })
    assert.deepEqual(attempts(100, interrupted), [])
  })

  it('asks again at once after a voter was silent', () => {
    const slow = (second: number): Conditions => (second === 0 ? { voters: { b: { state: 'silent' } } } : {})
    assert.deepEqual(attempts(30, slow), ['b@9'])
  })

  it('asks nobody while the leader is near', () => {
    assert.equal(new LeaderPlacement().measured(0, 1, 5), false)
  })

  const kept: Record<string, Conditions> = {
    'is as far': { voters: { b: { distance: 160 } } },
    'is less than twice as near': { voters: { b: { distance: 81 } } },
    'gains less than 20 ms': { distance: 24 },
    'reports no distance': { voters: { b: {} } },
    drains: { voters: { b: { distance: 5, state: 'stopping' } } },
    'lacks payloads': { voters: { b: { distance: 5, state: 'copying' } } },
    lags: { voters: { b: { distance: 5, applied: 0 } } },
    'cannot take over promptly': { canTakeOver: false },
    'only looks nearer than a busy leader': { stall: 80 }
  }
  for (const [behaviour, conditions] of Object.entries(kept))
    it(`passes over a voter that ${behaviour}`, () => assert.deepEqual(attempts(100, conditions), []))

  it('hands over from a far leader that is also busy, and on labels alone', () => {
    assert.deepEqual(attempts(30, { stall: 40 }), ['b@8'])
    assert.deepEqual(attempts(30, { distance: 10, labelled: OTHER_REGION_MS, stall: 40 }), ['b@8'])
  })

  it('does not count the time in which stalls explained the distance', () => {
    assert.deepEqual(
      attempts(60, (second) => ({ stall: second < 30 ? 80 : 0 })),
      ['b@41']
    )
  })

  it('doubles the pause after each failure, and tries another voter', () => {
    const voters = { b: { distance: 5 }, c: { distance: 6 } }
    assert.deepEqual(attempts(400, { voters }), ['b@8', 'c@38', 'b@98', 'c@218'])
  })

  it('keeps the pause when the lead returns, until a quiet time has passed', () => {
    const returning = (second: number) => ({ term: 1 + Math.floor(second / 10) })
    assert.deepEqual(attempts(200, returning), ['b@8', 'b@38', 'b@98'])
    const quiet = (second: number) => ({ distance: second < 100 || second >= 1_000 ? 160 : 5 })
    assert.deepEqual(attempts(1_050, quiet).slice(3), ['b@1008', 'b@1038'])
  })

  it("keeps an operator's choice for its term, unless the leader becomes clearly farther", () => {
    const voters = { b: { distance: 5, chosenIn: 1 } }
    assert.deepEqual(
      attempts(1_000, (second) => (second === 0 ? { voters } : {})),
      []
    )
    assert.deepEqual(attempts(30, { voters, term: 2 }), ['b@8'])
    const moved = (second: number) => ({ voters, distance: second < 10 ? 60 : 160 })
    assert.deepEqual(attempts(30, moved), ['b@18'])
  })
})

describe('a leader that got the lead for distance', () => {
  const CAUGHT_UP = { a: 1_000, c: 1_001 }

  function successorOf(distance: number, placement = new LeaderPlacement(), term = 2): LeaderPlacement {
    placement.notified('a', { term, distance })
    placement.measured(0, term, 5)
    return placement
  }

  /** Takes one sample a second, where `x` is a congested commit. Returns the attempts as `peer@second`. */
  function returns(placement: LeaderPlacement, samples: string, voters: object = CAUGHT_UP, start = 0): string[] {
    const matches = new Map(Object.entries(voters))
    return [...samples].flatMap((sample, second) => {
      const to = placement.sampled(start + second * 1_000, {
        isCongested: sample === 'x',
        commit: 100 + second,
        matches
      })
      return to === undefined ? [] : `${to}@${second}`
    })
  }

  it("counts a commit as slow at twice the predecessor's distance, and at least 500 ms", () => {
    assert.deepEqual(
      [80, 400].map((distance) => successorOf(distance).slowCommitMs),
      [500, 800]
    )
  })

  it('returns the lead once congested commits prevail', () => {
    assert.deepEqual(returns(successorOf(80), '.....xxxxx'), ['a@9'])
    assert.deepEqual(returns(successorOf(80), 'xxx.xxx'), ['a@6'])
    assert.deepEqual(returns(successorOf(80), 'xxxx....'.repeat(50)), [])
  })

  it('keeps a lead that came in any other way', () => {
    const placement = successorOf(80)
    placement.measured(0, 3, 5)
    assert.equal(placement.slowCommitMs, undefined)
    assert.deepEqual(returns(placement, 'x'.repeat(100)), [])
  })

  it('turns to another voter if the predecessor is gone, lags or fails to take over', () => {
    assert.deepEqual(returns(successorOf(80), 'xxxxx', { c: 101, d: 102 }), ['d@4'])
    assert.deepEqual(returns(successorOf(80), 'xxxxx', { a: 99, c: 100 }), ['c@4'])
    assert.deepEqual(returns(successorOf(80), 'x'.repeat(100)), ['a@4', 'c@34', 'a@94'])
    assert.deepEqual(returns(successorOf(80), 'xxxxx', {}), [])
  })

  it('then does not offer to lead for a time that doubles, up to a day', () => {
    const placement = new LeaderPlacement()
    let now = 0
    for (const [i, hours] of [0.5, 1, 2, 4, 8, 16, 24, 24].entries()) {
      assert.ok(placement.isOffered(now))
      assert.deepEqual(returns(successorOf(80, placement, 2 + 2 * i), 'xxxxx', CAUGHT_UP, now), ['a@4'])
      now += 4_000 + hours * 3_600_000
      assert.ok(!placement.isOffered(now - 1))
    }
  })
})
