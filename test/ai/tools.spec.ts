import assert from 'node:assert/strict'
import { isStepCount, ToolLoopAgent, tool } from 'ai'
import { durable, stepOf } from '../../src/ai/index.ts'
import type { Receiver } from '../../src/index.ts'
import { alwaysReplayed } from '../jobs/replay/kit.ts'
import { until } from '../kit/until.ts'
import { ask, MODES, NEVER, QUERY, researcher, searchTool, useJobs } from './kit.ts'
import { mockProvider, TOKENS } from './provider.ts'

const outage = () => Object.assign(new Error('down'), { status: 503 })

describe('durable tools', () => {
  const { run, twice, node } = useJobs()

  for (const mode of MODES) {
    it(`run once although their schema computes a value, and show no getter: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a']))
      let [parses, calls] = [0, 0]
      class User {
        name = `page ${++calls}`
        greet = () => 'hello'
        get hash() {
          return 'secret'
        }
      }
      const inputSchema = QUERY.transform((input) => ({ ...input, at: ++parses }))
      const tools = { search: tool({ inputSchema, execute: () => new User() }) }
      await twice((ctx) => ask(durable(ctx, { name: 'chat' }), mode, { model: provider.models.chat, tools }))
      assert.equal(calls, 1)
      assert.match(JSON.stringify(provider.requests), /page 1/)
      assert.doesNotMatch(JSON.stringify(provider.requests), /secret/)
    })

    it(`cause no unhandled rejection if their conversation is not awaited: ${mode}`, async () => {
      await using provider = await mockProvider(() => ({ status: 400 }))
      let forgotten: Promise<unknown> | undefined
      const job = await run((_, ctx) => {
        const settings = { model: provider.models.chat, prompt: 'tea' }
        const { generateText, streamText } = durable(ctx)
        forgotten = mode === MODES[0] ? generateText(settings) : (streamText(settings).text as Promise<string>)
        return 'early'
      })
      assert.equal(await job.result(), 'early')
      await assert.rejects(forgotten!, { statusCode: 400 })
    })

    it(`show an ordinary error to the model, and keep it through a retry: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a', 'b']))
      let calls = 0
      const tools = searchTool((query) => {
        if (++calls === 1) throw new RangeError('unknown')
        return `page ${query}`
      })
      const { value } = await twice((ctx) => ask(durable(ctx), mode, { model: provider.models.messages, tools }))
      assert.deepEqual([value, calls, provider.requests.length], ['Found: Error: unknown, page b', 2, 2])
    })

    it(`are not called with an invalid input, and the model's second try is replayed: ${mode}`, async () => {
      await using provider = await mockProvider(({ number }) =>
        number < 3 ? { calls: [['search', { query: number === 1 ? 7 : 'a' }]] } : { tokens: ['Done.'] }
      )
      const queries: string[] = []
      const tools = searchTool((query) => queries.push(query))
      const { value } = await twice((ctx) => ask(durable(ctx), mode, { model: provider.models.responses, tools }))
      assert.deepEqual([value, queries, provider.requests.length], ['Done.', ['a'], 3])
    })

    it(`run again after a transient error, with the same key and without their neighbours: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a', 'b']))
      const keys: string[] = []
      const tools = searchTool((query, options) => {
        if (keys.push(stepOf(options).idempotencyKey) === 1) throw outage()
        stepOf(options).used({ searches: 1 })
        return `page ${query}`
      })
      const job = await run((_, ctx) => ask(durable(ctx), mode, { model: provider.models.chat, tools }))
      assert.equal(await job.result(), 'Found: page a, page b')
      assert.deepEqual(
        keys.map((key) => keys.indexOf(key)),
        [0, 1, 0]
      )
      assert.deepEqual((await job.record()).usage, { searches: 2, tokens: 2 * TOKENS })
    })

    it(`fail the call with a transient error in its last round, also for an agent: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a']))
      const tools = searchTool(() => Promise.reject(outage()))
      const settings = { model: provider.models.chat, tools, stopWhen: isStepCount(1) }
      const job = await run(async (_, ctx) => {
        const ai = durable(ctx)
        const byAgent = async () => await (await ai.agent(new ToolLoopAgent(settings))[mode]({ prompt: 'Tea?' })).text
        return await Promise.all([ask(ai, mode, settings), byAgent()].map((text) => text.catch(({ status }) => status)))
      })
      assert.deepEqual(await job.result(), [503, 503])
    })

    for (const way of ['kept', 'replayed'])
      it(`may use steps, children and a durable model, and park for a wait [slow]: ${mode}, ${way}`, async () => {
        const plan = researcher(['a'])
        await using provider = await mockProvider((request) =>
          request.body.includes('Summarise') ? { tokens: ['sum', 'mary'] } : plan(request)
        )
        const model = provider.models.responses
        const effects: string[] = []
        await node().agent(`reader-${mode}-${way}`, { receive: { read: () => effects.push('child') } })
        const work: Receiver = async (_, ctx) => {
          effects.push('handler')
          const ai = durable(ctx)
          const tools = searchTool(async () => {
            await ctx.step('note', () => effects.push('step'))
            await ctx.child('read', `reader-${mode}-${way}`, null, { type: 'read' })
            const summary = await ask(ai, mode, { model, prompt: 'Summarise.' })
            await ctx.sleep('pause', 1)
            return `page ${summary}_${(await ctx.waitFor('approve'))!.data}`
          })
          return await ask(ai, mode, { model, tools, abortSignal: ctx.signal }).finally(() => effects.push('finally'))
        }
        const job = await run(way === 'kept' ? work : await alwaysReplayed(node(), work))
        await until('the job has left', async () => (await job.record()).state === 'scheduled')
        await node().jobs.notify(job.agent, job.id, 'approve', 'yes')
        assert.equal(await job.result(), 'Found: page summary_yes')
        assert.deepEqual(
          [effects, provider.requests.length],
          [['handler', 'step', 'child', ...(way === 'kept' ? [] : ['handler']), 'finally'], 3]
        )
        assert.equal((await job.shown()).join(''), mode === 'stream' ? 'summaryFound: page summary_yes' : '')
        const names = (await job.record()).steps!.map(({ name }) => name)
        assert.equal(names.filter((name) => new RegExp(`/tool search \\w+/${mode}Text \\w+$`).test(name)).length, 1)
      })

    it(`continue the children that the budget has stopped, after a retry with a larger one: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a', 'b', 'c']))
      const read: Receiver = ({ data }, ctx) =>
        ctx.step('read', () => `page ${data}`, { uses: { tokens: data === 'c' ? 1 : 100 * TOKENS } })
      await node().agent(`costly-${mode}`, { receive: { read } })
      const research: Receiver = (_, ctx) => {
        const tools = searchTool((query) => ctx.child('read', `costly-${mode}`, query, { type: 'read' }))
        return ask(durable(ctx), mode, { model: provider.models.chat, tools })
      }
      const job = await run(research, { budget: { tokens: 10 * TOKENS } })
      assert.equal((await job.failure()).code, 'ERR_BUDGET_EXCEEDED')
      await node().jobs.retry(job.agent, job.id, { budget: { tokens: 300 * TOKENS } })
      assert.match(String(await job.result()), /page a.*page b.*page c/)
      assert.equal(provider.requests.length, 2)
    })

    it(`are aborted by a cancellation: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a']))
      let signal: AbortSignal | undefined
      const tools = searchTool((_, { abortSignal }) => (signal = abortSignal) && NEVER)
      const job = await run((_, ctx) => ask(durable(ctx), mode, { model: provider.models.chat, tools }))
      await until('the tool runs', () => signal !== undefined)
      await node().jobs.cancel(job.agent, job.id)
      await until('the tool is aborted', () => signal!.aborted)
      assert.equal(provider.requests.length, 1)
    })
  }

  it('pass on the values of a generator while it runs, and store the last one', async () => {
    await using provider = await mockProvider(researcher(['a']))
    const seen = Promise.withResolvers<void>()
    const outputs: string[] = []
    const search = tool({
      inputSchema: QUERY,
      async *execute() {
        yield 'loading'
        await seen.promise
        yield 'page a'
      }
    })
    const { value } = await twice(async (ctx) => {
      const settings = { model: provider.models.chat, tools: { search }, prompt: 'Tea?', stopWhen: isStepCount(9) }
      const result = durable(ctx).streamText(settings)
      for await (const part of result.stream) {
        if (part.type !== 'tool-result' || part.dynamic) continue
        if (part.output === 'loading' || !part.preliminary) outputs.push(part.output)
        seen.resolve()
      }
      return await result.text
    })
    assert.deepEqual([value, outputs], ['Found: page a', ['loading', 'page a', 'loading', 'page a']])
  })

  it('fail the job at once with a result that cannot be stored', async () => {
    await using provider = await mockProvider(researcher(['a']))
    let calls = 0
    const tools = searchTool(() => {
      const page = { calls: ++calls, self: {} }
      return Object.assign(page, { self: page })
    })
    const job = await run((_, ctx) => ask(durable(ctx), 'stream', { model: provider.models.chat, tools }))
    assert.deepEqual([(await job.failure()).code, calls, provider.requests.length], ['ERR_UNREPRESENTABLE', 1, 1])
  })

  it('leave a tool without execute to the caller', async () => {
    await using provider = await mockProvider(researcher(['a']))
    const tools = { search: tool({ inputSchema: QUERY, outputSchema: QUERY }) }
    const { value, steps } = await twice(async (ctx) => {
      const { staticToolCalls } = await durable(ctx).generateText({
        model: provider.models.chat,
        tools,
        prompt: 'Tea?'
      })
      return staticToolCalls[0]!.input.query
    })
    assert.deepEqual([value, steps.length], ['a', 2])
  })
})
