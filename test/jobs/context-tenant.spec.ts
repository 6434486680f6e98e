import assert from 'node:assert/strict'
import type { Receiver } from '../../src/index.ts'
import { jobsMesh } from './kit.ts'

describe('ctx.tenant', () => {
  it('is that of the job in every kind of handler, after a wait and a change of leader, and in a child', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, leader } = kit
    const own: Receiver = (_, ctx) => ctx.tenant
    const parent: Receiver = async (_, ctx) => {
      await ctx.sleep('rest', 10_000)
      const children = ['asked', 'once'].map((type) => ctx.child(type, 'worker', null, { type }))
      return [ctx.tenant, ...(await Promise.all(children))]
    }
    await mesh.nodes[4]!.agent('worker', {
      handle: { asked: own },
      receive: { parent, once: [own, { delivery: 'exactly-once' }] }
    })
    const job = { durable: 'replicated', type: 'parent' } as const
    await front.send('worker', null, { ...job, id: 'with', tenant: 'acme' })
    await front.send('worker', null, { ...job, id: 'without' })
    await mesh.advance(3_000)
    mesh.crash(await leader())
    assert.deepEqual(await jobs.result('worker', 'with'), ['acme', 'acme', 'acme'])
    assert.deepEqual(await jobs.result('worker', 'without'), [undefined, undefined, undefined])
    assert.equal((await front.request('worker', null, { type: 'asked' })).data, undefined)
  })
})
