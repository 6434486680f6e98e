import assert from 'node:assert/strict'
import type { MeshError, Receiver } from '../../src/index.ts'
import type { Mesh } from '../../src/testing/index.ts'
import { eventsOf, withMesh } from './fixtures.ts'

const put: Receiver = (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 1 }])

/** Returns a function that lists the node's `state-split` events since this call. */
function splitsOf(mesh: Mesh, i: number): () => Promise<{ agent: string; peer: string }[]> {
  const events = eventsOf(mesh, i)
  return async () => {
    await mesh.advance(1_000)
    return events.flatMap((event) => (event.kind === 'state-split' ? { agent: event.agent, peer: event.peer } : []))
  }
}

const ONCE = { delivery: 'exactly-once', type: 'book' } as const
const SPLIT = { code: 'ERR_CONFIG', message: /coordinated: true/ }

const splitWith = (mesh: Mesh, i: number) => [{ agent: 'counter', peer: String(mesh.nodes[i]!.peerId) }]

describe('an agent with local state', () => {
  const test = (title: string, work: (mesh: Mesh) => Promise<void>) =>
    it(title, () => withMesh({ nodes: 3, disks: true }, work))

  test('is reported once when other hosts follow', async (mesh) => {
    const splits = splitsOf(mesh, 0)
    await mesh.nodes[0]!.agent('counter', { receive: put })
    const counter = await mesh.nodes[0]!.agent('counter', { receive: put })
    await counter.send('counter', 1)
    assert.deepEqual(await splits(), [])
    for (const i of [1, 2]) await mesh.nodes[i]!.agent('counter', { receive: put })
    await counter.send('counter', 1, { to: 'all' })
    assert.deepEqual(await splits(), splitWith(mesh, 1))
  })

  for (const [use, receive] of Object.entries<Receiver>({
    commits: put,
    reads: (_, ctx) => ctx.state.get('total'),
    lists: (_, ctx) => Array.fromAsync(ctx.state.entries())
  })) {
    test(`is reported when it first ${use} state beside another host`, async (mesh) => {
      const splits = splitsOf(mesh, 0)
      await mesh.nodes[1]!.agent('counter', { receive })
      const counter = await mesh.nodes[0]!.agent('counter', { receive })
      assert.deepEqual(await splits(), [])
      await counter.send('counter', 1, { to: 'all' })
      assert.deepEqual(await splits(), splitWith(mesh, 1))
    })
  }

  for (const deleted of [false, true]) {
    test(`is ${deleted ? 'not reported for deleted state' : 'reported for state'} on disk`, async (mesh) => {
      const remove: Receiver = (_, ctx) => ctx.commit([{ type: 'delete', key: 'total' }])
      const counter = await mesh.nodes[2]!.agent('counter', { receive: { put, remove } })
      await counter.send('counter', 1, { type: 'put' })
      if (deleted) await counter.send('counter', 1, { type: 'remove' })
      await mesh.restart(2)
      const splits = splitsOf(mesh, 2)
      await mesh.nodes[1]!.agent('counter', { receive: put })
      await mesh.nodes[2]!.agent('counter', { receive: put })
      assert.deepEqual(await splits(), deleted ? [] : splitWith(mesh, 1))
    })
  }

  test('is not reported if it is meant to be per node', async (mesh) => {
    const splits = splitsOf(mesh, 0)
    await mesh.nodes[1]!.agent('counter', { receive: put, coordinated: false })
    const counter = await mesh.nodes[0]!.agent('counter', { receive: put, coordinated: false })
    assert.equal((await counter.send('counter', 1, { ...ONCE, to: 'all' })).length, 2)
    assert.deepEqual([await splits(), await counter.state.get('total')], [[], 1])
  })

  test('is not reported after it has closed', async (mesh) => {
    const splits = splitsOf(mesh, 0)
    const counter = await mesh.nodes[0]!.agent('counter', { receive: put })
    await counter.send('counter', 1)
    await counter.close()
    await mesh.nodes[1]!.agent('counter', { receive: put })
    assert.deepEqual(await splits(), [])
  })

  test('is not confused with stateless, coordinated or placed agents', async (mesh) => {
    const splits = [splitsOf(mesh, 0), splitsOf(mesh, 1)]
    const voters = mesh.nodes.map(({ peerId }) => peerId)
    const groups = await Promise.all(mesh.nodes.map((node) => node.consensus('agents', { voters })))
    for (const i of [0, 1]) {
      const [node, group] = [mesh.nodes[i]!, groups[i]!]
      await node.agent('stateless', { receive: [(_, ctx) => ctx.commit(), { delivery: 'exactly-once' }] })
      await node.agent('coordinated', { receive: put, coordinated: { group } })
      await node.agent('placed', { receive: put, placed: { group } })
    }
    await mesh.nodes[2]!.placement.place('placed', voters[0]!, { group: groups[2]! })
    const user = await mesh.nodes[2]!.agent('user')
    for (const name of ['stateless', 'coordinated', 'placed']) await user.send(name, 1, { to: 'all' })
    await mesh.nodes[2]!.placement.move('placed', voters[1]!, { group: groups[2]! })
    for (const ofNode of splits) assert.deepEqual(await ofNode(), [])
  })
})

