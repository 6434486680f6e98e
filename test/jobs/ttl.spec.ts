import assert from 'node:assert/strict'
import { httpError, modelMesh } from './retries/kit.ts'

const TTL = 5_000

/** Handlers that put their item off until after its ttl, given a `retryDelay` of the same length. */
const DEFERRALS = {
  postponement: (ctx) => ctx.postpone(2 * TTL),
  retry: () => Promise.reject(new Error('The input is bad.')),
  sleep: (ctx) => ctx.sleep('nap', 2 * TTL)
}

/** Sends one item for each deferral. Returns the whole seconds after which each has failed. */
async function secondsToExpiry(durable: boolean | 'replicated') {
  await using kit = await modelMesh()
  await kit.serve(({ id }, ctx) => DEFERRALS[id](ctx), { concurrency: 3 })
  await kit.jobs.counts()
  const start = kit.mesh.now
  const expire = async (id: string) => {
    const sent = kit.submit({ id, durable, ttl: TTL, retryDelay: 2 * TTL })
    await assert.rejects(async () => (await sent).settled, { code: 'ERR_TTL' })
    return [id, Math.floor((kit.mesh.now - start) / 1_000)]
  }
  const outcomes = Object.fromEntries(await Promise.all(Object.keys(DEFERRALS).map(expire)))
  return outcomes
}

describe('the ttl', () => {
  it('fails a job only when it ends, even if the job is not due before then', async () => {
    assert.deepEqual(await secondsToExpiry('replicated'), { postponement: 5, retry: 5, sleep: 5 })
  })

  it('fails a message at once if its next attempt would be too late, and also while its handler runs', async () => {
    assert.deepEqual(await secondsToExpiry(true), { postponement: 0, retry: 0, sleep: 5 })
  })

  it('drops a postponed publication without a dead letter', async () => {
    await using kit = await modelMesh()
    const reader = await kit.workers[0]!.agent('reader')
    const runs: unknown[] = []
    for (const queue of [undefined, 'readers'])
      await reader.subscribe('news', (_, ctx) => runs.push(queue) && ctx.postpone(2_000), {
        delivery: 'at-least-once',
        queue
      })
    await kit.mesh.advance(500)
    await kit.front.publish('news', null, { delivery: 'at-least-once', ttl: 1_000 })
    await kit.mesh.advance(5_000)
    assert.deepEqual(runs.sort(), ['readers', undefined])
    for (const node of kit.mesh.nodes) assert.deepEqual(await Array.fromAsync(node.deadLetters.list()), [])
  })

  it('counts from the end of a delay, and lets a running job finish', async () => {
    await using kit = await modelMesh()
    await kit.serve(({ id }) => kit.mesh.sleep(id === 'job' ? 2_000 : 0), { concurrency: 2 })
    const late = { delay: 2_000, ttl: 1_000 }
    for (const { settled } of [await kit.submit(late), await kit.submit({ ...late, id: 'message', durable: true })])
      assert.equal((await settled).status, 'delivered')
  })
})

describe('the default ttl of a job', () => {
  const limits = { durableTtl: TTL }
  const waits = {
    'for a child': (ctx) => ctx.child('nap', 'sleeper', null, { type: 'nap' }),
    'that keeps the job on its worker': (ctx) => ctx.step('outer', () => DEFERRALS.sleep(ctx), { timeout: 60_000 })
  }

  for (const [kind, wait] of Object.entries(waits)) {
    it(`starts again after a wait ${kind}, unlike a ttl that the job has set`, async () => {
      await using kit = await modelMesh({ limits })
      await kit.workers[0]!.agent('sleeper', { receive: { nap: (_, ctx) => DEFERRALS.sleep(ctx) } })
      await kit.serve(async (_, ctx) => {
        await wait(ctx)
        if (ctx.attempt === 1) throw httpError(503)
        return 'done'
      })
      await kit.submit()
      await assert.rejects((await kit.submit({ id: 'own', ttl: TTL })).settled, { code: 'ERR_TTL' })
      assert.equal(await kit.result(), 'done')
    })
  }

  it('does not start again after a postponement', async () => {
    await using kit = await modelMesh({ limits })
    await kit.serve((_, ctx) => ctx.postpone(2_000))
    await kit.submit()
    await assert.rejects(kit.result(), { code: 'ERR_TTL' })
  })
})
