import assert from 'node:assert/strict'
import { OVERLAY_KEY } from '../../../protocols/hyparview/constants.ts'
import type { DeltaItem } from '../../../protocols/overlay/messages.ts'
import type { MembershipEffect } from '../../../src/membership/core/effects.ts'
import { Network, type SimulatedNode, sign } from './network.ts'
import { eachSeed } from './seeds.ts'

const nameOf = (i: number): string => `member-${i}`.padEnd(52, '-')

function itemOf(i: number, version = 1, state: DeltaItem['state'] = 'alive'): DeltaItem {
  const peer = nameOf(i)
  const record = sign({
    peer,
    name: peer,
    region: undefined,
    zone: undefined,
    addresses: [],
    incarnation: 1,
    expires: 2
  })
  const log = { from: 0, to: version, done: true, full: false, floor: 0 }
  const entries = [{ key: 'agent/a/1', version, value: version }]
  return { peer, incarnation: 1, refutation: 0, state, accuser: undefined, record, ...log, entries }
}

/** Gives a node news that it does not pass on, as if every forwarded copy had been lost. */
function plant({ machine }: SimulatedNode, now: number, items: DeltaItem[]): void {
  const lost: MembershipEffect[] = []
  machine.handle({ kind: 'receive', from: 'source', message: { kind: 'delta', last: false, items } }, now, lost)
  machine.handle({ kind: 'parting', peer: 'source', parting: true }, now, lost)
  machine.handle({ kind: 'disconnected', peer: 'source' }, now, lost)
  machine.handle({ kind: 'flush' }, now, lost)
}

/** Two connected nodes that hold the same `size` other members. No dial succeeds, and no random probe is due. */
function pair(size: number, seed = 1) {
  const network = new Network({ seed, membership: { bootstrapInterval: 1e9 } })
  const [a, b] = ['a', 'b'].map((peer) => network.start(peer)) as [SimulatedNode, SimulatedNode]
  for (const node of [a, b]) network.feed(node, { kind: 'sparse', sparse: true })
  network.connect('a', 'b')
  network.run(1_000)
  const items = Array.from({ length: size }, (_, i) => itemOf(i))
  for (const node of [a, b]) plant(node, network.now, items)
  network.run(10_000)
  const bytesOf = (act: () => void): number => {
    const sent = () => network.live().reduce((sum, { bytesSent }) => sum + bytesSent, 0)
    const before = sent()
    act()
    return sent() - before
  }
  return { network, a, b, bytesOf }
}

const viewOf = ({ machine }: SimulatedNode): string[] =>
  Array.from(machine.members(), ({ record, version }) => `${record.peer} ${version}`)
    .filter((line) => line.startsWith('member'))
    .sort()

