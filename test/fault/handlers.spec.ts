import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Agent, AgentHandlers, MeshError, Node } from '../../src/index.ts'
import { createMesh, type Mesh as SimulatedMesh } from '../../src/testing/index.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { collect, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const KIB = 1_024
const limits = { deliveryTimeout: 60_000, requestTimeout: 60_000, maxRetries: 1 }
const HEALTHY: AgentHandlers = { receive: () => {}, handle: { echo: ({ data }) => data } }

const failure = (promise: Promise<unknown>): Promise<MeshError> =>
  promise.then(
    () => assert.fail('it succeeded'),
    (error) => error
  )

/** Checks that the node still serves a healthy agent. */
async function assertServes(caller: Agent): Promise<void> {
  assert.equal((await caller.request('healthy', 7, { type: 'echo' })).data, 7)
  const { status } = await caller.send('healthy', 7, { delivery: 'at-least-once' })
  assert.equal(status, 'delivered')
}

describe('faulty agents', () => {
  let mesh: Mesh<[object, object]>
  let client: Node
  let server: Node
  let caller: Agent

  before(async () => {
    mesh = await meshOf(
      { limits: { ...limits, messageBytes: 1_024 * KIB } },
      { limits: { ...limits, messageBytes: 64 * KIB } }
    )
    ;[client, server] = mesh.nodes
    await server.agent('healthy', HEALTHY)
    caller = await client.agent('caller')
  })
  after(() => mesh[Symbol.asyncDispose]())
  afterEach(() => assertServes(caller))

  it('reports a throwing receiver to the sender after retries, or by event for unacknowledged sends', async () => {
    let calls = 0
    await server.agent('thrower', {
      receive: () => {
        calls++
        throw new RangeError('no')
      }
    })
    const events = record(server.events())
    const failed = await failure(caller.send('thrower', 1, { delivery: 'at-least-once' }))
    assert.deepEqual([failed.code, failed.details?.attempts, calls], ['ERR_MAX_RETRIES', 2, 2])
    assert.equal((failed.cause as Error).message, 'no')
    await caller.send('thrower', 2, { delivery: 'at-most-once' })
    const dropped = await events.first(({ kind }) => kind === 'dropped')
    assert.deepEqual(dropped.kind === 'dropped' && [dropped.agent, dropped.message, dropped.count], [
      'thrower',
      'no',
      1
    ])
  })

  it('rejects an oversized message in either direction and keeps the link', async () => {
    const connection = client.libp2p.getConnections(server.peerId)[0]
    await server.agent('giant', {
      handle: {
        grow: () => Buffer.alloc(2_048 * KIB),
        async *pour() {
          yield Buffer.alloc(KIB)
          yield Buffer.alloc(2_048 * KIB)
        }
      }
    })
    await assertServes(caller)
    const large = Buffer.alloc(2_048 * KIB)
    const refused = { name: 'LimitError', code: 'ERR_MESSAGE_TOO_LARGE' }
    for (const delivery of ['at-most-once', 'at-least-once'] as const) {
      await assert.rejects(caller.send('healthy', large, { delivery }), refused)
    }
    await assert.rejects(caller.request('healthy', large, { type: 'echo' }), refused)
    await assert.rejects(caller.publish('anything', large), refused)
    await assert.rejects(collect(caller.stream('healthy', large, { type: 'echo' })), refused)
    await assert.rejects(caller.request('giant', 0, { type: 'grow' }), refused)
    await assert.rejects(collect(caller.stream('giant', 0, { type: 'pour' })), refused)
    await assertServes(caller)
    assert.equal(client.libp2p.getConnections(server.peerId)[0], connection)
  })

  it("rejects a message above the receiver's size limit, even as the first on a link", async () => {
    await using fresh = await meshOf({ name: 'small', limits: { messageBytes: 64 * KIB } }, { name: 'large' })
    const [small, large] = fresh.nodes
    await small.agent('modest', { receive: () => {}, handle: { echo: ({ data }) => data } })
    const sender = await large.agent('sender')
    const data = { text: 'x'.repeat(512 * KIB) }
    const refused = { code: 'ERR_MESSAGE_TOO_LARGE' }
    await assert.rejects(sender.send('modest', data, { delivery: 'at-least-once' }), refused)
    await assert.rejects(sender.request('modest', data, { type: 'echo' }), refused)
    assert.equal((await sender.request('modest', 1, { type: 'echo' })).data, 1)
  })

  it('rejects unserialisable data and names its path', async () => {
    const data = { list: [1, { deed: () => {} }] }
    await assert.rejects(caller.send('healthy', data), (error: MeshError) => {
      assert.equal(error.code, 'ERR_UNREPRESENTABLE')
      assert.match(JSON.stringify(error.details), /list.*1.*deed/)
      return true
    })
    await server.agent('odd', { handle: { odd: () => () => {} } })
    await assert.rejects(caller.request('odd', 0, { type: 'odd' }), { code: 'ERR_UNREPRESENTABLE' })
  })

  it('fails immediately for an unknown agent or a host without that agent', async () => {
    const nobody = { name: 'RoutingError', code: 'ERR_NO_RESPONDERS' }
    for (const delivery of ['at-most-once', 'at-least-once'] as const) {
      await assert.rejects(caller.send('nobody', 1, { delivery }), nobody)
    }
    await assert.rejects(caller.send('nobody', 1, { to: 'all' }), nobody)
    await assert.rejects(caller.send({ name: 'nobody', peer: server.peerId }, 1), nobody)
    await assert.rejects(caller.request({ name: 'healthy', instance: 'none' }, 1, { type: 'echo' }), nobody)
    await assert.rejects(server.agent(''), { code: 'ERR_CONFIG' })
    await assert.rejects(server.agent('x'.repeat(10_000)), { code: 'ERR_CONFIG' })
  })

  it('a throwing source or filter affects only its own message', async () => {
    const subscription = caller.subscribe('weather.*', {
      filter: ({ data }) => {
        if (data === 2) throw new Error('no filter for that')
        return true
      }
    })
    await subscription.ready
    const heard = record(subscription)
    const publisher = await server.agent('weatherman')
    for (const data of [1, 2, 3]) await publisher.publish('weather.eu', data)
    await until('the third', () => heard.all.length === 2)
    assert.deepEqual(
      heard.all.map(({ data }) => data),
      [1, 3]
    )
    assert.equal(subscription.stats().filterErrors, 1)
    await subscription.close()
  })
})

