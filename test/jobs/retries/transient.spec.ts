import assert from 'node:assert/strict'
import { defineAgent } from '../../../src/index.ts'
import { jobsMesh, REPLICATED } from '../kit.ts'
import { httpError, MINUTE, modelMesh } from './kit.ts'

describe('a lone job with default options', () => {
  for (const [kind, minutes] of [
    ['receive', 3],
    ['handle', 1],
    ['receive', 30]
  ] as const) {
    it(`outlasts an outage of ${minutes} min in a ${kind} handler${minutes > 3 ? ' [slow]' : ''}`, async () => {
      await using kit = await modelMesh()
      const { mesh, model } = kit
      model.error = httpError(503)
      await kit.serve((_, ctx) => ctx.step('ask', kit.ask), {}, kind)
      await kit.submit()
      await mesh.advance(minutes * MINUTE)
      const { state, error, dueAt, submittedAt, history } = await kit.record()
      assert.deepEqual([state, error!.message, history!.at(-1)!.transient], ['scheduled', '503 from the model', true])
      model.error = undefined
      assert.equal(await kit.result(), 1)
      assert.ok(
        Math.abs(model.calls.at(-1)! - model.calls[0]! - (dueAt! - submittedAt)) < 500,
        'the record has the time of the next attempt'
      )
      for (const [i, gap] of kit.gaps().entries())
        assert.ok(gap >= Math.min(45, 2 ** i) && gap <= Math.min(45, 1.25 * 2 ** i + 1), `${kit.gaps()}`)
    })
  }

  it('waits for Retry-After, also with a hard limit', async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(429, { 'retry-after': '90' })
    await kit.serve()
    await kit.submit({ maxRetries: 1 })
    await assert.rejects(kit.result(), { message: '429 from the model', retryable: false })
    assert.deepEqual(kit.gaps(), [90])
  })

  it('uses its three retries once an hour has passed [slow]', async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(529)
    await kit.serve((_, ctx) => ctx.step('ask', kit.ask))
    await kit.submit()
    await kit.mesh.advance(61 * MINUTE)
    await assert.rejects(kit.result(), { message: '529 from the model' })
    const { calls } = kit.model
    assert.ok(Math.abs(calls.at(-4)! - calls[0]! - 60 * MINUTE) < 5_000, `${calls.at(-4)! - calls[0]!} ms`)
    assert.ok(calls.at(-1)! - calls.at(-4)! < 10_000)
  })

  it('counts no time in a pause towards retryFor, and gets it again from retry()', async () => {
    await using kit = await modelMesh()
    const { mesh, model, jobs } = kit
    model.error = httpError(503)
    await kit.serve()
    await kit.submit({ retryFor: 20_000, maxRetries: 0 })
    await kit.until(() => model.calls.length === 1)
    await jobs.pause('worker')
    await mesh.advance(MINUTE)
    for (const start of [() => jobs.resume('worker'), () => jobs.retry('worker', 'job')]) {
      const { now } = mesh
      await start()
      await assert.rejects(kit.result())
      assert.ok(mesh.now - now > 18_000 && mesh.now - now < 22_000, `${mesh.now - now} ms`)
    }
  })

  it('gets retryFor again after each postponement', async () => {
    await using kit = await modelMesh()
    await kit.serve((_, ctx) => {
      if (ctx.attempt === 12) return 'done'
      if (ctx.attempt % 2 === 0) return ctx.postpone(10)
      throw httpError(503)
    })
    await kit.submit({ retryFor: 1_500, maxRetries: 0 })
    assert.equal(await kit.result(), 'done')
  })

  it('keeps another error in its history during an outage', async () => {
    await using kit = await modelMesh()
    await kit.serve((_, { attempt }) => {
      if (attempt < 30) throw attempt === 2 ? { message: 'bad answer' } : { status: 503 }
    })
    await kit.submit({ maxRetryDelay: 100 })
    await kit.result()
    const { history } = await kit.record()
    assert.deepEqual(
      history!.map(({ attempt }) => attempt),
      [1, 2, 23, 24, 25, 26, 27, 28, 29, 30]
    )
  })

  it('keeps the time that it has waited through a change of leader', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent('worker', { receive: { work: () => Promise.reject(httpError(503)) } })
    const { id } = await front.send('worker', null, { ...REPLICATED, retryFor: 30_000, maxRetries: 0 })
    const { now } = mesh
    await mesh.advance(20_000)
    mesh.crash(await kit.leader())
    await assert.rejects(jobs.result('worker', id, { timeout: MINUTE }), { message: '503 from the model' })
    assert.ok(mesh.now - now > 29_000 && mesh.now - now < 38_000, `${mesh.now - now} ms`)
  })

  for (const durable of ['replicated', true]) {
    it(`makes its last attempts within a short ttl, with durable: ${durable}`, async () => {
      await using kit = await modelMesh()
      kit.model.error = httpError(503)
      await kit.serve()
      const { settled } = await kit.submit({ durable, ttl: 30_000 })
      await kit.mesh.advance(25_000)
      kit.model.error = undefined
      await settled
    })

    it(`ignores a Retry-After beyond its ttl, with durable: ${durable}`, async () => {
      await using kit = await modelMesh()
      await kit.serve((_, { attempt }) => attempt === 1 && Promise.reject(httpError(429, { 'retry-after': '90' })))
      await (await kit.submit({ durable, ttl: 30_000 })).settled
    })
  }
})

