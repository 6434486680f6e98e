import assert from 'node:assert/strict'
import { httpError, MINUTE, modelMesh } from './kit.ts'

/** Each starts one item whose handler calls the model, and has these options. */
const KINDS = {
  'a durable message': async ({ serve, ask, submit }, options) => {
    await serve(ask, options)
    await submit({ durable: true })
  },
  'an exactly-once message': async ({ serve, ask, submit }, options) => {
    await serve(ask, { ...options, delivery: 'exactly-once' })
    await submit({ durable: true, delivery: 'exactly-once' })
  },
  'a replicated subscription': (kit, options) => publish(kit, { ...options, durable: 'replicated', name: 'a' }, true),
  'a replicated queue group': (kit, options) => publish(kit, { ...options, durable: 'replicated', queue: 'a' }, true),
  'a queue group': (kit, options) => publish(kit, { ...options, queue: 'a' }, false),
  'a pipeline item': async ({ serve, ask, mesh }, options) => {
    await serve(ask, options, 'handle')
    const pipeline = await mesh.nodes[0].pipeline('a', { stages: [{ name: 'work', agent: 'worker' }] })
    pipeline.send(null).catch(() => {})
  }
}

async function publish({ workers, ask, front }, options, isReplicated) {
  await (await workers[0].agent('reader')).subscribe('news', ask, options).ready
  await front.publish('news', null, isReplicated ? { durable: 'replicated' } : { delivery: 'at-least-once' })
}

for (const [kind, start] of Object.entries(KINDS)) {
  describe(`${kind} with a transient error`, () => {
    it('outlasts an outage, and waits for Retry-After', async () => {
      await using kit = await modelMesh()
      const { mesh, model } = kit
      model.error = httpError(429, { 'retry-after': '3' })
      await start(kit, {})
      await mesh.advance(100_000)
      model.error = undefined
      await kit.until(() => model.answers === 1, 46_000)
      assert.deepEqual(kit.gaps().slice(0, 2), [3, 3])
      assert.ok(model.calls.length > 5 && model.calls.length < 10, `${kit.gaps()}`)
    })

    for (const [options, calls] of [
      [{ retryFor: 0 }, 4],
      [{ maxRetries: 5, retryDelay: 10 }, 6],
      [{ maxRetries: 1, retryDelay: 2_000, retryFor: 5_000 }, 4]
    ] as const) {
      it(`follows the handler's ${JSON.stringify(options)}`, async () => {
        await using kit = await modelMesh()
        kit.model.error = httpError(503)
        await start(kit, options)
        await kit.mesh.advance(25_000)
        assert.equal(kit.model.calls.length, calls, `${kit.gaps()}`)
      })
    }
  })
}

describe('a durable message whose sender restarts', () => {
  for (const [options, answers] of [
    [{}, 1],
    [{ maxRetries: 3 }, 0]
  ] as const) {
    it(`${answers ? 'outlasts an outage' : 'keeps its hard limit'} with ${JSON.stringify(options)}`, async () => {
      await using kit = await modelMesh()
      const { mesh, model } = kit
      await kit.submit({ durable: true, ...options })
      await mesh.restart(0)
      model.error = httpError(503)
      await kit.serve()
      await mesh.advance(40_000)
      model.error = undefined
      await mesh.advance(46_000)
      assert.deepEqual([model.calls.length >= 4, model.answers], [true, answers])
    })
  }
})

describe('a message that is not durable', () => {
  it('does not keep its caller waiting through an outage, unless that caller sets retryFor', async () => {
    await using kit = await modelMesh()
    const { mesh, model } = kit
    model.error = httpError(429, { 'retry-after': '5' })
    await kit.serve(kit.ask, { retryFor: MINUTE })
    await assert.rejects(kit.submit({ durable: false, id: undefined }), { code: 'ERR_MAX_RETRIES' })
    assert.deepEqual(kit.gaps(), [0, 0, 0])
    const sent = kit.submit({ durable: false, id: undefined, retryFor: MINUTE })
    await mesh.advance(40_000)
    model.error = undefined
    await sent
  })
})

describe('a pipeline item whose handler reaches its time limit', () => {
  it("follows that handler's maxRetries", async () => {
    await using kit = await modelMesh()
    await KINDS['a pipeline item'](kit, { maxDuration: 10, maxRetries: 1 })
    await kit.mesh.advance(10_000)
    assert.equal(kit.model.calls.length, 2)
  })
})

describe('a queue group with a broken member', () => {
  for (const count of [1, 12]) {
    it(`loses none of ${count} publications in an outage`, async () => {
      await using kit = await modelMesh({ workers: 2 })
      const { mesh, model, workers, front } = kit
      model.error = httpError(503)
      for (const [i, handler] of [kit.ask, () => assert.fail('bug')].entries())
        await (await workers[i]!.agent('reader')).subscribe('news', handler, { queue: 'a', durable: 'replicated' })
          .ready
      for (let i = 0; i < count; i++) await front.publish('news', i, { durable: 'replicated' })
      await mesh.advance(4 * MINUTE)
      model.error = undefined
      await kit.until(() => model.answers === count, 50_000)
    })
  }
})
