import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Plumtree, type PlumtreeEffect, type PlumtreeInput } from '../../src/overlay/core/plumtree/plumtree.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { record } from '../kit/record.ts'

/** The requests for a payload that 'a' and 'b' announce at time 0, and that never arrives. */
function requests(isArriving: (peer: string, now: number) => boolean, roundTrip = 0): string[] {
  let now = 0
  const tree = new Plumtree<string>({}, { isArriving: (peer) => isArriving(peer, now), roundTrip: () => roundTrip })
  for (const peer of ['parent', 'a', 'b']) tree.handle({ kind: 'neighbour-up', peer, fanout: 1 }, now, [])
  for (const from of ['a', 'b']) tree.handle({ kind: 'have', from, items: [{ id: 'x', hops: 1 }] }, now, [])
  const asked: string[] = []
  for (now = tree.due; now < 60_000; now = tree.due) {
    const effects: PlumtreeEffect<string>[] = []
    tree.handle({ kind: 'wake' }, now, effects)
    for (const effect of effects) if (effect.kind === 'graft') asked.push(`${effect.to} at ${now}`)
  }
  return asked
}

describe('Plumtree behind a slow link', () => {
  it('asks for no copy while payloads arrive', () => {
    assert.deepEqual(
      requests((peer, now) => peer === 'parent' && now < 4_000),
      ['a at 4000', 'b at 4250']
    )
  })

  it('asks one announcer before the payload leaves its cache, and waits for that copy', () => {
    assert.deepEqual(
      requests(() => true),
      ['a at 7500']
    )
  })

  it('allows for the round trips to an announcer', () => {
    assert.deepEqual(
      requests(() => false, 600),
      ['a at 500', 'b at 2550']
    )
  })
})

/** State machines on instant links, such as 'a-b'. Only 'z' has joined the channel, and the nodes in `slow` are leaves. */
class Machines {
  now = 0
  readonly trees = new Map<string, Plumtree<string>>()
  /** Each payload that a node has received, as 'node id'. */
  readonly received: string[] = []

  constructor(links: string[], slow: string[]) {
    const ends = links.flatMap((link) => [link.split('-'), link.split('-').reverse()]) as [string, string][]
    for (const [name, peer] of ends) {
      const paths = { isArriving: () => slow.includes(name) && this.now === 500, roundTrip: () => 0 }
      if (!this.trees.has(name)) this.trees.set(name, new Plumtree({}, paths))
      this.trees.get(name)!.handle({ kind: 'neighbour-up', peer }, 0, [])
    }
    this.handle('z', { kind: 'joined', channels: new Set(['news']) })
    const late = { from: 'a', id: 'late', hops: 64 }
    for (const name of slow) this.handle(name, { kind: 'have', from: 'a', items: [late] })
    this.now = 500
    for (const name of slow) this.handle(name, { kind: 'gossip', ...late, payload: '', channel: 'news' })
    this.advance(1_000)
  }

  publish(id: string): void {
    this.handle('a', { kind: 'publish', id, payload: id, channel: 'news' })
  }

  advance(ms: number): void {
    for (const end = this.now + ms; this.now < end; this.now += 50) {
      for (const [name, tree] of this.trees) if (tree.due <= this.now) this.handle(name, { kind: 'wake' })
    }
  }

  handle(name: string, input: PlumtreeInput<string>): void {
    const queue = [{ name, input }]
    for (const { name: from, input: next } of queue) {
      const effects: PlumtreeEffect<string>[] = []
      if (next.kind === 'gossip' && next.id !== 'late') this.received.push(`${from} ${next.id}`)
      this.trees.get(from)!.handle(next, this.now, effects)
      for (const effect of effects) {
        if (effect.kind === 'deliver' || effect.kind === 'discard') continue
        const kind = { push: 'gossip', announce: 'have' }[effect.kind as string] ?? effect.kind
        const frame = { channel: 'news', ...effect, kind, from } as PlumtreeInput<string>
        for (const to of [effect.to].flat()) queue.push({ name: to, input: frame })
      }
    }
  }
}

