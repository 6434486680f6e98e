import assert from 'node:assert/strict'
import type { MeshError, Message, Node, Subscription } from '../../src/index.ts'
import type { Mesh, MeshOptions, SimulatedNodeOptions } from '../../src/testing/index.ts'
import { eventsOf, withMesh } from '../agent/fixtures.ts'
import { numbers } from '../kit/numbers.ts'

const ROTATION = { rotateAfter: 2_000, overlap: 2_000, clockSkew: 500 }
const STRICT = { security: { ...ROTATION, policy: [{ type: 'pay', sign: true }] } }
/** Long enough for the key in use to expire and be deleted. */
const EXPIRY = 7_000
const SIGNED = { type: 'pay', sign: true, encrypt: true, durable: true } as const
const DURABLE = { durable: true, name: 'ledger', from: 'start' } as const
const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const MINUTE = 60_000

function withNodes(count: number, work: (mesh: Mesh) => Promise<void>, more: Partial<MeshOptions> = {}): Promise<void> {
  return withMesh({ nodes: numbers(count).map((): SimulatedNodeOptions => STRICT), disks: true, ...more }, work)
}

async function subscribe(mesh: Mesh, i: number, options: object, name = 'ledger'): Promise<Subscription> {
  const subscription = (await mesh.run(mesh.nodes[i]!.agent(name))).subscribe('payments', options)
  await mesh.run(subscription.ready)
  return subscription
}

/** Records each message's data, and the code and reason of each error. It starts a new loop after an error. */
function read(subscription: Subscription): unknown[] {
  const seen: unknown[] = []
  const loop = async (): Promise<void> => {
    for await (const { data } of subscription) seen.push(data)
  }
  const failed = ({ code, details }: MeshError): void => {
    seen.push(details?.['reason'] === undefined ? code : `${code} ${details['reason']}`)
    loop().catch(failed)
  }
  loop().catch(failed)
  return seen
}

async function publisherOn(mesh: Mesh, i = 0): Promise<(data: unknown, options?: object) => Promise<unknown>> {
  const till = await mesh.run(mesh.nodes[i]!.agent('till'))
  return (data, options = SIGNED) => mesh.run(till.publish('payments', data, options))
}

const keyOf = (node: Node): string => node.keys.list().find(({ agent, inUse }) => agent === 'till' && inUse)!.id

