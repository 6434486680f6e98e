import assert from 'node:assert/strict'
import { isStepCount, type ModelMessage, Output, simulateReadableStream, ToolLoopAgent, tool } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { z } from 'zod'
import { digest } from '../../src/ai/digest.ts'
import { durable } from '../../src/ai/index.ts'
import { ask, MODES, QUERY, researcher, searchTool, useJobs } from './kit.ts'
import { APIS } from './models.ts'
import { mockProvider, TOKENS } from './provider.ts'

const numbered = ({ number }: { number: number }) => ({ tokens: ['answer ', String(number)] })

describe('a replay of AI SDK calls', () => {
  const { run, twice } = useJobs()

  for (const mode of MODES) {
    for (const api of APIS) {
      it(`repeats no call of a tool loop, and has the same messages and ids: ${mode}, ${api}`, async () => {
        const plan = researcher(['a', 'b'], ['a'])
        const headers = { 'x-request-id': 'r1', 'set-cookie': 'secret' }
        await using provider = await mockProvider((request) => ({ ...plan(request), thinking: 'Hm.', headers }))
        let searches = 0
        const tools = searchTool((query) => ({ title: `page ${query}${++searches}`, at: new Date(), no: undefined }))
        const job = await twice(async (ctx) => {
          const model = provider.models[api]
          const changing = { headers: { 'x-attempt': String(ctx.attempt) }, abortSignal: new AbortController().signal }
          const settings = { model, tools, prompt: 'Which tea?', stopWhen: isStepCount(9), ...changing }
          const result = await durable(ctx)[`${mode}Text`](settings)
          const steps = (await result.steps).map(({ response, usage, providerMetadata }) => [
            response,
            usage,
            providerMetadata
          ])
          return { text: await result.text, steps, headers: (await result.response).headers }
        })
        assert.equal(job.value.text, 'Found: page a1, page b2, page a3')
        assert.deepEqual([provider.requests.length, searches], [3, 3])
        assert.deepEqual([job.value.headers!['x-request-id'], job.value.headers!['set-cookie']], ['r1', undefined])
        if (api === 'messages') assert.match(provider.requests[2]!.body, /signature_1.*signature_2/)
        assert.deepEqual((await job.record()).usage, { tokens: 3 * TOKENS })
        assert.equal((await job.shown()).join(''), mode === 'stream' ? job.value.text : '')
      })
    }

    it(`gives identical requests their own answers, in a loop and in parallel: ${mode}`, async () => {
      await using provider = await mockProvider(numbered)
      const { value } = await twice(async (ctx) => {
        const once = () => ask(durable(ctx), mode, { model: provider.models.chat })
        return [await once(), await once(), ...(await Promise.all([once(), once(), once()]))]
      })
      assert.deepEqual([new Set(value).size, provider.requests.length], [5, 5])
    })

    it(`keeps the tools of two conversations apart, although their calls are equal: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['account']))
      const job = await run(async (_, ctx) => {
        const about = (instructions: string) =>
          ask(durable(ctx), mode, {
            model: provider.models.chat,
            instructions,
            tools: searchTool(() => `page ${instructions}`)
          })
        if (ctx.attempt > 1) return [await about('bob'), await about('ann')]
        await about('ann')
        return ctx.postpone(0)
      })
      assert.deepEqual(await job.result(), ['Found: page bob', 'Found: page ann'])
      assert.equal(provider.requests.length, 4)
    })

    it(`asks again after an answer that does not fit the output's schema: ${mode}`, async () => {
      await using provider = await mockProvider(({ number }) => ({
        tokens: ['{"cups":', number === 1 ? '"two"}' : '2}']
      }))
      const output = Output.object({ schema: z.object({ cups: z.number() }) })
      const job = await twice(async (ctx) => {
        const result = await durable(ctx)[`${mode}Text`]({ model: provider.models.responses, prompt: 'Tea?', output })
        return (await result.output).cups
      })
      assert.deepEqual([job.value, provider.requests.length], [2, 2])
      assert.deepEqual((await job.record()).usage, { tokens: 2 * TOKENS })
    })

    it(`covers an agent, with the model and tools that its callbacks choose: ${mode}`, async () => {
      await using provider = await mockProvider(researcher(['a']))
      let searches = 0
      const agent = new ToolLoopAgent({
        model: provider.models.chat,
        tools: searchTool(() => 'unused'),
        callOptionsSchema: z.object({ user: z.string() }),
        prepareCall: (call) => ({ ...call, tools: searchTool(() => `page ${call.options.user}${++searches}`) }),
        prepareStep: ({ stepNumber }) => (stepNumber === 1 ? { model: provider.models.messages } : undefined)
      })
      const { value, steps } = await twice(async (ctx) => {
        const result = await durable(ctx)
          .agent(agent)
          [mode]({ prompt: 'Which tea?', options: { user: 'ann' } })
        return await result.text
      })
      assert.deepEqual([value, provider.requests.length], ['Found: page ann1', 2])
      assert.deepEqual(
        steps.map(({ name }) => name.replaceAll(/ \w{20}/g, '')),
        ['/round 1', '/tool search', '/round 2', ''].map((name) => `${mode}Text${name}`)
      )
      assert.deepEqual(
        provider.requests.map(({ body }) => JSON.parse(body).model),
        ['gpt-4o', 'claude-sonnet-4-5']
      )
    })

    it(`has the same approval id, and runs the approved tool once: ${mode}`, async () => {
      const plan = researcher(['free'], ['paid'])
      await using provider = await mockProvider((request) => ({ tokens: ['Wait', '.'], ...plan(request) }))
      const searches: string[] = []
      const execute = ({ query }: { query: string }) => searches.push(query) && `page ${query}`
      const tools = { search: tool({ inputSchema: QUERY, execute, needsApproval: ({ query }) => query === 'paid' }) }
      const work = async (ctx: Parameters<typeof durable>[0]) => {
        const messages: ModelMessage[] = [{ role: 'user', content: 'Which tea?' }]
        const settings = { model: provider.models.messages, tools, messages, stopWhen: isStepCount(9) }
        const first = await durable(ctx)[`${mode}Text`](settings)
        const { approvalId } = (await first.content).find((part) => part.type === 'tool-approval-request')!
        messages.push(...(await first.responseMessages))
        messages.push({ role: 'tool', content: [{ type: 'tool-approval-response', approvalId, approved: true }] })
        return { approvalId, text: await (await durable(ctx)[`${mode}Text`](settings)).text }
      }
      const { value } = await twice(work)
      assert.deepEqual([value.text, searches], ['Found: page free, page paid', ['free', 'paid']])
      assert.notEqual((await twice(work)).value.approvalId, value.approvalId)
    })

    it(`tells files apart by their bytes or URL, and stores no request: ${mode}`, async () => {
      await using provider = await mockProvider(numbered)
      const image = (last: number) => Buffer.concat([Buffer.alloc(1_000_000), Buffer.of(last)])
      const job = await run(async (_, ctx) => {
        const urls = [new URL('/a.png', provider.url), new URL('/b.png', provider.url)]
        const files =
          ctx.attempt === 1 ? [image(1), urls[0]!] : [image(2), urls[1]!, new Uint8Array(image(1)), urls[0]!]
        const texts: string[] = []
        for (const data of files) {
          const prompt: ModelMessage[] = [{ role: 'user', content: [{ type: 'file', mediaType: 'image/png', data }] }]
          texts.push(await ask(durable(ctx), mode, { model: provider.models.responses, prompt }))
        }
        return ctx.attempt === 1 ? ctx.postpone(0) : texts
      })
      assert.deepEqual(await job.result(), ['answer 3', 'answer 4', 'answer 1', 'answer 2'])
      for (const { bytes } of (await job.record()).steps!) assert(bytes < 4_000, `A step has ${bytes} bytes.`)
    })

    it(`has the generated files and the sources: ${mode}`, async () => {
      const url = new URL('http://127.0.0.1/never-fetched.png')
      const content = [
        { type: 'file', mediaType: 'image/png', data: { type: 'data', data: Uint8Array.of(1, 2) } },
        { type: 'file', mediaType: 'image/png', data: { type: 'url', url } },
        { type: 'source', sourceType: 'url', id: 's', url: url.href }
      ] as const
      const end = { finishReason: { unified: 'stop' }, usage: { inputTokens: {}, outputTokens: {} } }
      const model = new MockLanguageModelV4({
        doGenerate: { content, warnings: [], ...end } as never,
        doStream: { stream: simulateReadableStream({ chunks: [...content, { type: 'finish', ...end }] as never }) }
      })
      const { value, record } = await twice(async (ctx) => {
        const result = await durable(ctx)[`${mode}Text`]({
          model,
          prompt: 'Draw.',
          experimental_download: async (files) =>
            files.map(({ url }) => ({ data: Buffer.from(url.pathname), mediaType: 'image/png' }))
        })
        return [(await result.files).map(({ base64 }) => atob(base64)), (await result.sources).length]
      })
      assert.deepEqual(value, [['\x01\x02', '/never-fetched.png'], 1])
      assert.equal(model.doGenerateCalls.length + model.doStreamCalls.length, 1)
      // The model gives no figures, so the call counts an estimate for its two files and its text.
      assert.deepEqual((await record()).usage, { tokens: 513 })
    })
  }

  it('asks again if the request has changed and nothing has followed its answer, and the record names the wasted call', async () => {
    await using provider = await mockProvider(numbered)
    const job = await run(async (_, ctx) => {
      const text = await ask(durable(ctx), 'generate', { model: provider.models.chat, prompt: `${performance.now()}` })
      return ctx.attempt === 1 ? ctx.postpone(0) : text
    })
    assert.equal(await job.result(), 'answer 2')
    const { steps, unreachedSteps } = await job.record()
    assert.deepEqual(unreachedSteps, [steps![0]!.name, steps![1]!.name])
  })

  it('continues a conversation that has a name after a change of its prompt and model', async () => {
    const plan = researcher(['a'], ['b'])
    await using provider = await mockProvider((request) => (request.number === 2 ? { status: 400 } : plan(request)))
    let searches = 0
    const tools = searchTool((query) => `page ${query}${++searches}`)
    const job = await run(async (_, ctx) => {
      const ai = durable(ctx, { name: 'research' })
      const { chat, messages } = provider.models
      if (ctx.attempt > 1) return await ask(ai, 'stream', { model: messages, tools, instructions: 'Be brief.' })
      return await ask(ai, 'stream', { model: chat, tools, prompt: 'Any other question' })
    })
    assert.equal(await job.result(), 'Found: page a1, page b2')
    assert.deepEqual(
      provider.requests.map(({ body }) => body.includes('Be brief.')),
      [false, false, true, true]
    )
  })

  it('finds the steps of earlier releases, because the digest of a request stays the same', () => {
    const request = {
      prompt: [{ data: Uint8Array.of(1), url: new URL('http://127.0.0.1/') }],
      seed: 1,
      topK: undefined
    }
    assert.equal(digest('openai.chat', request), 'd6903047f7837b0201f2')
    assert.equal(digest({ a: 1, b: '\ud83c' }), digest({ b: '\ufffd', a: 1 }))
    assert.equal(digest({ '\ud83c': 1, '\ue000': 2 }), digest({ '\ufffd': 1, '\ue000': 2 }))
    assert.notEqual(digest(new Set([1n])), digest(new Set([2n])))
  })
})