describe('the retry policy', () => {
  const LIMITED = httpError(429, { 'retry-after': '20' })
  const PLAIN = new Error('503')
  // The error, the options of the sender and of the handler, and the calls within 12 s of a job that then has failed.
  const failing = {
    'an ordinary error keeps three retries': [PLAIN, {}, {}, 4],
    'so does a client error': [httpError(400), {}, {}, 4],
    'and an error that is not retryable': [Object.assign(httpError(503), { retryable: false }), {}, {}, 4],
    "the sender's maxRetries is a hard limit": [httpError(503), { maxRetries: 3 }, {}, 4],
    'also beside the retryFor of a handler': [httpError(503), { maxRetries: 0 }, { retryFor: MINUTE }, 1],
    "the handler's maxRetries is a hard limit": [httpError(503), {}, { maxRetries: 1 }, 2],
    'retryFor: 0 also ignores Retry-After': [LIMITED, { retryFor: 0 }, { retryFor: MINUTE }, 4],
    'a handler can set retryFor: 0': [LIMITED, {}, { retryFor: 0 }, 4],
    'a handler can raise the retries': [PLAIN, {}, { maxRetries: 6, retryDelay: 10 }, 7],
    "the sender's values come first": [
      PLAIN,
      { maxRetries: 2, retryDelay: 10 },
      { maxRetries: 9, retryDelay: MINUTE },
      3
    ],
    'retryFor comes before maxRetries': [httpError(503), { maxRetries: 1, retryFor: 2_500 }, {}, 4]
  } as const
  for (const [title, [error, options, handler, calls]] of Object.entries(failing)) {
    it(title, async () => {
      await using kit = await modelMesh()
      kit.model.error = error
      await kit.serve(kit.ask, handler)
      await kit.submit(options)
      await kit.mesh.advance(12_000)
      assert.deepEqual([(await kit.record()).state, kit.model.calls.length], ['failed', calls])
    })
  }

  it('takes a changed limits.maxRetries for a hard limit', async () => {
    await using kit = await modelMesh({ limits: { maxRetries: 1 } })
    kit.model.error = httpError(503)
    await kit.serve()
    await kit.submit()
    await assert.rejects(kit.result())
    assert.equal(kit.model.calls.length, 2)
  })

  for (const kind of ['receive', 'handle']) {
    it(`of a ${kind} handler also applies to nak() and to its time limit`, async () => {
      await using kit = await modelMesh()
      const work = (_, ctx) => (ctx.attempt % 2 === 1 ? kit.mesh.sleep(200) : ctx.nak())
      await kit.serve(work, { maxRetries: 5, retryDelay: 10, maxDuration: 100 }, kind)
      await kit.submit()
      await kit.mesh.advance(3_000)
      const { state, attempts } = await kit.record()
      assert.deepEqual([state, attempts], ['failed', 6])
    })
  }

  it("of a contract's operation applies to a child, whose parent does not wait again", async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(503)
    const model = defineAgent({ name: 'model', messages: { ask: { maxRetries: 5, retryDelay: 10 } } })
    await kit.workers[0]!.agent(model, { receive: { ask: kit.ask } })
    await kit.serve((_, ctx) => ctx.child('ask', 'model', null, { type: 'ask' }))
    await kit.submit()
    await assert.rejects(kit.result(), { message: '503 from the model' })
    assert.equal(kit.model.calls.length, 6)
  })

  it('reaches a job through a request to the agent that calls the model', async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(429, { 'retry-after': '7' })
    await kit.mesh.nodes[0]!.agent('model', { handle: { ask: kit.ask } })
    const caller = await kit.workers[0]!.agent('caller')
    await kit.serve(async () => (await caller.request('model', null, { type: 'ask' })).data)
    await kit.submit()
    await kit.until(() => kit.model.calls.length === 6)
    kit.model.error = undefined
    assert.equal(await kit.result(), 1)
    assert.deepEqual(kit.gaps().slice(0, 3), [7, 7, 7])
  })

  it('refuses invalid options', async () => {
    await using kit = await modelMesh()
    for (const options of [{ retryFor: -1 }, { retryFor: '1h' }, { maxRetries: 1.5 }, { retryDelay: Infinity }]) {
      const [key] = Object.keys(options)
      const invalid = { code: 'ERR_CONFIG', message: new RegExp(key!) }
      await assert.rejects(kit.submit(options), invalid)
      assert.throws(() => kit.front.receive('a', kit.ask, options), invalid)
      assert.throws(() => kit.front.handle('a', kit.ask, options), invalid)
      assert.throws(() => kit.front.subscribe('a', kit.ask, options), invalid)
      assert.throws(() => defineAgent({ name: 'a', messages: { a: options } }), invalid)
    }
  })
})

