import assert from 'node:assert/strict'
import { setTimeout } from 'node:timers/promises'
import { createNode, type Node, type Subscription } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { freePort } from '../kit/free-port.ts'
import { until } from '../kit/until.ts'
import { routerTo } from '../network/router.ts'

const SHARED = { capacity: 10, refillRate: 0.001, distributed: true }
const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const AT_LEAST_ONCE = { delivery: 'at-least-once' } as const
const NOT_JOINED = { code: 'ERR_NOT_JOINED' }

function collect(subscription: Subscription): unknown[] {
  const received: unknown[] = []
  void (async () => {
    for await (const { data } of subscription) received.push(data)
  })()
  return received
}

/** A node whose bootstrap address is refused until `openSeed` has started a seed that knows the given peer. */
async function createEarlyNode() {
  const port = await freePort()
  const node = await createNode({ bootstrap: [`/ip4/127.0.0.1/tcp/${port}`], logger: false })
  async function openSeed(peer: Node) {
    const seed = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap: peer.multiaddrs, logger: false })
    const router = await routerTo(String(seed.multiaddrs[0]), port)
    return { [Symbol.asyncDispose]: () => seed.stop().finally(() => router[Symbol.dispose]()) }
  }
  return { node, agent: await node.agent('shop'), openSeed, [Symbol.asyncDispose]: () => node.stop({ drain: false }) }
}

