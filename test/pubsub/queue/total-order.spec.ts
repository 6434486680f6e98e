import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'

const COUNT = 60
const range = (length: number): number[] => Array.from({ length }, (_, i) => i)
const sorted = (numbers: number[]): number[] => numbers.toSorted((a, b) => a - b)

/** Node 0 is the voter, and node 3 publishes. */
function start(seed = 1, nodes = 4, limits = {}): Promise<Mesh> {
  const options = range(nodes).map(() => ({ logger: false as const, limits }))
  return createMesh({ nodes: options, seed, latency: [2, 30], disks: true, controlPlane: { voters: [0] } })
}

function cutOff(mesh: Mesh, ...nodes: number[]): void {
  mesh.partition(
    nodes,
    range(mesh.nodes.length).filter((i) => !nodes.includes(i))
  )
}

/** Records the sequence numbers, counted from 0. */
async function join(mesh: Mesh, node: number, delivery) {
  const seen: number[] = []
  const agent = await mesh.nodes[node]!.agent('worker')
  const handle = ({ extensions }) => void seen.push(Number(extensions.sequence) - 1)
  const subscription = agent.subscribe('orders', handle, { queue: 'pool', delivery })
  await subscription.ready
  return { seen, subscription }
}

/** Calls `steps[n]` before publication n. Returns how many the publisher has reported as dropped. */
async function publish(mesh: Mesh, steps, { pause = 400, rest = 8_000, ...options } = {}): Promise<number> {
  const events = record(mesh.nodes[3]!.events())
  const shop = await mesh.nodes[3]!.agent('shop')
  const sent: Promise<unknown>[] = []
  await mesh.advance(2_000)
  for (const n of range(COUNT)) {
    steps[n]?.()
    sent.push(shop.publish('orders', n, { ordering: 'total', timeout: 60_000, ...options }))
    await mesh.advance(pause)
  }
  await mesh.run(Promise.all(sent))
  await mesh.advance(rest)
  return events.all.reduce((sum, event) => sum + (event.kind === 'queue-dropped' ? event.messages : 0), 0)
}

for (const delivery of ['at-most-once', 'at-least-once']) {
  describe(`an ${delivery} queue group in total order`, () => {
    const sides = { 'one member': [1], 'all members [slow]': [1, 2], 'the publisher and a member [slow]': [1, 3] }
    for (const [name, nodes] of Object.entries(sides)) {
      it(`runs each publication once through an outage of ${name}`, async () => {
        await using mesh = await start()
        const members = [await join(mesh, 1, delivery), await join(mesh, 2, delivery)]
        assert.equal(await publish(mesh, { 5: () => cutOff(mesh, ...nodes), 50: () => mesh.heal() }), 0)
        assert.deepEqual(sorted(members.flatMap(({ seen }) => seen)), range(COUNT))
      })
    }

    it('does not repeat the work of a member that left during the outage of another [slow]', async () => {
      await using mesh = await start()
      const [first, second] = [await join(mesh, 1, delivery), await join(mesh, 2, delivery)]
      const leave = () => mesh.sleep(250).then(() => second.subscription.close())
      await publish(mesh, { 5: () => cutOff(mesh, 1), 35: leave, 50: () => mesh.heal() })
      assert.deepEqual(sorted([...first.seen, ...second.seen]), range(COUNT))
    })

    it('runs each publication once while a member joins', async () => {
      await using mesh = await start()
      const members = [join(mesh, 1, delivery)]
      await members[0]
      await publish(mesh, { 20: () => members.push(join(mesh, 2, delivery)) }, { pause: 10 })
      assert.deepEqual(sorted((await Promise.all(members)).flatMap(({ seen }) => seen)), range(COUNT))
    })

    it('loses nothing while a new member cannot reach the voter [slow]', async () => {
      await using mesh = await start()
      const members = [await join(mesh, 1, delivery)]
      const joinWithoutVoter = async () => {
        mesh.partition([0], [2])
        members.push(await join(mesh, 2, delivery))
      }
      assert.equal(await publish(mesh, { 5: joinWithoutVoter, 35: () => mesh.heal() }), 0)
      assert.deepEqual(sorted(members.flatMap(({ seen }) => seen)), range(COUNT))
    })

    const exits = {
      closes: [(_, { subscription }) => subscription.close(), { pause: 10, sign: true, encrypt: true }],
      'loses power [slow]': [(mesh) => mesh.crash(1, { silent: true }), { rest: 60_000 }]
    }
    for (const [name, [exit, options]] of Object.entries(exits)) {
      it(`moves or reports the unread publications of a member that ${name}`, async () => {
        await using mesh = await start()
        const [first, second] = [await join(mesh, 1, delivery), await join(mesh, 2, delivery)]
        const dropped = await publish(mesh, { 40: () => exit(mesh, first) }, options)
        const seen = [...first.seen, ...second.seen]
        assert.deepEqual([new Set(seen).size, seen.length], [COUNT - dropped, COUNT - dropped])
        // An at-most-once member takes along only the publication that was assigned to it.
        assert.ok(dropped <= Number(delivery === 'at-most-once'), `${dropped} dropped`)
      })
    }

    it('runs each publication once if its members are outside partial views [slow]', async () => {
      for (const seed of [1, 2, 3]) {
        await using mesh = await start(seed, 8, { members: 2 })
        await mesh.advance(6_000)
        const members = await Promise.all([5, 6, 7].map((node) => join(mesh, node, delivery)))
        await publish(mesh, { 5: () => cutOff(mesh, 6), 50: () => mesh.heal() }, { rest: 20_000 })
        assert.deepEqual(sorted(members.flatMap(({ seen }) => seen)), range(COUNT))
      }
    })
  })
}

describe('a publication in total order whose member crashes', () => {
  it('runs on another member with the same sequence number', async () => {
    await using mesh = await start()
    const runs: unknown[] = []
    for (const node of [1, 2]) {
      const handle = async ({ data, extensions }) => {
        runs.push([data, Number(extensions.sequence)])
        if (runs.length > 1) return
        mesh.crash(node)
        await new Promise(() => {})
      }
      await (await mesh.nodes[node]!.agent('worker')).subscribe('orders', handle, { queue: 'pool' }).ready
    }
    await mesh.run((await mesh.nodes[3]!.agent('shop')).publish('orders', 'only', { ordering: 'total' }))
    await mesh.advance(30_000)
    assert.deepEqual(runs, Array(2).fill(['only', 1]))
  })
})
