import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Agent, MeshError, NodeOptions, Subscription } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const AT_LEAST_ONCE = { delivery: 'at-least-once' } as const
const SMALL_LOG = { limits: { retention: { messages: 20 } } }
const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)

/** Collects a subscription's data and errors, continuing after gaps. */
function collect(subscription: Subscription): { data: unknown[]; errors: MeshError[] } {
  const read = { data: [] as unknown[], errors: [] as MeshError[] }
  const loop = async (): Promise<void> => {
    try {
      for await (const { data } of subscription) read.data.push(data)
    } catch (error) {
      read.errors.push(error as MeshError)
      await loop()
    }
  }
  void loop()
  return read
}

describe('at-least-once subscriptions', () => {
  let mesh: Mesh
  let publisher: Agent
  let listener: Agent

  async function begin(seed: number, loss = 0, options: NodeOptions = {}): Promise<void> {
    mesh = await createMesh({ nodes: [options, {}], seed, latency: [1, 20], loss })
    publisher = await mesh.run(mesh.nodes[0]!.agent('publisher'))
    listener = await mesh.run(mesh.nodes[1]!.agent('listener'))
  }
  afterEach(() => mesh[Symbol.asyncDispose]())

  async function subscribe(agent: Agent, options = {}): Promise<Subscription> {
    const subscription = agent.subscribe('orders.>', { ...AT_LEAST_ONCE, ...options })
    await mesh.run(subscription.ready)
    return subscription
  }

  /** Publishes sequentially, `pause` ms of virtual time apart. */
  async function publish(from: number, to: number, pause: number): Promise<void> {
    for (const number of numbers(from, to)) {
      await mesh.run(publisher.publish('orders.eu', number))
      await mesh.advance(pause)
    }
  }

  const apart = () => mesh.partition([0], [1])
  const known = () => mesh.nodes.every((node) => node.peers().length === 1)

  it('deliver everything in order across an undetected disconnection', async () => {
    await begin(1)
    const read = collect(await subscribe(listener))
    await publish(0, 5, 10)
    apart()
    await publish(5, 25, 50)
    assert(known(), 'held to be alive')
    mesh.heal()
    await publish(25, 30, 10)
    await mesh.advance(20_000)
    assert.deepEqual(read, { data: numbers(0, 30), errors: [] })
  })

  it('deliver everything in order across a partition that triggers failure detection', async () => {
    await begin(2, 0.01)
    const read = collect(await subscribe(listener))
    apart()
    await publish(0, 40, 500)
    assert(
      mesh.nodes.every((node) => node.peers().length === 0),
      'held to be dead'
    )
    const { subscribers, path } = await mesh.run(publisher.publish('orders.eu', 40))
    assert.deepEqual([subscribers, path], [0, 'local'], 'an absent subscriber is not reported as reached')
    mesh.heal()
    while (!known()) await mesh.advance(1_000)
    await publish(41, 45, 10)
    await mesh.advance(20_000)
    assert.deepEqual(read, { data: numbers(0, 45), errors: [] })
  })

  it('report a gap when the history is exceeded, then continue', async () => {
    await begin(3)
    const read = collect(await subscribe(listener))
    await publish(0, 3, 1_000)
    apart()
    // The publisher keeps the cursor for a minute after it has lost the node.
    await mesh.advance(90_000)
    const large = randomBytes(2 ** 20)
    for (let i = 0; i < 12; i++) {
      await mesh.run(publisher.publish('orders.large', large))
      await mesh.advance(1)
    }
    mesh.heal()
    while (!known()) await mesh.advance(1_000)
    await mesh.advance(20_000)
    await publish(3, 6, 10)
    await mesh.advance(5_000)
    const [gap, ...others] = read.errors
    assert.deepEqual(others, [])
    assert.deepEqual([gap?.code, gap?.retryable], ['ERR_GAP', false])
    const { publisher: who, messages } = gap!.details!
    assert.equal(who, mesh.nodes[0]!.peerId.toString())
    const kept = read.data.filter((data) => data instanceof Uint8Array)
    assert.equal(kept.length + (messages as number), 12)
    assert.deepEqual(
      read.data.filter((data) => typeof data === 'number'),
      numbers(0, 6)
    )
  })

  it('continue after the publisher restarts', async () => {
    await begin(4)
    const read = collect(await subscribe(listener))
    await publish(0, 2, 10)
    mesh.crash(0)
    await mesh.advance(20_000)
    await mesh.restart(0)
    publisher = await mesh.run(mesh.nodes[0]!.agent('publisher'))
    while (!known()) await mesh.advance(1_000)
    await mesh.advance(5_000)
    await publish(2, 4, 10)
    await mesh.advance(5_000)
    assert.deepEqual(read.data, numbers(0, 4))
    assert.deepEqual(read.errors, [])
  })

  it('redeliver the message on which a loop exited', async () => {
    await begin(5)
    const subscription = await subscribe(listener)
    await publish(0, 3, 10)
    await mesh.advance(1_000)
    const seen: unknown[] = []
    const fail = async () => {
      for await (const { data } of subscription) {
        seen.push(data)
        if (data === 1) throw new Error('not yet')
      }
    }
    await assert.rejects(fail(), /not yet/)
    assert.deepEqual([subscription.stats().queued, subscription.stats().redelivered], [2, 0])
    const rest = collect(subscription)
    await mesh.advance(10)
    assert.deepEqual(
      [seen, rest.data],
      [
        [0, 1],
        [1, 2]
      ]
    )
    assert.deepEqual([subscription.stats().queued, subscription.stats().redelivered], [0, 1])
  })

  for (const [where, node] of [
    ['its own node', 0],
    ['another node', 1]
  ] as const) {
    it(`pause and resume a publisher on ${where} once its log is full, and drop nothing`, async () => {
      await begin(6 + node, 0, SMALL_LOG)
      const slow = await subscribe(await mesh.run(mesh.nodes[node]!.agent('slow')), {
        highWatermark: 4,
        lowWatermark: 1
      })
      let accepted = 0
      const fill = async (): Promise<void> => {
        for (; accepted < 60; accepted++) {
          await mesh.run(publisher.publish('orders.eu', accepted, { timeout: 0 }))
          await mesh.advance(100)
        }
      }
      await assert.rejects(fill(), { code: 'ERR_BACKPRESSURE' })
      // The queue takes 4 publications, and the cursor up to 4/5 of the log.
      assert.ok(accepted >= 16 && accepted <= 20, `${accepted} publications were accepted`)
      let done = 0
      const waiting = numbers(accepted, 60).map((i) => publisher.publish('orders.eu', i).then(() => done++))
      await mesh.advance(20_000)
      assert.deepEqual([done, slow.stats().queued], [0, 4])
      const read = collect(slow)
      await mesh.run(Promise.all(waiting))
      await mesh.advance(5_000)
      assert.deepEqual([read, slow.stats().dropped], [{ data: numbers(0, 60), errors: [] }, 0])
    })
  }

  it('are counted in the receipt with other subscriptions, once per node', async () => {
    await begin(8)
    const reliable = await subscribe(listener)
    const unreliable = listener.subscribe('orders.*', { delivery: 'at-most-once' })
    await mesh.run(unreliable.ready)
    const read = [collect(reliable), collect(unreliable)]
    const waitFor = { waitFor: { subscribers: 2 }, timeout: 5_000 }
    const evidence = await mesh.run(publisher.publish('orders.eu', 1, waitFor))
    const peer = mesh.nodes[1]!.peerId.toString()
    assert.deepEqual([evidence.subscribers, evidence.peers], [2, [{ peer, subscribers: 2 }]])
    await mesh.advance(1_000)
    assert.deepEqual(
      read.map(({ data }) => data),
      [[1], [1]]
    )
  })

  it('reject incompatible overflow and durability options', async () => {
    await begin(9)
    for (const overflow of ['drop-oldest', 'drop-newest'] as const) {
      const key = (error: MeshError) => error.code === 'ERR_CONFIG' && error.details?.key === 'overflow'
      assert.throws(() => listener.subscribe('a', { ...AT_LEAST_ONCE, overflow }), key)
    }
    assert.throws(() => listener.subscribe('a', { ...AT_LEAST_ONCE, durable: true } as object), { code: 'ERR_CONFIG' })
  })
})
