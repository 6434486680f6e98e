import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const ONCE = { durable: true, delivery: 'exactly-once' } as const
const HOUR = 3_600_000

function eventsOf(node: Node): string[] {
  const kinds: string[] = []
  void (async () => {
    for await (const { kind } of node.events()) kinds.push(kind)
  })()
  return kinds
}

async function collect(source: AsyncIterable<{ data: string }>, into: string[]): Promise<void> {
  for await (const { data } of source) into.push(data)
}

async function sendOnce(mesh: Mesh, data: string): Promise<string> {
  const shop = await mesh.nodes[0]!.agent('shop')
  return (await (await shop.send('worker', data, ONCE)).settled).status
}

describe('a node restored from a snapshot', () => {
  for (const [clock, back] of [
    ['right', 0],
    ['30 s behind', 30_000],
    ['an hour behind', HOUR]
  ] as const) {
    for (const downtime of [0, 90_000]) {
      it(`is heard on every path with its clock ${clock} after ${downtime} ms [slow]`, async () => {
        await using mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [2] } })
        const heard: string[] = []
        const worker = await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void heard.push(data) })
        const relay = await mesh.nodes[2]!.agent('relay', {
          receive: async ({ data }): Promise<void> => void (await relay.send('worker', data))
        })
        const subscriptions = [
          worker.subscribe('plain', { delivery: 'at-most-once' }),
          worker.subscribe('assured', { delivery: 'at-least-once' }),
          worker.subscribe('logged', { durable: true, name: 'audit' })
        ]
        for (const subscription of subscriptions) {
          await subscription.ready
          void collect(subscription, heard)
        }
        void (async () => {
          for await (const { message } of mesh.nodes[1]!.gossip.listen('rumour')) heard.push(message.data)
        })()
        const map = mesh.nodes[1]!.gossip.map('settings')
        const talk = async (tag: string): Promise<void> => {
          const node = mesh.nodes[0]!
          const shop = await node.agent('shop')
          const own = node.gossip.map('settings', { durable: true })
          await own.ready
          const paths: Record<string, (data: string) => Promise<unknown>> = {
            once: (data) => shop.send('worker', data, ONCE),
            named: (data) => shop.send('worker', data, { ...ONCE, id: data }),
            causal: (data) => shop.send('worker', data, { delivery: 'at-most-once', ordering: 'causal' }),
            relayed: (data) => shop.send('relay', data),
            total: (data) => shop.send('worker', data, { ordering: 'total' }),
            plain: (data) => shop.publish('plain', data),
            reliable: (data) => shop.publish('assured', data),
            logged: (data) => shop.publish('logged', data, { durable: true })
          }
          // Keys and rumours expire by the wall clock, so they need it within security.clockSkew.
          if (back < HOUR) {
            paths.encrypted = (data) => shop.send('worker', data, { encrypt: true })
            paths.rumour = (data) => node.gossip.spread('rumour', data)
          }
          for (const [path, send] of Object.entries(paths)) await send(`${path} ${tag}`)
          own.set('last', tag)
          await mesh.advance(4_000)
          assert.deepEqual(
            heard.splice(0).sort(),
            Object.keys(paths)
              .map((path) => `${path} ${tag}`)
              .sort()
          )
          assert.equal(map.get('last'), tag)
        }
        await talk('first')
        const snapshot = mesh.snapshot(0)
        await mesh.restart(0)
        await talk('discarded')
        mesh.restore(0, snapshot)
        await mesh.advance(downtime)
        mesh.shiftClock(0, -back)
        const events = eventsOf(await mesh.restart(0))
        await talk('new')
        assert.ok(!events.includes('duplicate-identity'))
      })
    }
  }

  /** Node 0 ends up restored, with numbers that are below the floor of node 1. */
  async function behindTheFloor(mesh: Mesh): Promise<string[]> {
    const heard: string[] = []
    await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void heard.push(data) })
    const snapshot = mesh.snapshot(0)
    mesh.shiftClock(0, HOUR)
    await mesh.restart(0)
    await sendOnce(mesh, 'discarded')
    mesh.restore(0, snapshot)
    mesh.shiftClock(0, -HOUR)
    await mesh.restart(0)
    heard.length = 0
    return heard
  }

  it('reports a collision and keeps its new sequence across restarts', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const heard = await behindTheFloor(mesh)
    const first = eventsOf(mesh.nodes[0]!)
    assert.equal(await sendOnce(mesh, 'a'), 'delivered')
    const second = eventsOf(await mesh.restart(0))
    assert.equal(await sendOnce(mesh, 'b'), 'delivered')
    assert.deepEqual(heard, ['a', 'b'])
    assert.deepEqual([first.includes('sequence-reset'), second.includes('sequence-reset')], [true, false])
  })

  for (const crash of [false, true]) {
    it(`loses nothing silently if the first answer is lost in a ${crash ? 'crash' : 'partition'}`, async () => {
      // A link that resumes would still deliver the answer.
      const limits = crash ? {} : { resumeTimeout: 0 }
      await using mesh = await createMesh({ nodes: [{ limits }, { limits }], disks: true })
      const heard = await behindTheFloor(mesh)
      const shop = await mesh.nodes[0]!.agent('shop')
      // Opens the link, because a message that has certainly not left needs no dead letter.
      await mesh.nodes[1]!.agent('other', { receive: () => {} })
      await shop.send('other', 0, { delivery: 'at-least-once' })
      mesh.block(1, 0)
      await shop.send('worker', 'once', ONCE)
      await shop.send('worker', 'at least once', { durable: true, delivery: 'at-least-once' })
      await mesh.advance(6_000)
      if (crash) await mesh.restart(0)
      mesh.heal()
      await mesh.advance(60_000)
      assert.deepEqual(heard, ['at least once'])
      const { deadLetters } = mesh.nodes[0]!
      for await (const { id, code } of deadLetters.list()) {
        assert.equal(code, 'ERR_FENCED')
        await (await deadLetters.replay(id))?.settled
      }
      assert.deepEqual(heard, ['at least once', 'once'])
    })
  }

  it('is heard after it ran with an empty store in between', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    await mesh.nodes[1]!.agent('worker', { receive: () => {} })
    const snapshot = mesh.snapshot(0)
    for (const [files, shift] of [
      [new Map(), HOUR],
      [snapshot, -HOUR]
    ] as const) {
      mesh.restore(0, files)
      mesh.shiftClock(0, shift)
      await mesh.restart(0)
      assert.equal(await sendOnce(mesh, 'new'), 'delivered')
    }
  })

  it('replaces a process that started at the same wall-clock time', async () => {
    for (const seed of [1, 2, 3, 4]) {
      await using mesh = await createMesh({ nodes: 2, seed })
      const startedAt = mesh.now
      await (await mesh.restart(0)).agent('old')
      mesh.shiftClock(0, startedAt - mesh.now)
      await (await mesh.restart(0)).agent('new')
      await mesh.advance(3_000)
      assert.deepEqual(
        mesh.nodes[1]!.agents().map(({ name }) => name),
        ['new']
      )
    }
  })
})

