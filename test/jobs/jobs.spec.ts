import assert from 'node:assert/strict'
import type { Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from './kit.ts'

describe('replicated jobs', () => {
  it('keeps a job and its result after the submitter has died [slow]', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } })
    const front = await mesh.nodes[1]!.agent('front')
    const receipt = await front.send('worker', { n: 20 }, { ...REPLICATED, id: 'order-7' })
    assert.deepEqual([receipt.id, receipt.status], ['order-7', 'stored'])
    const submitter = mesh.nodes[1]!.peerId.toString()
    mesh.crash(1)
    const { jobs } = mesh.nodes[0]!
    await mesh.advance(600_000)
    assert.equal((await jobs.get('worker', 'order-7'))?.state, 'waiting')
    const seen: unknown[] = []
    await mesh.nodes[2]!.agent('worker', {
      receive: ({ data, source }, ctx) => {
        seen.push(source, ctx.sender)
        return data.n + 1
      }
    })
    assert.equal(await jobs.result('worker', 'order-7'), 21)
    assert.deepEqual(seen, [`phoenix://${submitter}/front`, { peer: submitter, agent: 'front' }])
    const job = (await jobs.get('worker', 'order-7', { data: true }))!
    assert.deepEqual(
      [job.state, job.attempts, job.result, job.data, job.owner, job.worker],
      ['succeeded', 1, 21, { n: 20 }, submitter, mesh.nodes[2]!.peerId.toString()]
    )
    assert.equal(await jobs.get('worker', 'other'), undefined)
    await assert.rejects(jobs.result('worker', 'other'), { code: 'ERR_NO_JOB' })
  })

  it('treats an id as unique per agent across senders', async () => {
    await using kit = await jobsMesh()
    const other = await kit.mesh.nodes[4]!.agent('other')
    const options = { ...REPLICATED, id: 'a' }
    await kit.front.send('worker', { x: 1, y: 2 }, options)
    assert.equal((await other.send('worker', { y: 2, x: 1 }, options)).status, 'duplicate')
    await assert.rejects(other.send('worker', { x: 1, y: 3 }, options), { code: 'ERR_ID_REUSED' })
    await assert.rejects(other.send('worker', { x: 1, y: 2 }, { ...options, type: 'b' }), { code: 'ERR_ID_REUSED' })
    assert.equal((await other.send('elsewhere', 1, options)).status, 'stored')
  })

  it('reports only one of several equal sends as stored, even after a change of leader', async () => {
    await using kit = await jobsMesh()
    const { mesh, front } = kit
    await front.send('worker', 0, REPLICATED)
    mesh.crash(await kit.leader())
    const send = async (agent: string, id: string, data: string) =>
      (await front.send(agent, data, { ...REPLICATED, id })).status
    // The small jobs share a call, and each large one needs its own.
    const large = 'x'.repeat(100_000)
    const groups = [
      [send('worker', 'a', ''), send('worker', 'a', ''), send('worker', 'a', '')],
      [send('other', 'a', ''), send('other', 'a', '')],
      [send('worker', 'b', large), send('worker', 'b', large)]
    ]
    assert.deepEqual(await Promise.all(groups.map(async (group) => (await Promise.all(group)).sort())), [
      ['duplicate', 'duplicate', 'stored'],
      ['duplicate', 'stored'],
      ['duplicate', 'stored']
    ])
  })

  it('runs a job in a handle handler, and stores the parts of a generator', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent('worker', {
      handle: {
        double: ({ data }) => data * 2,
        async *count({ data }, ctx) {
          ctx.progress('starting')
          for (let i = 1; i <= data; i++) yield i
          return 'all'
        }
      }
    })
    await front.send('worker', 4, { ...REPLICATED, type: 'double', id: 'a' })
    await front.send('worker', 3_000, { ...REPLICATED, type: 'count', id: 'b' })
    assert.deepEqual([await jobs.result('worker', 'a'), await jobs.result('worker', 'b')], [8, 'all'])
    const all = await collect(jobs.watch('worker', 'b'))
    assert.deepEqual(progressOf(all), ['starting', ...Array.from({ length: 3_000 }, (_, i) => i + 1)])
    assert.partialDeepStrictEqual(all.at(-1), { kind: 'state', state: 'succeeded', sequence: 3_001 })
    assert.deepEqual(
      progressOf(await collect(mesh.nodes[1]!.jobs.watch('worker', 'b', { after: 2_999 }))),
      [2_999, 3_000]
    )
    assert.equal((await jobs.get('worker', 'b'))?.progress, 3_000)
  })

  it('retries after 1, 2 and 4 s, fails with the error of the handler, and can be retried', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs, events } = kit
    const starts: number[] = []
    await kit.workers[0]!.agent('worker', {
      receive: (_, ctx) => {
        if (starts.push(mesh.now) <= 4) throw Object.assign(new Error('no model'), { code: 'E_MODEL' })
        return ctx.attempt
      }
    })
    const receipt = await front.send('worker', 1, REPLICATED)
    await mesh.advance(500)
    assert.partialDeepStrictEqual(await jobs.get('worker', receipt.id), {
      state: 'scheduled',
      attempts: 1,
      error: { code: 'E_MODEL' }
    })
    await assert.rejects(jobs.result('worker', receipt.id), { code: 'E_MODEL', message: 'no model' })
    await assert.rejects(mesh.run(receipt.settled), { code: 'E_MODEL' })
    for (const [i, least] of [1_000, 2_000, 4_000].entries()) {
      const delay = starts[i + 1]! - starts[i]!
      assert.ok(delay >= least && delay < 1.25 * least + 200, `retry ${i + 1} came after ${delay} ms`)
    }
    assert.partialDeepStrictEqual(
      events.filter(({ kind }) => kind === 'job-failed'),
      [{ id: receipt.id, attempts: 4, code: 'E_MODEL' }]
    )
    assert.equal(await jobs.retry('worker', receipt.id), true)
    assert.equal(await jobs.result('worker', receipt.id), 5)
    assert.equal(await jobs.retry('worker', receipt.id), false)
    assert.equal((await jobs.get('worker', receipt.id))?.error, undefined)
  })

  it('moves jobs away from a broken worker', async () => {
    await using kit = await jobsMesh({ voters: 1, workers: 3 })
    const { mesh, front, jobs } = kit
    await kit.workers[0]!.agent('worker', { receive: () => assert.fail('broken') })
    for (const node of kit.workers.slice(1))
      await node.agent('worker', { receive: ({ data }) => mesh.sleep(200).then(() => data) })
    const ids = Array.from({ length: 60 }, (_, i) => `job-${i}`)
    await mesh.run(Promise.all(ids.map((id) => front.send('worker', id, { ...REPLICATED, id }))))
    for (const id of ids) assert.equal(await jobs.result('worker', id), id)
    assert.ok((await collect(jobs.list())).every(({ attempts }) => attempts <= 2))
  })

  it('runs the jobs of one key in order, across types and retries', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs } = kit
    const order: number[] = []
    const receive: Receiver = async ({ data }, ctx) => {
      await mesh.sleep(20 - data)
      if (data === 3 && ctx.attempt === 1) throw new Error('once')
      order.push(data)
    }
    for (const i of [4, 5]) await mesh.nodes[i]!.agent('worker', { receive: [receive, { concurrency: 8 }] })
    const sends = Array.from({ length: 12 }, (_, i) =>
      front.send('worker', i, { ...REPLICATED, type: `t${i % 3}`, key: 'k', id: `${i}` })
    )
    await mesh.run(Promise.all(sends))
    assert.equal(await jobs.cancel('worker', '7'), true)
    await jobs.result('worker', '11')
    assert.deepEqual(order, [0, 1, 2, 3, 4, 5, 6, 8, 9, 10, 11])
  })

  it('honours delay, at, ttl and postpone [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const start = mesh.now
    const ran = new Map<string, number>()
    await mesh.nodes[4]!.agent('worker', {
      receive: ({ id }, ctx) =>
        id === 'later' && ctx.attempt <= 5 ? ctx.postpone(2_000) : void ran.set(id, mesh.now - start)
    })
    const { id } = await front.send('worker', 1, { ...REPLICATED, delay: 60_000, ttl: 1_000 })
    const { submittedAt, dueAt, state } = (await jobs.get('worker', id))!
    assert.deepEqual([state, dueAt! - submittedAt], ['scheduled', 60_000])
    await front.send('worker', 1, { ...REPLICATED, id: 'at', at: new Date(submittedAt + 30_000) })
    await front.send('worker', 1, { ...REPLICATED, id: 'later' })
    await front.send('absent', 1, { ...REPLICATED, id: 'short', ttl: 5_000 })
    await assert.rejects(jobs.result('absent', 'short'), { code: 'ERR_TTL' })
    await mesh.advance(70_000)
    assert.deepEqual([...ran.keys()], ['later', 'at', id])
    assert.ok(ran.get('later')! >= 10_000 && ran.get('at')! >= 30_000 && ran.get(id)! >= 60_000)
  })

  for (const kind of ['receive', 'handle'] as const) {
    it(`cancels a job that runs in a ${kind} handler`, async () => {
      await using kit = await jobsMesh()
      const { mesh, front, jobs, until } = kit
      const signals: AbortSignal[] = []
      const work: Receiver = async (_, ctx) => {
        signals.push(ctx.signal)
        if (ctx.attempt === 1) await new Promise((resolve) => ctx.signal.addEventListener('abort', resolve))
        return ctx.attempt
      }
      await mesh.nodes[4]!.agent('worker', { [kind]: { work } })
      const { id } = await front.send('worker', 1, REPLICATED)
      await until(async () => (await jobs.get('worker', id))?.state === 'running')
      assert.equal(await front.cancel(id), true)
      await until(() => signals[0]!.aborted, 500)
      await assert.rejects(jobs.result('worker', id), { code: 'ERR_ABORTED' })
      assert.equal(await jobs.cancel('worker', id), false)
      assert.equal(await jobs.retry('worker', id), true)
      assert.equal(await jobs.result('worker', id), 2)
    })
  }

  it('keeps a backlog for a slow handle handler at the leader, so that requests still get through [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    const work: Receiver = (_, ctx) => mesh.sleep(200).then(() => ctx.attempt)
    await mesh.nodes[4]!.agent('worker', { handle: { work: [work, { concurrency: 1 }] } })
    await mesh.run(Promise.all(Array.from({ length: 100 }, (_, i) => front.send('worker', i, REPLICATED))))
    await mesh.advance(2_000)
    assert.equal((await front.request('worker', 1, { type: 'work', timeout: 1_000 })).data, 1)
    await until(async () => (await jobs.counts())[0]!.succeeded === 100)
    assert.ok((await collect(jobs.list())).every(({ attempts, result }) => attempts === 1 && result === 1))
  })

  it('keeps an id that begins with a byte order mark apart from one without', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    await kit.workers[0]!.agent('worker', { receive: ({ id }) => id })
    for (const id of ['\uFEFFé', 'é']) {
      assert.equal((await kit.front.send('worker', 1, { ...REPLICATED, id })).status, 'stored')
      assert.equal(await kit.jobs.result('worker', id), id)
    }
  })

  it('lists and counts jobs, newest first', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs } = kit
    await kit.workers[0]!.agent('done', { receive: ({ data }) => 'x'.repeat(data) })
    await mesh.run(
      Promise.all(Array.from({ length: 250 }, (_, i) => front.send('idle', i, { ...REPLICATED, id: `${i}` })))
    )
    await front.send('done', 5_000, { ...REPLICATED, id: 'large' })
    await jobs.result('done', 'large')
    const idle = await collect(jobs.list({ agent: 'idle', state: 'waiting' }))
    assert.deepEqual(
      idle.map(({ id }) => Number(id)),
      Array.from({ length: 250 }, (_, i) => 249 - i)
    )
    assert.partialDeepStrictEqual(await collect(jobs.list({ state: 'succeeded' })), [
      { id: 'large', result: undefined, truncated: true }
    ])
    assert.partialDeepStrictEqual(await jobs.counts(), [
      { agent: 'done', succeeded: 1, waiting: 0 },
      { agent: 'idle', waiting: 250 }
    ])
  })

  it('carries data and results of limits.messageBytes [slow]', async () => {
    await using kit = await jobsMesh({ limits: { messageBytes: 3 * 2 ** 20 } })
    const { mesh, front, jobs } = kit
    await mesh.nodes[4]!.agent('worker', { receive: ({ data }) => data.reverse() })
    const data = Uint8Array.from({ length: 3 * 2 ** 20 }, (_, i) => i % 251)
    const { id } = await front.send('worker', data, REPLICATED)
    assert.equal(Buffer.compare(await jobs.result('worker', id), data.toReversed()), 0)
    await assert.rejects(front.send('worker', new Uint8Array(data.length + 1), REPLICATED), {
      code: 'ERR_MESSAGE_TOO_LARGE'
    })
  })

  it('does not repeat a job whose result cannot be stored', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs, events } = kit
    await kit.workers[0]!.agent('worker', { receive: () => () => 'a function' })
    const receipt = await front.send('worker', 1, REPLICATED)
    await assert.rejects(jobs.result('worker', receipt.id), {
      code: 'ERR_UNREPRESENTABLE',
      message: /The job succeeded/
    })
    assert.partialDeepStrictEqual(await mesh.run(receipt.settled), { status: 'delivered', attempts: 1 })
    assert.equal(events.filter(({ kind }) => kind === 'job-result-dropped').length, 1)
  })

  it('refuses new jobs at the backlog limit, and evicts finished ones by size and age [slow]', async () => {
    await using kit = await jobsMesh({ limits: { jobBacklog: 3, finishedJobBytes: 2_500, jobRetention: 60_000 } })
    const { mesh, front, jobs } = kit
    const send = (id: string) => front.send('worker', 1, { ...REPLICATED, id })
    for (const id of 'abc') await send(id)
    await assert.rejects(send('d'), { code: 'ERR_QUEUE_FULL', message: /limits.jobBacklog/ })
    assert.equal((await send('a')).status, 'duplicate')
    await mesh.advance(120_000)
    await mesh.nodes[4]!.agent('worker', { receive: () => 1 })
    await jobs.result('worker', 'c')
    assert.deepEqual(
      (await collect(jobs.list())).map(({ id }) => id),
      ['c', 'b']
    )
    await mesh.advance(62_000)
    assert.deepEqual(await jobs.counts(), [])
  })

  it('refuses the options that it cannot honour', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const refused = {
      sign: true,
      encrypt: true,
      authenticate: true,
      to: 'all',
      ordering: 'causal',
      delegation: 'x',
      acknowledgmentRequired: false
    }
    for (const [key, value] of Object.entries(refused))
      await assert.rejects(kit.front.send('worker', 1, { ...REPLICATED, [key]: value }), {
        code: 'ERR_UNSUPPORTED',
        details: { key }
      })
    await assert.rejects(kit.front.send({ name: 'worker', instance: 'a' }, 1, REPLICATED), { code: 'ERR_UNSUPPORTED' })
    await assert.rejects(kit.front.send('worker', 1, { ...REPLICATED, delivery: 'at-most-once' }), {
      code: 'ERR_CONFIG'
    })
    assert.deepEqual(await kit.jobs.counts(), [])
  })

  it('names an unknown option', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    await assert.rejects(mesh.nodes[0]!.jobs.result('worker', 'a', { timout: 1 } as never), {
      message: /^timout: unknown option.*timeout/
    })
  })

  it('says why jobs wait, without the advice for ordinary messages [slow]', async () => {
    await using kit = await jobsMesh()
    await kit.mesh.nodes[4]!.agent('worker', { handle: { other: () => 1 } })
    for (const agent of ['worker', 'nobody']) await kit.front.send(agent, 1, REPLICATED)
    const waits = () => kit.events.filter((event) => event.kind === 'jobs-waiting')
    await kit.until(() => new Set(waits().map(({ reason }) => reason)).size === 2)
    for (const { message } of waits()) assert.match(message, /replicated jobs/)
  })

  it('says what to do without a control plane', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const [node] = mesh.nodes
    const front = await node!.agent('front')
    await assert.rejects(front.send('worker', 1, REPLICATED), {
      code: 'ERR_NO_CONSENSUS',
      message: /expect.*The job was not stored/s
    })
    await assert.rejects(node!.jobs.get('worker', 'a', { timeout: 100 }), { code: 'ERR_NO_CONSENSUS' })
    await assert.rejects(node!.jobs.result('worker', 'a'), { code: 'ERR_NO_CONSENSUS' })
  })

  it('says what to do without a quorum', async () => {
    await using kit = await jobsMesh()
    const leader = await kit.leader()
    for (const i of [0, 1, 2]) if (i !== leader) kit.mesh.crash(i)
    await assert.rejects(kit.front.send('worker', 1, { ...REPLICATED, id: 'a' }), {
      code: 'ERR_NO_QUORUM',
      message: /send it again with the id "a"/
    })
    await assert.rejects(kit.jobs.get('worker', 'a'), { code: 'ERR_NO_QUORUM' })
  })
})
