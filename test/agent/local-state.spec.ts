import assert from 'node:assert/strict'
import type { Agent, AgentHandlers, MeshError, Receiver } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { withMesh } from './fixtures.ts'

const put: Receiver = (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 1 }])

const ONCE = { delivery: 'exactly-once', type: 'book' } as const
const SPLIT = { code: 'ERR_CONFIG', message: /coordinated: true/ }

const totalsOf = (hosts: readonly Agent[]) => Promise.all(hosts.map(({ state }) => state.get('total')))
const lettersOf = async (mesh: Mesh, i: number) =>
  (await Array.fromAsync(mesh.nodes[i]!.deadLetters.list())).map(({ code }) => code)

describe('an agent with local state', () => {
  const test = (title: string, work: (mesh: Mesh) => Promise<void>) =>
    it(title, () => withMesh({ nodes: 3, disks: true }, work))
  const pool = (mesh: Mesh, handlers: AgentHandlers) =>
    Promise.all([1, 2].map((i) => mesh.nodes[i]!.agent('counter', handlers)))

  test('commits only while no other node hosts it', async (mesh) => {
    await mesh.nodes[0]!.agent('counter', { receive: put })
    const counter = await mesh.nodes[0]!.agent('counter', { receive: put })
    await counter.send('counter', 1)
    const other = await mesh.nodes[1]!.agent('counter', { receive: put })
    await assert.rejects(counter.send('counter', 1, { to: 'all' }), SPLIT)
    assert.equal(await counter.state.get('total'), 1)
    await assert.rejects(other.state.get('total'), /in a data folder of node/)
    await other.close()
    await mesh.advance(1_000)
    await counter.send('counter', 1)
  })

  test('fails a request or a stream beside another host, even if the handler catches the error', async (mesh) => {
    const swallow: Receiver = (message, ctx) => Promise.resolve(put(message, ctx)).catch(() => 'done')
    const hosts = await pool(mesh, {
      handle: {
        swallow,
        async *parts(message, ctx) {
          yield 1
          yield await swallow(message, ctx)
        }
      }
    })
    for (const caller of [await mesh.nodes[0]!.agent('user'), hosts[0]!]) {
      await assert.rejects(caller.request('counter', 1, { type: 'swallow' }), SPLIT)
      await assert.rejects(Array.fromAsync(caller.stream('counter', 1, { type: 'parts' })), SPLIT)
    }
    assert.deepEqual(await totalsOf(hosts), [undefined, undefined])
  })

  test('does not answer from one of two copies', async (mesh) => {
    const read: Receiver = (_, ctx) => ctx.state.get('total')
    await pool(mesh, { handle: { read }, receive: { read, book: [read, { delivery: 'exactly-once' }] } })
    const user = await mesh.nodes[0]!.agent('user')
    await assert.rejects(user.request('counter', 1, { type: 'read' }), SPLIT)
    for (const options of [{ type: 'read' }, ONCE]) await assert.rejects(user.send('counter', 1, options), SPLIT)
  })

  test('does not change it for an at-most-once message beside another host', async (mesh) => {
    const codes: string[] = []
    const receive: Receiver = (message, ctx) => Promise.resolve(put(message, ctx)).catch(({ code }) => codes.push(code))
    const hosts = await pool(mesh, { receive })
    await hosts[0]!.send('counter', 1, { delivery: 'at-most-once' })
    await mesh.advance(1_000)
    assert.deepEqual([codes, await totalsOf(hosts)], [['ERR_CONFIG'], [undefined, undefined]])
  })

  for (const [kind, options] of Object.entries({
    durable: { durable: true },
    delayed: { delay: 10, durable: false }
  })) {
    test(`leaves a refused ${kind} message as a dead letter that can be replayed`, async (mesh) => {
      const hosts = await pool(mesh, { receive: put })
      const { id, settled } = await (await mesh.nodes[0]!.agent('user')).send('counter', 1, options)
      await assert.rejects(settled, SPLIT)
      assert.deepEqual(await lettersOf(mesh, 0), ['ERR_CONFIG'])
      await mesh.nodes[1]!.stop()
      await (await mesh.nodes[0]!.deadLetters.replay(id))!.settled
      assert.equal(await hosts[1]!.state.get('total'), 1)
    })
  }

  test('leaves a refused message as a dead letter if a cycle has resolved its send', async (mesh) => {
    await mesh.nodes[1]!.agent('counter', { receive: { other: put } })
    const counter = await mesh.nodes[0]!.agent('counter')
    const self = { name: 'counter', peer: String(mesh.nodes[0]!.peerId) }
    counter.receive('step', async (message, ctx) => {
      if (message.data === 1) await counter.send(self, 2, { type: 'step' })
      else await put(message, ctx)
    })
    await counter.send(self, 1, { type: 'step' })
    await mesh.advance(1_000)
    assert.deepEqual(await lettersOf(mesh, 0), ['ERR_CONFIG'])
  })

  test('has a copy on each node with coordinated: false', async (mesh) => {
    const hosts = await pool(mesh, { receive: put, handle: { put }, coordinated: false })
    for (const options of [{}, ONCE]) await hosts[0]!.send('counter', 1, { ...options, to: 'all' })
    await hosts[0]!.request('counter', 1, { type: 'put' })
    assert.deepEqual(await totalsOf(hosts), [1, 1])
  })

  test('is not confused with stateless, coordinated or placed agents', async (mesh) => {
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
    await user.send('placed', 1)
  })
})

