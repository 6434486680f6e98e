import assert from 'node:assert/strict'
import type { GossipMap, MapOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const DAY = 86_400_000
const IN_MEMORY = { durable: false }
const AWAY = { code: 'ERR_TIMEOUT', message: /map "flags"\. Node "node-1" .* gone for good/ }

const abandoned = (mapWrites: number): object => ({ code: 'ERR_ABANDONED', details: { mapWrites } })

async function ready(mesh: Mesh, i: number, options: Pick<MapOptions, 'durable'> = {}): Promise<GossipMap<unknown>> {
  const map = mesh.nodes[i]!.gossip.map<unknown>('flags', options)
  await map.ready
  return map
}

/** Node 1 alone stores the map. */
async function storingMesh(nodes = 3): Promise<Mesh> {
  const mesh = await createMesh({ nodes, disks: true })
  const map = await ready(mesh, 1)
  map.set('model', 'large')
  await map.flush()
  await mesh.advance(15_000)
  return mesh
}

describe('a stored map whose only holder is away', () => {
  for (const how of ['stopped', 'crashed', 'asleep']) {
    it(`is not ready elsewhere while the holder is ${how}`, async () => {
      await using mesh = await storingMesh()
      if (how === 'stopped') await mesh.nodes[1]!.stop()
      else if (how === 'crashed') mesh.crash(1)
      else mesh.pause(1)
      if (how !== 'stopped') await mesh.advance(90_000)
      await assert.rejects(ready(mesh, 2), AWAY)
      if (how === 'asleep') mesh.resume(1)
      else await mesh.restart(1)
      assert.equal((await ready(mesh, 2)).get('model'), 'large')
    })
  }

  it('is remembered through restarts of all other nodes in turn, for 7 days', async () => {
    await using mesh = await storingMesh()
    await mesh.nodes[1]!.stop()
    for (const i of [0, 2]) mesh.shiftClock(i, 6 * DAY)
    for (const i of [2, 0, 2]) {
      await mesh.nodes[i]!.stop()
      await mesh.restart(i)
      await mesh.advance(10_000)
    }
    await assert.rejects(ready(mesh, 2), AWAY)
    for (const i of [0, 2]) mesh.shiftClock(i, 7 * DAY)
    assert.equal((await ready(mesh, 2)).size, 0)
  })

  it('is remembered by a seed that restarts with bootstrap peers', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    await mesh.nodes[2]!.stop()
    ;(await ready(mesh, 1)).set('model', 'large')
    for (const i of [1, 0]) await mesh.nodes[i]!.stop()
    for (const i of [0, 2]) await mesh.restart(i)
    await assert.rejects(ready(mesh, 0), AWAY)
  })

  it('is served by a replica in memory, and awaited once that has ended', async () => {
    await using mesh = await storingMesh()
    const first = await ready(mesh, 0, IN_MEMORY)
    await mesh.nodes[1]!.stop()
    const second = await ready(mesh, 2, IN_MEMORY)
    assert.equal(second.get('model'), 'large')
    for (const map of [first, second]) map.close()
    await mesh.advance(20_000)
    await assert.rejects(ready(mesh, 2), AWAY)
  })

  it('does not hold up a node that restarts with its own copy', async () => {
    await using mesh = await storingMesh()
    await ready(mesh, 2)
    for (const i of [2, 1]) await mesh.nodes[i]!.stop()
    await mesh.restart(2)
    assert.equal((await mesh.run(ready(mesh, 2), { limit: 3_000 })).get('model'), 'large')
  })

  for (const how of ['stopped', 'crashed', 'asleep']) {
    for (const change of ['write', 'deletion', 'nothing']) {
      const outcome =
        change === 'nothing' ? 'is ready from an equal copy' : `is not ready from a copy without a ${change}`
      it(`${outcome} while the last holder is ${how}`, async () => {
        await using mesh = await storingMesh()
        const newer = await ready(mesh, 1)
        newer.set('region', 'eu')
        await mesh.advance(2_000)
        await ready(mesh, 2)
        await mesh.nodes[2]!.stop()
        await mesh.advance(2_000)
        if (change === 'write') newer.set('model', 'small')
        if (change === 'deletion') newer.delete('model')
        const expected = newer.get('model')
        await mesh.advance(2_000)
        if (how === 'stopped') await mesh.nodes[1]!.stop()
        else if (how === 'crashed') mesh.crash(1)
        else mesh.pause(1)
        await mesh.advance(90_000)
        await mesh.restart(2)
        if (change !== 'nothing') {
          // Writes before `ready` must not pass for the changes that the copy lacks.
          for (const key of 'abc') mesh.nodes[2]!.gossip.map('flags').set(key, 1)
          await assert.rejects(ready(mesh, 2), AWAY)
          if (how === 'asleep') mesh.resume(1)
          else await mesh.restart(1)
        }
        assert.equal((await ready(mesh, 2)).get('model'), expected)
      })
    }
  }

  it('is not ready from the older copy of a running node', async () => {
    await using mesh = await storingMesh()
    const [newer] = [await ready(mesh, 1), await ready(mesh, 2)]
    await mesh.nodes[2]!.stop()
    newer.delete('model')
    await mesh.nodes[1]!.stop()
    // The rumour of the deletion expires.
    await mesh.advance(15_000)
    await mesh.restart(2)
    await assert.rejects(ready(mesh, 0, IN_MEMORY), AWAY)
    await mesh.restart(1)
    assert.equal((await ready(mesh, 0, IN_MEMORY)).has('model'), false)
  })

  for (const order of ['holder first', 'seed first', 'power cut']) {
    it(`is remembered by a seed that restarts alone: ${order}`, async () => {
      await using mesh = await storingMesh(2)
      const restartAlone = async (): Promise<void> => {
        if (order !== 'power cut')
          for (const i of order === 'holder first' ? [1, 0] : [0, 1]) await mesh.nodes[i]!.stop()
        for (const i of [0, 1]) mesh.crash(i)
        await mesh.restart(0)
      }
      await restartAlone()
      await assert.rejects(ready(mesh, 0), AWAY)
      await mesh.restart(1)
      assert.equal((await ready(mesh, 0)).get('model'), 'large')
      await mesh.advance(10_000)
      await restartAlone()
      assert.equal((await ready(mesh, 0)).get('model'), 'large')
    })
  }

  it('fails the flush and the stop of writes that the holder would never get', async () => {
    await using mesh = await storingMesh(2)
    const map = await ready(mesh, 0, IN_MEMORY)
    map.set('early', 1)
    await mesh.nodes[1]!.stop()
    await map.flush()
    map.delete('model')
    map.set('late', 1)
    await assert.rejects(map.flush(), AWAY)
    await assert.rejects(mesh.nodes[0]!.stop(), abandoned(2))
  })

  for (const change of ['write', 'deletion', 'nothing']) {
    it(`${change === 'nothing' ? 'lets the last replica stop' : `fails the stop of the last replica with a ${change}`} from another node`, async () => {
      await using mesh = await storingMesh(4)
      const [first] = [await ready(mesh, 2, IN_MEMORY), await ready(mesh, 3, IN_MEMORY)]
      first.set('early', 1)
      await first.flush()
      await mesh.nodes[1]!.stop()
      await mesh.advance(1_000)
      if (change === 'write') first.set('model', 'small')
      if (change === 'deletion') first.delete('model')
      await mesh.nodes[2]!.stop()
      await mesh.advance(15_000)
      await ready(mesh, 0, IN_MEMORY)
      await mesh.nodes[3]!.stop()
      const stop = mesh.nodes[0]!.stop()
      await (change === 'nothing' ? stop : assert.rejects(stop, abandoned(1)))
    })
  }
})

