import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { CircuitEvent } from '../../../src/routing/core/circuit-breaker.ts'
import { callOutcomeOf } from '../../../src/routing/core/outcome.ts'
import type { EjectionEvent } from '../../../src/routing/core/outlier-detector.ts'
import { Router } from '../../../src/routing/core/router.ts'
import type { RoutingSettings } from '../../../src/routing/core/settings.ts'
import type { Member } from '../../../src/routing/core/target-group.ts'
import { THROTTLE_DEFAULTS } from '../../../src/routing/core/throttle.ts'
import { seeded } from '../../base/core/seeded.ts'

const self = { peer: 'self', region: 'eu', zone: 'eu-a' }
const places = {
  zone: { peer: 'zone', region: 'eu', zone: 'eu-a' },
  region: { peer: 'region', region: 'eu', zone: 'eu-b' },
  far: { peer: 'far', region: 'us', zone: 'us-a' }
}

/** Runs synchronously, because the test has no concurrent work. */
const atOnce = (deed: () => void): void => deed()

function setUp(settings: Partial<RoutingSettings> = {}, seed = 1, defer = atOnce) {
  const events: (CircuitEvent | EjectionEvent)[] = []
  const router = new Router({ self, random: seeded(seed), events, defer, settings })
  for (const place of Object.values(places)) router.locate(place)
  return { router, events }
}

function spread(router: Router, calls: number, name = 'worker') {
  const counts = new Map<string, number>()
  for (let i = 0; i < calls; i++) {
    const { instance } = router.choose(name, 'job', 0)!
    counts.set(instance, (counts.get(instance) ?? 0) + 1)
  }
  return counts
}

/** Pearson's χ² of uniform choice. */
function chiSquared(counts: Map<string, number>, cells: number, total: number): number {
  const expected = total / cells
  let sum = (cells - counts.size) * expected
  for (const count of counts.values()) sum += (count - expected) ** 2 / expected
  return sum
}

function trip(router: Router, member: Member, now = 0) {
  for (let i = 0; i < 5; i++) router.report(member, 'failure', now)
}

