import assert from 'node:assert/strict'
import type { Agent, Node, NodeEvent, Receiver } from '../../../src/index.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../../src/testing/index.ts'

const EXACTLY_ONCE = { delivery: 'exactly-once' } as const
/** For tests that simulate many seconds and leave the voters alone. */
const ONE_VOTER = { controlPlane: { voters: [0] } }

/** Three voters. Nodes 3 and 4 are candidates for the ledger, which starts on 3. Node 5 sends. */
async function fixture(
  receive: (host: number, mesh: Mesh) => Receiver = () => book,
  options: Partial<MeshOptions> = {}
) {
  const mesh = await createMesh({ nodes: 6, seed: 8, controlPlane: { voters: [0, 1, 2] }, ...options })
  const ledgers: Agent[] = []
  for (const host of [3, 4]) {
    ledgers[host] = await mesh.nodes[host]!.agent('ledger', { receive: receive(host, mesh), placed: true })
  }
  const { placement } = mesh.nodes[0]!
  await placement.place('ledger', peer(mesh, 3))
  const sender = await mesh.nodes[5]!.agent('sender')
  while (mesh.nodes[5]!.agents('ledger').length === 0) await mesh.advance(50)
  return { mesh, ledgers, placement, sender }
}

function peer(mesh: Mesh, host: number): string {
  return String(mesh.nodes[host]!.peerId)
}

/** Counts each number and the total in the agent's state. */
async function book(...[{ data }, ctx]: Parameters<Receiver>): Promise<void> {
  const times = (await ctx.state.get(`times-${data}`)) ?? 0
  const count = (await ctx.state.get('count')) ?? 0
  await ctx.commit([
    { type: 'put', key: `times-${data}`, value: times + 1 },
    { type: 'put', key: 'count', value: count + 1 }
  ])
}

async function booked(ledger: Agent): Promise<Map<string, unknown>> {
  const entries = new Map<string, unknown>()
  for await (const [key, value] of ledger.state.entries()) entries.set(key, value)
  return entries
}

function onceEach(count: number): Map<string, unknown> {
  const keys = Array.from({ length: count }, (_, i): [string, unknown] => [`times-${i}`, 1])
  return new Map<string, unknown>(
    [['count', count], ...keys].toSorted(([a], [b]) => (String(a) < String(b) ? -1 : 1)) as [string, unknown][]
  )
}

/** Collects the events of several nodes. */
function record(streams: AsyncIterable<NodeEvent>[]): NodeEvent[] {
  const told: NodeEvent[] = []
  for (const stream of streams)
    void (async () => {
      for await (const event of stream) told.push(event)
    })()
  return told
}

/** The hosts of the agent according to node 5. */
function found(mesh: Mesh): string[] {
  return mesh.nodes[5]!.agents('ledger').map(({ peer }) => peer)
}

