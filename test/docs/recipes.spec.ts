/** Checks what docs/recipes.md says about failures. The handlers are those of the page, with hooks for the faults. */

import assert from 'node:assert/strict'
import { z } from 'zod'
import { defineAgent, type Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh } from '../jobs/kit.ts'

const REPLICATED = { durable: 'replicated' } as const
const MINUTE = 60_000
/** The rest of a handler whose process is about to be killed. */
const never = (): Promise<never> => new Promise(() => {})

describe('the recipes under failures [slow]', () => {
  it('numbers progress across the attempts of a job whose worker is killed', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const write: Receiver = (_, ctx) => {
      ctx.progress('intro')
      return ctx.attempt === 1 ? never() : 'report.pdf'
    }
    await mesh.nodes[4]!.agent('writer', { handle: { write } })
    await front.send('writer', null, { ...REPLICATED, type: 'write', id: 'report' })
    await until(async () => (await jobs.get('writer', 'report'))!.progress === 'intro')
    mesh.crash(4)
    await mesh.nodes[5]!.agent('writer', { handle: { write } })
    const updates = await collect(jobs.watch('writer', 'report', { after: 1 }))
    assert.deepEqual(
      updates.filter(({ kind }) => kind === 'progress'),
      [{ kind: 'progress', sequence: 2, attempt: 2, progress: 'intro' }]
    )
  })

  it('adds each turn once and in order, while workers die around their commits and one is broken', async () => {
    await using kit = await jobsMesh({ workers: 4 })
    const { mesh, front, jobs, until } = kit
    const calls: string[] = []
    let stalled = false
    const stall = (): Promise<never> => {
      stalled = true
      return never()
    }
    const turn =
      (diesAt?: 'model' | 'return'): Receiver =>
      async ({ id, data: { conversation, text } }, ctx) => {
        const history: { id: string; text: string; reply: string }[] = (await ctx.state.get(conversation)) ?? []
        const answered = history.find((turn) => turn.id === id)
        if (answered) return answered.reply
        calls.push(id)
        if (diesAt === 'model') await stall()
        const reply = history.map((turn) => turn.text).join('') + text
        await ctx.commit([{ type: 'put', key: conversation, value: [...history, { id, text, reply }] }])
        return diesAt === 'return' ? stall() : reply
      }
    const say = (conversation: string, text: string): Promise<unknown> =>
      front.send(
        'chat',
        { conversation, text },
        { ...REPLICATED, type: 'turn', key: conversation, id: `${conversation}/${text}` }
      )
    for (const text of 'abc') await say('ada', text)
    for (const [i, diesAt] of [[4, 'model'] as const, [5, 'return'] as const]) {
      stalled = false
      await mesh.nodes[i]!.agent('chat', { coordinated: true, receive: { turn: turn(diesAt) } })
      await until(() => stalled)
      mesh.crash(i)
    }
    let failures = 0
    await mesh.nodes[6]!.agent('chat', { coordinated: true, receive: { turn: turn() } })
    await mesh.nodes[7]!.agent('chat', { coordinated: true, receive: { turn: () => assert.fail(`${++failures}`) } })
    assert.equal(await jobs.result('chat', 'ada/a'), 'a')
    assert.equal(await jobs.result('chat', 'ada/c'), 'abc')
    assert.deepEqual(calls, ['ada/a', 'ada/a', 'ada/b', 'ada/c'])

    const others = Array.from({ length: 8 }, (_, i) => `user-${i}`)
    for (const text of 'ab') for (const conversation of others) await say(conversation, text)
    for (const conversation of others) assert.equal(await jobs.result('chat', `${conversation}/b`), 'ab')
    assert.ok(failures > 0)
  })

  it('keeps a cancelled turn out of the history when its model answers late', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    const answer = Promise.withResolvers<void>()
    let started = false
    const turn: Receiver = async ({ id }, ctx) => {
      const history: string[] = (await ctx.state.get('ada')) ?? []
      started = true
      if (id === 'cancelled') await answer.promise
      await ctx.commit([{ type: 'put', key: 'ada', value: [...history, id] }])
    }
    const chat = await mesh.nodes[4]!.agent('chat', { coordinated: true, receive: [turn, { concurrency: 2 }] })
    for (const id of ['cancelled', 'next'])
      await front.send('chat', null, { ...REPLICATED, type: 'turn', key: 'ada', id })
    await until(() => started)
    await jobs.cancel('chat', 'cancelled')
    await mesh.advance(500)
    answer.resolve()
    await jobs.result('chat', 'next', { timeout: MINUTE })
    assert.deepEqual(await chat.state.get('ada'), ['next'])
  })

  it('applies an early or timely approval once, and refuses a late one', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const drafted: string[] = []
    const published: string[] = []
    let stalled = false
    const model = (post: string): string => {
      drafted.push(post)
      return post
    }
    const editor = (diesAfter?: string): Record<string, Receiver> => ({
      draft: async ({ data: { post } }, ctx) => {
        const draft = (await ctx.state.get(post)) ?? { text: model(post) }
        await ctx.commit([{ type: 'put', key: post, value: draft }])
        stalled = post === diesAfter
        return stalled ? never() : draft.text
      },
      decide: async ({ data: { post, verdict } }, ctx) => {
        const draft = await ctx.state.get(post)
        if (draft === undefined) return ctx.term('The draft has expired or failed.')
        if (draft.verdict !== undefined) return draft.verdict
        if (verdict === 'approved') published.push(draft.text)
        await ctx.commit([{ type: 'put', key: post, value: { verdict } }])
        return verdict
      },
      expire: ({ data: { post } }, ctx) => ctx.commit([{ type: 'delete', key: post }])
    })
    const step = (type: string, post: string, data = {}, delay = 0) =>
      front.send(
        'editor',
        { post, ...data },
        { ...REPLICATED, maxRetries: 10, type, key: post, id: `${post}/${type}`, delay }
      )
    const approve = (post: string) => step('decide', post, { verdict: 'approved' })
    const posts = ['late', 'timely', 'early']
    for (const post of posts) {
      await step('expire', post, {}, 10_000)
      await step('draft', post)
    }
    await approve('early')
    await mesh.nodes[4]!.agent('editor', { coordinated: true, receive: editor('early') })
    await until(() => stalled)
    mesh.crash(4)

    await approve('timely')
    assert.equal((await approve('timely')).status, 'duplicate')
    await assert.rejects(step('decide', 'timely', { verdict: 'rejected' }), { code: 'ERR_ID_REUSED' })
    await mesh.advance(11_000)
    await approve('late')
    const agent = await mesh.nodes[5]!.agent('editor', { coordinated: true, receive: editor() })
    const verdicts = await Promise.all(
      posts.map((post) => jobs.result('editor', `${post}/decide`).catch(({ message }) => message))
    )
    assert.deepEqual(verdicts, ['The draft has expired or failed.', 'approved', 'approved'])
    assert.deepEqual(drafted, posts)
    assert.deepEqual(published.toSorted(), ['early', 'timely'])
    for (const post of posts) await jobs.result('editor', `${post}/expire`)
    assert.deepEqual(await collect(agent.state.entries()), [])
  })

  it('applies an early decision once it and its failed draft are retried', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    let isModelDown = true
    const receive: Record<string, Receiver> = {
      draft: (_, ctx) => (isModelDown ? ctx.nak() : ctx.commit([{ type: 'put', key: 'post', value: 'text' }])),
      decide: async (_, ctx) => (await ctx.state.get('post')) ?? ctx.term('The draft has expired or failed.')
    }
    for (const type of ['draft', 'decide'])
      await front.send('editor', null, { ...REPLICATED, type, key: 'post', id: type, maxRetries: 0 })
    await mesh.nodes[4]!.agent('editor', { coordinated: true, receive })
    await assert.rejects(jobs.result('editor', 'decide'), /expired or failed/)
    isModelDown = false
    for (const id of ['draft', 'decide']) assert.equal(await jobs.retry('editor', id), true)
    assert.equal(await jobs.result('editor', 'decide'), 'text')
  })

  it('writes each digest of each tick once, after an empty pool and a worker that dies while it submits', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, jobs, until } = kit
    const written: string[] = []
    const start = async (i: number, diesAt?: string): Promise<void> => {
      const planner = await mesh.nodes[i]!.agent('planner')
      await mesh.nodes[i]!.agent('digests', {
        receive: {
          night: async ({ time }) => {
            for (const customer of ['ada', 'grace']) {
              if (customer === diesAt) await never()
              await planner.send('digests', customer, { ...REPLICATED, type: 'write', id: `${time}/${customer}` })
            }
          },
          write: ({ id }) => void written.push(id)
        }
      })
    }
    const count = async (state: 'waiting' | 'succeeded'): Promise<number> => (await jobs.counts())[0]?.[state] ?? 0
    await jobs.schedule('nightly', { cron: '*/5 * * * * *', agent: 'digests', type: 'night', overlap: 'allow' })
    await until(async () => (await count('waiting')) === 2)
    await jobs.unschedule('nightly')
    await start(4, 'grace')
    await until(async () => (await count('succeeded')) === 1)
    mesh.crash(4)
    await start(5)
    await until(async () => (await count('succeeded')) === 6)
    assert.equal(written.length, 4)
    assert.equal(new Set(written).size, 4)
  })

  it('keeps the quota and spends no retry while every worker is replaced, and then killed', async () => {
    await using kit = await jobsMesh({ workers: 6 })
    const { mesh, front, jobs, until } = kit
    const [capacity, refillRate] = [2, 2]
    const calls: number[] = []
    const start = async (i: number): Promise<void> => {
      const worker = mesh.nodes[i]!
      worker.rateLimits.create('model', { capacity, refillRate, distributed: true })
      const ask: Receiver = async (_, ctx) => {
        await worker.rateLimits.acquire('model', 1, { wait: true, signal: ctx.signal })
        if (calls.push(mesh.now) % 10 === 0) ctx.postpone(1_000)
      }
      await worker.agent('assistant', { receive: { ask: [ask, { concurrency: 2 }] } })
    }
    const ids = Array.from({ length: 60 }, (_, i) => `ask-${i}`)
    await Promise.all(ids.map((id) => front.send('assistant', id, { ...REPLICATED, type: 'ask', id, maxRetries: 0 })))
    for (const i of [4, 5]) await start(i)
    await until(() => calls.length >= 5)
    for (const i of [4, 5]) {
      await start(i + 2)
      await mesh.nodes[i]!.stop()
    }
    for (const i of [6, 7]) {
      await mesh.advance(3_000)
      mesh.crash(i)
      await start(i + 2)
    }
    assert.ok(calls.length < ids.length)
    for (const id of ids) await jobs.result('assistant', id, { timeout: 2 * MINUTE })
    const busiest = Math.max(...calls.map((from) => calls.filter((at) => at >= from && at < from + 10_000).length))
    assert.ok(busiest <= capacity + refillRate * 12 + 2, `${busiest} calls in 10 s`)
  })

  it('sends each type only to the workers that have it, and fails data that no schema accepts', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    const summarise = { input: z.string() }
    const v1 = defineAgent({ name: 'summariser', messages: { summarise } })
    const v2 = defineAgent({ name: 'summariser', messages: { summarise, summariseV2: { input: z.string().array() } } })
    const options = (id: string) => ({ ...REPLICATED, id, key: id, maxRetries: 0 })
    const old = await mesh.nodes[4]!.agent(v1, { receive: { summarise: () => 'v1' } })
    await front.client(v2).summariseV2(['a'], options('first'))
    await mesh.advance(5_000)
    await mesh.nodes[5]!.agent(v2, { receive: { summarise: () => 'v2', summariseV2: () => 'v2' } })
    for (const id of 'abcdef') await front.client(v2).summariseV2([id], options(id))
    for (const id of ['first', ...'abcdef']) assert.equal(await jobs.result('summariser', id), 'v2')

    await front.send('summariser', ['a'], { ...REPLICATED, type: 'summarise', id: 'changed' })
    await assert.rejects(jobs.result('summariser', 'changed'), { code: 'ERR_VALIDATION' })
    assert.equal((await jobs.get('summariser', 'changed'))!.attempts, 2)

    await old.close()
    await front.client(v1).summarise('a', options('old'))
    assert.equal(await jobs.result('summariser', 'old'), 'v2')
  })

  it('keeps a job of the new type through a rollback', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true, controlPlane: { voters: [0] } })
    const node = mesh.nodes[0]!
    const agent = await node.agent('summariser', { receive: { summarise: () => 'v1' } })
    await agent.send('summariser', null, { ...REPLICATED, type: 'summariseV2', id: 'new' })
    await mesh.advance(6 * MINUTE)
    assert.equal((await node.jobs.get('summariser', 'new'))!.state, 'waiting')
    agent.receive('summariseV2', () => 'v2')
    assert.equal(await node.jobs.result('summariser', 'new'), 'v2')
  })
})
