import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Rule } from '../../src/index.ts'
import type { SubscribeOptions } from '../../src/pubsub/common/types.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { record } from '../kit/record.ts'

const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const RELIABLE = { delivery: 'at-least-once' } as const
const TOTAL = { ordering: 'total', timeout: 30_000 } as const
const KINDS: SubscribeOptions[] = [
  AT_MOST_ONCE,
  RELIABLE,
  { from: 'now' },
  { queue: 'once', ...AT_MOST_ONCE },
  { queue: 'pool', ...RELIABLE }
]
const range = (length: number): number[] => Array.from({ length }, (_, i) => i)

/** Node 0 publishes. With `directFanout: 1`, it broadcasts to the other two. */
function meshWith(limits = {}, first = {}): Promise<Mesh> {
  const nodes = range(3).map((i) => ({ logger: false as const, limits, ...(i === 0 && first) }))
  return createMesh({ nodes, latency: [20, 20], disks: 'controlPlane' in first })
}

function cutOff(mesh: Mesh, node: number): void {
  mesh.partition(
    [node],
    range(mesh.nodes.length).filter((i) => i !== node)
  )
}

async function read(mesh: Mesh, node: number, topic: string, options: SubscribeOptions): Promise<unknown[]> {
  const subscription = (await mesh.nodes[node]!.agent(`${topic}-${node}`)).subscribe(topic, options)
  await subscription.ready
  const seen: unknown[] = []
  const loop = async (): Promise<void> => {
    for await (const { data } of subscription) seen.push(data.n)
  }
  loop().catch((error) => seen.push(error))
  return seen
}

function readKinds(mesh: Mesh, node: number, topic: string, kinds = KINDS): Promise<unknown[][]> {
  return Promise.all(kinds.map((options) => read(mesh, node, topic, options)))
}

async function publisherOf(mesh: Mesh) {
  const shop = await mesh.nodes[0]!.agent('shop')
  // Broadcast channels take this long to settle.
  await mesh.advance(4_000)
  return async (topic: string, count: number, pause: number, options = {}, padding?: Uint8Array): Promise<void> => {
    for (const n of range(count)) {
      await shop.publish(topic, { n, padding }, options)
      await mesh.sleep(pause)
    }
  }
}

/** Cuts the node off for 10 s, calls `meanwhile` near the end, and lets the mesh recover. */
async function outage(mesh: Mesh, node: number, meanwhile?: () => void): Promise<void> {
  cutOff(mesh, node)
  await mesh.advance(9_000)
  meanwhile?.()
  await mesh.advance(1_000)
  mesh.heal()
  await mesh.advance(8_000)
}

function denying(action: Rule['action'], peer: unknown, to: string): Rule[] {
  return [
    { effect: 'allow', action: '*', from: '*', to: '*' },
    { effect: 'deny', action, from: String(peer), to }
  ]
}