describe('the exchange of large views', () => {
  it('costs a few bytes while they agree, and a few kilobytes for one difference among 4,900', () => {
    const { network, a, b, bytesOf } = pair(4_900)
    const idle = bytesOf(() => network.run(10_000))
    assert.ok(idle < 600, `${idle} bytes`)
    plant(a, network.now, [itemOf(77, 2)])
    const bytes = bytesOf(() => network.run(10_000))
    assert.equal(b.machine.member(nameOf(77))!.version, 2)
    assert.ok(bytes < 10_000, `${bytes} bytes`)
  })

  it('is skipped on a new connection between members', () => {
    const { network, a, bytesOf } = pair(1_000)
    network.feed(network.start('c'), { kind: 'sparse', sparse: true })
    network.connect('c', 'b')
    // The next heartbeats would show the difference.
    network.run(10_100)
    plant(a, network.now, [itemOf(5, 2)])
    const bytes = bytesOf(() => {
      network.connect('a', 'c')
      network.runUntil(() => a.machine.hasExchanged('c'), 1_000, 1)
    })
    assert.ok(a.machine.hasExchanged('c') && bytes < 400, `${bytes} bytes`)
  })

  it('sends a joining node the view once, and lists none of it', () => {
    const { network, a, bytesOf } = pair(2_000)
    const node = network.start('c', { bootstrap: ['a'], joins: true })
    network.feed(node, { kind: 'sparse', sparse: true })
    const before = a.bytesSent
    bytesOf(() => network.runUntil(() => node.machine.hasExchanged('a'), 2_000, 1))
    assert.deepEqual(viewOf(node), viewOf(a))
    assert.ok(a.bytesSent - before < 2_000 * 270, `${a.bytesSent - before} bytes`)
  })

  eachSeed('merges views that differ in many ways', (seed, random) => {
    const size = [10, 40, 300, 1_500][seed % 4]!
    const { network, a, b } = pair(size, seed)
    const truth = new Map(Array.from({ length: size }, (_, i) => [i, 1]))
    const share = random() ** 3
    for (let i = 0; i < 2 * size; i++) {
      if (i > 0 && random() > share) continue
      const hasLeft = i < size && random() < 0.4
      plant(random() < 0.5 ? a : b, network.now, [itemOf(i, 2, hasLeft ? 'left' : 'alive')])
      if (hasLeft) truth.delete(i)
      else truth.set(i, 2)
    }
    network.run(5_000)
    const expected = Array.from(truth, ([i, version]) => `${nameOf(i)} ${version}`).sort()
    for (const node of [a, b]) assert.deepEqual(viewOf(node), expected)
  })

  it('confirms a view of several frames after a sleep, and drops the members that have gone', () => {
    const { network, a, b } = pair(3_000)
    network.partition(['a'], ['b'])
    a.stalledUntil = network.now + 100_000
    plant(b, network.now, [itemOf(9, 1, 'left')])
    network.run(1_000)
    b.stalledUntil = 0
    network.feed(network.start('c'), { kind: 'sparse', sparse: true })
    network.heal()
    network.cut('a', 'b')
    network.connect('b', 'c')
    network.run(99_100)
    assert.equal(a.machine.isJoined, false)
    network.heal()
    network.connect('a', 'c')
    network.run(10_000)
    assert.ok(a.machine.isJoined)
    assert.equal(viewOf(a).length, 2_999)
    assert.deepEqual(viewOf(a), viewOf(b))
  })

  it('counts as crowded while it has its members only from a full view', () => {
    const { network } = pair(40)
    const start = (peer: string, maxMembers: number, through: string): SimulatedNode => {
      network.options.membership = { ...network.options.membership, maxMembers }
      const node = network.start(peer, { bootstrap: [through], joins: true })
      network.feed(node, { kind: 'sparse', sparse: true })
      network.run(5_000)
      return node
    }
    start('device', 5, 'a')
    const { machine } = start('new', 5_000, 'device')
    assert.ok(machine.crowded && [...machine.members()].length < 10)
    const third = start('third', 5_000, 'new').machine
    network.run(20_000)
    assert.ok(machine.crowded && third.crowded)
    network.connect('new', 'b')
    network.run(10_000)
    assert.ok(!machine.crowded && !third.crowded)
    assert.equal([...machine.members()].length, 44)
  })

  /** Starts a node for each limit, and connects only the pairs in `links`. The first of a pair is the earlier node. */
  function chain(limits: readonly number[], links: readonly (readonly [number, number])[]) {
    const network = new Network({ seed: 1, membership: { bootstrapInterval: 1e9 } })
    const machines = limits.map((maxMembers, i) => {
      network.options.membership = { ...network.options.membership, maxMembers }
      const bootstrap = links.filter(([, later]) => later === i).map(([earlier]) => `n${earlier}`)
      const node = network.start(`n${i}`, { bootstrap: bootstrap.slice(0, 1), joins: true })
      network.feed(node, { kind: 'sparse', sparse: true })
      network.set(node.peer, OVERLAY_KEY, { type: 'hyparview' })
      network.run(2_000)
      for (const peer of bootstrap.slice(1)) network.connect(`n${i}`, peer)
      return node.machine
    })
    return { network, machines }
  }
  const line = (size: number) => Array.from({ length: size - 1 }, (_, i) => [i, i + 1] as const)

  for (const [rest, limit, behind] of [
    ['whole', 5_000, 2],
    ['whole', 5_000, 8],
    ['full', 3, 2]
  ] as const) {
    it(`keeps ${behind} nodes crowded that reach ${rest} views only through a full one`, () => {
      const limits = [...Array(8).fill(limit), 3, ...Array(behind).fill(5_000)]
      const { network, machines } = chain(limits, line(limits.length))
      network.run(200_000)
      for (const machine of machines.slice(-behind)) {
        assert.ok([...machine.members()].length < limits.length - 1)
        assert.ok(machine.crowded)
      }
    })
  }

  for (const device of [8, 2]) {
    it(`ends crowding in a mesh that shrinks, beside a view of ${device}`, () => {
      const { network, machines } = chain([device, ...Array(11).fill(8)], line(12))
      network.run(10_000)
      assert.ok(machines.every(({ crowded }) => crowded))
      for (let i = 11; i >= 7; i--) {
        network.leave(`n${i}`)
        network.run(1_000)
      }
      network.run(120_000)
      assert.deepEqual(
        machines.slice(0, 7).map(({ crowded }) => crowded),
        [device === 2, ...Array(6).fill(false)]
      )
    })
  }

  it('is crowded only while it has a member whose entries have not fitted', () => {
    const { network, a, b } = pair(3)
    const oversized = { ...itemOf(9), entries: [{ key: 'a', version: 1, value: 'x'.repeat(17 * 2 ** 20) }] }
    plant(a, network.now, [oversized])
    network.run(100_000)
    assert.ok(a.machine.crowded)
    plant(b, network.now, [itemOf(9, 1, 'left')])
    network.run(10_000)
    assert.ok(!a.machine.crowded)
  })

  it('fetches no record again after a short stall', () => {
    const { network, a, b, bytesOf } = pair(1_000)
    a.stalledUntil = b.stalledUntil = network.now + 8_000
    const bytes = bytesOf(() => network.run(15_000))
    assert.ok(a.machine.isJoined && b.machine.isJoined)
    assert.equal(viewOf(a).length, 1_000)
    assert.ok(bytes < 3_000, `${bytes} bytes`)
  })

  it('ignores bucket hashes that it has not asked for', () => {
    const { network, a } = pair(100)
    const effects: MembershipEffect[] = []
    const message = { kind: 'buckets', hashes: new Array(256).fill(1) } as const
    for (let i = 0; i < 10; i++) a.machine.handle({ kind: 'receive', from: 'b', message }, network.now, effects)
    assert.ok(effects.filter(({ kind }) => kind === 'send').length <= 2)
  })
})