describe('calls before the first join', () => {
  it('reach every kind of subscriber in order, except for an aborted publication', async () => {
    await using reader = await createNode({ logger: false })
    const audit = await reader.agent('audit')
    const subscriptions = [AT_MOST_ONCE, AT_LEAST_ONCE, { queue: 'billing' }].map((options) =>
      audit.subscribe('orders', options)
    )
    await Promise.all(subscriptions.map(({ ready }) => ready))
    const received = subscriptions.map(collect)

    await using early = await createEarlyNode()
    const { agent } = early
    const abort = new AbortController()
    const first = agent.publish('orders', 1)
    const aborted = agent.publish('orders', 'aborted', { signal: abort.signal })
    const published = Promise.all([first, agent.publish('orders', 2, AT_LEAST_ONCE), agent.publish('orders', 3)])
    abort.abort()
    await assert.rejects(aborted, { code: 'ERR_ABORTED' })
    await assert.rejects(agent.publish('orders', 'late', { timeout: 1 }), NOT_JOINED)
    await assert.rejects(agent.publish('orders', 'late', { ...AT_LEAST_ONCE, timeout: 1 }), NOT_JOINED)
    await assert.rejects(agent.publish('orders', 'hasty', { timeout: 0 }), NOT_JOINED)

    await using _seed = await early.openSeed(reader)
    assert.deepEqual(
      (await published).map(({ subscribers }) => subscribers),
      [3, 3, 3]
    )
    await agent.publish('orders', 4, { timeout: 0 })
    await until('the publications', () => received.every(({ length }) => length >= 4))
    assert.deepEqual(received, new Array(3).fill([1, 2, 3, 4]))
  })

  it('fetch the contents of a map and a set, and share a used-up quota', async () => {
    await using holder = await createNode({ logger: false })
    holder.gossip.map('flags').set('beta', true)
    holder.gossip.map('regions', { kind: 'observed-remove-set' }).add('eu')
    holder.rateLimits.create('model', SHARED)
    assert.equal((await holder.rateLimits.acquire('model', 10)).granted, true)

    await using early = await createEarlyNode()
    const { gossip, rateLimits } = early.node
    const flags = gossip.map('flags')
    const regions = gossip.map('regions', { kind: 'observed-remove-set' })
    const contents = Promise.all([flags.ready.then(() => [...flags]), regions.ready.then(() => [...regions])])
    rateLimits.create('model', SHARED)
    const acquired = rateLimits.acquire('model', 10)

    await using _seed = await early.openSeed(holder)
    assert.deepEqual(await contents, [[['beta', true]], ['eu']])
    assert.equal((await acquired).granted, false)
    // The used-up quota would be abandoned by the last node to stop.
    for (const node of [holder, early.node]) node.rateLimits.remove('model')
  })

  it('are completed by a graceful stop', async () => {
    await using reader = await createNode({ logger: false })
    const subscription = (await reader.agent('audit')).subscribe('orders')
    await subscription.ready
    const received = collect(subscription)
    await using early = await createEarlyNode()
    const done = Promise.all([early.agent.publish('orders', 1), early.node.stop()])
    await using _seed = await early.openSeed(reader)
    await done
    await until('the publications', () => received.length === 1)
  })

  it('are rejected by an immediate stop', async () => {
    const { node, agent } = await createEarlyNode()
    const calls = [
      agent.publish('orders', 1),
      agent.publish('orders', 2, AT_LEAST_ONCE),
      node.gossip.map('flags').ready,
      node.rateLimits.create('model', SHARED).ready
    ]
    const rejected = Promise.all(calls.map((call) => assert.rejects(call, { code: 'ERR_STOPPED' })))
    await node.stop({ drain: false })
    await rejected
  })

  it('wait on a node whose bootstrap peer is joining too, and so does ready()', async () => {
    await using host = await createNode({ logger: false })
    const greeted: unknown[] = []
    await host.agent('greeter', { receive: { greet: ({ data }) => void greeted.push(data) } })
    await using middle = await createEarlyNode()
    await using node = await createNode({ bootstrap: middle.node.multiaddrs, logger: false })
    const agent = await node.agent('caller')
    await until('the peer', () => node.peers().length === 1)
    await assert.rejects(node.ready({ timeout: 100 }), /reached, but that node has not joined either/)
    const calls = Promise.all([agent.send('greeter', 1, { type: 'greet' }), node.discover({ name: 'greeter' })])
    await using _seed = await middle.openSeed(host)
    assert.equal((await calls)[1].length, 1)
    await node.ready()
    await until('the message', () => greeted.length === 1)
  })

  it('succeed once nodes with the same list have all started', async () => {
    const ports = [await freePort(), await freePort()]
    const start = (port: number): Promise<Node> =>
      createNode({ listen: [`127.0.0.1:${port}`], bootstrap: ports.map((each) => `localhost:${each}`), logger: false })
    await using first = await start(ports[0]!)
    await assert.rejects(first.discover({}, { timeout: 50 }), NOT_JOINED)
    await using second = await start(ports[1]!)
    await Promise.all([first, second].map((node) => node.ready({ timeout: 20_000 })))
  })

  for (const listsItself of [false, true])
    it(`reach the former peers of a restarted seed that has no disk${listsItself ? ' and lists itself' : ''}`, async () => {
      const listen = [`127.0.0.1:${await freePort()}`]
      const options = { listen, bootstrap: listsItself ? listen : [], logger: false } as const
      const former = await createNode(options)
      await using peer = await createNode({ bootstrap: options.listen, logger: false })
      await peer.ready()
      const subscription = (await peer.agent('audit')).subscribe('orders')
      await subscription.ready
      await former.stop()
      await using seed = await createNode(options)
      const published = await (await seed.agent('shop')).publish('orders', 1, AT_LEAST_ONCE)
      assert.equal(published.subscribers, 1)
    })
})

/** Node 1 restarts while node 0 does not answer. */
async function createCutOff(options: { disks?: boolean } = {}) {
  const mesh = await createMesh({ nodes: 2, ...options })
  const handled: unknown[] = []
  const charge = ({ data }: { data?: unknown }): void => void handled.push(data)
  const remote = await mesh.nodes[0]!.agent('billing', { receive: { charge }, handle: { charge } })
  await mesh.nodes[1]!.stop()
  mesh.pause(0)
  const node = await mesh.restart(1)
  const agent = await node.agent('shop', { handle: { echo: ({ data }) => data } })
  return { mesh, node, agent, remote, handled, [Symbol.asyncDispose]: () => mesh.stop() }
}