describe('subscriptions during an outage', () => {
  for (const [side, node, directFanout] of [
    ['publisher', 0, 1],
    ['subscriber', 1, 32]
  ] as const) {
    it(`get each publication once and in order if the ${side} is away for 60 s`, async () => {
      await using mesh = await meshWith({ directFanout }, { controlPlane: { expect: 1 } })
      const kinds = (i: number): Record<string, [SubscribeOptions, object?]> => ({
        plain: [AT_MOST_ONCE],
        reliable: [RELIABLE],
        log: [{ from: 'now' }],
        durable: [{ durable: true, name: 'audit' }],
        queue: [{ queue: `a${i}`, ...AT_MOST_ONCE }],
        work: [{ queue: `b${i}`, ...RELIABLE }],
        sealed: [AT_MOST_ONCE, { encrypt: true }],
        sealedReliable: [RELIABLE, { encrypt: true }],
        replicated: [{ durable: 'replicated', name: 'audit' }, { durable: 'replicated' }]
      })
      const seen = new Map<string, unknown[]>()
      for (const i of [1, 2])
        for (const [topic, [options]] of Object.entries(kinds(i)))
          seen.set(`${topic} ${i}`, await read(mesh, i, topic, options))
      const publish = await publisherOf(mesh)
      const done = Object.entries(kinds(0)).map(([topic, [, options]]) => publish(topic, 22, 3_010, options))
      // The first sealed publication has arrived, but its key has not.
      await mesh.advance(30)
      cutOff(mesh, node)
      await mesh.advance(60_000)
      mesh.heal()
      await mesh.run(Promise.all(done))
      for (const [name, data] of seen) assert.deepEqual(data, range(22), name)
    })
  }

  for (const [way, directFanout, options] of [
    ['links', 32, AT_MOST_ONCE],
    ['a broadcast', 1, AT_MOST_ONCE],
    ['cursors', 32, RELIABLE]
  ] as const) {
    it(`stop the producer when the backlog on ${way} is full and all are absent`, async () => {
      await using mesh = await meshWith({ directFanout, retention: { bytes: 8 * 2 ** 20 } })
      const seen = [await read(mesh, 1, 'video', options), await read(mesh, 2, 'video', options)]
      const publish = await publisherOf(mesh)
      cutOff(mesh, 0)
      let isDone = false
      const done = publish('video', 60, 100, {}, randomBytes(200_000)).then(() => (isDone = true))
      await mesh.advance(20_000)
      assert.equal(isDone, false)
      mesh.heal()
      await mesh.run(done)
      await mesh.advance(2_000)
      assert.deepEqual(seen, [range(60), range(60)])
    })
  }

  it('drop the excess of an absent subscriber with an event, so that the others go on', async () => {
    await using mesh = await meshWith({ linkQueueBytes: 100_000 })
    const [absent, present] = [await read(mesh, 1, 'video', AT_MOST_ONCE), await read(mesh, 2, 'video', AT_MOST_ONCE)]
    const publish = await publisherOf(mesh)
    const events = record(mesh.nodes[0]!.events())
    cutOff(mesh, 1)
    await mesh.run(publish('video', 40, 25, {}, randomBytes(100_000)), { limit: 7_000 })
    assert.ok(events.all.some((event) => event.kind === 'undelivered' && event.reason === 'stalled'))
    mesh.heal()
    await mesh.advance(3_000)
    assert.deepEqual([absent, present], [range(absent.length), range(40)])
    assert.ok(absent.length > 0 && absent.length < 40)
  })

  it('let a publication wait for the acknowledgement of the only subscriber', async () => {
    await using mesh = await meshWith()
    const seen = await read(mesh, 1, 'orders', RELIABLE)
    const publish = await publisherOf(mesh)
    cutOff(mesh, 1)
    await mesh.run(Promise.all([publish('orders', 2, 0, RELIABLE), mesh.sleep(15_000).then(() => mesh.heal())]))
    assert.deepEqual(seen, [0, 1])
  })

  it('move queue work to a steady member, and do not start the stale copy', async () => {
    await using mesh = await meshWith()
    const options = { queue: 'pool', ...RELIABLE }
    const [absent, present] = [await read(mesh, 1, 'jobs', options), await read(mesh, 2, 'jobs', options)]
    const publish = await publisherOf(mesh)
    cutOff(mesh, 1)
    void publish('jobs', 4, 10)
    await mesh.advance(6_500)
    assert.deepEqual(present.toSorted(), range(4))
    mesh.heal()
    await mesh.advance(5_000)
    assert.deepEqual([absent, present.length], [[], 4])
  })

  for (const isLost of [true, false]) {
    it(`report ${isLost ? 'a small publication that is lost' : 'no delivered publication'} when a link fails`, async () => {
      await using mesh = await meshWith({ resumeTimeout: 3_000 })
      await read(mesh, 1, 'orders', AT_MOST_ONCE)
      await read(mesh, 1, 'other', RELIABLE)
      const publish = await publisherOf(mesh)
      const events = record(mesh.nodes[0]!.events())
      await mesh.run(publish('orders', 1, 3_000))
      mesh.crash(1, { silent: true })
      await mesh.run(publish(isLost ? 'orders' : 'other', 1, 12_000))
      assert.equal(events.all.filter(({ kind }) => kind === 'undelivered').length, Number(isLost))
    })
  }
})