describe('an older copy of a map', () => {
  const NEWER_AWAY = { code: 'ERR_TIMEOUT', message: /map "flags"\. Node "node-[13]" .* gone for good/ }

  /** Node 0 never opens the map. Node 2 misses a write that nodes 1 and 3 store. */
  async function outdatedMesh(leave: (mesh: Mesh) => unknown = (mesh) => mesh.nodes[2]!.stop()): Promise<Mesh> {
    const mesh = await storingMesh(4)
    const [newer] = [await ready(mesh, 1), await ready(mesh, 2), await ready(mesh, 3)]
    await mesh.advance(2_000)
    await leave(mesh)
    await mesh.advance(15_000)
    newer.set('model', 'small')
    await mesh.advance(2_500)
    return mesh
  }

  async function stopHolders(mesh: Mesh): Promise<void> {
    for (const i of [3, 1]) await mesh.nodes[i]!.stop()
    // The rumour of the write expires.
    await mesh.advance(15_000)
  }

  async function waitsForHolder(mesh: Mesh, i = 2): Promise<void> {
    await assert.rejects(ready(mesh, i), NEWER_AWAY)
    await mesh.restart(1)
    assert.equal((await ready(mesh, i)).get('model'), 'small')
  }

  function sleep(mesh: Mesh): void {
    mesh.pause(2)
    mesh.partition([0, 1, 3], [2])
  }

  function wake(mesh: Mesh): GossipMap<unknown> {
    mesh.heal()
    mesh.resume(2)
    return mesh.nodes[2]!.gossip.map('flags')
  }

  it('is not ready after the holders of the newer one have crashed together', async () => {
    await using mesh = await outdatedMesh()
    for (const i of [1, 3]) mesh.crash(i)
    await mesh.advance(90_000)
    await mesh.restart(2)
    await waitsForHolder(mesh)
  })

  it('is not ready after the newest holder has restarted and left without opening the map', async () => {
    await using mesh = await outdatedMesh()
    await stopHolders(mesh)
    await mesh.restart(1)
    await mesh.advance(2_000)
    await mesh.nodes[1]!.stop()
    await mesh.restart(2)
    await waitsForHolder(mesh)
  })

  it('is not ready after a sleep, whatever it has written since', async () => {
    await using mesh = await outdatedMesh(sleep)
    await stopHolders(mesh)
    const map = wake(mesh)
    for (const key of 'abcde') map.set(key, 1)
    await waitsForHolder(mesh)
  })

  it('is not ready again once it learns of a newer one from the other side of a partition', async () => {
    await using mesh = await storingMesh(4)
    const [newer] = [await ready(mesh, 1), await ready(mesh, 2)]
    mesh.partition([0, 1], [2, 3])
    await mesh.advance(15_000)
    newer.set('model', 'small')
    await mesh.nodes[1]!.stop()
    await mesh.advance(15_000)
    mesh.heal()
    await mesh.advance(60_000)
    await waitsForHolder(mesh)
  })

  it('makes no other replica ready after a sleep', async () => {
    await using mesh = await outdatedMesh(sleep)
    await stopHolders(mesh)
    const map = wake(mesh)
    for (const key of 'abcde') map.set(key, 1)
    await mesh.advance(10_000)
    await waitsForHolder(mesh, 0)
  })

  it('does not become the newest one by writes of its own and a restart', async () => {
    await using mesh = await outdatedMesh()
    await stopHolders(mesh)
    await mesh.restart(2)
    for (const key of 'abcde') mesh.nodes[2]!.gossip.map('flags').set(key, 1)
    await mesh.advance(5_000)
    await mesh.nodes[2]!.stop()
    await mesh.restart(2)
    await waitsForHolder(mesh)
  })

  for (const [first, second] of [
    [1, 2],
    [2, 1]
  ] as const)
    for (const change of ['write', 'deletion'])
      it(`of node ${first} waits for a diverged one, if the smaller has a ${change} that the larger lacks`, async () => {
        await using mesh = await storingMesh(4)
        const [smaller, larger] = [await ready(mesh, 1), await ready(mesh, 2)]
        mesh.partition([0, 1], [2, 3])
        await mesh.advance(15_000)
        if (change === 'write') smaller.set('model', 'small')
        else smaller.delete('model')
        for (const key of 'abcde') larger.set(key, 1)
        for (const i of [1, 2]) await mesh.nodes[i]!.stop()
        await mesh.advance(15_000)
        mesh.heal()
        await mesh.advance(60_000)
        for (const i of [3, 0]) await mesh.nodes[i]!.stop()
        for (const i of mesh.nodes.keys()) mesh.crash(i)
        for (const i of [0, first]) await mesh.restart(i)
        await assert.rejects(ready(mesh, first), { code: 'ERR_TIMEOUT', message: new RegExp(`"node-${second}"`) })
        await mesh.restart(second)
        const map = await ready(mesh, first)
        assert.deepEqual([map.get('model'), map.get('e')], [change === 'write' ? 'small' : undefined, 1])
      })

  it('holds up no newer copy, however many writers there have been since', async () => {
    await using mesh = await outdatedMesh()
    await mesh.nodes[3]!.stop()
    for (let i = 0; i < 12; i++) {
      await mesh.nodes[1]!.stop()
      await mesh.restart(1)
      ;(await ready(mesh, 1)).set('model', i)
    }
    assert.equal((await ready(mesh, 0)).get('model'), 11)
  })

  it('is ready once the last holder has handed the map to its disk', async () => {
    await using mesh = await outdatedMesh()
    await mesh.restart(2)
    await mesh.advance(2_000)
    await stopHolders(mesh)
    assert.equal((await ready(mesh, 2)).get('model'), 'small')
  })

  for (const delay of [0, 2_000]) {
    it(`holds up no node once its program opens the map in memory, ${delay} ms after a restart`, async () => {
      await using mesh = await storingMesh()
      await mesh.nodes[1]!.stop()
      await mesh.restart(1)
      await mesh.advance(delay)
      await ready(mesh, 1, IN_MEMORY)
      await ready(mesh, 0, IN_MEMORY)
      await mesh.nodes[1]!.stop()
      await ready(mesh, 2, IN_MEMORY)
    })
  }
})

