import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { MeshError } from '../../protocols/errors.ts'
import { PageStore } from '../../src/consensus/paged/page-store.ts'
import type { JobFilter, Jobs, Node } from '../../src/index.ts'
import { Leadership } from '../../src/jobs/leader/leadership.ts'
import { Policy } from '../../src/security/authorization/core/policy.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh, REPLICATED } from './kit.ts'

const ONCE = { ...REPLICATED, maxRetries: 0 }
const numbers = (length: number): string[] => Array.from({ length }, (_, i) => `${i}`)
const idsOf = async (jobs: Jobs, filter: JobFilter = {}): Promise<string[]> =>
  (await collect(jobs.list(filter))).map(({ id }) => id)

/** A worker that ends a job by its data: it succeeds, fails with `ERR_TERMINATED`, or throws that code. */
async function failingMesh(options?: Parameters<typeof jobsMesh>[0]) {
  const kit = await jobsMesh(options)
  const runs: string[] = []
  await kit.workers[0]!.agent('worker', {
    receive: ({ id, data }, ctx) => {
      runs.push(id)
      if (data === 'E') ctx.term()
      else if (typeof data === 'string') throw Object.assign(new Error(`${id} is down`), { code: data })
    }
  })
  const idle = () =>
    kit.until(async () =>
      (await kit.jobs.counts()).every((one) => one.agent !== 'worker' || one.waiting + one.running === 0)
    )
  const run = async (ids: string[], code: unknown, more = {}): Promise<void> => {
    await Promise.all(ids.map((id) => kit.front.send('worker', code, { ...ONCE, id, ...more })))
    await idle()
  }
  return { ...kit, runs, run, idle }
}

describe('the filter of replicated jobs', () => {
  it('selects by each condition, and groups the failures', async () => {
    await using kit = await failingMesh({ voters: 1 })
    const { jobs, run, mesh } = kit
    await run(['a1'], 'E_RATE')
    await run(['a2'], 'E_RATE', { priority: 'high' })
    await run(['b1'], 'E', { type: 'other' })
    await run(['b2'], null)
    await mesh.advance(100)
    await kit.front.send('absent', 1, { ...REPLICATED, id: 'c' })
    const lastAt = (await jobs.get('worker', 'a2'))!.finishedAt!
    const cases: [JobFilter, string][] = [
      [{ type: 'other' }, 'b1'],
      [{ errorCode: 'E_RATE' }, 'a2 a1'],
      [{ idPrefix: 'b', agent: 'worker', state: 'succeeded' }, 'b2'],
      [{ since: lastAt }, 'c b2 b1 a2'],
      [{ until: new Date(lastAt) }, 'a1'],
      [{ parent: { agent: 'worker', id: 'unknown' } }, '']
    ]
    for (const [filter, ids] of cases) assert.equal((await idsOf(jobs, filter)).join(' '), ids)
    const [first, second] = await jobs.failures()
    const group = { agent: 'worker', type: 'work', code: 'E_RATE', message: 'a2 is down', count: 2 }
    assert.deepEqual([first, second!.code], [{ ...group, lastAt, lastId: 'a2' }, 'ERR_TERMINATED'])
    assert.equal(await jobs.purge({ idPrefix: 'a' }), 2)
    await run(['a1'], 'E')
    assert.deepEqual(await idsOf(jobs, { errorCode: 'ERR_TERMINATED' }), ['a1', 'b1'])
    assert.deepEqual(await jobs.failures({ errorCode: 'E_RATE' }), [])
  })

  it('refuses a mistake instead of selecting all jobs', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 0 })
    const jobs = kit.jobs as unknown as Record<string, (filter: unknown) => Promise<number>>
    const wrong = [undefined, null, 'worker', [], new Date(), { agnet: 'a' }, { agent: undefined }, { idPrefix: '' }]
    const values = [
      { since: new Date('x') },
      { until: '2027' },
      { parent: null },
      { parent: { id: 'a' } },
      { dryRun: 1 }
    ]
    for (const [call, state] of Object.entries({ retryAll: 'succeeded', cancelAll: 'failed', purge: 'waiting' }))
      for (const filter of [...wrong, ...values, { state }, { onProgress: 1 }, { after: '1.1' }])
        await assert.rejects(jobs[call]!(filter), { code: 'ERR_CONFIG' })
    await assert.rejects(kit.jobs.failures({ state: 'waiting' }), { code: 'ERR_CONFIG' })
    assert.deepEqual(await idsOf(kit.jobs, { agent: undefined, type: undefined }), [])
  })

  it('reads no page again to group the same failures', async () => {
    await using kit = await failingMesh({ voters: 1 })
    await kit.run(numbers(50), 'E')
    await kit.jobs.failures()
    const read = mock.method(PageStore.prototype, 'read')
    using _ = { [Symbol.dispose]: () => read.mock.restore() }
    assert.equal((await kit.jobs.failures())[0]!.count, 50)
    assert.ok(read.mock.callCount() < 10)
  })
})

