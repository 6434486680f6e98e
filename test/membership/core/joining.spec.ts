import assert from 'node:assert/strict'
import type { OverlayMessage } from '../../../protocols/overlay/messages.ts'
import { Network, sign } from './network.ts'
import { assertConverges, begin, chaos, eachSeed, names, someOf } from './seeds.ts'

describe('joining and leaving, simulated', () => {
  it('does not mistake load during joining for distance', () => {
    const delay: [number, number] = [30, 30]
    const network = new Network({ seed: 1, delay })
    network.start('near')
    const { machine } = network.start('new', { bootstrap: ['near'] })
    network.runUntil(() => machine.rtt('near') !== undefined, 5_000, 1)
    assert.equal(machine.rtt('near'), 60)
    delay.fill(1)
    network.run(3_000)
    assert.equal(machine.rtt('near'), 2)
  })

  eachSeed('a simultaneous start ends as one mesh', (seed, random) => {
    const peers = names(seed % 4 === 0 ? 50 : 3 + (seed % 40))
    const spread = seed % 3 === 0 ? 2_000 : 0
    const network = begin(peers, { ...chaos(seed, random), loss: 0 }, random, spread, 1 + (seed % 2))
    assertConverges(network, 15_000, `${peers.length} nodes`)
    const everyPair = () => peers.every((peer) => network.neighbours(peer).length === peers.length - 1)
    assert.ok(network.runUntil(everyPair, 30_000) !== undefined, 'not every pair is connected')
  })

  it('waits for the entries of a new member that has ours from a third node', () => {
    const network = new Network({ seed: 1, delay: [10, 10] })
    const own = network.start('own')
    network.set('own', 'agent/caller/1', 1)
    network.run(100)
    const { machine } = own
    const receive = (message: OverlayMessage) => network.feed(own, { kind: 'receive', from: 'other', message })
    const record = { ...machine.self, peer: 'other' }
    const claim = { incarnation: record.incarnation, refutation: 0, state: 'alive' as const }
    const log = { from: 0, to: 0, done: true, full: false, floor: 0, entries: [] }
    const item = { peer: 'other', ...claim, accuser: undefined, record: sign(record), ...log }
    network.feed(own, { kind: 'connected', peer: 'other' })
    receive({ kind: 'delta', last: false, items: [item] })
    const items = [{ peer: 'own', ...claim, expires: record.expires, version: 1 }]
    receive({ kind: 'digest', reply: false, complete: true, more: false, room: 5_000, items })
    assert.equal(machine.announced.version, 0)
    receive({ kind: 'delta', last: true, items: [{ ...item, to: 1, entries: [{ key: 'a', version: 1, value: 1 }] }] })
    assert.equal(machine.announced.version, 1)
  })

  eachSeed('of two nodes that join together, the later one to announce has the entries of the other', (seed) => {
    for (let round = 0; round < 50; round++) {
      const network = new Network({ seed: seed * 50 + round, delay: [0, 200] })
      network.start('hub')
      const peers = round % 2 === 0 ? ['a', 'b'] : ['b', 'a']
      const [first, second] = peers.map((peer) => network.start(peer, { bootstrap: ['hub'] }))
      for (const { peer, machine } of [first!, second!]) {
        network.set(peer, 'agent/echo', 1)
        assert.notEqual(
          network.runUntil(() => machine.announced.version >= machine.version, 4_000, 1),
          undefined
        )
      }
      assert.equal(second!.machine.member(first!.peer)?.version, first!.machine.version, `round ${round}`)
    }
  })

  eachSeed('islands that came to be while the bootstrap host was away become one mesh', (seed, random) => {
    const network = new Network(chaos(seed, random))
    const count = 2 + Math.floor(random() * 4)
    const islands = Array.from({ length: count }, (_, i) =>
      names(1 + Math.floor(random() * 6)).map((name) => `i${i}-${name}`)
    )
    for (const island of islands) for (const peer of island) network.start(peer, { bootstrap: ['door', island[0]!] })
    network.run(30_000)
    for (const island of islands) {
      for (const peer of island) {
        const seen = [...network.nodes.get(peer)!.machine.members()].map(({ record }) => record.peer)
        assert.deepEqual(new Set([peer, ...seen]), new Set(island))
      }
    }
    network.start('door')
    assertConverges(network, 40_000, `${count} islands`)
  })

  eachSeed('an isolated node rejoins through its bootstrap host or a remembered peer', (seed, random) => {
    const peers = names(3 + Math.floor(random() * 8))
    const network = begin(peers, chaos(seed, random), random, 500, 1)
    assertConverges(network, 30_000, 'before')
    // A connection that is still being set up gets a longer grace period than the wait below.
    network.run(5_000)
    const [door, ...rest] = peers
    const lonely = rest.pop()!
    // Connections are either reset or left half-open.
    if (seed % 2 === 0) for (const peer of [door!, ...rest]) network.crash(peer)
    else network.partition(peers.filter((peer) => peer !== lonely))
    network.run(6_000 + random() * 60_000)
    const { machine } = network.nodes.get(lonely)!
    assert.deepEqual([...machine.members()], [])
    assert.deepEqual(network.neighbours(lonely), [])
    if (seed % 2 === 0) network.start(seed % 4 === 0 ? door! : (rest[0] ?? door!), { bootstrap: [] })
    else network.heal()
    assertConverges(network, 60_000, 'after')
  })

  eachSeed('a leave is announced immediately, is not reported as a death, and allows a rejoin', (seed, random) => {
    const peers = names(3 + Math.floor(random() * 12))
    const network = begin(peers, { ...chaos(seed, random), loss: 0 }, random, 500)
    assertConverges(network, 30_000, 'before')
    const leaver = peers[Math.floor(random() * peers.length)]!
    const others = peers.filter((peer) => peer !== leaver)
    network.leave(leaver)
    const heard = network.runUntil(
      () => others.every((peer) => network.nodes.get(peer)!.machine.member(leaver)?.state === 'left'),
      2_000
    )
    assert.ok(heard !== undefined, 'some nodes missed the leave, possibly those not yet connected')
    network.run(random() * 30_000)
    for (const peer of others) {
      // A second-hand leave notice is only a suspicion until the member's own notice arrives.
      const told = network.nodes.get(peer)!.events.flatMap((event) => {
        if (event.kind === 'entry' || event.kind === 'member-suspect' || event.member.record.peer !== leaver) return []
        return [event.kind === 'member-down' ? event.reason : event.kind]
      })
      assert.deepEqual(told, ['member-up', 'left'], peer)
    }
    network.start(leaver)
    assertConverges(network, 30_000, 'after the return')
  })

  eachSeed('a view that cannot hold every node reports that it is partial', (seed, random) => {
    const maxMembers = 2 + Math.floor(random() * 7)
    const peers = names(maxMembers + 2 + someOf([0, 1, 2, 10, 30], 1, random)[0]!)
    const membership = { maxMembers, fullMeshLimit: seed % 2 === 0 ? 50 : Math.floor(random() * 6) }
    const network = begin(peers, { seed, delay: [1, 40], membership }, random, 1_000, 1)
    network.run(20_000)
    for (const { peer, machine } of network.live()) {
      const held = [...machine.members()].length
      assert.ok(held <= maxMembers, `${peer} holds ${held} of ${maxMembers}`)
      assert.ok(machine.partial, `${peer} holds ${held} of ${peers.length} and takes them for all`)
    }
  })
})
