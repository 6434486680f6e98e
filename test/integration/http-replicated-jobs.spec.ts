import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text as textOf } from 'node:stream/consumers'
import { mock } from 'node:test'
import { MeshError } from '../../protocols/errors.ts'
import { JobsApi } from '../../src/jobs/client/jobs-api.ts'
import type { BulkJobOptions } from '../../src/jobs/types.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { eventsOf, plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const WAIT = { timeout: 60_000 }
const PATIENT = { prefer: 'wait=60' }

async function call({ url }: Gateway, path: string, init: RequestInit = {}) {
  const response = await fetch(url + path, init)
  const text = await response.text()
  const isJson = /[/+]json$/.test(response.headers.get('content-type') ?? '')
  return {
    status: response.status,
    location: response.headers.get('location')!,
    body: isJson ? JSON.parse(text) : text
  }
}

function submit(gateway: Gateway, agentAndQuery: string, data: unknown, extra: Record<string, string> = {}) {
  const headers = { 'content-type': 'application/json', ...extra }
  return call(gateway, `/replicated/jobs/${agentAndQuery}`, { method: 'POST', headers, body: JSON.stringify(data) })
}

const resultOf = (gateway: Gateway, location: string) => call(gateway, `${location}/result`, { headers: PATIENT })

describe('replicated jobs over HTTP [slow]', function () {
  this.timeout(120_000)
  const stack = new AsyncDisposableStack()
  let folder: string
  /** Also the only voter. */
  let first: Gateway
  /** Has no disk and no control plane setting. */
  let second: Gateway
  let runs: unknown[]

  const joined = async (options = {}): Promise<Gateway> => {
    const gateway = stack.use(await plainNode(options, { bootstrap: first.node.multiaddrs }))
    await gateway.node.ready({ peers: 1, ...WAIT })
    return gateway
  }
  const pull = async (agent: string) => (await second.post(`/agents/${agent}/jobs`, undefined, PATIENT)).body

  before(async () => {
    folder = stack.use(await temporaryFolder()).path
    first = stack.use(await plainNode({}, { dataDir: join(folder, 'voter'), controlPlane: { expect: 1 } }))
    second = await joined()
    runs = []
    await first.node.agent('echo', {
      receive: ({ data }) => {
        runs.push(data)
        return data
      }
    })
  })
  after(() => stack.disposeAsync())

  it('are stored once per idempotency key, and read on any gateway', async () => {
    const key = { 'idempotency-key': 'order-7' }
    const location = '/replicated/jobs/echo/order-7'
    assert.deepEqual(await submit(second, 'echo?type=render&priority=high', { page: 7 }, key), {
      status: 202,
      location,
      body: { agent: 'echo', id: 'order-7', status: 'stored', location }
    })
    const again = await submit(first, 'echo?type=render&priority=high', { page: 7 }, key)
    assert.deepEqual([again.status, again.location, again.body.status], [202, location, 'duplicate'])
    const changed = await submit(first, 'echo?type=render&priority=high', { page: 8 }, key)
    assert.deepEqual([changed.status, changed.body.code], [409, 'ERR_ID_REUSED'])

    assert.deepEqual((await resultOf(first, location)).body, { page: 7 })
    const { body } = await call(second, `${location}?data=true`)
    assert.deepEqual(
      [body.state, body.type, body.priority, body.attempts, body.data, body.result],
      ['succeeded', 'render', 'high', 1, { page: 7 }, { page: 7 }]
    )
    assert.match(body.source, new RegExp(`^phoenix://${second.node.peerId}/anonymous`))
    assert.deepEqual(runs, [{ page: 7 }])
  })

  it('report the state of an existing job, and run a cancelled one again', async () => {
    const { location } = await submit(second, 'absent?id=a', 1)
    await call(second, `${location}/cancel`, { method: 'POST' })
    assert.partialDeepStrictEqual((await submit(first, 'absent?id=a', 1)).body, {
      status: 'duplicate',
      state: 'cancelled'
    })
    assert.partialDeepStrictEqual((await submit(first, 'absent?id=a&rerun=true', 1)).body, {
      status: 'stored',
      state: 'waiting'
    })
  })

  it('keep ids with slashes, percent signs, dots and Unicode', async () => {
    for (const id of ['a/b/result', '100%', '%2F', 'Zoë 🎉?#&+', '.', '..', '...', '@.']) {
      const { location } = await submit(second, `echo?id=${encodeURIComponent(id)}`, id)
      assert.equal((await resultOf(first, location)).body, id)
      assert.equal((await call(first, location)).body.id, id)
      const key = { 'idempotency-key': encodeURIComponent(id) }
      assert.equal((await submit(second, 'echo', id, key)).body.status, 'duplicate')
    }
  })

  it('take bytes, CloudEvents and batches', async () => {
    const bytes = await call(second, '/replicated/jobs/echo', { method: 'POST', body: Uint8Array.of(0, 255) })
    const response = await fetch(`${second.url}${bytes.location}/result`, { headers: PATIENT })
    assert.deepEqual(await response.bytes(), Uint8Array.of(0, 255))

    const event = (id: string, data: number) => ({ specversion: '1.0', source: '/shop', type: 'sale', id, data })
    const batch = { 'content-type': 'application/cloudevents-batch+json' }
    const { status, body } = await submit(second, 'sales?delay=3600000', [event('1', 1), event('order-1', 2)], batch)
    assert.equal(status, 202)
    const { type, state, dueAt } = (await call(first, body[1].location)).body
    assert.deepEqual([type, state, typeof dueAt], ['sale', 'scheduled', 'number'])
    const partial = await submit(first, 'sales?delay=3600000', [event('1', 1), event('order-1', 3)], batch)
    assert.deepEqual([partial.status, partial.body[0].status, partial.body[1].status], [207, 'duplicate', 409])
  })

  it('are listed in pages that new jobs do not shift', async () => {
    for (const id of 'abcde') await submit(first, `paged%2B%26?id=${id}`, 0)
    await call(first, '/replicated/jobs/paged%2B%26/c/cancel', { method: 'POST' })
    const pages: string[] = []
    for (let next = '/replicated/jobs?agent=paged%2B%26&state=waiting&limit=2'; next !== undefined; ) {
      const { body } = await call(pages.length === 0 ? first : second, next)
      pages.push(body.jobs.map(({ id }: { id: string }) => id).join(''))
      await submit(first, 'paged%2B%26', 0)
      next = body.next
    }
    assert.deepEqual(pages, ['ed', 'ba'])
  })

  it('have no result if their handler did not finish after its commit', async () => {
    const receive = (_, ctx) => ctx.commit().then(() => Promise.reject(new Error('no mail')))
    await first.node.agent('half', { receive })
    const { location } = await submit(second, 'half?delivery=exactly-once', 1)
    const { status, body } = await resultOf(second, location)
    assert.deepEqual([status, body.code, body.state], [409, 'ERR_UNFINISHED', 'succeeded'])
  })

  it('are cancelled and retried, and tell an unfinished job from one without a result', async () => {
    const { location } = await submit(second, 'late?maxRetries=0', 1)
    const post = (action: string) => call(second, `${location}/${action}`, { method: 'POST' })
    for (const prefer of ['wait=0', 'wait=0.05']) {
      const { status, body } = await call(second, `${location}/result`, { headers: { prefer } })
      assert.deepEqual([status, body.state], [202, 'waiting'])
    }
    const early = await post('retry')
    assert.deepEqual([early.status, early.body.code, early.body.state], [409, 'ERR_CONFLICT', 'waiting'])
    const waiting = resultOf(second, location)
    assert.deepEqual([(await post('cancel')).status, (await post('cancel')).status], [204, 409])
    const cancelled = await waiting
    assert.deepEqual([cancelled.status, cancelled.body.code, cancelled.body.state], [409, 'ERR_ABORTED', 'cancelled'])

    assert.equal((await post('retry')).status, 204)
    await second.post(`/jobs/${(await pull('late')).id}/fail`, { message: 'out of paper' })
    const { status, body } = await resultOf(first, location)
    assert.deepEqual([status, body.state, body.retryable], [409, 'failed', false])
    assert.match(body.detail, /out of paper/)

    assert.equal((await post('retry')).status, 204)
    await second.post(`/jobs/${(await pull('late')).id}/reply`, 'printed')
    assert.equal((await resultOf(first, location)).body, 'printed')
  })

  it("stream an HTTP worker's progress, and resume on another gateway when the first stops", async () => {
    const leaving = await joined()
    const { location } = await submit(leaving, 'painter?type=paint', 'wall')
    const before = eventsOf(await fetch(`${leaving.url}${location}/events`))
    const job = await pull('painter')
    assert.deepEqual([job.kind, job.event.type, job.event.data], ['message', 'paint', 'wall'])
    assert.equal((await second.post(`/jobs/${job.id}/progress`, { coat: 1 })).status, 204)
    let last = (await before.next()).value!
    while (last.event !== 'progress') last = (await before.next()).value!
    assert.deepEqual(last, { event: 'progress', id: '1', data: { sequence: 1, attempt: 1, progress: { coat: 1 } } })
    await leaving.node.stop()
    for await (const { event } of before) assert.equal(event, 'state')

    assert.equal((await second.post(`/jobs/${job.id}/parts`, 'line\nbreak')).status, 204)
    assert.equal((await second.post(`/jobs/${job.id}/reply`, { colour: 'red' })).status, 204)
    const resume = (id: string) => fetch(`${first.url}${location}/events`, { headers: { 'last-event-id': id } })
    const after = await Array.fromAsync(eventsOf(await resume(last.id)))
    assert.deepEqual(
      after.filter(({ event }) => event === 'progress').map(({ id, data }) => [id, data.progress]),
      [['2', 'line\nbreak']]
    )
    const [final, end] = after.slice(-2)
    assert.deepEqual([final!.data.state, final!.data.result, end!.event], ['succeeded', { colour: 'red' }, 'end'])
    assert.deepEqual([(await resume(final!.id)).status, (await resume('x')).status], [204, 400])
  })

  it('tell an HTTP worker that its job was cancelled', async () => {
    const { location } = await submit(first, 'slow', 0)
    const job = await pull('slow')
    await call(first, `${location}/cancel`, { method: 'POST' })
    await until('410', async () => (await second.post(`/jobs/${job.id}/extend`, undefined, PATIENT)).status === 410)
    assert.equal((await second.post(`/jobs/${job.id}/progress`, 1)).status, 410)
  })

  it('have schedules', async () => {
    const path = '/replicated/schedules/every%2Fsecond'
    const put = (definition: object) => call(second, path, { method: 'PUT', body: JSON.stringify(definition) })
    const definition = { cron: '* * * * * *', agent: 'echo', data: 'tick' }
    for (const invalid of [{}, { ...definition, cron: 'often' }, { ...definition, signal: 1 }]) {
      assert.equal((await put(invalid)).status, 400, JSON.stringify(invalid))
    }
    assert.equal((await put(definition)).body.name, 'every/second')
    await until('a tick', async () => 'lastJob' in (await call(first, path)).body)
    const id = (await call(first, path)).body.lastJob
    assert.equal((await resultOf(first, `/replicated/jobs/echo/${encodeURIComponent(id)}`)).body, 'tick')
    assert.equal((await call(first, '/replicated/schedules')).body.schedules[0].cron, definition.cron)
    assert.equal((await call(first, path, { method: 'DELETE' })).status, 204)
    for (const method of ['GET', 'DELETE']) assert.equal((await call(first, path, { method })).status, 404)
  })

  it('refuse bad requests', async () => {
    const cases = [
      [404, 'GET', 'jobs/echo/unknown'],
      [404, 'GET', 'jobs/echo/unknown/result'],
      [404, 'GET', 'jobs/echo/unknown/events'],
      [404, 'POST', 'jobs/echo/unknown/cancel'],
      [404, 'POST', 'jobs/echo/unknown/retry'],
      [404, 'GET', 'jobs/echo/%E0'],
      [404, 'GET', 'jobs/echo/order-7/'],
      [405, 'GET', 'jobs/echo/order-7/cancel'],
      [405, 'DELETE', 'jobs/echo/order-7'],
      [400, 'GET', 'jobs?state=done'],
      [400, 'GET', 'jobs?limit=1001'],
      [400, 'GET', 'jobs?after=nonsense'],
      [400, 'POST', 'jobs/echo?durable=true'],
      [400, 'POST', 'jobs/echo?at=2030-02-30T00:00:00Z'],
      [400, 'POST', 'jobs/echo?at=2030-01-01T00:00:00'],
      [400, 'POST', `jobs/echo?id=${'x'.repeat(2_000)}`]
    ] as const
    for (const [status, method, path] of cases) {
      assert.equal((await call(second, `/replicated/${path}`, { method })).status, status, `${method} ${path}`)
    }
    const foreign = await submit(second, 'echo', 0, { origin: 'https://elsewhere.example' })
    assert.equal(foreign.status, 403)
    const { location } = await submit(second, 'echo?at=2040-01-01T01:00:00+01:00', 0)
    assert.equal((await call(second, location)).body.dueAt, Date.UTC(2040, 0))
  })

  it('are read but not changed through a draining node, whose drain does not wait for long polls', async () => {
    const draining = await joined()
    const { location } = await submit(draining, 'nobody', 0)
    const release = Promise.withResolvers<void>()
    const started = Promise.withResolvers<void>()
    const hold = () => {
      started.resolve()
      return release.promise
    }
    await draining.node.agent('holder', { handle: { hold } })
    const held = draining.post('/agents/holder/requests?type=hold&timeout=60000')
    await started.promise
    const polling = resultOf(draining, location)
    const stopped = draining.node.stop()
    await until('the drain', async () => (await call(draining, '/healthz')).status === 503)
    assert.equal((await submit(draining, 'nobody', 0)).status, 503)
    assert.equal((await call(draining, `${location}/cancel`, { method: 'POST' })).status, 503)
    assert.equal((await call(draining, location)).body.state, 'waiting')
    release.resolve()
    await Promise.all([held, stopped])
    const { status, body } = await polling
    assert.deepEqual([status, body.state], [202, 'waiting'])
  })

  it('are grouped, retried, cancelled and purged by a filter', async () => {
    const post = async (path: string) => (await call(second, `/replicated/${path}`, { method: 'POST' })).body
    // The name of a route is an ordinary name for an agent.
    const agent = await first.node.agent('purge', { receive: (_, ctx) => ctx.term('quota') })
    for (const id of ['a1', 'a2', 'b1']) await resultOf(second, (await submit(second, `purge?id=${id}`, 1)).location)
    await agent.close()
    const { failures } = (await call(second, '/replicated/failures?agent=purge&since=1h')).body
    assert.partialDeepStrictEqual(failures, [{ code: 'ERR_TERMINATED', count: 3, lastId: 'b1' }])
    const { next } = (await call(second, '/replicated/jobs?agent=purge&idPrefix=a&since=1h&limit=1')).body
    assert.match(next, /since=\d{13}&/)
    assert.partialDeepStrictEqual((await call(first, next)).body.jobs, [{ id: 'a1' }])
    assert.deepEqual(await post('retry-all?agent=purge&dryRun=true'), { count: 3 })
    assert.deepEqual(await post('retry-all?agent=purge&idPrefix=a&discardSteps=true'), { count: 2 })
    assert.deepEqual(await post('purge?agent=purge'), { count: 1 })
    assert.deepEqual(await post('cancel-all?agent=purge'), { count: 2 })
    assert.equal(await post('jobs/purge/a1/retry?discardSteps=true&_=1'), '')
  })

  it('answer 400 to a filter that could be taken for every job', async () => {
    const queries = ['', 'all=false', 'dryRun=false', 'agent=', 'all=true&agnet=a', 'agent=a&agent=b', 'until=30']
    for (const query of [...queries, 'state=waiting', 'parentId=a', 'all=true&discardSteps=true'])
      assert.equal((await second.post(`/replicated/purge?${query}`)).status, 400, query)
    assert.equal((await second.post('/replicated/purge?all=true', { dryRun: true })).status, 400)
    assert.equal((await call(second, '/replicated/purge?all=true')).status, 405)
    for (const [query, body] of [['?type='], ['?typ=a'], ['', '{"type":"a"}']])
      assert.equal(
        (await call(second, `/replicated/pauses/echo${query}`, { method: 'PUT', body: body ?? null })).status,
        400
      )
  })

  it('stop a bulk change when its client disconnects, and report the count of one that fails', async () => {
    const started = Promise.withResolvers<AbortSignal>()
    const purge = mock.method(JobsApi.prototype, 'purge', async ({ agent, signal, onProgress }: BulkJobOptions) => {
      onProgress!(7)
      if (agent === 'slow') {
        started.resolve(signal!)
        await once(signal!, 'abort')
      }
      throw new MeshError('ERR_NO_QUORUM', 'No quorum.')
    })
    using _ = { [Symbol.dispose]: () => purge.mock.restore() }
    assert.partialDeepStrictEqual(await second.post('/replicated/purge?agent=a'), { status: 503, body: { count: 7 } })
    const client = new AbortController()
    const response = call(second, '/replicated/purge?agent=slow', { method: 'POST', signal: client.signal })
    const aborted = once(await started.promise, 'abort')
    client.abort()
    await Promise.all([assert.rejects(response), aborted])
  })

  it('are paused and resumed by an admin of their agent', async () => {
    assert.equal((await call(second, '/replicated/pauses/echo', { method: 'PUT' })).status, 403)
    const authority = [
      { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: '*', to: 'ops' },
      { effect: 'allow', action: 'send', from: 'ops', to: 'printer' },
      { effect: 'allow', action: 'admin', from: 'ops', to: 'printer' }
    ] as const
    const options = { dataDir: join(folder, 'paused'), controlPlane: { expect: 1 }, authority }
    await using gateway = await plainNode({ tokens: { ops: 'ops-of-sixteen-letters' } }, options)
    const headers = { authorization: 'Bearer ops-of-sixteen-letters' }
    const ask = async (path: string, method = 'GET') => (await call(gateway, path, { method, headers })).body
    const pause = '/replicated/pauses/printer?type=held'
    assert.deepEqual([await ask(pause, 'PUT'), await ask(pause, 'PUT')], [{ changed: true }, { changed: false }])
    const { location } = await submit(gateway, 'printer?type=held', 1, headers)
    assert.partialDeepStrictEqual(await ask(`${location}?steps=true`), { state: 'waiting', paused: true })
    assert.partialDeepStrictEqual((await ask('/replicated/pauses')).pauses, [{ agent: 'printer', type: 'held' }])
    assert.deepEqual(await ask(pause, 'DELETE'), { changed: true })
    assert.equal((await ask(location)).paused, undefined)
  })

  it("show a schedule's data on request, and run its job now", async () => {
    const path = '/replicated/schedules/run'
    await call(second, path, { method: 'PUT', body: '{"cron":"0 2 1 1 *","agent":"echo","data":[7]}' })
    assert.equal((await call(first, `${path}?_=1`)).body.data, undefined)
    assert.deepEqual((await call(first, `${path}?data=true`)).body.data, [7])
    const { status, location } = await call(second, `${path}/run`, { method: 'POST' })
    assert.deepEqual([status, (await resultOf(first, location)).body], [202, [7]])
    await call(second, path, { method: 'DELETE' })
    assert.equal((await second.post(`${path}/run`)).status, 404)
  })

  it('belong to the authenticated caller on every gateway, under access rules', async () => {
    const tokens = { shop: 'shop-sixteen-letters', rival: 'rival-sixteen-letters' }
    const authority = [
      { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: '*', to: 'shop' },
      { effect: 'allow', action: 'send', from: 'shop', to: 'printer' }
    ] as const
    const dataDir = join(folder, 'guarded')
    await using gateway = await plainNode({ tokens }, { dataDir, controlPlane: { expect: 1 }, authority })
    await using other = await plainNode({ tokens }, { bootstrap: gateway.node.multiaddrs, authority })
    await other.node.ready({ peers: 1, ...WAIT })
    const as = (caller: keyof typeof tokens) => ({ authorization: `Bearer ${tokens[caller]}` })
    assert.equal((await submit(gateway, 'printer', 1)).status, 401)
    assert.equal((await submit(gateway, 'printer', 1, as('rival'))).status, 403)
    const { status, location } = await submit(other, 'printer', 1, as('shop'))
    assert.equal(status, 202)
    for (const route of ['', '/result', '/events', '/cancel', '/retry']) {
      const method = /cancel|retry/.test(route) ? 'POST' : 'GET'
      assert.equal((await call(gateway, location + route, { method })).status, 401, route)
      for (const each of [gateway, other]) {
        assert.equal((await call(each, location + route, { method, headers: as('rival') })).status, 403, route)
      }
    }
    assert.deepEqual((await call(gateway, '/replicated/jobs', { headers: as('rival') })).body, { jobs: [] })
    const { jobs } = (await call(gateway, '/replicated/jobs', { headers: as('shop') })).body
    assert.deepEqual([jobs.length, jobs[0].owner, jobs[0].state], [1, 'shop', 'waiting'])
    const cancelAll = (headers = {}) => call(other, '/replicated/cancel-all?all=true', { method: 'POST', headers })
    assert.equal((await cancelAll()).status, 401)
    assert.deepEqual((await cancelAll(as('rival'))).body, { count: 0 })
    assert.deepEqual((await cancelAll(as('shop'))).body, { count: 1 })
    assert.equal((await call(other, '/replicated/pauses/printer', { method: 'PUT', headers: as('rival') })).status, 403)
  })

  it('give a reconnecting EventSource no error status during an outage, because it would give up', async () => {
    await using alone = await plainNode()
    const responses: Promise<IncomingMessage[]>[] = []
    for (const resume of [{}, { 'last-event-id': '3' }]) {
      const headers = { accept: 'text/event-stream', expect: '100-continue', ...resume }
      const request = get(`${alone.url}/replicated/jobs/echo/order/events`, { headers, agent: false })
      responses.push(once(request, 'response'))
      // The gateway has the request, and looks for a control plane.
      await once(request, 'continue')
    }
    await alone.node.stop()
    const [fresh, resumed] = (await Promise.all(responses)).flat()
    assert.deepEqual([fresh!.resume().statusCode, resumed!.statusCode], [503, 200])
    assert.match(resumed!.headers['content-type']!, /^text\/event-stream/)
    assert.match(await textOf(resumed!), /^: .*ERR_STOPPED.*\n\n$/)
  })

  it('say so if the mesh has no control plane', async () => {
    await using alone = await plainNode()
    const { status, body } = await submit(alone, 'echo?timeout=100', 0)
    assert.deepEqual([status, body.code], [501, 'ERR_NO_CONSENSUS'])
  })
})
