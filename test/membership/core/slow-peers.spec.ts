import assert from 'node:assert/strict'
import { Network, type SimulatedNode } from './network.ts'
import { detectionTimes, eventsOf, FAILURE_TIMEOUT, PEERS, ring } from './ring.ts'
import { assertConverges, begin, eachSeed, names, someOf } from './seeds.ts'

/** The members of which any running node has reported an event. */
const reported = (network: Network, kind: 'member-down' | 'member-suspect'): string[] =>
  [...new Set(eventsOf(network, kind).map(({ member }) => member.record.peer))].sort()

function join(network: Network, peer: string): SimulatedNode {
  const node = network.start(peer, { bootstrap: ['n00'] })
  network.feed(node, { kind: 'sparse', sparse: true })
  return node
}

/** Blocks a thread that the peers share. */
function block(network: Network, peers: string[], ms: number): void {
  for (const peer of peers) network.nodes.get(peer)!.stalledUntil = network.now + ms
  network.run(ms + 20)
}

function overload(network: Network, peers: string[]): void {
  for (let i = 0; i < 8; i++) block(network, peers, 700 + 600 * network.random())
}

describe('membership with slow peers', () => {
  eachSeed('suspects no member while the streams of a new connection open', (seed, random) => {
    const network = ring({ seed })
    network.options.setupTime = () => 6_000 + 12_000 * random()
    network.connect('n00', 'n08')
    network.run(25_000)
    assert.deepEqual(reported(network, 'member-suspect'), [])
    assert.ok(network.nodes.get('n00')!.machine.hasExchanged('n08'))
  })

  eachSeed('forms a full mesh although every handshake outlasts the failure timeout', (seed, random) => {
    const slow = (): number => 5_000 + 4_000 * random()
    const network = begin(names(5), { seed, dialTime: slow, setupTime: slow }, random, 1_000, 1)
    network.run(60_000)
    assert.deepEqual(reported(network, 'member-down'), [])
    for (const { machine } of network.live()) assert.equal(machine.announced.exchanged, 4)
  })

  eachSeed('reports no death when dials are refused and refutations are slow', (seed) => {
    const network = ring({ seed, refuses: () => true })
    // A known death makes every node dial random members.
    network.crash('n03')
    network.run(FAILURE_TIMEOUT)
    network.options.delay = [500, 700]
    network.run(30_000)
    assert.ok(reported(network, 'member-suspect').length > 1)
    assert.deepEqual(reported(network, 'member-down'), ['n03'])
  })

  eachSeed('does not suspect the mesh while its only contact pauses', (seed) => {
    const network = ring({ seed })
    join(network, 'new')
    assertConverges(network, 10_000, 'after the join')
    block(network, ['n00'], 3_000)
    network.run(10_000)
    assert.deepEqual(
      reported(network, 'member-suspect').filter((peer) => peer !== 'n00'),
      []
    )
  })

  eachSeed('keeps its view while it slowly replaces its only contact', (seed, random) => {
    const network = ring({ seed })
    join(network, 'new')
    assertConverges(network, 10_000, 'after the join')
    network.options.dialTime = (_, to) => (to === 'n00' ? 0 : 6_000 + 8_000 * random())
    network.options.setupTime = () => 4_000
    network.crash('n00')
    network.run(30_000)
    assert.deepEqual(reported(network, 'member-down'), ['n00'])
  })

  eachSeed('reports no death while nodes join through a starved process', (seed, random) => {
    const network = ring({ seed, alignsTicks: true })
    const starved = ['n00', ...someOf(PEERS.slice(1), 3, random)]
    network.options.setupTime = () => 2_000 + 6_000 * random()
    network.options.refuses = (_, to) => starved.includes(to) && random() < 0.3
    overload(network, starved)
    for (let i = 0; i < 8; i++) {
      join(network, `new${i}`)
      block(network, starved, 1_000 + 6_000 * random())
    }
    assertConverges(network, 60_000, 'after the overload')
    assert.deepEqual(reported(network, 'member-down'), [])
  })

  describe('still detects [slow]', () => {
    const assertDetects = (network: Network, victim: string, timeouts: number): void => {
      network.run(timeouts * FAILURE_TIMEOUT)
      for (const { peer, machine } of network.live()) assert.equal(machine.member(victim)!.state, 'dead', peer)
    }

    eachSeed('a slow member that is killed, within the failure timeout', (seed) => {
      const network = ring({ seed })
      overload(network, ['n03'])
      network.crash('n03')
      assertDetects(network, 'n03', 1)
    })

    eachSeed('a slow member that freezes, within five failure timeouts', (seed) => {
      const network = ring({ seed })
      overload(network, ['n03'])
      network.partition(['n03'])
      network.crash('n03')
      assertDetects(network, 'n03', 5)
    })

    eachSeed('a frozen member within the failure timeout, beside a slow one or after its own recovery', (seed) => {
      const network = ring({ seed })
      overload(network, ['n03'])
      network.run(7 * FAILURE_TIMEOUT)
      overload(network, ['n04'])
      assert.ok(Math.max(...detectionTimes(network, ['n03'])) <= FAILURE_TIMEOUT)
    })

    it('its own isolation, sooner if it had several contacts', () => {
      const network = ring({ seed: 1 })
      const leaf = join(network, 'new')
      assertConverges(network, 10_000, 'after the join')
      network.partition(['n08'], ['new'])
      network.run(1.4 * FAILURE_TIMEOUT)
      assert.equal([...network.nodes.get('n08')!.machine.members()].length, 0)
      network.run(3.7 * FAILURE_TIMEOUT)
      assert.equal([...leaf.machine.members()].length, 0)
    })

    it('a connection whose streams never open', () => {
      const network = new Network({ seed: 1, setupTime: () => 1e9 })
      for (const peer of ['a', 'b']) network.start(peer)
      network.connect('a', 'b')
      network.options.refuses = () => true
      network.run(4.1 * FAILURE_TIMEOUT)
      assert.deepEqual(network.neighbours('a'), [])
    })
  })
})
