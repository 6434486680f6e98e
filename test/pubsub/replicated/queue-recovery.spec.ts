import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { gaps, REPLICATED, range, read, SHARED, topicsMesh } from './kit.ts'

/** Longer than a queue group is kept without members. */
const BEYOND_RETENTION_MS = 620_000

describe('the recovery of queue groups on replicated publications [slow]', () => {
  it('remembers what a member finished for an earlier leader, although it then left', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const gate = Promise.withResolvers<void>()
    const first = await kit.subscribe(4, SHARED, () => gate.promise)
    await kit.mesh.advance(500)
    await kit.publish([0])
    await kit.until(() => first.got.length === 1)
    const former = await kit.leader()
    kit.mesh.crash(former)
    gate.resolve()
    // It closes before the election, so the new leader gets only its last report.
    await kit.mesh.advance(1)
    await first.subscription.close()
    await kit.mesh.restart(former)
    await kit.mesh.advance(1_000)
    kit.mesh.crash(await kit.leader())
    const second = await kit.subscribe(5, SHARED)
    await kit.publish([1])
    await kit.until(() => second.got.includes(1))
    assert.deepEqual(second.got, [1])
  })

  for (const leaderFails of [false, true]) {
    it(`passes on a gap that a member never read${leaderFails ? ', also to a new leader' : ''}`, async () => {
      await using kit = await topicsMesh({ others: 2, limits: { topicRetention: 30_000 } })
      await (await kit.subscribe(4, SHARED)).subscription.close()
      await kit.publish(range(0, 7))
      await kit.mesh.advance(32_000)
      await kit.publish(range(7, 10))
      const unread = (await kit.mesh.nodes[4]!.agent('idle')).subscribe('orders.>', SHARED)
      await unread.ready
      await kit.mesh.advance(1_000)
      await unread.close()
      if (leaderFails) kit.mesh.crash(await kit.leader())
      const member = await kit.subscribe(5, SHARED)
      await kit.until(() => member.got.includes(9))
      await kit.mesh.advance(500)
      await member.subscription.close()
      const later = await kit.subscribe(5, SHARED)
      await kit.mesh.advance(500)
      assert.deepEqual([gaps(member.errors), later.errors], [[['ERR_GAP', 'evicted', 7]], []])
    })
  }

  it('reports a gap if the voters are restored from older copies', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const copies = [0, 1, 2].map((i) => mesh.snapshot(i))
    const member = await kit.subscribe(4, SHARED)
    await kit.publish([0, 1])
    await mesh.advance(4_000)
    for (const i of [0, 1, 2]) mesh.restore(i, copies[i]!)
    mesh.pause(4)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    mesh.resume(4)
    await kit.until(() => member.errors.length > 0)
    await kit.publish([2])
    await kit.until(() => member.got.length === 3)
    assert.deepEqual([member.got, gaps(member.errors)], [[0, 1, 2], [['ERR_GAP', 'replaced', 2]]])
  })

  describe('with one voter', () => {
    async function start() {
      const mesh = await createMesh({ nodes: 2, disks: true, controlPlane: { voters: [0] } })
      const [shop, reader] = [await mesh.nodes[0]!.agent('shop'), await mesh.nodes[1]!.agent('reader')]
      const publish = (n: number) => shop.publish('orders', n, REPLICATED)
      await shop.publish('first', 0, REPLICATED)
      return { mesh, reader, publish, [Symbol.asyncDispose]: () => mesh.stop() }
    }

    it('keeps its backlog while the voter is suspended', async () => {
      await using kit = await start()
      const { mesh, reader } = kit
      const unread = reader.subscribe('orders', SHARED)
      await unread.ready
      for (const n of range(0, 3)) await kit.publish(n)
      await unread.close()
      for (const i of [0, 1]) mesh.pause(i)
      await mesh.advance(BEYOND_RETENTION_MS)
      for (const i of [0, 1]) mesh.resume(i)
      await mesh.advance(5_000)
      const member = read(reader.subscribe('orders', SHARED))
      await mesh.advance(5_000)
      assert.deepEqual(member.got, range(0, 3))
    })

    it('resumes a group that expired while its member was suspended', async () => {
      await using kit = await start()
      const { mesh, reader } = kit
      const member = read(reader.subscribe('orders', { queue: 'plain', delivery: 'at-least-once' }))
      await member.subscription.ready
      await kit.publish(0)
      await mesh.advance(4_000)
      mesh.pause(1)
      await mesh.advance(15_000)
      await kit.publish(1)
      await mesh.advance(BEYOND_RETENTION_MS)
      mesh.resume(1)
      await mesh.advance(30_000)
      assert.deepEqual([member.got, member.errors], [[0, 1], []])
    })
  })
})
