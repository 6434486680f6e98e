/** Checks the handlers of docs/recipes.md, docs/waits.md and docs/limits.md under failures, with hooks for faults. */

import assert from 'node:assert/strict'
import { z } from 'zod'
import { defineAgent, type Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh } from '../jobs/kit.ts'
import { recipeHandler } from './recipe-handler.ts'

const REPLICATED = { durable: 'replicated' } as const
const MINUTE = 60_000
/** The rest of a handler whose process is about to be killed. */
const never = (): Promise<never> => new Promise(() => {})
const approvalHandler = (scope: Record<string, unknown>): Receiver => recipeHandler('post', scope, 'docs/waits.md')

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

  it('drafts and asks once while it waits for a verdict, and publishes with one key if its worker dies', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const calls: string[] = []
    const keys: string[] = []
    const post = approvalHandler({
      model: (topic: string) => calls.push(`draft ${topic}`),
      askReviewer: (id: string) => void calls.push(`ask ${id}`),
      publish: (_: unknown, key: string) => (keys.push(key) === 1 ? never() : undefined)
    })
    let runs = 0
    const counted: Receiver = (message, ctx) => {
      runs++
      return post(message, ctx)
    }
    await mesh.nodes[4]!.agent('editor', { receive: { post: counted } })
    await front.send('editor', 'tea', { ...REPLICATED, type: 'post', id: 'post' })
    await mesh.advance(MINUTE)
    const { state, waitingFor, submittedAt } = (await jobs.get('editor', 'post'))!
    assert.deepEqual([state, waitingFor!.notifications, runs], ['scheduled', ['approve', 'reject'], 1])
    assert.equal(Math.round((waitingFor!.until! - submittedAt) / (60 * MINUTE)), 3 * 24)

    await jobs.notify('editor', 'post', 'approve')
    await until(() => keys.length === 1)
    await mesh.nodes[5]!.agent('editor', { receive: { post } })
    mesh.crash(4)
    assert.equal(await jobs.result('editor', 'post'), 'approve')
    assert.deepEqual(calls, ['draft tea', 'ask post'])
    assert.deepEqual(keys, [keys[0], keys[0]])
  })

  it('publishes nothing after a rejection that arrives before the wait, or without a verdict', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const published: string[] = []
    const post = approvalHandler({
      model: (topic: string) => topic,
      askReviewer: (id: string) => id === 'rejected' && jobs.notify('editor', id, 'reject'),
      publish: (text: string) => published.push(text)
    })
    // Simulating three days would take too long, so the timeout is a minute.
    const impatient: Receiver = (message, ctx) => {
      const waitFor = (names: string[]) => ctx.waitFor(names, { timeout: MINUTE })
      return post(message, { step: ctx.step.bind(ctx), waitFor } as typeof ctx)
    }
    await mesh.nodes[4]!.agent('editor', { receive: { post: impatient } })
    for (const id of ['rejected', 'ignored']) await front.send('editor', 'tea', { ...REPLICATED, type: 'post', id })
    assert.equal(await jobs.result('editor', 'rejected'), 'reject')
    assert.equal(await jobs.result('editor', 'ignored'), 'expired')
    assert.deepEqual(published, [])
  })

  it('repeats only the digests in flight when a worker dies, and only the failed ones on a retry', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, jobs, until } = kit
    const written: string[] = []
    let isRefused = true
    const night = recipeHandler('night', { customers: () => ['ada', 'grace', 'joan'] })
    const start = (i: number, diesAt?: string): Promise<unknown> => {
      const write: Receiver = ({ data }, ctx) => {
        written.push(data)
        if (data === diesAt) return never()
        return data === 'joan' && isRefused ? ctx.term('The model refused.') : data
      }
      return mesh.nodes[i]!.agent('digests', { receive: { night, write } })
    }
    await jobs.schedule('nightly', { cron: '0 2 * * *', agent: 'digests', type: 'night', overlap: 'allow' })
    const { id } = await jobs.runSchedule('nightly')
    await start(4, 'grace')
    await until(() => written.includes('grace'))
    await mesh.advance(500)
    mesh.crash(4)
    await start(5)
    await assert.rejects(jobs.result('digests', id), /refused/)
    isRefused = false
    await jobs.retry('digests', id)
    assert.deepEqual(await jobs.result('digests', id), ['ada', 'grace', 'joan'])
    assert.deepEqual(written.toSorted(), ['ada', 'grace', 'grace', 'joan', 'joan'])
  })

  it('keeps the quota and spends no retry while every worker is replaced, and then killed', async () => {
    await using kit = await jobsMesh({ workers: 6 })
    const { mesh, front, jobs, until } = kit
    // The window has room for 10 estimates of 4,000 tokens, and for 19 calls that each use 2,000.
    const [rate, per, tokens] = [40_000, 10_000, 2_000]
    const calls: number[] = []
    const refusals: number[] = []
    const start = async (i: number): Promise<void> => {
      const worker = mesh.nodes[i]!
      await worker.jobs.limit({ resource: 'tokens' }, { rate, per })
      const model = (text: string): object => {
        if (calls.push(mesh.now) % 25 !== 0) return { text, tokens }
        refusals.push(mesh.now)
        throw Object.assign(new Error('Too many requests.'), { status: 429, retryAfter: 3_000 })
      }
      const ask = recipeHandler('ask', { model }, 'docs/limits.md')
      await worker.agent('assistant', { receive: { ask: [ask, { concurrency: 2 }] } })
    }
    const ids = Array.from({ length: 60 }, (_, i) => `ask-${i}`)
    await Promise.all(
      ids.map((id) => front.send('assistant', id, { ...REPLICATED, type: 'ask', id, maxRetries: 0, retryFor: 600_000 }))
    )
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
    for (const id of ids) {
      assert.equal(await jobs.result('assistant', id, { timeout: 2 * MINUTE }), id)
      assert.deepEqual((await jobs.get('assistant', id))!.usage, { tokens })
    }
    const callsIn = (from: number, to: number): number => calls.filter((at) => at >= from && at < to).length
    const busiest = Math.max(...calls.map((from) => callsIn(from, from + per)))
    assert.ok(busiest > rate / 4_000 && busiest <= rate / tokens, `${busiest} calls in 10 s`)
    // Calls that were granted before the leader heard of the 429 still go ahead.
    assert.deepEqual(
      refusals.map((at) => callsIn(at + 500, at + 3_000)),
      [0, 0]
    )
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