describe('publications whose signing key has expired', () => {
  const backlogs: Record<string, [subscribe: object, publish?: object]> = {
    'an at-most-once queue': [AT_MOST_ONCE],
    'a spill file': [{ overflow: 'spill-to-disk', maxQueue: { messages: 2 } }],
    'an at-least-once queue': [{ delivery: 'at-least-once' }],
    'a queue group': [{ queue: 'tellers', delivery: 'at-least-once' }],
    'a total-order log': [DURABLE, { ordering: 'total' }]
  }
  for (const [backlog, [options, publishing]] of Object.entries(backlogs)) {
    it(`are delivered from ${backlog}`, async () => {
      const controlPlane = publishing && { controlPlane: { voters: [0] } }
      const work = async (mesh: Mesh): Promise<void> => {
        const subscription = await subscribe(mesh, 1, options)
        const pay = await publisherOn(mesh)
        for (const i of numbers(6)) {
          await pay(i, { ...SIGNED, ...publishing })
          if (i % 3 === 2) await mesh.advance(EXPIRY)
        }
        const seen = read(subscription)
        await mesh.advance(2_000)
        assert.deepEqual(seen, numbers(6))
      }
      await withNodes(2, work, controlPlane)
    })
  }

  it('are delivered from a log after both nodes have restarted, under a rule that names the key', async () => {
    await withNodes(2, async (mesh) => {
      await (await subscribe(mesh, 1, DURABLE)).close()
      await (await publisherOn(mesh))(1)
      const key = keyOf(mesh.nodes[0]!)
      mesh.crash(0)
      await mesh.advance(EXPIRY)
      for (const i of [0, 1]) await mesh.restart(i)
      assert.deepEqual(mesh.nodes[0]!.keys.list(), [])
      mesh.nodes[1]!.authority.use([
        { effect: 'allow', action: 'publish', from: key, to: 'payments' },
        { effect: 'allow', action: 'host', from: '*', to: '*' },
        { effect: 'allow', action: 'subscribe', from: '*', to: 'payments' }
      ])
      const { value } = await mesh.run((await subscribe(mesh, 1, DURABLE))[Symbol.asyncIterator]().next())
      const { data, security } = value as Message
      assert.deepEqual([data, security!.key, mesh.nodes[1]!.keys.verify(security!.proof!).key], [1, key, key])
    })
  })

  it('are delivered after waiting at the publisher of a slow subscription', async () => {
    await withNodes(2, async (mesh) => {
      const subscription = await subscribe(mesh, 1, { delivery: 'at-least-once', maxQueue: { messages: 8 } })
      const till = await mesh.run(mesh.nodes[0]!.agent('till'))
      const published: Promise<unknown>[] = []
      for (const i of numbers(100)) {
        published.push(till.publish('payments', i, { type: 'pay', sign: true }))
        await mesh.advance(5)
      }
      const loop = subscription[Symbol.asyncIterator]()
      for (const i of numbers(100)) {
        if (i < 8) await mesh.advance(20_000)
        assert.equal((await mesh.run(loop.next())).value.data, i)
      }
      await Promise.all(published)
    })
  })

  it('are delivered from the log after a partition [slow]', async () => {
    await withNodes(2, async (mesh) => {
      const seen = read(await subscribe(mesh, 1, { delivery: 'at-least-once' }))
      const pay = await publisherOn(mesh)
      await pay(0)
      await mesh.advance(1_000)
      mesh.partition([0], [1])
      await pay(1)
      await mesh.advance(2 * MINUTE)
      mesh.heal()
      await mesh.advance(MINUTE)
      assert.deepEqual(seen, [0, 1])
    })
  })

  it('are delivered in total order after their publisher is gone for good', async () => {
    const work = async (mesh: Mesh): Promise<void> => {
      await (await publisherOn(mesh))(1, { ...SIGNED, encrypt: false, ordering: 'total' })
      mesh.crash(0)
      await mesh.advance(EXPIRY)
      const seen = read(await subscribe(mesh, 1, DURABLE))
      await mesh.advance(2_000)
      assert.deepEqual(seen, [1])
    }
    await withNodes(2, work, { controlPlane: { voters: [1] } })
  })

  it('are delivered when a dead letter is replayed', async () => {
    await withNodes(2, async (mesh) => {
      const subscription = await subscribe(mesh, 1, { queue: 'tellers', delivery: 'at-least-once' })
      await (await publisherOn(mesh))(1)
      const { deadLetters } = mesh.nodes[0]!
      for (const _ of numbers(4)) {
        const loop = subscription[Symbol.asyncIterator]()
        await mesh.run(loop.next())
        await loop.return!()
      }
      await mesh.advance(EXPIRY)
      const [letter] = await mesh.run(Array.fromAsync(deadLetters.list()))
      const seen = read(subscription)
      await mesh.run(deadLetters.replay(letter!.id))
      assert.deepEqual(seen, [1])
    })
  })

  it('are refused as live traffic', async () => {
    await withNodes(2, async (mesh) => {
      const events = eventsOf(mesh, 1)
      const live = read(await subscribe(mesh, 1, AT_MOST_ONCE))
      const acknowledged = read(await subscribe(mesh, 1, { delivery: 'at-least-once' }))
      // The publisher keeps signing with a key that has long expired for the reader.
      mesh.shiftClock(1, 5 * MINUTE)
      await (await publisherOn(mesh))(1, { ...SIGNED, encrypt: false })
      await mesh.advance(1_000)
      assert.deepEqual([live, acknowledged], [[], ['ERR_GAP invalid-key']])
      assert.ok(events.some((event) => 'reason' in event && event.reason === 'invalid-key'))
    })
  })
})