describe('a transient error beside other calls', () => {
  it('lets a long step finish, and pays for it once', async () => {
    await using kit = await modelMesh()
    let paid = 0
    kit.model.error = httpError(503)
    await kit.serve((_, ctx) =>
      Promise.all([ctx.step('ask', kit.ask), ctx.step('long', () => kit.mesh.sleep(150_000).then(() => ++paid))])
    )
    await kit.submit()
    await kit.mesh.advance(160_000)
    kit.model.error = undefined
    assert.deepEqual(await kit.result(), [1, 1])
  })

  it('costs a retry if that repeats a call with an ordinary error', async () => {
    await using kit = await modelMesh()
    let paid = 0
    kit.model.error = httpError(503)
    const bad = () => kit.mesh.sleep(100).then(() => assert.fail(`bad answer ${++paid}`))
    await kit.serve((_, ctx) => Promise.all([ctx.step('ask', kit.ask), ctx.step('bad', bad)]))
    await kit.submit()
    await assert.rejects(kit.result())
    assert.equal(paid, 4)
  })

  it('waits for the Retry-After of each call that runs again', async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(429, { 'retry-after': '20' })
    await kit.serve((_, ctx) =>
      Promise.all([ctx.step('fast', () => Promise.reject(httpError(503))), ctx.step('ask', kit.ask)])
    )
    await kit.submit()
    await kit.mesh.advance(45_000)
    assert.deepEqual(kit.gaps(), [20, 20])
  })
})

describe('a stored step', () => {
  const translate = (flaky: Set<number>) => async (_, ctx) => {
    for (let page = 1; page <= 12; page++)
      await ctx.step(`page-${page}`, () => flaky.delete(page) && Promise.reject(new Error('bad answer')))
  }

  for (const [options, state] of [
    [{}, 'succeeded'],
    [{ maxRetries: 1, retryFor: MINUTE }, 'succeeded'],
    [{ maxRetries: 3 }, 'failed'],
    [{ retryFor: 0 }, 'failed']
  ] as const) {
    it(`leaves a job with six flaky steps ${state} with ${JSON.stringify(options)}`, async () => {
      await using kit = await modelMesh()
      await kit.serve(translate(new Set([1, 3, 5, 7, 9, 11])))
      await kit.submit(options)
      await kit.result().catch(() => {})
      assert.equal((await kit.record()).state, state)
    })
  }

  it('restores the retries from within an outer step, and after one', async () => {
    await using kit = await modelMesh()
    const [first, second] = [new Set([2, 4, 6, 8, 10]), new Set([1, 2, 3, 4, 5])].map(translate)
    await kit.serve(async (message, ctx) => {
      await ctx.step('outer', () => first!(message, ctx))
      await second!(message, ctx)
    })
    await kit.submit()
    await kit.result()
  })

  it('restores nothing if it has a new name in each attempt', async () => {
    await using kit = await modelMesh()
    await kit.serve(async (_, ctx) => {
      await ctx.step(`ask-${ctx.attempt}`, kit.ask)
      await ctx.step('outer', () => ctx.step(`ask-${ctx.attempt}`, kit.ask).then(() => assert.fail('bad answer')))
    })
    await kit.submit()
    await assert.rejects(kit.result(), { message: 'bad answer' })
    assert.equal(kit.model.calls.length, 8)
  })

  it('keeps a pool of long, flaky jobs at full speed', async () => {
    await using kit = await modelMesh()
    const failed = new Set()
    const work = async ({ data }, ctx) => {
      for (let page = 0; page < 8; page++) {
        const isFlaky = (data + page) % 4 === 0 && failed.size < failed.add(`${data} ${page}`).size
        await ctx.step(`page-${page}`, () => (isFlaky ? Promise.reject(httpError(503)) : kit.ask()))
      }
    }
    await kit.serve(work, { concurrency: 16 })
    await Promise.all(Array.from({ length: 80 }, (_, i) => kit.front.send('worker', i, REPLICATED)))
    await kit.until(() => kit.model.answers === 640, 15_000)
  })
})

