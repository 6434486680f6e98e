import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'
import { readAll } from '../loops.ts'

type Delivery = 'at-most-once' | 'at-least-once'

const SEEDS = Array.from({ length: Number(process.env.SEEDS ?? 8) }, (_, i) => i + 1)
const NODES = 16
const PUBLISHERS = 4
/** Long enough for the nodes to close their connections outside the overlay. */
const THINNING_MS = 60_000
/** Long enough for no broadcast to be in flight. A new subscription may get those that are. */
const QUIET_MS = 3_000

/** Most nodes subscribe at once, so gossip about them is paced and the publishers learn of them after `ready`. */
async function scenario(seed: number, delivery: Delivery, { skew = 0, restart = false } = {}): Promise<void> {
  const { random } = seededRng(`sparse ${seed}`)
  const nodes = Array.from({ length: NODES }, () => ({ overlay: { type: 'hyparview' as const } }))
  await using mesh = await createMesh({ nodes, seed, latency: [1, 20] })
  for (let i = 0; i < PUBLISHERS; i++) mesh.shiftClock(i, i % 2 === 0 ? skew : -skew)
  await mesh.advance(THINNING_MS)
  const publishers = await Promise.all(mesh.nodes.slice(0, PUBLISHERS).map((node, i) => node.agent(`publisher-${i}`)))
  let published = 0
  const publish = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      const number = published++
      await publishers[number % PUBLISHERS]!.publish('news', number)
      await mesh.advance(random() * 30)
    }
  }
  await publish(2 * PUBLISHERS)
  await mesh.advance(QUIET_MS)
  if (restart) {
    await mesh.nodes[NODES - 1]!.stop()
    await (await mesh.restart(NODES - 1)).ready()
  }

  const subscribed = mesh.nodes.map(async (node, i) => {
    const subscription = (await node.agent(`listener-${i}`)).subscribe('news', { delivery })
    await subscription.ready
    return subscription
  })
  const readers = (await Promise.all(subscribed)).map(readAll)
  const first = published
  await publish(6 * PUBLISHERS)
  await mesh.advance(10_000)

  const expected = [...Array(published).keys()].slice(first)
  for (const [i, { data }] of readers.entries()) {
    const byPublisher = (a, b) => (a % PUBLISHERS) - (b % PUBLISHERS)
    assert.deepEqual(data.toSorted(byPublisher), expected.toSorted(byPublisher), `seed ${seed}, node ${i}`)
  }
}

for (const delivery of ['at-most-once', 'at-least-once'] as const) {
  describe(`a new ${delivery} subscription in a sparse overlay gets every later publication in order, and no earlier one`, function () {
    this.timeout(300_000)
    for (const { seeds, label } of seedTiers(SEEDS, 1)) {
      it(`before its publishers know it ${label}`, async () => {
        for (const seed of seeds) await scenario(seed, delivery)
      })

      it(`from publishers with fast and slow clocks ${label}`, async () => {
        for (const seed of seeds) await scenario(seed, delivery, { skew: seed % 2 === 0 ? 5_000 : 10_800_000 })
      })

      it(`on a node that has just started ${label}`, async () => {
        for (const seed of seeds) await scenario(seed, delivery, { restart: true })
      })
    }
  })
}
