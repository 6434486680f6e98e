import assert from 'node:assert/strict'
import { limitsMesh } from './kit.ts'

const DAY = 86_400_000
const TOKENS = { resource: 'tokens' }
const status = (status) => Object.assign(new Error(`Status ${status}.`), { status })
const network = (code) => new TypeError('fetch failed', { cause: { code } })

/** One voter, and a daily limit that only counts. */
async function countingMesh(work, options = {}) {
  const kit = await limitsMesh({ voters: 1, workers: 1, work, ...options })
  await kit.jobs.limit(TOKENS, { rate: 1e6, per: DAY })
  const counted = async (id = 'job') => [
    (await kit.get(id)).totalUsage?.tokens ?? 0,
    (await kit.jobs.limits())[0]!.used
  ]
  return { ...kit, counted }
}

describe('what a call counts', () => {
  it("is the provider's figure at 2 Mbit/s, through a 20 s outage and a change of address [slow]", async () => {
    let billed = 0
    const work = async (_, ctx) => {
      for (const uses of [{ tokens: 900 }, undefined, { tokens: 50 }]) {
        const ask = async ({ used }) => {
          billed += 100
          used({ tokens: 100 })
          await kit.delay(1_000)
          return 'x'.repeat(100_000)
        }
        await ctx.step('ask', ask, { uses })
      }
    }
    await using kit = await countingMesh(work, { voters: 3 })
    const worker = kit.mesh.nodes.length - 1
    kit.mesh.setLink(worker, { bandwidth: 250_000, latency: [30, 50] })
    const jobs = await kit.sendMany(20)
    await kit.mesh.advance(4_000)
    kit.mesh.partition([worker], [0, 1, 2, 3])
    await kit.mesh.advance(20_000)
    kit.mesh.heal()
    await kit.mesh.advance(10_000)
    kit.mesh.changeAddress(worker)
    await kit.succeeded(20)
    const usage = await Promise.all(jobs.map(({ id }) => kit.counted(id)))
    assert.ok(billed >= 6_000)
    assert.deepEqual([usage.reduce((sum, [tokens]) => sum + tokens, 0), usage[0][1]], [billed, billed])
  })

  it('is its estimate if it may have been served, and nothing if it was refused', async () => {
    const refused = [status(400), status(429), status(503), network('ECONNREFUSED'), network('ENOTFOUND')]
    const served = [status(504), network('ECONNRESET'), new SyntaxError('not JSON')]
    await using kit = await countingMesh(async (_, ctx) => {
      for (const [i, error] of [...refused, ...served].entries())
        await ctx.step(`ask ${i}`, () => Promise.reject(error), { uses: { tokens: 2 ** i } }).catch(() => {})
    })
    await kit.result((await kit.send({ id: 'job' })).id)
    assert.deepEqual(await kit.counted(), [32 + 64 + 128, 32 + 64 + 128])
  })

  for (const uses of [{ tokens: 900 }, undefined]) {
    const how = uses ? 'with an estimate' : 'without an estimate'

    it(`is its report after a cancellation, ${how}`, async () => {
      await using kit = await countingMesh((_, ctx) => {
        const ask = async ({ used }) => {
          used({ tokens: 100 })
          await kit.delay(2_000)
          used({ tokens: 20 })
        }
        return ctx.step('ask', ask, { uses })
      })
      await kit.send({ id: 'job' })
      await kit.mesh.advance(1_000)
      await kit.jobs.cancel('worker', 'job')
      assert.deepEqual(await kit.counted(), [100, 100])
      await kit.mesh.advance(2_000)
      assert.deepEqual(await kit.counted(), [120, 120])
    })

    it(`is its report after a crash, ${how}`, async () => {
      await using kit = await countingMesh((_, ctx) => {
        const ask = async ({ used }) => {
          used({ tokens: 100 })
          await kit.delay(2_000)
        }
        return ctx.step('ask', ask, { uses })
      })
      await kit.send({ id: 'job' })
      await kit.mesh.advance(1_000)
      kit.mesh.crash(2)
      await kit.host(kit.submitter)
      await kit.result('job')
      assert.deepEqual(await kit.counted(), [200, 200])
    })

    it(`is its report after its timeout, which is not bought for an hour, ${how}`, async () => {
      let calls = 0
      await using kit = await countingMesh((_, ctx) => {
        const ask = async ({ used }) => {
          calls++
          await kit.delay(300)
          used({ tokens: 100 })
        }
        return ctx.step('ask', ask, { uses, timeout: 200 })
      })
      await kit.send({ id: 'job', retryDelay: 1_000, maxRetryDelay: 1_000 })
      await assert.rejects(kit.result('job'), { code: 'ERR_TIMEOUT' })
      await kit.mesh.advance(1_000)
      assert.deepEqual([calls, await kit.counted()], [10, [1_000, 1_000]])
    })
  }

  it('is its report from a worker that was cut off, once that is back', async () => {
    await using kit = await countingMesh((_, ctx) =>
      ctx.step('ask', ({ used }) => kit.delay(2_000).then(() => used({ tokens: 100 })), { uses: { tokens: 900 } })
    )
    await kit.send({ id: 'job' })
    await kit.mesh.advance(500)
    kit.mesh.partition([2], [0, 1])
    await kit.host(kit.submitter)
    await kit.result('job')
    assert.deepEqual(await kit.counted(), [1_000, 1_000])
    kit.mesh.heal()
    await kit.until(async () => String(await kit.counted()) === '200,200', 60_000, 500)
  })
})

