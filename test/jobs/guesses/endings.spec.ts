import assert from 'node:assert/strict'
import pLimit from 'p-limit'
import { guessMesh } from './kit.ts'

describe('a deployment', () => {
  it('does not wait forever for a step that is queued behind a held one', async () => {
    await using kit = await guessMesh()
    await kit.start((ctx, { step }) => {
      const limit = pLimit(1)
      const first = limit(() => kit.io(1_000).then(() => step('a')))
      return Promise.all([first, ctx.step('outer', () => limit(() => step('b')))])
    })
    await kit.mesh.advance(500)
    await kit.deploy().catch(() => kit.deploy())
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['a', 'b'],
        ['a', 'b']
      ]
    )
  })

  it('leaves no error of the closed agent in a job whose handler has failed', async () => {
    await using kit = await guessMesh()
    kit.failures.ask = 1
    await kit.start((ctx, { step, child }) => {
      const read = () => kit.io(1_000).then(() => child('read').catch(({ code }) => code))
      return Promise.all([ctx.step('outer', read), step('ask')])
    })
    await kit.mesh.advance(500)
    await kit.deploy()
    assert.deepEqual(await kit.result(), ['read', 'ask'])
  })
})

describe('the replay for an undo', () => {
  it('reaches a nested step that is queued behind a call without an outcome', async () => {
    await using kit = await guessMesh()
    await kit.start((ctx) => {
      const limit = pLimit(1)
      const book = () => limit(() => ctx.step('book', () => kit.pay('book'), { undo: () => kit.pay('release') }))
      const trip = kit.io(kit.runs() === 1 ? 0 : 500).then(() => ctx.step('trip', book))
      return Promise.all([trip, kit.io(200).then(() => limit(() => ctx.sleep('nap', 600_000)))])
    })
    await kit.parked()
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual(kit.calls, ['book', 'release'])
  })
})

describe('an error that a retry runs again', () => {
  it('does not win its race in the replay for an undo', async () => {
    await using kit = await guessMesh()
    await kit.start(
      async (ctx, { step }) => {
        const flaky = () => (ctx.attempt === 1 ? Promise.reject(new Error('down')) : kit.io(600_000))
        await ctx.race([ctx.step('flaky', flaky), step('steady', { ms: 500 })])
        await ctx.step('book', () => kit.pay('book'), { undo: () => kit.pay('release') })
        await ctx.waitFor('go')
      },
      {},
      { concurrency: 2 }
    )
    await kit.mesh.advance(3_000)
    await kit.cancel()
    await assert.rejects(kit.result(), { code: 'ERR_ABORTED' })
    assert.deepEqual(kit.calls, ['steady', 'book', 'release'])
  })

  it('is not made final by the loser of an earlier race', async () => {
    await using kit = await guessMesh()
    kit.failures.ask = 1
    await kit.start(async (ctx, { step }) => {
      await ctx.race([ctx.sleep('short', 3_000), ctx.waitFor('never')])
      return step('ask').catch(async () => {
        await step('log', { ms: 500 })
        await step('alert')
        throw new Error('no answer')
      })
    })
    await kit.deployDuring('log')
    assert.equal(await kit.result(), 'ask')
  })
})

describe('a wait two steps deep', () => {
  it('runs no fallback when the outermost step fails beside it and is retried', async () => {
    await using kit = await guessMesh()
    kit.failures.mail = 1
    await kit.start((ctx, { step }) => {
      const review = () =>
        ctx.waitFor('go').then(
          () => 'approved',
          () => step('archive')
        )
      return ctx.step('both', () => Promise.all([ctx.step('review', review), step('mail', { ms: 50 })]), { retries: 1 })
    })
    await kit.pass(5_000)
    await kit.notify('go')
    assert.deepEqual(
      [await kit.result(), kit.calls],
      [
        ['approved', 'mail'],
        ['mail', 'mail']
      ]
    )
  })
})

describe('a job that is cancelled after a change of leader', () => {
  for (const ms of [0, 300, 600])
    it(`begins no step once cancel() has resolved, ${ms} ms later in its worker's reports`, async () => {
      await using kit = await guessMesh()
      const { promise, resolve } = Promise.withResolvers<void>()
      await kit.start(async (_, { step }) => {
        await step('plan')
        await promise
        await step('pay')
      })
      await kit.until(() => kit.calls.includes('plan'))
      await kit.mesh.advance(500)
      const { jobs } = await kit.mesh.restart(0)
      await kit.mesh.advance(10_000 + ms)
      await kit.mesh.run(jobs.cancel('worker', 'job'))
      await kit.mesh.advance(100)
      resolve()
      await kit.mesh.advance(2_000)
      assert.deepEqual(kit.calls, ['plan'])
    })
})