describe('a Plumtree leaf', () => {
  it('takes no other channel while there is another path, and returns once the offers have stopped', () => {
    const machines = new Machines(['a-s', 's-z', 'a-z'], ['s'])
    for (let i = 0; i < 20; i++) {
      machines.publish(`${i}`)
      machines.advance(10_000)
    }
    assert.deepEqual(
      machines.received,
      Array.from({ length: 20 }, (_, i) => `z ${i}`)
    )
    machines.advance(60_000)
    assert.equal(machines.trees.get('s')!.due, Number.POSITIVE_INFINITY)
    machines.publish('last')
    machines.advance(1_000)
    assert.ok(machines.received.includes('s last'))
  })

  it("is told of a quiet channel's payload that was queued behind a busy one", () => {
    const parent = new Plumtree<string>({}, { isArriving: () => false, roundTrip: () => 0 })
    parent.handle({ kind: 'neighbour-up', peer: 'slow' }, 0, [])
    parent.handle({ kind: 'publish', id: 'rare', payload: '.', channel: 'quiet' }, 0, [])
    for (let i = 0; i < 500; i++) parent.handle({ kind: 'publish', id: `${i}`, payload: '.', channel: 'busy' }, i, [])
    parent.handle({ kind: 'wake' }, 600, [])
    const effects: PlumtreeEffect<string>[] = []
    parent.handle({ kind: 'channels', from: 'slow', channels: ['quiet'] }, 4_000, effects)
    assert.deepEqual(
      effects.flatMap((effect) => (effect.kind === 'announce' ? effect.items.map(({ id }) => id) : [])),
      ['rare']
    )
  })

  it('takes a channel that it joins', () => {
    const machines = new Machines(['a-s', 's-z', 'a-z'], ['s'])
    machines.handle('s', { kind: 'joined', channels: new Set(['news']) })
    machines.publish('x')
    machines.advance(1_000)
    assert.deepEqual(machines.received, ['z x', 's x'])
  })

  for (const links of [
    ['a-s', 's-z'],
    ['a-s', 's-t', 't-z']
  ]) {
    it(`passes every payload on if it is the only path: ${links.join(', ')}`, () => {
      const machines = new Machines(links, links.length > 2 ? ['s', 't'] : ['s'])
      for (const id of ['1', '2', '3']) machines.publish(id)
      machines.advance(1_000)
      assert.equal(machines.received.length, 0)
      machines.advance(5_000)
      machines.publish('4')
      const arrived = machines.received.filter((entry) => entry.startsWith('z'))
      assert.deepEqual(arrived, ['z 1', 'z 2', 'z 3', 'z 4'])
    })
  }
})

/** Counts the bytes that each node sends and receives from now on. */
function trafficOf({ trace, nodes }: Mesh): { up: number; down: number }[] {
  const traffic = nodes.map(() => ({ up: 0, down: 0 }))
  const add = trace.add.bind(trace)
  trace.add = (...entry) => {
    const [from, to] = [entry[1], entry[2]].map((label) => traffic[Number(label.slice('node-'.length))])
    if (from !== undefined && to !== undefined && from !== to) {
      from.up += entry[5]?.length ?? 0
      to.down += entry[5]?.length ?? 0
    }
    add(...entry)
  }
  return traffic
}

describe('a broadcast topic of 2 Mbit/s beside a node at 1 Mbit/s [slow]', () => {
  const COUNT = 100
  const BYTES = 25_000

  for (const subscribes of [false, true]) {
    it(subscribes ? 'reaches it once if it subscribes' : 'passes it by if it does not subscribe', async () => {
      const options = { overlay: { type: 'hyparview', activeView: 4 }, limits: { directFanout: 0 } } as const
      await using mesh = await createMesh({ nodes: Array(8).fill(options), latency: [1, 5] })
      const readers = await Promise.all(mesh.nodes.map((node) => node.agent('reader')))
      const feed = await mesh.nodes[0]!.agent('feed')
      for (const reader of readers.slice(1, 3)) reader.subscribe('probe', { delivery: 'at-most-once' })
      await mesh.advance(10_000)
      let traffic = trafficOf(mesh)
      for (let i = 0; i < 4; i++) {
        if (i === 3) traffic = trafficOf(mesh)
        await feed.publish('probe', randomBytes(BYTES))
        await mesh.advance(1_000)
      }
      // The node with the most children in the tree gets the slow link.
      const uploads = traffic.map(({ up }, i) => (i === 0 ? 0 : up))
      const slow = uploads.indexOf(Math.max(...uploads))
      assert.ok(uploads[slow]! > BYTES)
      const subscribers = readers.filter((_, i) => i > 0 && (subscribes || i !== slow))
      const heard = subscribers.map((reader) => record(reader.subscribe('feed', { delivery: 'at-most-once' })))
      await mesh.advance(8_000)
      mesh.setLink(slow, { bandwidth: 125_000, latency: [10, 10] })
      traffic = trafficOf(mesh)
      for (let i = 0; i < COUNT; i++) {
        await feed.publish('feed', randomBytes(BYTES))
        await mesh.advance(100)
      }
      const complete = (): number => heard.filter(({ all }) => all.length === COUNT).length
      assert.equal(complete(), 6)
      await mesh.advance(20_000)
      assert.equal(complete(), subscribers.length)
      // The node needs up to 5 s, a quarter of these bytes, to notice that it is slow. Protocols add a tenth.
      const { up, down } = traffic[slow]!
      assert.ok(down / COUNT / BYTES < (subscribes ? 1.5 : 0.25), `${down} bytes received`)
      assert.ok(up / COUNT / BYTES < 0.15, `${up} bytes sent`)
    })
  }
})
