import assert from 'node:assert/strict'
import type { Node, RateLimitOptions } from '../../src/index.ts'
import { BucketTable } from '../../src/rate-limits/core/bucket-table.ts'
import { StoredBuckets } from '../../src/rate-limits/stored-buckets.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const ID = 'daily'
const DAILY = { capacity: 30, refillRate: 30 / 86_400, distributed: true }
const AWAY = { code: 'ERR_TIMEOUT', message: /rate limit "daily"\. Node "node-1" .* gone for good/ }

function join(node: Node, options: RateLimitOptions = DAILY): Promise<void> {
  return node.rateLimits.create(ID, options).ready
}

async function take(node: Node, most = 200): Promise<number> {
  let count = 0
  while (count < most && (await node.rateLimits.acquire(ID)).granted) count++
  return count
}

/** Node 1 alone has the limit, and has granted 12 tokens. */
async function usedMesh(options: RateLimitOptions = DAILY): Promise<Mesh> {
  const mesh = await createMesh({ nodes: 3, disks: true })
  await join(mesh.nodes[1]!, options)
  await take(mesh.nodes[1]!, 12)
  return mesh
}

describe('a stored rate limit', () => {
  for (const distributed of [true, false]) {
    it(`survives a crash (distributed: ${distributed})`, async () => {
      await using mesh = await usedMesh({ ...DAILY, distributed })
      await mesh.advance(1_500)
      await take(mesh.nodes[1]!, 8)
      await mesh.advance(1_500)
      mesh.crash(1)
      await join(await mesh.restart(1), { ...DAILY, distributed })
      assert.equal(await take(mesh.nodes[1]!), 10)
    })
  }

  for (const how of ['stopped', 'crashed']) {
    it(`grants nothing elsewhere until its only holder, which has ${how}, creates it again`, async () => {
      await using mesh = await usedMesh()
      await mesh.advance(1_500)
      if (how === 'stopped') await mesh.nodes[1]!.stop()
      else mesh.crash(1)
      const others = [mesh.nodes[0]!, mesh.nodes[2]!]
      await mesh.run(Promise.all(others.map((node) => assert.rejects(join(node), AWAY))))
      await assert.rejects(others[1]!.rateLimits.acquire(ID, 1, { wait: true }), AWAY)
      await mesh.restart(1)
      await mesh.advance(5_000)
      await assert.rejects(others[1]!.rateLimits.acquire(ID, 1, { timeout: 1_000 }), AWAY)
      await join(mesh.nodes[1]!)
      assert.equal(await take(others[1]!), 18)
    })
  }

  it('grants nothing on a seed that starts before its only holder', async () => {
    await using mesh = await usedMesh()
    await mesh.advance(1_500)
    for (const i of [0, 1, 2]) {
      await mesh.nodes[i]!.stop()
      mesh.crash(i)
    }
    const seed = await mesh.restart(0)
    await assert.rejects(join(seed), AWAY)
    await join(await mesh.restart(1))
    assert.equal(await take(seed), 18)
  })

  it('grants nothing on a seed that restarts while a node that ran on is away', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    for (const node of mesh.nodes) await join(node)
    await take(mesh.nodes[0]!, 1)
    await mesh.advance(1_500)
    await mesh.nodes[0]!.stop()
    assert.equal(await take(mesh.nodes[1]!, 20), 20)
    await mesh.advance(1_500)
    for (const i of [0, 1]) mesh.crash(i)
    const seed = await mesh.restart(0)
    await assert.rejects(join(seed), AWAY)
    await join(await mesh.restart(1))
    assert.equal(await take(seed), 9)
  })

  /** Node 2 has stopped with a copy that lacks the last 10 of the 22 tokens that node 1 has granted. */
  async function outdatedMesh(how: string): Promise<Mesh> {
    const mesh = await usedMesh()
    await join(mesh.nodes[2]!)
    await mesh.nodes[2]!.stop()
    await take(mesh.nodes[1]!, 10)
    await mesh.advance(1_500)
    if (how === 'crashed') mesh.crash(1)
    else await mesh.nodes[1]!.stop()
    await mesh.advance(15_000)
    return mesh
  }

  for (const how of ['stopped', 'crashed', 'restarted']) {
    it(`grants nothing from an older copy while the node with the newest has ${how}`, async () => {
      await using mesh = await outdatedMesh(how)
      if (how === 'restarted') await mesh.restart(1)
      // A stop must not make the older copy look new.
      for (let starts = 0; starts < 2; starts++) {
        if (starts > 0) await mesh.nodes[2]!.stop()
        await assert.rejects(join(await mesh.restart(2)), AWAY)
      }
      await assert.rejects(join(mesh.nodes[0]!), AWAY)
      await join(how === 'restarted' ? mesh.nodes[1]! : await mesh.restart(1))
      assert.equal(await take(mesh.nodes[2]!), 8)
    })
  }

  for (const isRunning of [false, true]) {
    it(`does not wait for an older copy on a node that is ${isRunning ? 'running' : 'away'}`, async () => {
      await using mesh = await outdatedMesh('stopped')
      await mesh.restart(2)
      await mesh.advance(2_000)
      if (!isRunning) await mesh.nodes[2]!.stop()
      await mesh.run(join(await mesh.restart(1)), { limit: 3_000 })
      assert.equal(await take(mesh.nodes[1]!), 8)
    })
  }

  it('is awaited only until its buckets would be full', async () => {
    const options = { ...DAILY, refillRate: 2 }
    await using mesh = await usedMesh(options)
    await mesh.nodes[1]!.stop()
    await mesh.run(join(mesh.nodes[2]!, options), { limit: 7_000 })
  })

  it('is not awaited after remove(), or if it is local', async () => {
    for (const distributed of [true, false]) {
      await using mesh = await usedMesh({ ...DAILY, distributed })
      await mesh.advance(1_500)
      if (distributed) mesh.nodes[1]!.rateLimits.remove(ID)
      await mesh.nodes[1]!.stop()
      await mesh.restart(1)
      await mesh.advance(2_000)
      await mesh.run(join(mesh.nodes[2]!), { limit: 1_000 })
    }
  })

  it('writes in proportion to the changes, and keeps its records in proportion to the table', async () => {
    const store = Object.defineProperty(createMemoryStore(), 'durable', { value: true })
    const open = (): StoredBuckets => new StoredBuckets(() => store, { now: () => 0 } as never)
    const quota = { ...DAILY, burst: 0 }
    const [stored, table, restored] = [open(), new BucketTable(quota, 1_000, 0), new BucketTable(quota, 1_000, 0)]
    for (let i = 0; i < 2_000; i++) {
      const key = `user-${(i * i) % 401}`
      table.take(key, 1, 1)
      await stored.update({ id: ID, distributed: true, reserved: [] }, table, [key])
      assert.ok(store.keys('rate-limits/').length <= 2 * (table.size / 16 + 1))
    }
    for await (const { buckets, rest, age } of open().read({ id: ID, distributed: true })) {
      assert.ok(buckets.length <= 17)
      restored.restore(buckets, rest, age)
    }
    assert.deepEqual(new Map(restored.buckets()), new Map(table.buckets()))
  })
})
