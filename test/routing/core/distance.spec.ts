import assert from 'node:assert/strict'
import { Router } from '../../../src/routing/core/router.ts'
import { seeded } from '../../base/core/seeded.ts'

const unlabelled = (peer: string) => ({ peer, region: undefined, zone: undefined })

/** A pool with one instance on each host. The values are round trips in ms. */
function poolOf(hosts: Record<string, number | undefined>, seed = 1) {
  const router = new Router({ self: unlabelled('self'), random: seeded(seed), events: [], defer: (run) => run() })
  for (const [peer, rtt] of Object.entries(hosts)) {
    router.locate(unlabelled(peer))
    router.measured(peer, rtt)
    router.add('worker', peer, peer)
  }
  const choose = (now = 0, key?: string) => router.choose('worker', 'job', now, key ? { key } : undefined)!
  const shares = (now = 0): Record<string, number> => {
    const chosen = Object.groupBy(
      Array.from({ length: 1_600 }, () => choose(now).instance),
      (peer) => peer
    )
    return Object.fromEntries(Object.entries(chosen).map(([peer, { length } = []]) => [peer, length / 1_600]))
  }
  return { router, choose, shares }
}

function assertEven(shares: Record<string, number>, peers: string[]): void {
  assert.deepEqual(Object.keys(shares).sort(), peers)
  for (const share of Object.values(shares)) assert.ok(Math.abs(share - 1 / peers.length) < 0.05, `${share}`)
}

describe('Router, by distance', () => {
  it('shares evenly on the LAN, and then among the next nearest hosts', () => {
    const { router, shares } = poolOf({ a: 0.1, b: 4, c: 20, d: 26, e: 150, f: 180 })
    for (const peers of [
      ['a', 'b'],
      ['c', 'd'],
      ['e', 'f']
    ]) {
      assertEven(shares(), peers)
      for (const peer of peers) router.removePeer(peer)
    }
  })

  it('follows a host that moves, but leaves every key with its owner', () => {
    const { router, choose, shares } = poolOf({ a: 0.3, b: 160, c: 160 })
    const owners = () => Array.from({ length: 60 }, (_, key) => choose(0, `key ${key}`).instance)
    const before = owners()
    assert.deepEqual([shares(), new Set(before).size], [{ a: 1 }, 3])
    router.measured('a', 160)
    router.measured('b', 0.3)
    assert.deepEqual([shares(), owners()], [{ b: 1 }, before])
  })

  it('presumes that unmeasured hosts are near until the mesh has a far one, and then only explores them', () => {
    const { router, shares } = poolOf({ a: 0.3, b: undefined, c: undefined })
    assertEven(shares(), ['a', 'b', 'c'])
    router.measured('c', 160)
    assert.deepEqual(shares(), { a: 15 / 16, b: 1 / 16 })
    router.removePeer('a')
    assert.deepEqual(shares(), { b: 1 })
  })

  it('keeps a burst on a busy near host until its calls take longer than the detour', () => {
    const { router, choose, shares } = poolOf({ near: 0.3, far: 160 })
    router.locate(unlabelled('near')).load = 1
    for (let i = 0; i < 600; i++) router.began(choose(), 'job')
    assert.deepEqual([shares(100), shares(200)], [{ near: 1 }, { far: 1 }])
  })

  for (const [ms, expected] of [
    [20, 'near'],
    [5_000, 'far']
  ] as const) {
    it(`chooses the ${expected} host if the near one is saturated and its streams last ${ms} ms`, () => {
      const { router, choose, shares } = poolOf({ near: 0.3, far: 160 })
      const member = choose()
      router.began(member, 'job')
      router.answered(member, 'job', 1)
      if (expected === 'near') router.ended(member, undefined, 'success', ms)
      assert.deepEqual(shares(5_000), { near: 1 })
      router.locate(unlabelled('near')).load = 1
      assert.deepEqual(shares(5_000), { [expected]: 1 })
    })
  }

  it('gives the distances in its explanation', () => {
    const { candidates } = poolOf({ far: 160, unknown: undefined, near: 0.3 }).router.explain('worker', 0)
    assert.deepEqual(
      candidates.map(({ peer, distance }) => [peer, distance]),
      [
        ['near', 5],
        ['unknown', undefined],
        ['far', 160]
      ]
    )
  })
})
