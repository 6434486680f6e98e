import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

describe('HTTP workers', () => {
  let http: Awaited<ReturnType<typeof plainNode>>
  let other: Node
  let planner: Agent
  const ASK = { type: 'job', timeout: 50_000 }
  const pull = async (query = '') => (await http.post(`/agents/worker/jobs${query}`)).body
  const poll = async () => (await http.post('/agents/worker/jobs', undefined, { prefer: 'wait=0' })).status
  const update = async ({ id }: { id: string }, action: string, data?: unknown) =>
    (await http.post(`/jobs/${id}/${action}`, data, { prefer: 'wait=10' })).status

  beforeEach(async () => {
    http = await plainNode()
    assert.equal(await poll(), 204)
    other = await createNode({ bootstrap: http.node.multiaddrs })
    await other.ready({ peers: 1 })
    planner = await other.agent('planner')
  })
  afterEach(() => Promise.all([http.node.stop({ drain: false }), other.stop({ drain: false })]))

  it('answer requests and streams, and keep a job beyond its lease by extending it', async () => {
    const reply = planner.request('worker', Uint8Array.of(1), ASK)
    const job = await pull('?lease=1500')
    assert.deepEqual(
      [job.kind, job.attempt, job.sender.agent, job.event.data_base64],
      ['request', 1, 'planner', 'AQ==']
    )
    for (let i = 0; i < 4; i++) assert.equal(await update(job, 'extend'), 204)
    assert.deepEqual([await update(job, 'parts', 1), await update(job, 'fail', [])], [400, 400])
    assert.deepEqual([await update(job, 'reply', { a: 1 }), await update(job, 'reply', 2)], [204, 410])
    assert.deepEqual((await reply).data, { a: 1 })

    const parts = Readable.from(planner.stream('worker', 0, ASK))
      .map(({ data }) => data)
      .toArray()
    const stream = await pull()
    await update(stream, 'parts', 'a')
    await update(stream, 'reply', 'b')
    assert.deepEqual(await parts, ['a', 'b'])
  })

  it('take jobs in order as they become free, one at a time for each key [fast]', async () => {
    const sent = [1, 2, 3].map((n) => planner.send('worker', n, { type: 'job', key: n < 3 ? 'a' : 'b' }))
    const jobs = [await pull(), await pull()]
    assert.equal(await poll(), 204)
    for (const job of jobs) await update(job, 'reply')
    jobs.push(await pull())
    await update(jobs[2], 'reply')
    assert.deepEqual(
      jobs.map(({ event }) => event.data),
      [1, 3, 2]
    )
    assert.deepEqual(
      (await Promise.all(sent)).map(({ attempts }) => attempts),
      [1, 1, 1]
    )
  })

  it('share a pool with other agents in both directions', async () => {
    const sent = [1, 2, 3, 4].map((n) => planner.send('worker', n, { type: 'job' }))
    const first = await pull()
    const release = Promise.withResolvers<void>()
    const native: unknown[] = []
    await other.agent('worker', { receive: ({ data }) => native.push(data) > 1 && release.promise })
    await until('the new worker to take jobs', () => native.length === 2)
    // Once another node hosts the agent, the gateway ends a waiting pull every 500 ms.
    let last = await pull()
    while (last?.event === undefined) last = await pull()
    release.resolve()
    for (const job of [first, last]) await update(job, 'reply')
    await Promise.all(sent)
    assert.deepEqual([first.event.data, ...native, last.event.data], [1, 2, 3, 4])
  })

  it('fail a message for a retry or for good, and a request with their own code', async () => {
    const sent = assert.rejects(planner.send('worker', 1), { code: 'ERR_TERMINATED', message: /hopeless/ })
    await update(await pull(), 'fail', { delay: 1 })
    const retry = await pull()
    assert.equal(retry.attempt, 2)
    await update(retry, 'fail', { message: 'hopeless', retry: false })
    await sent
    const asked = assert.rejects(planner.request('worker', 1, ASK), { code: 'E_PAPER', message: 'no paper' })
    await update(await pull(), 'fail', { code: 'E_PAPER', message: 'no paper' })
    await asked
  })

  it('lose a job when they go silent, until it counts as poison [slow]', async () => {
    const sent = assert.rejects(planner.send('worker', 1), { code: 'ERR_POISON' })
    const jobs = [await pull('?lease=20'), await pull('?lease=20'), await pull('?lease=20')]
    await sent
    assert.equal(await update(jobs[0], 'reply'), 410)
    await until(
      'the agent to be withdrawn',
      async () => !(await (await fetch(`${http.url}/agents`)).text()).includes('worker')
    )
  })

  it('get a lost request again only if it is idempotent', async () => {
    for (const caller of [planner, await http.node.agent('local')]) {
      const lost = assert.rejects(caller.request('worker', 1, ASK), { code: 'ERR_LINK_CLOSED' })
      await pull('?lease=20')
      await lost
      const reply = caller.request('worker', 2, { ...ASK, idempotent: true })
      await pull('?lease=20')
      await update(await pull(), 'reply', 'second')
      assert.equal((await reply).data, 'second')
    }
  })

  it('learn of a cancellation and of maxDuration', async () => {
    const sent = assert.rejects(planner.send('worker', 1, { id: 'a' }), { code: 'ERR_ABORTED' })
    const extended = update(await pull(), 'extend')
    await planner.cancel('a')
    assert.equal(await extended, 410)
    await sent
    const pulled = pull('?maxDuration=50')
    const parts = assert.rejects(Readable.from(planner.stream('worker', 1, ASK)).toArray(), { message: /maxDuration/ })
    assert.equal(await update(await pulled, 'extend'), 410)
    await parts
  })

  it('finish their jobs while the node drains', async () => {
    const sent = planner.send('worker', 1)
    const job = await pull()
    const waiting = poll().then(() => http.post('/agents/worker/jobs'))
    const stopped = http.node.stop()
    assert.equal((await http.post('/agents/new/jobs')).status, 503)
    // The worker is sent on, so that it can pull at another gateway.
    assert.equal((await waiting).status, 204)
    assert.equal(await update(job, 'reply'), 204)
    assert.equal((await sent).status, 'delivered')
    await stopped
  })

  it('need permission to host a name', async () => {
    const tokens = { gpu: 'the-token-of-the-gpu', shop: 'the-token-of-the-shop' }
    const authority = [
      { effect: 'allow', action: 'host', from: 'gpu', to: 'a' },
      { effect: 'allow', action: 'host', from: '*', to: 'c' }
    ] as const
    await using guarded = await plainNode({ tokens, workers: { gpu: ['a', 'b'] } }, { authority })
    const status = async (token: string, name: string) =>
      (await guarded.post(`/agents/${name}/jobs`, undefined, { authorization: `Bearer ${token}`, prefer: 'wait=0' }))
        .status
    const statuses = [
      status(tokens.gpu, 'a'),
      status(tokens.gpu, 'b'),
      status(tokens.gpu, 'c'),
      status(tokens.shop, 'c')
    ]
    assert.deepEqual(await Promise.all(statuses), [204, 403, 403, 403])
  })
})