describe('a node that has not joined', () => {
  const CHARGE = { type: 'charge' }

  it('makes a subscription ready for its own publishers once the wait for the join has ended', async () => {
    await using cut = await createCutOff()
    const { mesh, agent } = cut
    const began = mesh.now
    const subscription = agent.subscribe('refunds')
    const received = collect(subscription)
    await subscription.ready
    assert.ok(mesh.now - began >= 4_000)
    await agent.publish('refunds', 1)
    await mesh.advance(100)
    assert.deepEqual(received, [1])
  })

  it('fails the calls that depend on the mesh after a wait, and never makes them later', async () => {
    await using cut = await createCutOff()
    const { mesh, node, agent, remote, handled } = cut
    const received = collect(remote.subscribe('orders', AT_LEAST_ONCE))
    const began = mesh.now
    const calls: Promise<unknown>[] = [
      agent.request('billing', 1, CHARGE),
      agent.send('billing', 2, CHARGE),
      agent.send('billing', 3, { ...CHARGE, delivery: 'at-most-once' }),
      agent.send('billing', 4, { ...CHARGE, ...AT_LEAST_ONCE }),
      agent.send('billing', 5, { ...CHARGE, ...AT_LEAST_ONCE, key: 'a' }),
      agent.send('billing', 6, { ...CHARGE, ...AT_LEAST_ONCE, key: 'a' }),
      agent.send('billing', 7, { ...CHARGE, ...AT_LEAST_ONCE, timeout: 4_000 }),
      agent.publish('orders', 8),
      agent.publish('orders', 9, AT_LEAST_ONCE),
      agent.publish('orders', 10, { waitFor: { subscribers: 1 } }),
      node.discover(),
      node.observe()
    ]
    const failures = calls.map(async (call, i) => {
      await assert.rejects(call, NOT_JOINED, `call ${i}`)
      assert.ok(mesh.now - began >= 4_000 && mesh.now - began < 6_000, `call ${i} took ${mesh.now - began} ms`)
    })
    await mesh.run(Promise.all(failures))
    mesh.resume(0)
    await mesh.advance(30_000)
    assert.deepEqual([handled, received], [[], []])
  })

  for (const options of [{ delivery: 'at-most-once' }, AT_LEAST_ONCE, { ...AT_LEAST_ONCE, key: 'a' }] as const) {
    it(`sends in order once it joins, and then knows which agents are missing: ${JSON.stringify(options)}`, async () => {
      await using cut = await createCutOff()
      const { mesh, node, agent, handled } = cut
      const send = (data: number): Promise<unknown> => agent.send('billing', data, { ...CHARGE, ...options })
      const sent = [send(1), send(2), node.ready().then(() => send(3))]
      const missing = [agent.send('nobody', 0, options), agent.request('nobody', 0)]
      const refused = missing.map((call) => assert.rejects(call, { code: 'ERR_NO_RESPONDERS' }))
      await mesh.advance(500)
      mesh.resume(0)
      await mesh.run(Promise.all([...sent, ...refused]))
      await mesh.advance(1_000)
      assert.deepEqual(handled, [1, 2, 3])
    })
  }

  it('serves its own agents and subscribers at once', async () => {
    await using cut = await createCutOff()
    const { mesh, node, agent } = cut
    const received = [AT_MOST_ONCE, AT_LEAST_ONCE].map((options) => collect(agent.subscribe('orders', options)))
    const queued = collect(agent.subscribe('orders', { queue: 'packers' }))
    const began = mesh.now
    assert.equal((await agent.request('shop', 'hello', { type: 'echo' })).data, 'hello')
    assert.equal((await node.discover({ name: 'shop' })).length, 1)
    const first = agent.publish('orders', 1)
    const acknowledged = assert.rejects(agent.publish('orders', 2, AT_LEAST_ONCE), NOT_JOINED)
    await mesh.advance(10)
    assert.deepEqual([received, mesh.now - began < 100], [new Array(2).fill([1, 2]), true])

    await mesh.run(Promise.all([first, acknowledged]))
    await agent.publish('orders', 3, { timeout: 0 })
    await assert.rejects(agent.publish('refunds', 4), NOT_JOINED)
    await mesh.advance(1_000)
    assert.deepEqual([...received, queued], new Array(3).fill([1, 2, 3]))
  })

  it('gives a publication to each local and remote subscriber once', async () => {
    await using cut = await createCutOff()
    const { mesh, agent, remote } = cut
    const kinds = [AT_MOST_ONCE, AT_LEAST_ONCE, { queue: 'packers' }]
    const received = [...kinds.map((kind) => remote.subscribe('orders', kind)), agent.subscribe('orders')].map(collect)
    const published = agent.publish('orders', 1, AT_LEAST_ONCE)
    await mesh.advance(500)
    mesh.resume(0)
    assert.equal((await mesh.run(published)).subscribers, 4)
    await mesh.advance(10_000)
    assert.deepEqual(received, new Array(4).fill([1]))
  })

  it('stores durable messages and publications at once, and delivers them after the join', async () => {
    await using cut = await createCutOff({ disks: true })
    const { mesh, agent, remote, handled } = cut
    const received = collect(remote.subscribe('orders', AT_LEAST_ONCE))
    await mesh.advance(1_000)
    const stored = [
      agent.send('billing', 1, { ...CHARGE, durable: true }),
      agent.publish('orders', 2, { durable: true })
    ]
    await mesh.run(Promise.all(stored), { limit: 500 })
    await mesh.advance(20_000)
    mesh.resume(0)
    await mesh.advance(30_000)
    assert.deepEqual([handled, received], [[1], [2]])
  })

  it('is also one that has lost its peers, where an acknowledged publication outlasts a short outage', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const subscription = (await mesh.nodes[0]!.agent('audit')).subscribe('orders', AT_LEAST_ONCE)
    await subscription.ready
    const received = collect(subscription)
    const agent = await mesh.nodes[1]!.agent('shop')
    mesh.partition([0], [1])
    await mesh.advance(10_000)
    await agent.publish('orders', 1, { timeout: 0 })
    const published = agent.publish('orders', 2, AT_LEAST_ONCE)
    await mesh.advance(20_000)
    mesh.heal()
    assert.equal((await mesh.run(published)).subscribers, 1)
    assert.deepEqual(received, [1, 2])

    mesh.partition([0], [1])
    await mesh.advance(600_000)
    await assert.rejects(mesh.run(agent.publish('orders', 3, AT_LEAST_ONCE)), NOT_JOINED)
  })
})

