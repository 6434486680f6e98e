import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, defineAgent, type HandlerOptions, type RequestHandler } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { withMesh } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'

const THINK = { type: 'think' } as const
const MINUTE = { maxDuration: 60_000 }

/** A handler that takes as many ms as its data says. */
function thinker(mesh: Mesh, options: HandlerOptions = {}): [RequestHandler, HandlerOptions] {
  return [({ data }) => mesh.sleep(data).then(() => 'done'), options]
}

describe("a handler's maxDuration", () => {
  for (const host of [0, 1]) {
    it(`extends only the default timeout of its own type, on ${host === 0 ? 'the same' : 'another'} node`, () =>
      withMesh({ nodes: 2 }, async (mesh) => {
        const handle = {
          think: thinker(mesh, MINUTE),
          quick: thinker(mesh),
          '*': thinker(mesh, { maxDuration: 9_000 })
        }
        await mesh.nodes[host]!.agent('model', { handle })
        const caller = await mesh.nodes[0]!.agent('caller')
        assert.equal((await caller.request('model', 59_000, THINK)).data, 'done')
        assert.equal((await caller.request('model', 8_000, { type: 'other' })).data, 'done')
        const [answer] = await mesh.run(Array.fromAsync(caller.gather('model', 30_000, THINK)))
        assert.equal(answer!.reply?.data, 'done')
        await assert.rejects(caller.request('model', 61_000, THINK), /ran longer than 60000 ms/)
        await assert.rejects(
          caller.request('model', 8_000, { ...THINK, timeout: 7_000 }),
          /after 7000 ms.*"timeout"\.$/
        )
        await assert.rejects(caller.request('model', 8_000, { type: 'quick' }), /after 5000 ms.*"maxDuration"/)
      }))
  }

  it('comes from the contract unless the handler has its own, and shows in discovery', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      const contract = defineAgent({ name: 'model', requests: { think: MINUTE, dream: MINUTE } })
      const handle = { think: thinker(mesh), dream: thinker(mesh, { maxDuration: Infinity }) }
      await mesh.nodes[1]!.agent(contract, { handle })
      const caller = await mesh.nodes[0]!.agent('caller')
      assert.equal(await mesh.run(caller.client(contract).think(30_000)), 'done')
      await assert.rejects(caller.request('model', 61_000, THINK), /ran longer than 60000 ms/)
      const [{ operations }] = await caller.discover({ name: 'model' })
      assert.deepEqual(
        operations.map(({ maxDuration }) => maxDuration),
        [60_000, 1_800_000]
      )
      for (const maxDuration of [0, Infinity, '1s'])
        assert.throws(() => defineAgent({ name: 'a', requests: { b: { maxDuration } } }), /requests\.b\.maxDuration/)
    }))

  it('covers every instance of a busy pool during a deployment, and ends with a rollback', () =>
    withMesh({ nodes: 3 }, async (mesh) => {
      await mesh.nodes[1]!.agent('model', { handle: { think: thinker(mesh, { concurrency: 1 }) } })
      const next = await mesh.nodes[2]!.agent('model', {
        handle: { think: thinker(mesh, { ...MINUTE, concurrency: 1 }) }
      })
      const caller = await mesh.nodes[0]!.agent('caller')
      const replies = await Promise.all(numbers(6).map(() => caller.request('model', 10_000, THINK)))
      assert.equal(new Set(replies.map(({ source }) => source)).size, 2)
      await next.close()
      await assert.rejects(caller.request('model', 10_000, THINK), /after 5000 ms/)
    }))

  it('applies to a request that overtakes its announcement', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      const model = await mesh.nodes[1]!.agent('model')
      const caller = await mesh.nodes[0]!.agent('caller')
      await assert.rejects(caller.request('model', 0, THINK), /after 5000 ms/)
      const reply = caller.request('model', 30_000, THINK)
      await mesh.advance(1_000)
      model.handle('think', ...thinker(mesh, MINUTE))
      assert.equal((await reply).data, 'done')
    }))

  for (const seed of [1, 2]) {
    it(`applies to a host that is known only through the directory (seed ${seed})`, () =>
      withMesh({ nodes: numbers(6).map(() => ({ limits: { members: 2, fullMesh: 2 } })), seed }, async (mesh) => {
        await mesh.nodes[5]!.agent('model', { handle: { think: thinker(mesh, MINUTE), quick: thinker(mesh) } })
        const caller = await mesh.nodes.find((node) => node.agents('model').length === 0)!.agent('caller')
        for (const ms of [10_000, 50_000, 10_000]) assert.equal((await caller.request('model', ms, THINK)).data, 'done')
        await assert.rejects(caller.request('model', 8_000, { type: 'quick' }), /after 5000 ms/)
      }))
  }

  it('reaches a caller over real sockets, also for a handler that was added just before the call', async () => {
    const options = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false, limits: { requestTimeout: 1_000 } } as const
    await using worker = await createNode(options)
    await using front = await createNode({ ...options, bootstrap: worker.multiaddrs })
    await front.ready({ peers: 1 })
    const think = () => sleep(1_200, 'done')
    const model = await worker.agent('model', { handle: { think: [think, MINUTE] } })
    const caller = await front.agent('caller')
    model.handle('dream', think, MINUTE)
    const replies = await Promise.all(['think', 'dream'].map((type) => caller.request('model', null, { type })))
    assert.deepEqual(
      replies.map(({ data }) => data),
      ['done', 'done']
    )
  })
})
