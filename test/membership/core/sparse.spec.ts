import assert from 'node:assert/strict'
import type { DeltaItem } from '../../../protocols/overlay/messages.ts'
import { LocalHealth } from '../../../src/membership/core/failures/local-health.ts'
import { seeded } from '../../base/core/seeded.ts'
import { Network } from './network.ts'
import { detectionTimes, eventsOf, FAILURE_TIMEOUT, PEERS, ring } from './ring.ts'
import { assertConverges, eachSeed, someOf } from './seeds.ts'

describe('membership in a sparse overlay', () => {
  it('sends about two frames a second while idle [slow]', () => {
    const network = ring({ seed: 1 })
    const frames = () => network.live().reduce((sum, { framesSent }) => sum + framesSent, 0)
    const before = frames()
    network.run(60_000)
    const rate = (frames() - before) / 60 / PEERS.length
    assert.ok(rate > 2 && rate < 2.8, `${rate} frames a second`)
    assert.deepEqual(eventsOf(network, 'member-suspect'), [])
  })

  eachSeed('reports silent failures within the failure timeout', (seed, random) => {
    const network = ring({ seed })
    const longest = Math.max(...detectionTimes(network, someOf(PEERS, 1 + (seed % 3), random)))
    assert.ok(longest <= FAILURE_TIMEOUT, `${longest} ms`)
  })

  it('detects a silent failure as early with heartbeats as with pings [slow]', () => {
    const [heartbeats, pings] = [false, true].map((usesPings) => {
      const times = Array.from({ length: 12 }, (_, seed) =>
        detectionTimes(ring({ seed, usesPings }), someOf(PEERS, 1, seeded(seed)))
      ).flat()
      return times.reduce((sum, time) => sum + time) / times.length
    })
    assert.ok(heartbeats! <= pings!, `${heartbeats} ms with heartbeats, ${pings} ms with pings`)
  })

  it('ignores a promise of a heartbeat far in the future', () => {
    const network = ring({ seed: 2 })
    for (const peer of network.neighbours('n03')) {
      const message = { kind: 'heartbeat', hash: 0, next: 2 ** 40 } as const
      network.feed(network.nodes.get(peer)!, { kind: 'receive', from: 'n03', message })
    }
    assert.ok(Math.max(...detectionTimes(network, ['n03'])) < 2 * FAILURE_TIMEOUT)
  })

  eachSeed('reports no death while several event loops stall for half the failure timeout', (seed, random) => {
    const network = ring({ seed })
    for (let round = 0; round < 4; round++) {
      for (const peer of someOf(PEERS, 4, random)) network.nodes.get(peer)!.stalledUntil = network.now + 2_500
      network.run(5_000 + random() * 1_000)
    }
    assert.deepEqual(eventsOf(network, 'member-down'), [])
  })

  it('still detects a failure under lasting overload when its ticks are aligned', () => {
    const network = new Network({ seed: 5, alignsTicks: true })
    const node = network.start('busy')
    for (const each of [node, network.start('victim')]) network.feed(each, { kind: 'sparse', sparse: true })
    network.connect('busy', 'victim')
    assertConverges(network, 10_000, 'at the start')
    const overload = (ms: number): void => {
      for (const end = network.now + ms; network.now < end; ) {
        const stall = 200 + 400 * network.random()
        node.stalledUntil = network.now + stall
        network.run(stall)
      }
    }
    overload(30_000)
    network.crash('victim')
    overload(10 * FAILURE_TIMEOUT)
    assert.equal(node.machine.member('victim')!.state, 'dead')
  })

  it('leaves it to the accusers to report a death, but not forever [slow]', () => {
    const network = ring({ seed: 3 })
    const node = network.nodes.get('n00')!
    // Deltas are dropped, so neither a refutation nor a report of the death arrives.
    const handle = node.machine.handle.bind(node.machine)
    node.machine.handle = (input, now, sink) => {
      if (input.kind === 'receive' && input.message.kind === 'delta') return
      handle(input, now, sink)
    }
    const { incarnation } = node.machine.member('n08')!.record
    const rest = { record: undefined, from: 0, to: 0, done: true, full: false, floor: 0, entries: [] }
    for (const accuser of ['n07', 'n09', 'n10']) {
      const item: DeltaItem = { peer: 'n08', incarnation, refutation: 0, state: 'suspect', accuser, ...rest }
      handle({ kind: 'receive', from: 'n01', message: { kind: 'delta', last: false, items: [item] } }, network.now, [])
    }
    network.run(1.9 * FAILURE_TIMEOUT)
    assert.equal(node.machine.member('n08')!.state, 'suspect')
    network.run(0.2 * FAILURE_TIMEOUT)
    assert.equal(node.machine.member('n08')!.state, 'dead')
  })

  eachSeed('does not adopt the deaths that a returning node declared while it was isolated', (seed, random) => {
    const network = ring({ seed })
    const isolated = someOf(PEERS, 1, random)[0]!
    const others = PEERS.filter((peer) => peer !== isolated)
    network.partition(others)
    network.run(4 * FAILURE_TIMEOUT)
    network.heal()
    assertConverges(network, 30_000, 'after the partition')
    const reported = others.flatMap((peer) =>
      network.nodes.get(peer)!.events.flatMap((event) => (event.kind === 'member-down' ? event.member.record.peer : []))
    )
    assert.deepEqual(new Set(reported), new Set([isolated]))
  })

  it('learns of a real death from the next exchange if it has missed the suspicion', () => {
    const network = ring({ seed: 6 })
    const node = network.nodes.get('n00')!
    const handle = node.machine.handle.bind(node.machine)
    node.machine.handle = (input, now, sink) => {
      if (input.kind !== 'receive' || input.message.kind !== 'delta') handle(input, now, sink)
    }
    network.crash('n08')
    network.run(FAILURE_TIMEOUT)
    node.machine.handle = handle
    network.run(FAILURE_TIMEOUT)
    assert.equal(node.machine.member('n08')!.state, 'dead')
  })

  it('forwards no range of versions for a member that has left since its last change', () => {
    const network = ring({ seed: 5 })
    const node = network.nodes.get('n00')!
    const { incarnation } = node.machine.member('n01')!.record
    network.set('n01', 'agent', 1)
    network.run(5_000)
    network.crash('n01')
    const rest = { peer: 'n01', incarnation, refutation: 0, accuser: undefined, record: undefined, floor: 0 }
    const entries = [{ key: 'agent', version: 2, value: undefined }]
    const items: DeltaItem[] = [
      { ...rest, state: 'alive', from: 1, to: 2, done: true, full: false, entries },
      { ...rest, state: 'left', from: 0, to: 0, done: true, full: false, entries: [] }
    ]
    network.feed(node, { kind: 'receive', from: 'n01', message: { kind: 'delta', last: false, items } })
    // The network decodes every frame, and throws on a malformed one.
    network.run(100)
    assert.equal(network.nodes.get('n14')!.machine.member('n01')!.state, 'left')
  })

  eachSeed('keeps its view through a series of short stalls, and learns who has left meanwhile', (seed) => {
    const network = ring({ seed })
    for (let stall = 0; stall < 15; stall++) {
      if (stall === 1) network.feed(network.nodes.get('n08')!, { kind: 'leave' })
      if (stall === 2) network.crash('n08')
      for (const node of network.live()) node.stalledUntil = network.now + 6_000
      network.run(6_005)
      for (const { peer, machine } of network.live())
        assert.ok(![...machine.members()].some(({ isStale }) => isStale), `${peer} distrusts its view`)
    }
    assertConverges(network, 10_000, 'after the stalls')
    assert.equal(eventsOf(network, 'member-down').length, PEERS.length - 1)
  })

  it('accuses no distant member after it was suspended itself', () => {
    const network = ring({ seed: 6 })
    const neighbours = network.neighbours('n00')
    network.nodes.get('n00')!.stalledUntil = network.now + 15_000
    network.partition(PEERS.slice(1))
    network.run(15_000)
    for (const peer of neighbours) network.feed(network.nodes.get('n00')!, { kind: 'disconnected', peer })
    network.run(3_000)
    network.heal()
    assertConverges(network, 30_000, 'after the suspension')
    const suspects = network
      .live()
      .flatMap(({ events }) =>
        events.flatMap((event) => (event.kind === 'member-suspect' ? event.member.record.peer : []))
      )
    assert.deepEqual(
      suspects.filter((peer) => peer !== 'n00' && !neighbours.includes(peer)),
      []
    )
  })

  it('suspects no member while a full mesh forms slowly [slow]', () => {
    const network = ring({ seed: 7, membership: { dialBackoff: 8_000 } })
    network.run(30_000)
    for (const node of network.live()) network.feed(node, { kind: 'sparse', sparse: false })
    network.run(60_000)
    assert.deepEqual(eventsOf(network, 'member-suspect'), [])
  })

  it('leaves the probes that follow a death to the neighbours, and spreads them over their interval [slow]', () => {
    const network = ring({ seed: 4 })
    network.run(40_000)
    const neighbours = network.neighbours('n03')
    network.crash('n03')
    const before = network.dials.length
    network.runUntil(() => eventsOf(network, 'member-down').length === PEERS.length - 1, FAILURE_TIMEOUT)
    network.run(1_000)
    assert.ok(network.dials.length - before < 5, `${network.dials.length - before} dials at once`)
    network.run(25_000)
    const probers = new Set(network.dials.slice(before).map(([from]) => from))
    assert.ok(neighbours.every((peer) => probers.has(peer)))
    assert.ok(probers.size <= neighbours.length + 2, `${probers.size} nodes have probed`)
  })

  eachSeed('has every node probe after three deaths, which may hide another', (seed) => {
    const network = ring({ seed })
    for (const peer of ['n03', 'n04', 'n05']) network.crash(peer)
    network.runUntil(() => eventsOf(network, 'member-down').length === 3 * (PEERS.length - 3), 2 * FAILURE_TIMEOUT)
    const before = network.dials.length
    network.run(26_000)
    assert.equal(new Set(network.dials.slice(before).map(([from]) => from)).size, PEERS.length - 3)
  })
})

describe('LocalHealth', () => {
  const slowdownAfter = (lags: number[], sparse = true): number => {
    const health = new LocalHealth(250)
    return lags.map((lag) => health.slowdown(lag, sparse)).at(-1)!
  }
  const ticks = (count: number, lag: number): number[] => Array.from({ length: count }, () => lag)

  it('ignores one long pause, a short burst and a small steady lag', () => {
    assert.deepEqual(
      [slowdownAfter([60_000]), slowdownAfter(ticks(12, 250)), slowdownAfter(ticks(1_000, 50))],
      [0, 0, 0]
    )
  })

  it('slows timeouts to a quarter under lasting overload, and only in a sparse overlay', () => {
    assert.deepEqual([slowdownAfter(ticks(100, 1_000)), slowdownAfter(ticks(100, 1_000), false)], [0.75, 0])
  })

  it('recovers when the overload ends', () => {
    assert.equal(slowdownAfter([...ticks(100, 1_000), ...ticks(60, 0)]), 0)
  })
})
