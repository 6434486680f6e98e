import assert from 'node:assert/strict'
import type { Mesh } from '../../src/testing/index.ts'
import { settlementOf, withMesh } from '../agent/fixtures.ts'
import { numbers } from '../kit/numbers.ts'

const never = (): Promise<void> => new Promise(() => {})
const TIGHT = { limits: { mailbox: { messages: 1, highWatermark: 1, lowWatermark: 0 } } }
const FULL = 5

/** Nodes 0 to 4 each have a full worker, with one request running and one queued. The caller is on node 6. */
async function fill(mesh: Mesh): Promise<void> {
  for (const host of numbers(FULL)) {
    const handle = { work: [never, { concurrency: 1 }] } as const
    const worker = await mesh.run(mesh.nodes[host]!.agent('worker', { handle }))
    const peer = mesh.nodes[host]!.peerId
    for (const _ of numbers(2))
      settlementOf(worker.request({ name: 'worker', peer }, 0, { type: 'work', timeout: 600_000 }))
  }
  await mesh.advance(100)
}

describe('a request rejected for capacity', () => {
  it('reaches the only instance that has capacity', async () => {
    await withMesh({ nodes: numbers(7).map(() => TIGHT) }, async (mesh) => {
      await fill(mesh)
      await mesh.run(mesh.nodes[5]!.agent('worker', { handle: { work: ({ data }) => data } }))
      const agent = await mesh.run(mesh.nodes[6]!.agent('caller'))
      for (const i of numbers(20)) {
        const began = mesh.now
        assert.equal((await mesh.run(agent.request('worker', i, { type: 'work' }))).data, i)
        assert.ok(mesh.now - began <= 50, `at once, and not after ${mesh.now - began} ms`)
      }
      const parts: unknown[] = []
      const read = async (): Promise<void> => {
        for await (const { data } of agent.stream('worker', 7, { type: 'work' })) parts.push(data)
      }
      for (const _ of numbers(5)) await mesh.run(read())
      assert.deepEqual(parts, [7, 7, 7, 7, 7])
    })
  })

  it('fails after trying each instance once', async () => {
    await withMesh({ nodes: numbers(7).map(() => TIGHT) }, async (mesh) => {
      await fill(mesh)
      const agent = await mesh.run(mesh.nodes[6]!.agent('caller'))
      const refusals = () => numbers(FULL).map((host) => mesh.nodes[host]!.counters().refused)
      const before = refusals()
      await assert.rejects(mesh.run(agent.request('worker', 0, { type: 'work' })), { code: 'ERR_QUEUE_FULL' })
      assert.deepEqual(
        refusals().map((count, host) => count - before[host]!),
        numbers(FULL).map(() => 1)
      )
    })
  })
})

describe('an acknowledged message rejected for capacity', () => {
  for (const durable of [false, true]) {
    it(`goes at once to the only instance with capacity${durable ? ', also from disk' : ''}`, async () => {
      await withMesh({ nodes: 7, disks: durable }, async (mesh) => {
        const { nodes } = mesh
        const small = { overflow: 'drop-newest', maxQueue: { messages: 1 }, highWatermark: 1, lowWatermark: 0 } as const
        for (const host of numbers(FULL)) {
          const worker = await mesh.run(nodes[host]!.agent('worker', { receive: never, ...small }))
          const target = { name: 'worker', peer: nodes[host]!.peerId }
          for (const _ of numbers(2)) await mesh.run(worker.send(target, 0, { delivery: 'at-most-once' }))
        }
        const handled: number[] = []
        await mesh.run(nodes[5]!.agent('worker', { receive: ({ data }) => void handled.push(data) }))
        const agent = await mesh.run(nodes[6]!.agent('sender'))
        for (const i of numbers(20)) {
          const began = mesh.now
          const receipt = await mesh.run(
            agent.send('worker', i, { delivery: 'at-least-once', durable, ordering: 'none', maxRetries: 0 })
          )
          await mesh.run(receipt.settled)
          assert.ok(mesh.now - began <= 50, `at once, and not after ${mesh.now - began} ms`)
        }
        assert.deepEqual(handled, numbers(20))
      })
    })
  }
})