describe('Router', () => {
  it('follows topology: node, zone, region, the rest', () => {
    const { router } = setUp()
    for (const peer of ['far', 'region', 'zone', 'self']) {
      router.add('worker', peer, `at-${peer}`)
      assert.deepEqual([...spread(router, 50).keys()], [`at-${peer}`])
    }
  })

  it('does not treat nodes without a zone or region as near', () => {
    const router = new Router({
      self: { peer: 'self', region: undefined, zone: undefined },
      random: seeded(1),
      events: [],
      defer: atOnce
    })
    assert.equal(router.locate({ peer: 'other', region: undefined, zone: undefined }).tier, 3)
  })

  for (const [where, peers] of [
    ['on one node', ['self', 'self', 'self', 'self']],
    ['in one zone', ['z1', 'z2', 'z3', 'z4']]
  ] as const) {
    it(`spreads evenly over equal members ${where}`, () => {
      const { router } = setUp()
      for (const [i, peer] of peers.entries()) {
        router.locate({ ...places.zone, peer })
        router.add('worker', peer, `w${i}`)
      }
      // 16.27 is χ² with 3 degrees of freedom at p = 0.001. The seed makes the test deterministic.
      assert.ok(chiSquared(spread(router, 10_000), 4, 10_000) < 16.27)
    })
  }

  it('treats round trips that differ by jitter as equal', () => {
    const { router } = setUp()
    router.locate({ ...places.zone, peer: 'z1' }).rtt = 0.3
    router.locate({ ...places.zone, peer: 'z2' }).rtt = 0.4
    router.add('worker', 'z1', 'a')
    router.add('worker', 'z2', 'b')
    assert.ok(chiSquared(spread(router, 10_000), 2, 10_000) < 10.83)
  })

  it('keeps the distribution even among the other members when a circuit is open', () => {
    const { router } = setUp()
    for (const peer of ['z1', 'z2', 'z3', 'z4', 'z5']) {
      router.locate({ ...places.zone, peer })
      router.add('worker', peer, peer)
    }
    trip(router, router.group('worker')!.member('z2', 'z2')!)
    const counts = spread(router, 12_000)
    assert.equal(counts.has('z2'), false)
    assert.ok(chiSquared(counts, 4, 12_000) < 16.27)
  })

  it('balances in-flight calls to within one', () => {
    const { router } = setUp({ busyInFlight: 1e9, tolerance: 0 })
    for (const instance of ['a', 'b', 'c']) router.add('worker', 'self', instance)
    for (let i = 0; i < 600; i++) router.began(router.choose('worker', 'job', 0)!, 'job')
    for (const member of router.group('worker')!.members()) assert.ok(Math.abs(member.inFlight - 200) <= 10)
  })

  it('prefers the less loaded and the closer of two in a tier', () => {
    const { router } = setUp()
    for (const peer of ['f1', 'f2']) router.locate({ ...places.far, peer })
    router.measured('f1', 20)
    router.measured('f2', 80)
    router.add('worker', 'f1', 'near')
    router.add('worker', 'f2', 'far')
    assert.deepEqual([...spread(router, 100).keys()], ['near'])
    router.locate({ ...places.far, peer: 'f1' }).load = 0.95
    assert.deepEqual([...spread(router, 100).keys()], ['far'])
  })

  it('prefers an idle distant member to a saturated near one only if it costs less', () => {
    const { router } = setUp()
    const near = router.add('worker', 'self', 'near')
    router.add('worker', 'zone', 'neighbour')
    router.locate(places.zone).rtt = 0.5
    near.inFlight = 256
    assert.equal(router.choose('worker', 'job', 0)!.instance, 'neighbour')
    near.inFlight = 0
    router.locate(self).load = 1
    assert.equal(router.choose('worker', 'job', 0)!.instance, 'neighbour')
    router.locate(self).load = 0.85
    router.locate(places.zone).rtt = 500
    assert.equal(router.choose('worker', 'job', 0)!.instance, 'near')
  })

  it('falls through to the next tier when a circuit opens, probes after the cool-down, and comes back', () => {
    const { router, events } = setUp()
    const near = router.add('worker', 'self', 'near')
    router.add('worker', 'far', 'far')
    trip(router, near)
    assert.equal(router.choose('worker', 'job', 1)!.instance, 'far')
    assert.equal(router.choose('worker', 'job', 1_001)!.instance, 'near', 'the probe')
    assert.equal(router.choose('worker', 'job', 1_002)!.instance, 'far', 'one probe only')
    router.report(near, 'success', 1_003)
    assert.equal(router.choose('worker', 'job', 1_004)!.instance, 'near')
    assert.deepEqual(
      events.map((event) => [event.kind, event.peer, event.agent]),
      ['circuit-opened', 'circuit-half-opened', 'circuit-closed'].map((kind) => [kind, 'self', 'worker'])
    )
  })

  it('distinguishes an unknown name from open circuits', () => {
    const { router } = setUp()
    assert.equal(router.choose('worker', 'job', 0), undefined)
    assert.equal(router.has('worker'), false)
    trip(router, router.add('worker', 'zone', 'w'))
    assert.equal(router.choose('worker', 'job', 0), undefined)
    assert.equal(router.has('worker'), true)
    router.removePeer('zone')
    assert.equal(router.has('worker'), false)
  })

  it('honours peer, instance and avoid', () => {
    const { router } = setUp()
    const a = router.add('worker', 'self', 'a')
    router.add('worker', 'self', 'b')
    router.add('worker', 'far', 'c')
    assert.equal(router.choose('worker', 'job', 0, { peer: 'far' })!.instance, 'c')
    assert.equal(router.choose('worker', 'job', 0, { instance: 'b' })!.instance, 'b')
    assert.equal(router.choose('worker', 'job', 0, { peer: 'far', instance: 'b' }), undefined)
    for (let i = 0; i < 50; i++) assert.equal(router.choose('worker', 'job', 0, { avoid: a })!.instance, 'b')
    router.remove('worker', 'self', 'b')
    router.remove('worker', 'far', 'c')
    assert.equal(router.choose('worker', 'job', 0, { avoid: a }), a, 'better the one that failed than none')
  })

  it('chooses a full node only if all are full, avoiding the last failure', () => {
    const { router } = setUp()
    const [a, b, c] = ['a', 'b', 'c'].map((name) => router.add('worker', name, name))
    const busy = new Set(['a', 'b'])
    const full = (peer: string) => busy.has(peer)
    for (let i = 0; i < 50; i++) assert.equal(router.choose('worker', 'job', 0, { full }), c)
    for (let i = 0; i < 50; i++) assert.notEqual(router.choose('worker', 'job', 0, { full, avoid: c }), c)
    busy.add('c')
    for (let i = 0; i < 50; i++) assert.notEqual(router.choose('worker', 'job', 0, { full, avoid: a }), a)
    assert.equal(router.choose('worker', 'job', 0, { full, peer: 'b' }), b)
  })

  it('evicts the least recently failed circuit at the limit', () => {
    const { router } = setUp({ maxCircuits: 3 })
    const members = ['a', 'b', 'c', 'd'].map((name) => router.add(name, 'zone', name))
    for (const member of members) router.report(member, 'failure', 0)
    assert.deepEqual(
      members.map((member) => member.target.circuit !== undefined),
      [false, true, true, true]
    )
    for (let i = 0; i < 20; i++) router.report(members[1]!, 'success', 0)
    assert.equal(members[1]!.target.circuit, undefined, 'a whole window of successes')
  })

  it('ignores a failure of a target that has gone', () => {
    const { router } = setUp()
    const member = router.add('worker', 'zone', 'w')
    router.removePeer('zone')
    trip(router, member)
    assert.equal(member.target.circuit, undefined)
  })

  it('moves the members of a node that moved', () => {
    const { router } = setUp()
    router.add('worker', 'late', 'w')
    router.locate({ peer: 'late', region: 'eu', zone: 'eu-a' }).rtt = 2
    assert.equal(router.choose('worker', 'job', 0)!.target.locality.tier, 1)
    assert.equal(router.group('worker')!.size, 1)
  })

  it('forgets an implicitly added node with its last agent, but keeps an explicit one', () => {
    const { router } = setUp()
    const before = router.localities
    router.add('worker', 'stranger', 'a')
    router.add('worker', 'stranger', 'b')
    router.add('writer', 'stranger', 'c')
    router.remove('worker', 'stranger', 'a')
    router.remove('worker', 'stranger', 'b')
    assert.equal(router.localities, before + 1)
    router.remove('writer', 'stranger', 'c')
    assert.equal(router.localities, before)
    router.add('worker', 'stranger', 'a')
    router.locate({ peer: 'stranger', region: 'eu', zone: 'eu-a' })
    router.remove('worker', 'stranger', 'a')
    assert.equal(router.localities, before + 1)
  })

  it('matches a reference list under arbitrary additions and removals', () => {
    const change = fc.record({
      add: fc.boolean(),
      peer: fc.constantFrom('self', 'zone', 'region', 'far'),
      instance: fc.constantFrom('1', '2', '3'),
      name: fc.constantFrom('x', 'y')
    })
    fc.assert(
      fc.property(fc.array(change, { maxLength: 80 }), (changes) => {
        const { router } = setUp()
        const model = { x: new Set<string>(), y: new Set<string>() }
        for (const { add, peer, instance, name } of changes) {
          add ? router.add(name, peer, instance) : router.remove(name, peer, instance)
          model[name as 'x'][add ? 'add' : 'delete'](`${peer}/${instance}`)
        }
        for (const name of ['x', 'y'] as const) {
          const members = [...(router.group(name)?.members() ?? [])]
          const ids = members.map((member) => `${member.target.locality.peer}/${member.instance}`)
          assert.deepEqual(ids.sort(), [...model[name]].sort())
        }
      })
    )
  })
})

