import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { record } from '../kit/record.ts'

const ENCRYPTED = { encrypt: true } as const
const [RELAY, PUBLISHER, READER] = [0, 1, 2]

async function read(mesh: Mesh, node: number): Promise<unknown[]> {
  const subscription = (await mesh.nodes[node]!.agent('reader')).subscribe('orders.>', { delivery: 'at-most-once' })
  await subscription.ready
  const seen: unknown[] = []
  const loop = async (): Promise<void> => {
    for await (const { data } of subscription) seen.push(data)
  }
  loop().catch((error) => seen.push(error))
  return seen
}

/** The reader has never been connected with the publisher, whose broadcasts reach it through the relay. */
async function strangers() {
  const nodes = numbers(3).map(() => ({ logger: false as const, limits: { directFanout: 1 } }))
  const mesh = await createMesh({ nodes, ready: false, latency: [20, 20] })
  mesh.partition([PUBLISHER], [READER])
  await mesh.advance(2_000)
  await read(mesh, RELAY)
  const seen = await read(mesh, READER)
  const publisher = mesh.nodes[PUBLISHER]!
  const shop = await publisher.agent('shop')
  await mesh.advance(4_000)
  const events = record(mesh.nodes[READER]!.events())
  const isConnected = (): boolean =>
    mesh.nodes[READER]!.peers().some(({ peerId, transport }) => peerId === String(publisher.peerId) && transport)
  assert.ok(!isConnected())
  return { mesh, shop, seen, isConnected, refused: () => events.all.filter(({ kind }) => kind === 'refused') }
}

describe('an at-most-once subscription that lacks a key', () => {
  for (const outage of [10_000, 55_000]) {
    it(`waits ${outage} ms for a publisher that it has never been connected with`, async () => {
      const { mesh, shop, seen, refused } = await strangers()
      await using _ = mesh
      for (const n of numbers(3)) await shop.publish('orders.new', n, ENCRYPTED)
      await mesh.advance(outage)
      assert.deepEqual(seen, [])
      mesh.heal()
      await mesh.advance(20_000)
      assert.deepEqual([seen, refused()], [numbers(3), []])
    })
  }

  it('waits for a publisher that is cut off between the first connection and its hello [fast]', async () => {
    const { mesh, shop, seen, isConnected, refused } = await strangers()
    await using _ = mesh
    mesh.heal()
    for (let ms = 0; ms < 30_000 && !isConnected(); ms += 5) await mesh.advance(5)
    assert.ok(isConnected())
    mesh.partition([PUBLISHER], [READER])
    for (const n of numbers(3)) await shop.publish('orders.new', n, ENCRYPTED)
    await mesh.advance(10_000)
    assert.deepEqual(seen, [])
    mesh.heal()
    await mesh.advance(20_000)
    assert.deepEqual([seen, refused()], [numbers(3), []])
  })

  it('waits for a distant publisher whose many keys take longer than the wait budget', async () => {
    await using mesh = await createMesh({ nodes: 2, latency: [100, 100] })
    const seen = await read(mesh, 1)
    const shop = await mesh.nodes[0]!.agent('shop')
    await mesh.advance(6_000)
    for (const n of numbers(50)) await shop.publish(`orders.${n}`, n, ENCRYPTED)
    await mesh.advance(20_000)
    assert.deepEqual(seen, numbers(50))
  })

  it('waits once for all publications of a publisher that never answers', async () => {
    const { mesh, shop, seen, refused } = await strangers()
    await using _ = mesh
    for (const n of numbers(5)) await shop.publish(`orders.${n}`, n, ENCRYPTED)
    await shop.publish('orders.new', 'plain')
    await mesh.advance(90_000)
    assert.deepEqual(seen, ['plain'])
    assert.ok(refused().length > 0)
  })

  it('does not wait while it has a publication of another publisher', async () => {
    const { mesh, shop, seen } = await strangers()
    await using _ = mesh
    await shop.publish('orders.new', 'secret', ENCRYPTED)
    await mesh.advance(10_000)
    await (await mesh.nodes[RELAY]!.agent('market')).publish('orders.new', 'other')
    await mesh.advance(1_000)
    assert.deepEqual(seen, ['other'])
  })

  it('does not wait for a publisher that has left', async () => {
    const { mesh, shop, seen } = await strangers()
    await using _ = mesh
    await shop.publish('orders.new', 'secret', ENCRYPTED)
    await shop.publish('orders.new', 'plain')
    await mesh.advance(1_000)
    await mesh.nodes[PUBLISHER]!.stop()
    await mesh.advance(6_000)
    assert.deepEqual(seen, ['plain'])
  })
})