describe('a bulk call for replicated jobs', () => {
  it('counts, cancels, retries in order and purges over several pages', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { jobs, front } = kit
    const ids = numbers(1_100)
    await Promise.all(ids.map((id) => front.send('worker', 1, { ...REPLICATED, id, key: `${+id % 50}` })))
    await front.send('other', 1, { ...REPLICATED, id: 'kept' })
    const progress: number[] = []
    const filter = { agent: 'worker' }
    assert.equal(await jobs.cancelAll({ ...filter, dryRun: true }), 1_100)
    assert.equal(await jobs.cancelAll({ ...filter, onProgress: (count) => progress.push(count) }), 1_100)
    assert.deepEqual(progress, [500, 1_000, 1_100])
    assert.equal(await jobs.retryAll(filter), 0)
    assert.equal(await jobs.retryAll({ state: 'cancelled' }), 1_100)
    assert.equal(await jobs.purge({}), 0)
    const runs: string[] = []
    await kit.workers[0]!.agent('worker', { receive: ({ id }) => void runs.push(id) })
    await kit.succeeded(1_100)
    const byKey = (a: string, b: string): number => (+a % 50) - (+b % 50)
    assert.deepEqual(runs.toSorted(byKey), ids.toSorted(byKey))
    assert.deepEqual([await jobs.purge({ dryRun: true }), await jobs.purge({})], [1_100, 1_100])
    assert.deepEqual(await idsOf(jobs), ['kept'])
    assert.equal((await front.send('worker', 2, { ...REPLICATED, id: '0' })).status, 'stored')
  })

  it('retries and counts each job once, although an answer is lost with the leader', async () => {
    await using kit = await failingMesh()
    const { jobs, mesh, runs } = kit
    const leader = await kit.leader()
    await kit.run(numbers(520), 'E')
    const { serve } = Leadership.prototype
    let isLost = false
    const served = mock.method(Leadership.prototype, 'serve', async function (this: Leadership, peer, call, ...rest) {
      const reply = await serve.call(this, peer, call, ...rest)
      if (isLost || call.op !== 'scan' || call.dryRun) return reply
      isLost = true
      return new Promise(() => {})
    })
    using _ = { [Symbol.dispose]: () => served.mock.restore() }
    const count = jobs.retryAll({ timeout: 60_000 })
    await kit.until(async () => runs.length === 1_020 && (await jobs.counts())[0]!.failed === 520)
    mesh.crash(leader)
    assert.equal(await count, 520)
    await kit.idle()
    assert.equal(runs.length, 1_040)
  })

  it('leaves out the jobs that arrive meanwhile, and says how far an aborted call got', async () => {
    await using kit = await jobsMesh({ workers: 0 })
    const { jobs, front } = kit
    const submit = (length: number) => Promise.all(numbers(length).map(() => front.send('worker', 1, REPLICATED)))
    await submit(1_200)
    const stop = new AbortController()
    await assert.rejects(
      jobs.cancelAll({ signal: stop.signal, onProgress: () => stop.abort() }),
      (error: MeshError) => {
        assert.deepEqual([error.code, error.details], ['ERR_ABORTED', { count: 500 }])
        return /At least 500 jobs were already changed/.test(error.message)
      }
    )
    const late: Promise<unknown>[] = []
    assert.equal(await jobs.cancelAll({ onProgress: () => late.push(submit(10)) }), 700)
    await Promise.all(late)
  })

  it('passes over evicted jobs, and purges their ids if the filter can tell', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 0, limits: { finishedJobBytes: 65_536 } })
    const { jobs, front } = kit
    for (const id of numbers(8)) await front.send('worker', new Uint8Array(20_000), { ...REPLICATED, id })
    assert.equal(await jobs.cancelAll({}), 8)
    const kept = (await idsOf(jobs)).length
    assert.ok(kept > 0 && kept < 8)
    assert.equal(await jobs.retryAll({ state: 'cancelled' }), kept)
    assert.equal(await jobs.purge({ idPrefix: 'u' }), 0)
    assert.equal(await jobs.purge({ agent: 'worker', type: 'work' }), 8 - kept)
    for (const id of numbers(8)) assert.notEqual((await jobs.get('worker', id))?.state, 'cancelled')
  })

  it('waits once for all silent workers of exactly-once jobs', async () => {
    await using kit = await jobsMesh()
    const { jobs, front, mesh } = kit
    let started = 0
    await mesh.nodes[4]!.agent('worker', { receive: [() => new Promise(() => void started++), { concurrency: 8 }] })
    for (const id of numbers(8)) await front.send('worker', 1, { ...REPLICATED, id, delivery: 'exactly-once' })
    await front.send('absent', 1, REPLICATED)
    await kit.until(() => started === 8)
    mesh.pause(4)
    const began = mesh.now
    assert.equal(await jobs.cancelAll({}), 9)
    assert.ok(mesh.now - began < 5_000)
    assert.match((await jobs.get('worker', '0'))!.error!.message, /may have committed/)
    mesh.resume(4)
  })
})

