import assert from 'node:assert/strict'
import { createNode, type Node, type NodeEvent, type Subscription } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { freePort } from '../kit/free-port.ts'
import { until } from '../kit/until.ts'
import { routerTo } from '../network/router.ts'

const SHARED = { capacity: 10, refillRate: 0.001, distributed: true }
const AT_LEAST_ONCE = { delivery: 'at-least-once' } as const

function collect(subscription: Subscription): unknown[] {
  const received: unknown[] = []
  void (async () => {
    for await (const { data } of subscription) received.push(data)
  })()
  return received
}

function failuresOf(node: Node): string[] {
  const messages: string[] = []
  void (async () => {
    for await (const event of node.events() as AsyncIterable<NodeEvent>) {
      if (event.kind === 'join-failed') messages.push(event.message)
    }
  })()
  return messages
}

/** A node whose bootstrap address is refused until `openSeed` has started a seed that knows the given peer. */
async function createEarlyNode() {
  const port = await freePort()
  const node = await createNode({ bootstrap: [`/ip4/127.0.0.1/tcp/${port}`], logger: false })
  async function openSeed(peer: Node) {
    const seed = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], bootstrap: peer.multiaddrs, logger: false })
    // Until the seed has joined, its view lacks the peer, and so would the view of a node that joins through it.
    await seed.ready()
    const router = await routerTo(String(seed.multiaddrs[0]), port)
    return { [Symbol.asyncDispose]: () => seed.stop().finally(() => router[Symbol.dispose]()) }
  }
  return { node, agent: await node.agent('shop'), openSeed, [Symbol.asyncDispose]: () => node.stop({ drain: false }) }
}

describe('calls before the first join', () => {
  it('reach every kind of subscriber in order, except for an aborted publication', async () => {
    await using reader = await createNode({ logger: false })
    const audit = await reader.agent('audit')
    const subscriptions = [{}, AT_LEAST_ONCE, { queue: 'billing' }].map((options) => audit.subscribe('orders', options))
    await Promise.all(subscriptions.map(({ ready }) => ready))
    const received = subscriptions.map(collect)

    await using early = await createEarlyNode()
    const { agent } = early
    const failures = failuresOf(early.node)
    const abort = new AbortController()
    const first = agent.publish('orders', 1)
    const aborted = agent.publish('orders', 'aborted', { signal: abort.signal })
    const published = Promise.all([first, agent.publish('orders', 2, AT_LEAST_ONCE), agent.publish('orders', 3)])
    abort.abort()
    await assert.rejects(aborted, { code: 'ERR_ABORTED' })
    await assert.rejects(agent.publish('orders', 'late', { timeout: 1 }), /waiting 1 ms for the node to join/)
    await assert.rejects(agent.publish('orders', 'late', { ...AT_LEAST_ONCE, timeout: 1 }), /not joined the mesh/)
    await assert.rejects(agent.publish('orders', 'hasty', { timeout: 0 }), { code: 'ERR_BACKPRESSURE' })

    await using _seed = await early.openSeed(reader)
    assert.deepEqual(
      (await published).map(({ subscribers }) => subscribers),
      [3, 3, 3]
    )
    await agent.publish('orders', 4, { timeout: 0 })
    await until('the publications', () => received.every(({ length }) => length >= 4))
    assert.deepEqual(received, new Array(3).fill([1, 2, 3, 4]))
    assert.deepEqual(failures, [])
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

  it('are not held on a node that is its own bootstrap peer', async () => {
    const address = `/ip4/127.0.0.1/tcp/${await freePort()}`
    await using node = await createNode({ listen: [address], bootstrap: [address], logger: false })
    await (await node.agent('shop')).publish('orders', 1, { timeout: 0 })
  })

  it('go on alone after one wait and one event', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    mesh.partition([0], [1])
    const node = await mesh.restart(1)
    const failures = failuresOf(node)
    const agent = await node.agent('shop')
    const received = collect(agent.subscribe('orders'))
    const limit = node.rateLimits.create('model', SHARED)
    let isReady = false
    const ready = limit.ready.then(() => (isReady = true))
    const published = Promise.all([agent.publish('orders', 1), agent.publish('orders', 2, AT_LEAST_ONCE)])
    await mesh.advance(3_500)
    assert.deepEqual([received, failures, isReady], [[], [], false])

    await mesh.run(Promise.all([published, ready]))
    await agent.publish('orders', 3, { timeout: 0 })
    await node.gossip.map('flags').ready
    await mesh.advance(10_000)
    assert.deepEqual(received, [1, 2, 3])
    assert.equal(failures.length, 1)
    assert.match(failures[0]!, /reached no peer .* Bootstrap /)
  })

  it('are not held on a node that has joined and then lost its peers', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const agent = await mesh.nodes[1]!.agent('shop')
    mesh.partition([0], [1])
    await mesh.advance(20_000)
    await agent.publish('orders', 1, { timeout: 0 })
  })
})
