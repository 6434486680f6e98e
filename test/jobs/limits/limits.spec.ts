import assert from 'node:assert/strict'
import { limitsMesh, peakWithin, WORKER } from './kit.ts'

const EACH = { ...WORKER, tenant: '*' }

describe('the limits of replicated jobs', () => {
  it('bound the pool, each tenant and a named one, and are named by a waiting job', async () => {
    await using kit = await limitsMesh({ concurrency: 10, ms: 1_000 })
    await kit.jobs.limit(WORKER, { concurrency: 8 })
    await kit.jobs.limit(EACH, { concurrency: 2 })
    await kit.jobs.limit({ ...WORKER, tenant: 'gold' }, { concurrency: 4 })
    const last = (await kit.sendMany(10, { tenant: 'a' })).at(-1)!
    await kit.sendMany(10, { tenant: 'gold' })
    await kit.mesh.advance(400)
    assert.deepEqual((await kit.get(last.id)).limitedBy, EACH)
    const [a, gold] = [
      { tenant: 'a', running: 2, waiting: 8 },
      { tenant: 'gold', running: 4, waiting: 6 }
    ]
    assert.deepEqual(await kit.jobs.limits(), [
      { ...WORKER, concurrency: 8, running: 6, waiting: 14, used: 0, tenants: [a, gold] },
      { ...EACH, concurrency: 2, running: 6, waiting: 14, used: 0, tenants: [a, gold] },
      { ...WORKER, concurrency: 4, ...gold, used: 0, tenants: [gold] }
    ])
    await kit.sendMany(20)
    await kit.succeeded(40)
    assert.deepEqual(
      ['a', 'gold', 'all'].map((key) => kit.peaks.get(key)),
      [2, 4, 8]
    )
  })

  it('apply at once, also to the jobs in the queue of a worker', async () => {
    await using kit = await limitsMesh({ workers: 1, ms: 500 })
    await kit.sendMany(40)
    await kit.until(() => kit.starts.length === 4)
    assert.equal(await kit.jobs.limit(WORKER, { concurrency: 1 }), true)
    assert.equal(await kit.jobs.limit(WORKER, { concurrency: 1 }), false)
    await kit.until(() => kit.starts.length === 8)
    assert.equal(peakWithin(500, kit.starts.slice(4)), 1)
    assert.deepEqual([await kit.jobs.unlimit(WORKER), await kit.jobs.unlimit(WORKER)], [true, false])
    await kit.mesh.advance(200)
    assert.equal(kit.starts.length, 11)
    assert.equal(kit.events.filter(({ kind }) => kind === 'job-limit-changed').length, 2)
  })

  it('hold a rate through a time without workers and a change of leader', async () => {
    await using kit = await limitsMesh({ workers: 0, concurrency: 50, ms: 5 })
    await kit.jobs.limit(WORKER, { rate: 5, per: 10_000 })
    await kit.sendMany(15)
    await kit.mesh.advance(25_000)
    await kit.host(kit.submitter)
    await kit.until(() => kit.starts.length === 5)
    await kit.mesh.advance(200)
    await kit.mesh.crash(await kit.leader())
    await kit.succeeded(15)
    assert.equal(peakWithin(10_000, kit.starts), 5)
    assert.ok(kit.starts.at(-1)!.at - kit.starts[0]!.at < 21_000)
  })

  it("get a dead worker's places back", async () => {
    await using kit = await limitsMesh({ ms: 1_000 })
    await kit.jobs.limit(WORKER, { concurrency: 2 })
    await kit.sendMany(6)
    await kit.mesh.advance(300)
    await kit.mesh.crash(4)
    await kit.succeeded(6)
    const before = kit.starts.length
    await kit.sendMany(3)
    await kit.mesh.advance(500)
    assert.equal(kit.starts.length - before, 2)
  })

  it('are shared by types, of which one has no handler', async () => {
    await using kit = await limitsMesh({ voters: 1 })
    await kit.jobs.limit(WORKER, { concurrency: 1 })
    await kit.sendMany(5, { type: 'unknown' })
    await kit.sendMany(5)
    await kit.succeeded(5)
    assert.equal(kit.peaks.get('all'), 1)
  })

  it('take no place for a waiting parent or a sleeper, and give it one before it goes on', async () => {
    await using kit = await limitsMesh({
      voters: 1,
      work: async ({ tenant, isChild }, ctx) => {
        if (isChild) return kit.busy(tenant, 100)
        await ctx.child('child', 'worker', { tenant, isChild: true }, { type: 'work' })
        await ctx.step('after child', () => kit.busy(tenant, 100))
        await ctx.sleep('nap', 300)
        await ctx.step('after nap', () => kit.busy(tenant, 100))
      }
    })
    await kit.jobs.limit(EACH, { concurrency: 1 })
    const began = kit.mesh.now
    await kit.sendMany(6, { tenant: 'a' })
    await kit.succeeded(12)
    assert.equal(kit.peaks.get('a'), 1)
    assert.ok(kit.mesh.now - began < 5_000)
  })

  it('let a job resume or be undone although the rate is used up', async () => {
    let isUndone = false
    await using kit = await limitsMesh({
      voters: 1,
      work: async (_, ctx) => {
        await ctx.step('reserve', () => 1, { undo: () => (isUndone = true) })
        await ctx.sleep('nap', 3_000)
      }
    })
    await kit.jobs.limit(WORKER, { rate: 2, per: 60_000 })
    const [first, second] = await kit.sendMany(6)
    await kit.sendMany(3, { tenant: 'other' })
    await kit.mesh.advance(2_000)
    await kit.jobs.cancel('worker', second!.id)
    await kit.mesh.advance(3_000)
    assert.deepEqual([(await kit.get(first!.id)).state, isUndone], ['succeeded', true])
    assert.equal((await kit.jobs.limits())[0]!.used, 2)
  })

  it('leave no place with a job that waits for a slot, while another type could run', async () => {
    await using kit = await limitsMesh({ voters: 1, workers: 1 })
    await kit.submitter.agent('worker', { receive: { slow: () => kit.delay(20_000) } })
    await kit.jobs.limit(WORKER, { concurrency: 3 })
    await kit.sendMany(5, { type: 'slow' })
    await kit.mesh.advance(2_000)
    await kit.sendMany(4)
    await kit.mesh.advance(2_000)
    assert.equal(kit.starts.length, 4)
  })

  it('go to the higher priority', async () => {
    await using kit = await limitsMesh({ voters: 1, concurrency: 20 })
    await kit.jobs.limit(WORKER, { rate: 10, per: 2_000 })
    await kit.jobs.pause('worker')
    for (const priority of ['low', 'high']) await kit.sendMany(20, { priority }, { tenant: priority })
    await kit.jobs.resume('worker')
    await kit.succeeded(40)
    assert.equal(
      kit.starts.findIndex(({ tenant }) => tenant === 'low'),
      20
    )
  })

  it('refuse bad input', async () => {
    await using kit = await limitsMesh({ voters: 1 })
    const limits = [
      [{}, { rate: 1 }],
      [{ ...WORKER, tenant: undefined }, { rate: 1 }],
      [{ type: 'work' }, { rate: 1 }],
      [{ agnet: 'worker' }, { rate: 1 }],
      [WORKER, {}],
      [WORKER, { concurrency: 0 }],
      [WORKER, { rate: 0.5 }],
      [WORKER, { concurrency: 1, per: 5 }],
      [EACH, { weight: 2 }],
      [{ resource: 'tokens' }, { concurrency: 1 }]
    ] as const
    for (const [selector, options] of limits)
      await assert.rejects(kit.jobs.limit(selector as never, options), { code: 'ERR_CONFIG' })
    const sends = [
      { tenant: '*' },
      { tenant: 7 },
      { tenant: 'a', durable: false },
      { budget: { tokens: Number.NaN } },
      { budget: 5 },
      { onKey: 'skip' },
      { onKey: 'drop', key: 'k' },
      { maxDelay: 5, key: 'k' }
    ]
    for (const options of sends) await assert.rejects(kit.send(options), { code: 'ERR_CONFIG' })
    assert.deepEqual([await kit.jobs.limits(), await kit.jobs.counts()], [[], []])
  })
})
