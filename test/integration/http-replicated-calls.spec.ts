import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { createNode, defineAgent, type Http2Options, MeshError, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

type Gateway = Awaited<ReturnType<typeof plainNode>>

const TOKENS = { ada: 'a'.repeat(32), bob: 'b'.repeat(32) }
const PATIENT = { prefer: 'wait=60' }
const as = (caller: keyof typeof TOKENS, key?: string): Record<string, string> => ({
  ...PATIENT,
  authorization: `Bearer ${TOKENS[caller]}`,
  ...(key !== undefined && { 'idempotency-key': key })
})
const event = (id: string, source: string, type: string) => ({ specversion: '1.0', id, source, type, data: id })

describe('replicated calls over HTTP [slow]', function () {
  this.timeout(120_000)
  const stack = new AsyncDisposableStack()
  const released = Promise.withResolvers<void>()
  let voter: Node
  /** Replicates the calls that ask for it. */
  let asking: Gateway
  /** Replicates every call with an id. */
  let implying: Gateway
  let runs: unknown[]

  const gateway = async (options: Http2Options): Promise<Gateway> =>
    stack.use(await plainNode({ tokens: TOKENS, ...options }, { logger: false, bootstrap: voter.multiaddrs }))
  /** The answers of both gateways to one call. */
  const atBoth = async (path: string, data: unknown, headers: Record<string, string>) =>
    [await asking.post(`${path}?durable=replicated`, data, headers), await implying.post(path, data, headers)] as const

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    voter = stack.use(await createNode({ logger: false, dataDir, controlPlane: { expect: 1 } }))
    const run = ({ data }: { data: unknown }): number => runs.push(data)
    const fail = (error: Error) => (message: { data: unknown }) => run(message) && Promise.reject(error)
    await voter.agent('shop', {
      handle: {
        buy: run,
        nothing: () => {},
        think: [(message) => sleep(1_000).then(() => run(message)), { maxDuration: 60_000 }],
        slow: (message) => released.promise.then(() => run(message)),
        broken: fail(Object.assign(new TypeError('out of stock'), { code: 'E_STOCK' })),
        busy: fail(new MeshError('ERR_OVERLOADED', 'the model is busy'))
      },
      receive: { note: run }
    })
    await voter.agent(defineAgent({ name: 'strict', requests: { add: { input: v.number() } } }), {
      handle: { add: run }
    })
    asking = await gateway({ workers: { bob: ['remote'] } })
    implying = await gateway({ idempotency: 'replicated' })
  })
  beforeEach(() => void (runs = []))
  after(() => stack.disposeAsync())

  it('run a request once per caller and key, with the same reply at every gateway', async () => {
    const first = { status: 200, body: 1 }
    assert.deepEqual(await atBoth('/agents/shop/requests/buy', 'x', as('ada', 'k1')), [first, first])
    assert.deepEqual(await implying.post('/agents/shop/requests/buy', 'x', as('bob', 'k1')), { status: 200, body: 2 })
    const reused = await implying.post('/agents/shop/requests/buy', 'y', as('ada', 'k1'))
    assert.deepEqual([reused.status, reused.body.code, runs], [409, 'ERR_ID_REUSED', ['x', 'x']])
  })

  it('leave a call without a key, and a streamed one, as they are', async () => {
    const streamed = { ...as('ada', 'k2'), accept: 'text/event-stream' }
    for (const headers of [as('ada'), as('ada'), streamed, streamed]) {
      assert.equal((await implying.post('/agents/shop/requests/buy', 'x', headers)).status, 200)
    }
    assert.equal(runs.length, 4)
    assert.equal((await asking.post('/agents/shop/requests/buy?durable=replicated', 'x', streamed)).status, 400)
    assert.equal((await asking.post('/agents/shop/requests/buy?durable=true', 'x', as('ada'))).status, 400)
  })

  for (const path of [
    'shop/requests/broken',
    'shop/requests/busy',
    'shop/requests/nothing',
    'strict/requests/add',
    'nobody/requests/buy'
  ]) {
    it(`answer like a plain request to ${path}`, async () => {
      const plain = await asking.post(`/agents/${path}`, 'x', as('ada'))
      const plainRuns = runs.splice(0)
      assert.deepEqual(await atBoth(`/agents/${path}`, 'x', as('ada', path)), [plain, plain])
      assert.deepEqual(runs, plainRuns)
    })
  }

  it('wait for the maxDuration of their handler unless the client sets a timeout', async () => {
    const options = { logger: false, bootstrap: voter.multiaddrs, limits: { requestTimeout: 500 } } as const
    await using hasty = await plainNode({}, options)
    await until('the agent', () => hasty.node.agents('shop').length === 1)
    const path = '/agents/shop/requests/think'
    assert.equal((await hasty.post(path, 'x')).status, 200)
    assert.equal((await hasty.post(`${path}?durable=replicated`, 'x')).status, 200)
    assert.equal((await hasty.post(`${path}?durable=replicated&timeout=500`, 'x')).status, 504)
    await until('the last run', () => runs.length === 3)
  })

  it('continue after a timeout and the loss of the gateway', async () => {
    const leaving = await gateway({ idempotency: 'replicated' })
    const path = '/agents/shop/requests/slow'
    const late = await implying.post(`${path}?timeout=1000`, 'y', as('ada', 'late'))
    assert.deepEqual([late.status, late.body.code], [504, 'ERR_TIMEOUT'])
    const held = leaving.post(path, 'x', as('ada', 'k3'))
    await until('the job', async () => (await Array.fromAsync(voter.jobs.list({ idPrefix: 'k3@' }))).length === 1)
    await leaving.node.stop({ drain: false })
    assert.equal((await held).status, 503)
    released.resolve()
    assert.deepEqual(await implying.post(path, 'y', as('ada', 'late')), { status: 200, body: 1 })
    assert.deepEqual(await implying.post(path, 'x', as('ada', 'k3')), { status: 200, body: 2 })
  })

  it('run a request again if its worker dies', async () => {
    const pull = async (query = '') => (await asking.post(`/agents/remote/jobs${query}`, undefined, as('bob'))).body
    const dying = pull('?lease=1000')
    await until('the worker', () => implying.node.agents('remote').length === 1)
    const reply = implying.post('/agents/remote/requests/ask', null, as('ada', 'k6'))
    await dying
    await asking.post(`/jobs/${(await pull()).id}/reply`, 'second', as('bob'))
    assert.deepEqual(await reply, { status: 200, body: 'second' })
  })

  it('need the right of a plain call under access rules, at any gateway that hosts the caller', async () => {
    const authority = [
      { effect: 'allow', action: 'vote', from: '*', to: 'control-plane' },
      ...['ada', 'bob', 'shop'].map((to) => ({ effect: 'allow', action: 'host', from: '*', to }) as const),
      { effect: 'allow', action: 'request', from: 'ada', to: 'shop' },
      { effect: 'allow', action: 'send', from: 'bob', to: 'shop' }
    ] as const
    await using folder = await temporaryFolder()
    const [listener, shared] = [
      { tokens: TOKENS, idempotency: 'replicated' },
      { logger: false, authority }
    ] as const
    await using first = await plainNode(listener, { ...shared, dataDir: folder.path, controlPlane: { expect: 1 } })
    await using second = await plainNode(listener, { ...shared, bootstrap: first.node.multiaddrs })
    await first.node.agent('shop', { handle: { buy: ({ data }) => runs.push(data) } })
    await until('the agent', () => second.node.agents('shop').length === 1)
    for (const each of [first, second]) {
      assert.deepEqual(await each.post('/agents/shop/requests/buy', 'x', as('ada', 'k')), { status: 200, body: 1 })
      assert.equal((await each.post('/agents/shop/requests/buy', 'x', as('bob', 'k'))).status, 403)
    }
  })

  it('keep a reply after its agent has gone', async () => {
    const agent = await voter.agent('brief', { handle: { ask: () => 'kept' } })
    await until('the agent', () => implying.node.agents('brief').length === 1)
    await implying.post('/agents/brief/requests/ask', null, as('ada', 'k4'))
    await agent.close()
    await until('the withdrawal', () => implying.node.agents('brief').length === 0)
    assert.equal((await implying.post('/agents/brief/requests/ask', null, as('ada', 'k4'))).body, 'kept')
  })

  it('store a message once, and say where its job is', async () => {
    const [first, second] = await atBoth('/agents/shop/messages/note', 'x', as('ada', 'k5'))
    assert.deepEqual([first.status, first.body.id, first.body.status], [202, 'k5', 'stored'])
    assert.deepEqual([second.body.status, second.body.location], ['duplicate', first.body.location])
    const result = await fetch(`${asking.url}${first.body.location}/result`, { headers: as('ada') })
    assert.deepEqual([await result.json(), runs], [1, ['x']])
    const published = await atBoth('/topics/news', 'x', as('ada', 'k5'))
    assert.equal(published[1].body.status, 'duplicate')
  })

  it('identify an event by its source and id', async () => {
    const structured = { ...as('ada'), 'content-type': 'application/cloudevents+json' }
    const [first, second] = await atBoth('/agents/shop/requests', event('e1', '/a', 'buy'), structured)
    assert.deepEqual(second, first)
    assert.deepEqual([first.body.type, first.body.data], ['buy.reply', 1])

    const batch = { ...as('ada'), 'content-type': 'application/cloudevents-batch+json' }
    const answers = await atBoth('/agents/shop/messages', [event('e2', '/a', 'note'), event('e2', '/b', 'note')], batch)
    const statuses = answers.map(({ body }) => body.map(({ status }: { status: string }) => status).join())
    assert.deepEqual(statuses, ['stored,stored', 'duplicate,duplicate'])
  })
})
