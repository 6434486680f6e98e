import assert from 'node:assert/strict'
import { limitsMesh } from './kit.ts'

const HOURS_22 = 80_000

/** The provider refuses the tenants in `limited` for 22 hours. */
async function heldMesh(limited: Set<string>, voters = 1) {
  const calls: string[] = []
  const kit = await limitsMesh({
    voters,
    work: ({ tenant }, ctx) => {
      const ask = () => {
        calls.push(tenant)
        if (limited.has(tenant))
          throw Object.assign(new Error('Slow down.'), { status: 429, headers: { 'retry-after': `${HOURS_22}` } })
      }
      return ctx.step('ask', ask, { uses: { tokens: 100 } })
    }
  })
  const refuse = async (tenant: string) => {
    await kit.send({ id: `first of ${tenant}`, tenant })
    await kit.mesh.advance(200)
  }
  return { ...kit, calls, refuse }
}

describe('the hold after a 429', () => {
  it('covers only its tenant, outlasts the leader, shows without a limit, and can be lifted', async () => {
    const limited = new Set(['acme'])
    await using kit = await heldMesh(limited, 3)
    await kit.refuse('acme')
    await kit.mesh.crash(await kit.leader())
    await kit.sendMany(3, { tenant: 'acme' })
    await kit.result((await kit.send({ tenant: 'globex' })).id)
    await kit.result((await kit.send()).id)
    await kit.mesh.advance(5_000)
    assert.deepEqual(kit.calls, ['acme', 'globex', undefined])
    const [held] = await kit.jobs.limits()
    const { heldUntil: until } = held!
    assert.partialDeepStrictEqual(held, { agent: 'worker', resource: 'tokens', waiting: 3 })
    assert.deepEqual([held!.holds, held!.rate], [[{ tenant: 'acme', until }], undefined])

    limited.clear()
    assert.equal(await kit.jobs.liftHolds({ agent: 'worker', tenant: 'globex' }), false)
    await assert.rejects(kit.jobs.liftHolds({ agent: 'worker', type: 'work' }), { code: 'ERR_CONFIG' })
    assert.equal(await kit.jobs.liftHolds({ agent: 'worker', tenant: 'acme' }), true)
    await kit.succeeded(6, 'worker', 3_000)
    assert.deepEqual(await kit.jobs.limits(), [])
    assert.equal(kit.events.filter(({ kind }) => kind === 'job-holds-lifted').length, 1)
  })

  it('lets one call through each minute, and ends for all jobs when that works', async () => {
    const limited = new Set(['acme'])
    await using kit = await heldMesh(limited)
    await kit.refuse('acme')
    await kit.sendMany(10, { tenant: 'acme' })
    await kit.mesh.advance(130_000)
    assert.equal(kit.calls.length, 3)
    limited.clear()
    await kit.succeeded(11, 'worker', 62_000)
  })

  for (const [how, end] of Object.entries({
    liftHolds: (jobs) => jobs.liftHolds({ agent: 'worker', tenant: 'acme' }),
    unlimit: (jobs) => jobs.unlimit({ resource: 'tokens' })
  })) {
    it(`ends for a resource that all agents share, and wakes the refused job: ${how}`, async () => {
      const limited = new Set(['acme'])
      await using kit = await heldMesh(limited)
      await kit.jobs.limit({ resource: 'tokens' }, { rate: 1_000 })
      await kit.refuse('acme')
      limited.clear()
      assert.equal(await end(kit.jobs), true)
      await kit.succeeded(1, 'worker', 2_000)
    })
  }

  it('widens when three tenants are refused in a row, until the call of another works', async () => {
    const limited = new Set(['a', 'b', 'c', 'd', 'e'])
    await using kit = await heldMesh(limited)
    const isWide = async () => (await kit.jobs.limits())[0]!.holds!.some(({ tenant }) => tenant === '*')
    await kit.refuse('a')
    await kit.refuse('b')
    await kit.result((await kit.send({ tenant: 'healthy' })).id)
    await kit.refuse('c')
    await kit.refuse('d')
    assert.equal(await isWide(), false)
    await kit.refuse('e')
    assert.equal(await isWide(), true)
    await kit.sendMany(5, { tenant: 'healthy' })
    await kit.succeeded(6, 'worker', 2_000)
    assert.equal(await isWide(), false)
  })
})
