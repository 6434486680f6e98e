import assert from 'node:assert/strict'
import { defineAgent, MeshError } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { eventsOf, plainNode } from '../kit/plain-http.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const BUSY = { name: 'RateLimit', message: 'busy', code: 'E_BUSY', status: 429, requestId: 'req-7', limits: [1, null] }

describe('the steps of jobs over HTTP', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  let http: Gateway
  let agent: string
  let count = 0

  const path = () => `/replicated/jobs/${agent}/job`
  const submit = () => http.post(`/replicated/jobs/${agent}?id=job`, 1)
  const read = async (route: string) => JSON.parse(await (await fetch(http.url + path() + route)).text())
  async function pull(query = '', from = http) {
    const { body: assignment } = await from.post(`/agents/${agent}/jobs${query}`, undefined, { prefer: 'wait=50' })
    const call = (action: string, data?: unknown) => http.post(`/jobs/${assignment.id}/${action}`, data)
    const accept = async (action: string, data?: unknown) =>
      assert.deepEqual(await call(action, data), { status: 204, body: '' }, action)
    /** Asserts that the step has to run. It produces its name as progress. */
    const run = async (name: string, outcome: unknown) => {
      await accept(`step?name=${name}&errors=true`)
      await accept(`progress?step=${name}`, name)
      await accept(`store?name=${name}&failed=${outcome === BUSY}`, outcome)
    }
    return { assignment, call, accept, run, replay: (name: string) => call(`step?name=${name}&errors=true`) }
  }
  async function progressIn(attempt: number) {
    const events = await Array.fromAsync(eventsOf(await fetch(`${http.url}${path()}/events`)))
    const parts = events.filter(({ event, data }) => event === 'progress' && data.attempt === attempt)
    return parts.map(({ data }) => `${data.step}: ${data.progress}`)
  }

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    http = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
  })
  beforeEach(() => {
    agent = `worker-${++count}`
  })
  after(() => stack.disposeAsync())

  it('replay a caught error and all progress, and run only the step that failed the attempt again', async () => {
    await submit()
    const first = await pull()
    assert.equal(first.assignment.stepErrors, true)
    await first.run('ask', BUSY)
    await first.accept('store?name=ask&failed=true', { message: 'a repeat' })
    await first.run('fallback', 'text')
    await first.run('mail', BUSY)
    await first.accept('fail', { message: 'no mail', step: 'mail', delay: 1 })

    const second = await pull()
    const { status, body } = await second.replay('ask')
    assert.deepEqual([status, body.thrown, body.detail, body.error], [409, true, 'busy', BUSY])
    assert.deepEqual(await second.replay('fallback'), { status: 200, body: 'text' })
    await second.run('mail', 'sent')
    await second.accept('reply')
    assert.deepEqual(await progressIn(2), ['ask: ask', 'fallback: fallback', 'mail: mail'])
    const { limits: _, ...error } = BUSY
    assert.partialDeepStrictEqual(await read('?steps=true'), {
      history: [{ outcome: 'failed', step: 'mail' }, { outcome: 'succeeded' }],
      steps: [{ name: 'ask', error }, { value: 'text' }, { name: 'mail', attempt: 2, value: 'sent' }]
    })
  })

  it('report a replay that goes on without an overlapping step [slow]', async () => {
    const stalled = (async () => {
      for await (const event of http.node.events())
        if (event.kind === 'job-replay-stalled' && event.agent === agent) return event
    })()
    await submit()
    const first = await pull()
    await first.accept('step?name=large&errors=true')
    await first.run('small', 'quick')
    await first.accept('store?name=large', 'late')
    await first.accept('postpone', { delay: 1 })

    const second = await pull()
    assert.deepEqual(await second.replay('large'), { status: 200, body: 'late' })
    await second.accept('reply')
    assert.partialDeepStrictEqual(await stalled, { id: 'job', step: 'small' })
  })

  it('run a failed step again after a postponement, or a failure that names no step', async () => {
    await submit()
    for (const end of ['postpone', 'fail', 'reply']) {
      const job = await pull()
      await job.run('ask', BUSY)
      await job.accept(end, { delay: 1 })
    }
  })

  it('give a failed attempt the status and request id of its step', async () => {
    await submit()
    for (const end of [{}, { delay: 1 }, { retry: false }]) {
      const job = await pull()
      await job.run('ask', BUSY)
      await job.accept('fail', { message: 'no answer', step: 'ask', ...end })
    }
    const attempt = { step: 'ask', error: { status: 429, requestId: 'req-7' } }
    assert.partialDeepStrictEqual(await read(''), { history: [attempt, attempt, attempt] })
  })

  it('replay the errors that a handler on a node has stored', async () => {
    const cases = [
      [new MeshError('ERR_TIMEOUT', 'late'), { code: 'ERR_TIMEOUT', message: 'late' }],
      [new MeshError('ERR_ABORTED', 'gone'), { code: 'ERR_ABORTED', message: 'gone' }],
      [
        new TypeError('bad', { cause: new Error('why') }),
        { name: 'TypeError', message: 'bad', cause: { message: 'why' } }
      ],
      ['text', { message: 'text' }],
      [null, { message: 'null' }]
    ] as const
    const handler = await http.node.agent(agent, {
      receive: async (_, ctx) => {
        for (const [n, [error]] of cases.entries())
          await ctx.step(`ask-${n}`, () => Promise.reject(error)).catch(() => {})
        await ctx.child('slow', 'nobody', 1, { timeout: 1 }).catch(() => {})
        await ctx.step('mail', () => Promise.reject(new Error('no mail')))
      }
    })
    await http.post(`/replicated/jobs/${agent}?id=job&maxRetries=0`, 1)
    await assert.rejects(http.node.jobs.result(agent, 'job'), /no mail/)
    await handler.close()
    await http.node.jobs.retry(agent, 'job')

    const job = await pull()
    for (const [n, [, error]] of cases.entries())
      assert.partialDeepStrictEqual(await job.replay(`ask-${n}`), { status: 409, body: { error } })
    const child = await job.call('child?name=slow&agent=nobody', 1)
    assert.partialDeepStrictEqual(child, { status: 409, body: { code: 'ERR_TIMEOUT' } })
    await job.accept('reply')
  })

  it('keep a stored error when another gateway takes over the job', async () => {
    await using old = await plainNode({}, { bootstrap: http.node.multiaddrs })
    await old.node.ready({ peers: 1, timeout: 50_000 })
    await submit()
    const job = await pull('', old)
    await job.run('ask', BUSY)
    await old.node.stop({ timeout: 10 })
    assert.deepEqual((await job.replay('ask')).body.error, BUSY)
    await job.accept('reply')
    assert.deepEqual(await progressIn(1), ['ask: ask'])
  })

  it('serve a worker that asks for no errors, and never give it a stored one', async () => {
    await submit()
    const current = await pull()
    await current.run('ask', BUSY)
    await current.run('fallback', 'text')
    await current.run('mail', BUSY)
    await current.accept('fail', { step: 'mail', delay: 1 })

    const old = await pull()
    await old.accept('step?name=ask')
    await old.accept('progress?index=0', 'token')
    await old.accept('store?name=ask', 'answer')
    // Such a worker does not report that a step has failed.
    await old.accept('step?name=print')
    await old.accept('fail', { message: 'no paper', delay: 1 })

    const again = await pull()
    assert.deepEqual(await again.call('step?name=ask'), { status: 200, body: 'answer' })
    await again.accept('step?name=print')
    await again.accept('progress?index=0', 'page')
    await again.accept('store?name=print', BUSY)
    assert.deepEqual(await again.call('step?name=print'), { status: 200, body: BUSY })
    await again.accept('reply', 'done')
    assert.deepEqual(await progressIn(3), ['ask: token', 'print: page'])
    assert.partialDeepStrictEqual(await read(''), { result: 'done', unreachedSteps: ['fallback'] })
  })

  it('refuse an invalid error, and leave its step open', async () => {
    await submit()
    const job = await pull()
    await job.accept('step?name=ask&errors=true')
    for (const body of [undefined, null, 'text', [], {}, { message: 1 }])
      assert.partialDeepStrictEqual(await job.call('store?name=ask&failed=true', body), { status: 400 })
    for (const action of ['store?name=ask&failed=yes', 'store?failed=true', 'step?name=ask&errors=maybe'])
      assert.equal((await job.call(action, BUSY)).status, 400, action)
    assert.equal((await job.call('fail', { step: 1 })).status, 400)
    await job.run('ask', 'text')
    await job.accept('reply')
  })

  it('accept the same calls for a message that is not a job', async () => {
    const pulled = pull()
    const sent = http.post(`/agents/${agent}/messages`, 1)
    const message = await pulled
    await message.run('ask', BUSY)
    await message.accept('fail', { step: 'ask', delay: 1 })
    const again = await pull()
    await again.run('ask', 'text')
    await again.accept('reply')
    assert.equal((await sent).body.status, 'delivered')
  })

  it('name the child that failed a job, and cancel the descendants of the finished job', async () => {
    await http.node.agent('critic', { receive: (_, ctx) => ctx.term('hopeless') })
    await submit()
    const job = await pull()
    await http.post(`/jobs/${job.assignment.id}/child?name=later&agent=absent`, 1, { prefer: 'wait=0' })
    const review = await job.call('child?name=review&agent=critic', 1)
    assert.partialDeepStrictEqual(review, { status: 409, body: { child: { agent: 'critic' } } })
    await job.accept('fail', { message: 'no review', step: 'review', retry: false })
    assert.partialDeepStrictEqual(await read('/result'), { status: 409, child: { agent: 'critic' } })

    const body = { state: 'failed', descendantsCancelled: true }
    assert.deepEqual(await http.post(`${path()}/cancel`), { status: 200, body })
    assert.partialDeepStrictEqual(await Array.fromAsync(http.node.jobs.list({ agent: 'absent' })), [
      { state: 'cancelled' }
    ])
    assert.partialDeepStrictEqual(await http.post(`${path()}/cancel`), { status: 409, body: { state: 'failed' } })
  })

  it("show their values as plain JSON, only to the job's owner and never to the client of a task", async () => {
    const tokens = { shop: 'shop-sixteen-letters', rival: 'rival-sixteen-letters' }
    const authority = [
      { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'send', from: '*', to: agent },
      { effect: 'allow', action: 'request', from: '*', to: agent }
    ] as const
    await using folder = await temporaryFolder()
    const a2a = { expose: [agent], tasks: 'replicated' } as const
    await using guarded = await plainNode(
      { tokens },
      { dataDir: folder.path, controlPlane: { expect: 1 }, authority, a2a }
    )
    await guarded.node.agent(defineAgent({ name: agent, requests: { ask: { idempotent: true } } }), {
      handle: {
        ask: async (_, ctx) => {
          await ctx.step('rich', () => [2n ** 64n, Buffer.from('hi'), new Map([[1, 'secret']])])
          await ctx.step('huge', () => 'x'.repeat(70_000))
          await ctx.step('ask', () => Promise.reject(new Error('secret'))).catch(() => {})
          return 'done'
        }
      }
    })
    const as = (caller: keyof typeof tokens) => ({ authorization: `Bearer ${tokens[caller]}` })
    const get = (route: string, headers = {}) => fetch(guarded.url + route, { headers })
    await guarded.post(`/replicated/jobs/${agent}?id=job&type=ask`, 1, as('shop'))
    assert.equal(await (await get(`${path()}/result`, as('shop'))).json(), 'done')
    const steps = `${path()}?steps=true`
    assert.match(
      await (await get(steps, as('shop'))).text(),
      /"value":\[18446744073709551616,"aGk=",\[\[1,"secret"\]\]\].*"truncated":true.*"message":"secret"/
    )
    assert.deepEqual([(await get(steps)).status, (await get(steps, as('rival'))).status], [401, 403])

    const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'hello' }] }
    const call = { jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } }
    const task = await guarded.post(`/a2a/${agent}/`, call, { ...as('rival'), 'a2a-version': '1.0' })
    assert.match(JSON.stringify(task.body), /done/)
    const { jobs } = JSON.parse(await (await get('/replicated/jobs?state=succeeded', as('rival'))).text())
    const turn = await (
      await get(`/replicated/jobs/${agent}/${encodeURIComponent(jobs[0].id)}?steps=true`, as('rival'))
    ).text()
    assert.match(turn, /"name":"rich"/)
    assert.doesNotMatch(turn, /secret/)
  })
})
