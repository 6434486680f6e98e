import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createNode, type GossipMap, type Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { temporaryFolder } from '../kit/folder.ts'

describe('node.gossip', () => {
  let mesh: Mesh
  let a: Node
  let b: Node

  beforeEach(async () => {
    mesh = await createMesh({ nodes: 2, seed: 7 })
    ;[a, b] = mesh.nodes as [Node, Node]
  })
  afterEach(() => mesh.stop())

  it('names invalid arguments in its errors', async () => {
    const { gossip } = a
    await assert.rejects(gossip.spread('config.*', 1), { code: 'ERR_INVALID_TOPIC' })
    await assert.rejects(gossip.spread('a', 1, { ttl: 0 }), { code: 'ERR_CONFIG', details: { key: 'ttl' } })
    await assert.rejects(gossip.spread('a', 1, { fanout: 65 }), { code: 'ERR_CONFIG', details: { key: 'fanout' } })
    await assert.rejects(gossip.spread('a', 1, { tll: 5 } as object), { code: 'ERR_CONFIG', details: { key: 'tll' } })
    await assert.rejects(
      gossip.spread('a', () => 1),
      { code: 'ERR_UNREPRESENTABLE' }
    )
    await assert.rejects(gossip.spread('a', randomBytes(70_000)), { code: 'ERR_MESSAGE_TOO_LARGE' })
    assert.throws(() => gossip.listen('a..b'), { code: 'ERR_INVALID_TOPIC' })
    assert.throws(() => gossip.listen('a', { maxQueue: { messages: 0 } }), { code: 'ERR_CONFIG' })
    assert.throws(() => gossip.map(''), { code: 'ERR_CONFIG', details: { key: 'name' } })
    assert.throws(() => gossip.map('m', { kind: 'counter' } as never), { code: 'ERR_CONFIG', details: { key: 'kind' } })
    assert.throws(() => gossip.map('m', { durable: true }), { code: 'ERR_NO_DATA_DIR' })
    const map = gossip.map('m')
    assert.throws(() => map.set('', 1), { code: 'ERR_CONFIG', details: { key: 'key' } })
    assert.throws(() => map.set('x', undefined), { code: 'ERR_CONFIG', details: { key: 'value' } })
    assert.throws(() => map.set('x', Symbol('x')), { code: 'ERR_UNREPRESENTABLE' })
    assert.throws(() => map.set('x', new Uint8Array(61_441)), { code: 'ERR_MESSAGE_TOO_LARGE' })
    await a.stop()
    await assert.rejects(gossip.spread('a', 1), { code: 'ERR_STOPPED' })
    assert.throws(() => map.set('x', 1), { code: 'ERR_STOPPED' })
  })

  it("reaches a reconnected node only within the rumour's lifetime", async () => {
    const heard: unknown[] = []
    void (async () => {
      for await (const { message } of b.gossip.listen('news')) heard.push(message.data)
    })()
    mesh.partition([0], [1])
    await a.gossip.spread('news', 'long', { ttl: 120_000 })
    await a.gossip.spread('news', 'short', { ttl: 5_000 })
    await mesh.advance(20_000)
    assert.deepEqual(heard, [])
    mesh.heal()
    await mesh.advance(30_000)
    assert.deepEqual(heard, ['long'])
  })

  it("delays a node's departure until a peer has its rumours", async () => {
    await a.gossip.spread('will', 'all to b')
    await a.stop()
    for await (const { message } of b.gossip.listen('will')) {
      assert.equal(message.data, 'all to b')
      break
    }
  })

  it('gives map readers copies and watchers the current value', async () => {
    const map = a.gossip.map<{ list: number[] }>('settings')
    const changes = map.watch()
    for (const number of [1, 2, 3]) map.set('x', { list: [number] })
    map.get('x')!.list.push(9)
    assert.deepEqual(map.get('x'), { list: [3] })
    const { value } = await changes.next()
    assert.deepEqual(value, { key: 'x', value: { list: [3] }, origin: a.peerId.toString() })
    assert.deepEqual([...map], [['x', { list: [3] }]])
  })

  it('propagates writes to a reopened map before it has resynchronised', async () => {
    const other = b.gossip.map<number>('flags')
    const first = a.gossip.map<number>('flags')
    await mesh.run(Promise.all([first.ready, other.ready]))
    first.set('early', 1)
    await mesh.advance(1_000)
    first.close()
    const second = a.gossip.map<number>('flags')
    second.set('late', 2)
    await mesh.advance(10_000)
    const all = [
      ['early', 1],
      ['late', 2]
    ]
    assert.deepEqual([[...second].sort(), [...other].sort()], [all, all])
  })

  it('persists durable maps', async () => {
    await using folder = await temporaryFolder()
    const open = async (work: (map: GossipMap<unknown>) => void | Promise<void>): Promise<void> => {
      await using node = await createNode({ dataDir: folder.path })
      const map = node.gossip.map<unknown>('flags', { durable: true })
      await map.ready
      await work(map)
    }
    await open(async (map) => {
      map.set('kept', new Date(0))
      map.set('deleted', 1)
      await map.flush()
      map.delete('deleted')
    })
    await open((map) => assert.deepEqual([...map], [['kept', new Date(0)]]))
  })

  it('isolates durable maps with any names and persists writes made just before closing', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode({ dataDir: folder.path })
    const open = (name: string): GossipMap<unknown> => node.gossip.map<unknown>(name, { durable: true })
    const [short, long] = [open('flags'), open('flags/key/x')]
    await Promise.all([short.ready, long.ready])
    short.set('a', 1)
    long.set('b', 2)
    for (const map of [short, long]) map.close()
    const [again, other] = [open('flags'), open('flags/key/x')]
    await Promise.all([again.ready, other.ready])
    assert.deepEqual([[...again], [...other]], [[['a', 1]], [['b', 2]]])
  })
})