describe('Router: keys', () => {
  function ring(members: string[]) {
    const { router } = setUp()
    for (const member of members) router.add('worker', member, member)
    return (key: string) => router.choose('worker', 'job', 0, { key })!.instance
  }
  const keys = Array.from({ length: 2_000 }, (_, i) => `order-${i}`)

  it('maps a key to the same member whatever order members came in', () => {
    const one = ring(['zone', 'region', 'far', 'self'])
    const other = ring(['self', 'far', 'zone', 'region'])
    for (const key of keys) assert.equal(one(key), other(key))
  })

  it('moves only the keys of the member that left', () => {
    fc.assert(
      fc.property(
        fc.uniqueArray(fc.string({ minLength: 1 }), { minLength: 2, maxLength: 12 }),
        fc.nat(),
        (members, pick) => {
          const gone = members[pick % members.length]!
          const owner = ring(members)
          const afterwards = ring(members.filter((member) => member !== gone))
          for (const key of keys.slice(0, 100)) if (owner(key) !== gone) assert.equal(afterwards(key), owner(key))
        }
      ),
      { numRuns: 50 }
    )
  })

  it('spreads keys evenly', () => {
    const members = Array.from({ length: 8 }, (_, i) => `member-${i}`)
    const owner = ring(members)
    const counts = new Map<string, number>()
    for (const key of keys) counts.set(owner(key), (counts.get(owner(key)) ?? 0) + 1)
    assert.ok(chiSquared(counts, 8, keys.length) < 24.32)
  })

  it('never moves a key because of load or an open circuit', () => {
    const { router } = setUp()
    const members = ['zone', 'far'].map((peer) => router.add('worker', peer, peer))
    const owner = router.choose('worker', 'job', 0, { key: 'k' })!
    router.locate(owner.target.locality).load = 1
    assert.equal(router.choose('worker', 'job', 0, { key: 'k' }), owner)
    trip(router, owner)
    assert.equal(router.choose('worker', 'job', 0, { key: 'k' }), undefined)
    assert.ok(members.includes(router.choose('worker', 'job', 0)!))
  })
})