describe('a commit to local state', () => {
  const test = (title: string, work: (mesh: Mesh) => Promise<void>) =>
    it(title, () => withMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } }, work))

  for (const by of ['message', 'handler', 'neither'] as const) {
    test(`is refused at once beside another host, with exactly-once set by: ${by}`, async (mesh) => {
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

  for (const [kind, delivery] of [
    ['receive', 'exactly-once'],
    ['handle', 'exactly-once'],
    ['receive', 'at-least-once'],
    ['handle', 'at-least-once']
  ] as const) {
    test(`fails the ${delivery} job of a ${kind} handler without a retry`, async (mesh) => {
      let runs = 0
      const book: Receiver = (message, ctx) => ++runs && put(message, ctx)
      for (const i of [1, 2]) await mesh.nodes[i]!.agent('ledger', { [kind]: { book } })
      const till = await mesh.nodes[0]!.agent('till')
      const { id } = await till.send('ledger', 1, { type: 'book', delivery, durable: 'replicated' })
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

  for (const commits of [false, true]) {
    const title = commits
      ? 'is refused on a draining host whose successor has stored the first state'
      : 'counts neither a draining host nor an instance that only sends'
    test(title, async (mesh) => {
      const slow: Receiver = (message, ctx) =>
        mesh.sleep(3_000).then(() => (commits ? put(message, ctx) : ctx.commit()))
      const sender = await mesh.nodes[0]!.agent('ledger')
      await mesh.nodes[1]!.agent('ledger', { receive: slow })
      const running = sender.send('ledger', 1, ONCE)
      await mesh.advance(500)
      const next = await mesh.nodes[2]!.agent('ledger', { receive: put })
      const stopped = mesh.nodes[1]!.stop()
      await mesh.advance(500)
      await sender.send('ledger', 1, ONCE)
      assert.equal(await next.state.get('total'), 1)
      if (commits) await assert.rejects(running, SPLIT)
      else assert.equal((await running).attempts, 1)
      await stopped
    })
  }
})

describe('the graceful stop of a node with local state', () => {
  const put: Receiver = (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 100 }])

  for (const [options, coordinated, outcome] of [
    [{ nodes: 2 }, undefined, { stateKeys: 1 }],
    [{ nodes: 2 }, false, undefined],
    [{ nodes: 2, disks: true }, undefined, undefined],
    [{ nodes: 1 }, undefined, undefined]
  ] as const)
    it(`${outcome ? 'rejects' : 'resolves'} with ${JSON.stringify({ ...options, coordinated })}`, async () => {
      await using mesh = await createMesh(options)
      const node = mesh.nodes.at(-1)!
      const ledger = await node.agent('ledger', { receive: put, coordinated })
      await ledger.send('ledger', null)
      await ledger.close()
      assert.deepEqual(await node.stop().catch(({ details }) => details), outcome)
    })

  for (const i of [0, 1])
    it(`rejects on node ${i} while it is cut off`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const ledger = await mesh.nodes[i]!.agent('ledger', { receive: put })
      await ledger.send('ledger', null)
      mesh.partition([0], [1])
      await mesh.advance(15_000)
      await assert.rejects(mesh.nodes[i]!.stop(), { details: { stateKeys: 1 } })
    })
})
