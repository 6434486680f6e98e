import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { SubscribeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { readAll } from './loops.ts'

const delivery = 'at-least-once'
const STREAM = { delivery } as const
const LOG = { from: 'now' } as const
const DURABLE = { durable: true, name: 'audit' } as const
const QUEUE = { queue: 'pool', delivery } as const
/** More publications than a log in memory holds. */
const OVERFLOW = 17_000

async function open(mesh: Mesh, node: number, options: SubscribeOptions, pattern = 'orders') {
  const subscription = (await mesh.nodes[node]!.agent('reader')).subscribe(pattern, options)
  await subscription.ready
  return subscription
}

async function read(mesh: Mesh, node: number, ...kinds: SubscribeOptions[]) {
  return Promise.all(kinds.map(async (kind) => readAll(await open(mesh, node, kind))))
}

async function publish(mesh: Mesh, node: number, data: unknown[], topic = 'orders', options = {}): Promise<void> {
  const shop = await mesh.nodes[node]!.agent('shop')
  await Promise.all(data.map((one) => shop.publish(topic, one, options)))
}

describe('an acknowledged subscription gets ERR_GAP', () => {
  it('when a publisher comes back without the log that it was cut off with', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const seen = await read(mesh, 0, STREAM, LOG)
    await publish(mesh, 1, [0])
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    await publish(mesh, 1, [1])
    await mesh.advance(3_000)
    mesh.crash(1)
    mesh.heal()
    await mesh.restart(1)
    await mesh.advance(10_000)
    await publish(mesh, 1, [2])
    await mesh.advance(5_000)
    for (const one of seen) assert.deepEqual(one, { data: [0, 2], gaps: ['log-replaced'] })
  })

  it('when a crash loses entries that a full queue has only heard of', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const subscription = await open(mesh, 0, { maxQueue: { messages: 4 } })
    const written = numbers(8)
    for (const one of written) {
      await publish(mesh, 1, [one], 'orders', { durable: true })
      await mesh.advance(100)
    }
    const before = mesh.snapshot(1)
    await publish(mesh, 1, ['lost'])
    await mesh.advance(2_000)
    mesh.restore(1, before)
    await mesh.restart(1)
    await mesh.advance(5_000)
    const seen = readAll(subscription)
    await mesh.advance(5_000)
    assert.deepEqual(seen, { data: written, gaps: ['log-replaced'] })
  })

  it('for a replaced log also after a restart, until a loop has seen the error', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const empty = mesh.snapshot(1)
    await read(mesh, 0, DURABLE)
    await publish(mesh, 1, [0], 'orders', { durable: true })
    await mesh.advance(1_000)
    mesh.crash(0)
    await publish(mesh, 1, [1], 'orders', { durable: true })
    mesh.restore(1, empty)
    await mesh.restart(1)
    await (await mesh.restart(0)).ready()
    await open(mesh, 0, DURABLE)
    await mesh.advance(2_000)
    for (const gaps of [['log-replaced'], []]) {
      await (await mesh.restart(0)).ready()
      const [seen] = await read(mesh, 0, DURABLE)
      await mesh.advance(2_000)
      assert.deepEqual(seen, { data: [], gaps })
    }
  })

  for (const [name, kind] of Object.entries({ plain: STREAM, from: LOG })) {
    it(`when a publisher stops without draining before a slow reader has read its log: ${name}`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const subscription = await open(mesh, 0, { ...kind, maxQueue: { messages: 20 } })
      await publish(mesh, 1, numbers(20))
      await mesh.advance(100)
      await publish(mesh, 1, numbers(50).slice(20))
      await mesh.nodes[1]!.stop({ drain: false })
      const seen = readAll(subscription)
      await mesh.advance(15_000)
      assert.deepEqual(seen, { data: numbers(20), gaps: ['publisher-gone'] })
    })
  }

  it('when a publisher stops with batches that its link has not taken', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    // The publisher would wait for the link of a subscription without `from`.
    const [seen] = await read(mesh, 0, LOG)
    // An unread at-most-once subscription withholds the link's credit.
    await open(mesh, 0, { overflow: 'reject', maxQueue: { messages: 2 } }, 'bulk')
    const shop = await mesh.nodes[1]!.agent('shop')
    await assert.rejects(
      async () => {
        for (;;) await shop.publish('bulk', randomBytes(60_000), { timeout: 500 })
      },
      { code: 'ERR_TIMEOUT' }
    )
    await shop.publish('orders', 0)
    await mesh.advance(100)
    await mesh.nodes[1]!.stop({ drain: false })
    await mesh.advance(30_000)
    assert.deepEqual(seen, { data: [], gaps: ['publisher-gone'] })
  })

  it('for a publication that is too large for its node', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { decodedBytes: 2 ** 20 } }, {}] })
    const seen = await read(mesh, 0, STREAM, LOG)
    await publish(mesh, 1, [0, numbers(100_000).map(() => ({})), 1])
    await mesh.advance(1_000)
    for (const one of seen) assert.deepEqual(one, { data: [0, 1], gaps: ['too-large'] })
  })

  it('when a publisher has overwritten its log before the two nodes meet [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    // A node that is cut off accepts publications only for a subscriber that it knows.
    readAll(await open(mesh, 1, { delivery: 'at-most-once' }, '*'))
    mesh.partition([0], [1])
    await mesh.advance(10_000)
    const seen = await read(mesh, 0, STREAM, LOG, QUEUE)
    const unaffected = readAll(await open(mesh, 0, STREAM, 'quiet'))
    const kinds = [STREAM, LOG, { ...QUEUE, queue: 'rare' }]
    const rare = await Promise.all(kinds.map(async (kind) => readAll(await open(mesh, 0, kind, 'rare'))))
    await publish(mesh, 1, [0], 'rare')
    await publish(mesh, 1, numbers(OVERFLOW))
    mesh.heal()
    await mesh.advance(60_000)
    for (const one of rare) assert.deepEqual(one, { data: [0], gaps: [] })
    for (const { data, gaps } of seen) {
      assert.deepEqual(gaps, ['retention'])
      assert.deepEqual(data, numbers(OVERFLOW).slice(-data.length))
    }
    assert.deepEqual(unaffected.gaps, [])
  })

  it('on one member, when a publisher stopped while its queue group had none', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    await (await open(mesh, 0, QUEUE)).close()
    await mesh.advance(1_000)
    await publish(mesh, 2, [0, 1])
    await assert.rejects(mesh.nodes[2]!.stop(), { code: 'ERR_ABANDONED', details: { publications: 2 } })
    const seen = [...(await read(mesh, 0, QUEUE)), ...(await read(mesh, 1, QUEUE))]
    await mesh.advance(3_000)
    assert.deepEqual(
      seen.flatMap(({ gaps }) => gaps),
      ['closed']
    )
  })

  it('on one member, when a publisher crashes with a backlog', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const members = [await open(mesh, 0, QUEUE), await open(mesh, 1, QUEUE)]
    await publish(mesh, 2, numbers(10))
    await mesh.advance(2_000)
    mesh.crash(2)
    const seen = members.map(readAll)
    await mesh.advance(70_000)
    assert.deepEqual(
      seen.flatMap(({ gaps }) => gaps),
      ['publisher-gone']
    )
  })

  it('on one member, when another closes with encrypted publications that were handed over to it', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const idle = await open(mesh, 0, QUEUE)
    await publish(mesh, 2, [0, 1], 'orders', { encrypt: true })
    await mesh.nodes[2]!.stop()
    const [seen] = await read(mesh, 1, QUEUE)
    await idle.close()
    await mesh.advance(3_000)
    assert.deepEqual(seen, { data: [], gaps: ['closed'] })
  })
})

