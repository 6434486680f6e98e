import assert from 'node:assert/strict'
import type { SubscribeOptions } from '../../src/pubsub/common/types.ts'
import type { Mesh } from '../../src/testing/mesh.ts'
import { advanceUntil, assertCrossedOnce, indexOf, payload, SLOW, slowMesh } from './slow-link.ts'

const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const RELIABLE = { delivery: 'at-least-once' } as const
const BROADCASTING = { limits: { directFanout: 0 } }
const FASTER = { bandwidth: 1_000_000, roundTrip: 40 }

/** Subscribes on node 1, or on `node`. Returns the indexes of the payloads, as they arrive. */
async function subscribe(mesh: Mesh, options: SubscribeOptions, node = 1): Promise<number[]> {
  const received: number[] = []
  const subscription = (await mesh.nodes[node]!.agent('viewer')).subscribe('frames', options)
  await subscription.ready
  void (async () => {
    for await (const message of subscription) received.push(indexOf(message))
  })().catch(() => {})
  return received
}

describe('publications on a slow link', () => {
  const kinds: [string, SubscribeOptions][] = [
    ['an at-most-once subscription', AT_MOST_ONCE],
    ['an at-least-once subscription', RELIABLE],
    ['a durable subscription', { durable: true, name: 'all' }],
    ['a queue group', { ...RELIABLE, queue: 'viewers' }]
  ]
  for (const [name, options] of kinds) {
    it(`reach ${name} once, in their bytes' time, and are acknowledged`, async () => {
      await using mesh = await slowMesh({ disks: options.durable === true })
      const received = await subscribe(mesh, options)
      const camera = await mesh.nodes[0]!.agent('camera')
      const start = mesh.now
      const publish = (i: number) => camera.publish('frames', payload(600_000, i), { waitFor: { subscribers: 1 } })
      await Promise.all([0, 1, 2].map(publish))
      await advanceUntil(mesh, () => received.length === 3)
      assert.ok(mesh.now - start <= (1_200 * 1_800_000) / SLOW.bandwidth, `took ${mesh.now - start} ms`)
      await assertCrossedOnce(mesh, 1_800_000)
      assert.deepEqual(received, [0, 1, 2])
    })
  }

  it("keep the caller's timeout, and report how much was transferred", async () => {
    await using mesh = await slowMesh()
    await subscribe(mesh, RELIABLE)
    const camera = await mesh.nodes[0]!.agent('camera')
    const start = mesh.now
    await assert.rejects(camera.publish('frames', payload(300_000), { ...RELIABLE, timeout: 6_000 }), {
      code: 'ERR_TIMEOUT',
      message: /At least 1\d{5} of its 300\d{3} bytes had been transferred/
    })
    assert.equal(Math.round(mesh.now - start), 6_000)
  })

  it('fail soon after their subscriber has frozen, if links do not resume', async () => {
    await using mesh = await slowMesh({ nodes: [{ limits: { resumeTimeout: 0 } }, {}] })
    await subscribe(mesh, RELIABLE)
    const camera = await mesh.nodes[0]!.agent('camera')
    const start = mesh.now
    void mesh.sleep(8_000).then(() => mesh.pause(1))
    await assert.rejects(camera.publish('frames', payload(600_000), RELIABLE), { code: 'ERR_NO_RESPONDERS' })
    assert.ok(mesh.now - start < 18_000, `took ${mesh.now - start} ms`)
    mesh.resume(1)
  })

  it('are sent again after their connection is lost', async () => {
    await using mesh = await slowMesh()
    const received = await subscribe(mesh, RELIABLE)
    const camera = await mesh.nodes[0]!.agent('camera')
    for (const i of [0, 1, 2]) await camera.publish('frames', payload(200_000, i))
    await mesh.advance(9_000)
    mesh.forgetConnections(1)
    await advanceUntil(mesh, () => received.length === 3)
    assert.deepEqual(received, [0, 1, 2])
  })

  it('are replayed from the log once', async () => {
    await using mesh = await slowMesh()
    await (await mesh.nodes[0]!.agent('camera')).publish('frames', payload(500_000))
    const received = await mesh.run(subscribe(mesh, { from: 'start' }))
    await advanceUntil(mesh, () => received.length === 1)
    await assertCrossedOnce(mesh, 500_000)
    assert.deepEqual(received, [0])
  })

  it('are neither repaired nor skipped while they are too large for the broadcast and travel', async () => {
    await using mesh = await slowMesh({ nodes: [BROADCASTING, BROADCASTING] })
    const received = await subscribe(mesh, AT_MOST_ONCE)
    // A channel is used once it has two members.
    await subscribe(mesh, AT_MOST_ONCE, 0)
    const camera = await mesh.nodes[0]!.agent('camera')
    await mesh.advance(10_000)
    for (const [i, bytes] of [10, 500_000, 10].entries())
      assert.equal((await camera.publish('frames', payload(bytes, i))).path, 'gossip')
    await advanceUntil(mesh, () => received.length === 3, 30_000)
    await assertCrossedOnce(mesh, 500_000)
    assert.deepEqual(received, [0, 1, 2])
  })

  it('reach a distant queue group member without a round trip for each', async () => {
    await using mesh = await slowMesh({}, { ...FASTER, roundTrip: 600 })
    const received = await subscribe(mesh, { ...RELIABLE, queue: 'viewers' })
    const camera = await mesh.nodes[0]!.agent('camera')
    for (let i = 0; i < 30; i++) await camera.publish('frames', payload(40_000, i))
    await mesh.advance(6_000)
    assert.equal(received.length, 30)
  })

  it('stay with a busy queue group member that has fetched them', async () => {
    await using mesh = await slowMesh({ nodes: 3 })
    const received: number[] = []
    const viewer = await mesh.nodes[1]!.agent('viewer')
    const work = async (message: { data?: unknown }): Promise<void> => {
      await mesh.sleep(3_000)
      received.push(indexOf(message))
    }
    await viewer.subscribe('frames', work, { queue: 'viewers', concurrency: 1 }).ready
    for (const i of [0, 2]) await (await mesh.nodes[i]!.agent('camera')).publish('frames', payload(300_000, i))
    await advanceUntil(mesh, () => received.length === 2)
    await assertCrossedOnce(mesh, 600_000)
    assert.deepEqual(received.sort(), [0, 2])
  })

  it("are not dropped behind one that exceeds the link's queue, or by a graceful stop", async () => {
    await using mesh = await slowMesh({}, FASTER)
    const received = await subscribe(mesh, { overflow: 'reject' })
    const camera = await mesh.nodes[0]!.agent('camera')
    await (await mesh.nodes[1]!.agent('archive')).subscribe('films', () => {}).ready
    await Promise.all([camera.publish('frames', payload(10)), camera.publish('films', payload(12_000_000))])
    await camera.publish('frames', payload(4_000_000, 1))
    await mesh.nodes[0]!.stop({ timeout: 60_000 })
    assert.deepEqual(received, [0, 1])
  })
})
