import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { record } from '../kit/record.ts'

const NODES = 8
const CROWDED = { limits: { members: 2 } }
const SPARSE = { overlay: { type: 'hyparview', activeView: 3 } } as const

async function meshOf(seed: number, options: object = CROWDED): Promise<Mesh> {
  const nodes = numbers(NODES).map(() => ({ logger: false as const, ...options }))
  const mesh = await createMesh({ nodes, seed, ready: false, latency: [2, 30] })
  await mesh.advance(6_000)
  return mesh
}

/** The last node publishes and all others subscribe, so a view of two omits most subscribers. */
async function topicOn(mesh: Mesh, pattern = 'orders.new') {
  const seen = numbers(NODES - 1).map((): unknown[] => [])
  for (const [node, list] of seen.entries()) {
    const subscription = (await mesh.nodes[node]!.agent('reader')).subscribe(pattern, { delivery: 'at-most-once' })
    await subscription.ready
    const loop = async (): Promise<void> => {
      for await (const { data } of subscription) list.push(data.n)
    }
    loop().catch((error) => list.push(error))
  }
  const shop = await mesh.nodes.at(-1)!.agent('shop')
  await mesh.advance(4_000)
  const known = mesh.nodes
    .at(-1)!
    .peers()
    .map(({ peerId }) => String(peerId))
  const stranger = mesh.nodes.findIndex(({ peerId }) => !known.includes(String(peerId)))
  let published = 0
  return {
    seen,
    stranger,
    async publish(count: number, pause: number, options = {}, padding?: Uint8Array): Promise<void> {
      for (const _ of numbers(count)) {
        await shop.publish('orders.new', { n: published++, padding }, options)
        await mesh.advance(pause)
      }
    },
    assertComplete(): void {
      for (const [node, list] of seen.entries()) assert.deepEqual(list, numbers(published), `node ${node}`)
    }
  }
}

function cutOff(mesh: Mesh, ...nodes: number[]): void {
  mesh.partition(
    nodes,
    numbers(NODES).filter((node) => !nodes.includes(node))
  )
}

async function heal(mesh: Mesh): Promise<void> {
  mesh.heal()
  await mesh.advance(25_000)
}

