import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { SubscribeOptions } from '../../src/pubsub/common/types.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { record } from '../kit/record.ts'

const RELIABLE = { delivery: 'at-least-once' } as const
const range = (length: number): number[] => Array.from({ length }, (_, i) => i)

/** Node 0 publishes. With `directFanout: 1`, it broadcasts to the other two. */
function meshWith(limits = {}, first = {}): Promise<Mesh> {
  const nodes = range(3).map((i) => ({ logger: false as const, limits, ...(i === 0 && first) }))
  return createMesh({ nodes, latency: [20, 20], disks: 'controlPlane' in first })
}

function cutOff(mesh: Mesh, node: number): void {
  mesh.partition(
    [node],
    range(3).filter((i) => i !== node)
  )
}

async function read(mesh: Mesh, node: number, topic: string, options: SubscribeOptions = {}): Promise<unknown[]> {
  const subscription = (await mesh.nodes[node]!.agent(`${topic}-${node}`)).subscribe(topic, options)
  await subscription.ready
  const seen: unknown[] = []
  const loop = async (): Promise<void> => {
    for await (const { data } of subscription) seen.push(data.n)
  }
  loop().catch((error) => seen.push(error))
  return seen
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

describe('subscriptions during an outage', () => {
  for (const [side, node, directFanout] of [
    ['publisher', 0, 1],
    ['subscriber', 1, 32]
  ] as const) {
    it(`get each publication once and in order if the ${side} is away for 60 s`, async () => {
      await using mesh = await meshWith({ directFanout }, { controlPlane: { expect: 1 } })
      const kinds = (i: number): Record<string, [SubscribeOptions, object?]> => ({
        plain: [{}],
        reliable: [RELIABLE],
        log: [{ from: 'now' }],
        durable: [{ durable: true, name: 'audit' }],
        queue: [{ queue: `a${i}` }],
        work: [{ queue: `b${i}`, ...RELIABLE }],
        sealed: [{}, { encrypt: true }],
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
    ['links', 32, {}],
    ['a broadcast', 1, {}],
    ['streams', 32, RELIABLE]
  ] as const) {
    it(`stop the producer when the backlog on ${way} is full and all are absent`, async () => {
      await using mesh = await meshWith({ directFanout })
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
    const [absent, present] = [await read(mesh, 1, 'video'), await read(mesh, 2, 'video')]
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
      await read(mesh, 1, 'orders')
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
