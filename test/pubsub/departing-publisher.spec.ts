import assert from 'node:assert/strict'
import type { MeshError } from '../../protocols/errors.ts'
import type { SubscribeOptions } from '../../src/pubsub/common/types.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { record } from '../kit/record.ts'

const DURABLE = { durable: true, name: 'audit' } as const
const KINDS: SubscribeOptions[] = [
  { delivery: 'at-most-once' },
  { delivery: 'at-least-once' },
  DURABLE,
  { from: 'now' },
  { queue: 'a', delivery: 'at-most-once' },
  { queue: 'b', delivery: 'at-least-once' }
]
const range = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i)

/** Subscribes, and returns a function that starts reading. */
async function subscribe(mesh: Mesh, node: number, options: SubscribeOptions, name = 'audit') {
  const subscription = (await mesh.nodes[node]!.agent(name)).subscribe('orders', options)
  await subscription.ready
  const seen = { data: [] as number[], gaps: [] as unknown[] }
  const loop = async (duration: number): Promise<void> => {
    try {
      for await (const { data } of subscription) {
        if (duration > 0) await mesh.sleep(duration)
        seen.data.push(data)
      }
    } catch (error) {
      assert.equal((error as MeshError).code, 'ERR_GAP')
      seen.gaps.push((error as MeshError).details?.['messages'])
      await loop(duration)
    }
  }
  return (duration = 0) => {
    void loop(duration)
    return seen
  }
}

async function publish(mesh: Mesh, node: number, data: number[], options = {}): Promise<void> {
  const shop = await mesh.nodes[node]!.agent('shop')
  await Promise.all(data.map((n) => shop.publish('orders', n, options)))
}

/** Each publication gets its own frame, so a full queue pauses its cursor in time. */
async function publishSlowly(mesh: Mesh, node: number, data: number[]): Promise<void> {
  const shop = await mesh.nodes[node]!.agent('shop')
  for (const n of data) {
    await shop.publish('orders', n, { durable: true })
    await mesh.advance(50)
  }
}

function assertLag(mesh: Mesh, value: number): void {
  const lag = mesh.nodes[0]!.metrics().find(({ name }) => name === 'phoenix_subscription_lag_messages')
  assert.partialDeepStrictEqual(lag, { values: [{ labels: { agent: 'audit', pattern: 'orders' }, value }] })
}

describe('a publisher that stops gracefully', () => {
  for (const type of ['full-mesh', 'hyparview'] as const) {
    for (const options of [{}, { encrypt: true, sign: true }]) {
      for (const reading of ['before', 'after']) {
        it(`reaches every kind of subscriber that reads ${reading} the stop: ${type}, ${JSON.stringify(options)}`, async () => {
          await using mesh = await createMesh({
            nodes: range(2).map(() => ({ overlay: { type } })),
            disks: true,
            latency: [1, 40]
          })
          const readers = await Promise.all(KINDS.map((kind, i) => subscribe(mesh, 0, kind, `audit-${i}`)))
          await mesh.advance(7_000)
          const early = reading === 'before' ? readers.map((read) => read()) : undefined
          await publish(mesh, 1, range(30), options)
          await mesh.nodes[1]!.stop()
          await mesh.advance(10_000)
          const seen = early ?? readers.map((read) => read())
          await mesh.advance(1_000)
          // The backlog of an at-least-once group stays on the publisher's disk.
          assert.deepEqual(
            seen.map(({ data }) => data.length),
            KINDS.map(({ queue }) => (queue === 'b' && reading === 'after' ? 0 : 30))
          )
          await mesh.restart(1)
          await mesh.advance(5_000)
          for (const { data } of seen)
            assert.deepEqual(
              data.sort((a, b) => a - b),
              range(30)
            )
        })
      }
    }
  }

  it('serves a log reader that it has only just met, beyond the size of its queue', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true, latency: [1, 40] })
    await mesh.nodes[1]!.stop()
    const seen = (await subscribe(mesh, 0, { ...DURABLE, maxQueue: { messages: 40 } }))()
    await (await mesh.restart(1)).ready()
    await publish(mesh, 1, range(200))
    await mesh.nodes[1]!.stop()
    assert.deepEqual(seen.data, range(200))
  })

  it('hands its backlog to a subscriber that does not read yet', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const read = await subscribe(mesh, 0, { ...DURABLE, maxQueue: { messages: 20 } })
    await publishSlowly(mesh, 1, range(100))
    await mesh.run(mesh.nodes[1]!.stop({ timeout: 600_000 }), { limit: 10_000 })
    await mesh.advance(30_000)
    assertLag(mesh, 100)
    const seen = read()
    await mesh.advance(1_000)
    assert.deepEqual(seen, { data: range(100), gaps: [] })
  })

  it('lets its own queue member finish one job and hands the rest to the others', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const readers = await Promise.all(
      range(3).map((i) => subscribe(mesh, i, { queue: 'pool', delivery: 'at-least-once' }))
    )
    const seen = readers.map((read) => read(10_000))
    await publish(mesh, 0, range(9))
    await mesh.advance(500)
    await mesh.nodes[0]!.stop({ timeout: 25_000 })
    await mesh.advance(60_000)
    assert.deepEqual(
      seen.map(({ data }) => data.length),
      [1, 4, 4]
    )
    assert.deepEqual(seen.flatMap(({ data }) => data).sort(), range(9))
  })
})

describe('a durable subscriber behind a publisher that is gone', () => {
  it('reports its lag and the unavailable entries, and gets them if the publisher returns', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const events = record(mesh.nodes[0]!.events())
    const read = await subscribe(mesh, 0, { ...DURABLE, maxQueue: { messages: 20 } })
    await publishSlowly(mesh, 1, range(100))
    await mesh.advance(2_000)
    mesh.crash(1)
    await mesh.advance(90_000)
    assert.deepEqual(
      events.all.flatMap((event) => (event.kind === 'publications-unavailable' ? [[event.from, event.to]] : [])),
      [[21, 100]]
    )
    assertLag(mesh, 100)
    const first = read()
    await mesh.advance(1_000)
    assert.deepEqual(first, { data: range(20), gaps: [80] })

    await mesh.restart(0)
    const second = (await subscribe(mesh, 0, DURABLE))()
    await (await mesh.restart(1)).ready()
    await publish(mesh, 1, [100])
    await mesh.advance(5_000)
    assert.deepEqual(second, { data: range(81, 20), gaps: [] })
  })

  it('reads a publisher that came and went while the subscriber was down, once it returns', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    await mesh.nodes[2]!.stop()
    await subscribe(mesh, 1, DURABLE)
    await mesh.nodes[1]!.stop()
    await (await mesh.restart(2)).ready()
    await publish(mesh, 2, range(20))
    await mesh.nodes[2]!.stop()
    await mesh.restart(1)
    const seen = (await subscribe(mesh, 1, DURABLE))()
    await mesh.advance(30_000)
    await mesh.restart(2)
    await mesh.advance(5_000)
    assert.deepEqual(seen, { data: range(20), gaps: [] })
  })
})