const BAD_DNS = new TypeError('fetch failed', { cause: { code: 'ENOTFOUND' } })

describe('an outage beside a broken worker', () => {
  for (const [fault, error] of Object.entries({ 'a bug': new Error('bug'), 'bad DNS': BAD_DNS })) {
    for (const count of [1, 12]) {
      it(`fails none of ${count} jobs if that worker has ${fault}`, async () => {
        await using kit = await modelMesh({ workers: 2 })
        const { mesh, model, front, workers } = kit
        model.error = httpError(503)
        await workers[0]!.agent('worker', { receive: { work: kit.ask } })
        await workers[1]!.agent('worker', { receive: { work: () => Promise.reject(error) } })
        await Promise.all(Array.from({ length: count }, () => front.send('worker', null, REPLICATED)))
        await mesh.advance(4 * MINUTE)
        model.error = undefined
        await kit.until(() => model.answers === count, 95_000)
      })
    }
  }

  it('does not use up the retries while the healthy worker restarts', async () => {
    await using kit = await modelMesh({ workers: 2 })
    const { mesh, model, workers } = kit
    model.error = httpError(503)
    const healthy = await workers[0]!.agent('worker', { receive: { work: kit.ask } })
    await kit.submit()
    await mesh.advance(MINUTE)
    await workers[1]!.agent('worker', { receive: { work: () => assert.fail('bug') } })
    await healthy.close()
    await mesh.advance(MINUTE)
    model.error = undefined
    await workers[0]!.agent('worker', { receive: { work: kit.ask } })
    assert.equal(await kit.result(), 1)
  })
})

describe('a worker with bad DNS', () => {
  it('is ejected', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, events } = kit
    // The router weighs each worker's round trip, which depends on the seed, by its jobs in flight. Jobs that stay open
    // on the healthy worker therefore send every first attempt to the broken one, until that is ejected.
    const gate = Promise.withResolvers<void>()
    let held = 0
    const hold = () => {
      held++
      return gate.promise
    }
    await mesh.nodes[4]!.agent('worker', { receive: { work: () => mesh.sleep(10), hold: [hold, { concurrency: 16 }] } })
    await Promise.all(Array.from({ length: 16 }, () => front.send('worker', null, { ...REPLICATED, type: 'hold' })))
    await kit.until(() => held === 16)
    await mesh.nodes[5]!.agent('worker', { receive: { work: () => Promise.reject(BAD_DNS) } })
    for (let i = 0; i < 20; i++) await (await front.send('worker', null, REPLICATED)).settled
    gate.resolve()
    assert.equal(events.find((event) => event.kind === 'worker-ejected')?.peer, String(mesh.nodes[5]!.peerId))
  })
})

describe('a backlog in a recognised outage', () => {
  for (const [count, minutes] of [
    [300, 1],
    [10_000, 30]
  ] as const) {
    it(`of ${count} jobs makes a call a second for ${minutes} min, and then speeds up gradually${minutes > 1 ? ' [slow]' : ''}`, async () => {
      await using kit = await modelMesh({ workers: 2 })
      const { mesh, model, front, jobs } = kit
      model.error = httpError(529)
      await Promise.all(Array.from({ length: count }, () => front.send('worker', null, REPLICATED)))
      const work = (_, ctx) => ctx.step('prompt', () => 'hello').then(() => ctx.step('ask', kit.ask))
      await kit.serve(work, { concurrency: 32 })
      await mesh.advance(10_000)
      const before = model.calls.length
      await mesh.advance(minutes * MINUTE)
      const rate = (model.calls.length - before) / (minutes * 60)
      assert.ok(before < 200 && rate > 0.8 && rate < 1.1, `${before} calls at first, then ${rate} a second`)
      const { value: waiting } = await jobs.list({ state: 'waiting' })[Symbol.asyncIterator]().next()
      assert.equal(waiting.poolFailing, true)
      const failed = model.calls.length
      model.error = undefined
      await kit.until(() => model.answers === count)
      const calls = model.calls.slice(failed)
      assert.ok(calls.length <= count)
      assert.ok(calls.filter((at) => at < calls[0]! + 300).length < 32, 'the pool is not full at once')
    })
  }
})