describe('publications whose key is revoked', () => {
  const PROTECTIONS = [{ sign: true }, { authenticate: true }, { encrypt: true }]

  it('are withheld from subscriptions that have queued them and cached their keys', async () => {
    await withMesh({ nodes: 2, disks: true }, async (mesh) => {
      const kinds = [
        AT_MOST_ONCE,
        { delivery: 'at-least-once' },
        DURABLE,
        { queue: 'tellers', delivery: 'at-least-once' }
      ]
      const subscriptions: Subscription[] = []
      for (const options of kinds) subscriptions.push(await subscribe(mesh, 1, options))
      const early = read(await subscribe(mesh, 1, AT_MOST_ONCE))
      const pay = await publisherOn(mesh)
      for (const protection of PROTECTIONS) await pay('old', { ...protection, durable: true })
      await mesh.advance(1_000)
      assert.equal(early.length, PROTECTIONS.length)
      await mesh.run(mesh.nodes[0]!.keys.revoke(keyOf(mesh.nodes[0]!)))
      for (const protection of PROTECTIONS) await pay('new', { ...protection, durable: true })
      await mesh.advance(1_000)
      const [live, ...acknowledged] = subscriptions.map(read)
      await mesh.advance(2_000)
      assert.deepEqual(live, ['new', 'new', 'new'])
      for (const seen of acknowledged) assert.deepEqual(seen, ['ERR_GAP revoked', 'new', 'new', 'new'])
      assert.deepEqual(
        subscriptions.map((subscription) => subscription.stats().dropped),
        [3, 3, 3, 3]
      )
    })
  })

  it('are withheld from a later node, if the key had expired and its host has restarted', async () => {
    await withNodes(2, async (mesh) => {
      mesh.crash(1)
      const pay = await publisherOn(mesh)
      for (const protection of PROTECTIONS) await pay('old', { ...protection, durable: true })
      const key = keyOf(mesh.nodes[0]!)
      await mesh.advance(EXPIRY)
      await pay('new')
      await mesh.restart(0)
      const { until } = await mesh.run(mesh.nodes[0]!.keys.revoke(key))
      await mesh.advance(MINUTE)
      for (const i of [0, 1]) await mesh.restart(i)
      const seen = read(await subscribe(mesh, 1, { from: 'start' }))
      await mesh.advance(5_000)
      assert.deepEqual(seen, ['ERR_GAP revoked', 'new'])
      assert.deepEqual(
        mesh.nodes[1]!.keys.revoked().map((revoked) => [revoked.key, revoked.until]),
        [[key, until]]
      )
    })
  })
})

describe('encrypted publications whose publisher is gone [slow]', () => {
  it('are reported once to each acknowledged subscription, and a durable one still gets them later', async () => {
    const work = async (mesh: Mesh): Promise<void> => {
      const stream = await subscribe(mesh, 1, { delivery: 'at-least-once' })
      const durable = await subscribe(mesh, 1, DURABLE)
      const pay = await publisherOn(mesh)
      for (const i of numbers(3)) await pay(i)
      await mesh.advance(1_000)
      mesh.crash(0)
      const seen = [stream, durable].map(read)
      await mesh.advance(9 * MINUTE)
      assert.deepEqual(seen, [[], []])
      await mesh.advance(3 * MINUTE)
      assert.deepEqual(seen, [['ERR_GAP unreachable'], ['ERR_GAP unreachable']])
      await mesh.restart(0)
      await mesh.advance(30_000)
      assert.deepEqual(seen, [['ERR_GAP unreachable'], ['ERR_GAP unreachable', 0, 1, 2]])
    }
    await withMesh({ nodes: 2, disks: true }, work)
  })

  it('are reported to a member of a queue group that holds one', async () => {
    await withMesh({ nodes: 2, disks: true }, async (mesh) => {
      const subscription = await subscribe(mesh, 1, { queue: 'tellers', delivery: 'at-least-once' })
      const seen = read(subscription)
      const pay = await publisherOn(mesh)
      await mesh.advance(1_000)
      await pay(1, { encrypt: true })
      while (subscription.stats().received === 0) await mesh.advance(0.5)
      mesh.crash(0)
      await mesh.advance(15 * MINUTE)
      assert.deepEqual(seen, ['ERR_PEER_UNREACHABLE', 'ERR_GAP unreachable'])
    })
  })

  it('do not block a total order forever', async () => {
    await withMesh({ nodes: 2, disks: true, controlPlane: { voters: [1] } }, async (mesh) => {
      const subscription = await subscribe(mesh, 1, DURABLE)
      const total = { ...SIGNED, ordering: 'total' }
      const [gone, stays] = [await publisherOn(mesh, 0), await publisherOn(mesh, 1)]
      for (const i of numbers(3)) await gone(i, total)
      await stays('next', total)
      mesh.crash(0)
      const seen = read(subscription)
      await mesh.advance(12 * MINUTE)
      assert.deepEqual(
        seen.filter((one) => one !== 'ERR_PEER_UNREACHABLE'),
        ['ERR_GAP unreachable', 'next']
      )
    })
  })
})
