import assert from 'node:assert/strict'
import { progressOf } from '../kit.ts'
import { hang, replayMesh } from '../replay/kit.ts'
import { httpError, modelMesh } from './kit.ts'

for (const [where, durable] of [
  ['in a job', 'replicated'],
  ['outside a job', false]
] as const) {
  describe(`the options of a step ${where}`, () => {
    const run = async (kit, handler) => {
      let result: unknown
      await kit.serve(async (_, ctx) => (result = await handler(ctx)))
      await (await kit.submit({ durable, maxRetries: 0 })).settled
      return result
    }

    it('call it again with the same key before the handler falls back', async () => {
      await using kit = await modelMesh()
      kit.model.error = httpError(429, { 'retry-after': '3' })
      const keys = new Set()
      const ask = ({ idempotencyKey }) => keys.add(idempotencyKey) && kit.ask()
      assert.equal(await run(kit, (ctx) => ctx.step('ask', ask, { retries: 3 }).catch(({ status }) => status)), 429)
      assert.deepEqual([kit.gaps().slice(0, 2), kit.model.calls.length, keys.size], [[3, 3], 4, 1])
    })

    it('abort one call at its timeout, even if it ignores the signal', async () => {
      await using kit = await modelMesh()
      const signals: AbortSignal[] = []
      const ask = ({ signal }) => (signals.push(signal) < 3 ? new Promise(() => {}) : 'answer')
      assert.equal(await run(kit, (ctx) => ctx.step('ask', ask, { timeout: 500, retries: 2 })), 'answer')
      assert.deepEqual(
        signals.map(({ reason }) => reason?.message),
        [...Array(2).fill('Step "ask" took longer than its timeout of 500 ms.'), undefined]
      )
    })

    it('abort the nested steps of a call that has timed out, and let it begin no others', async () => {
      await using kit = await modelMesh()
      const codes: string[] = []
      const outer = async (ctx) => {
        await ctx.step('slow', ({ signal }) => hang(signal)).catch(({ code }) => codes.push(code))
        await ctx.step('late', kit.ask).catch(({ code }) => codes.push(code))
      }
      await run(kit, async (ctx) => {
        await ctx.step('outer', () => outer(ctx), { timeout: 500 }).catch(() => {})
        await kit.mesh.sleep(100)
      })
      assert.deepEqual([codes, kit.model.calls], [['ERR_TIMEOUT', 'ERR_TIMEOUT'], []])
    })

    it('are checked', async () => {
      await using kit = await modelMesh()
      const invalid = [{ retries: -1 }, { timeout: 0 }, { timeout: '5s' }, { retry: 2 }, 3]
      const codesOf = (ctx) => invalid.map((options) => ctx.step('ask', kit.ask, options).catch(({ code }) => code))
      assert.deepEqual(await run(kit, (ctx) => Promise.all(codesOf(ctx))), Array(5).fill('ERR_CONFIG'))
    })
  })
}