for (const [side, node] of [
  ['publisher', 0],
  ['subscriber', 1]
] as const) {
  describe(`subscriptions during an outage of the ${side}`, () => {
    for (const [action, denied, judge] of [
      ['publish', 0, 1],
      ['subscribe', 1, 0]
    ] as const) {
      it(`get no backlog once the other node has withdrawn the right to ${action}`, async () => {
        await using mesh = await meshWith()
        const secrets = await readKinds(mesh, 1, 'secrets')
        const news = await read(mesh, 1, 'news', RELIABLE)
        const publish = await publisherOf(mesh)
        await mesh.run(publish('secrets', 1, 500))
        for (const topic of ['secrets', 'news']) void publish(topic, 8, 1_000)
        await outage(mesh, node, () =>
          mesh.nodes[judge]!.authority.use(denying(action, mesh.nodes[denied]!.peerId, 'secrets'))
        )
        assert.deepEqual([secrets, news], [KINDS.map(() => [0]), range(8)])
      })
    }

    it('get each totally ordered publication once, without a false alarm', async () => {
      await using mesh = await createMesh({ nodes: 3, controlPlane: { voters: [2] }, latency: [20, 20], disks: true })
      const seen = await readKinds(mesh, 1, 'orders')
      const publish = await publisherOf(mesh)
      const events = record(mesh.nodes[0]!.events())
      const done = publish('orders', 3, 7_000, TOTAL)
      await mesh.advance(1_000)
      await outage(mesh, node)
      await mesh.run(done)
      assert.deepEqual(
        seen,
        KINDS.map(() => range(3))
      )
      assert.deepEqual(
        events.all.filter(({ kind }) => kind === 'undelivered'),
        []
      )
    })

    it('continue beside a subscriber that cannot resume', async () => {
      await using mesh = await createMesh({ nodes: [{}, {}, { limits: { resumeTimeout: 0 } }], latency: [20, 20] })
      const seen = [...(await readKinds(mesh, 1, 'orders')), await read(mesh, 2, 'orders', RELIABLE)]
      void (await publisherOf(mesh))('orders', 14, 1_000)
      await mesh.advance(1_500)
      await outage(mesh, node)
      for (const data of seen) assert.deepEqual(data, range(14))
    })

    it('continue in a mesh that is larger than the view', async () => {
      const nodes = range(6).map(() => ({ limits: { members: 2 } }))
      await using mesh = await createMesh({ nodes, ready: false, latency: [20, 20] })
      await mesh.advance(5_000)
      const seen = await readKinds(mesh, 1, 'orders')
      void (await publisherOf(mesh))('orders', 14, 1_000)
      await mesh.advance(2_500)
      await outage(mesh, node)
      for (const data of seen) assert.deepEqual(data, range(14))
    })
  })
}

describe('a queue member that is cut off', () => {
  it('gets the earlier publications of a node that hears of its vacancy first', async () => {
    await using mesh = await meshWith()
    const publish = await publisherOf(mesh)
    cutOff(mesh, 0)
    await mesh.advance(10_000)
    const seen = await read(mesh, 1, 'orders', { queue: 'pool', ...RELIABLE })
    mesh.partition([0], [1], [2])
    void publish('orders', 20, 1_000)
    await mesh.advance(7_000)
    mesh.heal()
    await outage(mesh, 1)
    assert.deepEqual([new Set(seen), seen.length], [new Set(range(20)), 20])
  })

  it('leaves the totally ordered publications of its absence to the next member', async () => {
    await using mesh = await meshWith({}, { controlPlane: { expect: 1 } })
    const options = { queue: 'pool', ...RELIABLE }
    await read(mesh, 1, 'orders', options)
    const publish = await publisherOf(mesh)
    mesh.crash(1, { silent: true })
    await mesh.advance(7_000)
    await mesh.run(publish('orders', 3, 100, TOTAL))
    const seen = await read(mesh, 2, 'orders', options)
    await mesh.advance(2_000)
    assert.deepEqual(seen, range(3))
  })
})
