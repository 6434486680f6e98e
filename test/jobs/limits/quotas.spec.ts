import assert from 'node:assert/strict'
import { REPLICATED } from '../kit.ts'
import { limitsMesh, peakWithin } from './kit.ts'

const TOKENS = { resource: 'tokens' }

/** Each job calls a model once, with an estimate of 100 tokens. */
async function quotaMesh({ voters = 3, model = (_call: number): void => {} } = {}) {
  const calls: { at: number; amount: number; tenant: string }[] = []
  const kit = await limitsMesh({
    voters,
    work: ({ tenant, real = 100, estimate = 100 }, ctx) => {
      const ask = async ({ used }) => {
        calls.push({ at: kit.mesh.now, amount: real, tenant })
        model(calls.length)
        ctx.progress('asked')
        await kit.delay(50)
        used({ tokens: real })
      }
      return ctx.step('ask', ask, { uses: { tokens: estimate } })
    }
  })
  await kit.jobs.limit(TOKENS, { rate: 300, per: 10_000 })
  return { ...kit, calls }
}

describe('the quota of a resource', () => {
  it('parks the steps that must wait, serves tenants in turn, and outlasts the leader', async () => {
    await using kit = await quotaMesh()
    const last = (await kit.sendMany(14, { tenant: 'big' })).at(-1)!
    await kit.mesh.advance(3_000)
    const { state, limitedBy, waitingFor } = await kit.get(last.id)
    assert.deepEqual([state, limitedBy, waitingFor?.sleeps], ['scheduled', TOKENS, ['ask']])
    const { used, waiting } = (await kit.jobs.limits())[0]!
    assert.deepEqual([used, waiting], [300, 11])
    await kit.result((await kit.send({ tenant: 'small' })).id)
    assert.ok(kit.calls.findIndex(({ tenant }) => tenant === 'small') < 6)
    await kit.mesh.advance(1_000)
    await kit.mesh.crash(await kit.leader())
    await kit.succeeded(15)
    assert.deepEqual([kit.calls.length, peakWithin(9_900, kit.calls)], [15, 300])
    assert.ok(kit.calls.at(-1)!.at - kit.calls[0]!.at < 42_000)
    const { attempts, progress, usage } = await kit.get(last.id)
    assert.deepEqual([attempts, progress, usage], [1, 'asked', { tokens: 100 }])
  })

  it('refunds or charges the difference', async () => {
    await using kit = await quotaMesh({ voters: 1 })
    await kit.sendMany(20, {}, { real: 10 })
    await kit.succeeded(20)
    assert.ok(kit.calls.at(-1)!.at - kit.calls[0]!.at < 5_000)
    await kit.result((await kit.send({}, { real: 500 })).id)
    assert.equal((await kit.jobs.limits())[0]!.used, 700)
    await kit.result((await kit.send({}, { real: 1, estimate: 1 })).id)
    assert.ok(kit.calls.at(-1)!.at - kit.calls.at(-2)!.at >= 10_000)
  })

  it('holds every step until the Retry-After of a 429', async () => {
    const model = (call: number): void => {
      if (call === 1) throw Object.assign(new Error('Slow down'), { status: 429, headers: { 'retry-after': '7' } })
    }
    await using kit = await quotaMesh({ voters: 1, model })
    await kit.send()
    await kit.mesh.advance(500)
    const { id } = await kit.send()
    await kit.mesh.advance(500)
    assert.deepEqual((await kit.get(id)).limitedBy, TOKENS)
    assert.ok((await kit.jobs.limits())[0]!.heldUntil)
    await kit.succeeded(2)
    assert.ok(Math.abs(kit.calls[1]!.at - kit.calls[0]!.at - 7_200) <= 200)
  })

  it('serves higher priorities and older jobs first', async () => {
    const calls: string[] = []
    await using kit = await limitsMesh({
      voters: 1,
      work: async ({ name }, ctx) => {
        for (const step of ['a', 'b']) await ctx.step(step, () => calls.push(name), { uses: { tokens: 1 } })
      }
    })
    await kit.jobs.limit(TOKENS, { rate: 1, per: 2_000 })
    for (const name of ['1', '2', '3']) await kit.send({ priority: 'low' }, { name })
    await kit.mesh.advance(500)
    await kit.send({ priority: 'high' }, { name: 'H' })
    await kit.succeeded(4)
    assert.equal(calls.join(''), '1HH12233')
  })

  it('keeps no room for an agent without workers, but shows that it has work', async () => {
    await using kit = await quotaMesh({ voters: 1 })
    let others = 0
    const work = (_, ctx) => ctx.step('ask', () => others++, { uses: { tokens: 100 } })
    await kit.submitter.agent('other', { receive: { work } })
    await kit.sendMany(9)
    await kit.mesh.advance(2_500)
    for (const node of kit.workers) await node.stop()
    for (let i = 0; i < 3; i++) await kit.front.send('other', i, REPLICATED)
    await kit.mesh.advance(9_000)
    assert.deepEqual([others, (await kit.jobs.counts())[1]!.waiting], [3, 1])
    await kit.host(kit.submitter)
    await kit.succeeded(9)
  })

  it('does not starve a large estimate whose worker is busy for longer than its invitation', async () => {
    let hasRun = false
    await using kit = await limitsMesh({
      voters: 1,
      workers: 1,
      concurrency: 1,
      work: ({ isLarge }, ctx) =>
        isLarge ? ctx.step('ask', () => (hasRun = true), { uses: { tokens: 80 } }) : kit.delay(8_000)
    })
    const work = (_, ctx) => ctx.step('ask', () => {}, { uses: { tokens: 30 } })
    await kit.submitter.agent('other', { receive: { work } })
    await kit.jobs.limit(TOKENS, { rate: 100, per: 4_000 })
    for (let i = 0; i < 40; i++) await kit.front.send('other', i, REPLICATED)
    await kit.send({}, { isLarge: true })
    await kit.sendMany(10)
    await kit.until(() => hasRun, 45_000)
  })

  it('refunds a refused call, counts one that has timed out, and ignores a missing figure', async () => {
    await using kit = await limitsMesh({
      voters: 1,
      work: async (_, ctx) => {
        const refused = () => Promise.reject(Object.assign(new Error('Bad key'), { status: 401 }))
        await ctx.step('refused', refused, { uses: { tokens: 1 } }).catch(() => {})
        const wrapped = () => Promise.reject(new Error('Bad key', { cause: new Response(null, { status: 401 }) }))
        await ctx.step('wrapped', wrapped, { uses: { tokens: 2 } }).catch(() => {})
        await ctx.step('late', () => kit.delay(500), { uses: { tokens: 10 }, timeout: 100 }).catch(() => {})
        await ctx.step('silent', ({ used }) => used({ tokens: undefined }), { uses: { tokens: 100 } })
      }
    })
    await kit.jobs.limit(TOKENS, { rate: 300, per: 10_000 })
    await kit.result((await kit.send({ id: 'job' })).id)
    assert.deepEqual([(await kit.get('job')).usage, (await kit.jobs.limits())[0]!.used], [{ tokens: 110 }, 110])
  })

  it('fails a step whose estimate can never fit', async () => {
    await using kit = await quotaMesh({ voters: 1 })
    const { id } = await kit.send({}, { estimate: 301 })
    await assert.rejects(kit.result(id), { code: 'ERR_CONFIG', message: /uses 301 of "tokens".*rate of 300/ })
    assert.deepEqual([kit.calls, (await kit.get(id)).attempts], [[], 1])
  })
})

