import assert from 'node:assert/strict'
import { isStepCount, Output } from 'ai'
import pLimit from 'p-limit'
import { z } from 'zod'
import { durable } from '../../src/ai/index.ts'
import { MODES } from './kit.ts'
import { answerOf, call, chatMesh, mockModel, numberingModel, outage, text, toolOf } from './simulated.ts'

const QUESTION = 'Write a post about tea'

for (const mode of MODES) {
  describe(`a ${mode} call whose request changes`, () => {
    let kit: Awaited<ReturnType<typeof chatMesh>>
    let model: ReturnType<typeof mockModel>
    let effects: string[]
    beforeEach(async () => {
      kit = await chatMesh()
      model = numberingModel()
      effects = []
    })
    afterEach(() => kit[Symbol.asyncDispose]())

    const ask = (ctx, settings = {}) => answerOf(ctx, mode, { model, prompt: QUESTION, ...settings })
    const act = (ctx, name: string, value: unknown) => ctx.step(name, () => effects.push(`${name} ${value}`))
    /** Shows a draft, and publishes it after an approval. */
    const editor = (draftOf) => async (ctx) => {
      const draft = await draftOf(ctx)
      await act(ctx, 'show', draft)
      await ctx.waitFor('approve')
      await act(ctx, 'publish', draft)
    }
    const PUBLISHED = [`show ${QUESTION}: 1`, `publish ${QUESTION}: 1`]
    async function change(before, after, options = {}) {
      await kit.start(before, options)
      await kit.parked()
      await kit.deploy(after)
      await kit.notify('approve')
    }

    const EDITS = {
      'new instructions': () => ({ instructions: 'Answer in rhymes.' }),
      'an edited prompt': () => ({ prompt: 'Write a short post about tea.' }),
      'another model and tools': () => ({ model: { ...model, modelId: 'larger' }, tools: { search: toolOf(() => 1) } }),
      'a longer prompt': () => ({ prompt: `${QUESTION}. Name your sources, and end with one short question.` }),
      'a name': () => ({ name: 'draft', temperature: 0 })
    }
    for (const [title, edit] of Object.entries(EDITS))
      it(`keeps an answer that was shown, with an event: ${title}`, async () => {
        await change(
          editor(ask),
          editor((ctx) => ask(ctx, edit()))
        )
        await kit.result()
        assert.deepEqual([effects, model.requests.length], [PUBLISHED, 1])
        assert.deepEqual([kit.eventsOf('job-request-changed').length, kit.eventsOf('job-replay-changed')], [1, []])
      })

    it('keeps it under its name, even with another question and a new step', async () => {
      const edited = async (ctx) => {
        const draft = await ask(ctx, { name: 'draft', prompt: 'Something else' })
        return (await ctx.step('count', () => 1)) && draft
      }
      await change(
        editor((ctx) => ask(ctx, { name: 'draft' })),
        editor(edited)
      )
      await kit.result()
      assert.deepEqual([effects, model.requests.length], [PUBLISHED, 1])
    })

    const UNCLEAR = {
      'another question': (ctx) => ask(ctx, { prompt: 'Translate this' }),
      'the other function': (ctx) => answerOf(ctx, MODES.find((other) => other !== mode)!, { model, prompt: QUESTION }),
      'an edit with a new step after it': async (ctx) => {
        const draft = await ask(ctx, { temperature: 0 })
        return (await ctx.step('count', () => 1)) && draft
      }
    }
    for (const [title, draftOf] of Object.entries(UNCLEAR))
      it(`fails with advice, also in a retry, and succeeds once the code is restored: ${title}`, async () => {
        await change(editor(ask), editor(draftOf))
        assert.match((await kit.failure()).message, /unclear whether that is the same call.*estore the earlier code/)
        await kit.jobs.retry('worker', 'job')
        assert.equal((await kit.failure()).code, 'ERR_REPLAY_DIVERGED')
        await kit.deploy(editor(ask))
        await kit.jobs.retry('worker', 'job')
        await kit.result()
        assert.deepEqual([effects, model.requests.length], [PUBLISHED, title.startsWith('an edit') ? 1 : 2])
      })

    for (const use of ['nothing', 'a step', 'a verdict'])
      for (const name of [undefined, 'shared'].slice(0, use === 'nothing' ? 2 : 1))
        it(`gives an added call with the same question its own answer: it leads to ${use}, name ${name}`, async () => {
          const verdicts: string[] = []
          const moderated = async (ctx) => {
            const verdict = await ask(ctx, { name, instructions: 'Is this allowed?' })
            if (use === 'a step') await act(ctx, 'log', verdict)
            if (use === 'a verdict' && !verdict.endsWith('2')) return ctx.term('Not allowed.')
            const draft = await ask(ctx, { name })
            return verdicts.push(verdict) && draft
          }
          await change(
            editor((ctx) => ask(ctx, { name })),
            editor(moderated)
          )
          await kit.result()
          assert.deepEqual(effects, PUBLISHED.toSpliced(1, 0, ...(use === 'a step' ? [`log ${QUESTION}: 2`] : [])))
          assert.deepEqual([verdicts.at(-1), model.requests.length], [`${QUESTION}: 2`, 2])
        })

    it('gives no call the answer of a removed one', async () => {
      const [outline, post] = ['Write an outline about tea', 'Write an essay about tea']
      const before = async (ctx) => (await ask(ctx, { prompt: outline })) && ask(ctx, { prompt: post })
      await change(
        editor(before),
        editor((ctx) => ask(ctx, { prompt: `${post}.` }))
      )
      assert.equal((await kit.failure()).code, 'ERR_REPLAY_DIVERGED')
      assert.deepEqual(effects, [`show ${post}: 2`])
    })

    for (const remedy of [{}, { name: 'draft', instructions: 'Answer in rhymes.' }])
      it(`publishes the shown draft after a failure, although a new step had used another: ${Object.keys(remedy)}`, async () => {
        const version = (settings: object) => async (ctx) => {
          const draft = await ask(ctx, settings)
          const rendered = await ctx.step('render', () => `<${draft}>`)
          await editor(() => rendered)(ctx)
        }
        await change(editor(ask), version({ instructions: 'Answer in rhymes.' }))
        assert.match((await kit.failure()).message, /other instructions.*durable\(ctx, \{ name \}\)/)
        await kit.deploy(version(remedy))
        await kit.jobs.retry('worker', 'job')
        await kit.result()
        assert.deepEqual(effects, [PUBLISHED[0], `publish <${QUESTION}: 1>`])
      })

    for (const between of ['nothing', 'a step'])
      it(`gives no call the answer of a removed one with its question, and ${between} between them`, async () => {
        const before = async (ctx) => {
          await ask(ctx, { instructions: 'Is this allowed?' })
          if (between === 'a step') await ctx.step('log', () => {})
          return await ask(ctx, { instructions: 'Be brief.' })
        }
        await change(
          editor(before),
          editor((ctx) => ask(ctx, { instructions: 'Be brief.', temperature: 0 }))
        )
        assert.equal((await kit.failure()).code, 'ERR_REPLAY_DIVERGED')
        assert.deepEqual([effects, model.requests.length], [[`show ${QUESTION}: 2`], 2])
      })

    for (const way of ['in parallel', 'in turn'])
      it(`tells reordered calls with one question apart by their instructions: ${way}`, async () => {
        const version = (languages: string[], temperature: number) =>
          editor(async (ctx) => {
            const into = async (language: string) =>
              `${language}=${await ask(ctx, { instructions: `Translate it into ${language}.`, temperature })}`
            return (
              await (way === 'in turn' ? Array.fromAsync(languages, into) : Promise.all(languages.map(into)))
            ).sort()
          })
        await change(version(['French', 'German'], 0), version(['German', 'French'], 1))
        await kit.result()
        assert.deepEqual([effects[1], model.requests.length], [effects[0]!.replace('show', 'publish'), 2])
      })

    const BREAKING = {
      'a tool that has run is renamed': (buy) => ({ tools: { order: buy } }),
      'its schema rejects the stored input': (buy) => ({
        tools: { buy: { ...buy, inputSchema: z.object({ id: z.string() }) } }
      }),
      'it calls the other function': () => ({ mode: MODES.find((other) => other !== mode) })
    }
    for (const [title, changed] of Object.entries(BREAKING))
      it(`fails before it charges again, also with a name, if ${title}`, async () => {
        model = mockModel(({ prompt }, count) => [
          prompt.length > 3 ? text('Done.') : call(prompt.length > 1 ? 'confirm' : 'buy', count)
        ])
        const buy = toolOf(() => effects.push('charge'))
        const version =
          ({ tools = { buy }, ...rest }) =>
          (ctx) => {
            const confirm = toolOf(() => ctx.waitFor('approve'))
            return answerOf(ctx, rest.mode ?? mode, {
              model,
              name: 'shop',
              prompt: QUESTION,
              tools: { ...tools, confirm }
            })
          }
        await change(version({}), version(changed(buy)))
        assert.equal((await kit.failure()).code, 'ERR_REPLAY_DIVERGED')
        await kit.deploy(version({}))
        await kit.jobs.retry('worker', 'job')
        assert.deepEqual([await kit.result(), effects], ['Done.', ['charge']])
      })

    it('fails before it saves a turn again whose question is unlike the stored one', async () => {
      const chat = (wrap) => async (ctx) => {
        for (;;)
          await ask(ctx, { prompt: wrap((await ctx.waitFor('message')).data), onEnd: () => effects.push('save') })
      }
      await kit.start(chat(String))
      for (const message of ['hello', 'thanks']) await kit.notify('message', message)
      await kit.parked()
      await kit.deploy(chat(btoa))
      await kit.notify('message', 'bye')
      assert.deepEqual([(await kit.failure()).code, effects], ['ERR_REPLAY_DIVERGED', ['save', 'save']])
    })

    it('says that a stored answer does not fit a changed schema', async () => {
      model = mockModel(() => [text('{"title": "Tea"}')])
      const version = (shape) =>
        editor(async (ctx) => {
          const output = Output.object({ schema: z.object(shape) })
          return await (await durable(ctx, { name: 'post' })[`${mode}Text`]({ model, prompt: QUESTION, output })).output
        })
      await change(version({ title: z.string() }), version({ title: z.string(), tags: z.string() }), { maxRetries: 0 })
      assert.match((await kit.failure()).message, /stored answer of ".*" does not fit/)
    })

    it('lets a deployment remove one call and add another after the wait', async () => {
      const before = async (ctx) => {
        await act(ctx, 'log', await ask(ctx))
        await ctx.waitFor('approve')
      }
      await change(before, async (ctx) => (await ctx.waitFor('approve')) && ask(ctx, { instructions: 'Be brief.' }))
      assert.equal(await kit.result(), `${QUESTION}: 2`)
    })

    it('keeps the answer behind a step that an earlier deployment has added', async () => {
      const version = (added: boolean, instructions?: string) => async (ctx) => {
        if (added) await ctx.step('load', () => 1)
        await editor(() => ask(ctx, { instructions }))(ctx)
        await ctx.waitFor('end')
        return await ask(ctx, { prompt: 'Done?' })
      }
      await change(version(false), version(true))
      await kit.until(async () => (await kit.record()).waitingFor?.notifications[0] === 'end')
      await kit.deploy(version(true, 'Be brief.'))
      await kit.notify('end')
      assert.deepEqual([await kit.result(), effects], ['Done?: 2', PUBLISHED])
    })

    it('keeps the answer that was shown, and not one that a retry had replaced', async () => {
      const version = (instructions: string) =>
        editor(async (ctx) => {
          const draft = await ask(ctx, { instructions: `${instructions} Attempt ${ctx.attempt}.` })
          return draft.endsWith('1') ? assert.fail('A bad answer.') : draft
        })
      await kit.start(version('Be brief.'))
      await kit.until(() => effects.length > 0)
      await kit.deploy(version('Be polite.'))
      await kit.notify('approve')
      await kit.result()
      assert.deepEqual([effects, model.requests.length], [[`show ${QUESTION}: 2`, `publish ${QUESTION}: 2`], 2])
    })

    it('keeps the answer that was arriving during the deployment', async () => {
      model = numberingModel(() => kit.mesh.sleep(100))
      const version = (instructions: string) => (ctx) => ask(ctx, { instructions, onEnd: () => effects.push('bill') })
      await kit.start(version('Be brief and polite.'))
      await kit.until(() => model.requests.length > 0)
      await kit.deploy(version('Be brief and very polite.'))
      assert.deepEqual([await kit.result(), effects, (await kit.record()).attempts], [`${QUESTION}: 1`, ['bill'], 2])
    })

    it('keeps the answers of parallel calls, whose order has changed too', async () => {
      const version = (instructions: string, items: string[]) =>
        editor(async (ctx) => {
          const answers = await Promise.all(
            items.map((item) => ask(ctx, { instructions, prompt: `Describe the ${item}` }))
          )
          return answers.map((answer, i) => `${items[i]}=${answer}`).sort()
        })
      await change(version('Be brief', ['cup', 'pot', 'jar']), version('Be brief.', ['jar', 'cup', 'pot']))
      await kit.result()
      assert.deepEqual([effects[1], model.requests.length], [effects[0]!.replace('show', 'publish'), 3])
    })

    for (const saves of [true, false])
      it(`takes an item that comes first only in a replay for a new call: ${saves ? 'with' : 'without'} steps`, async () => {
        const tools = { look: toolOf(() => effects.push('look')) }
        await kit.start(async (ctx) => {
          const limit = pLimit(1)
          const describe = async (item: number) => {
            if (item === 3 && ctx.attempt === 1) ctx.postpone(0)
            const answer = await ask(ctx, { tools, prompt: `Describe the picture with number ${item}` })
            if (saves) await ctx.step(`save ${item}`, () => answer)
            return answer.split(':')[0]!.at(-1)
          }
          const fetched = (item: number) => kit.mesh.sleep(10 * (ctx.attempt === 1 ? item : 5 - item))
          return await Promise.all([1, 2, 3, 4].map((item) => fetched(item).then(() => limit(describe, item))))
        })
        assert.deepEqual([await kit.result(), effects.length, model.requests.length], [['1', '2', '3', '4'], 4, 8])
      })

    it('gives each turn of a chat its own answer, after changes of stopWhen and of the instructions', async () => {
      model = mockModel(({ prompt }, count) => {
        const question = prompt.find(({ role }) => role === 'user').content[0].text
        return question === 'q0' && prompt.length < 6 ? [text('cut'), call('search', count)] : [text(question)]
      })
      const chat = (rounds: number, name?: string) => async (ctx) => {
        const answers: string[] = []
        const settings = { name, instructions: `${rounds} rounds`, stopWhen: isStepCount(rounds) }
        while (answers.length < 4)
          answers.push(
            await ask(ctx, {
              ...settings,
              prompt: (await ctx.waitFor('message')).data,
              tools: { search: toolOf(() => 1) }
            })
          )
        return answers
      }
      await kit.start(chat(2, 'chat'))
      for (const turn of [0, 1, 2]) await kit.notify('message', `q${turn}`)
      await kit.parked()
      await kit.deploy(chat(9, 'chat'))
      await kit.notify('message', 'q3')
      assert.deepEqual([await kit.result(), model.requests.length], [['cut', 'q1', 'q2', 'q3'], 5])
    })

    for (const field of ['instructions', 'prompt'])
      it(`continues a tool loop with the time in its ${field}, through sleeps and an outage`, async () => {
        let tries = 0
        await kit.start((ctx) => {
          const poll = toolOf(async () => {
            await ctx.sleep('pause', 5_000)
            if (++tries < 3) throw outage()
          })
          return ask(ctx, { tools: { poll }, [field]: `It is ${kit.mesh.now}. Check the order.` })
        })
        await kit.result()
        assert.deepEqual([model.requests.length, tries], [2, 3])
      })

    it('fails before it repeats a tool for a question that is unlike the stored one', async () => {
      await kit.start((ctx) =>
        ask(ctx, { prompt: `${kit.mesh.now}`, tools: { poll: toolOf(() => ctx.sleep('pause', 5_000)) } })
      )
      assert.deepEqual([(await kit.failure()).code, model.requests.length], ['ERR_REPLAY_DIVERGED', 1])
    })

    it('ends a job whose parallel calls change in every replay', async () => {
      await kit.start((ctx) => {
        const tools = { poll: toolOf(() => ctx.sleep('pause', 5_000)) }
        return Promise.all([1, 2].map((item) => ask(ctx, { prompt: `Check ${item} at ${kit.mesh.now}`, tools })))
      })
      assert.deepEqual([(await kit.failure()).code, model.requests.length], ['ERR_REPLAY_DIVERGED', 6])
    })

    it('keeps the fallback of a call that has failed', async () => {
      const broken = mockModel(() => [new Error('Too long.')])
      const version = (primary, instructions: string) =>
        editor((ctx) =>
          ask(ctx, { model: primary, instructions }).catch(() => ask(ctx, { instructions, temperature: 0 }))
        )
      await change(version(broken, 'Be brief'), version(model, 'Be brief.'))
      await kit.result()
      assert.deepEqual([effects, model.requests.length], [PUBLISHED, 1])
    })

    for (const reads of ['its argument', 'a later variable'])
      it(`undoes the step of a finished tool without its downloads: the undo reads ${reads}`, async () => {
        let isExpired = false
        const version = (instructions: string) => async (ctx) => {
          const book = toolOf(async () => {
            const undo = (given: string) => effects.push(`release ${reads === 'its argument' ? given : seat}`)
            const seat: string = await ctx.step('reserve', () => '12A', { undo })
            effects.push('confirm')
          })
          const file = { type: 'file', mediaType: 'image/png', data: new URL('http://127.0.0.1/never-fetched.png') }
          await ask(ctx, {
            instructions,
            prompt: [{ role: 'user', content: [text(QUESTION), file] }],
            tools: { book },
            experimental_download: async (files) =>
              files.map(() => (isExpired ? assert.fail() : { data: Uint8Array.of(1) })),
            onEnd: () => effects.push('end'),
            onError: () => effects.push('error')
          })
          await ctx.waitFor('approve')
        }
        await kit.start(version('Be brief'))
        await kit.parked()
        await kit.deploy(version('Be brief.'))
        isExpired = true
        const start = kit.mesh.now
        await kit.jobs.cancel('worker', 'job')
        await kit.until(async () => (await kit.record()).undo?.state === 'succeeded')
        assert.deepEqual(effects, ['confirm', 'end', ...(reads === 'its argument' ? [] : ['confirm']), 'release 12A'])
        assert(kit.mesh.now < start + 10_000)
        assert.equal(kit.eventsOf('job-undo-unsafe').length, 1)
      })

    it('reports an undo that has run without the rest of its tool', async () => {
      async function reserve(ctx) {
        let isPaid = false
        await ctx.step('reserve', () => '12A', { undo: (seat) => effects.push(`release ${seat} ${isPaid}`) })
        isPaid = true
        effects.push('confirm')
      }
      await kit.start(
        editor(async (ctx) => {
          await ctx.step('open', () => 1, { undo: () => effects.push('close') })
          return ask(ctx, { tools: { book: toolOf(() => reserve(ctx)) } })
        })
      )
      await kit.parked()
      await kit.jobs.cancel('worker', 'job')
      await kit.until(async () => (await kit.record()).undo?.state === 'succeeded')
      const steps = kit.eventsOf('job-undo-unsafe').map(({ step }) => step.split('/').at(-1))
      assert.deepEqual([steps, effects.filter((effect) => effect === 'confirm')], [['reserve'], ['confirm']])
    })

    it('runs the whole tool for an undo that may read a variable which the tool assigns', async () => {
      await kit.start(
        editor((ctx) => {
          const held = { seat: 'none' }
          const book = toolOf(async () => {
            held.seat = await ctx.step('reserve', () => '12A', { undo: () => effects.push(held.seat) })
          })
          return ask(ctx, { tools: { book } })
        })
      )
      await kit.parked()
      await kit.jobs.cancel('worker', 'job')
      await kit.until(async () => (await kit.record()).undo?.state === 'succeeded')
      assert.equal(effects.at(-1), '12A')
    })

    it('runs the whole tool for an undo that fails on a variable which a helper assigns', async () => {
      async function reserve(ctx) {
        let held: { seat: string }
        const value = await ctx.step('reserve', () => ({ seat: '12A' }), { undo: () => effects.push(held.seat) })
        held = value
      }
      await kit.start(editor((ctx) => ask(ctx, { tools: { book: toolOf(() => reserve(ctx)) } })))
      await kit.parked()
      await kit.jobs.cancel('worker', 'job')
      await kit.until(async () => (await kit.record()).undo?.state === 'succeeded')
      assert.equal(effects.at(-1), '12A')
    })

    it('keeps its rounds, and runs only the undone tool again, when a cancelled job is retried', async () => {
      await kit.start(
        editor((ctx) => {
          const book = toolOf(() =>
            ctx.step('reserve', () => effects.push('reserve'), { undo: () => effects.push('release') })
          )
          return ask(ctx, { tools: { book }, onEnd: () => effects.push('end') })
        })
      )
      await kit.parked()
      await kit.jobs.cancel('worker', 'job')
      await kit.until(async () => (await kit.record()).undo?.state === 'succeeded')
      await kit.jobs.retry('worker', 'job')
      await kit.notify('approve')
      await kit.result()
      assert.deepEqual(effects, [
        'reserve',
        'end',
        `show ${QUESTION}: 2`,
        'release',
        'reserve',
        `publish ${QUESTION}: 2`
      ])
    })
  })
}
