import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { encodeTicket, parseTicket } from '../../protocols/http2/jobs.ts'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { progressOf } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

const TOKENS = { worker: 'sixteen-letters-or-more', rival: 'another-long-enough-token' }
const WAIT = { timeout: 50_000 }
const JOB = { type: 'work', id: 'job', durable: 'replicated' } as const

describe('HTTP workers at several gateways', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  let voter: Node
  let front: Agent
  let a: Gateway
  let b: Gateway
  let agent: string
  let count = 0

  type Gateway = Awaited<ReturnType<typeof gateway>>
  async function gateway() {
    const options = { tokens: TOKENS, workers: { worker: ['*'], rival: ['*'] } }
    const { node, url } = stack.use(await plainNode(options, { bootstrap: voter.multiaddrs }))
    await node.ready(WAIT)
    const post = async (path: string, data?: unknown, { token = TOKENS.worker, wait = 10 } = {}) => {
      const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json', prefer: `wait=${wait}` }
      const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(data) ?? '' })
      const body = JSON.parse((await response.text()) || 'null')
      return { status: response.status, body, key: response.headers.get('idempotency-key') }
    }
    const pull = async (query = '') => {
      for (;;) {
        const { status, body } = await post(`/agents/${agent}/jobs${query}`)
        if (status === 200) return body
        assert.equal(status, 204)
      }
    }
    const call = ({ id }: { id: string }, action: string, data?: unknown, options = {}) =>
      post(`/jobs/${id}/${action}`, data, options)
    const status = async (...args: Parameters<typeof call>) => (await call(...args)).status
    return { node, post, pull, call, status }
  }
  const announced = () => until('the agent', () => voter.agents(agent).length > 0)

  before(async () => {
    const { path } = stack.use(await temporaryFolder())
    voter = stack.adopt(await createNode({ dataDir: path, controlPlane: { expect: 1 } }), (node) =>
      node.stop({ drain: false })
    )
    front = await voter.agent('front')
    ;[a, b] = await Promise.all([gateway(), gateway()])
  })
  beforeEach(() => {
    agent = `worker-${++count}`
  })
  after(() => stack.disposeAsync())

  it('answer a request and a stream at another gateway, which serves only the same caller', async () => {
    const pulled = a.pull()
    await announced()
    const reply = front.request(agent, 1, { type: 'work', ...WAIT })
    const job = await pulled
    assert.equal(await b.status(job, 'reply', 'stolen', { token: TOKENS.rival }), 410)
    assert.equal(await b.status(job, 'extend', undefined, { wait: 0 }), 204)
    assert.equal((await b.call(job, 'postpone', { delay: 1 })).body.code, 'ERR_UNSUPPORTED')
    const large = 'x'.repeat(1_000_000)
    assert.deepEqual([await b.status(job, 'reply', large), await b.status(job, 'reply')], [204, 410])
    assert.equal((await reply).data, large)

    const parts = Readable.from(front.stream(agent, 0, { type: 'work', ...WAIT }))
      .map(({ data }) => data)
      .toArray()
    const stream = await a.pull()
    assert.deepEqual(
      [await b.status(stream, 'parts?index=0', 'a'), await a.status(stream, 'parts?index=0', 'a')],
      [204, 204]
    )
    assert.equal(await b.status(stream, 'parts?index=2', 'c'), 400)
    await b.call(stream, 'reply', 'b')
    assert.deepEqual(await parts, ['a', 'b'])
  })

  it('get 410 for an id that no gateway has issued', async () => {
    await front.send(agent, 1, JOB)
    const job = await a.pull()
    const ticket = parseTicket(job.id)!
    const forged = [{ nonce: 'guess' }, { peer: 'nobody' }, { peer: 'nobody', job: undefined }, { job: 'other' }]
    for (const id of [
      '0198c0de-0000-4000-8000-000000000000',
      ...forged.map((each) => encodeTicket({ ...ticket, ...each }))
    ])
      assert.equal(await b.status({ id }, 'reply', 'forged'), 410)
    assert.equal(await b.status(job, 'reply', 'real'), 204)
    assert.equal((await voter.jobs.get(agent, 'job'))!.result, 'real')
  })

  it('pull only their own types, and a job with a key reaches a worker that waits at another gateway', async () => {
    for (const each of [a, b]) await each.post(`/agents/${agent}/jobs?type=crop&type=blur`, undefined, { wait: 0 })
    await a.post(`/agents/${agent}/jobs?type=resize`, undefined, { wait: 0 })
    await until('all instances', () => voter.agents(agent).length === 3)
    await front.send(agent, 1, { ...JOB, type: 'resize' })
    await a.post(`/agents/${agent}-tools/jobs?type=ask&stream=tell&idempotent=true`, undefined, { wait: 0 })
    const [{ operations }] = await a.node.discover({ name: `${agent}-tools` })
    assert.deepEqual(
      operations.map(({ type, kind, idempotent }) => [type, kind, idempotent]),
      [
        ['ask', 'request', true],
        ['tell', 'stream', true]
      ]
    )
    const told = assert.rejects(front.request(`${agent}-tools`, 1, { type: 'tell', ...WAIT }), /answers with a stream/)
    await a.post(`/agents/${agent}-tools/jobs?type=ask&stream=tell&idempotent=true`, undefined, { wait: 1 })
    await told
    const sent = [...'abcdef'].map((key) => front.send(agent, key, { type: 'crop', key }))
    for (let done = 0, turn = 0; done < sent.length; turn++) {
      const { body } = await [a, b][turn % 2]!.post(`/agents/${agent}/jobs?type=blur&type=crop`, undefined, {
        wait: 300
      })
      if (body === null) continue
      assert.equal(body.event.type, 'crop')
      assert.equal(await a.status(body, 'reply'), 204)
      done++
    }
    await Promise.all(sent)
    assert.equal((await a.pull('?type=resize')).event.type, 'resize')
  })

  it('postpone a job without using its retries, and keep its steps and children', async () => {
    let children = 0
    await voter.agent(`${agent}-child`, {
      handle: { double: ({ data }) => ++children && 2 * data, refuse: (_, ctx) => ctx.term('hopeless') }
    })
    await front.send(agent, 1, { ...JOB, guarantee: { maxRetries: 0 } })
    const child = `child?agent=${agent}-child`
    const first = await a.pull()
    const begun = await b.call(first, 'step?name=plan')
    assert.deepEqual([begun.status, await b.status(first, 'step'), await b.status(first, 'postpone')], [204, 400, 400])
    assert.equal(await a.status(first, 'store?name=plan', { n: 1 }), 204)
    const unfinished = await a.call(first, 'step?name=mail')
    assert.equal((await b.call(first, `${child}&name=c&type=double`, 21)).body, 42)
    assert.equal(await b.status(first, 'postpone', { delay: 1 }), 204)

    const second = await b.pull()
    assert.deepEqual([second.attempt, (await a.call(second, 'step?name=plan')).body], [2, { n: 1 }])
    assert.deepEqual(await a.call(second, 'step?name=mail'), unfinished)
    assert.match(unfinished.key!, /^[-0-9a-f]{36}$/)
    assert.notEqual(unfinished.key, begun.key)
    assert.equal((await a.call(second, `${child}&name=c&type=double`, 21)).body, 42)
    const failed = await a.call(second, `${child}&name=d&type=refuse`, 0)
    assert.deepEqual([failed.status, failed.body.code], [409, 'ERR_TERMINATED'])
    assert.deepEqual([await a.status(second, 'working'), await a.status(second, 'reply', 'done')], [204, 204])
    const { result, steps } = (await voter.jobs.get(agent, 'job', { steps: true }))!
    assert.deepEqual([result, steps!.map(({ name }) => name), children], ['done', ['plan'], 1])
  })

  for (const delivery of ['at-least-once', 'exactly-once'] as const) {
    it(`keep an ${delivery} job, and the step that they run, when its gateway stops`, async () => {
      const old = await gateway()
      await front.send(agent, 1, { ...JOB, delivery })
      const job = await old.pull()
      await old.call(job, 'progress', 1)
      const { key } = await old.call(job, 'step?name=model')
      await old.node.stop({ timeout: 10 })
      const firstCalls = [a.status(job, 'progress?index=1', 2), a.status(job, 'extend', undefined, { wait: 0 })]
      assert.deepEqual(await Promise.all(firstCalls), [204, 204])
      for (const index of [0, 1]) assert.equal(await b.status(job, `parts?index=${index}`, 'repeat'), 204)
      assert.equal((await b.call(job, 'step?name=model')).key, key)
      assert.deepEqual(
        [await b.status(job, 'store?name=model', 'text'), await b.status(job, 'reply', 'done')],
        [204, 204]
      )
      const { state, result, attempts, worker, steps } = (await voter.jobs.get(agent, 'job', { steps: true }))!
      assert.deepEqual(
        [state, result, attempts, worker, steps!.length],
        ['succeeded', 'done', 1, String(a.node.peerId), 1]
      )
      assert.deepEqual(progressOf(await Array.fromAsync(voter.jobs.watch(agent, 'job'))), [1, 2])
    })
  }

  it('learn of a cancellation, and fail a job, at the gateway that has taken it over', async () => {
    const old = await gateway()
    for (const id of ['cancelled', 'failed']) await front.send(agent, id, { ...JOB, id })
    const [cancelled, failed] = [await old.pull(), await old.pull()]
    await old.node.stop({ drain: false })
    await a.call(cancelled, 'progress', 1)
    const held = b.status(cancelled, 'extend')
    await voter.jobs.cancel(agent, 'cancelled')
    assert.equal(await held, 410)
    assert.equal(await b.status(failed, 'fail', { message: 'hopeless', retry: false }), 204)
    assert.equal((await voter.jobs.get(agent, 'failed'))!.error?.code, 'ERR_TERMINATED')
  })

  it('move a job off a draining gateway with their first call at another one', async () => {
    const old = await gateway()
    await front.send(agent, 1, JOB)
    const job = await old.pull()
    const stopped = old.node.stop(WAIT)
    assert.equal(await old.status(job, 'progress', 1), 204)
    assert.equal(await a.status(job, 'progress', 2), 204)
    await stopped
    assert.equal(await b.status(job, 'reply', 'done'), 204)
    const { result, attempts } = (await voter.jobs.get(agent, 'job'))!
    assert.deepEqual([result, attempts], ['done', 1])
  })

  it('get an exactly-once job again if they have not confirmed it [slow]', async () => {
    await front.send(agent, 1, { ...JOB, delivery: 'exactly-once' })
    const lost = await a.pull('?confirm=true')
    const job = await b.pull('?confirm=true')
    assert.deepEqual([await b.status(lost, 'extend'), await a.status(job, 'reply', 'done')], [410, 204])
    const { result, history = [] } = (await voter.jobs.get(agent, 'job'))!
    assert.deepEqual([result, history.filter(({ outcome }) => outcome !== 'succeeded')], ['done', []])
  })

  it('lose a job after its lease if they stop together with their gateway [slow]', async () => {
    const old = await gateway()
    await front.send(agent, 1, JOB)
    const lost = await old.pull('?lease=2000')
    await old.node.stop({ timeout: 10 })
    const next = await a.pull()
    assert.deepEqual(
      [next.attempt, await b.status(lost, 'reply', 'late'), await b.status(next, 'reply', 'new')],
      [2, 410, 204]
    )
    const { result, history } = (await voter.jobs.get(agent, 'job'))!
    assert.deepEqual([result, history!.length], ['new', 2])
  })

  // The rules stay in force, so this test comes last.
  it('have their own rights for a child, and reach a job only through a gateway that may host it', async () => {
    const allow = (action: 'host' | 'send' | 'request' | 'vote', from: unknown, to: string) =>
      ({ effect: 'allow', action, from: String(from), to }) as const
    const rules = [
      allow('vote', voter.peerId, 'control-plane'),
      ...['front', 'open', 'closed'].map((name) => allow('host', voter.peerId, name)),
      ...[a.node.peerId, 'worker'].map((from) => allow('host', from, agent)),
      allow('host', a.node.peerId, 'worker'),
      allow('send', 'front', agent),
      allow('send', 'worker', 'open'),
      allow('send', agent, 'closed')
    ]
    for (const name of ['open', 'closed']) await voter.agent(name, { receive: () => name })
    for (const node of [voter, a.node]) node.authority.use(rules)
    await front.send(agent, 1, JOB)
    const job = await a.pull()
    assert.equal((await a.call(job, 'child?name=1&agent=open')).body, 'open')
    assert.equal(await a.status(job, 'child?name=2&agent=closed'), 403)
    assert.equal(await b.status(job, 'reply', 'stolen'), 403)
    assert.equal(await a.status(job, 'reply', 'done'), 204)
  })
})
