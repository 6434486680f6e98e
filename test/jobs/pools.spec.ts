import assert from 'node:assert/strict'
import type { Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from './kit.ts'

describe('replicated jobs in a pool', () => {
  it('retries jobs with a key on another worker than their broken one', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    let failures = 0
    await mesh.nodes[4]!.agent('worker', { receive: () => assert.fail(`failure ${++failures}`) })
    await mesh.nodes[5]!.agent('worker', { handle: { work: ({ data }) => data } })
    const keys = Array.from({ length: 12 }, (_, i) => `key-${i}`)
    for (const key of keys) await front.send('worker', key, { ...REPLICATED, key, id: key, maxRetries: 1 })
    for (const key of keys) assert.equal(await jobs.result('worker', key, { timeout: 30_000 }), key)
    assert.ok(failures > 0)
  })

  it('keeps a backlog for a healthy worker that starts a minute after a broken one [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    const ids = [...'abcde']
    for (const id of ids) await front.send('worker', id, { ...REPLICATED, id, ...(id < 'c' && { key: id }) })
    await front.send('worker', 1, { ...REPLICATED, id: 'capped', maxRetryDelay: 2_000 })
    await front.send('worker', 1, { ...REPLICATED, id: 'short-lived', ttl: 30_000 })
    await mesh.nodes[5]!.agent('worker', { receive: { other: () => {} } })
    await mesh.nodes[4]!.agent('worker', { receive: { work: () => assert.fail('no API key') } })
    await mesh.advance(62_000)
    for (const id of ['capped', 'short-lived']) await assert.rejects(jobs.result('worker', id), /no API key/)
    await mesh.nodes[5]!.agent('worker', { receive: { work: ({ data }) => data } })
    for (const id of ids) assert.equal(await jobs.result('worker', id), id)
  })

  it('fails bad jobs without that wait: two on a new worker, and any number once it has finished a job [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent('worker', { receive: ({ data }) => assert.equal(data, 'good', 'bad job') })
    for (const ids of [
      ['a', 'b'],
      ['good', ...'cdef']
    ]) {
      for (const id of ids) await front.send('worker', id, { ...REPLICATED, id })
      for (const id of ids.filter((id) => id !== 'good'))
        await assert.rejects(jobs.result('worker', id, { timeout: 15_000 }), /bad job/)
    }
  })

  it('retries exactly-once jobs with a key on another instance of a coordinated agent [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    let failures = 0
    await mesh.nodes[4]!.agent('worker', { coordinated: true, receive: () => assert.fail(`failure ${++failures}`) })
    await mesh.nodes[5]!.agent('worker', { coordinated: true, receive: ({ data }) => data })
    const keys = Array.from({ length: 12 }, (_, i) => `key-${i}`)
    const options = { ...REPLICATED, delivery: 'exactly-once', maxRetries: 1 } as const
    for (const key of keys) await front.send('worker', key, { ...options, key, id: key })
    for (const key of keys) assert.equal(await jobs.result('worker', key, { timeout: 30_000 }), key)
    assert.ok(failures > 0)
  })

  it('runs exactly-once jobs and messages with one id at each coordinated agent, and a job whose id is free again', async () => {
    await using kit = await jobsMesh({ limits: { jobRetention: 1_000 } })
    const { mesh, front, jobs, until } = kit
    const ran: string[] = []
    const agents = ['billing', 'shipping']
    for (const name of agents)
      await mesh.nodes[4]!.agent(name, { coordinated: true, receive: () => void ran.push(name) })
    for (const durable of [false, 'replicated', 'replicated'] as const) {
      await until(async () => (await jobs.counts()).length === 0)
      const options = { durable, type: 'work', id: 'order-7', delivery: 'exactly-once' } as const
      for (const name of agents) await (await front.send(name, 1, options)).settled
      assert.deepEqual(ran.splice(0), agents)
    }
  })

  for (const state of ['coordinated', 'none', 'none, exactly once', 'local']) {
    it(`${state === 'local' ? 'keeps a key at' : 'moves a key from'} a busy worker whose state is ${state}`, async () => {
      await using kit = await jobsMesh({ voters: 1, workers: 2 })
      const { mesh, front, until } = kit
      const gate = Promise.withResolvers<void>()
      let started = 0
      const work = async ({ data }, ctx) => {
        if (!state.startsWith('none')) await ctx.state.get('turns')
        started++
        await (data === 'long' ? gate.promise : mesh.sleep(20))
      }
      for (const node of kit.workers)
        await node.agent('worker', { coordinated: state === 'coordinated', receive: { work } })
      const delivery = state.endsWith('once') ? 'exactly-once' : undefined
      const send = (data, key) => front.send('worker', data, { ...REPLICATED, key, delivery })
      await (await send('short', 'ada')).settled
      await send('long', 'ada')
      await until(() => started === 2)
      await mesh.advance(1_000)
      await Promise.all(Array.from({ length: 20 }, (_, i) => send('short', `user-${i}`)))
      await mesh.advance(3_000)
      assert.equal(started === 22, state !== 'local')
      gate.resolve()
      await until(() => started === 22)
    })
  }

  it('keeps the worker, times, cause and stack of each attempt', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 2 })
    const { front, jobs } = kit
    const work = () => Promise.reject(new TypeError('fetch failed', { cause: new Error('ECONNRESET') }))
    for (const node of kit.workers) await node.agent('worker', { handle: { work } })
    const { id, settled } = await front.send('worker', 1, { ...REPLICATED, maxRetries: 1, retryDelay: 10 })
    await assert.rejects(settled!, /fetch failed/)
    const { history } = (await jobs.get('worker', id))!
    const workers = kit.workers.map(({ peerId }) => String(peerId))
    assert.deepEqual(history!.map(({ worker }) => worker).sort(), workers.sort())
    for (const { outcome, startedAt, endedAt, error } of history!) {
      assert.deepEqual([outcome, error!.name, error!.cause!.message], ['failed', 'TypeError', 'ECONNRESET'])
      assert.match(error!.stack!, /pools\.spec\.ts/)
      assert.ok(startedAt! <= endedAt)
    }
  })

  it('sends the jobs of one key to one worker', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    for (const i of [4, 5]) await mesh.nodes[i]!.agent('worker', { receive: () => i })
    await mesh.advance(500)
    const workers = new Set<unknown>()
    for (let i = 0; i < 8; i++) {
      const { id } = await front.send('worker', i, {
        ...REPLICATED,
        delivery: i % 2 ? 'exactly-once' : 'at-least-once',
        key: 'account'
      })
      workers.add(await jobs.result('worker', id))
    }
    assert.equal(workers.size, 1)
  })

  it('leaves an adopted job with its worker while the voters are cut off from the pool [slow]', async () => {
    await using kit = await jobsMesh({ workers: 3, limits: { maxCrashes: 1 } })
    const { mesh, front, jobs, until } = kit
    const starts: number[] = []
    const finished = Promise.withResolvers<void>()
    for (const i of [4, 5, 6])
      await mesh.nodes[i]!.agent('worker', { receive: () => starts.push(i) && finished.promise })
    const { id } = await front.send('worker', 1, REPLICATED)
    await until(() => starts.length === 1)
    mesh.crash(await kit.leader())
    await mesh.advance(5_000)
    mesh.partition([0, 1, 2, 3], [4, 5, 6])
    await mesh.advance(12_000)
    // The job's worker is the last to return.
    mesh.heal()
    mesh.partition([0, 1, 2, 3], starts)
    await mesh.advance(4_000)
    mesh.heal()
    await mesh.advance(4_000)
    finished.resolve()
    await jobs.result('worker', id)
    assert.equal(starts.length, 1)
  })

  it('does not hold up a type with large exactly-once jobs that wait for a lost worker [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const options = { ...REPLICATED, delivery: 'exactly-once' } as const
    // Each waiting type gets a share of the leader's memory.
    await mesh.run(
      Promise.all(Array.from({ length: 127 }, (_, i) => front.send('absent', i, { ...options, type: `t${i}` })))
    )
    await mesh.nodes[4]!.agent('worker', { receive: () => new Promise(() => {}) })
    const { id } = await front.send('worker', new Uint8Array(300_000), options)
    const isIn = (state: string) => async () => (await jobs.get('worker', id))!.state === state
    await until(isIn('running'))
    mesh.crash(4)
    await until(isIn('waiting'))
    await mesh.nodes[5]!.agent('worker', { receive: () => 'done' })
    mesh.crash(await kit.leader())
    await front.send('worker', 1, { ...options, id: 'next' })
    assert.equal(await jobs.result('worker', 'next', { timeout: 30_000 }), 'done')
  })

  it('does not fail a job that has expired only by the clock of one worker', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    mesh.shiftClock(4, 60_000)
    await mesh.nodes[4]!.agent('worker', { receive: () => 4 })
    const { id } = await front.send('worker', 1, { ...REPLICATED, ttl: 30_000 })
    await mesh.advance(1_000)
    await mesh.nodes[5]!.agent('worker', { receive: () => 5 })
    assert.equal(await jobs.result('worker', id), 5)
  })

  it('goes on reporting after a result or part that exceeds the limit of the leader', async () => {
    const nodes = [{ limits: { messageBytes: 65_536 } }, {}]
    await using mesh = await createMesh({ nodes, disks: true, controlPlane: { voters: [0] } })
    const { jobs } = mesh.nodes[1]!
    const large = new Uint8Array(4_300_000)
    const receive: Receiver = ({ id }, ctx) => {
      if (id === 'part') for (const part of [1, large, 2]) ctx.progress(part)
      return id === 'result' ? large : id
    }
    const worker = await mesh.nodes[1]!.agent('worker', { receive })
    for (const id of ['result', 'part']) await worker.send('worker', 1, { ...REPLICATED, id })
    await assert.rejects(jobs.result('worker', 'result', { timeout: 30_000 }), { code: 'ERR_MESSAGE_TOO_LARGE' })
    assert.equal(await jobs.result('worker', 'part', { timeout: 30_000 }), 'part')
    assert.deepEqual(progressOf(await collect(jobs.watch('worker', 'part'))), [1, 2])
  })
})
