import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

const type = 'status'

/** Four instances on two nodes. One of them fails, and one is slower than the default timeout. */
async function setUp() {
  const mesh = await createMesh({ nodes: 2 })
  const signals = new Map<number, AbortSignal>()
  const instances = new Map<string | undefined, number>()
  for (const [i, ms] of [900, 60_000, 500, 100].entries()) {
    const worker = await mesh.nodes[i % 2]!.agent('worker')
    worker.handle(type, async (_, { signal }) => {
      signals.set(ms, signal)
      await mesh.sleep(ms)
      if (ms === 500) throw Object.assign(new Error('busy'), { code: 'E_BUSY' })
      return ms
    })
    instances.set(worker.instance, ms)
  }
  const planner = await mesh.nodes[0]!.agent('planner')
  return { mesh, planner, signals, instances, [Symbol.asyncDispose]: () => mesh.stop() }
}

describe('agent.gather', () => {
  it('yields one result per instance in order of arrival', async () => {
    await using t = await setUp()
    const results: unknown[] = []
    for await (const { instance, reply, error } of t.planner.gather('worker', null, { type })) {
      results.push([t.instances.get(instance), error ? error.code : reply.data])
    }
    assert.deepEqual(results, [
      [100, 100],
      [500, 'E_BUSY'],
      [900, 900],
      [60_000, 'ERR_TIMEOUT']
    ])
  })

  for (const way of ['return', 'signal']) {
    it(`cancels the remaining requests on ${way}`, async () => {
      await using t = await setUp()
      const controller = new AbortController()
      const results = t.planner.gather('worker', null, { type, signal: controller.signal })
      await results.next()
      if (way === 'return') await results.return!()
      else {
        controller.abort()
        await assert.rejects(results.next(), { code: 'ERR_ABORTED' })
      }
      await t.mesh.advance(100)
      for (const ms of [500, 900, 60_000]) assert.equal(t.signals.get(ms)?.aborted, true)
    })
  }

  it('obeys the rules of each host', async () => {
    await using mesh = await createMesh({
      nodes: [{}, { authority: [{ effect: 'allow', action: 'send', from: 'other', to: 'worker' }] }]
    })
    for (const node of mesh.nodes) await node.agent('worker', { handle: { status: () => 'ok' } })
    const planner = await mesh.nodes[0]!.agent('planner')
    const results: unknown[] = []
    for await (const { reply, error } of planner.gather('worker', null, { type }))
      results.push(error?.code ?? reply?.data)
    assert.deepEqual(results, ['ok', 'ERR_FORBIDDEN'])
  })

  it('rejects bad options and unknown agents', async () => {
    await using t = await setUp()
    for (const [key, value] of Object.entries({ timeout: -1, signal: 1, type: 5, key: 'k', delay: 1 })) {
      assert.throws(() => t.planner.gather('worker', null, { [key]: value }), { code: 'ERR_CONFIG', details: { key } })
    }
    await assert.rejects(t.planner.gather('nobody', null).next(), { code: 'ERR_NO_RESPONDERS' })
  })
})
