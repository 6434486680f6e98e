import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { progressOf } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const DAY = 86_400_000
const FORM = 'application/x-www-form-urlencoded'
const TIMED_OUT = { status: 200, body: { timedOut: true } }

describe('the waits of jobs over HTTP', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  /** Also the only voter. */
  let a: Gateway
  let b: Gateway
  let agent: string
  let count = 0

  const path = () => `/replicated/jobs/${agent}/job`
  const submit = (query = '') => a.post(`/replicated/jobs/${agent}?id=job${query}`, 1)
  const get = async (route: string) => JSON.parse(await (await fetch(b.url + route)).text())
  const record = () => get(path())
  const taken = (name: string, data: unknown) => ({ status: 200, body: { timedOut: false, name, data } })
  async function notify(route: string, body?: string | Uint8Array<ArrayBuffer>, headers: Record<string, string> = {}) {
    const response = await fetch(`${b.url}${path()}/notify/${route}`, { method: 'POST', headers, body: body ?? null })
    const { status, code, validationResponse } = JSON.parse(await response.text())
    return `${response.status} ${code ?? validationResponse ?? status}`
  }
  /** Its requests alternate between the gateways, as behind a round-robin balancer. */
  async function pull(query = '') {
    const { body: assignment } = await a.post(`/agents/${agent}/jobs${query}`, undefined, { prefer: 'wait=50' })
    let turn = 0
    const call = (action: string, data?: unknown, headers = {}) =>
      [a, b][++turn % 2]!.post(`/jobs/${assignment.id}/${action}`, data, headers)
    async function settle(action: string, headers = {}) {
      for (;;) {
        const answer = await call(action, undefined, headers)
        if (answer.status !== 204) return answer
      }
    }
    return { assignment, call, settle }
  }

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    a = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
    b = stack.use(await plainNode({}, { bootstrap: a.node.multiaddrs }))
    await b.node.ready({ peers: 1, timeout: 50_000 })
  })
  beforeEach(() => {
    agent = `worker-${++count}`
  })
  after(() => stack.disposeAsync())

  describe('a webhook', () => {
    it('may have any body', async () => {
      const cases = [
        ['application/json', '{"a":1}', { a: 1 }],
        ['application/cloudevents+json', '{"id":"1"}', { id: '1' }],
        [FORM, 'a=1&b=x+%C3%A9&a=2&c=&constructor=3', { a: ['1', '2'], b: 'x é', c: '', constructor: '3' }],
        [FORM, '{"a":1}', { a: 1 }],
        [FORM, 'yes', 'yes'],
        [FORM, undefined, undefined],
        ['text/plain', 'a=1', 'a=1'],
        ['image/png', new Uint8Array([0, 255]), new Uint8Array([0, 255])],
        ['application/json', undefined, undefined]
      ] as const
      await submit()
      for (const [type, body] of cases)
        assert.equal(await notify('a%2Fb', body, { 'content-type': type }), '200 stored')
      const received: unknown[] = []
      await a.node.agent(agent, {
        receive: async (_, ctx) => {
          for (const i of cases.keys()) received[i] = (await ctx.waitFor('a/b'))!.data
        }
      })
      await a.node.jobs.result(agent, 'job')
      assert.deepEqual(
        received,
        cases.map(([, , data]) => data)
      )
    })

    it('gets 200 for a repeat and for a finished job', async () => {
      await submit()
      assert.equal(await notify('paid?id=1&signature=x', '', { 'idempotency-key': '2' }), '200 stored')
      assert.equal(await notify('paid', '', { 'idempotency-key': '1', 'webhook-id': '2' }), '200 duplicate')
      assert.equal(await notify('paid', '', { 'webhook-id': '1' }), '200 duplicate')
      assert.equal(await notify('paid', '', { 'webhook-id': '2' }), '200 stored')
      const validation = ['[{"data":{"validationCode":"c"}}]', { 'aeg-event-type': 'SubscriptionValidation' }] as const
      assert.equal(await notify('paid', ...validation), '200 c')
      assert.equal((await record()).unreadNotifications, 2)
      await a.post(`${path()}/cancel`)
      assert.deepEqual((await a.post(`${path()}/notify/paid`)).body, {
        agent,
        id: 'job',
        name: 'paid',
        status: 'finished'
      })
    })

    it('finds its notification in the record of a job that has not taken it', async () => {
      await submit()
      await notify('paid?id=1', '{"by":"ada"}', { 'content-type': 'application/json' })
      await a.post(`${path()}/cancel`)
      assert.equal((await record()).unread, undefined)
      const { unread } = await get(`${path()}?steps=true`)
      assert.partialDeepStrictEqual(unread, [{ id: '1', name: 'paid', data: { by: 'ada' } }])
    })

    it('gets a problem for an unknown job and for bad input', async () => {
      assert.equal(await notify('paid'), '404 ERR_NO_JOB')
      await submit()
      assert.equal(await notify('paid', 'x'.repeat(2 ** 20 + 9)), '413 ERR_MESSAGE_TOO_LARGE')
      assert.equal(await notify('paid', '{', { 'content-type': 'application/json' }), '400 ERR_MALFORMED')
      for (const name of ['*', 'x'.repeat(257)]) assert.equal(await notify(name), '400 ERR_CONFIG')
      for (const name of ['', 'a/b']) assert.equal(await notify(name), '404 ERR_USAGE')
      assert.equal((await fetch(`${a.url}${path()}/notify/paid`)).status, 405)
    })

    it('gets 429 once the job has too many unread notifications [slow]', async () => {
      await submit()
      await Promise.all(Array.from({ length: 1_000 }, () => a.node.jobs.notify(agent, 'job', 'paid')))
      assert.equal(await notify('paid'), '429 ERR_QUEUE_FULL')
    })
  })

  describe('an HTTP worker', () => {
    it('takes each notification once, and tells a timeout from a repeat [fast]', async () => {
      await submit()
      await notify('reject', 'no')
      await notify('approve', new Uint8Array([1]))
      const job = await pull()
      const review = 'wait?for=approve&for=reject&name='
      for (const _ of [a, b])
        assert.deepEqual(await job.settle(`${review}1`, { prefer: 'wait=0' }), taken('reject', 'no'))
      assert.deepEqual((await job.call(`${review}2`)).body, { timedOut: false, name: 'approve', data_base64: 'AQ==' })
      assert.deepEqual(await job.settle(`${review}3&timeout=150`, { prefer: 'wait=0' }), TIMED_OUT)
      await notify('approve')
      assert.deepEqual(await job.call(`${review}3&timeout=150`), TIMED_OUT)
      assert.deepEqual(await job.call(`${review}4`), taken('approve', null))
      assert.deepEqual(await job.call('sleep?name=nap&ms=1'), TIMED_OUT)
      assert.deepEqual(await job.call('sleep?name=past&until=2020-01-01T00:00:00Z'), TIMED_OUT)
      const invalid = ['sleep?name=x', 'sleep?ms=1', 'sleep?name=x&until=soon', 'wait?name=x', 'wait?name=x&for=*']
      for (const action of invalid) assert.equal((await job.call(action)).status, 400, action)
      assert.equal((await job.call('reply')).status, 204)
    })

    it('sleeps outside a job, but cannot wait there', async () => {
      const pulled = pull()
      await until('the agent', () => a.node.agents(agent).length > 0)
      const sent = a.post(`/agents/${agent}/messages`, 1)
      const job = await pulled
      assert.equal((await job.call('sleep?name=nap&ms=150', undefined, { prefer: 'wait=0' })).status, 204)
      await sleep(100)
      assert.deepEqual(await job.call('sleep?name=nap&ms=150', undefined, { prefer: 'wait=0' }), TIMED_OUT)
      assert.match((await job.call('wait?name=x&for=approve')).body.detail, /job/)
      await job.call('reply')
      await sent
    })

    it('warns of a step outside a job', async () => {
      const events = a.node.events()
      const pulled = pull()
      await until('the agent', () => a.node.agents(agent).length > 0)
      const sent = a.post(`/agents/${agent}/messages`, 1)
      const job = await pulled
      await job.call('step?name=draft')
      for await (const event of events) if (event.kind === 'step-not-stored' && event.agent === agent) break
      await job.call('reply')
      await sent
    })

    it('swallows nothing in a wait that it has given up [slow]', async () => {
      await submit()
      const job = await pull()
      // The running step keeps the job from leaving.
      await job.call('step?name=busy')
      assert.equal((await job.call('wait?name=ended&for=approve', undefined, { prefer: 'wait=0' })).status, 204)
      for (const [i, { url }] of [a, b].entries()) {
        const request = { method: 'POST', signal: AbortSignal.timeout(300) }
        await assert.rejects(fetch(`${url}/jobs/${job.assignment.id}/wait?name=closed-${i}&for=approve`, request))
      }
      await sleep(300)
      await notify('approve', 'yes')
      await sleep(300)
      assert.deepEqual(await job.call('wait?name=wanted&for=approve&timeout=2000'), taken('approve', 'yes'))
      await job.call('store?name=busy')
      await job.call('reply')
    })

    for (const lease of [30_000, 500]) {
      it(`drops a job that leaves to wait, and gets it again, with a lease of ${lease} ms [slow]`, async () => {
        await submit('&maxRetries=0')
        const review = 'wait?name=review&for=approve'
        const first = await pull(`?lease=${lease}`)
        await first.call('progress?index=0', 'begun')
        await first.call('step?name=draft')
        await first.call('progress?index=1&step=draft', 'drafting')
        await first.call('store?name=draft', 'text')
        const left = await first.call(review)
        assert.equal(left.status, 410)
        assert.doesNotMatch(left.body.detail, /^The job was cancelled/)
        for (const action of ['extend', 'reply']) assert.equal((await first.call(action)).status, 410)
        const { jobs } = await get(`/replicated/jobs?agent=${agent}&waitingFor=approve`)
        assert.partialDeepStrictEqual(jobs, [{ state: 'scheduled', waitingFor: { notifications: ['approve'] } }])
        assert.deepEqual((await get(`/replicated/jobs?agent=${agent}&waitingFor=reject`)).jobs, [])

        await notify('approve', 'yes')
        for (const isLast of [false, true]) {
          const job = await pull()
          assert.equal(job.assignment.attempt, 1)
          await job.call('progress?index=0', 'begun')
          assert.deepEqual(await job.call('step?name=draft'), { status: 200, body: 'text' })
          assert.deepEqual(await job.call(review), taken('approve', 'yes'))
          await job.call('progress?index=1', 'approved')
          assert.equal((await job.call('sleep?name=cool-off&ms=4000')).status, isLast ? 200 : 410)
          if (!isLast) continue
          await job.call('progress?index=2', 'rested')
          assert.equal((await job.call('reply', 'done')).status, 204)
        }
        assert.partialDeepStrictEqual(await record(), { state: 'succeeded', attempts: 1, result: 'done' })
        const updates = await Array.fromAsync(a.node.jobs.watch(agent, 'job'))
        assert.deepEqual(progressOf(updates), ['begun', 'drafting', 'approved', 'rested'])
      })
    }

    it('keeps a deadline when another gateway takes over the job [slow]', async () => {
      await using old = await plainNode({}, { bootstrap: a.node.multiaddrs })
      await old.node.ready({ peers: 1, timeout: 50_000 })
      await submit()
      const { body } = await old.post(`/agents/${agent}/jobs`, undefined, { prefer: 'wait=50' })
      const action = `/jobs/${body.id}/wait?name=review&for=approve&timeout=${DAY}`
      assert.equal((await old.post(action, undefined, { prefer: 'wait=0.5' })).status, 204)
      const latest = Date.now() + DAY
      await old.node.stop({ timeout: 10 })
      assert.equal((await b.post(action)).status, 410)
      const { state, waitingFor } = await record()
      assert.deepEqual([state, waitingFor.until <= latest], ['scheduled', true])
    })

    it('gets no job that is being undone [slow]', async () => {
      const handler = await a.node.agent(agent, {
        receive: async (_, ctx) => {
          await ctx.step('reserve', () => 7, { undo: () => {} })
          await ctx.waitFor('pay')
        }
      })
      await submit('&maxRetries=0')
      await until('the wait', async () => (await record()).state === 'scheduled')
      await handler.close()
      assert.equal((await a.post(`${path()}/cancel`)).status, 204)
      assert.match((await a.post(`${path()}/cancel`)).body.detail, /is being undone/)
      await until('the failure', async () => {
        assert.equal((await a.post(`/agents/${agent}/jobs`, undefined, { prefer: 'wait=0.5' })).status, 204)
        return /An HTTP worker cannot undo/.test(JSON.stringify(await record()))
      })
    })
  })
})
