import assert from 'node:assert/strict'
import { MAX_FRAME_BYTES } from '../../protocols/monitoring/constants.ts'
import type { MeshObserver, Message, NodeState, Payload, Subscription } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const SECRET = 'the secret payload'

const peerOf = (mesh: Mesh, i: number): string => String(mesh.nodes[i]!.peerId)
const statesOf = (observer: MeshObserver): NodeState[] => observer.snapshot().nodes.map(({ state }) => state)
const agentOf = (observer: MeshObserver, name: string) => observer.snapshot().agents.find((one) => one.name === name)!

function collect(subscription: Subscription): Message<Payload>[] {
  const messages: Message<Payload>[] = []
  void (async () => {
    for await (const message of subscription) messages.push(message)
  })()
  return messages
}

describe('node.observe()', () => {
  it('shows nodes and links, and follows failures and departures', async () => {
    await using mesh = await createMesh({ nodes: [{}, { region: 'eu', zone: 'eu-a' }, {}, {}], latency: [5, 5] })
    await using observer = await mesh.nodes[0]!.observe()
    let changes = 0
    observer.onChange(() => changes++)
    assert.deepEqual(statesOf(observer), ['up', 'up', 'up', 'up'])
    await mesh.advance(5_000)
    assert.ok(changes >= 4 && changes <= 20, `${changes} notifications`)
    const { nodes, links } = observer.snapshot()
    assert.deepEqual([nodes[1]!.zone, nodes[1]!.health!.status, nodes[1]!.health!.members], ['eu-a', 'ready', 3])
    assert.equal(links.length, 6)
    assert.ok(links.every(({ transport, rtt }) => transport === 'memory' && rtt! >= 10))

    mesh.crash(2, { silent: true })
    await mesh.nodes[3]!.stop()
    await mesh.advance(8_000)
    assert.deepEqual(statesOf(observer), ['up', 'up', 'failed', 'left'])
    assert.equal(observer.snapshot().links.length, 1)
    await mesh.restart(2)
    await mesh.advance(61_000)
    assert.deepEqual(statesOf(observer), ['up', 'up', 'up'])
    assert.deepEqual(
      observer.snapshot().events.map((event) => ('reason' in event ? event.reason : event.type)),
      ['phoenix.cluster.node.join', 'failed', 'left']
    )
  })

  it('shows a member whose reports do not arrive as silent', async () => {
    const limits = { failureTimeout: 60_000 }
    await using mesh = await createMesh({ nodes: [{ limits }, { limits }] })
    await using observer = await mesh.nodes[0]!.observe()
    mesh.block(1, 0)
    await mesh.advance(4_000)
    assert.deepEqual(statesOf(observer), ['up', 'silent'])
    assert.deepEqual((await observer.deadLetters.list()).unreachable, [peerOf(mesh, 1)])
    mesh.heal()
    await mesh.advance(15_000)
    assert.deepEqual(statesOf(observer), ['up', 'up'])
  })

  it('does not delay a graceful stop while a member is unreachable', async () => {
    const limits = { failureTimeout: 60_000 }
    await using mesh = await createMesh({ nodes: [{ limits }, { limits }], timeout: 1_000 })
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    await mesh.nodes[0]!.observe()
    // The second attempt to open the link is under way.
    await mesh.advance(1_200)
    const began = mesh.now
    await mesh.nodes[0]!.stop()
    assert.equal(mesh.now, began)
  })

  it('keeps receiving from every node of a sparse overlay [slow]', async () => {
    await using mesh = await createMesh({ nodes: Array.from({ length: 16 }, () => ({ limits: { fullMesh: 4 } })) })
    await using observer = await mesh.nodes[0]!.observe()
    const states = new Set<NodeState>()
    observer.onChange(() => {
      for (const state of statesOf(observer)) states.add(state)
    })
    await mesh.advance(45_000)
    assert.deepEqual([...states], ['up'])
    const { length } = observer.snapshot().links
    assert.ok(length >= 15 && length < 120, `${length} links`)
  })

  it('counts running and queued jobs, also those that wait at their sender, and times slow handlers', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    for (const node of mesh.nodes.slice(1)) await node.agent('worker', { receive: () => mesh.sleep(120_000) })
    const planner = await mesh.nodes[0]!.agent('planner')
    await using observer = await mesh.nodes[0]!.observe()
    await mesh.advance(1_000)
    for (let i = 0; i < 40; i++) planner.send('worker', i, { type: 'job' }).catch(() => {})
    await mesh.advance(125_000)
    const { instances, running, queued, waiting, handled, latency } = agentOf(observer, 'worker')
    assert.deepEqual({ instances, running, queued, handled }, { instances: 2, running: 2, queued: 36, handled: 4 })
    assert.ok(waiting! > 0)
    assert.deepEqual([latency!.p50, latency!.p99], [120_000, 120_000])
  })

  it('shows rates, topic lag, pipelines and Raft groups', async () => {
    await using mesh = await createMesh({ nodes: 3, controlPlane: { voters: [0, 1, 2] } })
    const [a, b] = mesh.nodes
    const echo = await b!.agent('echo', { handle: { '*': ({ data }) => data } })
    await echo.subscribe('orders.>').ready
    const caller = await a!.agent('caller')
    const pipeline = await a!.pipeline('ingest', { stages: [{ name: 'parse', agent: 'echo' }] })
    await using observer = await mesh.nodes[2]!.observe()
    for (let i = 0; i < 50; i++) {
      await caller.publish('orders.new', i)
      void pipeline.send(i)
      await mesh.advance(100)
    }
    assert.ok(Math.abs(agentOf(observer, 'echo').rate - 10) <= 1)
    await mesh.advance(2_000)
    const { topics, pipelines, groups } = observer.snapshot()
    assert.deepEqual(
      topics.map(({ pattern, lag, subscribers }) => [pattern, lag, subscribers[0]!.agent]),
      [['orders.>', 50, 'echo']]
    )
    assert.deepEqual([pipelines[0]!.peer, pipelines[0]!.stages[0]!.out], [peerOf(mesh, 0), 50])
    assert.equal(groups[0]!.leader, a!.consensusGroups()[0]!.status().leader)
    assert.deepEqual(groups[0]!.members.map(({ role, lag }) => `${role} ${lag}`).sort(), [
      'follower 0',
      'follower 0',
      'leader 0'
    ])
  })

  it('shows open circuits', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await mesh.nodes[1]!.agent('stuck', { handle: { '*': () => mesh.sleep(60_000) } })
    const caller = await mesh.nodes[0]!.agent('caller')
    await using observer = await mesh.nodes[0]!.observe()
    mesh.block(1, 0)
    const seen = new Set<string>()
    observer.onChange(() => {
      for (const { from, peer } of agentOf(observer, 'stuck')?.circuits ?? []) seen.add(`${from} ${peer}`)
    })
    for (let i = 0; i < 20; i++) await caller.request('stuck', i, { timeout: 100 }).catch(() => {})
    await mesh.advance(1_500)
    assert.deepEqual([...seen], [`${peerOf(mesh, 0)} ${peerOf(mesh, 1)}`])
  })

  it('shows failures from before it was opened, without message data or error messages', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const fail = ({ data }: Message): never => {
      throw new TypeError(`cannot use ${data}`)
    }
    await mesh.nodes[1]!.agent('worker', { receive: fail, handle: { ask: fail } })
    const caller = await mesh.nodes[1]!.agent('caller')
    await assert.rejects(caller.request('worker', SECRET, { type: 'ask' }))
    await assert.rejects(caller.request('nobody', SECRET, { timeout: 50 }))
    await assert.rejects(caller.send('worker', SECRET, { type: 'job', maxRetries: 1 }))
    await using observer = await mesh.nodes[0]!.observe()
    await mesh.advance(100)
    assert.deepEqual(
      agentOf(observer, 'worker')
        .errors.map(({ kind, type, code, count }) => [kind, type, code, count].join(' '))
        .sort(),
      ['dead-letter  ERR_MAX_RETRIES 1', 'handler-failed ask TypeError 1', 'handler-failed job TypeError 2']
    )
    const failed = observer.traces.list({ failed: true })
    assert.deepEqual(failed.map(({ destination, spanCount }) => `${destination} ${spanCount}`).sort(), [
      'nobody 1',
      'worker 1',
      'worker 3'
    ])
    assert.ok(failed.every(({ unsampled }) => unsampled))
    const [letter] = (await observer.deadLetters.list()).letters
    assert.equal((await observer.traces.get(letter!.traceId!))!.spanCount, 3)
    const traces = await Promise.all(failed.map(({ traceId }) => observer.traces.get(traceId)))
    assert.ok(!JSON.stringify([observer.snapshot(), traces]).includes(SECRET))
  })

  it('gets a large answer over a slow link, unless the caller sets a timeout', async () => {
    await using mesh = await createMesh({ nodes: 2, bandwidth: 32_000, latency: [300, 300] })
    const clerk = await mesh.nodes[1]!.agent('clerk', { receive: (_, context) => context.term('x'.repeat(1_000)) })
    await Promise.allSettled(Array.from({ length: 400 }, () => clerk.send('clerk', 1)))
    await using observer = await mesh.nodes[0]!.observe()
    await mesh.advance(10_000)
    const states = new Set<NodeState>()
    observer.onChange(() => states.add(statesOf(observer)[1]!))
    assert.equal((await observer.deadLetters.list({ limit: 400 })).letters.length, 400)
    assert.deepEqual([...states], ['up'])
    const { unreachable } = await observer.deadLetters.list({ limit: 400 }, { timeout: 5_000 })
    assert.deepEqual(unreachable, [peerOf(mesh, 1)])
  })

  it('lists, replays and drops the dead letters of other nodes', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    let work = (): unknown => Promise.reject(new Error('out of paper'))
    await mesh.nodes[2]!.agent('printer', { receive: () => work() })
    const clerk = await mesh.nodes[1]!.agent('clerk')
    for (const id of ['a', 'b', 'c', 'd']) await assert.rejects(clerk.send('printer', SECRET, { id, maxRetries: 0 }))
    const observer = await mesh.nodes[0]!.observe()
    const { deadLetters } = observer
    const peer = peerOf(mesh, 1)
    const page = await deadLetters.list({ limit: 3 })
    assert.deepEqual([page.total, page.letters.map(({ id }) => id)], [4, ['d', 'c', 'b']])
    assert.match(page.letters[0]!.reason, /out of paper/)
    assert.ok(!JSON.stringify(page).includes(SECRET))

    await assert.rejects(deadLetters.replay(peer, 'a'), { code: 'ERR_MAX_RETRIES' })
    work = () => {}
    assert.equal(await deadLetters.replay(peer, 'a'), 'delivered')
    work = () => mesh.sleep(10_000)
    assert.equal(await deadLetters.replay(peer, 'b'), 'pending')
    await deadLetters.drop(peer, 'c')
    await assert.rejects(deadLetters.drop(peer, 'c'), { code: 'ERR_NO_SUCH_LETTER' })
    await assert.rejects(deadLetters.drop('nobody', 'd'), { code: 'ERR_PEER_UNREACHABLE' })
    await assert.rejects(deadLetters.list({ limit: -1 }), { code: 'ERR_CONFIG' })
    assert.equal((await deadLetters.list({ agent: 'printer' })).total, 1)
    await observer.close()
    await assert.rejects(deadLetters.drop(peer, 'd'), { code: 'ERR_STOPPED' })
  })

  it('needs the admin permission, and follows changes of the rules', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [a, b] = mesh.nodes
    const host = { effect: 'allow', action: 'host', from: '*', to: 'worker' } as const
    b!.authority.use([host])
    await using observer = await a!.observe()
    assert.deepEqual(statesOf(observer), ['up', 'forbidden'])
    await assert.rejects(observer.deadLetters.drop(peerOf(mesh, 1), 'x'), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(observer.deadLetters.replay(peerOf(mesh, 1), 'x'), { code: 'ERR_FORBIDDEN' })
    assert.deepEqual((await observer.deadLetters.list()).unreachable, [peerOf(mesh, 1)])
    b!.authority.use([host, { effect: 'allow', action: 'admin', from: peerOf(mesh, 0), to: '*' }])
    await mesh.advance(11_000)
    assert.deepEqual(statesOf(observer), ['up', 'up'])
    b!.authority.use([host])
    await mesh.advance(1_500)
    assert.deepEqual(statesOf(observer), ['up', 'forbidden'])
  })

  it('samples traces only while an observer is open, and stops for one that has vanished', async () => {
    const limits = { failureTimeout: 600_000 }
    await using mesh = await createMesh({ nodes: [{ limits }, { limits }], timeout: 600_000 })
    const caller = await mesh.nodes[1]!.agent('caller', {
      handle: { '*': ({ trace }) => trace!.traceparent.slice(-2) }
    })
    const sampled = async (): Promise<number> => {
      await mesh.advance(1_000)
      const replies = await Promise.all(Array.from({ length: 50 }, () => caller.request('caller', 0)))
      return replies.filter(({ data }) => data === '01').length
    }
    assert.equal(await sampled(), 0)
    const [first, second] = [await mesh.nodes[0]!.observe(), await mesh.nodes[0]!.observe()]
    assert.equal(await sampled(), 5)
    await first.close()
    await first.close()
    assert.equal(await sampled(), 5)
    await mesh.advance(1_100)
    assert.equal(second.traces.list({ destination: 'caller' }).length, 10)
    await second.close()
    assert.equal(await sampled(), 0)

    await mesh.nodes[0]!.observe()
    mesh.crash(0, { silent: true })
    await mesh.advance(31_000)
    assert.equal(await sampled(), 0)
  })

  it('traces a rare send beside a busy topic and a busy agent', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const node = mesh.nodes[0]!
    for (const name of ['cache', 'model']) await node.agent(name, { receive: () => {} })
    const client = await node.agent('client')
    await using observer = await node.observe()
    for (let second = 0; second < 3; second++) {
      for (let i = 0; i < 20; i++) await Promise.all([client.publish(`orders.${i}`, i), client.send('cache', i)])
      await client.send('model', second)
      await mesh.advance(1_000)
    }
    assert.equal(observer.traces.list({ destination: 'model' }).length, 3)
  })

  it('finds a sampled trace by the id of a message or a dead letter', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const client = await mesh.nodes[1]!.agent('client', { receive: () => {} })
    await using observer = await mesh.nodes[0]!.observe()
    const sent = await client.send('client', 0)
    const { settled } = await client.send('nobody', 0, { ttl: 100, durable: true })
    await assert.rejects(mesh.run(settled))
    const [letter] = (await observer.deadLetters.list()).letters
    const find = (id: string) => observer.traces.get(id.replaceAll('-', ''))
    const [delivered, lost] = [await find(sent.id), await find(letter!.id)]
    assert.deepEqual([delivered!.destination, delivered!.unsampled], ['client', false])
    assert.deepEqual([lost!.destination, lost!.traceId], ['nobody', letter!.traceId])
    assert.equal(await find('f'.repeat(32)), undefined)
  })

  it('gives a waterfall with queue time, attempts and handler time, despite clock skew', async () => {
    await using mesh = await createMesh({ nodes: 3, latency: [5, 5] })
    const [a, b, c] = mesh.nodes
    mesh.shiftClock(1, 20_000)
    mesh.shiftClock(2, -20_000)
    await c!.agent('store', {
      receive: async ({ data }, { attempt }) => {
        await mesh.sleep(1_000)
        if (data === 'traced' && attempt === 1) throw Object.assign(new Error(), { code: 'EBUSY' })
      }
    })
    const planner = await b!.agent('planner', {
      handle: { plan: async () => void (await planner.send('store', 'traced', { type: 'put' })) }
    })
    const caller = await a!.agent('caller')
    void caller.send('store', 'ahead', { type: 'put' })
    const traceId = 'ab'.repeat(16)
    const trace = { traceparent: `00-${traceId}-${'cd'.repeat(8)}-01` }
    const reply = caller.request('planner', 0, { type: 'plan', trace, timeout: 30_000 })
    await using observer = await a!.observe()
    await mesh.advance(500)
    assert.equal((await observer.traces.get(traceId))!.running, true)
    await reply
    const { spans, peers, running } = (await observer.traces.get(traceId))!
    assert.deepEqual(
      spans.map(({ depth, operation, node, attempts, error }) => [depth, operation, node, attempts, error]),
      [
        [0, 'request', 'node-0', 1, undefined],
        [1, 'process', 'node-1', 1, undefined],
        [2, 'send', 'node-1', 2, undefined],
        [3, 'process', 'node-2', 1, 'EBUSY'],
        [3, 'process', 'node-2', 2, undefined]
      ]
    )
    assert.deepEqual([peers.length, running, Math.round(spans[3]!.duration)], [3, false, 1_000])
    assert.ok(spans[3]!.queued! > 900 && spans[3]!.queued! <= 1_000, `queued for ${spans[3]!.queued} ms`)
    const end = spans[0]!.start + spans[0]!.duration
    assert.ok(spans.every(({ start, duration }) => start >= spans[0]!.start && start + duration <= end + 1))
    assert.ok(spans[4]!.start >= spans[3]!.start + 1_000, 'the retry follows the first attempt')
    assert.equal(await observer.traces.get('ef'.repeat(16)), undefined)
    await assert.rejects(observer.traces.get('nonsense'), { code: 'ERR_CONFIG' })
  })

  it('shows the queue time of a pipeline item, also while it still waits', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const node = mesh.nodes[0]!
    await using observer = await node.observe()
    const embed = () => mesh.sleep(1_500)
    await node.agent('worker', { handle: { parse: () => 0, embed } })
    const stages = ['parse', 'embed'].map((name) => ({ name, agent: 'worker', concurrency: 1 }))
    const pipeline = await mesh.run(node.pipeline('ingest', { stages }))
    const id = 'a'.repeat(32)
    const trace = { traceparent: `00-${id}-${'1'.repeat(16)}-01` }
    const sent = Promise.all([pipeline.send(1), pipeline.send(2), pipeline.send(3, { trace })])
    const waits = async () =>
      (await observer.traces.get(id))!.spans
        .filter(({ depth }) => depth === 1)
        .map(({ operation, type = '', queued }) => `${operation} ${type} ${Math.round(queued! / 100) / 10} s`)
    await mesh.advance(2_000)
    assert.deepEqual(await waits(), ['request parse 0 s', 'wait  2 s'])
    await mesh.run(sent)
    assert.deepEqual(await waits(), ['request parse 0 s', 'request embed 3 s'])
  })

  it('bounds the reports of a node with thousands of agents, and keeps the active ones [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const nameOf = (i: number): string => `${'long-name-'.repeat(20)}${i}`
    const register = (i: number) => mesh.nodes[1]!.agent(nameOf(i), { receive: () => mesh.sleep(60_000) })
    await Promise.all(Array.from({ length: 2_100 }, (_, i) => register(i)))
    const ops = await mesh.nodes[0]!.agent('ops')
    ops.send(nameOf(2_099), 0).catch(() => {})
    const reports = collect(ops.subscribe('phoenix.telemetry.metric.update'))
    await using observer = await mesh.nodes[0]!.observe()
    await mesh.advance(1_500)
    const { data } = reports.findLast(({ subject }) => subject === peerOf(mesh, 1))!
    assert.ok(JSON.stringify(data).length < MAX_FRAME_BYTES)
    assert.deepEqual([data.agents.length + data.omitted.agents, data.links.length], [2_100, 1])
    const { agents, omitted } = observer.snapshot()
    assert.deepEqual([agents.length, omitted.agents, agentOf(observer, nameOf(2_099)).running], [2_000, 101, 1])
  })
})

