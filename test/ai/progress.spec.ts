import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { ToolLoopAgent } from 'ai'
import { durable } from '../../src/ai/index.ts'
import { until } from '../kit/until.ts'
import { ask, MODES, researcher, searchTool, useJobs } from './kit.ts'
import { mockProvider, TOKENS } from './provider.ts'

describe('the progress and usage of a durable model', () => {
  const { run, twice, node, front } = useJobs()

  it('has few parts for many tokens, and the step stores their text without overhead', async () => {
    const tokens = Array.from({ length: 2_000 }, (_, i) => `${i} `)
    await using provider = await mockProvider(() => ({ tokens }))
    let ms: number | undefined
    const job = await twice(async (ctx) => {
      const start = performance.now()
      const text = await ask(durable(ctx), 'stream', { model: provider.models.chat })
      ms ??= performance.now() - start
      return text
    })
    const shown = await job.shown()
    assert.deepEqual([job.value, shown.join('')], [tokens.join(''), tokens.join('')])
    assert(shown.length <= 3 + ms! / 100, `${shown.length} parts in ${ms} ms`)
    assert(job.steps[0]!.bytes < 2 * job.value.length + 2_000, `${job.steps[0]!.bytes} bytes`)
  })

  it('never cuts a character', async () => {
    await using provider = await mockProvider(() => ({ tokens: ['tea \ud83c', '\udf75'], pause: () => sleep(150) }))
    const job = await twice((ctx) => ask(durable(ctx), 'stream', { model: provider.models.chat }))
    assert.deepEqual([job.value, await job.shown()], ['tea 🍵', ['tea ', '🍵']])
  })

  it('can include the reasoning, or be turned off', async () => {
    await using provider = await mockProvider(() => ({ thinking: 'Hm.', tokens: ['Sencha.'] }))
    const job = await twice(async (ctx) => {
      for (const progress of [false, (delta: unknown) => delta] as const)
        await ask(durable(ctx, { progress }), 'stream', { model: provider.models.messages })
    })
    assert.deepEqual(await job.shown(), [
      { type: 'reasoning', text: 'Hm.' },
      { type: 'text', text: 'Sencha.' }
    ])
  })

  it('fails the call if the progress option throws', async () => {
    await using provider = await mockProvider(() => ({ tokens: ['a', 'b'] }))
    const progress = () => assert.fail('No format.')
    const job = await run((_, ctx) => ask(durable(ctx, { progress }), 'stream', { model: provider.models.chat }), {
      maxRetries: 0
    })
    assert.match((await job.failure()).message, /No format/)
  })

  for (const mode of MODES) {
    it(`stops a tool loop at its budget, without an estimate: ${mode}`, async () => {
      await using provider = await mockProvider(() => ({ calls: [['search', { query: 'more' }]] }))
      const settings = { model: provider.models.chat, tools: searchTool(() => 'nothing') }
      const job = await run((_, ctx) => ask(durable(ctx), mode, settings).catch(() => 'caught'), {
        budget: { tokens: 2 * TOKENS - 1 }
      })
      assert.deepEqual([(await job.failure()).code, provider.requests.length], ['ERR_BUDGET_EXCEEDED', 2])
    })

    it(`waits for the rate limit of its estimate, and reports the converted usage: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a']))
      const resource = `gpt-4o ${mode}`
      await node().jobs.limit({ resource }, { rate: 300, per: 600_000 })
      const job = await run((_, ctx) => {
        const ai = durable(ctx, {
          uses: ({ modelId, prompt }) => ({ [`${modelId} ${mode}`]: 100 * prompt.length }),
          used: ({ outputTokens }, { modelId }) => ({ [`${modelId} ${mode}`]: outputTokens })
        })
        return ask(ai, mode, { model: provider.models.chat, tools: searchTool(() => 'page a') })
      })
      await until('the wait', async () => (await job.record()).waitingFor !== undefined)
      assert.equal(provider.requests.length, 1)
      await node().jobs.unlimit({ resource })
      assert.deepEqual([await job.result(), (await job.record()).usage], ['Found: page a', { [resource]: 10 }])
    })
  }

  it('streams while the model answers, also outside a job', async () => {
    const plan = researcher(['a'])
    const first = Promise.withResolvers<void>()
    await using provider = await mockProvider((request) => ({ ...plan(request), pause: () => first.promise }))
    const agent = new ToolLoopAgent({ model: provider.models.responses, tools: searchTool(() => 'page a') })
    const chat = await node().agent('chat')
    chat.handle('ask', async function* (_, ctx) {
      const ai = durable(ctx, { uses: { tokens: 1 } })
      yield* (await ai.agent(agent).stream({ prompt: 'Tea?' })).textStream
    })
    const parts: unknown[] = []
    for await (const { data } of front().stream('chat', null, { type: 'ask' })) first.resolve(void parts.push(data))
    assert.deepEqual(parts, ['Found: ', 'page a'])
  })
})
