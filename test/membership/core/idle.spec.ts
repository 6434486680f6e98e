import assert from 'node:assert/strict'
import { Network, trafficUsedAt } from './network.ts'
import { eventsOf, FAILURE_TIMEOUT } from './ring.ts'
import { assertConverges, begin, eachSeed, names, someOf } from './seeds.ts'

function fullMesh(size: number, seed: number, random: () => number): Network {
  const network = begin(names(size), { seed }, random, 500)
  assertConverges(network, 30_000, 'at the start')
  network.run(30_000 + 12_000 * random())
  return network
}

function ticksOf(network: Network, peer: string, ms: number): number {
  const { machine } = network.nodes.get(peer)!
  const handle = machine.handle.bind(machine)
  let ticks = 0
  machine.handle = (input, now, sink) => {
    if (input.kind === 'tick') ticks++
    handle(input, now, sink)
  }
  network.run(ms)
  return ticks
}

describe('an idle node', () => {
  it('ticks once a second, alone or in a small mesh', () => {
    const alone = new Network({ seed: 1 })
    alone.start('n00')
    alone.run(10_000)
    assert.equal(ticksOf(alone, 'n00', 60_000), 60)
    const ticks = ticksOf(fullMesh(3, 1, alone.random), 'n00', 60_000)
    assert.ok(ticks <= 63, `${ticks} ticks`)
  })

  it('sends about five frames a second in a full mesh of 49 [slow]', () => {
    const network = fullMesh(49, 1, () => 0.5)
    const frames = () => network.live().reduce((sum, { framesSent }) => sum + framesSent, 0)
    const before = frames()
    network.run(120_000)
    const rate = (frames() - before) / 120 / 49
    assert.ok(rate < 5.5, `${rate} frames a second`)
    assert.deepEqual(eventsOf(network, 'member-suspect'), [])
  })

  eachSeed('reports silent failures in a full mesh within the failure timeout', (seed, random) => {
    const size = [3, 5, 9, 20][seed % 4]!
    const network = fullMesh(size, seed, random)
    const victims = someOf(names(size), 1 + (seed % 2), random)
    network.partition(names(size).filter((peer) => !victims.includes(peer)))
    for (const victim of victims) network.crash(victim)
    network.run(FAILURE_TIMEOUT)
    assert.equal(eventsOf(network, 'member-down').length, victims.length * network.live().length)
  })

  eachSeed('closes a half-open connection within the failure timeout of its first use', (seed, random) => {
    const network = fullMesh(20, seed, random)
    const { machine } = network.nodes.get('n03')!
    network.cut('n03', 'n11')
    const usedAt = network.now
    machine.traffic = trafficUsedAt((peer) => (peer === 'n11' ? usedAt : Number.NEGATIVE_INFINITY))
    // The connection is closed at the first tick after the timeout.
    network.run(1.05 * FAILURE_TIMEOUT + 20)
    assert.ok(!machine.contacts().includes('n11'))
    assert.deepEqual(eventsOf(network, 'member-down'), [])
  })
})
