import assert from 'node:assert/strict'
import { replayMesh } from './kit.ts'

const DAY = 86_400_000

describe('a family of jobs', () => {
  for (const state of ['succeeded', 'failed', 'running'])
    it(`keeps a replaced child out of retryAll() if its parent is in the state ${state}`, async () => {
      await using kit = await replayMesh({ a: 1, last: state === 'failed' ? 1 : 0 })
      await kit.start(async (_, { child }) => [
        await child('a').catch(() => child('b')),
        await child('last', { ms: 500 })
      ])
      await kit.until(async () => kit.calls.includes('last') && (await kit.record()).state === state)
      assert.equal(await kit.jobs.retryAll({}), state === 'failed' ? 2 : 0)
      assert.deepEqual(await kit.result(), ['b', 'last'])
      assert.equal(kit.calls.lastIndexOf('a'), 0)
    })

  it('keeps the due time of a child in a retry', async () => {
    await using kit = await replayMesh()
    await kit.start((_, { child }) => child('reminder', { delay: 3 * DAY }))
    await kit.until(async () => (await kit.children()).length === 1)
    const [{ dueAt }] = await kit.children()
    await kit.jobs.cancel('worker', 'job')
    await kit.jobs.retry('worker', 'job')
    await kit.mesh.advance(1_000)
    assert.ok(dueAt > 0)
    assert.partialDeepStrictEqual(await kit.children(), [{ state: 'scheduled', dueAt }])
  })

  it('runs a child again that was cancelled on its own and has failed its parent', async () => {
    await using kit = await replayMesh()
    await kit.start((_, { child }) => child('a', { ms: 500 }))
    await kit.until(() => kit.calls.length === 1)
    await kit.jobs.cancelAll({ agent: 'service' })
    await assert.rejects(kit.result(), /job\/a@/)
    await kit.jobs.retry('worker', 'job')
    assert.equal(await kit.result(), 'a')
  })

  it("gives a child its parent's priority unless it sets one", async () => {
    await using kit = await replayMesh()
    await kit.start(async (_, { child }) => [await child('a'), await child('b', { priority: 'normal' })], {
      priority: 'critical'
    })
    await kit.result()
    const priorities = (await kit.children()).map(({ result, priority }) => `${result} ${priority}`)
    assert.deepEqual(priorities.toSorted(), ['a critical', 'b normal'])
  })

  it('cancels the unfinished children of a failed parent', async () => {
    await using kit = await replayMesh({ a: 1 })
    await kit.start((_, { child }) => Promise.all([child('a'), child('b', { delay: DAY })]))
    await assert.rejects(kit.result())
    assert.deepEqual([await kit.jobs.cancel('worker', 'job'), await kit.jobs.cancel('worker', 'job')], [true, false])
    assert.deepEqual((await kit.children()).map(({ state }) => state).toSorted(), ['cancelled', 'failed'])
    assert.equal((await kit.record()).state, 'failed')
  })

  it('names the child that has failed its parent', async () => {
    await using kit = await replayMesh()
    await kit.start((ctx) => ctx.child('rates', 'absent', null, { ttl: 500 }))
    await assert.rejects(kit.result(), { code: 'ERR_TTL', message: /Child "job\/rates@\w+" of agent "absent"/ })
    assert.partialDeepStrictEqual(await kit.record(), {
      error: { child: { agent: 'absent' } },
      history: [{ step: 'rates' }]
    })
  })

  it("has each step's outcome in the record, and the step, status and request id of a failed attempt", async () => {
    await using kit = await replayMesh({ b: 1 })
    await kit.start(async (_, { step }) => [await step('a'), await step('b')], { maxRetries: 0 })
    await assert.rejects(kit.result())
    const error = { message: 'b is down', status: 400, requestId: 'request-1' }
    assert.partialDeepStrictEqual(await kit.record(), {
      history: [{ step: 'b', error }],
      steps: [
        { name: 'a', value: 'a' },
        { name: 'b', error }
      ]
    })
  })
})