describe('copies of one node', () => {
  it('all stop except the one that has run longest', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    await mesh.nodes[0]!.agent('worker', { handle: { ping: () => 'original' } })
    await mesh.advance(60_000)
    const copies = [0, await mesh.clone(0), await mesh.clone(0), await mesh.clone(0)].map((i) => mesh.nodes[i]!)
    const events = copies.map(eventsOf)
    await mesh.advance(30_000)
    assert.deepEqual(
      copies.map(({ state }) => state),
      ['started', 'stopped', 'stopped', 'stopped']
    )
    assert.ok(events.every((kinds) => kinds.includes('duplicate-identity')))
    const caller = await mesh.nodes[1]!.agent('caller')
    assert.equal((await caller.request('worker', null, { type: 'ping' })).data, 'original')
  })

  it('leave the surviving sender able to deliver at once', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    await mesh.nodes[1]!.agent('worker', { receive: () => {} })
    await sendOnce(mesh, 'before')
    await mesh.advance(30_000)
    const copy = await mesh.nodes[await mesh.clone(0)]!.agent('shop')
    await copy.send('worker', 'from the copy', ONCE)
    await mesh.advance(10_000)
    assert.equal(await mesh.run(sendOnce(mesh, 'after'), { limit: 2_000 }), 'delivered')
  })

  it('are not seen in a crash loop whose clock keeps going back [slow]', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    const events: string[][] = []
    for (let i = 0; i < 30; i++) {
      mesh.crash(0, { silent: i % 2 === 0 })
      mesh.shiftClock(0, -1_000)
      events.push(eventsOf(await mesh.restart(0)))
      await mesh.advance(i * 5)
    }
    await mesh.advance(10_000)
    assert.ok(!events.flat().includes('duplicate-identity'))
    assert.equal(mesh.nodes[0]!.peers().length, 3)
  })
})