describe('an acknowledged subscription gets no ERR_GAP', () => {
  it('when a publisher stops before a slow reader has read its log', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const subscription = await open(mesh, 0, { ...LOG, maxQueue: { messages: 20 } })
    await publish(mesh, 1, numbers(20))
    await mesh.advance(100)
    await publish(mesh, 1, numbers(50).slice(20))
    await mesh.nodes[1]!.stop()
    const seen = readAll(subscription)
    await mesh.advance(15_000)
    assert.deepEqual(seen, { data: numbers(50), gaps: [] })
  })

  it('when a publisher cannot write to its log for a while, also if the subscription was closed', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const [live] = await read(mesh, 0, DURABLE)
    const other = readAll(await open(mesh, 0, LOG, 'other'))
    await (await open(mesh, 1, DURABLE)).close()
    await publish(mesh, 2, [0], 'orders', { durable: true })
    mesh.disk(2).syncFailure = 1
    await publish(mesh, 2, [1])
    await mesh.advance(1_000)
    await assert.rejects(publish(mesh, 2, ['refused']), { code: 'ERR_STORAGE' })
    mesh.disk(2).syncFailure = 0
    await mesh.advance(2_000)
    await publish(mesh, 2, [2], 'orders', { durable: true })
    await mesh.restart(2)
    const [resumed] = await read(mesh, 1, DURABLE)
    await mesh.advance(5_000)
    for (const one of [live, resumed]) assert.deepEqual(one, { data: [0, 1, 2], gaps: [] })
    assert.deepEqual(other.gaps, [])
  })

  it('when a diskless publisher is redeployed under its identity, or a ttl or filter drops a publication', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [5, 10] })
    const filter = ({ data }: { data: unknown }) => data !== 'unwanted'
    const seen = await read(mesh, 0, ...[STREAM, LOG, QUEUE].map((kind) => ({ ...kind, filter })))
    for (const n of numbers(3)) {
      await publish(mesh, 1, ['late'], 'orders', { ttl: 1 })
      await publish(mesh, 1, ['unwanted', n])
      await publish(mesh, 1, numbers(5), 'other')
      await mesh.nodes[1]!.stop()
      await mesh.advance(n * 10_000)
      await (await mesh.restart(1)).ready()
    }
    await mesh.advance(20_000)
    for (const one of seen) assert.deepEqual(one, { data: numbers(3), gaps: [] })
  })

  it('when a publisher that it keeps up with crashes and returns without its log', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const seen = await read(mesh, 0, STREAM, LOG, QUEUE)
    for (const n of numbers(3)) {
      await publish(mesh, 1, [n])
      await mesh.advance(1_000)
      mesh.crash(1)
      await mesh.advance(n * 10_000)
      await (await mesh.restart(1)).ready()
    }
    await mesh.advance(70_000)
    for (const one of seen) assert.deepEqual(one, { data: numbers(3), gaps: [] })
  })

  it('when a publisher of other topics overwrites its log during a partition, and then loses it', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const seen = await read(mesh, 0, STREAM, LOG)
    await mesh.advance(1_000)
    // A node that is cut off accepts publications only for a subscriber that it knows.
    readAll(await open(mesh, 1, { delivery: 'at-most-once' }, 'other'))
    mesh.partition([0], [1])
    await publish(mesh, 1, numbers(OVERFLOW), 'other')
    await mesh.advance(70_000)
    mesh.heal()
    await mesh.advance(30_000)
    await mesh.restart(1)
    await mesh.advance(20_000)
    await publish(mesh, 1, [0])
    await mesh.advance(1_000)
    for (const one of seen) assert.deepEqual(one, { data: [0], gaps: [] })
  })

  it('when a publisher crashes after publishing only other topics', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const [seen] = await read(mesh, 0, STREAM)
    await publish(mesh, 2, [0])
    await publish(mesh, 2, [1], 'other')
    await mesh.advance(1_000)
    readAll(await open(mesh, 1, STREAM, '>'))
    await publish(mesh, 2, [2], 'other')
    await mesh.advance(1_000)
    mesh.crash(2)
    await mesh.advance(60_000)
    assert.deepEqual(seen, { data: [0], gaps: [] })
  })
})