describe('the retries of a step in a job', () => {
  it('keep their count and their delay through a deployment, which does not wait for them', async () => {
    await using kit = await replayMesh()
    const { mesh } = kit
    const calls: number[] = []
    const ask = () => calls.push(mesh.now) && Promise.reject(httpError(429, { 'retry-after': '20' }))
    await kit.start((ctx) => ctx.step('ask', ask, { retries: 2 }).catch(() => 'fallback'))
    await kit.until(() => calls.length === 2)
    await mesh.advance(1_000)
    await kit.deploy()
    assert.ok(mesh.now - calls[1]! < 3_000)
    assert.equal(await kit.result(), 'fallback')
    assert.deepEqual(
      calls.map((at) => Math.round((at - calls[0]!) / 1_000)),
      [0, 20, 40]
    )
  })

  it('start again in each retry of the job', async () => {
    await using kit = await replayMesh({ ask: 5 })
    await kit.start((ctx) => ctx.step('ask', () => kit.pay('ask'), { retries: 1 }))
    assert.equal(await kit.result(), 'ask')
    assert.equal((await kit.record()).attempts, 3)
  })

  it('do not pay again for a nested step, even one that was still running', async () => {
    await using kit = await replayMesh({ flaky: 2 })
    await kit.start((ctx, { step }) => {
      const outer = async () => [
        await step('first'),
        ...(await Promise.all([step('slow', { ms: 5_000 }), step('flaky')]))
      ]
      return ctx.step('outer', outer, { retries: 2 })
    })
    assert.deepEqual(await kit.result(), ['first', 'slow', 'flaky'])
    assert.deepEqual([kit.calls, (await kit.record()).attempts], [['first', 'slow', 'flaky', 'flaky', 'flaky'], 1])
  })

  it('run all the parallel nested steps again that have failed', async () => {
    await using kit = await replayMesh({ a: 1, b: 1 })
    await kit.start(
      (ctx, { step }) => ctx.step('outer', () => Promise.all([step('a'), step('b', { ms: 50 })]), { retries: 1 }),
      { maxRetries: 0 }
    )
    assert.deepEqual(await kit.result(), ['a', 'b'])
  })

  it('get a new attempt after progress, so that a client discards the text of the failed call', async () => {
    await using kit = await replayMesh({ ask: 2 })
    const ask = (ctx) => {
      ctx.progress(`token of call ${kit.calls.length}`)
      return kit.pay('ask')
    }
    const handler = async (ctx) => {
      await ctx.step('title', () => ctx.progress('title'))
      return ctx.step('ask', () => ask(ctx), { retries: 2 }).catch(() => 'fallback')
    }
    await kit.start(handler, { maxRetries: 0 })
    assert.equal(await kit.result(), 'ask')
    const updates = await Array.fromAsync(kit.jobs.watch('worker', 'job'))
    assert.deepEqual(progressOf(updates.filter(({ attempt }) => attempt === 3)), ['title', 'token of call 2'])
  })

  it('do not prolong retryFor with those attempts', async () => {
    await using kit = await modelMesh()
    kit.model.error = httpError(529)
    await kit.serve((_, ctx) => ctx.step('ask', () => ctx.progress('token') ?? kit.ask(), { retries: 1 }))
    await kit.submit({ retryFor: 10_000, maxRetries: 0 })
    await kit.mesh.advance(30_000)
    assert.equal((await kit.record()).state, 'failed')
  })

  it('wait for a step that is nested twice', async () => {
    await using kit = await replayMesh({ flaky: 1 })
    await kit.start((ctx, { step }) => {
      const inner = () => Promise.all([step('slow', { ms: 5_000 }), step('flaky')])
      return ctx.step('outer', () => ctx.step('inner', inner), { retries: 1 })
    })
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['slow', 'flaky'],
        ['slow', 'flaky', 'flaky']
      ]
    )
  })

  it("do not use up the handler's maxDuration", async () => {
    await using kit = await replayMesh({ ask: 3 })
    await kit.start(
      (ctx) => ctx.step('ask', () => kit.pay('ask'), { retries: 3 }),
      { maxRetries: 0 },
      { maxDuration: 2_000 }
    )
    assert.equal(await kit.result(), 'ask')
  })

  it('do not pay again for a value that cannot be stored', async () => {
    await using kit = await replayMesh()
    await kit.start((ctx) => ctx.step('ask', () => kit.pay('ask').then(() => () => {}), { retries: 2 }))
    await assert.rejects(kit.result(), { code: 'ERR_UNREPRESENTABLE' })
    assert.deepEqual(kit.calls, ['ask'])
  })

  it('end with a cancellation', async () => {
    await using kit = await replayMesh({ ask: 9 })
    await kit.start((ctx) => ctx.step('ask', () => kit.pay('ask'), { retries: 9 }))
    await kit.until(() => kit.calls.length === 2)
    await kit.jobs.cancel('worker', 'job')
    await kit.mesh.advance(10_000)
    assert.equal(kit.calls.length, 2)
  })

  for (const seconds of [5, 120]) {
    it(`free the slot for a delay of ${seconds} s`, async () => {
      await using kit = await modelMesh()
      const calls: string[] = []
      const ask = (id) => calls.push(id) === 1 && Promise.reject(httpError(429, { 'retry-after': `${seconds}` }))
      await kit.serve(({ id }, ctx) => ctx.step('ask', () => ask(id), { retries: 1 }), {})
      await kit.submit()
      await kit.submit({ id: 'next' })
      await kit.until(() => calls.length === 3, 130_000)
      assert.deepEqual([calls, (await kit.record()).attempts], [['job', 'next', 'job'], 1])
    })
  }
})

describe('the timeout of a step in a job', () => {
  it('is transient, and drops what the late call reports', async () => {
    await using kit = await replayMesh()
    const ask = async (ctx) => {
      if (ctx.attempt < 6) await kit.mesh.sleep(150)
      ctx.progress(ctx.attempt)
    }
    await kit.start((ctx) => ctx.step('ask', () => ask(ctx), { timeout: 100 }).finally(() => kit.mesh.sleep(100)))
    await kit.result()
    assert.deepEqual(progressOf(await Array.fromAsync(kit.jobs.watch('worker', 'job'))), [6])
  })

  it('is replayed after a deployment, so that the fallback stands', async () => {
    await using kit = await replayMesh()
    await kit.start(async (ctx, { step }) => {
      const text = await ctx.step('ask', () => kit.pay('large', 9_000), { timeout: 500 }).catch(() => step('small'))
      await step('save', { ms: 1_000 })
      return [text, await step('mail')]
    })
    await kit.deployDuring('save')
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['small', 'mail'],
        ['large', 'small', 'save', 'mail']
      ]
    )
  })
})