describe('placement', () => {
  it('activates an agent only on its assigned node', async () => {
    const { mesh, placement, sender } = await fixture()
    await using _ = mesh
    assert.deepEqual(found(mesh), [peer(mesh, 3)])
    const { peer: reached } = await sender.send('ledger', 1, EXACTLY_ONCE)
    assert.equal(reached, peer(mesh, 3))
    const placed = await mesh.nodes[5]!.placement.of('ledger')
    assert.deepEqual({ ...placed, since: 0 }, { agent: 'ledger', peer: peer(mesh, 3), since: 0, to: undefined })
    assert.equal(await placement.of('other'), undefined)
    await assert.rejects(placement.place('ledger', peer(mesh, 4)), { code: 'ERR_CONFLICT' })
    assert.equal(await placement.remove('ledger'), true)
    await mesh.advance(1_000)
    assert.deepEqual(found(mesh), [])
    await assert.rejects(sender.send('ledger', 2, EXACTLY_ONCE), { code: 'ERR_NO_RESPONDERS' })
  })

  it('does not reassign an agent to a node that the rules forbid [slow]', async () => {
    const { mesh } = await fixture()
    await using _ = mesh
    // This node is the least loaded, and announces itself as a candidate.
    await mesh.nodes[5]!.agent('ledger', { receive: book, placed: true })
    for (const node of [0, 1, 2, 4]) {
      const hosts = [3, 4].map(
        (host) => ({ effect: 'allow', action: 'host', from: peer(mesh, host), to: 'ledger' }) as const
      )
      const rest = (['vote', 'propose', 'read', 'lock'] as const).map(
        (action) => ({ effect: 'allow', action, from: '*', to: '*' }) as const
      )
      mesh.nodes[node]!.authority.use([...hosts, ...rest])
    }
    await mesh.nodes[4]!.agent('other', { placed: true, receive: book })
    await mesh.nodes[0]!.placement.place('other', peer(mesh, 4))
    mesh.crash(3)
    await mesh.advance(60_000)
    assert.equal((await mesh.nodes[0]!.placement.of('ledger'))?.peer, peer(mesh, 4))
  })

  it('moves an agent and its state under load, applying each effect exactly once [slow]', async () => {
    const hosts = new Map<number, number>()
    const { mesh, ledgers, placement, sender } = await fixture((host, mesh) => async (message, ctx) => {
      hosts.set(host, (hosts.get(host) ?? 0) + 1)
      await mesh.sleep(5)
      await book(message, ctx)
    })
    await using _ = mesh
    const receipts: Promise<unknown>[] = []
    const before = await placement.of('ledger')
    const load = (async () => {
      for (let i = 0; i < 200; i++) {
        receipts.push(sender.send('ledger', i, EXACTLY_ONCE))
        await mesh.sleep(10)
      }
    })()
    await mesh.advance(700)
    const moved = await mesh.nodes[1]!.placement.move('ledger', peer(mesh, 4))
    assert.equal(moved.peer, peer(mesh, 4))
    assert(moved.since > before!.since)
    await mesh.run(load)
    await Promise.all(receipts)
    assert.deepEqual(await booked(ledgers[4]!), onceEach(200))
    for (const host of [3, 4]) assert(hosts.get(host)! > 5, `${hosts.get(host)} at ${host}`)
    assert.deepEqual(found(mesh), [peer(mesh, 4)])
    // And back.
    await placement.move('ledger', peer(mesh, 3))
    await sender.send('ledger', 200, EXACTLY_ONCE)
    assert.deepEqual(await booked(ledgers[3]!), onceEach(201))
  })

  it('routes only to the new node once a move has resolved', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 8, latency: [1, 20], controlPlane: { voters: [0] } })
    for (const host of [1, 2]) await mesh.nodes[host]!.agent('feed', { placed: true, handle: { host: () => host } })
    const { placement } = mesh.nodes[1]!
    await placement.place('feed', peer(mesh, 1))
    const caller = await mesh.nodes[1]!.agent('caller')
    for (const host of [2, 1, 2, 1, 2, 1, 2, 1]) {
      await placement.move('feed', peer(mesh, host))
      const hosts = mesh.nodes[1]!.agents('feed').map(({ peer }) => peer)
      assert.deepEqual(hosts, [peer(mesh, host)])
      assert.equal((await caller.request('feed', null, { type: 'host' })).data, host)
    }
  })

  for (const stops of [false, true]) {
    it(`loses no at-most-once message in a move${stops ? ' that a stop follows' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 3, seed: 8, latency: [5, 5], controlPlane: { voters: [0] } })
      const handled: number[] = []
      const receive: Receiver = ({ data }) => mesh.sleep(50).then(() => void handled.push(data))
      for (const host of [1, 2]) await mesh.nodes[host]!.agent('feed', { placed: true, receive })
      const { placement } = mesh.nodes[0]!
      await placement.place('feed', peer(mesh, 1))
      const sender = await mesh.nodes[0]!.agent('sender')
      await sender.send('feed', 0)
      const send = (n: number) => sender.send('feed', n, { delivery: 'at-most-once', key: `${n % 3}` })
      await Promise.all([1, 2, 3].map(send))
      const acknowledged = sender.send('feed', 4, { key: '1' })
      const moved = placement.move('feed', peer(mesh, 2))
      for (let n = 5; n < 100; n++) await Promise.all([send(n), mesh.sleep(2)])
      await moved
      if (stops) await mesh.nodes[1]!.stop()
      await mesh.advance(8_000)
      assert.deepEqual([handled.length, new Set(handled).size], [100, 100])
      assert.equal(((await acknowledged) as { peer: string }).peer, peer(mesh, 2))
    })
  }

  it('lets a request handler move its own agent', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 8, controlPlane: { voters: [0] } })
    const { placement } = mesh.nodes[0]!
    const move = async (): Promise<string> => (await placement.move('feed', peer(mesh, 1))).peer
    for (const node of mesh.nodes) await node.agent('feed', { placed: true, handle: { move } })
    await placement.place('feed', peer(mesh, 0))
    const caller = await mesh.nodes[0]!.agent('caller')
    assert.equal((await caller.request('feed', null, { type: 'move' })).data, peer(mesh, 1))
  })

  it('waits for running handlers before committing a move', async () => {
    let begun = false
    const { mesh, ledgers, placement, sender } = await fixture((_host, mesh) => async (message, ctx) => {
      begun = true
      await mesh.sleep(3_000)
      await book(message, ctx)
    })
    await using _ = mesh
    const sent = sender.send('ledger', 0, EXACTLY_ONCE)
    while (!begun) await mesh.advance(1)
    const moving = placement.move('ledger', peer(mesh, 4))
    await mesh.advance(1_000)
    const midway = await placement.of('ledger')
    assert.deepEqual([midway!.peer, midway!.to], [peer(mesh, 3), peer(mesh, 4)])
    await moving
    assert.equal(((await sent) as { peer: string }).peer, peer(mesh, 3))
    assert.deepEqual(await booked(ledgers[4]!), onceEach(1))
  })

  it('is taken over by the new host when the old one dies in the middle of a move [slow]', async () => {
    const begun: number[] = []
    const never = new Promise(() => {})
    const { mesh, ledgers, placement, sender } = await fixture(
      (host) => async (message, ctx) => {
        begun.push(host)
        if (host === 3 && message.data === 30) await never
        await book(message, ctx)
      },
      { disks: true }
    )
    await using _ = mesh
    const settled: Promise<unknown>[] = []
    for (let i = 0; i < 60; i++) {
      const receipt = await sender.send('ledger', i, { ...EXACTLY_ONCE, durable: true })
      settled.push(receipt.settled)
    }
    while (begun.length < 31) await mesh.advance(10)
    const moving = placement.move('ledger', peer(mesh, 4))
    await mesh.advance(500)
    mesh.crash(3, { silent: true })
    assert.equal((await moving).peer, peer(mesh, 4))
    await mesh.run(Promise.all(settled), { limit: 300_000 })
    assert.deepEqual(await booked(ledgers[4]!), onceEach(60))
    assert.deepEqual(begun.filter((host) => host === 3).length, 31)
    // A crashed node learns its placement after restarting.
    const back = await mesh.restart(3)
    await back.agent('ledger', { receive: book, placed: true })
    await mesh.advance(2_000)
    assert.deepEqual(found(mesh), [peer(mesh, 4)])
  })

  it('fails over with its state when its node is gone for good [slow]', async () => {
    const { mesh, ledgers, placement, sender } = await fixture(() => book, { disks: true })
    await using _ = mesh
    const events = record(mesh.nodes.slice(0, 3).map((node) => node.events()))
    const settled: Promise<unknown>[] = []
    for (let i = 0; i < 40; i++) {
      const receipt = await sender.send('ledger', i, { ...EXACTLY_ONCE, durable: true, maxRetries: 1_000 })
      settled.push(receipt.settled)
      if (i === 20) mesh.crash(3, { silent: true })
      await mesh.advance(10)
    }
    await mesh.run(Promise.all(settled), { limit: 120_000 })
    assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 4))
    assert.deepEqual(await booked(ledgers[4]!), onceEach(40))
    const orphaned = { kind: 'placement-orphaned', group: 'control-plane', agent: 'ledger', peer: peer(mesh, 3) }
    assert.deepEqual(
      events.filter(({ kind }) => kind === 'placement-orphaned').map((event) => ({ ...event, at: 0 })),
      [{ ...orphaned, at: 0 }]
    )
    // A returning node does not reclaim the agent.
    const back = await mesh.restart(3)
    await back.agent('ledger', { receive: book, placed: true })
    await mesh.advance(15_000)
    assert.deepEqual(found(mesh), [peer(mesh, 4)])
  })

  it('survives a restart of its node, and waits if there is no candidate [slow]', async () => {
    const { mesh, ledgers, placement } = await fixture()
    await using _ = mesh
    await mesh.nodes[3]!.stop({ drain: false })
    await mesh.advance(8_000)
    const back = await mesh.restart(3)
    await back.agent('ledger', { receive: book, placed: true })
    await mesh.advance(15_000)
    assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 3))
    await ledgers[4]!.close()
    mesh.crash(3)
    await mesh.advance(30_000)
    assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 3))
    await mesh.nodes[1]!.agent('ledger', { receive: book, placed: true })
    await mesh.advance(5_000)
    assert.deepEqual(found(mesh), [peer(mesh, 1)])
  })

  it('spreads the agents of a dead node over the candidates [slow]', async () => {
    const { mesh, placement } = await fixture()
    await using _ = mesh
    const names = ['a', 'b', 'c', 'd']
    for (const name of names) {
      for (const host of [1, 2, 3]) await mesh.nodes[host]!.agent(name, { receive: book, placed: true })
      await placement.place(name, peer(mesh, 3))
    }
    mesh.crash(3)
    await mesh.advance(30_000)
    const places = await Promise.all(names.map(async (name) => (await placement.of(name))!.peer))
    assert.deepEqual(places.toSorted(), [1, 1, 2, 2].map((host) => peer(mesh, host)).toSorted())
  })

  it('stays on its host if the agent is not registered on the destination', async () => {
    const { mesh, ledgers, placement, sender } = await fixture()
    await using _ = mesh
    await assert.rejects(placement.move('ledger', peer(mesh, 1)), { code: 'ERR_NO_RESPONDERS' })
    await sender.send('ledger', 0, EXACTLY_ONCE)
    assert.deepEqual(await booked(ledgers[3]!), onceEach(1))
    await assert.rejects(placement.move('other', peer(mesh, 1)), { code: 'ERR_CONFLICT' })
  })

  it('yields current placements, then changes', async () => {
    const { mesh, placement } = await fixture()
    await using _ = mesh
    const told: unknown[] = []
    for await (const { agent, peer: at } of placement.changes()) {
      told.push([agent, at])
      if (told.length === 1) await placement.move('ledger', peer(mesh, 4))
      if (at === peer(mesh, 4)) break
    }
    assert.deepEqual(told[0], ['ledger', peer(mesh, 3)])
    assert.deepEqual(told.at(-1), ['ledger', peer(mesh, 4)])
  })

  it('requires a group and at most one instance per node', async () => {
    const { mesh } = await fixture()
    await using _ = mesh
    const ledger = { receive: book, placed: true }
    await assert.rejects(mesh.nodes[3]!.agent('ledger', ledger), { code: 'ERR_ALREADY_REGISTERED' })
    const spilling = { ...ledger, overflow: 'spill-to-disk' } as const
    await assert.rejects(mesh.nodes[1]!.agent('ledger', spilling), { details: { key: 'overflow' } })
    await using lone = await createMesh({ nodes: 1, seed: 1 })
    const [node] = lone.nodes
    await assert.rejects(node!.agent('ledger', ledger), { code: 'ERR_NO_CONSENSUS' })
    await assert.rejects(node!.placement.of('ledger'), { code: 'ERR_NO_CONSENSUS' })
    const group = await node!.consensus('config', { voters: [node!.peerId] })
    await node!.agent('ledger', { receive: book, placed: { group } })
    await node!.placement.place('ledger', node!.peerId, { group })
    await lone.advance(100)
    assert.equal(node!.agents('ledger').length, 1)
  })
})

describe('a graceful stop of the host of a placed agent', () => {
  /** Resolves with the virtual time that the stop took, in ms. */
  async function timedStop(mesh: Mesh, host: number): Promise<number> {
    let ms = 0
    let isStopped = false
    void mesh.nodes[host]!.stop().then(() => (isStopped = true))
    for (; !isStopped; ms += 10) await mesh.advance(10)
    return ms
  }

  it('hands the agent to a standby at once', async () => {
    const { mesh, placement, sender } = await fixture()
    await using _ = mesh
    const events = record(mesh.nodes.slice(0, 3).map((node) => node.events()))
    assert((await timedStop(mesh, 3)) < 500)
    assert.equal((await sender.send('ledger', 0, EXACTLY_ONCE)).peer, peer(mesh, 4))
    assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 4))
    await mesh.advance(2_000)
    assert(!events.some(({ kind }) => kind === 'placement-orphaned'))
  })

  it('lets a running handler finish before the standby starts the queued messages', async () => {
    const log: string[] = []
    const { mesh, sender } = await fixture((host, mesh) => async ({ data }) => {
      log.push(`${data} starts on ${host}`)
      await mesh.sleep(3_000)
      log.push(`${data} ends`)
    })
    await using _ = mesh
    const first = sender.send('ledger', 0, EXACTLY_ONCE)
    while (log.length === 0) await mesh.advance(1)
    const stopped = mesh.nodes[3]!.stop()
    await mesh.advance(500)
    await Promise.all([first, sender.send('ledger', 1, EXACTLY_ONCE), stopped])
    assert.deepEqual(log, ['0 starts on 3', '0 ends', '1 starts on 4', '1 ends'])
  })

  it('starts nothing on the standby while a slow handler runs, and charges the waiting messages nothing', async () => {
    const log: string[] = []
    const { mesh, sender } = await fixture(
      (host, mesh) =>
        async ({ data }) => {
          log.push(`${data} starts on ${host}`)
          if (data === 0) await mesh.sleep(20_000)
          log.push(`${data} ends`)
        },
      { ...ONE_VOTER, disks: true }
    )
    await using _ = mesh
    const first = sender.send('ledger', 0)
    while (log.length === 0) await mesh.advance(1)
    const stopped = mesh.nodes[3]!.stop()
    await mesh.advance(500)
    const waiting = [{}, EXACTLY_ONCE, { durable: true }, { durable: 'replicated' }].map(async (options) => {
      await (await sender.send('ledger', 1, { ...options, maxRetries: 0 })).settled
    })
    await Promise.all([first, ...waiting, stopped])
    assert.deepEqual(log, ['0 starts on 3', '0 ends', ...waiting.flatMap(() => ['1 starts on 4', '1 ends'])])
  })

  for (const kind of ['receive', 'handle']) {
    it(`moves a job of a ${kind} handler after its running step`, async () => {
      await using mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } })
      const log: string[] = []
      for (const host of [1, 2]) {
        const work = async (_, ctx) => {
          for (const step of ['a', 'b']) {
            await ctx.step(step, async () => {
              log.push(`${step} starts on ${host}`)
              await mesh.sleep(15_000)
              log.push(
                `${step} ends, placed on ${await mesh.nodes[0]!.placement.of('writer').then(({ peer }) => peer)}`
              )
            })
          }
        }
        await mesh.nodes[host]!.agent('writer', { placed: true, [kind]: kind === 'handle' ? { work } : work })
      }
      await mesh.nodes[0]!.placement.place('writer', peer(mesh, 1))
      const sender = await mesh.nodes[0]!.agent('sender')
      const { settled } = await sender.send('writer', 0, { type: 'work', durable: 'replicated', maxRetries: 0 })
      while (log.length === 0) await mesh.advance(10)
      await Promise.all([mesh.nodes[1]!.stop(), settled])
      const ends = (step: string, host: number) => `${step} ends, placed on ${peer(mesh, host)}`
      assert.deepEqual(log, ['a starts on 1', ends('a', 1), 'b starts on 2', ends('b', 2)])
    })
  }

  it('aborts a handler that outlasts the stop before the standby repeats its message', async () => {
    const log: string[] = []
    const { mesh, sender } = await fixture(
      (host, mesh) =>
        async (_, { signal }) => {
          log.push(`starts on ${host}`)
          signal.addEventListener('abort', () => log.push(`aborted on ${host}`))
          if (host === 3) await mesh.sleep(60_000)
        },
      ONE_VOTER
    )
    await using _ = mesh
    const sent = sender.send('ledger', 0)
    while (log.length === 0) await mesh.advance(1)
    await Promise.all([mesh.nodes[3]!.stop({ timeout: 12_000 }), sent])
    assert.deepEqual(log, ['starts on 3', 'aborted on 3', 'starts on 4'])
  })

  it('does not wait if there is no standby', async () => {
    const { mesh, ledgers, placement } = await fixture()
    await using _ = mesh
    await ledgers[4]!.close()
    assert((await timedStop(mesh, 3)) < 200)
    assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 3))
  })

  it('gives up without a majority, before the timeout of the stop', async () => {
    const { mesh } = await fixture()
    await using _ = mesh
    for (const voter of [0, 1]) mesh.crash(voter)
    assert((await timedStop(mesh, 3)) < 4_000)
  })

  for (const lag of [0, 1, 2, 4, 8, 16]) {
    it(`passes over a standby that stops ${lag} ms later`, async () => {
      const { mesh, placement } = await fixture()
      await using _ = mesh
      await mesh.nodes[2]!.agent('ledger', { receive: book, placed: true })
      // The newest standby is the first choice.
      await mesh.nodes[4]!.stop()
      await (await mesh.restart(4)).agent('ledger', { receive: book, placed: true })
      await mesh.advance(1_000)
      const stopped = mesh.nodes[3]!.stop()
      await mesh.advance(lag)
      await Promise.all([stopped, mesh.nodes[4]!.stop()])
      assert.equal((await placement.of('ledger'))?.peer, peer(mesh, 2))
      assert.deepEqual(found(mesh), [peer(mesh, 2)])
    })
  }

  for (const seed of [1, 2, 3]) {
    it(`fails no call and loses no message in a rolling deployment: seed ${seed}`, async () => {
      await using mesh = await createMesh({ nodes: 6, seed, controlPlane: { voters: [0, 1, 2] } })
      const plain = new Set<unknown>()
      const host = (node: Node): Promise<Agent> =>
        node.agent('ledger', {
          placed: true,
          receive: async (message, ctx) => {
            await mesh.sleep(15)
            if (message.type === 'plain') plain.add(message.data)
            else await book(message, ctx)
          },
          handle: { echo: ({ data }) => mesh.sleep(30).then(() => data) }
        })
      for (const i of [3, 4]) await host(mesh.nodes[i]!)
      await mesh.nodes[5]!.placement.place('ledger', peer(mesh, 3))
      const sender = await mesh.nodes[5]!.agent('sender')
      const calls: Promise<unknown>[] = []
      let count = 0
      let isDeployed = false
      const load = (async () => {
        for (; !isDeployed; count++) {
          calls.push(
            sender.send('ledger', count, EXACTLY_ONCE),
            sender.send('ledger', count, { type: 'plain' }),
            sender.request('ledger', count, { type: 'echo' })
          )
          await mesh.sleep(50)
        }
      })()
      let ledger: Agent | undefined
      for (const i of [3, 4, 3, 4]) {
        await mesh.advance(333)
        assert((await timedStop(mesh, i)) < 1_000)
        ledger = await host(await mesh.restart(i))
      }
      isDeployed = true
      await mesh.run(load)
      await Promise.all(calls)
      await mesh.advance(500)
      assert.deepEqual(await booked(ledger!), onceEach(count))
      assert.equal(plain.size, count)
    })
  }
})

describe("the control plane's member registry", () => {
  it('records joins and departures, survives a minority failure and is reported once per node [slow]', async () => {
    await using mesh = await createMesh({ nodes: 5, seed: 3, controlPlane: { voters: [0, 1, 2] } })
    const told: string[] = []
    const names = new Map(mesh.nodes.map(({ peerId, name }) => [String(peerId), name]))
    void (async () => {
      for await (const event of mesh.nodes[0]!.events()) {
        if (event.kind === 'member-recorded') told.push(`${names.get(event.peer)} ${event.change}`)
      }
    })()
    const recorded = async () =>
      (await mesh.nodes[3]!.placement.hosts({ timeout: 30_000 })).map(({ name }) => name).sort()
    await mesh.advance(3_000)
    assert.deepEqual(await recorded(), ['node-0', 'node-1', 'node-2', 'node-3', 'node-4'])
    await mesh.nodes[4]!.stop()
    await mesh.advance(3_000)
    assert.deepEqual(await recorded(), ['node-0', 'node-1', 'node-2', 'node-3'])
    // One voter: the leader, unless that is the observer.
    const [, one, two] = mesh.nodes
    const leads = (node: typeof one) => node!.consensusGroups()[0]!.status().role === 'leader'
    const dies = leads(two) ? 2 : 1
    mesh.crash(dies)
    await mesh.advance(20_000)
    const left = ['node-0', 'node-1', 'node-2', 'node-3'].filter((name) => name !== `node-${dies}`)
    assert.deepEqual(await recorded(), left)
    await mesh.restart(dies)
    await mesh.advance(5_000)
    assert.deepEqual(await recorded(), ['node-0', 'node-1', 'node-2', 'node-3'])
    assert(one)
    const expected = ['node-4 left', `node-${dies} left`, `node-${dies} joined`]
    assert.deepEqual(told.slice(-3), expected)
    assert.deepEqual(
      told.slice(0, -3).toSorted(),
      [0, 1, 2, 3, 4].map((i) => `node-${i} joined`)
    )
    // Existing members are not recorded again.
    const { commit } = mesh.nodes[0]!.consensusGroups()[0]!.status()
    await mesh.advance(30_000)
    assert.equal(mesh.nodes[0]!.consensusGroups()[0]!.status().commit, commit)
  })
})