describe('Router: explain', () => {
  it('lists the chosen member and the others, each with a reason', () => {
    const { router } = setUp()
    router.add('worker', 'self', 'near')
    trip(router, router.add('worker', 'zone', 'broken'))
    router.add('worker', 'far', 'far')
    const { chosen, candidates } = router.explain('worker', 0)
    assert.deepEqual(chosen, { peer: 'self', instance: 'near' })
    const reasons = Object.fromEntries(candidates.map((candidate) => [candidate.instance, candidate.reason]))
    assert.equal(reasons.near, 'same node, nearest free instance')
    assert.match(reasons.broken!, /^circuit open for another \d+ ms$/)
    assert.equal(reasons.far, 'farther away than the chosen one (same node)')
    assert.ok(candidates.every((candidate) => candidate.score > 0))
  })

  it('spends no probe', () => {
    const { router, events } = setUp()
    trip(router, router.add('worker', 'self', 'w'))
    router.explain('worker', 5_000)
    router.explain('worker', 5_000)
    assert.equal(events.length, 1)
    assert.equal(router.choose('worker', 'job', 5_000)?.instance, 'w')
  })

  it('reports the owner of a key', () => {
    const { router } = setUp()
    for (const peer of ['zone', 'far']) router.add('worker', peer, peer)
    const { chosen, candidates } = router.explain('worker', 0, { key: 'k' })
    for (const { instance, reason } of candidates) {
      assert.equal(reason, instance === chosen!.instance ? 'owns the key' : 'another member owns the key')
    }
  })
})

describe('Router: outcomes', () => {
  it('counts transport failures against a target, but not answers', () => {
    assert.equal(callOutcomeOf(undefined), 'success')
    assert.equal(callOutcomeOf('ERR_TIMEOUT'), 'failure')
    assert.equal(callOutcomeOf('ERR_HANDLER'), 'success')
    assert.equal(callOutcomeOf('ERR_TIMEOUT', true), 'success')
    assert.equal(callOutcomeOf('ERR_QUEUE_FULL'), 'refused')
    assert.equal(callOutcomeOf('ERR_ABORTED'), 'neutral')
    assert.equal(callOutcomeOf('OUT_OF_STOCK'), 'success')
  })
})

