import assert from 'node:assert/strict'
import type { Node, RateLimitOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const ID = 'daily'
const LOCAL = { capacity: 30, refillRate: 30 / 86_400 }
const SHARED = { ...LOCAL, distributed: true }
const NOT_JOINED = { code: 'ERR_NOT_JOINED' }

function join(node: Node, options: RateLimitOptions = SHARED): Promise<void> {
  return node.rateLimits.create(ID, options).ready
}

/** Takes up to `most` single tokens, and returns how many were granted. */
async function take(node: Node, key: string, most = 200): Promise<number> {
  let count = 0
  while (count < most && (await node.rateLimits.acquire(ID, 1, { key })).granted) count++
  return count
}

/** Uses up the quota of `spent`, and 12 tokens of `partial`. */
async function use(node: Node): Promise<void> {
  assert.deepEqual([await take(node, 'spent'), await take(node, 'partial', 12)], [30, 12])
}

/** What the keys of `use` and an unused key have left. */
async function left(node: Node): Promise<number[]> {
  return [await take(node, 'spent'), await take(node, 'partial'), await take(node, 'unused')]
}

/** The first `sharers` nodes share the limit, and node 1 owns it. */
async function sharedMesh(nodes: number, sharers = nodes): Promise<Mesh> {
  const mesh = await createMesh({ nodes })
  await join(mesh.nodes[1]!)
  await mesh.advance(10)
  for (const node of mesh.nodes.slice(0, sharers)) await join(node)
  await use(mesh.nodes[0]!)
  return mesh
}

describe('the quota of each key', () => {
  it('survives a deployment that starts each new node first', async () => {
    await using mesh = await sharedMesh(4, 2)
    for (const i of [1, 0]) {
      await join(mesh.nodes[i + 2]!)
      await mesh.nodes[i]!.stop()
    }
    assert.deepEqual(await left(mesh.nodes[2]!), [0, 18, 30])
  })

  it('is exact for a caller that goes on during a deployment that stops each node first', async () => {
    await using mesh = await sharedMesh(3)
    let granted = 0
    for (const i of [1, 0, 2]) {
      const calls = take(mesh.nodes[(i + 1) % 3]!, 'busy', 8)
      await mesh.nodes[i]!.stop()
      await join(await mesh.restart(i))
      granted += await mesh.run(calls)
    }
    assert.deepEqual([granted, await take(mesh.nodes[0]!, 'busy')], [24, 6])
    assert.deepEqual(await left(mesh.nodes[1]!), [0, 18, 30])
  })

  it('passes to a successor that has only just created the limit', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [old, next] = mesh.nodes as [Node, Node]
    await join(old)
    await use(old)
    await Promise.all([join(next), old.stop()])
    assert.deepEqual(await left(next), [0, 18, 30])
  })

  it('keeps what it has used when the quota is raised', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await join(mesh.nodes[0]!)
    await use(mesh.nodes[0]!)
    await join(mesh.nodes[1]!, { ...SHARED, capacity: 50 })
    await mesh.nodes[0]!.stop()
    assert.deepEqual(await left(mesh.nodes[1]!), [20, 38, 50])
  })

  for (const [kind, options] of Object.entries({ local: LOCAL, distributed: SHARED })) {
    it(`of a ${kind} limit is stored at a stop, refills meanwhile, and goes with remove()`, async () => {
      await using mesh = await createMesh({ nodes: 1, disks: true })
      await join(mesh.nodes[0]!, options)
      await use(mesh.nodes[0]!)
      await mesh.nodes[0]!.stop()
      await mesh.advance(86_400_000 / 10)
      let node = await mesh.restart(0)
      node.rateLimits.create(ID, options)
      assert.deepEqual(await left(node), [3, 21, 30])
      node.rateLimits.remove(ID)
      await node.stop()
      node = await mesh.restart(0)
      node.rateLimits.create(ID, options)
      assert.deepEqual(await left(node), [30, 30, 30])
    })
  }

  it("is reduced only by the owner's share when that crashes, and is whole again when it returns", async () => {
    await using mesh = await sharedMesh(3)
    mesh.crash(1, { silent: true })
    assert.deepEqual(await left(mesh.nodes[2]!), [0, 12, 20])
    await join(await mesh.restart(1))
    assert.equal(await take(mesh.nodes[2]!, 'later'), 30)
  })

  for (const [role, laptop] of Object.entries({ owner: 1, participant: 2 })) {
    it(`stays within its bound while the ${role} is offline`, async () => {
      await using mesh = await sharedMesh(3)
      const [host, away] = [mesh.nodes[0]!, mesh.nodes[laptop]!]
      mesh.partition([laptop], [0, 3 - laptop])
      const early = await take(away, 'both').catch(() => 0)
      await mesh.advance(700_000)
      await assert.rejects(away.rateLimits.acquire(ID, 1, { key: 'both' }), NOT_JOINED)
      assert.ok(early <= 10, `${early} granted offline`)
      assert.equal(await take(host, 'both'), 20)
      mesh.heal()
      await mesh.advance(60_000)
      assert.equal(await take(away, 'both'), 0)
      assert.deepEqual(await left(away), [0, 18, 30])
    })
  }

  it('is whole for an owner that calls as soon as it wakes', async () => {
    await using mesh = await sharedMesh(3)
    mesh.pause(1)
    assert.equal(await take(mesh.nodes[0]!, 'both'), 20)
    await mesh.advance(20_000)
    mesh.resume(1)
    const granted = await take(mesh.nodes[1]!, 'both')
    assert.ok(granted <= 10, `${granted} granted after waking`)
    assert.deepEqual(await left(mesh.nodes[1]!), [0, 18, 30])
  })

  it('is whole for a node that slept while all others were replaced', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    const [seed, laptop, old, next] = mesh.nodes as [Node, Node, Node, Node]
    for (const node of [laptop, old]) await join(node)
    await use(old)
    mesh.pause(1)
    await mesh.advance(30_000)
    await join(next)
    await old.stop()
    await mesh.advance(120_000)
    mesh.resume(1)
    await mesh.advance(60_000)
    await join(seed)
    assert.deepEqual(await left(laptop), [0, 18, 30])
  })

  it('is not granted by a node that has yet to join, unless the limit is local', async () => {
    await using mesh = await sharedMesh(2)
    await mesh.nodes[1]!.stop()
    mesh.partition([0], [1])
    const node = await mesh.restart(1)
    const limit = node.rateLimits.create(ID, SHARED)
    const calls = [limit.ready, ...[false, true].map((wait) => node.rateLimits.acquire(ID, 1, { wait }))]
    await Promise.all(calls.map((call) => assert.rejects(call, NOT_JOINED)))
    node.rateLimits.create('local', LOCAL)
    assert.equal((await node.rateLimits.acquire('local')).granted, true)
    mesh.heal()
    await node.ready({ peers: 1, timeout: 60_000 })
    await limit.ready
    assert.deepEqual(await left(node), [0, 18, 30])
  })

  it('is asked for with a timeout that also applies before the limit is ready', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const { rateLimits } = mesh.nodes[0]!
    mesh.pause(1)
    rateLimits.create(ID, SHARED)
    await assert.rejects(rateLimits.acquire(ID, 1, { timeout: 100 }), { code: 'ERR_TIMEOUT' })
  })

  it('is not refused behind a call that waits or that asks for too much', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await join(mesh.nodes[0]!)
    const { rateLimits } = mesh.nodes[1]!
    rateLimits.create(ID, SHARED)
    const calls = [rateLimits.acquire(ID, 1, { wait: true }), ...[1, 29, 28].map((n) => rateLimits.acquire(ID, n))]
    assert.deepEqual(
      (await Promise.all(calls)).map(({ granted }) => granted),
      [true, true, false, true]
    )
  })

  it('is still granted to a handler that finishes during a graceful stop', async () => {
    await using mesh = await sharedMesh(2)
    const [caller, host] = mesh.nodes as [Node, Node]
    const started = Promise.withResolvers<void>()
    let granted = 0
    const worker = await host.agent('worker')
    worker.receive(async () => {
      started.resolve()
      await mesh.sleep(500)
      granted = await take(host, 'partial', 3)
    })
    await worker.send('worker', 1)
    await mesh.run(started.promise)
    await host.stop()
    assert.deepEqual([granted, await take(caller, 'partial')], [3, 15])
  })

  it('is handed over on a path that is longer than the interval of probes', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [300, 300] })
    for (const node of mesh.nodes) await join(node)
    await use(mesh.nodes[1]!)
    await mesh.nodes[0]!.stop()
    assert.deepEqual(await left(mesh.nodes[1]!), [0, 18, 30])
  })

  it('is granted to a sequential caller at the refill rate on a long path', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [50, 50] })
    for (const node of mesh.nodes) await join(node, { capacity: 200, refillRate: 200, distributed: true })
    for (const { rateLimits } of mesh.nodes) {
      const start = mesh.now
      for (let i = 0; i < 3_000; i++) await rateLimits.acquire(ID, 1, { wait: true })
      assert.ok(mesh.now - start < 22_000, `3,000 tokens took ${mesh.now - start} ms`)
    }
  })

  it('is granted at their share to the nodes that a very slow participant would hold up', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    for (const node of mesh.nodes) await join(node, { capacity: 30, refillRate: 30, distributed: true })
    mesh.setLink(2, { latency: [700, 700] })
    const start = mesh.now
    const calls = Array.from({ length: 400 }, () => mesh.nodes[1]!.rateLimits.acquire(ID, 1, { wait: true }))
    await mesh.run(Promise.all(calls))
    assert.ok(mesh.now - start < 35_000, `400 tokens took ${mesh.now - start} ms`)
  })

  it('is kept for 20,000 keys that call at once, through a change of the owner', async () => {
    await using mesh = await sharedMesh(3, 2)
    const grantedOn = async ({ rateLimits }: Node): Promise<number> => {
      const calls = Array.from({ length: 20_000 }, (_, i) => rateLimits.acquire(ID, 20, { key: `user-${i}` }))
      return (await mesh.run(Promise.all(calls))).filter(({ granted }) => granted).length
    }
    assert.equal(await grantedOn(mesh.nodes[0]!), 20_000)
    await Promise.all([join(mesh.nodes[2]!), mesh.nodes[0]!.stop(), mesh.nodes[1]!.stop()])
    assert.equal(await grantedOn(mesh.nodes[2]!), 0)
  })
})
