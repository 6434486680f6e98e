import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Agent, SubscribeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { type Counted, readCounting } from '../kit/read-counting.ts'

const limits = { retention: { bytes: 8 * 2 ** 20 } }
/** A log of 8 MiB holds about 125 of these. */
const LARGE = new Uint8Array(randomBytes(65_000))
const WHOLE = { data: numbers(10), gaps: [] }

/** The publisher is the seed, which stays joined while it is cut off. The subscriber is on the last node. */
async function read(mesh: Mesh, pattern: string, options: SubscribeOptions): Promise<Counted> {
  const subscription = (await mesh.nodes.at(-1)!.agent('reader')).subscribe(pattern, options)
  await subscription.ready
  return readCounting(subscription)
}

/** Publishes ten orders, each followed by `count` other publications. */
async function flood(shop: Agent, count: number, data: unknown, topic = (_: number) => 'app.logs'): Promise<void> {
  for (const order of numbers(10)) {
    await shop.publish('app.orders', order)
    await Promise.all(numbers(count).map((i) => shop.publish(topic(order * count + i), data)))
  }
}

describe("budgets: a node's publication log", () => {
  for (const disks of [false, true]) {
    it(`keeps a quiet topic for subscribers that are cut off, ${disks ? 'on disk' : 'in memory'}`, async () => {
      await using mesh = await createMesh({ nodes: [{ limits }, {}], disks })
      const quiet = [
        await read(mesh, 'app.orders', { from: 'now' }),
        await read(mesh, 'app.orders', { delivery: 'at-least-once' })
      ]
      const [flooded, both] = [await read(mesh, 'app.logs', { from: 'now' }), await read(mesh, '>', { from: 'now' })]
      const shop = await mesh.nodes[0]!.agent('shop')
      await shop.publish('app.orders', 'first')
      await mesh.advance(1_000)
      mesh.partition([0], [1])
      // The publisher gives up the cursors, so nothing holds the log.
      await mesh.advance(100_000)
      await flood(shop, 20, LARGE)
      await mesh.advance(1_000)
      mesh.heal()
      await mesh.advance(90_000)
      const publisher = String(mesh.nodes[0]!.peerId)
      for (const from of ['start', { time: 0 }, { sequence: 1, publisher }] as const)
        quiet.push(await read(mesh, 'app.orders', { from }))
      const replay = await read(mesh, '>', { from: 'start' })
      await mesh.advance(1_000)
      for (const seen of quiet) assert.deepEqual(seen, { data: ['first', ...numbers(10)], gaps: [] })
      assert.equal(flooded.gaps.length, 1)
      assert.ok(flooded.data.length > 100 && flooded.data.length < 130, String(flooded.data.length))
      assert.deepEqual(both.data.filter(Number.isInteger), numbers(10))
      assert.equal(both.gaps.reduce((sum, count) => sum + count) + both.data.length, 211)
      assert.deepEqual(replay.gaps, [])
      assert.deepEqual(replay.data, both.data.slice(-replay.data.length))
    })
  }

  it('keeps a quiet topic through a flood on a new topic for each message, with default limits [slow]', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    await flood(await mesh.nodes[0]!.agent('shop'), 2_400, 'noise', (i) => `app.runs.${i}.done`)
    const seen = await read(mesh, 'app.orders', { from: 'start' })
    await mesh.advance(1_000)
    assert.deepEqual(seen, WHOLE)
  })

  it('keeps a quiet topic for a durable subscriber through crashes of the publisher', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { retention: { bytes: 65_536 } } }, {}], disks: true })
    const open = () =>
      Promise.all(['orders', 'unused'].map((name) => read(mesh, `app.${name}`, { durable: true, name })))
    await open()
    await (await mesh.nodes[0]!.agent('shop')).publish('app.orders', 'first')
    await mesh.advance(1_000)
    mesh.crash(1)
    for (const _ of numbers(3)) {
      const shop = await mesh.nodes[0]!.agent('shop')
      await flood(shop, 20, 'noise')
      await shop.publish('app.logs', 'noise', { durable: true })
      await mesh.advance(20)
      mesh.crash(0)
      await mesh.restart(0)
    }
    await mesh.restart(1)
    const [quiet, unused] = await open()
    const flooded = await read(mesh, 'app.logs', { from: { sequence: 1, publisher: String(mesh.nodes[0]!.peerId) } })
    await mesh.advance(20_000)
    assert.deepEqual(quiet, { data: numbers(3).flatMap(() => numbers(10)), gaps: [] })
    assert.equal(flooded.gaps.length, 1)
    assert.deepEqual(unused, { data: [], gaps: [] })
  })
})
