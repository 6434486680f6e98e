import assert from 'node:assert/strict'
import type { MembershipEffect } from '../../../src/membership/core/effects.ts'
import type { Network } from './network.ts'
import { PEERS, ring } from './ring.ts'
import { assertConverges, begin, eachSeed, names, someOf } from './seeds.ts'

/** Longer than the other nodes remember a departure. */
const ABSENCE_MS = 90_000

/** Ends three members, and starts one that never knows them. Returns a check that none of the three comes back. */
function deploy(network: Network, present: string[], away: string[], random: () => number): () => void {
  const { sparse } = network.nodes.get(present[0]!)!.machine
  const gone = someOf(present.slice(2), 3, random)
  network.partition([...present, 'new'], away)
  network.run(random() * 3_000)
  for (const peer of gone) random() < 0.5 ? network.leave(peer) : network.crash(peer)
  network.run(ABSENCE_MS)
  network.feed(network.start('new', { bootstrap: present.slice(0, 2) }), { kind: 'sparse', sparse })
  network.run(2_000)
  const from = network.now
  return () => {
    assertConverges(network, 40_000, 'after the return')
    for (const { peer, events } of network.live()) {
      const joined = events.flatMap(({ kind, at, member }) =>
        kind === 'member-up' && at >= from ? member.record.peer : []
      )
      assert.deepEqual(
        joined.filter((one) => gone.includes(one)),
        [],
        `${peer} has revived a member`
      )
    }
  }
}

describe('membership after an absence', () => {
  for (const isSparse of [false, true]) {
    const overlay = isSparse ? 'a sparse overlay' : 'a full mesh'
    const start = (seed: number, random: () => number): [Network, string[]] => {
      if (isSparse) return [ring({ seed }), PEERS]
      const network = begin(names(8), { seed }, random, 500)
      assertConverges(network, 30_000, 'at the start')
      return [network, names(8)]
    }

    for (const sleeps of [true, false]) {
      const what = sleeps ? 'have slept' : 'were cut off'
      eachSeed(`revives no member when nodes of ${overlay} ${what} together`, (seed, random) => {
        const [network, peers] = start(seed, random)
        const away = peers.slice(-1 - (seed % 3))
        const present = peers.filter((peer) => !away.includes(peer))
        const wakeAt = network.now + ABSENCE_MS + 10_000
        if (sleeps) for (const peer of away) network.nodes.get(peer)!.stalledUntil = wakeAt
        const assertStaysGone = deploy(network, present, away, random)
        network.run(wakeAt - network.now + 10)
        network.heal()
        for (const peer of away) network.connect(peer, random() < 0.5 ? 'new' : present[0]!)
        assertStaysGone()
      })
    }

    eachSeed(`drops no member when all nodes of ${overlay} sleep together`, (seed, random) => {
      const [network] = start(seed, random)
      for (const node of network.live()) node.stalledUntil = network.now + ABSENCE_MS
      network.run(ABSENCE_MS + 40_000)
      assert.ok(network.live().every(({ events }) => events.every(({ kind }) => kind !== 'member-down')))
      network.feed(network.start('new', { bootstrap: ['n00'] }), { kind: 'sparse', sparse: isSparse })
      assertConverges(network, 10_000, 'after a join')
    })
  }

  it('does not pass on the earlier record of a peer that connects after its restart', () => {
    const network = begin(names(2), { seed: 1 }, () => 0.5, 500, 1)
    assertConverges(network, 10_000, 'at the start')
    const sleeper = network.nodes.get('n00')!
    sleeper.stalledUntil = network.now + 20_000
    network.crash('n01')
    network.run(20_100)
    network.feed(sleeper, { kind: 'disconnected', peer: 'n01' })
    // The restarted peer has connected, but its new record is still on its way.
    network.feed(sleeper, { kind: 'connected', peer: 'n01' })
    const newcomer = network.start('new', { bootstrap: ['n00'] })
    network.run(2_000)
    assert.deepEqual(
      newcomer.events.flatMap(({ kind, member }) => (kind === 'member-up' ? member.record.peer : [])),
      ['n00']
    )
  })

  it('accepts its only peer after a restart with the clock set back', () => {
    const network = begin(names(2), { seed: 1 }, () => 0.5, 500, 1)
    assertConverges(network, 10_000, 'at the start')
    network.crash('n01')
    network.run(100)
    network.start('n01', { skew: -500_000 })
    assertConverges(network, 2_000, 'after the restart')
  })

  it('notices a sleep that monotonic time does not show', () => {
    const network = ring({ seed: 1 })
    const { machine } = network.nodes.get('n00')!
    const introduced = (): number => {
      const effects: MembershipEffect[] = []
      const message = { kind: 'digest', reply: false, complete: true, more: false, room: 5_000, items: [] } as const
      machine.handle({ kind: 'receive', from: 'stranger', message }, network.now, effects)
      return effects.flatMap((one) => (one.kind === 'send' && one.message.kind === 'delta' ? one.message.items : []))
        .length
    }
    assert.equal(introduced(), PEERS.length)
    machine.wallClock += 3_600_000
    assert.equal(introduced(), 1)
    network.run(3_000)
    assert.equal(introduced(), PEERS.length)
  })
})
