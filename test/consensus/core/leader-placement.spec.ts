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
    'runs an earlier release': { voters: { b: {} } },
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
