import assert from 'node:assert/strict'
import type { JobRecord } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'

const FAST = 'retryDelay=1&maxRetryDelay=1'
const BUSY = { message: 'busy', transient: true }

describe('transient failures over HTTP', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  let http: Awaited<ReturnType<typeof plainNode>>
  let agent: string
  let count = 0

  const submit = (query = FAST) => http.post(`/replicated/jobs/${agent}?id=job&${query}`, 1)
  const get = async (path: string) => JSON.parse(await (await fetch(http.url + path)).text())
  const record = (): Promise<JobRecord> => get(`/replicated/jobs/${agent}/job`)
  async function pull(name = agent) {
    const { body } = await http.post(`/agents/${name}/jobs`, undefined, { prefer: 'wait=50' })
    const call = (action: string, data?: unknown) => http.post(`/jobs/${body.id}/${action}`, data)
    const accept = async (action: string, data?: unknown) =>
      assert.deepEqual(await call(action, data), { status: 204, body: '' }, action)
    return { event: body.event, call, accept }
  }
  /** With `stored`, each attempt first stores that error for the step "ask". */
  async function fail(times: number, failure: object, stored?: object) {
    for (let i = 0; i < times; i++) {
      const { accept } = await pull()
      if (stored !== undefined) {
        await accept('step?name=ask&errors=true')
        await accept('store?name=ask&failed=true', { message: 'no answer', ...stored })
      }
      await accept('fail', stored === undefined ? failure : { step: 'ask', ...failure })
    }
  }
  async function assertWaits(seconds: number) {
    const { state, dueAt, history } = await record()
    assert.deepEqual([state, history!.at(-1)!.transient], ['scheduled', true])
    assert.equal(Math.round((dueAt! - history!.at(-1)!.endedAt) / 10_000) * 10, seconds)
  }
  /** Registers the agent, because only a job waits for an unknown one. */
  const host = () => http.post(`/agents/${agent}/jobs`, undefined, { prefer: 'wait=0.01' })

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    http = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
  })
  beforeEach(() => {
    agent = `worker-${++count}`
  })
  after(() => stack.disposeAsync())

  for (const [name, failure, stored] of [
    ['transient: true', BUSY],
    ['a network code', { code: 'ECONNRESET' }],
    ["the class of a Python client's error", { name: 'APIConnectionError' }],
    ['the stored status of its step', {}, { status: 503 }]
  ] as const) {
    it(`cost a job no retry with ${name}`, async () => {
      await submit()
      await fail(5, failure, stored)
      await (await pull()).accept('reply', 'done')
      assert.partialDeepStrictEqual(await record(), { state: 'succeeded', attempts: 6, history: [{ transient: true }] })
    })
  }

  for (const [name, failure, stored] of [
    ['transient: false', { code: 'ECONNRESET', transient: false }, { status: 503 }],
    ['a delay and no transient', { delay: 1 }, { status: 429, headers: { 'retry-after': '600' } }],
    ['an exhausted quota', { code: 'insufficient_quota' }, { status: 429 }],
    ['x-should-retry: false', {}, { status: 500, headers: { 'X-Should-Retry': 'false' } }],
    ['headers that are no object', {}, { status: 400, headers: 'none', response: null, cause: [] }]
  ] as const) {
    it(`keep the three retries with ${name}`, async () => {
      await submit()
      await fail(4, failure, stored)
      const { state, attempts, history } = await record()
      assert.deepEqual([state, attempts, history!.some(({ transient }) => transient)], ['failed', 4, false])
    })
  }

  it('wait for the delay, and say so in a record that the OpenAPI document describes', async () => {
    await submit()
    await fail(1, { ...BUSY, delay: 600_000 }, { status: 429, headers: { 'retry-after': '60' } })
    await assertWaits(600)
    const job = await record()
    assert.partialDeepStrictEqual(job, { error: { message: 'busy' }, history: [{ error: { status: 429 } }] })
    const { JobRecord, JobAttempt, Failure } = (await get('/openapi.json')).components.schemas
    for (const [names, { properties }] of [
      [[...Object.keys(job), 'poolFailing', 'missing'], JobRecord],
      [Object.keys(job.history![0]!), JobAttempt],
      [['transient', 'delay'], Failure]
    ])
      for (const name of names) assert.ok(name in properties, name)
  })

  for (const stored of [
    { status: 429, headers: { 'Retry-After': '600' } },
    { response: { status: 429, headers: { 'RETRY-AFTER-MS': '600000' } } },
    { cause: { status: 429, headers: { 'Retry-after': '600' } } }
  ]) {
    it(`wait for the header in ${JSON.stringify(stored)}`, async () => {
      await submit()
      await fail(1, {}, stored)
      await assertWaits(600)
    })
  }

  it('take the stored delay if the worker says only that the failure is transient', async () => {
    await submit()
    await fail(1, BUSY, { status: 429, headers: { 'Retry-After': '600' } })
    await assertWaits(600)
  })

  it('end a job with retry: false', async () => {
    await submit()
    await fail(1, { ...BUSY, retry: false, delay: 1 })
    assert.partialDeepStrictEqual(await record(), { state: 'failed', error: { code: 'ERR_TERMINATED' } })
  })

  it('leave the assignment unchanged after an invalid delay', async () => {
    await submit('maxRetries=0')
    const { call, accept } = await pull()
    for (const failure of [{ delay: -1 }, { ...BUSY, delay: -1 }, { ...BUSY, delay: 1e9 }, { ...BUSY, delay: '1' }])
      assert.equal((await call('fail', { ...failure, step: 'ask' })).status, 400)
    await accept('fail')
    assert.equal((await record()).history![0]!.step, undefined)
  })

  it('cost a durable message no retry [slow]', async () => {
    await host()
    assert.equal((await http.post(`/agents/${agent}/messages`, 1, { prefer: 'respond-async' })).body.status, 'stored')
    await fail(4, BUSY)
    await (await pull()).accept('reply')
  })

  it('do not take the defaults in a forwarded event for limits', async () => {
    await host()
    await http.post(`/agents/${agent}/messages?type=ask`, 1, { prefer: 'respond-async' })
    const { event, accept } = await pull()
    await accept('reply')
    const headers = { 'content-type': 'application/cloudevents+json' }
    assert.equal((await http.post(`/replicated/jobs/${agent}?id=job&${FAST}`, event, headers)).status, 202)
    await fail(5, BUSY)
    await (await pull()).accept('reply')
  })

  it('keep the status 500 of a request, and mark it as retryable', async () => {
    await host()
    for (const transient of [true, false]) {
      const answer = http.post(`/agents/${agent}/requests?type=ask`, 1)
      await fail(1, { ...BUSY, transient })
      assert.partialDeepStrictEqual(await answer, { status: 500, body: { thrown: true, retryable: transient } })
    }
  })

  describe('retryFor', () => {
    const PATIENT = `maxRetries=0&retryFor=60000&${FAST}`
    async function assertOutlasts() {
      await fail(2, BUSY)
      await (await pull()).accept('reply')
    }

    it('is a parameter of a submission', async () => {
      await submit(PATIENT)
      await assertOutlasts()
    })

    it('is a parameter of a child', async () => {
      await http.post(`/replicated/jobs/${agent}-parent`, 1)
      const child = (await pull(`${agent}-parent`)).call(`child?name=ask&agent=${agent}&${PATIENT}`, 1)
      await assertOutlasts()
      assert.equal((await child).status, 200)
    })

    it('is a member of a schedule', async () => {
      const body = JSON.stringify({ cron: '0 2 1 1 *', agent, maxRetries: 0, retryFor: 60_000, retryDelay: 1 })
      assert.equal((await fetch(`${http.url}/replicated/schedules/s`, { method: 'PUT', body })).status, 200)
      await http.post('/replicated/schedules/s/run')
      await assertOutlasts()
    })

    for (const query of ['retryFor=0', 'maxRetries=3']) {
      it(`does not apply with ${query}`, async () => {
        await submit(`${query}&${FAST}`)
        await fail(4, BUSY)
        assert.equal((await record()).state, 'failed')
      })
    }
  })
})
