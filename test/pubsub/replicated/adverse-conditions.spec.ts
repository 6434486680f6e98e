import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { SubscribeOptions } from '../../../src/index.ts'
import { createMesh, type MeshOptions } from '../../../src/testing/index.ts'
import { NAMED, REPLICATED, range, read, SHARED } from './kit.ts'

const DAY_MS = 86_400_000
const ONCE = { ...REPLICATED, id: 'order-7' }

/** One voter, which also publishes, and one other node. */
async function start(options: Partial<MeshOptions> = {}) {
  const mesh = await createMesh({ nodes: 2, disks: true, controlPlane: { voters: [0] }, ...options })
  const [shop, reader] = [await mesh.nodes[0]!.agent('shop'), await mesh.nodes[1]!.agent('reader')]
  await shop.publish('first', 0, REPLICATED)
  const subscribe = async (options: SubscribeOptions, handle?: () => unknown) => {
    const subscription = reader.subscribe('orders', options)
    await subscription.ready
    return read(subscription, handle)
  }
  return { mesh, shop, subscribe, [Symbol.asyncDispose]: () => mesh.stop() }
}

describe('replicated publications under adverse conditions', () => {
  it('are stored again if their id has expired while the log was idle', async () => {
    await using kit = await start()
    await kit.shop.publish('orders', 0, ONCE)
    kit.mesh.shiftClock(0, 601_000)
    const [second, third] = [await kit.shop.publish('orders', 0, ONCE), await kit.shop.publish('orders', 0, ONCE)]
    assert.deepEqual([second.sequence, second.duplicate, third.sequence, third.duplicate], [3, undefined, 3, true])
  })

  it('keep ageing after a clock that was far ahead has been corrected', async () => {
    await using kit = await start({ nodes: [{ limits: { topicRetention: 2_000 } }, {}] })
    const { mesh, shop } = kit
    mesh.shiftClock(0, DAY_MS)
    await shop.publish('orders', 'old', REPLICATED)
    mesh.shiftClock(0, -DAY_MS)
    await mesh.advance(6_000)
    await shop.publish('orders', 'new', REPLICATED)
    const { got } = await kit.subscribe({ from: 'start' })
    await mesh.advance(500)
    assert.deepEqual(got, ['new'])
  })

  it("reach a subscription that learns its start late, although the leader's clock has stepped forward", async () => {
    await using kit = await start()
    const { mesh, shop } = kit
    await shop.publish('orders', 'old', REPLICATED)
    await mesh.advance(5_000)
    mesh.partition([0], [1])
    const { got } = await kit.subscribe({ delivery: 'at-least-once' })
    await shop.publish('orders', 'new', REPLICATED)
    mesh.shiftClock(0, 20_000)
    await mesh.advance(1_000)
    mesh.heal()
    await mesh.advance(10_000)
    assert.deepEqual(got, ['new'])
  })

  it('reach a durable subscription that restarts before it has learned its start, with its clock set back', async () => {
    await using kit = await start()
    const { mesh, shop } = kit
    const options = { durable: true, name: 'ledger', from: 'now' } as const
    mesh.partition([0], [1])
    await (await kit.subscribe(options)).subscription.close()
    await shop.publish('orders', 'new', REPLICATED)
    await mesh.advance(20_000)
    mesh.shiftClock(1, -15_000)
    mesh.heal()
    const { got } = await kit.subscribe(options)
    await mesh.advance(10_000)
    assert.deepEqual(got, ['new'])
  })

  it('reach their readers if one takes longer to transfer than a call may wait', async () => {
    await using kit = await start({ bandwidth: 500_000 })
    const readers = [await kit.subscribe(NAMED), await kit.subscribe(SHARED)]
    await kit.shop.publish('orders', new Uint8Array(randomBytes(1_800_000)), REPLICATED)
    await kit.shop.publish('orders', new Uint8Array(1), REPLICATED)
    await kit.mesh.advance(9_000)
    for (const { got } of readers)
      assert.deepEqual(
        got.map((data) => data.length),
        [1_800_000, 1]
      )
  })

  it('do not cost a queue group a round trip each if they have expired or are filtered out', async () => {
    await using kit = await start({ latency: [10, 10] })
    const options: SubscribeOptions = { ...SHARED, from: 'start', filter: ({ data }) => data !== 'unwanted' }
    await Promise.all(range(0, 200).map((n) => kit.shop.publish('orders', n, { ...REPLICATED, ttl: 100 })))
    await Promise.all(range(0, 200).map(() => kit.shop.publish('orders', 'unwanted', REPLICATED)))
    await kit.shop.publish('orders', 'live', REPLICATED)
    await kit.mesh.advance(200)
    const { got } = await kit.subscribe(options)
    // This is 50 round trips.
    await kit.mesh.advance(1_000)
    assert.deepEqual(got, ['live'])
  })

  it('become dead letters if a member leaves them unfinished and the others filter them out [slow]', async () => {
    await using kit = await start()
    const { mesh, shop } = kit
    await kit.subscribe({ ...SHARED, filter: () => false })
    const taker = await kit.subscribe({ ...SHARED, filter: ({ data }) => data === 1 }, () => new Promise(() => {}))
    for (const n of [0, 1]) await shop.publish('orders', n, REPLICATED)
    await mesh.advance(500)
    await taker.subscription.close()
    await mesh.advance(602_000)
    const letters = await Array.fromAsync(mesh.nodes[0]!.deadLetters.list())
    assert.deepEqual(
      letters.map(({ code, data }) => [code, data]),
      [['ERR_NO_RESPONDERS', 1]]
    )
  })
})