describe('a transient error', () => {
  for (const durable of ['replicated', true] as const) {
    it(`is free only five times if its call was paid for: durable ${durable}`, async () => {
      const calls = { paid: 0, refused: 0 }
      await using kit = await limitsMesh({
        voters: 1,
        work: ({ kind }, ctx) =>
          ctx.step('ask', ({ used }) => {
            calls[kind]++
            used({ tokens: kind === 'paid' ? 100 : 0 })
            throw network('ECONNRESET')
          })
      })
      for (const kind in calls) await kit.send({ durable, retryDelay: 200, maxRetryDelay: 200 }, { kind })
      await kit.mesh.advance(15_000)
      assert.equal(calls.paid, 9)
      assert.ok(calls.refused > 40, `${calls.refused} calls`)
    })
  }
})

describe('a used-up limit', () => {
  async function cappedMesh(nameOf, voters = 1) {
    const calls: string[] = []
    const kit = await limitsMesh({
      voters,
      concurrency: 16,
      work: async ({ number, isFree }, ctx) => {
        const ask = async ({ used }) => {
          await kit.delay(100)
          calls.push(ctx.tenant)
          used({ dollars: 1 })
        }
        if (!isFree) await ctx.step(nameOf(number), ask)
        await ctx.step('save', () => {})
      }
    })
    await kit.jobs.limit({ agent: 'worker', resource: 'dollars', tenant: '*' }, { rate: 3, per: 60_000 })
    return { ...kit, calls }
  }

  it('holds the steps that only report, and no others, also under a new leader and when it frees up', async () => {
    await using kit = await cappedMesh((number) => `ask ${number}`, 3)
    await kit.result((await kit.send({ tenant: 'acme' }, { number: 0 })).id)
    await kit.mesh.crash(await kit.leader())
    for (let number = 1; number < 12; number++) await kit.send({ id: `job-${number}`, tenant: 'acme' }, { number })
    await kit.result((await kit.send({ tenant: 'acme' }, { isFree: true })).id)
    await kit.result((await kit.send({ tenant: 'globex' }, { number: 0 })).id)
    await kit.succeeded(5)
    await kit.mesh.advance(5_000)
    assert.deepEqual(kit.calls.toSorted(), ['acme', 'acme', 'acme', 'globex'])
    assert.deepEqual((await kit.get('job-11')).limitedBy, { agent: 'worker', resource: 'dollars', tenant: '*' })
    await kit.mesh.advance(75_000)
    assert.equal(kit.calls.length, 7)
  })

  it('holds every step of a type that names its steps after its data', async () => {
    await using kit = await cappedMesh((number) => String.fromCharCode(97 + number))
    for (let number = 0; number < 20; number++) {
      await kit.send({ tenant: 'acme' }, { number })
      await kit.mesh.advance(500)
    }
    assert.equal(kit.calls.length, 9)
  })
})