describe('hanging agents', () => {
  let mesh: SimulatedMesh
  let client: Node
  let server: Node
  let caller: Agent

  beforeEach(async () => {
    // The timeout of one delivery attempt also limits the handler.
    const options = { limits: { deliveryTimeout: 300, maxRetries: 1 } }
    mesh = await createMesh({ nodes: [options, options] })
    client = mesh.nodes[0]!
    server = mesh.nodes[1]!
    await server.agent('healthy', HEALTHY)
    caller = await client.agent('caller')
  })
  afterEach(async () => {
    await using _ = mesh
    await assertServes(caller)
  })

  it('are aborted on timeout if they are receivers, and handle the next message', async () => {
    const reasons: unknown[] = []
    const handled: unknown[] = []
    await server.agent('sleeper', {
      receive: ({ data }, ctx) => {
        if (data !== 'sleep') return void handled.push(data)
        ctx.signal.addEventListener('abort', () => reasons.push((ctx.signal.reason as MeshError).code))
        return once(ctx.signal, 'abort')
      }
    })
    const stuck = failure(caller.send('sleeper', 'sleep', { delivery: 'at-least-once', maxRetries: 0 }))
    const next = caller.send('sleeper', 'next', { delivery: 'at-least-once', maxRetries: 20 })
    assert.equal((await stuck).code, 'ERR_MAX_RETRIES')
    assert.equal((await next).status, 'delivered')
    assert.deepEqual([handled, reasons], [['next'], ['ERR_TIMEOUT']])
  })

  it('time out only their own callers if they are responders', async () => {
    let entered = 0
    const rescue = Promise.withResolvers<void>()
    await server.agent('abyss', {
      handle: {
        fall: () => {
          entered++
          return rescue.promise
        },
        echo: ({ data }) => data
      }
    })
    // More than the default concurrency of 256. A run that ignores its signal keeps its slot.
    for (let round = 0; round < 2; round++) {
      const agents = await Promise.all(Array.from({ length: 2 }, () => client.agent('crowd')))
      const calls = Array.from({ length: 300 }, (_, i) =>
        agents[i % 2]!.request('abyss', i, { type: 'fall', timeout: 500 })
      )
      const ends = await Promise.allSettled(calls)
      assert.ok(ends.every(({ status }) => status === 'rejected'))
      await Promise.all(agents.map((agent) => agent.close()))
    }
    assert.equal(entered, 256)
    await assertServes(caller)
    rescue.resolve()
  })
})