for (const seed of [1, 2, 3]) {
  describe(`at-most-once subscriptions outside the view, seed ${seed}${seed > 1 ? ' [slow]' : ''}`, () => {
    for (const side of ['publisher', 'subscriber']) {
      it(`continue through an outage of the ${side}`, async () => {
        await using mesh = await meshOf(seed)
        const topic = await topicOn(mesh)
        await topic.publish(3, 700)
        cutOff(mesh, side === 'publisher' ? NODES - 1 : topic.stranger)
        await topic.publish(30, 1_000)
        mesh.heal()
        await topic.publish(10, 1_000)
        topic.assertComplete()
      })

      for (const pattern of ['orders.new', '*.new']) {
        it(`get a burst on ${pattern} that began and ended in a long outage of the ${side} [slow]`, async () => {
          await using mesh = await meshOf(seed)
          const topic = await topicOn(mesh, pattern)
          cutOff(mesh, side === 'publisher' ? NODES - 1 : topic.stranger)
          await topic.publish(150, 10)
          await mesh.advance(55_000)
          await heal(mesh)
          topic.assertComplete()
        })
      }
    }

    it('continue in a sparse overlay whose publisher has declared them dead [slow]', async () => {
      await using mesh = await meshOf(seed, SPARSE)
      const topic = await topicOn(mesh, '*.new')
      cutOff(mesh, NODES - 1)
      await mesh.advance(45_000)
      await topic.publish(5, 1_000)
      await heal(mesh)
      topic.assertComplete()
    })

    it('get the publications of a node that is cut off right after its start [slow]', async () => {
      await using mesh = await meshOf(seed)
      const { seen } = await topicOn(mesh)
      await mesh.restart(NODES - 1)
      const node = mesh.nodes.at(-1)!
      await node.ready()
      const shop = await node.agent('shop')
      cutOff(mesh, NODES - 1)
      for (const n of numbers(10)) {
        await shop.publish('orders.new', { n })
        await mesh.advance(1_000)
      }
      await heal(mesh)
      for (const list of seen) assert.deepEqual(list, numbers(10))
    })

    it('continue after the mesh was split in half [slow]', async () => {
      await using mesh = await meshOf(seed)
      const topic = await topicOn(mesh)
      cutOff(mesh, 0, 1, 2, NODES - 1)
      await topic.publish(30, 1_000)
      await heal(mesh)
      await mesh.advance(55_000)
      topic.assertComplete()
    })

    it('wait for the key of a publication that arrived just before the outage [slow]', async () => {
      await using mesh = await meshOf(seed)
      const topic = await topicOn(mesh)
      await topic.publish(1, 30, { encrypt: true })
      cutOff(mesh, NODES - 1)
      await topic.publish(10, 1_000, { encrypt: true })
      await heal(mesh)
      topic.assertComplete()
    })

    it('get a publication that is too large to broadcast, if the rules allow it [slow]', async () => {
      await using mesh = await meshOf(seed)
      const topic = await topicOn(mesh)
      mesh.nodes.at(-1)!.authority.use([
        { effect: 'allow', action: '*', from: '*', to: '>' },
        { effect: 'deny', action: 'subscribe', from: String(mesh.nodes[topic.stranger]!.peerId), to: '>' }
      ])
      cutOff(mesh, NODES - 1)
      await topic.publish(1, 10_000, {}, randomBytes(300_000))
      await heal(mesh)
      assert.deepEqual(
        topic.seen,
        numbers(NODES - 1).map((node) => (node === topic.stranger ? [] : [0]))
      )
    })

    it('get the newest publications if the history overflows, and the rest is reported [slow]', async () => {
      await using mesh = await meshOf(seed)
      const { publish, seen, stranger } = await topicOn(mesh)
      const events = record(mesh.nodes.at(-1)!.events())
      cutOff(mesh, stranger)
      await publish(50, 400, {}, randomBytes(200_000))
      // The overlay itself can still supply recent broadcasts.
      await mesh.advance(38_000)
      await heal(mesh)
      assert.deepEqual(seen[stranger], numbers(50).slice(-Math.floor((8 * 2 ** 20) / 200_000)))
      const peer = String(mesh.nodes[stranger]!.peerId)
      assert.ok(events.all.some((event) => event.kind === 'undelivered' && String(event.peer) === peer))
    })

    it('report the loss if they cannot connect to the publisher [slow]', async () => {
      await using mesh = await meshOf(seed)
      const { publish, seen, stranger } = await topicOn(mesh)
      const events = record(mesh.nodes[stranger]!.events())
      cutOff(mesh, stranger)
      await publish(1, 40_000)
      mesh.heal()
      mesh.partition([stranger], [NODES - 1])
      // A publisher that was once connected is awaited for the resume timeout.
      await mesh.advance(100_000)
      assert.deepEqual(seen[stranger], [])
      assert.ok(events.all.some(({ kind }) => kind === 'lost'))
    })
  })
}

describe('at-most-once subscriptions in a large mesh that splits in half [slow]', () => {
  for (const [name, options] of Object.entries({ crowded: CROWDED, sparse: SPARSE })) {
    for (const seed of numbers(12)) {
      it(`continue soon after it has healed (${name}, seed ${seed})`, async () => {
        await using mesh = await meshOf(seed, options)
        const topic = await topicOn(mesh)
        cutOff(mesh, 0, 1, 2, NODES - 1)
        await topic.publish(seed % 2 === 0 ? 20 : 55, 1_000)
        mesh.heal()
        await topic.publish(6, 1_000)
        topic.assertComplete()
      })
    }
  }
})
