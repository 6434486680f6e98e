import assert from 'node:assert/strict'
import { jobsMesh, REPLICATED } from './kit.ts'

const ONCE = { ...REPLICATED, delivery: 'exactly-once' } as const
const put = (key, value) => [{ type: 'put', key, value }]
const KINDS = ['receive', 'handle'].flatMap((kind) => [false, true].map((coordinated) => ({ kind, coordinated })))

describe('replicated jobs: commits', () => {
  let kit: Awaited<ReturnType<typeof jobsMesh>>
  let count = 0
  before(async () => {
    kit = await jobsMesh({ workers: 2 })
  })
  after(() => kit.mesh.stop())

  /** Registers a new agent on both workers. */
  const pool = async ({ kind, coordinated }, work) => {
    const name = `pool-${count++}`
    for (const node of kit.mesh.nodes.slice(4)) await node.agent(name, { coordinated, [kind]: { work } })
    return name
  }

  for (const variant of KINDS) {
    const title = `a ${variant.coordinated ? 'coordinated' : 'local'} ${variant.kind} handler`

    it(`runs ${title} again after a commit and a throw, and shows it the committed state`, async () => {
      const found: unknown[] = []
      const name = await pool(variant, async ({ id }, ctx) => {
        found.push(await ctx.state.get(id))
        await ctx.commit(put(id, 'drafted'))
        if (ctx.attempt === 1) throw new Error('the mail service is down')
        await ctx.commit(put(id, 'mailed'))
        return ctx.state.get(id)
      })
      const { id } = await kit.front.send(name, null, REPLICATED)
      assert.equal(await kit.jobs.result(name, id), 'mailed')
      assert.deepEqual(found, [undefined, 'drafted'])
      const { history } = (await kit.jobs.get(name, id))!
      assert.deepEqual(
        history!.map(({ outcome }) => outcome),
        ['failed', 'succeeded']
      )
    })

    it(`marks an exactly-once job whose ${title.slice(2)} throws after its commit`, async () => {
      let runs = 0
      const name = await pool(variant, async ({ id, data }, ctx) => {
        runs++
        await ctx.commit(put(id, true), data === null ? undefined : { result: data })
        throw new Error('the mail service is down', { cause: new Error('ECONNREFUSED') })
      })
      const { id, settled } = await kit.front.send(name, null, ONCE)
      await assert.rejects(settled!, { code: 'ERR_UNFINISHED', message: /mail service is down/ })
      await assert.rejects(kit.jobs.result(name, id), { code: 'ERR_UNFINISHED' })
      const { state, history } = (await kit.jobs.get(name, id))!
      assert.deepEqual([state, history!.length, history![0]!.outcome], ['succeeded', 1, 'unfinished'])
      assert.match(history![0]!.error!.stack!, /commits\.spec\.ts/)
      assert.equal(history![0]!.error!.cause!.message, 'ECONNREFUSED')
      await kit.until(() => kit.events.some((event) => event.kind === 'job-unfinished' && event.id === id))

      const paid = await kit.front.send(name, 'answer', ONCE)
      assert.equal(await kit.jobs.result(name, paid.id), 'answer')
      assert.equal((await kit.jobs.get(name, paid.id))!.error!.code, 'ERR_UNFINISHED')
      assert.equal(runs, 2)
    })

    it(`cancels an exactly-once job of ${title} only before its commit`, async () => {
      let started = 0
      const name = await pool(variant, async ({ data }, ctx) => {
        if (data) await ctx.commit([], { result: 'billed' })
        started++
        await new Promise((resolve) => ctx.signal.addEventListener('abort', resolve))
      })
      for (const commits of [false, true]) {
        const { id } = await kit.front.send(name, commits, ONCE)
        await kit.until(() => started === 1 + Number(commits))
        assert.equal(await kit.jobs.cancel(name, id), !commits)
        const { state, result, error } = (await kit.jobs.get(name, id))!
        const expected = commits ? ['succeeded', 'billed', 'ERR_UNFINISHED'] : ['cancelled', undefined, undefined]
        assert.deepEqual([state, result, error?.code], expected)
      }
    })

    it(`lets ${title} postpone, retry and end a job`, async () => {
      const name = await pool(variant, async ({ data }, ctx) => {
        ctx.working()
        if (data === 'term') return ctx.term('no such user')
        if (ctx.attempt <= 2) return ctx.postpone(300)
        if (ctx.attempt === 3) return ctx.nak(100)
        void ctx.commit([], { result: 'committed' })
        ctx.ack()
        return data
      })
      const { id } = await kit.front.send(name, undefined, { ...ONCE, maxRetries: 1 })
      assert.equal(await kit.jobs.result(name, id), 'committed')
      const { history, error } = (await kit.jobs.get(name, id))!
      assert.deepEqual(
        [error, ...history!.map(({ outcome }) => outcome)],
        [undefined, 'postponed', 'postponed', 'failed', 'succeeded']
      )
      const ended = await kit.front.send(name, 'term', REPLICATED)
      await assert.rejects(kit.jobs.result(name, ended.id), { code: 'ERR_TERMINATED', message: /no such user/ })
      assert.equal((await kit.jobs.get(name, ended.id))!.attempts, 1)
    })
  }

  it('stores nothing if the result of a commit cannot be encoded', async () => {
    const name = await pool(KINDS[0], async (_, ctx) => {
      const error = await ctx.commit(put('k', 1), { result: { reply: () => {} } }).catch((error) => error)
      return [error.code, await ctx.state.get('k')]
    })
    const { id } = await kit.front.send(name, null, ONCE)
    assert.deepEqual(await kit.jobs.result(name, id), ['ERR_UNREPRESENTABLE', undefined])
  })

  it("commits a result from a host that may use only its agent's state", async () => {
    await using own = await jobsMesh()
    const { mesh, front, jobs } = own
    const peers = mesh.nodes.map(({ peerId }) => String(peerId))
    const work = (_, ctx) => ctx.commit(put('paid', true), { result: 'invoice' })
    const agent = await mesh.nodes[4]!.agent('worker', { coordinated: true, receive: { work } })
    const rules = [
      ...peers
        .slice(0, 4)
        .flatMap((from) => ['*', 'vote'].map((action) => ({ effect: 'allow', action, from, to: '*' }))),
      ...['host', 'state'].map((action) => ({ effect: 'allow', action, from: peers[4], to: 'worker' }))
    ]
    for (const node of mesh.nodes.slice(0, 3)) node.authority.use(rules)
    const { id } = await front.send('worker', null, ONCE)
    assert.equal(await jobs.result('worker', id), 'invoice')
    assert.deepEqual(await Array.fromAsync(agent.state.entries()), [['paid', true]])
  })

  it('moves the last retry away from a worker that always throws after its commit', async () => {
    const runs: number[] = []
    for (const index of [4, 5]) {
      const work = async ({ id }, ctx) => {
        runs.push(index)
        await ctx.commit(put(id, true))
        if (index === runs[0]) throw new Error('broken')
      }
      await kit.mesh.nodes[index]!.agent('half-broken', { receive: { work }, coordinated: false })
    }
    await (await kit.front.send('half-broken', null, REPLICATED)).settled
    assert.deepEqual(runs, [runs[0], runs[0], runs[0], 9 - runs[0]!])
  })

  for (const variant of KINDS) {
    const title = `a ${variant.coordinated ? 'coordinated' : 'local'} ${variant.kind} handler`
    it(`keeps the committed result when the worker of ${title} dies [slow]`, async () => {
      await using own = await jobsMesh({ workers: 2 })
      const { mesh, front, jobs, until } = own
      let runs = 0
      let hasCommitted = false
      const work = async (_, ctx) => {
        runs++
        await ctx.commit(put('paid', true), { result: 'answer' })
        hasCommitted = true
        await new Promise(() => {})
      }
      const handlers = { coordinated: variant.coordinated, [variant.kind]: { work } }
      await mesh.nodes[4]!.agent('worker', handlers)
      const { id } = await front.send('worker', null, ONCE)
      await until(() => hasCommitted)
      mesh.crash(4)
      const next = variant.coordinated ? mesh.nodes[5]! : await mesh.restart(4)
      await next.agent('worker', handlers)
      assert.equal(await jobs.result('worker', id), 'answer')
      assert.deepEqual([runs, (await jobs.get('worker', id))!.error!.code], [1, 'ERR_UNFINISHED'])
    })
  }
})