describe('a node whose last peer has left', () => {
  it('is unjoined at once if its bootstrap peer is out of reach', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    mesh.partition([0], [1, 2])
    await mesh.advance(120_000)
    await mesh.nodes[2]!.stop()
    const agent = await mesh.nodes[1]!.agent('shop')
    await assert.rejects(agent.publish('orders', 1, AT_LEAST_ONCE), NOT_JOINED)
    await assert.rejects(mesh.nodes[1]!.gossip.map('flags').ready, NOT_JOINED)
  })

  for (const how of ['offline', 'asleep'])
    it(`grants no second quota after it was ${how} while its peers returned`, async () => {
      await using mesh = await createMesh({ nodes: 3, disks: true })
      for (const node of mesh.nodes) await node.rateLimits.create('model', SHARED).ready
      for (const i of [1, 0]) await mesh.nodes[i]!.stop()
      await mesh.advance(500)
      mesh.partition([0, 1], [2])
      if (how === 'asleep') mesh.pause(2)
      for (const i of [0, 1]) await mesh.restart(i)
      await mesh.nodes[0]!.rateLimits.create('model', SHARED).ready
      await mesh.advance(5_500)
      if (how === 'asleep') mesh.resume(2)
      await mesh.advance(300)
      await assert.rejects(mesh.nodes[2]!.rateLimits.acquire('model', 10), NOT_JOINED)
    })

  it('finishes alone on real sockets while its seed stays stopped', async function () {
    this.timeout(30_000)
    const seed = await createNode({ logger: false })
    const node = await createNode({ bootstrap: seed.multiaddrs, logger: false })
    await node.ready()
    await seed.stop()
    // The leave notice alone no longer counts after this time.
    await setTimeout(5_500)
    const published = await (await node.agent('shop')).publish('orders', 1, AT_LEAST_ONCE)
    assert.equal(published.subscribers, 0)
    await node.gossip.spread('news', 1)
    await node.stop()
  })
})