describe('the budget of a job', () => {
  it('covers its descendants, and retry() raises it without paying again', async () => {
    let calls = 0
    await using kit = await limitsMesh({
      work: async ({ isChild }, ctx) => {
        const ask = ({ used }) => used({ usd: 0.1, calls: ++calls / calls })
        await ctx.step('ask', ask, { uses: { usd: 0.1 } })
        if (!isChild) for (let i = 0; i < 4; i++) await ctx.child('sub', 'worker', { isChild: true }, { type: 'work' })
      }
    })
    await kit.send({ id: 'job', budget: { usd: 0.3 } })
    const message = /Job "job" of agent "worker" has a budget of 0.3 for "usd", with 0.3 used, and 0.1 more needed/
    await assert.rejects(kit.result('job'), { code: 'ERR_BUDGET_EXCEEDED', message })
    assert.equal(calls, 3)
    assert.equal(await kit.jobs.retry('worker', 'job', { budget: { usd: 0.5 } }), true)
    await kit.result('job')
    const { usage, totalUsage, budget, steps } = await kit.get('job')
    assert.deepEqual([calls, budget, totalUsage], [5, { usd: 0.5 }, { calls: 5, usd: 0.5 }])
    assert.deepEqual([usage, steps![0]!.usage], Array(2).fill({ calls: 1, usd: 0.1 }))
  })

  it('stops a loop that catches everything and gives no estimates, and then undoes it', async () => {
    const effects: string[] = []
    const caught = new Set()
    await using kit = await limitsMesh({
      voters: 1,
      work: async (_, ctx) => {
        await ctx.step('book', () => 1, { undo: () => effects.push('undone') })
        const ask = ({ used }) => {
          used({ tokens: 40 })
          throw new Error('unusable answer')
        }
        for (;;) await ctx.step('ask', ask).catch(({ code }) => caught.add(code))
      }
    })
    await kit.send({ id: 'job', budget: { tokens: 100 } })
    await assert.rejects(kit.result('job'), { code: 'ERR_BUDGET_EXCEEDED' })
    assert.deepEqual([effects, caught.has('ERR_BUDGET_EXCEEDED')], [['undone'], false])
    assert.deepEqual((await kit.get('job')).usage, { tokens: 120 })
  })

  it('lets a step wait for the refunds of those in flight, unless one of them is around it', async () => {
    await using kit = await limitsMesh({
      work: ({ isNested }, ctx) => {
        const step = (name: string, work) => ctx.step(name, work, { uses: { tokens: 400 } })
        if (isNested) return step('outer', () => step('middle', () => step('inner', () => {})))
        const ask = ({ used }) => kit.delay(100).then(() => used({ tokens: 10 }))
        return Promise.all(Array.from({ length: 6 }, (_, i) => step(`ask-${i}`, ask)))
      }
    })
    await kit.result((await kit.send({ id: 'job', budget: { tokens: 1_000 } })).id)
    assert.deepEqual((await kit.get('job')).usage, { tokens: 60 })
    const { id } = await kit.send({ budget: { tokens: 1_000 } }, { isNested: true })
    await assert.rejects(kit.result(id), { code: 'ERR_BUDGET_EXCEEDED', message: /800 in running steps/ })
  })

  it("counts the estimate of a dead worker's step, and does not wait for it", async () => {
    await using kit = await limitsMesh({
      workers: 1,
      work: (_, ctx) => ctx.step(`ask-${ctx.attempt}`, () => kit.delay(1_000), { uses: { tokens: 100 } })
    })
    await kit.send({ id: 'job', budget: { tokens: 200 } })
    await kit.mesh.advance(500)
    kit.mesh.crash(4)
    await kit.host(kit.submitter)
    await kit.result('job')
    assert.deepEqual((await kit.get('job')).usage, { tokens: 200 })
  })

  it('counts the steps in flight, lets them finish, and frees the slot', async () => {
    let calls = 0
    await using kit = await limitsMesh({
      workers: 1,
      concurrency: 1,
      work: (_, ctx) => {
        const ask = (i: number) => ctx.step(`ask-${i}`, () => kit.delay(100 * ++calls), { uses: { tokens: 10 } })
        return Promise.all([0, 1, 2, 3, 4].map(ask))
      }
    })
    await kit.send({ id: 'job', budget: { tokens: 30 } })
    await assert.rejects(kit.result('job'), { code: 'ERR_BUDGET_EXCEEDED', message: /with 30 used/ })
    assert.deepEqual([calls, (await kit.get('job')).usage], [3, { tokens: 30 }])
    await kit.jobs.retry('worker', 'job', { budget: { tokens: 50 } })
    await kit.result('job')
    assert.equal(calls, 5)
  })
})
