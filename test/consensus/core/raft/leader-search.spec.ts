import assert from 'node:assert/strict'
import { LeaderSearch } from '../../../../src/consensus/core/raft/leader-search.ts'
import { seeded } from '../../../base/core/seeded.ts'

const MEMBERS = ['a', 'b', 'c', 'd']

function searchOf(self: string, alive: readonly string[] = MEMBERS, claimants: readonly string[] = []): LeaderSearch {
  const known = { isAlive: (peer: string) => alive.includes(peer), claimants: () => claimants }
  return new LeaderSearch({ self, members: MEMBERS, random: seeded(7), ...known })
}

describe('LeaderSearch', () => {
  it('tries the local replica, then each member once, then backs off', () => {
    const search = searchOf('c')
    assert.equal(search.target, 'c')
    let pauses = 0
    let last = 0
    for (let round = 0; round < 6; round++) {
      const asked = new Set<string>()
      for (let i = 0; i < MEMBERS.length; i++) {
        asked.add(search.target)
        const pause = search.refused(undefined)
        if (i < MEMBERS.length - 1) assert.equal(pause, 0)
        else {
          assert(pause >= 0.5 * Math.min(100, 25 * 2 ** round) && pause <= 100)
          assert(pause > last / 2)
          last = pause
          pauses++
        }
      }
      assert.deepEqual([...asked].sort(), MEMBERS)
    }
    assert.equal(pauses, 6)
  })

  it('follows leader hints, except to a peer that has just refused', () => {
    const search = searchOf('x')
    const first = search.target
    const [named, other] = MEMBERS.filter((member) => member !== first) as [string, string]
    assert.equal(search.refused(named), 0)
    assert.equal(search.target, named)
    assert.equal(search.found, undefined)
    // The two peers name each other, so the remaining one is tried.
    assert.equal(search.refused(first), 0)
    assert(![first, named].includes(search.target))
    search.hint(other)
    assert.equal(search.target, other)
    search.answered()
    assert.equal(search.found, other)
    assert.equal(search.hint(other), false)
    assert.equal(search.hint(first), true)
    assert.equal(search.found, undefined)
  })

  it('tries possibly dead peers last', () => {
    const search = searchOf('x', ['b', 'd'])
    const order = MEMBERS.map(() => {
      const { target } = search
      search.refused(undefined)
      return target
    })
    assert.deepEqual(order.slice(0, 2).sort(), ['b', 'd'])
    assert.deepEqual(order.slice(2).sort(), ['a', 'c'])
  })

  it('skips a silent peer for one round despite hints', () => {
    const search = searchOf('x')
    const dead = search.target
    assert.equal(search.silent(), 0)
    for (const round of [1, 2]) {
      while (search.refused(dead) === 0) assert.notEqual(search.target, dead, `round ${round}`)
      if (round === 1) assert.notEqual(search.target, dead)
    }
    // It may be a slow leader.
    const targets = MEMBERS.map(() => {
      search.refused(dead)
      return search.target
    })
    assert(targets.includes(dead))
  })

  it('tries claimed members only if known ones are silent or stay leaderless', () => {
    const search = searchOf('x', MEMBERS, ['stranger'])
    const targets = (fail: () => number): string[] =>
      Array.from({ length: 3 * MEMBERS.length }, () => {
        fail()
        return search.target
      })
    assert(!targets(() => search.refused(undefined)).includes('stranger'))
    const spoke = MEMBERS[1]!
    assert(!targets(() => (search.target === spoke ? search.refused(undefined) : search.silent())).includes('stranger'))
    for (let i = 0; i < 40 * MEMBERS.length; i++) search.refused(undefined)
    assert(targets(() => search.refused(undefined)).includes('stranger'), 'no leader is known for a long time')
    search.answered()
    const asked = targets(() => search.silent())
    assert(asked.includes('stranger'))
    // The known members may have returned.
    for (const member of MEMBERS) assert(asked.slice(asked.indexOf('stranger')).includes(member))
  })

  it('drops a target that is no longer a member', () => {
    const search = searchOf('c')
    search.changed(['a', 'b'])
    assert(['a', 'b'].includes(search.target))
    search.changed([])
    assert.deepEqual([...search.members], ['a', 'b'])
  })
})
