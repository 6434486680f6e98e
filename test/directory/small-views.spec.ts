import assert from 'node:assert/strict'
import { defineAgent, type Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const SMALL = { limits: { members: 3 }, overlay: { type: 'hyparview', activeView: 3 } } as const
const knows = (node: Node, other: Node): boolean => node.peers().some(({ peerId }) => peerId === String(other.peerId))

/** A mesh of small views, and the indexes of two nodes that do not know each other. */
async function strangers(options: object = {}, size = 10): Promise<[Mesh, number, number]> {
  const mesh = await createMesh({ nodes: Array.from({ length: size }, () => SMALL), ready: false, ...options })
  await mesh.advance(15_000)
  for (const [i, a] of mesh.nodes.entries()) {
    const j = mesh.nodes.findLastIndex((b) => b !== a && !knows(a, b) && !knows(b, a))
    if (i > 0 && j > 0) return [mesh, i, j]
  }
  throw new Error('Every view has the whole mesh.')
}

async function hostMany(node: Node, count: number): Promise<void> {
  const contractOf = (n: number) => defineAgent({ name: `worker-${n}`, tags: [`tag-${n}`], requests: { ping: {} } })
  const host = (n: number) => node.agent(contractOf(n), { handle: { ping: () => 'pong' } })
  await Promise.all(Array.from({ length: count }, (_, n) => host(n)))
}

/** Calls and discovers one agent of `hostMany`, and looks for an agent that does not exist. */
async function assertFinds(node: Node, n: number): Promise<void> {
  const found = node.discover({ tag: `tag-${n}` })
  const caller = await node.agent('caller')
  assert.equal((await caller.request(`worker-${n}`, null, { type: 'ping' })).data, 'pong')
  assert.deepEqual(
    (await found).map(({ name }) => name),
    [`worker-${n}`]
  )
  await assert.rejects(caller.request('nobody', null), { code: 'ERR_NO_RESPONDERS' })
}

describe('a view that cannot hold the mesh', () => {
  let mesh: Mesh
  let [i, j] = [0, 0]
  afterEach(() => {
    for (const index of mesh.nodes.keys()) mesh.crash(index)
    return mesh.stop()
  })

  it('makes whole views crowded if most nodes are too small to pass every change on [slow]', async () => {
    const whole = { overlay: SMALL.overlay }
    mesh = await createMesh({ nodes: [...Array(4).fill(whole), ...Array(16).fill(SMALL)], ready: false })
    await mesh.advance(90_000)
    const agents = await Promise.all(
      mesh.nodes.map((node, n) => node.agent(`agent-${n}`, { handle: { which: () => n } }))
    )
    await mesh.advance(5_000)
    for (const caller of agents.slice(0, 4)) {
      await assert.rejects(caller.send('agent-19', null, { to: 'all' }), { code: 'ERR_LIMIT' })
      for (const n of agents.keys()) assert.equal((await caller.request(`agent-${n}`, null, { type: 'which' })).data, n)
    }
  })

  it('finds the holders of a map and a set, which then confirm each other', async () => {
    ;[mesh, i, j] = await strangers()
    const [holder, opener] = [mesh.nodes[i]!.gossip, mesh.nodes[j]!.gossip]
    const kind = 'observed-remove-set'
    holder.map('flags').set('model', 'small')
    holder.map('online', { kind }).add('edge')
    await mesh.advance(15_000)
    const [map, set] = [opener.map('flags'), opener.map('online', { kind })]
    await Promise.all([map.ready, set.ready])
    assert.deepEqual([[...map], [...set]], [[['model', 'small']], ['edge']])
    await mesh.advance(1_000)
    holder.map('flags').set('model', 'large')
    await holder.map('flags').flush()
    assert.equal(map.get('model'), 'large')
  })

  it('finds a map that has yet to reach the directory, through a member with a whole view [slow]', async () => {
    mesh = await createMesh({ nodes: [...Array(8).fill({}), { limits: { members: 2 } }], ready: false })
    mesh.crash(8)
    for (const node of mesh.nodes.slice(0, 8)) {
      for (let n = 0; n < 20; n++) node.gossip.map(`${node.name}-${n}`).set('key', n)
    }
    await mesh.advance(15_000)
    const device = await mesh.restart(8)
    const maps = mesh.nodes.slice(0, 8).map(({ name }) => device.gossip.map(`${name}-19`))
    assert.deepEqual(await Promise.all(maps.map((map) => map.ready.then(() => map.get('key')))), Array(8).fill(19))
  })

  it('calls and discovers agents at once when its own view is the first to fill up', async () => {
    mesh = await createMesh({ nodes: [...Array(6).fill({}), { limits: { members: 2 } }], ready: false })
    mesh.crash(6)
    const hosts = mesh.nodes.slice(0, 6)
    for (const node of hosts) await node.agent(node.name, { handle: { ping: () => 'pong' } })
    await mesh.advance(15_000)
    const device = await mesh.restart(6)
    await device.ready()
    const found = device.discover()
    const caller = await device.agent('caller')
    await Promise.all(hosts.map(({ name }) => caller.request(name, null, { type: 'ping' })))
    assert.equal((await found).length, 6)
  })

  for (const [views, options] of [
    ['a whole view', {}],
    ['no whole view', SMALL]
  ] as const) {
    it(`finds the last name of a host that has only begun to announce, with ${views}`, async () => {
      mesh = await createMesh({ nodes: [options, options, ...Array(8).fill(SMALL)], ready: false })
      const late = [...mesh.nodes.keys()].slice(2)
      for (const index of late) mesh.crash(index)
      await hostMany(mesh.nodes[1]!, 300)
      await mesh.advance(5_000)
      for (const index of late) await (await mesh.restart(index)).ready()
      const strangers = mesh.nodes.slice(2).filter((node) => !knows(node, mesh.nodes[1]!))
      assert.ok(strangers.length > 0)
      await Promise.all(strangers.map((node) => assertFinds(node, 299)))
    })
  }

  it('finds the agents that a host has registered without peers, once it is ready', async () => {
    ;[mesh, i, j] = await strangers()
    mesh.crash(i)
    mesh.partition([i], [...mesh.nodes.keys()].toSpliced(i, 1))
    const host = await mesh.restart(i)
    await hostMany(host, 60)
    mesh.heal()
    await host.ready()
    await Promise.all(mesh.nodes.toSpliced(i, 1).map((node) => assertFinds(node, 59)))
  })

  /** Returns `count` last nodes, which reach the whole nodes only through node 0. It and they hold one member each. */
  async function behindDevice(count: number, whole = 5, options = {}): Promise<Node[]> {
    const device = { ...SMALL, limits: { members: 1 } }
    const nodes = [device, ...Array(whole).fill({ overlay: SMALL.overlay }), ...Array(count).fill(device)]
    mesh = await createMesh({ nodes, ready: false, ...options })
    mesh.partition([...nodes.keys()].slice(-count), [...nodes.keys()].slice(1, -count))
    await mesh.advance(90_000)
    return mesh.nodes.slice(-count)
  }

  for (const seed of [1, 2, 3, 4])
    it(`keeps the whole views current about nodes behind a device, with seed ${seed} [slow]`, async () => {
      const hosts = await behindDevice(5, 24, { seed })
      const handle = { ping: () => 'pong' }
      const workers = await Promise.all(hosts.map((node) => node.agent('worker', { handle })))
      mesh.heal()
      const caller = await mesh.nodes[3]!.agent('caller')
      await mesh.advance(45_000)
      for (let left = workers.length; left > 0; left--) {
        const answers = await Array.fromAsync(caller.gather('worker', null, { type: 'ping' }))
        assert.deepEqual(
          answers.map(({ reply }) => reply?.data),
          Array(left).fill('pong')
        )
        // The connections that no overlay needs are closed meanwhile.
        await mesh.advance(50_000)
        await workers[left - 1]!.close()
        // A change that gossip has missed waits up to 15 s for a repair.
        await mesh.advance(20_000)
        for (const whole of mesh.nodes.slice(1, -5)) assert.equal(whole.agents('worker').length, left - 1)
      }
    })

  it('finds the new agents of a whole host from a node that has no whole neighbour', async () => {
    const [device] = await behindDevice(1)
    await hostMany(mesh.nodes[3]!, 60)
    await assert.rejects(device!.discover({ tag: 'tag-59' }))
    mesh.heal()
    await assertFinds(device!, 59)
  })

  for (const [how, lose] of [
    ['are cut off', () => mesh.partition([10, 11], [...Array(10).keys()])],
    ['become crowded', () => Array.fromAsync([13, 14, 15].values().map((index) => mesh.restart(index)))]
  ] as const) {
    it(`finds the names that a host is announcing after the whole neighbours of a device ${how} [slow]`, async () => {
      const whole = { ...SMALL, limits: { members: 14 } }
      const device = { ...SMALL, limits: { members: 1 } }
      mesh = await createMesh({ nodes: [...Array(10).fill(whole), ...Array(6).fill(device)], ready: false })
      for (const late of [13, 14, 15]) mesh.crash(late)
      await mesh.advance(90_000)
      const devices = mesh.nodes.slice(10, 13)
      const host = mesh.nodes.find((node) => devices.every((other) => !knows(other, node)))!
      await hostMany(host, 2_000)
      await lose()
      await mesh.advance(30_000)
      mesh.heal()
      await Promise.all(devices.map((node) => assertFinds(node, 1_999)))
    })
  }

  it('finishes the calls and keeps the subscriptions of a connected member that it evicts', async () => {
    // The device prefers the last node, which is in its own region.
    const { overlay } = SMALL
    const [first, last] = [
      { overlay, region: 'home', limits: { members: 1 } },
      { overlay, region: 'home' }
    ]
    mesh = await createMesh({ nodes: [first, ...Array(5).fill({ overlay }), last], ready: false })
    mesh.crash(6)
    await mesh.advance(30_000)
    const device = mesh.nodes[0]!
    const member = mesh.nodes.find((node) => knows(device, node))!
    const worker = await member.agent('worker', { handle: { wait: () => mesh.sleep(20_000).then(() => 'done') } })
    const caller = await device.agent('caller', { handle: { ping: () => 'pong' } })
    const subscription = caller.subscribe('news')
    await subscription.ready
    const reply = caller.request('worker', null, { type: 'wait', timeout: 30_000 })
    const newcomer = await (await mesh.restart(6)).agent('newcomer')
    await newcomer.request('caller', null, { type: 'ping' })
    await mesh.advance(15_000)
    assert.ok(!knows(device, member))
    await worker.publish('news', 1)
    assert.equal((await reply).data, 'done')
    assert.equal((await subscription[Symbol.asyncIterator]().next()).value.data, 1)
  })

  it('lets a whole node call an agent that no view has passed on', async () => {
    const host = (await behindDevice(3)).find((device) => [0, 3].every((n) => !knows(mesh.nodes[n]!, device)))!
    await hostMany(host, 1)
    const caller = await mesh.nodes[3]!.agent('caller')
    const reply = caller.request('worker-0', null, { type: 'ping' })
    await mesh.advance(1_990)
    assert.deepEqual(mesh.nodes[3]!.agents('worker-0'), [])
    mesh.heal()
    assert.equal((await reply).data, 'pong')
  })

  it('does not delay the registrations of a whole host', async () => {
    mesh = await createMesh({
      nodes: [...Array(6).fill({}), ...Array(3).fill({ limits: { members: 2 } })],
      ready: false
    })
    await mesh.advance(30_000)
    const host = mesh.nodes.slice(0, 6).find((node) => !knows(mesh.nodes[6]!, node))!
    const startedAt = mesh.now
    await hostMany(host, 200)
    assert.ok(mesh.now - startedAt < 1_000)
    await assertFinds(mesh.nodes[6]!, 199)
  })

  it('refuses a host of a coordinated agent that has another group than a host outside its view', async () => {
    ;[mesh, i, j] = await strangers({ disks: true, controlPlane: { voters: [0] } })
    const handlers = { handle: { ping: () => 'pong' }, coordinated: true }
    await mesh.nodes[i]!.agent('ledger', handlers)
    const node = mesh.nodes[j]!
    const group = await node.consensus('own', { voters: [node.peerId] })
    const refusal = { code: 'ERR_CONFIG', message: /same coordinated or placed option/ }
    const other = await node.agent('ledger', { ...handlers, coordinated: { group } })
    await assert.rejects(other.state.get('total'), refusal)
    await other.close()
    assert.equal(await (await node.agent('ledger', handlers)).state.get('total'), undefined)
  })

  it('rejects the registration of a coordinated agent if the node stops during its lookup', async () => {
    ;[mesh, i, j] = await strangers({ disks: true, controlPlane: { voters: [0] } })
    const ledger = await mesh.nodes[i]!.agent('ledger', { coordinated: true })
    ledger.handle('set', (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 1 }]))
    await ledger.request('ledger', null, { type: 'set' })
    mesh.partition([i], [j])
    const rejected = assert.rejects(mesh.nodes[j]!.agent('ledger', { coordinated: true }), { code: 'ERR_STOPPED' })
    await mesh.advance(2_000)
    await Promise.all([mesh.nodes[j]!.stop(), rejected])
  })

  it('discovers an agent that has just started, and none that has just closed', async () => {
    ;[mesh, i, j] = await strangers()
    const handle = { ping: () => 'pong' }
    const discover = async () => (await mesh.nodes[j]!.discover({ type: 'ping' })).map(({ name }) => name).sort()
    const first = await mesh.nodes[i]!.agent('first', { handle })
    assert.deepEqual(await discover(), ['first'])
    await mesh.nodes
      .find((_, n) => n !== i && n !== j && !knows(mesh.nodes[j]!, mesh.nodes[n]!))!
      .agent('second', { handle })
    await mesh.nodes[i]!.agent('third', { handle })
    await first.close()
    assert.deepEqual(await discover(), ['second', 'third'])
  })

  it('calls a device before it has given up on the whole nodes that have failed', async () => {
    mesh = await createMesh({
      nodes: [...Array(6).fill({}), ...Array(3).fill({ limits: { members: 1 } })],
      ready: false
    })
    await mesh.advance(30_000)
    await hostMany(mesh.nodes[7]!, 1)
    const caller = await mesh.nodes[8]!.agent('caller')
    for (let whole = 0; whole < 6; whole++) mesh.crash(whole, { silent: true })
    const startedAt = mesh.now
    assert.equal((await caller.request('worker-0', null, { type: 'ping' })).data, 'pong')
    assert.ok(mesh.now - startedAt < 7_000, `${mesh.now - startedAt} ms`)
  })

  it('finds an agent although the clocks are days apart', async () => {
    ;[mesh, i, j] = await strangers({ clockSkew: 1_000 * 86_400_000 })
    await hostMany(mesh.nodes[i]!, 1)
    await assertFinds(mesh.nodes[j]!, 0)
  })

  it('waits for a lookup that is slow, and takes a failed one for no proof [slow]', async () => {
    ;[mesh, i, j] = await strangers({ latency: [700, 700] })
    await mesh.nodes[i]!.agent('worker', { handle: { ping: () => 'pong' } })
    const caller = await mesh.nodes[j]!.agent('caller')
    assert.equal((await caller.request('worker', null, { type: 'ping' })).data, 'pong')
    const missing = caller.request('nobody', null, { type: 'ping' })
    mesh.partition([j], [...mesh.nodes.keys()].toSpliced(j, 1))
    await assert.rejects(missing, { code: 'ERR_NOT_JOINED' })
  })

  it('makes a new map ready, and joins replicas that were opened at once [slow]', async () => {
    ;[mesh, i, j] = await strangers()
    const maps = [i, j].map((index) => mesh.nodes[index]!.gossip.map('new'))
    for (const [n, map] of maps.entries()) map.set(`key-${n}`, n)
    await Promise.all(maps.map(({ ready }) => ready))
    await mesh.advance(3_000)
    assert.deepEqual([maps[0]!.size, maps[1]!.size], [2, 2])
  })

  it('waits for a stored copy whose holder is away, and gets it after the restart [slow]', async () => {
    ;[mesh, i, j] = await strangers({ disks: true })
    const stored = mesh.nodes[i]!.gossip.map('flags')
    stored.set('model', 'small')
    await stored.flush()
    await mesh.advance(15_000)
    mesh.crash(i)
    const map = mesh.nodes[j]!.gossip.map('flags')
    await assert.rejects(map.ready, { code: 'ERR_TIMEOUT' })
    await mesh.restart(i)
    await map.ready
    assert.equal(map.get('model'), 'small')
  })

  it('waits for a stored copy that only the whole views remember [slow]', async () => {
    mesh = await createMesh({ nodes: [...Array(6).fill({}), { limits: { members: 2 } }], disks: true, ready: false })
    mesh.crash(6)
    await mesh.advance(10_000)
    const stored = mesh.nodes[3]!.gossip.map('flags')
    stored.set('model', 'small')
    await stored.flush()
    await mesh.advance(5_000)
    mesh.crash(3)
    await mesh.advance(120_000)
    const map = (await mesh.restart(6)).gossip.map('flags')
    await assert.rejects(map.ready, { code: 'ERR_TIMEOUT' })
    await mesh.restart(3)
    await map.ready
    assert.equal(map.get('model'), 'small')
  })

  it('catches up with a holder that was asleep while the map was opened [slow]', async () => {
    ;[mesh, i, j] = await strangers()
    mesh.nodes[i]!.gossip.map('flags').set('model', 'small')
    await mesh.advance(15_000)
    mesh.pause(i)
    await mesh.advance(30_000)
    const map = mesh.nodes[j]!.gossip.map('flags')
    await map.ready
    mesh.resume(i)
    await mesh.advance(20_000)
    assert.equal(map.get('model'), 'small')
  })

  it('finds an agent and a map after every other node has been replaced [slow]', async () => {
    mesh = await createMesh({ nodes: Array(23).fill(SMALL), ready: false })
    for (let spare = 12; spare < 23; spare++) mesh.crash(spare)
    await mesh.advance(15_000)
    const host = mesh.nodes[0]!
    await host.agent('worker', { handle: { ping: () => 'pong' } })
    host.gossip.map('flags').set('model', 'small')
    for (let old = 1; old < 12; old++) {
      await mesh.restart(old + 11)
      mesh.crash(old)
      await mesh.advance(10_000)
    }
    for (const node of mesh.nodes.slice(12)) {
      const caller = await node.agent('caller')
      assert.equal((await caller.request('worker', null, { type: 'ping' })).data, 'pong')
    }
    const map = mesh.nodes.at(-1)!.gossip.map('flags')
    await map.ready
    assert.equal(map.size, 1)
  })

  it('discovers an agent that twenty other nodes have withdrawn or lost [slow]', async () => {
    ;[mesh, i, j] = await strangers({}, 26)
    const others = [...mesh.nodes.keys()].filter((index) => index !== i && index !== j)
    const handle = { ping: () => 'pong' }
    const agents = await Promise.all(others.map((index) => mesh.nodes[index]!.agent('worker', { handle })))
    await mesh.nodes[i]!.agent('worker', { handle })
    await Promise.all(agents.map((agent) => agent.close()))
    for (const index of others.slice(-4)) mesh.crash(index)
    await mesh.advance(15_000)
    for (const query of [{ name: 'worker' }, { type: 'ping' }]) {
      const found = await mesh.nodes[j]!.discover(query)
      assert.deepEqual(
        found.map(({ name, instances }) => [name, instances]),
        [['worker', 1]]
      )
    }
  })

  it('grants nothing from a distributed rate limit until the mesh has shrunk', async () => {
    mesh = await createMesh({ nodes: [{ limits: { members: 2 } }, {}, {}, {}], ready: false })
    for (const late of [2, 3]) mesh.crash(late)
    await mesh.advance(15_000)
    const options = { capacity: 10, refillRate: 0.001, distributed: true }
    const [device, server] = mesh.nodes.map(({ rateLimits }) => rateLimits)
    for (const limits of [device!, server!]) await limits.create('api', options).ready
    await device!.acquire('api', 2)
    const waiting = assert.rejects(device!.acquire('api', 10, { wait: true }), { code: 'ERR_LIMIT' })
    for (const late of [2, 3]) await mesh.restart(late)
    await waiting
    await assert.rejects(device!.acquire('api', 1), { code: 'ERR_LIMIT', message: /limits\.members/ })
    await assert.rejects(device!.get('api')!.ready, { code: 'ERR_LIMIT' })
    assert.equal((await server!.acquire('api', 1)).granted, true)
    for (const late of [2, 3]) await mesh.nodes[late]!.stop()
    await mesh.advance(120_000)
    assert.equal((await device!.acquire('api', 1)).granted, true)
  })
})
