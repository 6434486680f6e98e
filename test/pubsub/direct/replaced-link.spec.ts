import assert from 'node:assert/strict'
import { PUBLISH_SUBSCRIBE } from '../../../protocols/publish-subscribe/constants.ts'
import { collect, createTestMesh, message } from '../mesh.ts'
import { indexOf, payload } from '../slow-link.ts'

async function subscribed(seed: number) {
  const { world, nodes } = await createTestMesh(2, { seed, latency: [20, 150] })
  const [a, b] = [nodes[0]!, nodes[1]!]
  const subscription = b.pubsub.subscribe('frames', { delivery: 'at-most-once' })
  await world.time.run(subscription.ready, 5_000)
  const publish = (bytes: number, index: number) =>
    world.time.run(a.pubsub.publish(message('frames', payload(bytes, index))), 60_000)
  return { world, a, b, publish, received: collect(subscription) }
}

describe('at-most-once publications', () => {
  for (const [bytes, count] of [
    [100, 200],
    [30_000, 40]
  ] as const) {
    it(`of ${bytes} bytes move to a new link whole and in order, although they never pause`, async () => {
      for (let seed = 1; seed <= 5; seed++) {
        const { world, a, b, publish, received } = await subscribed(seed)
        world.setLink(a.name, { bandwidth: 32_000 })
        const former = a.links.to(b.peer, PUBLISH_SUBSCRIBE, 'normal')
        for (let i = 0; i < count; i++) {
          if (i === seed) a.links.moved(b.peer)
          await publish(bytes, i)
          await world.time.advance(20)
        }
        assert.equal(former.closed, true)
        await world.time.advance(50_000)
        assert.deepEqual([received.map(indexOf), a.events], [[...Array(count).keys()], []], `seed ${seed}`)
      }
    })
  }

  it('are reported if their link never opens', async () => {
    const { world, a, b, publish } = await subscribed(1)
    await world.time.run(a.place.network.host.hangUp(b.peer), 5_000)
    world.cut(a.name, b.name)
    await publish(100, 0)
    await world.time.advance(30_000)
    assert.deepEqual(
      a.events.map(({ kind }) => kind),
      ['undelivered']
    )
  })
})