describe('Router: concurrency limits', () => {
  const throttle = { ...THROTTLE_DEFAULTS, initial: 16 }

  it('limits only acknowledged calls, and wakes waiters in order', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    const chosen = Array.from({ length: 16 }, () => router.choose('worker', 'job', 0)!)
    for (const member of chosen) router.began(member, 'job')
    assert.equal(router.choose('worker', 'job', 0), undefined)
    assert.equal(router.throttled('worker', 'job', 0), true)
    assert.notEqual(router.choose('worker', undefined, 0), undefined)
    const called: number[] = []
    for (const i of [1, 2, 3]) router.wait('worker', 'job', undefined, () => void called.push(i), true)
    router.ended(chosen[0]!, 'job', 'success', 1)
    assert.deepEqual(called, [1])
    // Only the woken waiter gets the free slot.
    assert.notEqual(router.choose('worker', 'job', 1), undefined)
    assert.equal(router.choose('worker', 'job', 1), undefined)
  })

  it('keeps slots for waiters despite a late wake-up or a lower limit', () => {
    const deferred: (() => void)[] = []
    const { router } = setUp({ throttle }, 1, (deed) => void deferred.push(deed))
    const member = router.add('worker', 'self', 'a')
    const sent: number[] = []
    const send = (i: number): void => {
      if (router.choose('worker', 'job', 0) === undefined) router.wait('worker', 'job', undefined, () => send(i))
      else {
        router.began(member, 'job')
        sent.push(i)
      }
    }
    for (let i = 0; i < 40; i++) send(i)
    for (const ends of [3, 5, 16, 1, 16]) {
      for (let i = 0; i < ends; i++) router.ended(member, 'job', 'success', 0)
      // Arrives after a slot is freed but before the waiters are woken.
      send(40 + sent.length)
      for (const deed of deferred.splice(0)) deed()
    }
    assert.deepEqual(
      sent.slice(0, 40),
      Array.from({ length: 40 }, (_, i) => i)
    )
  })

  it('passes an unclaimed slot to the next waiter', () => {
    const { router } = setUp({ throttle })
    const member = router.add('worker', 'self', 'a')
    for (let i = 0; i < 16; i++) router.began(member, 'job')
    const called: number[] = []
    for (const i of [1, 2, 3]) {
      router.wait('worker', 'job', undefined, () => {
        called.push(i)
        if (i === 2) router.began(router.choose('worker', 'job', 0)!, 'job')
      })
    }
    router.ended(member, 'job', 'success', 0)
    assert.deepEqual(called, [1, 2])
    assert.equal(router.choose('worker', 'job', 0), undefined)
  })

  it('does not throttle a call whose only target has an open circuit', () => {
    const { router } = setUp({ throttle })
    for (const peer of Object.keys(places)) router.add('worker', peer, peer)
    const owner = router.choose('worker', 'job', 0, { key: 'k' })!
    trip(router, owner)
    for (const constraints of [{ key: 'k' }, { peer: owner.target.locality.peer }, { instance: owner.instance }]) {
      assert.equal(router.choose('worker', 'job', 0, constraints), undefined)
      // No call is in flight there, so a waiter would never be woken.
      assert.equal(router.throttled('worker', 'job', 0, constraints), false)
    }
    assert.notEqual(router.choose('worker', 'job', 0), undefined)
  })

  it('wakes all waiters when the target is idle or gone', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    const chosen = Array.from({ length: 16 }, () => router.choose('worker', 'job', 0)!)
    for (const member of chosen) router.began(member, 'job')
    let called = 0
    // Woken waiters that left do not use up a slot.
    for (let i = 0; i < 100; i++) router.wait('worker', 'job', undefined, () => void called++)
    for (const member of chosen) router.ended(member, 'job', 'success', 0)
    assert.equal(called, 100)
    router.wait('worker', 'job', undefined, () => void called++)
    router.remove('worker', 'self', 'a')
    assert.equal(called, 101)
  })

  it('chooses another member if one is at its limit', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    router.add('worker', 'zone', 'b')
    for (let i = 0; i < 32; i++) router.began(router.choose('worker', 'job', 0)!, 'job')
    const inFlight = [...router.group('worker')!.members()].map((member) => member.inFlight)
    assert.deepEqual(inFlight, [16, 16])
    assert.equal(router.choose('worker', 'job', 0), undefined)
  })

  it('does not block other types or free members behind waiters', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    for (let i = 0; i < 16; i++) router.began(router.choose('worker', 'job', 0)!, 'job')
    router.wait('worker', 'job', { peer: 'self' }, () => {})
    assert.equal(router.choose('worker', 'job', 0, { peer: 'self' }), undefined)
    assert.notEqual(router.choose('worker', 'status', 0, { peer: 'self' }), undefined)
    router.add('worker', 'zone', 'b')
    assert.equal(router.choose('worker', 'job', 0)?.instance, 'b')
    assert.equal(router.choose('worker', 'job', 0, { instance: 'b' })?.instance, 'b')
    assert.equal(router.choose('worker', 'job', 0, { peer: 'self' }), undefined)
  })

  it('wakes pinned and unpinned waiters in arrival order', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    router.add('worker', 'zone', 'b')
    const chosen = Array.from({ length: 32 }, () => {
      const member = router.choose('worker', 'job', 0)!
      router.began(member, 'job')
      return member
    })
    const called: string[] = []
    const wishes = { any: undefined, a: { instance: 'a' }, b: { peer: 'zone' } }
    for (const who of ['b', 'a', 'any', 'a', 'b'] as const)
      router.wait('worker', 'job', wishes[who], () => void called.push(who), true)
    let now = 0
    for (const member of chosen.filter(({ instance }) => instance === 'a').slice(0, 4))
      router.ended(member, 'job', 'success', (now += 10))
    assert.deepEqual(called, ['a', 'any', 'a'])
    router.ended(chosen.find(({ instance }) => instance === 'b')!, 'job', 'success', (now += 10))
    assert.deepEqual(called.slice(3), ['b'])
  })

  it('wakes the remaining waiters when a member joins', () => {
    const { router } = setUp({ throttle })
    router.add('worker', 'self', 'a')
    for (let i = 0; i < 16; i++) router.began(router.choose('worker', 'job', 0)!, 'job')
    const called: number[] = []
    const waiters = Array.from({ length: 1_000 }, (_, i) =>
      router.wait('worker', 'job', undefined, () => void called.push(i))
    )
    const left = waiters.filter((_, i) => i % 100 !== 7)
    for (const waiter of [...left, ...left]) waiter!.leave()
    router.add('worker', 'zone', 'b')
    assert.deepEqual(
      called,
      Array.from({ length: 10 }, (_, i) => 100 * i + 7)
    )
    assert.equal(router.choose('worker', 'job', 0)?.instance, 'b')
  })

  it('frees the slot of a stream at its first reply', () => {
    const { router } = setUp({ throttle })
    const member = router.add('worker', 'self', 'a')
    for (let i = 0; i < 100; i++) {
      assert.equal(router.choose('worker', 'watch', i), member)
      router.began(member, 'watch')
      router.answered(member, 'watch', i)
    }
    assert.equal(member.inFlight, 100)
    for (let i = 0; i < 100; i++) router.ended(member, undefined, 'success', 200)
    assert.equal(member.inFlight, 0)
  })

  it('shares one flow among types beyond the limit', () => {
    const { router } = setUp({ throttle })
    const member = router.add('worker', 'self', 'a')
    for (let i = 0; i < 1_000; i++) {
      router.began(member, `type-${i}`)
      if (i >= 16) router.ended(member, `type-${i}`, 'success', 0)
    }
    assert.ok(member.target.flows.length <= 65, `${member.target.flows.length}`)
  })
})
