import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { simulateReadableStream, streamText } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { durable } from '../../src/ai/index.ts'
import { Recording } from '../../src/ai/recording.ts'
import { until } from '../kit/until.ts'
import { ask, MODES, NEVER, useJobs } from './kit.ts'
import { APIS } from './models.ts'
import { mockProvider } from './provider.ts'

const QUICK = { retryDelay: 10, maxRetryDelay: 10 }
const LONG_TEXT = 'word'.repeat(500)

/** Each call takes a moment, and uses 1,000 tokens. */
function pricedModel() {
  const usage = { inputTokens: { total: 900 }, outputTokens: { total: 100 } }
  const answer = { content: [{ type: 'text', text: 'Tea.' }], finishReason: { unified: 'stop' }, usage, warnings: [] }
  return new MockLanguageModelV4({ doGenerate: () => delay(20, answer as never) })
}

describe('the spending of durable()', () => {
  const { run, node, front } = useJobs()

  const dollars = { used: ({ totalTokens }) => ({ dollars: totalTokens / 1_000 }) }
  for (const [budget, options] of [
    [{ tokens: 3_000 }, {}],
    [{ dollars: 3 }, dollars]
  ]) {
    it(`keeps a budget of ${JSON.stringify(budget)} with parallel calls and no estimate`, async () => {
      const model = pricedModel()
      const pages = Array.from({ length: 30 }, (_, page) => `Page ${page}.`)
      const job = await run(
        (_, ctx) => Promise.all(pages.map((prompt) => ask(durable(ctx, options), 'generate', { model, prompt }))),
        { budget }
      )
      assert.equal((await job.failure()).code, 'ERR_BUDGET_EXCEEDED')
      assert.deepEqual([model.doGenerateCalls.length, (await job.record()).totalUsage], [3, budget])
    })
  }

  it('fails no job whose real use fits, although its estimates exceed the budget and the rate', async () => {
    const model = pricedModel()
    const settings = (prompt) => ({ model, prompt, maxOutputTokens: 100_000 })
    const job = await run(
      async (_, ctx) => {
        await node().jobs.limit({ agent: job.agent, resource: 'tokens' }, { rate: 3_000, per: 86_400_000 })
        await Promise.all(['a', 'b', 'c'].map((prompt) => ask(durable(ctx), 'generate', settings(prompt))))
        return ctx.step('save', () => 'saved')
      },
      { budget: { tokens: 3_000 } }
    )
    assert.equal(await job.result(), 'saved')
  })

  for (const api of APIS) {
    it(`counts the output of a broken stream, and buys it nine times at most: ${api}`, async () => {
      await using provider = await mockProvider(() => ({ tokens: [LONG_TEXT], fault: 'overloaded' }))
      const work = (_, ctx) => ask(durable(ctx), 'stream', { model: provider.models[api] })
      const capped = await run(work, { budget: { tokens: 1_400 }, ...QUICK })
      assert.equal((await capped.failure()).code, 'ERR_BUDGET_EXCEEDED')
      assert.equal(provider.requests.length, 3)
      await (await run(work, QUICK)).failure()
      assert.equal(provider.requests.length, 3 + 9)
    })
  }

  for (const mode of MODES) {
    it(`counts nothing for refusals, which keep their free retries: ${mode}`, async () => {
      await using provider = await mockProvider(({ number }) => (number > 11 ? { tokens: ['Tea.'] } : { status: 503 }))
      const work = (_, ctx) => ask(durable(ctx), mode, { model: provider.models.chat, prompt: LONG_TEXT })
      const job = await run(work, { budget: { tokens: 100 }, ...QUICK })
      assert.deepEqual([await job.result(), (await job.record()).usage], ['Tea.', { tokens: 15 }])
    })
  }

  it('counts a guess for a lost answer, which fails the job only if that goes on', async () => {
    const losing = (losses) => {
      const model = pricedModel()
      const answer = model.doGenerate
      const reset = new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } })
      model.doGenerate = (request) => (losses-- > 0 ? Promise.reject(reset) : answer(request))
      const work = (_, ctx) => ask(durable(ctx), 'generate', { model, maxOutputTokens: 100_000 })
      return run(work, { budget: { tokens: 2_000 }, ...QUICK })
    }
    const [once, always] = [await losing(1), await losing(Infinity)]
    assert.deepEqual([await once.result(), (await once.record()).usage], ['Tea.', { tokens: 1_500 }])
    assert.deepEqual([(await always.failure()).code, (await always.record()).attempts], ['ERR_BUDGET_EXCEEDED', 5])
  })

  it('counts what a cancelled stream has produced', async () => {
    await using provider = await mockProvider(() => ({ tokens: [LONG_TEXT], pause: () => NEVER }))
    const job = await run((_, ctx) => ask(durable(ctx), 'stream', { model: provider.models.chat }))
    await until('the first token', async () => (await job.record()).progress !== undefined)
    await node().jobs.cancel(job.agent, job.id)
    await until('the usage', async () => Math.abs((await job.record()).usage!.tokens! - 500) < 10)
  })

  it('reaches the fallback of every job while a model answers 429, and holds only for an error that is let through', async () => {
    await using provider = await mockProvider(({ body }) =>
      body.includes('busy') ? { status: 429, headers: { 'retry-after': '600' } } : { tokens: ['Tea.'] }
    )
    const { chat, messages } = provider.models
    const job = await run(({ id }, ctx) =>
      ask(durable(ctx), 'generate', { model: chat, prompt: 'busy' }).catch((error) =>
        id === 'last' ? Promise.reject(error) : ask(durable(ctx), 'generate', { model: messages })
      )
    )
    const send = (id) => front().send(job.agent, null, { id, type: 'work', durable: 'replicated' })
    const holds = async () => (await node().jobs.limits()).find(({ agent }) => agent === job.agent)?.holds
    await job.result()
    await send('next')
    assert.deepEqual(
      [await node().jobs.result(job.agent, 'next', { timeout: 20_000 }), await holds()],
      ['Tea.', undefined]
    )
    await send('last')
    await until('the hold', async () => (await holds()) !== undefined)
  })

  it("does not hold a fallback with `uses` for another model's 429", async () => {
    await using provider = await mockProvider(({ number }) =>
      number === 1 ? { status: 429, headers: { 'retry-after': '600' } } : { tokens: ['Tea.'] }
    )
    const { chat, messages } = provider.models
    const uses = { tokens: 100 }
    const job = await run((_, ctx) =>
      ask(durable(ctx, { uses }), 'generate', { model: chat }).catch(() =>
        ask(durable(ctx, { uses }), 'generate', { model: messages })
      )
    )
    assert.equal(await job.result(), 'Tea.')
    const { holds } = (await node().jobs.limits()).find(({ agent }) => agent === job.agent)!
    assert.partialDeepStrictEqual(holds, [{ provider: `${chat.provider} ${chat.modelId}` }])
  })
})

describe('an error event in a stream [fast]', () => {
  it('gets the status and the verdict that the SDK gives it', async () => {
    const fields = [
      ...['status', 'statusCode', 'status_code', 'code'].flatMap((key) =>
        [400, 409, '429', 503, 'none'].map((value) => ({ [key]: value }))
      ),
      ...['Overloaded', 'model overloaded', 'Internal Server Error', 'Service Unavailable', 'Overloaded!'].map(
        (message) => ({ message })
      ),
      ...[{ isRetryable: true }, { is_retryable: true }, { isRetryable: false, status: 503 }]
    ].map((more) => ({ message: 'failed', ...more }))
    for (const event of fields.flatMap((error) => [error, { error }, { response: { error } }])) {
      const part = { type: 'error', error: event } as const
      const model = new MockLanguageModelV4({ doStream: { stream: simulateReadableStream({ chunks: [part] }) } })
      const errors: object[] = []
      await streamText({
        model,
        prompt: 'Tea?',
        maxRetries: 0,
        onError: ({ error }) => void errors.push(error)
      }).consumeStream()
      const { message, statusCode, isRetryable } = errors[0]
      assert.throws(() => new Recording().add(part), { message, statusCode, isRetryable }, JSON.stringify(event))
    }
  })
})