describe('subscriptions to reports', () => {
  it('receive CloudEvents from every node, but only under a pattern that starts with "phoenix."', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const ops = await mesh.nodes[0]!.agent('ops')
    const everything = collect(ops.subscribe('>'))
    const subscription = ops.subscribe('phoenix.>')
    const reports = collect(subscription)
    await subscription.ready
    await mesh.nodes[1]!.agent('broken', { handle: { '*': () => Promise.reject(new Error()) } })
    await assert.rejects(ops.request('broken', 0))
    await mesh.advance(1_500)
    const health = reports.filter(({ type }) => type === 'phoenix.health.status.report')
    assert.deepEqual(
      new Set(health.map(({ source, data }) => `${source} ${data.name}`)),
      new Set([0, 1, 2].map((i) => `phoenix://${peerOf(mesh, i)}/phoenix.monitoring node-${i}`))
    )
    assert.equal(new Set(reports.map(({ type }) => type)).size, 4)
    assert.deepEqual(everything, [])
    assert.throws(() => ops.subscribe('phoenix.health.>', { queue: 'q' }), { code: 'ERR_CONFIG' })
  })

  it('receive joins, leaves, placements and migrations', async () => {
    await using mesh = await createMesh({ nodes: 4, controlPlane: { voters: [0] } })
    for (const node of mesh.nodes.slice(1, 3)) await node.agent('ledger', { receive: () => {}, placed: true })
    const ops = await mesh.nodes[0]!.agent('ops')
    const subscription = ops.subscribe('phoenix.>', { filter: ({ type }) => /cluster|agent/.test(type) })
    const events = collect(subscription)
    await subscription.ready
    await mesh.nodes[0]!.placement.place('ledger', peerOf(mesh, 1))
    await mesh.nodes[0]!.placement.move('ledger', peerOf(mesh, 2))
    mesh.crash(2)
    await mesh.advance(30_000)
    await mesh.restart(2)
    await mesh.advance(1_000)
    const index = (peer: string): number => mesh.nodes.findIndex(({ peerId }) => String(peerId) === peer)
    assert.deepEqual(
      events.map(({ type, data }) => `${type} ${index(data.from)} ${index(data.peer)}`),
      [
        'phoenix.agent.placement.response -1 1',
        'phoenix.agent.migration.start 1 2',
        'phoenix.agent.migration.complete 1 2',
        'phoenix.cluster.node.leave -1 2',
        'phoenix.agent.migration.start 2 1',
        'phoenix.agent.migration.complete 2 1',
        'phoenix.cluster.node.join -1 2'
      ]
    )
  })

  it('need the admin permission, and pass a policy that demands signatures', async () => {
    const authority = [
      { effect: 'allow', action: 'subscribe', from: '*', to: '>' },
      { effect: 'allow', action: 'admin', from: 'ops', to: '*' }
    ] as const
    await using mesh = await createMesh({ nodes: [{ authority, security: { policy: [{ to: '>', sign: true }] } }] })
    const [ops, guest] = [await mesh.nodes[0]!.agent('ops'), await mesh.nodes[0]!.agent('guest')]
    assert.throws(() => guest.subscribe('phoenix.health.status.report'), { code: 'ERR_FORBIDDEN' })
    const [allowed, denied] = [collect(ops.subscribe('phoenix.health.>')), collect(guest.subscribe('phoenix.>'))]
    await mesh.advance(1_500)
    assert.deepEqual([allowed.length, denied.length], [2, 0])
    mesh.nodes[0]!.authority.use([authority[0]])
    await mesh.advance(3_000)
    assert.equal(allowed.length, 2)
  })
})
