import assert from 'node:assert/strict'
import OpenAI from 'openai'
import pLimit from 'p-limit'
import { numbers } from '../../kit/numbers.ts'
import { ALL, inEach, KEPT } from './kit.ts'

describe('p-timeout around a wait', () => {
  inEach(ALL, 'fires, and leaves a later notification to the next wait', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const first = await kit.within(ctx.waitFor('go'), 5_000)
      await step('remind')
      await ctx.sleep('pause', 20_000)
      return [first, (await ctx.waitFor('go')).data]
    })
    await kit.pass(2_000)
    await kit.until(() => kit.calls.length === 1)
    await kit.notify('go', 'late')
    await kit.pass(2_000)
    assert.deepEqual(await kit.result(), [undefined, 'late'])
  })

  inEach(ALL, 'fires after more than a minute [slow]', async (kit) => {
    await kit.start(async (ctx) => (await kit.within(ctx.waitFor('go'), 90_000)) ?? 'expired')
    await kit.pass(70_000)
    assert.equal(await kit.result(), 'expired')
  })

  inEach(ALL, 'passes on a notification that came in time', async (kit) => {
    await kit.start(async (ctx) =>
      [await kit.within(ctx.waitFor('go'), 5_000), await ctx.waitFor('go')].map((one) => one?.data)
    )
    await kit.mesh.advance(2_000)
    await kit.notify('go', 1)
    await kit.pass(8_000)
    await kit.notify('go', 2)
    assert.deepEqual(await kit.result(), [1, 2])
  })

  inEach(ALL, 'keeps its timeout if the wait is in an async function and is notified later', async (kit) => {
    await kit.start(async (ctx, { step }) => {
      const ask = async () => (await ctx.waitFor('go')).data
      const answer = await step((await kit.within(ask(), 5_000)) ?? 'expired')
      await ctx.waitFor('end')
      return answer
    })
    await kit.until(() => kit.calls.length === 1)
    await kit.notify('go', 'late')
    await kit.pass(2_000)
    await kit.notify('end')
    assert.deepEqual([await kit.result(), kit.calls], ['expired', ['expired']])
  })
})

describe('p-limit that the jobs of a worker share', () => {
  inEach(KEPT, 'lets all of them through a quota', async (kit) => {
    const limit = pLimit(2)
    await kit.jobs.limit({ agent: 'worker', resource: 'tokens' }, { rate: 2, per: 5_000 })
    await kit.deploy((ctx) => limit(() => ctx.step('ask', () => kit.pay('ask'), { uses: { tokens: 1 } })), {
      concurrency: 4
    })
    for (const n of numbers(8)) await kit.submit(`job-${n}`)
    for (const n of numbers(8)) await kit.jobs.result('worker', `job-${n}`, { timeout: 60_000 })
    assert.deepEqual([kit.calls.length, limit.activeCount], [8, 0])
  })

  inEach(KEPT, 'lets all of them through a sleep, although the others take every slot', async (kit) => {
    const limit = pLimit(1)
    await kit.deploy((ctx, { step }) => limit(() => ctx.sleep('nap', 3_000).then(() => step('ask'))), {
      concurrency: 1
    })
    for (const n of numbers(4)) await kit.submit(`job-${n}`)
    for (const n of numbers(4)) await kit.jobs.result('worker', `job-${n}`, { timeout: 60_000 })
    assert.deepEqual([kit.calls.length, limit.activeCount], [4, 0])
  })

  inEach(
    { 'kept [slow]': {} },
    'gets back the permit of a handler that has passed ctx.signal to a client',
    async (kit) => {
      const limit = pLimit(1)
      const fetch = async () => Response.json({})
      const client = new OpenAI({ apiKey: 'test', baseURL: 'http://127.0.0.1', fetch })
      await kit.start((ctx) =>
        limit(async () => {
          await ctx.step('ask', () => client.models.retrieve('small', { signal: ctx.signal }))
          await ctx.sleep('cool-off', 70_000)
        })
      )
      await kit.result(150_000)
      assert.equal(limit.activeCount, 0)
    }
  )

  for (const end of ['is cancelled', 'expires', 'is cancelled and undone']) {
    inEach(KEPT, `gets back the permit of a parked job that ${end}`, async (kit) => {
      const limit = pLimit(1)
      const undo = end.endsWith('undone') ? () => kit.pay('release') : undefined
      await kit.start(
        (ctx) => limit(() => ctx.step('book', () => 1, { undo }).then(() => ctx.waitFor('go'))),
        end === 'expires' ? { ttl: 5_000 } : {}
      )
      await kit.parked()
      assert.equal(limit.activeCount, 1)
      if (end !== 'expires') await kit.cancel()
      await assert.rejects(kit.result())
      await kit.until(() => limit.activeCount === 0)
      assert.deepEqual(kit.calls, undo ? ['release'] : [])
    })
  }
})

describe('p-limit within one job', () => {
  inEach(ALL, 'keeps each result with its item', async (kit) => {
    const items = ['a', 'b', 'c', 'd']
    await kit.start((ctx, { child }) =>
      pLimit(2).map(items, async (item, n) => {
        await kit.io(700 * (kit.runs() % 2 === 0 ? n : 4 - n))
        const text = await child(item, { name: 'read', ms: 500 })
        await ctx.sleep(`pause ${item}`, 4_000)
        return text
      })
    )
    for (const _ of items) await kit.pass(2_500)
    assert.deepEqual([await kit.result(), kit.calls.toSorted()], [items, items])
  })
})