describe('an exactly-once commit to local state', () => {
  const test = (title: string, work: (mesh: Mesh) => Promise<void>) =>
    it(title, () => withMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } }, work))

  for (const by of ['message', 'handler'] as const) {
    test(`is refused at once beside another host, if the ${by} asks for it`, async (mesh) => {
      let runs = 0
      const swallow: Receiver = async (message, ctx) => {
        runs++
        await Promise.resolve(put(message, ctx)).catch(() => {})
      }
      const options = by === 'handler' ? ({ delivery: 'exactly-once' } as const) : {}
      const hosts = await Promise.all(
        [1, 2].map((i) => mesh.nodes[i]!.agent('ledger', { receive: [swallow, options] }))
      )
      for (const sender of [await mesh.nodes[0]!.agent('till'), hosts[0]!])
        await assert.rejects(sender.send('ledger', 1, by === 'message' ? ONCE : {}), SPLIT)
      assert.deepEqual(
        [runs, ...(await Promise.all(hosts.map(({ state }) => state.get('total'))))],
        [2, undefined, undefined]
      )
    })
  }

  for (const kind of ['receive', 'handle'] as const) {
    test(`fails the job of a ${kind} handler without a retry`, async (mesh) => {
      let runs = 0
      const book: Receiver = (message, ctx) => ++runs && put(message, ctx)
      for (const i of [1, 2]) await mesh.nodes[i]!.agent('ledger', { [kind]: { book } })
      const till = await mesh.nodes[0]!.agent('till')
      const { id } = await till.send('ledger', 1, { ...ONCE, durable: 'replicated' })
      await assert.rejects(mesh.nodes[0]!.jobs.result('ledger', id), (error: MeshError) =>
        SPLIT.message.test(error.message)
      )
      assert.equal(runs, 1)
    })
  }

  test('counts a reconnecting host, until it is gone', async (mesh) => {
    await mesh.nodes[2]!.agent('ledger', { receive: put })
    const ledger = await mesh.nodes[1]!.agent('ledger', { receive: put })
    mesh.partition([0, 1], [2])
    await mesh.advance(15_000)
    await assert.rejects(ledger.send('ledger', 1, ONCE), SPLIT)
    await mesh.advance(70_000)
    await ledger.send('ledger', 1, ONCE)
  })

  test('counts neither a draining host nor an instance that only sends', async (mesh) => {
    const slow: Receiver = (message, ctx) => mesh.sleep(3_000).then(() => put(message, ctx))
    const sender = await mesh.nodes[0]!.agent('ledger')
    await mesh.nodes[1]!.agent('ledger', { receive: slow })
    const running = sender.send('ledger', 1, ONCE)
    await mesh.advance(500)
    const next = await mesh.nodes[2]!.agent('ledger', { receive: put })
    const stopped = mesh.nodes[1]!.stop()
    await mesh.advance(500)
    await sender.send('ledger', 1, ONCE)
    assert.equal(await next.state.get('total'), 1)
    assert.equal((await running).attempts, 1)
    await stopped
  })
})
