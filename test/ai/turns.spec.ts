import assert from 'node:assert/strict'
import { createUIMessageStream, isStepCount, Output, readUIMessageStream, smoothStream, toUIMessageStream } from 'ai'
import { z } from 'zod'
import { durable } from '../../src/ai/index.ts'
import { MODES } from './kit.ts'
import { answerOf, call, chatMesh, mockModel, numberingModel, outage, text, toolOf } from './simulated.ts'

const stopWhen = isStepCount(9)

describe('the turns of a durable chat', () => {
  let kit: Awaited<ReturnType<typeof chatMesh>>
  let effects: unknown[]
  beforeEach(async () => {
    kit = await chatMesh()
    effects = []
  })
  afterEach(() => kit[Symbol.asyncDispose]())

  const pause = () => kit.mesh.sleep(100)
  const smoothed = () => smoothStream({ _internal: { delay: () => kit.mesh.sleep(300) } })
  const stopSignal = (ctx) => {
    const stop = new AbortController()
    ctx.waitFor('stop').then(
      () => stop.abort(),
      () => {}
    )
    return stop.signal
  }
  const streamed = () => kit.until(async () => (await kit.record()).progress !== undefined)

  for (const mode of MODES) {
    it(`run no callback, transform or download again in later turns: ${mode}`, async () => {
      const model = numberingModel()
      const note = (name: string, value?: unknown) => () => effects.push(name) && value
      await kit.start(async (ctx) => {
        for (let turn = 0; turn < 3; turn++) {
          const file = { type: 'file', mediaType: 'image/png', data: new URL('http://127.0.0.1/never-fetched.png') }
          await answerOf(ctx, mode, {
            model,
            prompt: [{ role: 'user', content: [text((await ctx.waitFor('message')).data), file] }],
            prepareStep: note('prepare'),
            experimental_download: async (files) => files.map(note('download', { data: Uint8Array.of(1) })),
            experimental_transform: () => note('transform', new TransformStream())(),
            onEnd: note('end')
          })
        }
      })
      for (const message of 'abc')
        await kit
          .parked()
          .then(() => kit.notify('message', message))
          .then(() => kit.mesh.advance(3_000))
      await kit.result()
      const turn = [...(mode === 'stream' ? ['transform'] : []), 'download', 'end', 'prepare']
      assert.deepEqual(effects.sort(), [...turn, ...turn, ...turn].sort())
    })

    const FAILURES = {
      'a transient error': () => () => Promise.reject(outage()),
      'the error of a step': (ctx) => () => ctx.step('save', () => assert.fail('No such table.'))
    }
    for (const [title, failing] of Object.entries(FAILURES))
      it(`run a callback again after ${title}, and do not ask again: ${mode}`, async () => {
        const model = numberingModel()
        await kit.start((ctx) => {
          const onEnd = ctx.attempt === 1 ? failing(ctx) : () => effects.push('end')
          return answerOf(ctx, mode, { model, prompt: 'tea', onEnd, onStepEnd: () => effects.push('round') })
        })
        assert.deepEqual([await kit.result(), effects], ['tea: 1', ['round', 'end']])
      })

    it(`go on after any other error of a callback, with an event: ${mode}`, async () => {
      await kit.start((ctx) =>
        answerOf(ctx, mode, { model: numberingModel(), prompt: 'tea', onEnd: () => assert.fail('Oops.') })
      )
      assert.equal(await kit.result(), 'tea: 1')
      assert.match(kit.eventsOf('job-result-dropped')[0].message, /onEnd has thrown.*Oops/)
    })

    it(`save an answer that has used the budget up: ${mode}`, async () => {
      const onEnd = () => effects.push('end')
      await kit.start((ctx) => answerOf(ctx, mode, { model: numberingModel(), prompt: 'tea', onEnd }), {
        budget: { tokens: 5 }
      })
      assert.deepEqual([await kit.result(), effects], ['tea: 1', ['end']])
    })

    it(`ask again for an answer without the required tool: ${mode}`, async () => {
      const model = mockModel((_, count) => [count === 1 ? text('Sure.') : call('route')])
      const tools = { route: toolOf(() => effects.push('route')) }
      await kit.start((ctx) =>
        answerOf(ctx, mode, { model, prompt: 'tea', tools, toolChoice: 'required', stopWhen: isStepCount(1) })
      )
      await kit.result()
      assert.deepEqual([effects, model.requests.length], [['route'], 2])
    })

    it(`give the model any result of a tool that the SDK accepts: ${mode}`, async () => {
      const result = () => ({
        at: new Date('unknown'),
        ok: new Date(0),
        list: [() => 1],
        id: Symbol(),
        body: new Response('')
      })
      const model = numberingModel()
      await kit.start((ctx) => answerOf(ctx, mode, { model, prompt: 'tea', tools: { read: toolOf(result) } }))
      await kit.result()
      assert.equal(JSON.stringify(model.requests[1].prompt.at(-1).content[0].output.value), JSON.stringify(result()))
    })

    it(`replay a call from its rounds if its result is too large to copy [slow]: ${mode}`, async () => {
      const model = mockModel(({ prompt }) =>
        prompt.length === 1 ? [1, 2, 3].map((id) => call('read', id)) : [text('Done.')]
      )
      const read = toolOf(() => String(effects.push('read')).repeat(6 * 2 ** 20))
      await kit.start(async (ctx) => {
        const answer = await answerOf(ctx, mode, {
          model,
          prompt: 'tea',
          tools: { read },
          onEnd: () => effects.push('end')
        })
        return (await ctx.waitFor('approve')) && answer
      })
      await kit.parked()
      await kit.notify('approve')
      assert.deepEqual(
        [await kit.result(), effects, model.requests.length],
        ['Done.', ['read', 'read', 'read', 'end'], 2]
      )
    })

    it(`park in a tool although their preparation has taken long: ${mode}`, async () => {
      await kit.start((ctx) => {
        const tools = { ask: toolOf(() => ctx.waitFor('approve')) }
        return answerOf(ctx, mode, {
          model: numberingModel(),
          prompt: 'tea',
          tools,
          prepareStep: () => kit.mesh.sleep(500)
        })
      })
      await kit.parked()
      assert.deepEqual((await kit.record()).waitingFor?.notifications, ['approve'])
    })

    for (const replays of [true, false])
      it(`end the wait of a tool at a stop, so that a later approval charges nothing: ${mode}, replay ${replays}`, async () => {
        await using own = await chatMesh({ replays })
        await own.start(async (ctx) => {
          const charge = toolOf(async () => {
            await ctx.waitFor('approve').catch(() => {})
            await ctx.step('charge', () => effects.push('charge'))
          })
          const settings = { model: numberingModel(), prompt: 'tea', tools: { charge }, abortSignal: stopSignal(ctx) }
          const outcome = await answerOf(ctx, mode, settings).catch(({ name }) => name)
          return (await ctx.waitFor('end')) && outcome
        })
        await own.parked()
        await own.notify('stop')
        await own.until(async () => (await own.record()).waitingFor?.notifications.join() === 'end')
        for (const name of ['approve', 'end']) await own.notify(name)
        assert.deepEqual([await own.result(), effects], ['AbortError', []])
      })

    it(`end at a stop during an outage: ${mode}`, async () => {
      const model = mockModel(() => [Object.assign(outage(), { headers: { 'retry-after': '600' } })])
      await kit.start((ctx) =>
        answerOf(ctx, mode, { model, prompt: 'tea', abortSignal: stopSignal(ctx) }).catch((error) =>
          error.name === 'AbortError' ? 'stopped' : Promise.reject(error)
        )
      )
      await kit.parked()
      await kit.notify('stop')
      assert.deepEqual([await kit.result(10_000), model.requests.length], ['stopped', 1])
    })
  }

  for (const end of ['a stop', 'a stop that the handler does not await', 'an error'])
    it(`keep the partial text after ${end}, through a replay and a retry`, async () => {
      const model = mockModel(() => [text('a b c d e f '), new Error('Broken.')], pause)
      const texts = new Set<string>()
      await kit.start(async (ctx) => {
        const stop = new AbortController()
        const onAbort = () => void effects.push('abort')
        const { textStream } = durable(ctx).streamText({ model, prompt: 'tea', abortSignal: stop.signal, onAbort })
        let content = ''
        const reading = (async () => {
          for await (const delta of textStream) content += delta
        })().catch(() => {})
        if (await Promise.race([reading, ctx.waitFor('stop')])) stop.abort()
        if (!end.endsWith('await')) await reading
        texts.add(content)
        await ctx.step('save', () => content)
        if (ctx.attempt === 1 && end === 'a stop') throw new Error('The database is down.')
        await ctx.sleep('later', 5_000)
        return content
      })
      await streamed()
      if (end !== 'an error') await kit.notify('stop')
      const content = await kit.result()
      assert.match(content as string, end === 'an error' ? /^a b c d e f $/ : /^a (b )?$/)
      assert.deepEqual(
        [[...texts], model.requests.length, effects],
        [[content], 1, end === 'an error' ? [] : ['abort']]
      )
    })

  it('show followers all the text of a stopped answer', async () => {
    await kit.start(async (ctx) => {
      const settings = {
        model: mockModel(
          () => [text('tea '.repeat(999))],
          () => kit.mesh.sleep(5)
        ),
        prompt: 'tea',
        abortSignal: stopSignal(ctx)
      }
      await Array.fromAsync(durable(ctx).streamText(settings).textStream, (delta) => effects.push(delta)).catch(
        () => {}
      )
    })
    await streamed()
    await kit.notify('stop')
    assert.equal((await kit.shown()).join(''), effects.join(''))
  })

  it('ask again after a signal that has timed out', async () => {
    const model = numberingModel(pause)
    await kit.start((ctx) => {
      const timeout = new AbortController()
      if (ctx.attempt === 1)
        void kit.mesh.sleep(250).then(() => timeout.abort(new DOMException('Too slow.', 'TimeoutError')))
      return Array.fromAsync(
        durable(ctx).streamText({ model, prompt: 'tea', abortSignal: timeout.signal }).toUIMessageStream()
      )
    })
    assert.equal((await kit.result()).at(-1).type, 'finish')
    assert.deepEqual([(await kit.record()).attempts, model.requests.length], [2, 2])
  })

  it('end a UI message stream with an abort at a stop, and save all that was shown once', async () => {
    const model = mockModel(() => [text('1 2 3 4 5 6 7 8 '), call('pay')])
    await kit.start(async (ctx) => {
      const tools = { pay: toolOf(() => ctx.waitFor('approve')) }
      const settings = { model, prompt: 'buy', tools, abortSignal: stopSignal(ctx), experimental_transform: smoothed() }
      const onEnd = ({ isAborted, responseMessage }) => void effects.push([isAborted, responseMessage.parts[1].text])
      for await (const chunk of durable(ctx, { progress: false }).streamText(settings).toUIMessageStream({ onEnd }))
        ctx.progress(chunk)
      await ctx.sleep('later', 5_000)
    })
    await kit.parked()
    await kit.notify('stop')
    const shown = await kit.shown()
    assert.deepEqual([shown.map(({ delta }) => delta).join(''), shown.at(-1).type], ['1 2 3 4 5 6 7 8 ', 'abort'])
    assert.deepEqual(effects, [[true, '1 2 3 4 5 6 7 8 ']])
  })

  it('stop the call within a tool with the call around it', async () => {
    await kit.start((ctx) => {
      const ask = toolOf(async () => {
        const { stream } = durable(ctx).streamText({ model: mockModel(() => [text('a b c d ')], pause), prompt: 'tea' })
        effects.push((await Array.fromAsync(toUIMessageStream({ stream }))).at(-1)!.type)
      })
      const settings = { model: numberingModel(), prompt: 'tea', tools: { ask }, abortSignal: stopSignal(ctx) }
      return answerOf(ctx, 'generate', settings).catch(({ name }) => name)
    })
    await streamed()
    await kit.notify('stop')
    assert.deepEqual([await kit.result(2_000), effects], ['AbortError', ['abort']])
  })

  it('show smoothed text once around an approval', async () => {
    const model = mockModel(({ prompt }) =>
      prompt.length === 1 ? [text('1 2 3 4 5 6 7 8 '), call('pay')] : [text('9')]
    )
    await kit.start(async (ctx) => {
      const tools = { pay: toolOf(async () => (await ctx.waitFor('approve')).name) }
      const result = durable(ctx, { progress: false }).streamText({
        model,
        prompt: 'buy',
        tools,
        stopWhen,
        experimental_transform: smoothed()
      })
      for await (const delta of result.textStream) ctx.progress(delta)
    })
    await kit.parked()
    await kit.notify('approve')
    assert.equal((await kit.shown()).join(''), '1 2 3 4 5 6 7 8 9')
  })

  it('repeat the progress of onChunk in a retry, without calling it again', async () => {
    const model = mockModel(({ prompt }) => (prompt.length === 1 ? [text('1 2 3 '), call('pay')] : [text('4')]))
    await kit.start((ctx) => {
      const tools = { pay: toolOf(() => ctx.attempt === 1 && Promise.reject(outage())) }
      const onChunk = ({ chunk }) => chunk.type === 'text-delta' && ctx.progress(effects.push(chunk.text) && chunk.text)
      const settings = { model, prompt: 'buy', tools, stopWhen, onChunk, experimental_transform: smoothed() }
      return durable(ctx, { progress: false }).streamText(settings).text
    })
    assert.deepEqual([(await kit.shown()).join(''), effects.join('')], ['1 2 3 4', '1 2 3 4'])
  })

  it('replay the steps that a reader has made in the middle of a stream without a delay', async () => {
    const model = numberingModel(pause)
    await kit.start(async (ctx) => {
      const { stream } = durable(ctx).streamText({ model, prompt: 'tea', tools: { search: toolOf(pause) }, stopWhen })
      for await (const { type } of stream) if (type.startsWith('tool-')) await ctx.step('log', () => effects.push(type))
      await ctx.waitFor('end')
    })
    await kit.parked()
    await kit.notify('end')
    await kit.result(3_000)
    assert.deepEqual([effects.length, kit.eventsOf('job-replay-stalled')], [5, []])
  })

  it('run no tool once their only reader has left', async () => {
    const model = mockModel(() => [text('a b '), call('pay')], pause)
    await kit.start(async (ctx) => {
      const tools = { pay: toolOf(() => effects.push('pay')) }
      for await (const _ of durable(ctx).streamText({ model, prompt: 'tea', tools }).textStream) break
      await ctx.sleep('later', 5_000)
    })
    await kit.result()
    assert.deepEqual([effects, model.requests.length], [[], 1])
  })

  describe('whose stream breaks off', () => {
    const breaking = () =>
      mockModel((_, count) => (count === 1 ? [text('half '), outage()] : [text('the whole answer')]))
    const merged = (chunks) => createUIMessageStream({ execute: ({ writer }) => writer.merge(chunks) })
    const HELPERS = {
      'a merge': (result) => merged(result.toUIMessageStream()),
      'a merge beside consumeStream()': (result) => result.consumeStream() && merged(toUIMessageStream(result)),
      'readUIMessageStream()': (result) => readUIMessageStream({ stream: result.toUIMessageStream() })
    }
    for (const [title, helper] of Object.entries(HELPERS))
      for (const next of ['a return', 'a step', 'the end of a step'])
        it(`are retried although ${title} hides the error from ${next}`, async () => {
          const model = breaking()
          await kit.start(async (ctx) => {
            const read = async () =>
              JSON.stringify(await Array.fromAsync(helper(durable(ctx).streamText({ model, prompt: 'tea' }))))
            const all = await (next === 'the end of a step' ? ctx.step('read', read) : read())
            return next === 'a step' ? ctx.step('save', () => all) : all
          })
          assert.match((await kit.result()) as string, /answer/)
          assert.equal((await kit.record()).attempts, 2)
        })

    it('go on after a catch block, and after another model has answered', async () => {
      await kit.start(async (ctx) => {
        const start = () => durable(ctx).streamText({ model: breaking(), prompt: 'tea' })
        await Array.fromAsync(start().toUIMessageStream()).catch(() => ctx.step('log', () => {}))
        const awaited = start()
        await Array.fromAsync(merged(awaited.toUIMessageStream()))
        await Promise.resolve(awaited.text).catch(() => ctx.step('log', () => {}))
        await Array.fromAsync(merged(start().toUIMessageStream()))
        return await answerOf(ctx, 'stream', { model: numberingModel(), prompt: 'fallback' })
      })
      assert.deepEqual([await kit.result(), (await kit.record()).attempts], ['fallback: 1', 1])
    })
  })

  it('parse their output in each attempt, so that its transforms may return anything', async () => {
    const output = Output.object({
      schema: z.object({ link: z.string().transform((link) => new URLSearchParams(link)) })
    })
    await kit.start(async (ctx) => {
      const model = mockModel(() => [text('{"link": "a=1"}')])
      for (const mode of MODES)
        effects.push((await (await durable(ctx)[`${mode}Text`]({ model, prompt: 'tea', output })).output).link.get('a'))
      await ctx.sleep('later', 5_000)
    })
    await kit.result()
    assert.deepEqual(effects, ['1', '1', '1', '1'])
  })
})
