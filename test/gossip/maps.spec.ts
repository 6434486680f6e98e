import assert from 'node:assert/strict'
import type { GossipMap } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { payload, slowMesh } from '../pubsub/slow-link.ts'

const DAY = 86_400_000

const open = (mesh: Mesh, i: number): GossipMap<unknown> => mesh.nodes[i]!.gossip.map<unknown>('flags')
const contentsOf = (map: GossipMap<unknown>): object => Object.fromEntries(map)

async function ready(mesh: Mesh, i: number): Promise<GossipMap<unknown>> {
  const map = open(mesh, i)
  await map.ready
  return map
}

async function written(mesh: Mesh, i: number, values: object): Promise<GossipMap<unknown>> {
  const map = await ready(mesh, i)
  for (const [key, value] of Object.entries(values)) map.set(key, value)
  await map.flush()
  return map
}

describe('gossip maps', () => {
  describe('ready', () => {
    it('gives the contents to nodes that open the map together', async () => {
      await using mesh = await createMesh({ nodes: 4 })
      await written(mesh, 2, { model: 'large' })
      await mesh.advance(15_000)
      const read = async (i: number): Promise<unknown> => (await ready(mesh, i)).get('model')
      assert.deepEqual(await mesh.run(Promise.all([0, 1, 3].map(read))), ['large', 'large', 'large'])
    })

    it('resolves for nodes that open a new map together, and merges their early writes', async () => {
      await using mesh = await createMesh({ nodes: 4 })
      const maps = mesh.nodes.map((_, i) => open(mesh, i))
      for (const [i, map] of maps.entries()) map.set(`node-${i}`, i)
      await mesh.run(Promise.all(maps.map((map) => map.ready)), { limit: 3_000 })
      assert.deepEqual(
        maps.map(({ size }) => size),
        [4, 4, 4, 4]
      )
    })

    it('rejects while the only holder is reconnecting, and resolves later', async () => {
      await using mesh = await createMesh({ nodes: 3 })
      await written(mesh, 2, { model: 'large' })
      await mesh.advance(1_000)
      mesh.partition([0, 1], [2])
      await mesh.advance(15_000)
      const map = open(mesh, 1)
      await assert.rejects(map.ready, { code: 'ERR_TIMEOUT' })
      mesh.heal()
      await map.ready
      assert.equal(map.get('model'), 'large')
    })

    it('rejects on a node that has not joined, whose early writes take effect when it does', async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const holder = await written(mesh, 0, { old: 1, kept: 1 })
      await mesh.nodes[1]!.stop()
      mesh.partition([0], [1])
      await mesh.restart(1)
      const map = open(mesh, 1)
      for (const key of ['old', 'newer']) map.delete(key)
      map.set('early', 2)
      await assert.rejects(map.ready, { code: 'ERR_NOT_JOINED' })
      await assert.rejects(map.flush(), { code: 'ERR_NOT_JOINED' })
      holder.set('newer', 3)
      mesh.heal()
      await mesh.advance(30_000)
      await map.flush()
      assert.deepEqual(contentsOf(holder), { kept: 1, early: 2, newer: 3 })
    })

    it('fetches a stored map that its node has not opened yet', async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      await written(mesh, 0, { model: 'large' })
      await mesh.restart(0)
      await mesh.advance(10_000)
      const map = mesh.nodes[1]!.gossip.map('flags', { durable: false })
      await map.ready
      assert.equal(map.get('model'), 'large')
      map.set('model', 'small')
      await mesh.nodes[1]!.stop()
      await mesh.advance(15_000)
      assert.equal((await ready(mesh, 0)).get('model'), 'small')
    })

    it('waits for as long as a slow transfer advances', async () => {
      await using mesh = await slowMesh({}, { bandwidth: 8_000, roundTrip: 600 })
      await written(mesh, 0, Object.fromEntries([0, 1, 2, 3, 4].map((i) => [i, payload(60_000)])))
      await mesh.advance(15_000)
      const map = await mesh.run(ready(mesh, 1), { limit: 120_000 })
      for (let i = 5; i < 10; i++) map.set(`${i}`, payload(60_000))
      assert.equal(map.size, 10)
      await mesh.run(map.flush(), { limit: 180_000 })
      assert.equal(open(mesh, 0).size, 10)
    })
  })

  describe('flush, close and stop', () => {
    it('confirms writes at a replica, and rejects while none can be reached', async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const other = await ready(mesh, 2)
      const map = await written(mesh, 1, { a: 1 })
      assert.equal(other.get('a'), 1)
      mesh.partition([0, 1], [2])
      map.set('b', 2)
      await assert.rejects(map.flush(), { code: 'ERR_TIMEOUT' })
      mesh.heal()
      await map.flush()
      assert.equal(other.get('b'), 2)
    })

    it('flushes to the disk during a partition', async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const [other, map] = [await ready(mesh, 0), await ready(mesh, 1)]
      mesh.partition([0], [1])
      map.set('a', 1)
      await map.flush()
      await mesh.nodes[1]!.stop()
      mesh.heal()
      await mesh.restart(1)
      await ready(mesh, 1)
      await mesh.advance(2_000)
      assert.equal(other.get('a'), 1)
    })

    it('delivers the writes of a closed map after a partition, and refuses further ones', async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const [other, map] = [await ready(mesh, 0), await ready(mesh, 1)]
      mesh.partition([0], [1])
      map.set('a', 1)
      map.close()
      await mesh.advance(25_000)
      mesh.heal()
      await mesh.advance(25_000)
      assert.equal(other.get('a'), 1)
      open(mesh, 1)
      assert.throws(() => map.set('b', 2), { code: 'ERR_STOPPED' })
    })

    for (const writer of [0, 1]) {
      it(`counts the writes that a stop cannot deliver (node ${writer})`, async () => {
        await using mesh = await createMesh({ nodes: 2 })
        await ready(mesh, 1 - writer)
        const map = await written(mesh, writer, { confirmed: 1 })
        mesh.partition([0], [1])
        for (const key of 'abc') map.set(key, 1)
        await assert.rejects(mesh.nodes[writer]!.stop(), (error: { code: string; details: { mapWrites: number } }) => {
          assert.deepEqual([error.code, error.details.mapWrites], ['ERR_ABANDONED', 3])
          return true
        })
      })
    }

    it('hands the map to a replica that has only just opened it', async () => {
      await using mesh = await createMesh({ nodes: 3, latency: [40, 45] })
      await written(mesh, 1, Object.fromEntries(Array.from({ length: 60 }, (_, i) => [i, payload(60_000)])))
      await mesh.advance(15_000)
      const map = open(mesh, 2)
      await mesh.advance(100)
      await mesh.nodes[1]!.stop()
      await map.ready
      assert.equal(map.size, 60)
    })

    it('stops all replicas at once without an error', async () => {
      await using mesh = await createMesh({ nodes: 3 })
      for (const i of [0, 1, 2]) await ready(mesh, i)
      for (const i of [0, 1, 2]) open(mesh, i).set(`${i}`, i)
      await mesh.run(Promise.all(mesh.nodes.map((node) => node.stop())), { limit: 3_000 })
    })

    it('keeps a map through a cold start if the nodes have disks', async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      await ready(mesh, 0)
      await written(mesh, 1, { model: 'large' })
      for (const i of [0, 1]) mesh.crash(i)
      await mesh.restart(0)
      await mesh.advance(10_000)
      assert.equal((await ready(mesh, 0)).get('model'), 'large')
    })
  })

  it('keeps a key deleted when an old stored copy returns, and takes its unsent writes', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const [office, laptop] = [await written(mesh, 0, { guest: 1, staff: 1 }), await ready(mesh, 2)]
    mesh.partition([0, 1], [2])
    laptop.set('note', 1)
    await mesh.nodes[2]!.stop()
    office.delete('guest')
    await mesh.advance(90_000)
    const cloud = await ready(mesh, 1)
    office.close()
    for (const i of [0, 1, 2]) mesh.shiftClock(i, 400 * DAY)
    mesh.heal()
    await mesh.restart(2)
    await mesh.advance(30_000)
    const returned = await ready(mesh, 2)
    await mesh.advance(3_000)
    for (const map of [cloud, returned]) assert.deepEqual(contentsOf(map), { staff: 1, note: 1 })
  })
})
