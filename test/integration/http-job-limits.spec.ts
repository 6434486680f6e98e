import assert from 'node:assert/strict'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const HOUR = 3_600_000
const TOKEN = 'ops-of-sixteen-letters'
const AT_ONCE = { prefer: 'wait=0' }

describe('tenants, limits and budgets over HTTP', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  /** Also the only voter. */
  let a: Gateway
  let b: Gateway
  /** Also the name of the test's resource. */
  let agent: string
  let count = 0

  async function ask(method: string, route: string, body?: object, { url } = b) {
    const headers = { 'content-type': 'application/json', ...(url !== b.url && { authorization: `Bearer ${TOKEN}` }) }
    const response = await fetch(`${url}/replicated/${route}`, { method, headers, body: JSON.stringify(body) })
    return { status: response.status, ...JSON.parse((await response.text()) || '{}') }
  }
  const submit = (id: string, query = '') => a.post(`/replicated/jobs/${agent}?id=${id}${query}`, 1)
  const record = (id: string) => ask('GET', `jobs/${agent}/${id}?steps=true`)
  const setRate = (rate: number) => a.node.jobs.limit({ resource: agent }, { rate, per: HOUR })
  const limit = async () => (await a.node.jobs.limits()).find(({ resource }) => resource === agent)!
  /** Its requests alternate between the gateways, as behind a round-robin balancer. */
  async function pull(query = '') {
    const { body } = await a.post(`/agents/${agent}/jobs${query}`, undefined, { prefer: 'wait=50' })
    let turn = 0
    return (action: string, data?: unknown, headers = {}) =>
      [a, b][++turn % 2]!.post(`/jobs/${body.id}/${action}`, data, headers)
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

  it('lets an admin declare, list and remove limits, and count tenants', async () => {
    assert.equal((await ask('PUT', 'limits?agent=a&concurrency=1')).status, 403)
    const authority = [
      { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: '*', to: 'ops' },
      { effect: 'allow', action: '*', from: 'ops', to: '*' }
    ] as const
    await using folder = await temporaryFolder()
    const options = { dataDir: folder.path, controlPlane: { expect: 1 }, authority }
    await using gateway = await plainNode({ tokens: { ops: TOKEN } }, options)
    const admin = (method: string, route: string) => ask(method, route, undefined, gateway)
    const tenant = 'é&"\n'
    const selector = `limits?agent=${agent}&tenant=*`
    for (const changed of [true, false])
      assert.deepEqual(await admin('PUT', `${selector}&concurrency=1`), { status: 200, changed })
    await admin('PUT', 'limits?resource=usd&rate=0.5&per=60000')
    await admin('POST', `jobs/${agent}?id=a&tenant=${encodeURIComponent(tenant)}`)
    await admin('POST', `jobs/${agent}?id=b`)
    const tenants = [{ tenant, waiting: 1, running: 0 }]
    const { limits } = await admin('GET', 'limits')
    assert.partialDeepStrictEqual(limits, [{ agent, tenant: '*', concurrency: 1, tenants }])
    assert.partialDeepStrictEqual(limits, [{ resource: 'usd', rate: 0.5, per: 60_000 }])
    assert.partialDeepStrictEqual(await admin('GET', 'counts'), { counts: [{ agent, waiting: 2, tenants }] })
    const { jobs } = await admin('GET', `jobs?tenant=${encodeURIComponent(tenant)}`)
    assert.deepEqual([jobs.length, jobs[0].id, jobs[0].tenant], [1, 'a', tenant])
    for (const changed of [true, false]) assert.deepEqual(await admin('DELETE', selector), { status: 200, changed })
  })

  it('counts tenants for every caller in a mesh without rules', async () => {
    await submit('a', '&tenant=acme')
    const tenants = [{ tenant: 'acme', waiting: 1, running: 0 }]
    assert.partialDeepStrictEqual(await ask('GET', 'counts'), { counts: [{ agent, tenants }] })
  })

  it('refuses bad input', async () => {
    for (const query of ['concurrency=1', 'agent=a', 'agent=a&rate=-1', 'agent=a&rate=1&tenant=', 'agent=a&limit=1'])
      assert.equal((await ask('PUT', `limits?${query}`)).status, 400, query)
    assert.equal((await ask('PUT', 'limits?agent=a&rate=1', { tenant: 'acme' })).status, 400)
    assert.equal((await ask('DELETE', 'limits?agent=a&rate=1')).status, 400)
    const budgets = ['5', ':5', 'a:', 'a:-1', 'a:1e99', 'a:1,b:2', 'a:1&budget=a:2', `${'a'.repeat(129)}:1`]
    for (const query of ['tenant=*', 'onKey=skip', 'key=k&onKey=drop', ...budgets.map((text) => `budget=${text}`)])
      assert.equal((await submit('a', `&${query}`)).status, 400, query)
    for (const budget of [null, [1], 'a:1', { a: '1' }])
      assert.equal((await ask('PUT', 'schedules/a', { cron: '@yearly', agent, budget })).status, 400, String(budget))
  })

  it('takes onKey, and a tenant and a budget for schedules and children', async () => {
    assert.partialDeepStrictEqual(await submit('a', '&key=k&budget=open:ai=0.5&budget=constructor:1'), { status: 202 })
    assert.deepEqual(Object.entries((await record('a')).budget).sort(), [
      ['constructor', 1],
      ['open:ai', 0.5]
    ])
    const location = `/replicated/jobs/${agent}/a`
    assert.partialDeepStrictEqual((await submit('b', '&key=k&onKey=skip')).body, { status: 'duplicate', location })
    await submit('c', `&key=k&onKey=replace&delay=${HOUR}&maxDelay=1`)
    assert.equal((await record('a')).state, 'cancelled')
    const terms = { tenant: 'acme', budget: { usd: 2 } }
    await ask('PUT', 'schedules/a', { cron: '@yearly', agent: 'scheduled', ...terms })
    await ask('POST', 'schedules/a/run')
    assert.partialDeepStrictEqual((await ask('GET', 'jobs?agent=scheduled')).jobs, [terms])
    const call = await pull()
    await call('child?name=one&agent=absent&tenant=acme&budget=usd:2', 1, AT_ONCE)
    await until('the change', async () => (await ask('GET', 'jobs?agent=absent')).jobs.length > 0)
    assert.partialDeepStrictEqual((await ask('GET', 'jobs?agent=absent')).jobs, [terms])
    await call('reply')
  })

  describe("a worker's step", () => {
    it('corrects its estimate, and pays nothing for a repeated request', async () => {
      await setRate(100)
      await submit('a')
      const call = await pull()
      for (const _ of [1, 2]) assert.equal((await call(`step?name=ask&uses=${agent}:60`)).status, 204)
      assert.equal((await limit()).used, 60)
      assert.equal((await call(`store?name=ask&used=${agent}:x`, 7)).status, 400)
      for (const _ of [1, 2]) assert.equal((await call(`store?name=ask&used=${agent}:10&used=usd:0.5`, 7)).status, 204)
      assert.deepEqual(await call(`step?name=ask&uses=${agent}:60`), { status: 200, body: 7 })
      assert.equal((await call(`step?name=more&uses=${agent}:60`)).status, 204)
      await call('store?name=more', 8)
      await call('reply')
      assert.deepEqual((await record('a')).usage, { [agent]: 70, usd: 0.5 })
      assert.equal((await limit()).used, 70)
    })

    it('waits for its quota, leaves its worker, and continues once there is room', async () => {
      await setRate(100)
      await submit('a')
      const first = await pull('?lease=600')
      const second = `step?name=second&uses=${agent}:60`
      await first(`step?name=first&uses=${agent}:60`)
      await first('store?name=first', 1)
      assert.equal((await first(second, undefined, AT_ONCE)).status, 202)
      let status: number
      do status = (await first(second)).status
      while (status === 202)
      assert.equal(status, 410)
      assert.partialDeepStrictEqual(await record('a'), { state: 'scheduled', limitedBy: { resource: agent } })
      await setRate(200.5)
      const next = await pull()
      assert.equal((await next(`step?name=first&uses=${agent}:60`)).status, 200)
      assert.equal((await next(second)).status, 204)
      await next('store?name=second', 2)
      await next('reply')
      assert.partialDeepStrictEqual(await record('a'), { state: 'succeeded', usage: { [agent]: 120 } })
    })

    it('fails its job if it would exceed the budget, until a retry raises that', async () => {
      await submit('a', '&budget=usd:1')
      const step = 'step?name=ask&errors=true&uses=usd:1.5'
      const refused = await (await pull())(step)
      assert.equal(refused.status, 410)
      assert.match(refused.body.detail, /budget/)
      assert.partialDeepStrictEqual(await ask('GET', `jobs/${agent}/a/result`), {
        status: 409,
        code: 'ERR_BUDGET_EXCEEDED'
      })
      assert.equal((await ask('POST', `jobs/${agent}/a/retry?budget=usd:2`)).status, 204)
      const call = await pull()
      assert.equal((await call(step)).status, 204)
      await call('store?name=ask', 1)
      await call('reply')
      assert.partialDeepStrictEqual(await record('a'), { state: 'succeeded', totalUsage: { usd: 1.5 } })
    })

    it('holds its resource after a 429, and keeps the error as it was sent', async () => {
      await setRate(100)
      await submit('a')
      const call = await pull()
      const error = { message: 'busy', status: 429, headers: { 'Retry-After': '600' } }
      await call(`step?name=ask&errors=true&uses=${agent}:1`)
      assert.equal((await call(`store?name=ask&failed=true&used=${agent}:2`, error)).status, 204)
      assert.ok((await limit()).heldUntil! > Date.now() + 500_000)
      assert.deepEqual((await call('step?name=ask&errors=true')).body.error, error)
      assert.deepEqual((await record('a')).usage, { [agent]: 2 })
      assert.equal((await call(`step?name=again&uses=${agent}:1`, undefined, AT_ONCE)).status, 202)
      await ask('POST', `jobs/${agent}/a/cancel`)
    })

    it('counts its usage at a gateway that has taken over the job', async () => {
      await using leaving = await plainNode({}, { bootstrap: a.node.multiaddrs })
      await leaving.node.ready({ peers: 1, timeout: 50_000 })
      await setRate(100)
      await submit('a', `&budget=${agent}:100`)
      const { body } = await leaving.post(`/agents/${agent}/jobs`, undefined, { prefer: 'wait=50' })
      for (const name of ['x', 'y'])
        assert.equal((await leaving.post(`/jobs/${body.id}/step?name=${name}&uses=${agent}:45`)).status, 204)
      const stopped = leaving.node.stop()
      assert.equal((await b.post(`/jobs/${body.id}/store?name=x&used=${agent}:10`, 1)).status, 204)
      await stopped
      assert.equal((await b.post(`/jobs/${body.id}/store?name=y`, 1)).status, 204)
      await b.post(`/jobs/${body.id}/reply`)
      assert.partialDeepStrictEqual(await record('a'), { state: 'succeeded', attempts: 1, usage: { [agent]: 55 } })
      assert.equal((await limit()).used, 55)
    })

    it('runs at once outside a job', async () => {
      const pulled = pull()
      await until('the agent', () => a.node.agents(agent).length > 0)
      const sent = a.post(`/agents/${agent}/messages`, 1)
      const call = await pulled
      assert.equal((await call('step?name=ask&uses=usd:1')).status, 204)
      assert.equal((await call('store?name=ask&used=usd:2', 1)).status, 204)
      await call('reply')
      assert.equal((await sent).status, 202)
    })
  })
})
