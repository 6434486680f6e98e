import assert from 'node:assert/strict'
import type { SubscribeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { openInternals } from '../kit/node-internals.ts'
import { numbers } from '../kit/numbers.ts'
import { meetLate } from './late-meeting.ts'
import { readAll, type Seen } from './loops.ts'

const MINUTE = 60_000
const HOURS = 180 * MINUTE
const delivery = 'at-least-once'
const DURABLE = { durable: true, name: 'audit', from: 'now' } as const
const POOL = { queue: 'pool', delivery } as const
const KINDS: SubscribeOptions[] = [
  { delivery },
  DURABLE,
  { from: 'now' },
  { queue: 'once', delivery: 'at-most-once' },
  POOL
]
const PUBLISHER = 0
const SUBSCRIBER = 1
let agents = 0

async function publish(mesh: Mesh, ...values: unknown[]): Promise<void> {
  const shop = await mesh.nodes[PUBLISHER]!.agent(`shop-${agents++}`)
  for (const value of values) await shop.publish('orders', value)
  await mesh.advance(1_000)
}

async function subscribe(mesh: Mesh, kinds = KINDS, node = SUBSCRIBER, name = 'reader'): Promise<Seen[]> {
  const agent = await mesh.nodes[node]!.agent(name)
  const subscriptions = kinds.map((kind) => agent.subscribe('orders', kind))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  return subscriptions.map(readAll)
}

async function isolate(mesh: Mesh, node = PUBLISHER): Promise<void> {
  mesh.partition([node], numbers(mesh.nodes.length).toSpliced(node, 1))
  await mesh.advance(15_000)
}

async function heal(mesh: Mesh): Promise<void> {
  mesh.heal()
  await mesh.advance(40_000)
}

function assertAll(seen: Seen[], data: unknown[]): void {
  assert.deepEqual(seen, Array(seen.length).fill({ data, gaps: [] }))
}

for (const skew of [HOURS, -HOURS, 2 * MINUTE, -2 * MINUTE]) {
  describe(`a subscription's start, with a clock off by ${skew / MINUTE} minutes${Math.abs(skew) < HOURS ? ' [slow]' : ''}`, function () {
    this.timeout(120_000)
    const meshOf = async (nodes: number, skewed?: number): Promise<Mesh> => {
      const mesh = await createMesh({ nodes, disks: true, latency: [1, 20] })
      if (skewed !== undefined) mesh.shiftClock(skewed, skew)
      return mesh
    }

    it('is found by a publisher that hears of it late', async () => {
      await using mesh = await meshOf(2, PUBLISHER)
      await isolate(mesh)
      await publish(mesh, 'old')
      const seen = await subscribe(mesh)
      await publish(mesh, 0, 1)
      await heal(mesh)
      await publish(mesh, 2)
      assertAll(seen, [0, 1, 2])
    })

    it("is not moved by jumps of the publisher's clock", async () => {
      await using mesh = await meshOf(2, PUBLISHER)
      await isolate(mesh)
      await publish(mesh, 'old')
      const seen = await subscribe(mesh)
      await publish(mesh, 0)
      mesh.shiftClock(PUBLISHER, -2 * skew)
      await publish(mesh, 1)
      await heal(mesh)
      assertAll(seen, [0, 1])
    })

    it("is never made later by a jump of the subscriber's clock", async () => {
      await using mesh = await meshOf(2)
      await isolate(mesh)
      await publish(mesh, 'old')
      mesh.shiftClock(SUBSCRIBER, -skew)
      const seen = await subscribe(mesh)
      await publish(mesh, 0, 1)
      mesh.shiftClock(SUBSCRIBER, skew)
      await heal(mesh)
      // A forward jump looks the same as a suspended machine, so it counts as elapsed time.
      assertAll(seen, skew > 0 ? ['old', 0, 1] : [0, 1])
    })

    it('is found in the log of a publisher that has restarted', async () => {
      await using mesh = await meshOf(2, SUBSCRIBER)
      await isolate(mesh)
      await publish(mesh, 'old')
      const seen = await subscribe(mesh, [{ delivery }, DURABLE])
      await publish(mesh, 0, 1)
      await mesh.nodes[PUBLISHER]!.stop()
      await mesh.restart(PUBLISHER)
      await heal(mesh)
      assertAll(seen, [0, 1])
    })

    it('is found within the backlog of another subscription', async () => {
      await using mesh = await meshOf(2, PUBLISHER)
      const first = await subscribe(mesh, [{ delivery }])
      await isolate(mesh)
      await publish(mesh, 'old')
      const second = await subscribe(mesh, [{ delivery }], SUBSCRIBER, 'second')
      await publish(mesh, 0, 1)
      await mesh.advance(MINUTE)
      await heal(mesh)
      assertAll(first, ['old', 0, 1])
      assertAll(second, [0, 1])
    })

    it('is found before the first frame of a publisher that then returns', async () => {
      await using mesh = await meshOf(3, SUBSCRIBER)
      await publish(mesh, 'old')
      const seen = await subscribe(mesh, [{ delivery }])
      await isolate(mesh, SUBSCRIBER)
      await publish(mesh, 0, 1)
      mesh.heal()
      await isolate(mesh)
      await mesh.advance(40_000)
      await heal(mesh)
      await publish(mesh, 2)
      assertAll(seen, [0, 1, 2])
    })

    it('covers a publisher that joined while it was closed', async () => {
      await using mesh = await meshOf(3, SUBSCRIBER)
      await isolate(mesh)
      await subscribe(mesh, [DURABLE])
      await mesh.nodes[SUBSCRIBER]!.stop()
      await heal(mesh)
      await publish(mesh, 0, 1)
      await (await mesh.restart(SUBSCRIBER)).ready()
      const seen = await subscribe(mesh, [DURABLE])
      await mesh.advance(20_000)
      assertAll(seen, [0, 1])
    })

    it('is that of the oldest member of a queue group', async () => {
      await using mesh = await meshOf(3, PUBLISHER)
      await isolate(mesh)
      await publish(mesh, 'old')
      const [older] = await subscribe(mesh, [POOL])
      await publish(mesh, 0)
      mesh.heal()
      mesh.partition([PUBLISHER], [SUBSCRIBER], [2])
      await mesh.advance(15_000)
      const [newer] = await subscribe(mesh, [POOL], 2)
      await publish(mesh, 1)
      mesh.heal()
      await isolate(mesh, SUBSCRIBER)
      await mesh.advance(30_000)
      assert.deepEqual(newer!.data, [1])
      await heal(mesh)
      assert.deepEqual([...older!.data, ...newer!.data].sort(), [0, 1])
    })

    it('includes what a new publisher collected for a vacant queue group', async () => {
      await using mesh = await meshOf(2, PUBLISHER)
      await isolate(mesh)
      const member = (await mesh.nodes[SUBSCRIBER]!.agent('former')).subscribe('orders', POOL)
      await member.ready
      await member.close()
      await heal(mesh)
      await publish(mesh, 0, 1)
      await mesh.advance(MINUTE)
      const seen = await subscribe(mesh, [POOL], PUBLISHER)
      await mesh.advance(2_000)
      assertAll(seen, [0, 1])
    })

    it('is the oldest entry of an unread log once its replicated position has moved to another node [slow]', async () => {
      await using mesh = await createMesh({ nodes: 4, disks: true, latency: [1, 20], controlPlane: { voters: [3] } })
      const kinds = [{ durable: 'replicated', name: 'audit', from: 'now' } as const]
      mesh.shiftClock(SUBSCRIBER, skew)
      mesh.shiftClock(2, -skew)
      await isolate(mesh)
      await publish(mesh, 'old')
      await subscribe(mesh, kinds)
      await mesh.nodes[SUBSCRIBER]!.stop()
      await publish(mesh, 0, 1)
      const seen = await subscribe(mesh, kinds, 2)
      await heal(mesh)
      assertAll(seen, ['old', 0, 1])
    })

    it('is found over real sockets [slow]', async () => {
      await using publisher = await openInternals()
      await using subscriber = await openInternals()
      publisher.clock.ahead = skew
      await meetLate(publisher.node, subscriber.node)
    })

    for (const isLate of [false, true]) {
      it(`reaches publishers outside the view by ${isLate ? 'anti-entropy' : 'a flood'} [slow]`, async () => {
        const nodes = numbers(8).map(() => ({ limits: { members: 2 } }))
        await using mesh = await createMesh({ nodes, ready: false, latency: [1, 20] })
        mesh.shiftClock(7, skew)
        await mesh.advance(5_000)
        const reader = await mesh.nodes[7]!.agent('reader')
        const shops = await Promise.all(numbers(7).map((i) => mesh.nodes[i]!.agent('shop')))
        if (isLate) await isolate(mesh, 7)
        // Broadcasts do not serve a leading wildcard.
        const subscription = reader.subscribe('*', { delivery })
        await subscription.ready
        const { data, gaps } = readAll(subscription)
        for (const [i, shop] of shops.entries()) await shop.publish('orders', i)
        await heal(mesh)
        assertAll([{ data: data.toSorted(), gaps }], numbers(7))
      })
    }
  })
}
