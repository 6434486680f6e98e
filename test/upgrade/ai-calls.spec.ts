import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { APICallError } from 'ai'
import { call, mockModel, numberingModel, text, toolOf } from '../ai/simulated.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { aiMesh, CURRENT, type Handler, loadRelease, type Release, WAIT } from './ai-kit.ts'

const CALLS = ['generate', 'stream'].flatMap((mode) => [undefined, 'draft'].map((name) => ({ mode, name })))
/** Each test runs one job for each kind of call. The id of a job is also its prompt. */
const JOBS = new Map(CALLS.map((kind) => [`${kind.mode}-${kind.name ?? 'unnamed'}`, kind]))
const IDS = [...JOBS.keys()]

needs('git', 'tar').describe('calls of the AI SDK beside nodes of 0.4.0 [slow]', function () {
  this.timeout(300_000)
  let released: Release

  before(async () => {
    released = await loadRelease()
  })

  /** Has a model for each job. `deploy` replaces the only worker, so the next run of each job is a replay. */
  async function deployments(voter: Release, modelId = 'model') {
    const mesh = await aiMesh()
    await mesh.voter(voter)
    const models = new Map(IDS.map((id) => [id, Object.assign(numberingModel(), { modelId })]))
    const effects = new Map(IDS.map((id) => [id, [] as unknown[]]))
    let worker: { stop(): Promise<void> } | undefined
    const each = (action: (id: string) => Promise<unknown>) => Promise.all(IDS.map(action))
    return Object.assign(mesh, {
      each,
      requests: (id: string) => models.get(id)!.requests,
      effects: (id: string) => effects.get(id)!,
      async deploy(release: Release, handler: (ctx, ask, job) => unknown) {
        const withModel: Handler = (ctx, ask, job) => {
          const model = models.get(job.id)
          const own = (settings = {}) => ask({ model, prompt: job.id, ...settings }, JOBS.get(job.id))
          return handler(ctx, own, { ...job, model, did: (effect) => effects.get(job.id)!.push(effect) })
        }
        await worker?.stop()
        worker = await mesh.worker(release, withModel)
      },
      begin: (name: string) => each((id) => mesh.send(id).then(() => mesh.parked(name, id))),
      finish: (name: string, id: string) => mesh.notify(name, id).then(() => mesh.result(id))
    })
  }

  describe('in a job that 0.4.0 has begun', () => {
    const approval =
      (settings = {}, hasTool = true) =>
      async (ctx, ask, { did }) => {
        const draft = await ask({ ...(hasTool && { tools: { search: toolOf(() => did('search')) } }), ...settings })
        await ctx.step('show', () => did(`show ${draft}`))
        await ctx.waitFor('approved')
        await ctx.step('publish', () => did(`publish ${draft}`))
        return draft
      }

    for (const modelId of ['model', 'vendor/model']) {
      it(`keep the answers of "${modelId}" after a wait`, async () => {
        await using mesh = await deployments(CURRENT, modelId)
        await mesh.deploy(released, approval())
        await mesh.begin('approved')
        await mesh.deploy(CURRENT, approval())
        await mesh.each(async (id) => {
          assert.equal(await mesh.finish('approved', id), `${id}: 2`)
          assert.deepEqual(mesh.effects(id), ['search', `show ${id}: 2`, `publish ${id}: 2`])
          assert.equal(mesh.requests(id).length, 2)
        })
        for (const kind of ['job-replay-changed', 'job-request-changed', 'job-steps-unreached'])
          assert.deepEqual(mesh.eventsOf(kind), [])
      })

      for (const hasTool of [false, true]) {
        const title = `"${modelId}" ${hasTool ? 'with' : 'without'} a tool`
        it(`never publish another draft of ${title} if the upgrade edits the instructions`, async () => {
          await using mesh = await deployments(CURRENT, modelId)
          await mesh.deploy(released, approval({ instructions: 'Be brief.' }, hasTool))
          await mesh.begin('approved')
          await mesh.deploy(CURRENT, approval({ instructions: 'Be thorough.' }, hasTool))
          await mesh.each(async (id) => {
            const before = [...mesh.effects(id)]
            const draft = `${id}: ${mesh.requests(id).length}`
            const outcome = await mesh.finish('approved', id).catch(({ code }) => code)
            const hasDiverged = outcome === 'ERR_REPLAY_DIVERGED' && JOBS.get(id)!.name === undefined
            if (!hasDiverged) assert.equal(outcome, draft)
            assert.deepEqual(mesh.effects(id), hasDiverged ? before : [...before, `publish ${draft}`])
          })
        })
      }

      it(`continue inside a tool of "${modelId}"`, async () => {
        await using mesh = await deployments(CURRENT, modelId)
        const handler = (ctx, ask, { did }) => {
          const confirm = toolOf(async () => {
            await ctx.step('ask', () => did('ask'))
            return ctx.waitFor('confirmed')
          })
          return ask({ tools: { confirm } })
        }
        await mesh.deploy(released, handler)
        await mesh.begin('confirmed')
        await mesh.deploy(CURRENT, handler)
        await mesh.each(async (id) => {
          assert.equal(await mesh.finish('confirmed', id), `${id}: 2`)
          assert.deepEqual(mesh.effects(id), ['ask'])
        })
      })
    }

    it('do not repeat an open tool if the upgrade edits the instructions', async () => {
      await using mesh = await deployments(CURRENT)
      const handler =
        (instructions: string) =>
        (ctx, ask, { did }) => {
          const confirm = toolOf(async () => {
            await ctx.step('ask', () => did('ask'))
            return ctx.waitFor('confirmed')
          })
          return ask({ instructions, tools: { confirm } })
        }
      await mesh.deploy(released, handler('Be brief.'))
      await mesh.begin('confirmed')
      await mesh.deploy(CURRENT, handler('Be thorough.'))
      await mesh.each(async (id) => {
        const outcome = await mesh.finish('confirmed', id).catch(({ code }) => code)
        if (outcome !== 'ERR_REPLAY_DIVERGED') assert.equal(outcome, `${id}: 2`)
        assert.deepEqual(mesh.effects(id), ['ask'])
      })
    })

    it('find the running child of a tool', async () => {
      await using mesh = await deployments(CURRENT)
      const done = Promise.withResolvers<string>()
      const children: unknown[] = []
      const research = ({ data }) => children.push(data) && done.promise
      await (await mesh.start(CURRENT)).agent('service', { receive: [research, { concurrency: 8 }] })
      const handler = (ctx, ask, { id }) =>
        ask({ tools: { research: toolOf(() => ctx.child('research', 'service', id)) } })
      await mesh.deploy(released, handler)
      await mesh.each((id) => mesh.send(id))
      await until('the children run', () => children.length === IDS.length)
      await mesh.deploy(CURRENT, handler)
      await until('the jobs have moved', () => IDS.every((id) => mesh.runs.includes(`new ${id}`)))
      done.resolve('found')
      await mesh.each(async (id) => {
        assert.equal(await mesh.result(id), `${id}: 2`)
        assert.equal(mesh.requests(id)[1].prompt.at(-1).content[0].output.value, 'found')
      })
      assert.deepEqual(children.sort(), IDS.toSorted())
    })

    for (const edit of ['', ' Be thorough.']) {
      it(`undo the step of a tool${edit && ' if the upgrade edits the instructions'}`, async () => {
        await using mesh = await deployments(CURRENT)
        const handler =
          (instructions: string) =>
          async (ctx, ask, { did }) => {
            const book = toolOf(() => ctx.step('book', () => did('book'), { undo: () => did('release') }))
            await ask({ instructions, tools: { book } })
            await ctx.waitFor('approved')
          }
        await mesh.deploy(released, handler('Book it.'))
        await mesh.begin('approved')
        await mesh.deploy(CURRENT, handler(`Book it.${edit}`))
        await mesh.each(async (id) => {
          await mesh.jobs.cancel('worker', id, WAIT)
          await assert.rejects(mesh.result(id), { code: 'ERR_ABORTED' })
          assert.deepEqual([id, mesh.effects(id), mesh.requests(id).length], [id, ['book', 'release'], 2])
        })
      })
    }

    for (const fallback of ['model', 'text']) {
      it(`keep a caught failure, and the ${fallback} that has replaced its answer`, async () => {
        await using mesh = await deployments(CURRENT)
        const refusal = { message: 'The prompt is refused.', url: '', requestBodyValues: {}, statusCode: 400 }
        const broken = mockModel(() => [new APICallError(refusal)])
        const handler = async (ctx, ask) => {
          const draft = await ask({ model: broken }).catch(() => (fallback === 'model' ? ask() : 'none'))
          await ctx.waitFor('approved')
          return draft
        }
        await mesh.deploy(released, handler)
        await mesh.begin('approved')
        await mesh.deploy(CURRENT, handler)
        const results = await mesh.each((id) => mesh.finish('approved', id))
        assert.deepEqual(
          results,
          IDS.map((id) => (fallback === 'model' ? `${id}: 1` : 'none'))
        )
        assert.equal(broken.requests.length, IDS.length)
      })
    }

    it('continue a chat on workers of both releases', async () => {
      await using mesh = await deployments(CURRENT)
      const handler = async (ctx, ask, { did }) => {
        const messages: object[] = []
        for (let turn = 0; turn < 4; turn++) {
          messages.push({ role: 'user', content: `turn ${turn}` })
          const answer = await ask({ prompt: [...messages], tools: { search: toolOf(() => did(turn)) } })
          messages.push({ role: 'assistant', content: answer })
          await ctx.waitFor(`next ${turn}`)
        }
        return messages.filter((_, i) => i % 2 === 1).map(({ content }) => content)
      }
      await mesh.deploy(released, handler)
      await mesh.begin('next 0')
      for (const [turn, release] of [CURRENT, CURRENT, released].entries()) {
        await mesh.deploy(release, handler)
        await mesh.each((id) => mesh.notify(`next ${turn}`, id).then(() => mesh.parked(`next ${turn + 1}`, id)))
      }
      await mesh.deploy(CURRENT, handler)
      await mesh.each(async (id) => {
        assert.deepEqual(await mesh.finish('next 3', id), ['turn 0: 2', 'turn 1: 4', 'turn 2: 6', 'turn 3: 8'])
        assert.deepEqual([mesh.effects(id), mesh.requests(id).length], [[0, 1, 2, 3], 8])
      })
    })
  })

  describe('on new workers under a voter of 0.4.0', () => {
    it('keep their answers and tools, also if the instructions are edited', async () => {
      await using mesh = await deployments(released)
      const handler =
        (instructions: string) =>
        async (ctx, ask, { did }) => {
          const confirm = toolOf(async () => {
            await ctx.step('ask', () => did('ask'))
            return ctx.waitFor('confirmed')
          })
          const draft = await ask({ instructions, tools: { confirm } })
          await ctx.waitFor('approved')
          return draft
        }
      await mesh.deploy(CURRENT, handler('Be brief.'))
      await mesh.begin('confirmed')
      await mesh.deploy(CURRENT, handler('Be brief.'))
      await mesh.each((id) => mesh.notify('confirmed', id).then(() => mesh.parked('approved', id)))
      await mesh.deploy(CURRENT, handler('Be thorough.'))
      await mesh.each(async (id) => {
        assert.equal(await mesh.finish('approved', id), `${id}: 2`)
        assert.deepEqual([mesh.effects(id), mesh.requests(id).length], [['ask'], 2])
      })
    })

    it('repeat the partial output of a stopped stream', async () => {
      await using mesh = await deployments(released)
      const model = mockModel(
        () => [text('word '.repeat(200))],
        () => sleep(10)
      )
      const shown: string[] = []
      const handler = async (ctx, _, { release }) => {
        const stop = new AbortController()
        const { textStream } = release.durable(ctx).streamText({ model, prompt: 'Talk.', abortSignal: stop.signal })
        let partial = ''
        await assert.rejects(
          async () => {
            for await (const delta of textStream) if ((partial += delta).length >= 15) stop.abort()
          },
          { name: 'AbortError' }
        )
        shown.push(partial)
        await ctx.waitFor('next')
        return partial
      }
      await mesh.deploy(CURRENT, handler)
      await mesh.send()
      await mesh.parked('next')
      await mesh.deploy(CURRENT, handler)
      assert.equal(await mesh.finish('next', 'job'), shown[0])
      assert.match(shown[0]!, /^(word ){3,20}$/)
      assert.deepEqual([shown.length > 1, model.requests.length], [true, 1])
    })

    for (const mode of ['generate', 'stream']) {
      it(`rebuild a result that is too large to copy: ${mode}`, async () => {
        await using mesh = await aiMesh()
        const voter = await mesh.voter(released)
        const model = mockModel(({ prompt }) =>
          prompt.length === 1 ? [1, 2, 3].map((id) => call('read', id)) : [text('Done.')]
        )
        const effects: string[] = []
        // Each output fits into a step, but the result with all three exceeds `limits.messageBytes`.
        const read = toolOf(() => String(effects.push('read')).repeat(6 * 2 ** 20))
        const handler: Handler = async (ctx, ask) => {
          const answer = await ask(
            { model, prompt: 'tea', tools: { read }, onEnd: () => effects.push('end') },
            { mode }
          )
          await ctx.waitFor('approved')
          return answer
        }
        const worker = await mesh.worker(CURRENT, handler)
        await mesh.send()
        await mesh.parked('approved')
        // A record lists no entry of the kind `reference`.
        const steps = await mesh.steps()
        assert.ok(steps.length > 0 && steps.every((name) => name.includes('/')), String(steps))
        for (const node of [worker, voter]) await node.stop()
        await mesh.voter(released)
        await mesh.worker(CURRENT, handler)
        await mesh.notify('approved')
        assert.equal(await mesh.result(), 'Done.')
        assert.deepEqual([effects, model.requests.length], [['read', 'read', 'read', 'end'], 2])
      })
    }
  })
})