describe('a map in memory that no other node holds', () => {
  for (const isClosed of [false, true]) {
    it(`is abandoned by a stop${isClosed ? ' after close()' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const map = await ready(mesh, 1)
      for (const key of 'abc') map.set(key, 1)
      await map.flush()
      if (isClosed) map.close()
      await mesh.advance(2_000)
      await assert.rejects(mesh.nodes[1]!.stop(), abandoned(3))
    })
  }

  it('may end with durable: false, or with the whole mesh', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    for (const i of [1, 0]) {
      const map = await ready(mesh, i, i === 1 ? IN_MEMORY : {})
      map.set('a', 1)
      await mesh.nodes[i]!.stop()
    }
  })

  for (const [first, last] of [
    [1, 2],
    [2, 1]
  ] as const) {
    it(`is abandoned by its last replica after the ${first === 1 ? 'writer' : 'reader'} has stopped`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const map = await ready(mesh, 1)
      map.set('a', 1)
      await ready(mesh, 2)
      await mesh.nodes[first]!.stop()
      await assert.rejects(mesh.nodes[last]!.stop(), abandoned(1))
    })
  }

  for (const change of ['write', 'deletion', 'nothing']) {
    const outcome = change === 'nothing' ? 'may be left to' : `is abandoned with a ${change} that is missing on`
    it(`${outcome} a sleeping replica`, async () => {
      await using mesh = await createMesh({ nodes: 4 })
      const [writer] = [await ready(mesh, 1), await ready(mesh, 2), await ready(mesh, 3)]
      writer.set('a', 1)
      await mesh.advance(10_000)
      mesh.pause(3)
      await mesh.advance(10_000)
      if (change === 'write') writer.set('b', 1)
      if (change === 'deletion') writer.delete('a')
      await mesh.nodes[1]!.stop()
      const stop = mesh.nodes[2]!.stop()
      await (change === 'nothing' ? stop : assert.rejects(stop, abandoned(1)))
    })
  }

  it('may end if its replicas are closed, or all nodes stop together', async () => {
    for (const isClosed of [true, false]) {
      await using mesh = await createMesh({ nodes: 3 })
      const maps = [await ready(mesh, 0), await ready(mesh, 1), await ready(mesh, 2)]
      maps[1]!.set('a', 1)
      await maps[1]!.flush()
      await mesh.advance(2_000)
      if (!isClosed) await mesh.run(Promise.all(mesh.nodes.map((node) => node.stop())))
      else {
        for (const map of maps) {
          map.close()
          await mesh.advance(2_000)
        }
        for (const i of [2, 1, 0]) await mesh.nodes[i]!.stop()
      }
      assert.ok(mesh.nodes.every(({ state }) => state === 'stopped'))
    }
  })
})

describe('a map that was ready before its node was away', () => {
  for (const how of ['asleep', 'cut off']) {
    it(`is ready again only with the changes that it missed while ${how}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const [cloud, laptop] = [await ready(mesh, 0), await ready(mesh, 1)]
      cloud.set('obsolete', 1)
      await cloud.flush()
      if (how === 'asleep') mesh.pause(1)
      mesh.partition([0], [1])
      await mesh.advance(15_000)
      cloud.set('model', 'large')
      cloud.delete('obsolete')
      await mesh.advance(15_000)
      if (how === 'asleep') mesh.resume(1)
      else await assert.rejects(mesh.run(laptop.ready), { code: 'ERR_NOT_JOINED' })
      const contents = laptop.ready.then(() => [...laptop.entries()])
      mesh.heal()
      assert.deepEqual(await mesh.run(contents), [['model', 'large']])
      assert.equal(laptop.ready, laptop.ready)
    })
  }
})

describe('a map whose node sleeps while it fetches its sources', () => {
  for (const silent of [0, 1]) {
    it(`is ready only with the changes that were made meanwhile, if source ${silent} has not answered`, async () => {
      // No round repairs the replica in time.
      await using mesh = await createMesh({ nodes: new Array(3).fill({ gossip: { interval: 60_000 } }) })
      const sources = [await ready(mesh, 0), await ready(mesh, 1)]
      await mesh.advance(2_000)
      mesh.pause(silent)
      const map = mesh.nodes[2]!.gossip.map('flags')
      await mesh.advance(1_000)
      mesh.pause(2)
      mesh.partition([0, 1], [2])
      mesh.resume(silent)
      await mesh.advance(15_000)
      sources[1 - silent]!.set('model', 'small')
      await mesh.advance(15_000)
      mesh.heal()
      mesh.resume(2)
      assert.equal(await mesh.run(map.ready.then(() => map.get('model'))), 'small')
    })
  }
})
