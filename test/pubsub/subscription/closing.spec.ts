import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'

const delivery = 'at-least-once'

/** Node 2 then lacks a publication of node 0, on which the next publication of node 1 depends. */
async function withMissingPredecessor(mesh: Mesh) {
  const [first, second, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
  const got: unknown[] = []
  const subscription = reader!.subscribe('news.>', ({ data }) => void got.push(data))
  await Promise.all([subscription.ready, second!.subscribe('news.cause', () => {}).ready])
  mesh.partition([0], [2])
  await first!.publish('news.cause', 'cause')
  await mesh.advance(200)
  return { publisher: second!, subscription, got }
}

describe('a publication that causal order holds back', () => {
  it('is handled before its subscription closes', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const { publisher, subscription, got } = await withMissingPredecessor(mesh)
    await publisher.publish('news.effect', 'effect')
    await mesh.advance(1_000)
    assert.deepEqual(got, [])
    const closed = subscription.close()
    await mesh.advance(1_000)
    mesh.heal()
    await closed
    assert.equal(got.at(-1), 'effect')
  })

  it('does not time out while it waits for a crashed publisher', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const { publisher, got } = await withMissingPredecessor(mesh)
    mesh.crash(0, { silent: true })
    const from = mesh.now
    const { subscribers } = await publisher.publish('news.effect', 'effect', { delivery })
    assert.deepEqual([subscribers, got, mesh.now - from >= 5_000], [1, ['effect'], true])
  })
})

describe('an at-least-once publication', () => {
  it('waits for a full queue although a subscription with from has answered', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [shop, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
    await reader!.subscribe('orders', () => {}, { from: 'now' }).ready
    await using full = reader!.subscribe('orders', { maxQueue: { messages: 2 } })
    await full.ready
    for (let i = 0; i < 3; i++) await Promise.all([shop!.publish('orders', i), mesh.advance(100)])
    await assert.rejects(shop!.publish('orders', 3, { delivery }), { code: 'ERR_TIMEOUT' })
  })
})

describe('a subscription that closes while a publication is on its way', () => {
  for (const [options, expected] of [
    [{ delivery }, 1],
    [{ waitFor: { subscribers: 2 } }, 'ERR_NO_RESPONDERS']
  ] as const) {
    it(`gives ${expected} for ${JSON.stringify(options)}`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const [shop, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
      const [staying, leaving] = [reader!.subscribe('orders', () => {}), reader!.subscribe('orders', () => {})]
      await Promise.all([staying.ready, leaving.ready])
      const published = shop!.publish('orders', 1, options).then(
        ({ subscribers }) => subscribers,
        ({ code }) => code
      )
      await leaving.close()
      assert.equal(await published, expected)
    })
  }
})

describe('a stop', () => {
  it('reports the backlog that a sleeping publisher has for a handler', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const [shop, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
    await reader!.subscribe('orders', () => mesh.sleep(2_000), { maxQueue: { messages: 2 } }).ready
    for (let i = 0; i < 10; i++) await Promise.all([shop!.publish('orders', i), mesh.advance(100)])
    mesh.pause(0)
    await mesh.advance(6_000)
    await mesh.nodes[1]!.stop()
    const letters = await Array.fromAsync((await mesh.restart(1)).deadLetters.list())
    assert.deepEqual(
      letters.map(({ code }) => code),
      ['ERR_GAP']
    )
    mesh.resume(0)
  })

  it('rejects if a full disk loses what its own durable subscription has not read', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true })
    const shop = await mesh.nodes[0]!.agent('shop')
    await shop.subscribe('orders', { durable: true, name: 'audit' }).ready
    await shop.publish('orders', 1, { durable: true })
    await mesh.advance(1_000)
    mesh.disk(0).capacity = 0
    await shop.publish('orders', 2)
    await mesh.advance(1_000)
    await assert.rejects(
      mesh.nodes[0]!.stop(),
      ({ code, details }) => code === 'ERR_ABANDONED' && details.publications > 0
    )
  })
})

describe('a stop without a disk', () => {
  it('rejects if no member has confirmed the work that it was sent', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [shop, worker] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
    await worker!.subscribe('orders', () => {}, { queue: 'pool' }).ready
    await shop!.publish('orders', 1)
    await mesh.advance(1_000)
    mesh.pause(1)
    await shop!.publish('orders', 2)
    await assert.rejects(mesh.nodes[0]!.stop(), { code: 'ERR_ABANDONED' })
    mesh.resume(1)
  })
})
