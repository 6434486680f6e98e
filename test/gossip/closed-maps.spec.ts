import assert from 'node:assert/strict'
import type { GossipMap } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

async function ready(mesh: Mesh, i: number): Promise<GossipMap<unknown>> {
  const map = mesh.nodes[i]!.gossip.map<unknown>('flags')
  await map.ready
  return map
}

/** Resolves with the replicas of the given nodes, once the rumour of their one key has expired. */
async function filled(mesh: Mesh, nodes: readonly number[]): Promise<GossipMap<unknown>[]> {
  const maps = await Promise.all(nodes.map((i) => ready(mesh, i)))
  maps[0]!.set('model', 'large')
  await mesh.advance(15_000)
  return maps
}

describe('a stored map that its node has not opened', () => {
  for (const outage of [1_000, 20_000, 90_000]) {
    for (const end of ['close()', 'a restart']) {
      it(`delivers the changes from an outage of ${outage} ms and ${end} to the open replicas`, async () => {
        await using mesh = await createMesh({ nodes: 3, disks: true })
        const [office, laptop] = await filled(mesh, [0, 1])
        mesh.partition([0, 2], [1])
        laptop!.delete('model')
        laptop!.set('region', 'eu')
        await laptop!.flush()
        if (end === 'close()') laptop!.close()
        else {
          await mesh.nodes[1]!.stop()
          await mesh.restart(1)
        }
        await mesh.advance(outage)
        mesh.heal()
        await mesh.advance(60_000)
        assert.deepEqual([...office!.entries()], [['region', 'eu']])
      })
    }
  }

  it('delivers a write that was made and closed within an outage', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const [office, first] = await filled(mesh, [0, 1])
    first!.close()
    await mesh.advance(15_000)
    mesh.partition([0, 2], [1])
    await mesh.advance(15_000)
    const laptop = mesh.nodes[1]!.gossip.map('flags')
    laptop.set('region', 'eu')
    laptop.close()
    await mesh.advance(20_000)
    mesh.heal()
    await mesh.advance(60_000)
    assert.equal(office!.get('region'), 'eu')
  })

  for (const end of ['closed', 'crashed']) {
    it(`delivers a write that only a replica has confirmed which has ${end}`, async () => {
      await using mesh = await createMesh({ nodes: 4, disks: true })
      const [office, laptop, other] = await filled(mesh, [0, 1, 2])
      mesh.partition([0, 3], [1, 2])
      await mesh.advance(20_000)
      laptop!.set('region', 'eu')
      await laptop!.flush()
      laptop!.close()
      if (end === 'closed') other!.close()
      await mesh.advance(30_000)
      if (end === 'crashed') mesh.crash(2)
      await mesh.advance(30_000)
      mesh.heal()
      await mesh.advance(120_000)
      assert.equal(office!.get('region'), 'eu')
    })
  }

  it('counts towards the limit of 1,000, so that every one can be announced', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const { gossip } = mesh.nodes[0]!
    for (let i = 0; i < 1_000; i++) {
      const map = gossip.map(`map-${i}`)
      map.set('key', i)
      map.close()
    }
    await mesh.advance(15_000)
    assert.throws(() => gossip.map('extra'), { code: 'ERR_LIMIT', message: /"extra".*durable: false/ })
    await gossip.map('extra', { durable: false }).ready
    for (const node of mesh.nodes) {
      const map = node.gossip.map('map-999')
      await map.ready
      assert.equal(map.get('key'), 999)
    }
  })

  it('gives its own writes to a node that opens the map, although another replica is ready', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const [, laptop] = await filled(mesh, [0, 1])
    mesh.partition([0, 2], [1])
    await mesh.advance(20_000)
    laptop!.set('region', 'eu')
    await mesh.advance(15_000)
    await mesh.nodes[1]!.stop()
    mesh.heal()
    assert.equal((await ready(mesh, 0)).has('region'), false)
    await mesh.restart(1)
    await mesh.run(mesh.nodes[1]!.ready({ peers: 2 }))
    assert.equal((await ready(mesh, 2)).get('region'), 'eu')
  })

  for (const open of [0, 1]) {
    it(`causes no steady traffic beside ${open} open replicas`, async () => {
      await using mesh = await createMesh({ nodes: 4, disks: true })
      for (const map of (await filled(mesh, [0, 1, 2, 3])).slice(open)) {
        map.close()
        await mesh.advance(15_000)
      }
      ;(await ready(mesh, 3)).close()
      await mesh.advance(60_000)
      const { lines } = mesh.trace
      const from = lines.length
      await mesh.advance(60_000)
      assert.deepEqual(
        lines.slice(from).filter((line) => line.includes(' data /phoenix/gossip/')),
        []
      )
    })
  }
})
