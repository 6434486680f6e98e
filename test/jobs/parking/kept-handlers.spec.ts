import assert from 'node:assert/strict'
import { mutex, parkingMesh } from './kit.ts'

describe('a job whose worker keeps its parked handler [slow]', function () {
  this.timeout(180_000)

  for (const [what, count, bytes, options, workers = 2] of [
    ['3,000 jobs', 3_000, 0, {}],
    ['large jobs', 1_500, 30_000, {}],
    ['large jobs on its only worker', 1_500, 30_000, {}, 1],
    ['jobs of high priority', 1_500, 30_000, { priority: 'high' }, 1],
    ['jobs under a new leader', 3_000, 0, {}]
  ] as const) {
    it(`overtakes ${what} that wait for its permit`, async () => {
      await using kit = await parkingMesh({ workers })
      const { mesh, jobs } = kit
      const limit = mutex()
      let starts = 0
      await kit.hostAll(({ id }, ctx) => limit(() => id === 'job' && ++starts && ctx.waitFor('go')), { concurrency: 4 })
      await kit.send('job', options, new Uint8Array(bytes))
      await kit.parked()
      await kit.sendMany(count, options, new Uint8Array(bytes))
      await mesh.advance(2_000)
      const movesLeader = what.includes('leader')
      if (movesLeader) await jobs.pause('worker')
      await jobs.notify('worker', 'job', 'go')
      if (movesLeader) {
        await kit.replaceLeader()
        await mesh.advance(5_000)
        assert.partialDeepStrictEqual(await kit.record(), { state: 'waiting', paused: true })
        await jobs.resume('worker')
      }
      await kit.succeeded(count + 1, 'worker', 60_000)
      assert.equal(starts, 1)
    })
  }

  it("overtakes messages that hold all the credit of the leader's link", async () => {
    await using kit = await parkingMesh({ workers: 1 })
    const { mesh } = kit
    const limit = mutex()
    await kit.hostAll((_, ctx) => limit(() => ctx.waitFor('go')))
    await mesh.nodes[2]!.agent('sink', { receive: [() => limit(() => {}), { maxQueue: { messages: 2 } }] })
    await kit.send()
    await kit.parked()
    const sender = await mesh.nodes[0]!.agent('sender')
    const sent = Array.from({ length: 500 }, () =>
      sender.send('sink', new Uint8Array(10_000), { delivery: 'at-most-once' })
    )
    await mesh.advance(1_000)
    await kit.jobs.notify('worker', 'job', 'go')
    await kit.result('job', 3_000)
    await Promise.all(sent)
  })

  it('finishes a backlog whose limiters are held across waits for a quota', async () => {
    await using kit = await parkingMesh()
    const limits = [mutex(), mutex()]
    let calls = 0
    await kit.jobs.limit({ agent: 'worker', resource: 'tokens' }, { rate: 300, per: 10_000 })
    await kit.hostAll((_, ctx, i) => limits[i]!(() => ctx.step('ask', () => calls++, { uses: { tokens: 1 } })), {
      concurrency: 4
    })
    await kit.sendMany(1_500)
    await kit.succeeded(1_500)
    assert.equal(calls, 1_500)
  })

  it('is the next probe of a failing pool, whose other probes would wait for its permit', async () => {
    await using kit = await parkingMesh({ workers: 1 })
    const [limit, upAt] = [mutex(), kit.mesh.now + 120_000]
    const ask = () => kit.mesh.now > upAt || Promise.reject(Object.assign(new Error('Down.'), { status: 503 }))
    const quota = { agent: 'worker', resource: 'tokens' }
    await kit.jobs.limit(quota, { rate: 10, per: 30_000 })
    await kit.hostAll((_, ctx) => limit(() => ctx.step('ask', ask, { uses: { tokens: 1 } })), { concurrency: 4 })
    await kit.sendMany(1_200)
    await kit.mesh.advance(150_000)
    await kit.jobs.limit(quota, { rate: 10_000, per: 30_000 })
    await kit.succeeded(1_200)
  })

  it('is woken at no charge when that handler goes on, also under a new leader', async () => {
    await using kit = await parkingMesh({ voters: 3 })
    await kit.hostAll((_, ctx) => Promise.race([ctx.waitFor('go'), kit.mesh.sleep(20_000).then(() => 'late')]))
    await kit.send('job', { maxRetries: 0 })
    await kit.mesh.advance(5_000)
    await kit.replaceLeader()
    assert.equal(await kit.result(), 'late')
    assert.equal((await kit.record()).attempts, 1)
  })

  for (const end of ['cancel', 'cancelAll', 'parent', 'onKey', 'ttl', 'cancel under a new leader']) {
    it(`unwinds that handler when it ends by ${end}`, async () => {
      await using kit = await parkingMesh()
      const { jobs } = kit
      let unwound = 0
      await kit.hostAll(async ({ id }, ctx) => {
        if (id === 'parent') return ctx.child('child', 'worker', null, { type: 'work' })
        try {
          return await ctx.waitFor('go')
        } finally {
          unwound++
        }
      })
      const id = end === 'parent' ? end : 'job'
      await kit.send(id, { key: 'k', ...(end === 'ttl' && { ttl: 6_000 }) })
      await kit.mesh.advance(5_000)
      if (end.includes('leader')) await kit.replaceLeader()
      assert.equal(unwound, 0)
      if (end === 'cancelAll') await jobs.cancelAll({ waitingFor: 'go' })
      else if (end === 'onKey') await kit.send('next', { key: 'k', onKey: 'restart' })
      else if (end !== 'ttl') await jobs.cancel('worker', id)
      await kit.until(() => unwound === 1, 10_000)
    })
  }

  it('goes to another worker if that one is cut off', async () => {
    await using kit = await parkingMesh()
    const handler = (_, ctx, worker) => ctx.waitFor('go').then(() => worker)
    await kit.host(0, handler)
    await kit.send()
    await kit.parked()
    await kit.host(1, handler)
    kit.mesh.partition([2], [0, 1, 3])
    await kit.jobs.notify('worker', 'job', 'go')
    assert.equal(await kit.result('job', 15_000), 1)
  })

  it('is replayed if the worker has had to drop that handler', async () => {
    await using kit = await parkingMesh({ workers: 1 })
    const dueAt = kit.mesh.now + 60_000
    await kit.hostAll((_, ctx) => ctx.sleep('nap', Math.max(1, dueAt - kit.mesh.now)), { concurrency: 256 })
    await kit.sendMany(6_000, { maxRetries: 0 })
    await kit.succeeded(6_000)
  })
})
