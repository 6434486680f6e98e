import assert from 'node:assert/strict'
import type { RateLimitOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { record } from '../kit/record.ts'

const ID = 'api'
/** Covers the detection of a silent crash. */
const RECOVERY_MS = 30_000
const FORGET_MS = 600_000

function join(mesh: Mesh, nodes: readonly number[], options: RateLimitOptions): Promise<unknown> {
  const create = (i: number) => mesh.nodes[i]!.rateLimits.create(ID, { ...options, distributed: true }).ready
  return mesh.run(Promise.all(nodes.map(create)))
}

/** Saturates the limit from `nodes` and checks their combined tokens per second, after the stored tokens are spent. */
async function assertRate(mesh: Mesh, nodes: readonly number[], expected: number): Promise<void> {
  const controller = new AbortController()
  let granted = 0
  const consume = async (i: number): Promise<void> => {
    for (; ; granted++) await mesh.nodes[i]!.rateLimits.acquire(ID, 1, { wait: true, signal: controller.signal })
  }
  const ended = Promise.allSettled(nodes.map(consume))
  await mesh.advance(5_000)
  granted = 0
  await mesh.advance(20_000)
  controller.abort()
  await ended
  assert.ok(Math.abs(granted - 20 * expected) <= 1 + expected, `${granted / 20} tokens per second, not ${expected}`)
}

describe('a shared rate limit', () => {
  const tiny = { capacity: 1, refillRate: 4 }

  // The owner depends on the identities, so each test takes both nodes in turn. A spare node keeps a survivor in the mesh.
  for (const [first, second] of [
    [0, 1],
    [1, 0]
  ] as const) {
    it(`leaves an idle survivor its half of capacity 1 when node ${first} crashes${first === 1 ? ' [slow]' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      await join(mesh, [0, 1], tiny)
      mesh.crash(first, { silent: true })
      await mesh.advance(RECOVERY_MS)
      assert.equal((await mesh.nodes[second]!.rateLimits.acquire(ID)).granted, true)
      await assertRate(mesh, [second], 2)
      await mesh.advance(FORGET_MS)
      await assertRate(mesh, [second], 4)
    })

    it(`serves small requests past a large one on node ${first}, and the large one after the partition`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      await join(mesh, [0, 1, 2], { capacity: 9, refillRate: 9 })
      const { rateLimits } = mesh.nodes[first]!
      const events = record(mesh.nodes[first]!.events())
      mesh.partition([0, 1], [2])
      await mesh.advance(RECOVERY_MS)
      let served = false
      const large = rateLimits.acquire(ID, 7, { wait: true }).then(({ granted }) => (served = granted))
      const answers = await Promise.all([1, 8, 1].map((tokens) => rateLimits.acquire(ID, tokens)))
      assert.deepEqual(
        answers.map(({ granted }) => granted),
        [true, false, true]
      )
      await assertRate(mesh, [first], 6)
      await assertRate(mesh, [second], 6)
      assert.equal((await rateLimits.acquire(ID, 6, { wait: true, timeout: 2_000 })).granted, true)
      const stalled = events.all.flatMap((it) => (it.kind === 'rate-limit-stalled' ? [[it.id, it.count, it.most]] : []))
      assert.deepEqual(stalled, [[ID, 1, 6]])
      assert.equal(served, false)
      mesh.heal()
      assert.equal(await mesh.run(large), true)
    })

    it(`applies the lower quota of node ${first} until it stops`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      await join(mesh, [second], { capacity: 10, refillRate: 10 })
      await join(mesh, [first], { capacity: 2, refillRate: 2 })
      await assertRate(mesh, [0, 1], 2)
      mesh.partition([0], [1, 2])
      await mesh.advance(RECOVERY_MS)
      await assertRate(mesh, [0, 1], 2)
      mesh.heal()
      await mesh.advance(RECOVERY_MS)
      const large = mesh.nodes[second]!.rateLimits.acquire(ID, 10, { wait: true })
      await assertRate(mesh, [second], 2)
      await mesh.nodes[first]!.stop()
      assert.equal((await mesh.run(large, { limit: 10_000 })).granted, true)
      await assertRate(mesh, [second], 10)
    })
  }

  it('gives each node its part when a partition isolates more nodes than there are tokens', async () => {
    await using mesh = await createMesh({ nodes: 7 })
    await join(mesh, [0, 1, 2, 3], { capacity: 2, refillRate: 4 })
    mesh.partition([0], [1, 4], [2, 5], [3, 6])
    await mesh.advance(RECOVERY_MS)
    for (const i of [0, 1, 2, 3]) await assertRate(mesh, [i], 1)
  })

  it("keeps a survivor's rate while its peer crashes and is replaced again and again [slow]", async () => {
    await using mesh = await createMesh({ nodes: 7 })
    await join(mesh, [0, 1], tiny)
    for (let i = 1; i < 6; i++) {
      mesh.crash(i)
      await mesh.advance(RECOVERY_MS)
      await assertRate(mesh, [0], 2)
      await join(mesh, [i + 1], tiny)
    }
    await assertRate(mesh, [0, 6], 2)
  })

  it('keeps half of the rate when every node is killed and replaced, and all of it when they stop [slow]', async () => {
    for (const [how, rate] of [
      ['crash', 2],
      ['stop', 4]
    ] as const) {
      await using mesh = await createMesh({ nodes: 8 })
      await join(mesh, [0, 1, 2, 3], tiny)
      for (const i of [0, 1, 2, 3]) {
        if (how === 'crash') mesh.crash(i)
        else await mesh.nodes[i]!.stop()
        await mesh.advance(RECOVERY_MS)
        await join(mesh, [i + 4], tiny)
      }
      await assertRate(mesh, [4, 5, 6, 7], rate)
    }
  })

  it('keeps its bound when a node that is only cut off is replaced [slow]', async () => {
    for (const seed of [1, 2, 3, 4]) {
      await using mesh = await createMesh({ nodes: 4, seed })
      await join(mesh, [0, 1], { capacity: 10, refillRate: 10 })
      mesh.partition([0, 2], [1, 3])
      await mesh.advance(RECOVERY_MS)
      await join(mesh, [2], { capacity: 10, refillRate: 10 })
      await assertRate(mesh, [0, 1, 2], 10)
    }
  })

  it('grants a large request once a dead node is forgotten [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await join(mesh, [0, 1], { capacity: 10, refillRate: 10 })
    mesh.crash(1, { silent: true })
    await mesh.advance(3_000)
    const large = mesh.nodes[0]!.rateLimits.acquire(ID, 10, { wait: true })
    assert.equal((await mesh.run(large, { limit: FORGET_MS + RECOVERY_MS })).granted, true)
  })

  it('rejects a request that a lower quota never covers [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await join(mesh, [0], { capacity: 10, refillRate: 10 })
    await join(mesh, [1], { capacity: 4, refillRate: 10 })
    const large = mesh.nodes[0]!.rateLimits.acquire(ID, 5, { wait: true })
    const error = { code: 'ERR_LIMIT', details: { id: ID, most: 4 } }
    await assert.rejects(mesh.run(large, { limit: FORGET_MS + 70_000 }), error)
  })
})
