import assert from 'node:assert/strict'
import type { SubscribeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'
import { readAll } from './loops.ts'

const delivery = 'at-least-once'
const KINDS: SubscribeOptions[] = [
  { delivery },
  { durable: true, name: 'audit' },
  { from: 'now' },
  { from: 'start' },
  { queue: 'once', delivery: 'at-most-once' },
  { queue: 'pool', delivery }
]
const MEMBERS = 2
const NODES = 8

async function crowdedMesh(): Promise<Mesh> {
  const nodes = numbers(NODES).map(() => ({ limits: { members: MEMBERS } }))
  const mesh = await createMesh({ nodes, disks: true, ready: false, latency: [1, 20] })
  await mesh.advance(5_000)
  return mesh
}

function knows(mesh: Mesh, node: number, other: number): boolean {
  return mesh.nodes[node]!.peers().some(({ peerId }) => String(peerId) === String(mesh.nodes[other]!.peerId))
}

/** Two nodes of which neither has the other in its view. */
function strangers(mesh: Mesh): [number, number] {
  const pairs = numbers(NODES).flatMap((a) => numbers(a).map((b): [number, number] => [a, b]))
  return pairs.find(([a, b]) => !knows(mesh, a, b) && !knows(mesh, b, a))!
}

async function subscribe(mesh: Mesh, node: number, pattern: string, kinds = KINDS) {
  const agent = await mesh.nodes[node]!.agent('reader')
  const subscriptions = kinds.map((kind) => agent.subscribe(pattern, kind))
  await Promise.all(subscriptions.map(({ ready }) => ready))
  return subscriptions.map(readAll)
}

describe('subscriptions in a mesh that is larger than the view', () => {
  for (const pattern of ['orders.new', '*.new']) {
    it(`get everything from a stranger that stops right after publishing: ${pattern}${pattern.startsWith('*') ? ' [slow]' : ''}`, async () => {
      await using mesh = await crowdedMesh()
      const [publisher, subscriber] = strangers(mesh)
      const shop = await mesh.nodes[publisher]!.agent('shop')
      const seen = await subscribe(mesh, subscriber, pattern, [{ delivery: 'at-most-once' }, ...KINDS])
      await Promise.all(numbers(20).map((n) => shop.publish('orders.new', n)))
      await mesh.nodes[publisher]!.stop()
      await mesh.advance(20_000)
      for (const one of seen) assert.deepEqual(one, { data: numbers(20), gaps: [] })
    })
  }

  it('return to a publisher that never noticed that it was declared dead [slow]', async () => {
    await using mesh = await crowdedMesh()
    const [publisher, subscriber] = strangers(mesh)
    const shop = await mesh.nodes[publisher]!.agent('shop')
    const [seen] = await subscribe(mesh, subscriber, '>', [{ from: 'now' }])
    await shop.publish('orders', 0)
    await mesh.advance(2_000)
    for (const other of numbers(NODES)) if (other !== publisher) mesh.block(publisher, other)
    for (let waited = 0; knows(mesh, subscriber, publisher) && waited < 30_000; waited += 50) await mesh.advance(50)
    assert.equal(knows(mesh, subscriber, publisher), false)
    mesh.heal()
    await shop.publish('orders', 1)
    await mesh.advance(30_000)
    assert.deepEqual(seen, { data: [0, 1], gaps: [] })
  })

  it('count for waitFor and for at-least-once publishing, and share a queue [slow]', async () => {
    await using mesh = await crowdedMesh()
    const kinds = [{ delivery }, { queue: 'pool', delivery }] as const
    const seen = await Promise.all(numbers(NODES - 2).map((i) => subscribe(mesh, i + 2, 'orders', [...kinds])))
    const [first, second] = await Promise.all([0, 1].map((i) => mesh.nodes[i]!.agent('shop')))
    const results = [
      await first!.publish('orders', 0, { waitFor: { subscribers: NODES - 1 } }),
      ...(await Promise.all([second!.publish('orders', 1, { delivery }), second!.publish('orders', 2)]))
    ]
    await mesh.advance(5_000)
    assert.deepEqual(
      results.map(({ subscribers }) => subscribers),
      [NODES - 1, NODES - 1, NODES - 1]
    )
    for (const [stream] of seen) assert.deepEqual(stream, { data: [0, 1, 2], gaps: [] })
    assert.deepEqual(seen.flatMap(([, member]) => member!.data).sort(), [0, 1, 2])
  })

  it('get what a publisher published before it could hear of them [slow]', async () => {
    await using mesh = await crowdedMesh()
    const [publisher, subscriber] = strangers(mesh)
    const shop = await mesh.nodes[publisher]!.agent('shop')
    await shop.publish('orders', 'old')
    mesh.partition(
      [publisher],
      numbers(NODES).filter((i) => i !== publisher)
    )
    await mesh.advance(8_000)
    const seen = await subscribe(mesh, subscriber, 'orders')
    for (const n of numbers(3)) await shop.publish('orders', n)
    mesh.heal()
    await mesh.advance(40_000)
    assert.deepEqual(
      seen,
      KINDS.map(({ from, durable }) => ({ data: from === 'start' || durable ? ['old', 0, 1, 2] : [0, 1, 2], gaps: [] }))
    )
  })

  it('enlarge only the views of their publishers, and only while they are open [slow]', async () => {
    await using mesh = await crowdedMesh()
    const [publisher, subscriber] = strangers(mesh)
    const subscription = (await mesh.nodes[subscriber]!.agent('reader')).subscribe('orders', { delivery })
    await subscription.ready
    for (const [i, node] of mesh.nodes.entries()) {
      await (await node.agent('shop')).publish(i === publisher ? 'orders' : 'other', i)
    }
    const enlarged = () => numbers(NODES).filter((i) => mesh.nodes[i]!.peers().length > MEMBERS)
    await mesh.advance(35_000)
    assert.deepEqual(enlarged(), [subscriber, publisher])
    await subscription.close()
    await mesh.advance(25_000)
    assert.deepEqual(enlarged(), [])
  })

  it("get nothing that the publisher's access rules deny them", async () => {
    await using mesh = await crowdedMesh()
    const [publisher, subscriber] = strangers(mesh)
    mesh.nodes[publisher]!.authority.use([
      { effect: 'allow', action: '*', from: '*', to: '>' },
      { effect: 'deny', action: 'subscribe', from: '*', to: 'secret' }
    ])
    const seen = await subscribe(mesh, subscriber, 'secret')
    await (await mesh.nodes[publisher]!.agent('shop')).publish('secret', 0)
    await mesh.advance(15_000)
    for (const one of seen) assert.deepEqual(one, { data: [], gaps: [] })
  })
})

describe('a node without a voter in its view', () => {
  it('publishes and reads replicated publications, and sends replicated jobs [slow]', async () => {
    const nodes = numbers(NODES + 2).map(() => ({ limits: { members: MEMBERS } }))
    await using mesh = await createMesh({ nodes, disks: true, ready: false, controlPlane: { voters: [0] } })
    await mesh.advance(5_000)
    const [sender, receiver] = numbers(NODES + 2).filter((i) => i > 0 && !knows(mesh, i, 0))
    const jobs: unknown[] = []
    const worker = await mesh.nodes[receiver!]!.agent('worker', { receive: ({ data }) => void jobs.push(data) })
    const subscription = worker.subscribe('orders', { name: 'audit', durable: 'replicated' })
    await subscription.ready
    const seen = readAll(subscription)
    const shop = await mesh.nodes[sender!]!.agent('shop')
    await shop.publish('orders', 0, { durable: 'replicated' })
    await shop.send('worker', 1, { durable: 'replicated' })
    await mesh.advance(15_000)
    assert.deepEqual([seen, jobs], [{ data: [0], gaps: [] }, [1]])
  })
})

describe('subscriptions in a mesh that fits the view', () => {
  it('are not listed', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    const seen = await subscribe(mesh, 0, 'orders')
    await (await mesh.nodes[1]!.agent('shop')).publish('orders', 0)
    await mesh.advance(3_000)
    for (const { data } of seen) assert.deepEqual(data, [0])
    const protocols = (name: string) => mesh.trace.lines.filter((line) => line.includes(name)).length
    assert.deepEqual([protocols('publish-subscribe') > 0, protocols('subscriber-listings')], [true, 0])
  })
})
