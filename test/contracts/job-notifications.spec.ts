import assert from 'node:assert/strict'
import * as v from 'valibot'
import { z } from 'zod'
import { defineAgent, type NodeEvent } from '../../src/index.ts'
import { collect, jobsMesh, progressOf } from '../jobs/kit.ts'

const MINUTE = 60_000

const APPROVALS = {
  zod: z.object({ by: z.string().transform((name) => name.length) }),
  valibot: v.objectAsync({
    by: v.pipeAsync(
      v.string(),
      v.transformAsync(async (name) => name.length)
    )
  })
}

const rejections = (events: NodeEvent[]): string[] =>
  events.flatMap((event) =>
    event.kind === 'invalid-notification' ? `${event.agent} ${event.id} ${event.message}` : []
  )

describe('the notifications of a contract', () => {
  for (const [vendor, approve] of Object.entries(APPROVALS)) {
    it(`end a wait only if they are valid, and are transformed once, with ${vendor}`, async () => {
      await using kit = await jobsMesh({ voters: 1, workers: 2 })
      const { mesh, front, jobs, events } = kit
      const editor = defineAgent({ name: 'editor', requests: { post: { notifications: { approve } } } })
      const start = (i: number): Promise<unknown> =>
        mesh.nodes[i]!.agent(editor, {
          handle: {
            async post(_, ctx) {
              const { data } = await ctx.waitFor('approve')
              ctx.progress(data)
              await ctx.sleep('rest', 10_000)
              return data
            }
          }
        })
      await start(2)
      const { post } = front.client(editor)
      await post.submit(null, { id: 'post', maxRetries: 0 })
      await mesh.advance(5_000)
      assert.equal(await jobs.notify('editor', 'post', 'approve', { by: ['secret'] }), 'stored')
      await mesh.advance(10_000)
      const { state, unreadNotifications, waitingFor } = (await post.get('post'))!
      assert.deepEqual([state, unreadNotifications, waitingFor!.notifications], ['scheduled', 1, ['approve']])
      assert.deepEqual(rejections(events), ['editor post Invalid data for "approve" at $.by (expected string).'])

      await post.notify('post', 'approve', { by: 'ops' })
      await mesh.advance(5_000)
      mesh.crash(2)
      await start(3)
      assert.deepEqual(progressOf(await collect(post.watch('post'))), [{ by: 3 }])
      assert.deepEqual(await post.result('post'), { by: 3 })
    })
  }

  it('neither move a deadline nor decide a race if they are invalid, and wait for a deployment that accepts them', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, events } = kit
    const start = (i: number, approve: z.ZodType): Promise<unknown> =>
      mesh.nodes[i]!.agent(defineAgent({ name: 'editor', messages: { post: { notifications: { approve } } } }), {
        receive: {
          async post(_, ctx) {
            const timed = await ctx.waitFor('approve', { timeout: 20_000 })
            const raced = await Promise.race([ctx.waitFor('approve'), ctx.sleep('day', 20_000).then(() => 'slept')])
            const undeclared = await ctx.waitFor('go' as 'approve')
            return [timed, raced, undeclared.data, (await ctx.waitFor('approve')).data]
          }
        }
      })
    const json = z.string().transform((text) => JSON.parse(text))
    await start(4, json)
    await front.send('editor', null, { durable: 'replicated', type: 'post', id: 'post', maxRetries: 0 })
    const awaited = async () => (await jobs.get('editor', 'post'))!.waitingFor!
    await mesh.advance(10_000)
    const { until } = await awaited()
    await jobs.notify('editor', 'post', 'approve', 'yes')
    await mesh.advance(5_000)
    assert.equal((await awaited()).until, until)
    await mesh.advance(30_000)
    assert.deepEqual((await awaited()).notifications, ['go'])
    assert.deepEqual(
      new Set(rejections(events)),
      new Set(['editor post Invalid data for "approve": its validator threw.'])
    )

    await mesh.nodes[4]!.stop()
    await start(5, z.string())
    await jobs.notify('editor', 'post', 'go', 7)
    assert.deepEqual(await jobs.result('editor', 'post', { timeout: MINUTE }), [undefined, 'slept', 7, 'yes'])
  })
})