describe('a sender whose disk refuses writes', () => {
  it('still recognises the ids on a page that it could not write', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    await mesh.nodes[1]!.agent('worker', { receive: () => {} })
    const shop = await mesh.nodes[0]!.agent('shop')
    const send = (i: number) => shop.send('worker', i, { id: `order-${i}`, delivery: 'at-least-once' })
    await Promise.all(Array.from({ length: 1_023 }, (_, i) => send(i)))
    mesh.disk(0).writeFailure = 1
    await send(1_023)
    await mesh.advance(100)
    assert.equal((await send(0)).status, 'duplicate')
  })
})

describe('a receiver whose disk refuses writes', () => {
  for (const delivery of ['exactly-once', 'at-least-once'] as const) {
    for (const commits of [false, true]) {
      for (const outage of [10_000, 90_000]) {
        const expected = commits && outage > 30_000 ? 2 : 1
        it(`runs a ${commits ? 'committing' : 'plain'} handler ${expected}x in ${outage} ms (${delivery})`, async () => {
          await using mesh = await createMesh({ nodes: 2, disks: true })
          const events = eventsOf(mesh.nodes[1]!)
          let runs = 0
          const worker = await mesh.nodes[1]!.agent('worker', {
            receive: async (_, ctx) => {
              runs++
              if (commits) await ctx.commit([{ type: 'put', key: 'n', value: ((await ctx.state.get('n')) ?? 0) + 1 }])
            }
          })
          const shop = await mesh.nodes[0]!.agent('shop')
          mesh.disk(1).writeFailure = 1
          const { settled } = await shop.send('worker', 1, { durable: true, delivery })
          assert.equal(await Promise.race([settled, mesh.sleep(outage)]), undefined)
          assert.equal(runs, 1)
          mesh.disk(1).writeFailure = 0
          assert.equal((await settled).status, 'delivered')
          assert.equal(runs, expected)
          assert.equal(await worker.state.get('n'), commits ? 1 : undefined)
          assert.equal(events.filter((kind) => kind === 'storage-write-failed').length, 1)
        })
      }
    }
  }
})

describe('a sender that is cloned twice within a minute', () => {
  it('reports both copies, and loses no message if it then crashes', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true, latency: [20, 20] })
    const heard: string[] = []
    await mesh.nodes[1]!.agent('worker', { receive: ({ data }) => void heard.push(data) })
    const events = eventsOf(mesh.nodes[0]!)
    const shop = await mesh.nodes[0]!.agent('shop')
    await mesh.advance(100_000)
    for (const round of [1, 2]) {
      await (await shop.send('worker', `original ${round}`, ONCE)).settled
      await mesh.advance(2_000)
      const copy = await mesh.nodes[await mesh.clone(0)]!.agent('shop')
      await copy.send('worker', `copy ${round}`, ONCE)
      await mesh.advance(15_000)
      assert.ok(heard.includes(`copy ${round}`))
      assert.equal(events.filter((kind) => kind === 'duplicate-identity').length, round)
    }
    mesh.block(0, 1)
    await shop.send('worker', 'last', { durable: true, delivery: 'at-least-once' })
    mesh.crash(0)
    mesh.heal()
    await mesh.restart(0)
    await mesh.advance(15_000)
    assert.equal(heard.at(-1), 'last')
  })
})
