import assert from 'node:assert/strict'
import { limitsMesh, peakWithin } from './kit.ts'

const unavailable = () => Object.assign(new Error('Unavailable.'), { status: 503 })

/** The provider refuses a tenant while `isDown` says so. A job with `turns` is a chat that uses another provider. */
async function providerMesh(isDown: (tenant: string | undefined) => boolean, options = {}) {
  const calls: { at: number; tenant?: string }[] = []
  const lags: number[] = []
  const kit = await limitsMesh({
    voters: 1,
    concurrency: 8,
    work: async ({ tenant, sentAt, turns }, ctx) => {
      for (let turn = 0; turn < turns; turn++) {
        const { data } = await ctx.waitFor('message')
        await ctx.step('answer', () => void lags.push(kit.mesh.now - data))
      }
      if (turns !== undefined) return
      if (sentAt !== undefined) lags.push(kit.mesh.now - sentAt)
      const ask = async () => {
        calls.push({ at: kit.mesh.now, tenant })
        await kit.delay(options.timeout && isDown(tenant) ? 60_000 : 50)
        if (isDown(tenant)) throw unavailable()
      }
      await ctx.step('ask', ask, options)
    }
  })
  /** Sends a job of a healthy tenant every 700 ms, and returns the longest time to a start. */
  const worstStart = async () => {
    for (let i = 0; i < 10; i++) {
      await kit.send({ tenant: `healthy-${i % 3}` }, { sentAt: kit.mesh.now })
      await kit.mesh.advance(700)
    }
    assert.equal(lags.length, 10)
    return Math.max(...lags)
  }
  return { ...kit, calls, lags, worstStart, since: (time) => calls.filter(({ at }) => at > time) }
}

describe('a tenant whose calls all fail', () => {
  it('delays no other with a backlog beyond the window, and recovers', async () => {
    let isDown = true
    await using kit = await providerMesh((tenant) => isDown && tenant === 'acme')
    const [first] = await kit.sendMany(2_500, { tenant: 'acme' })
    await kit.mesh.advance(3_000)
    const from = kit.mesh.now
    assert.ok((await kit.worstStart()) < 200)
    assert.ok(kit.since(from).filter(({ tenant }) => tenant === 'acme').length <= 8)
    assert.equal((await kit.get(first!.id)).poolFailing, true)
    const events = kit.events.filter(({ kind }) => kind === 'jobs-waiting')
    assert.partialDeepStrictEqual(events, [{ reason: 'failing', tenant: 'acme' }])
    isDown = false
    await kit.succeeded(2_510)
  })

  it('delays no other if it is one of many such tenants, or is the jobs without a tenant', async () => {
    await using kit = await providerMesh((tenant) => !tenant?.startsWith('healthy'))
    await kit.sendMany(30)
    for (let i = 0; i < 8; i++) await kit.sendMany(30, { tenant: `broken-${i}` })
    // The probes visit each tenant once.
    await kit.mesh.advance(10_000)
    assert.ok((await kit.worstStart()) < 1_100, String(kit.lags))
    // Only the first waits for a probe, because all tenants so far have failed.
    assert.ok(Math.max(...kit.lags.slice(1)) < 300, String(kit.lags))
  })

  it('keeps only one slot if its calls hang until their timeout', async () => {
    await using kit = await providerMesh((tenant) => tenant.startsWith('broken'), { timeout: 30_000 })
    for (let i = 0; i < 3; i++) await kit.sendMany(60, { tenant: `broken-${i}` })
    // They have failed together, so the next tenant waits for a probe.
    await kit.mesh.advance(150_000)
    await kit.send({ tenant: 'first' })
    await kit.succeeded(1, 'worker', 4_000)
    await kit.mesh.advance(150_000)
    const from = kit.mesh.now
    assert.ok((await kit.worstStart()) < 1_000)
    await kit.mesh.advance(53_000)
    assert.ok(kit.since(from).filter(({ tenant }) => tenant.startsWith('broken')).length <= 3 * 2)
  })

  for (const tenant of ['other', 'acme']) {
    it(`does not hold the chats of tenant ${tenant}, which call another provider`, async () => {
      await using kit = await providerMesh(() => true)
      const chats = await kit.sendMany(5, { tenant }, { turns: 3 })
      await kit.mesh.advance(3_000)
      await kit.sendMany(200, { tenant: 'acme' })
      for (const { id } of [...chats, ...chats, ...chats]) {
        await kit.mesh.advance(600)
        await kit.jobs.notify('worker', id, 'message', kit.mesh.now)
      }
      await kit.succeeded(5)
      assert.ok(Math.max(...kit.lags) < 1_000, String(kit.lags))
    })
  }

  it("keeps no slot during its steps' own retries, and still makes only a few calls a second", async () => {
    await using kit = await providerMesh((tenant) => tenant === 'acme', { retries: 6 })
    await kit.sendMany(500, { tenant: 'acme' })
    await kit.mesh.advance(1_000)
    assert.ok((await kit.worstStart()) < 300)
    await kit.mesh.advance(60_000)
    const from = kit.mesh.now
    await kit.mesh.advance(30_000)
    assert.ok(kit.since(from).length <= 4 * 30, `${kit.since(from).length} calls`)
  })
})

describe('an outage for 10,000 tenants [slow]', function () {
  this.timeout(300_000)

  it('makes only a few calls a second, and fails no job', async () => {
    let isDown = true
    await using kit = await providerMesh(() => isDown, { uses: { tokens: 100 } })
    await kit.jobs.limit({ agent: 'worker', resource: 'tokens', tenant: '*' }, { rate: 100, per: 86_400_000 })
    await Promise.all(Array.from({ length: 10_000 }, (_, i) => kit.send({ tenant: `tenant-${i}` })))
    await kit.mesh.advance(5_000)
    const from = kit.mesh.now
    assert.ok(kit.calls.length < 60, `${kit.calls.length} calls at the onset`)
    await kit.mesh.advance(600_000)
    assert.ok(peakWithin(1_000, kit.since(from)) <= 2)
    isDown = false
    await kit.succeeded(10_000, 'worker', 300_000)
  })
})
