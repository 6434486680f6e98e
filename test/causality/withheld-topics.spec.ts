import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../src/testing/index.ts'
import type { Mesh } from '../../src/testing/mesh.ts'

const SEEDS = [1, 2, 3]
const KINDS = {
  unreliable: { delivery: 'at-most-once' },
  reliable: { delivery: 'at-least-once' }
} as const
type Kind = keyof typeof KINDS

const RULES = (['publish', 'subscribe'] as const).map((action) => ({
  effect: 'allow' as const,
  action,
  from: '*',
  to: '>'
}))

/** Node 0 publishes. Node 1 never learns that it is denied a topic. */
async function start(seed: number, directFanout = 32): Promise<Mesh> {
  const options = { logger: false as const, zone: 'eu', limits: { directFanout } }
  const mesh = await createMesh({ nodes: [options, options, options, options], seed, latency: [2, 30] })
  for (const node of mesh.nodes) node.authority.use(RULES)
  return mesh
}

function deny({ nodes }: Mesh, to: string): void {
  nodes[0]!.authority.use([...RULES, { effect: 'deny', action: 'subscribe', from: String(nodes[1]!.peerId), to }])
}

async function read(mesh: Mesh, node: number, topic: string, kind: Kind, received: unknown[] = []): Promise<unknown[]> {
  const agent = await mesh.nodes[node]!.agent(`${topic.replace('.', '-')}-${node}`)
  void (async () => {
    for await (const { data } of agent.subscribe(topic, KINDS[kind])) received.push(data)
  })().catch(() => {})
  return received
}

async function setUp(mesh: Mesh, denied: [string, Kind], allowed: [string, Kind]) {
  const gaps: unknown[] = []
  void (async () => {
    for await (const event of mesh.nodes[1]!.events()) if (event.kind === 'causal-gap') gaps.push(event)
  })()
  const leaked = await read(mesh, 1, ...denied)
  const received = await read(mesh, 1, ...allowed)
  for (const node of [2, 3]) await read(mesh, node, ...denied)
  const shop = await mesh.nodes[0]!.agent('shop')
  await mesh.advance(5_000)
  const sent: number[] = []
  const publish = async (count: number, pause: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      await mesh.run(Promise.all([denied, allowed].map(([topic]) => shop.publish(topic, sent.length))))
      sent.push(sent.length)
      await mesh.advance(pause)
    }
  }
  return { gaps, leaked, received, sent, publish }
}

describe('a subscriber that only the publisher denies a topic', () => {
  for (const seed of SEEDS) {
    for (const denied of ['unreliable', 'reliable'] as const) {
      for (const allowed of ['unreliable', 'reliable'] as const) {
        for (const outage of [0, 10_000]) {
          it(`keeps up with ${allowed} delivery beside a topic with ${denied} delivery (outage ${outage} ms, seed ${seed})`, async () => {
            await using mesh = await start(seed)
            const { gaps, received, sent, publish } = await setUp(mesh, ['secret', denied], ['news', allowed])
            await publish(3, 200)
            deny(mesh, 'secret')
            if (outage > 0) {
              mesh.partition([1], [0, 2, 3])
              await publish(100, outage / 100)
              mesh.heal()
              await mesh.advance(5_000)
            }
            await publish(300, 5)
            await mesh.advance(1_000)
            assert.deepEqual(received, sent)
            assert.deepEqual(gaps, [])
          })
        }
      }
    }

    for (const outage of [3_000, 5_000, 10_000, 30_000]) {
      it(`catches up on only the allowed broadcasts (outage ${outage} ms, seed ${seed})`, async () => {
        await using mesh = await start(seed, 0)
        // Both topics use one channel, so they share packets.
        const { gaps, leaked, received, sent, publish } = await setUp(
          mesh,
          ['shop.secret', 'unreliable'],
          ['shop.news', 'unreliable']
        )
        await publish(3, 200)
        mesh.partition([1], [0, 2, 3])
        await publish(200, outage / 200)
        deny(mesh, 'shop.secret')
        mesh.heal()
        await mesh.advance(15_000)
        assert.deepEqual(leaked, [0, 1, 2])
        assert.deepEqual(received, sent)
        assert.deepEqual(gaps, [])
      })
    }

    it(`still waits for the publication that a withheld one follows (seed ${seed})`, async () => {
      await using mesh = await start(seed)
      const received = await read(mesh, 1, 'news', 'unreliable', await read(mesh, 1, 'secret', 'unreliable'))
      for (const node of [0, 3]) await read(mesh, node, 'secret', 'unreliable')
      const shop = await mesh.nodes[0]!.agent('shop')
      const supplier = await mesh.nodes[2]!.agent('supplier')
      deny(mesh, 'secret')
      await mesh.advance(5_000)
      await shop.publish('news', 'first')
      mesh.block(2, 1)
      await supplier.publish('secret', 'cause')
      await mesh.advance(300)
      await shop.publish('secret', 'withheld')
      await shop.publish('news', 'effect')
      await mesh.advance(700)
      mesh.heal()
      await mesh.advance(4_000)
      assert.deepEqual(received, ['first', 'cause', 'effect'])
    })
  }
})

describe('a subscriber that is allowed by its zone', () => {
  for (const seed of SEEDS) {
    it(`catches up on every broadcast (seed ${seed})`, async () => {
      await using mesh = await start(seed, 0)
      mesh.nodes[0]!.authority.use(RULES.map((rule) => ({ ...rule, zone: 'eu' })))
      const { received, sent, publish } = await setUp(mesh, ['frames', 'unreliable'], ['news', 'unreliable'])
      mesh.partition([1], [0, 2, 3])
      await mesh.advance(30_000)
      await publish(20, 100)
      mesh.heal()
      await mesh.advance(15_000)
      assert.deepEqual(received, sent)
    })
  }
})

describe('a subscriber whose link has overflowed', () => {
  for (const seed of SEEDS) {
    it(`does not wait for the last dropped publication (seed ${seed})`, async () => {
      await using mesh = await start(seed)
      const { gaps, leaked: frames, received } = await setUp(mesh, ['frames', 'unreliable'], ['news', 'reliable'])
      const camera = await mesh.nodes[0]!.agent('camera')
      await camera.publish('frames', 0)
      await mesh.advance(500)
      mesh.partition([1], [0, 2, 3])
      await mesh.advance(12_000)
      // Each fills a batch, so it is dropped before its sequence number is committed.
      for (let i = 0; i < 80; i++) await mesh.run(camera.publish('frames', randomBytes(400_000)))
      mesh.heal()
      await mesh.advance(8_000)
      assert.ok(frames.length < 80)
      await mesh.run(camera.publish('news', 'after'))
      await mesh.advance(1_000)
      assert.deepEqual(received, ['after'])
      assert.deepEqual(gaps, [])
    })
  }
})
