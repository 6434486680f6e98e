import assert from 'node:assert/strict'
import { isStepCount, simulateReadableStream, smoothStream, ToolLoopAgent } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { durable } from '../../src/ai/index.ts'
import { until } from '../kit/until.ts'
import { ask, MODES, NEVER, researcher, searchTool, useJobs } from './kit.ts'
import { APIS } from './models.ts'
import { mockProvider } from './provider.ts'

const TOKENS = ['Try ', 'sencha.']

describe('failures of a durable model', () => {
  const { run, submit, twice, node } = useJobs()

  /** Only a transient error gets a retry. */
  const FREE_RETRIES = { maxRetries: 0, retryFor: 60_000 }

  for (const mode of MODES) {
    it(`make one request in an attempt, and the job waits for a long Retry-After: ${mode}`, async () => {
      await using provider = await mockProvider(() => ({ status: 429, headers: { 'retry-after': '600' } }))
      const job = await run((_, ctx) => ask(durable(ctx), mode, { model: provider.models.messages }), FREE_RETRIES)
      await until('the job waits', async () => (await job.record()).state === 'scheduled')
      assert(Number((await job.record()).dueAt) > Date.now() + 500_000)
      assert.equal(provider.requests.length, 1)
    })

    it(`stay transient behind the SDK's own retries, and repeat no earlier round: ${mode}`, async () => {
      const plan = researcher(['a'])
      await using provider = await mockProvider((request) =>
        [2, 3, 4].includes(request.number) ? { status: 503, headers: { 'retry-after-ms': '1' } } : plan(request)
      )
      let searches = 0
      const settings = { model: provider.models.chat, tools: searchTool(() => `page ${++searches}`), maxRetries: 1 }
      const job = await run((_, ctx) => ask(durable(ctx), mode, settings), FREE_RETRIES)
      assert.equal(await job.result(), 'Found: page 1')
      assert.equal(provider.requests.length, 5)
      assert.match((await job.record()).history![0]!.error!.message, mode === 'generate' ? /after 2 attempts/ : /No\./)
    })

    it(`reach a catch block with their status, and its fallback stands after a later failure: ${mode}`, async () => {
      await using provider = await mockProvider(({ number }) => (number === 1 ? { status: 400 } : { tokens: TOKENS }))
      const { chat, messages } = provider.models
      const statuses: unknown[] = []
      const job = await run(async (_, ctx) => {
        const text = await ask(durable(ctx), mode, { model: chat }).catch(({ statusCode }) => {
          statuses.push(statusCode)
          return ask(durable(ctx), mode, { model: messages })
        })
        return await ctx.step('save', () => (ctx.attempt === 1 ? Promise.reject(new Error('no disk')) : text))
      })
      assert.deepEqual([await job.result(), statuses, provider.requests.length], ['Try sencha.', [400, 400], 2])
    })

    it(`include the SDK's timeout, which is transient: ${mode}`, async () => {
      const hang = { tokens: TOKENS, pause: () => NEVER }
      await using provider = await mockProvider(({ number }) =>
        number > 1 ? { tokens: TOKENS } : mode === 'stream' ? hang : NEVER
      )
      const job = await run(
        (_, ctx) => ask(durable(ctx), mode, { model: provider.models.chat, timeout: ctx.attempt === 1 ? 300 : 60_000 }),
        FREE_RETRIES
      )
      assert.deepEqual([await job.result(), (await job.record()).attempts], ['Try sencha.', 2])
    })

    it(`include a cancellation, which aborts the request: ${mode}`, async () => {
      await using provider = await mockProvider(() =>
        mode === 'stream' ? { tokens: TOKENS, pause: () => NEVER } : NEVER
      )
      let code: unknown
      const job = await run((_, ctx) =>
        ask(durable(ctx), mode, { model: provider.models.chat }).catch((error) => (code = error.code))
      )
      await until('the request', () => provider.requests.length === 1)
      await node().jobs.cancel(job.agent, job.id)
      await until('the abort', () => provider.requests[0]!.isAborted && code !== undefined)
      assert.deepEqual([code, (await job.record()).state], ['ERR_ABORTED', 'cancelled'])
    })
  }

  for (const api of APIS) {
    for (const fault of ['overloaded', 'reset', 'end'] as const) {
      it(`within a stream are transient, and a follower sees each token once: ${api}, ${fault}`, async () => {
        const plan = researcher(['a'])
        const pause = () => until('progress', async () => (await job.record()).progress === 'Lost')
        await using provider = await mockProvider((request) =>
          request.number === 2 ? { tokens: ['Lost', '!'], pause, fault } : { tokens: ['Wait. '], ...plan(request) }
        )
        const settings = { model: provider.models[api], tools: searchTool(() => 'page a'), maxRetries: 2 }
        const job = await run((_, ctx) => ask(durable(ctx), 'stream', settings), FREE_RETRIES)
        assert.equal(await job.result(), 'Found: page a')
        assert.equal((await job.shown()).join(''), 'Wait. Found: page a')
        assert.deepEqual([provider.requests.length, (await job.record()).attempts], [3, 2])
      })
    }
  }

  it('include an answer that ends with an error, and a stream that an older provider ends without a reason', async () => {
    const usage = { inputTokens: {}, outputTokens: {} }
    const finish = (unified: string) => [{ type: 'finish', finishReason: { unified }, usage }]
    const ends = [[], finish('other'), finish('error'), finish('length')]
    const text = [
      { type: 'text-start', id: '0' },
      { type: 'text-delta', id: '0', delta: 'Try' }
    ]
    const doStream = ends.map((end) => ({ stream: simulateReadableStream({ chunks: [...text, ...end] as never[] }) }))
    const model = new MockLanguageModelV4({ doStream })
    const job = await run((_, ctx) => ask(durable(ctx), 'stream', { model }), { ...FREE_RETRIES, maxRetries: 1 })
    assert.deepEqual([await job.result(), model.doStreamCalls.length], ['Try', ends.length])
  })

  it('include an answer that is too large to store, which is not paid for twice [slow]', async () => {
    await using provider = await mockProvider(() => ({ tokens: Array(17).fill('x'.repeat(2 ** 20)) }))
    const job = await run((_, ctx) => ask(durable(ctx, { progress: false }), 'stream', { model: provider.models.chat }))
    assert.deepEqual([(await job.failure()).code, provider.requests.length], ['ERR_MESSAGE_TOO_LARGE', 1])
  })

  it('reach every way to read a stream, and onError but not onEnd', async () => {
    await using provider = await mockProvider(() => ({ tokens: TOKENS, fault: 'overloaded' }))
    const callbacks: string[] = []
    const job = await run(async (_, ctx) => {
      const start = () =>
        durable(ctx).streamText({
          model: provider.models.messages,
          prompt: 'Tea?',
          experimental_transform: smoothStream({ delayInMs: null }),
          onError: () => void callbacks.push('error'),
          onEnd: () => void callbacks.push('end')
        })
      const outcomes = await Promise.allSettled([
        start().text,
        start().consumeStream(),
        Array.fromAsync(start().textStream),
        Array.fromAsync(start().toUIMessageStream())
      ])
      return outcomes.map((outcome) => outcome.status === 'rejected' && outcome.reason.type)
    })
    assert.deepEqual(await job.result(), Array(4).fill('overloaded_error'))
    assert.deepEqual(callbacks, Array(4).fill('error'))
  })

  it("include an error between the rounds of an agent's stream", async () => {
    await using provider = await mockProvider(researcher(['a']))
    const agent = new ToolLoopAgent({
      model: provider.models.chat,
      tools: searchTool(() => 'page a'),
      stopWhen: isStepCount(9),
      prepareStep: ({ stepNumber }) => (stepNumber === 1 ? assert.fail('No context.') : undefined)
    })
    const { value } = await twice(async (ctx) => {
      const { text } = await durable(ctx).agent(agent).stream({ prompt: 'Tea?' })
      return await text.then(String, ({ message }) => message)
    })
    assert.equal(value, 'No context.')
  })

  it('do not include a stop that cuts a stream off: the handler sees nothing, and the next worker asks again', async () => {
    await using provider = await mockProvider(({ number }) => ({ tokens: TOKENS, pause: () => number === 1 && NEVER }))
    const ended: number[] = []
    const job = await submit({ maxRetries: 0 })
    const work: Parameters<typeof job.deploy>[0] = (_, ctx) =>
      ask(durable(ctx), 'stream', { model: provider.models.chat, abortSignal: ctx.signal }).finally(() =>
        ended.push(ctx.attempt)
      )
    await using old = await job.deploy(work, 1_000)
    await until('the first token', async () => (await job.record()).progress !== undefined)
    await old.stop()
    await using _ = await job.deploy(work)
    assert.deepEqual([await job.result(), ended, provider.requests[0]!.isAborted], ['Try sencha.', [2], true])
    assert.equal((await job.shown()).join(''), 'Try sencha.')
  })
})