/** "top" has the child "middle", whose children are "good", "bad" and one for an absent agent, which it does not await. */
async function familyMesh() {
  const kit = await jobsMesh({ voters: 1 })
  const runs: string[] = []
  const state = { isDown: true }
  const node = kit.workers[0]!
  await node.agent('top', {
    receive: async (_, ctx) => {
      await ctx.step('plan', () => runs.push('plan'))
      return ctx.child('middle', 'middle', null, { type: 'work', maxRetries: 0 })
    }
  })
  await node.agent('middle', {
    receive: async (_, ctx) => {
      ctx.child('idle', 'absent', null).catch(() => {})
      for (const name of ['good', 'bad']) await ctx.child(name, 'leaf', name, { maxRetries: 0 })
    }
  })
  await node.agent('leaf', {
    receive: ({ data }, ctx) => {
      runs.push(data as string)
      if (data === 'bad' && state.isDown) ctx.term()
    }
  })
  await kit.front.send('top', 1, { ...ONCE, id: 'a' })
  await assert.rejects(kit.jobs.result('top', 'a'))
  state.isDown = false
  const states = async (agent: string) => (await collect(kit.jobs.list({ agent }))).map((job) => job.state)
  return { ...kit, runs, states }
}

describe('a family of replicated jobs', () => {
  const retries: Record<string, (kit: Awaited<ReturnType<typeof familyMesh>>) => Promise<unknown>> = {
    'retry()': ({ jobs }) => jobs.retry('top', 'a'),
    rerun: ({ front }) => front.send('top', 1, { ...ONCE, id: 'a', rerun: true }),
    'retryAll() of the parent': async ({ jobs }) => assert.equal(await jobs.retryAll({ agent: 'top' }), 1),
    'retryAll() of all': async ({ jobs }) =>
      assert.deepEqual([await jobs.retryAll({ dryRun: true }), await jobs.retryAll({})], [3, 3])
  }
  for (const [name, retry] of Object.entries(retries)) {
    it(`repeats only its failed descendants after ${name}`, async () => {
      await using kit = await familyMesh()
      await retry(kit)
      await kit.jobs.result('top', 'a')
      assert.deepEqual(kit.runs, ['plan', 'good', 'bad', 'bad'])
    })
  }

  for (const isBulk of [false, true]) {
    it(`starts afresh with discardSteps in ${isBulk ? 'retryAll()' : 'retry()'}, and leaves its old children`, async () => {
      await using kit = await familyMesh()
      const { jobs, states } = kit
      if (isBulk) assert.equal(await jobs.retryAll({ discardSteps: true }), 1)
      else assert.ok(await jobs.retry('top', 'a', { discardSteps: true }))
      await jobs.result('top', 'a')
      assert.equal(await jobs.retryAll({}), 0)
      assert.deepEqual(kit.runs, ['plan', 'good', 'bad', 'plan', 'good', 'bad'])
      assert.deepEqual(await states('absent'), ['waiting', 'cancelled'])
      assert.equal((await idsOf(jobs, { parent: { agent: 'top', id: 'a' } })).length, 1)
    })
  }

  it('is listed by parent, counted in full when cancelled, and not purged under an unfinished parent', async () => {
    await using kit = await jobsMesh()
    const { jobs, front, mesh } = kit
    await mesh.nodes[4]!.agent('leaf', { receive: () => 1 })
    await mesh.nodes[4]!.agent('top', {
      receive: (_, ctx) => Promise.all(numbers(120).map((name) => ctx.child(name, +name < 10 ? 'absent' : 'leaf', 1)))
    })
    await front.send('top', 1, { ...REPLICATED, id: 'a' })
    const parent = { agent: 'top', id: 'a' }
    await kit.until(async () => (await idsOf(jobs, { parent, state: 'succeeded' })).length === 110)
    const children = await collect(jobs.list({ parent }))
    assert.deepEqual([...children.map(({ id }) => id), 'a'], await idsOf(jobs))
    assert.deepEqual(children[0]!.parent, parent)
    assert.deepEqual([await jobs.purge({ dryRun: true }), await jobs.purge({})], [0, 0])
    assert.equal(await jobs.cancelAll({}), 11)
    assert.deepEqual([await jobs.purge({ parent }), await jobs.purge({})], [120, 1])
  })

  it("is open to its root's owner, and its children to the next host of their parent", async () => {
    const mesh = await createMesh({ nodes: 5, disks: true, controlPlane: { voters: [0] } })
    await using _ = { [Symbol.asyncDispose]: () => mesh.stop() }
    const [voter, first, second, shop, other] = mesh.nodes as [Node, Node, Node, Node, Node]
    const allow = (action: 'vote' | 'host' | 'send', from: unknown, to: string) =>
      ({ effect: 'allow', action, from: String(from), to }) as const
    // Like a catch-all rule in a mesh with roles, this lets a node host a name without owning that name's jobs.
    const binds = mock.method(Policy.prototype, 'binds', () => false)
    using _binds = { [Symbol.dispose]: () => binds.mock.restore() }
    const hosts = [first, second].map(({ peerId }) => allow('host', peerId, '*'))
    const rules = [allow('vote', voter.peerId, 'control-plane'), allow('send', '*', '*'), ...hosts]
    for (const node of mesh.nodes) node.authority.use(rules)
    const top: Parameters<Node['agent']>[1] = { receive: (_, ctx) => ctx.child('one', 'leaf', 1) }
    await first.agent('top', top)
    await (await shop.agent('shop')).send('top', 1, { ...REPLICATED, id: 'a' })
    await (await other.agent('other')).send('absent', 1, { ...REPLICATED, id: 'own' })
    await mesh.advance(2_000)
    const { id } = (await collect(shop.jobs.list({ agent: 'leaf' })))[0]!
    const { forbidden } = voter.counters()
    assert.deepEqual([(await shop.jobs.counts()).length, await shop.jobs.cancelAll({ dryRun: true })], [2, 2])
    assert.deepEqual([await other.jobs.cancelAll({}), await other.jobs.purge({})], [1, 1])
    assert.deepEqual(
      [await idsOf(other.jobs, { parent: { agent: 'top', id: 'a' } }), await idsOf(second.jobs)],
      [[], []]
    )
    assert.equal((await shop.jobs.get('leaf', id))!.state, 'waiting')
    assert.equal(voter.counters().forbidden, forbidden)
    await assert.rejects(other.jobs.result('leaf', id), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(second.jobs.cancel('leaf', id), { code: 'ERR_FORBIDDEN' })
    mesh.crash(1)
    await second.agent('top', top)
    await mesh.advance(15_000)
    await second.agent('leaf', { receive: () => 'done' })
    assert.equal(await shop.jobs.result('top', 'a', { timeout: 60_000 }), 'done')
  })
})
