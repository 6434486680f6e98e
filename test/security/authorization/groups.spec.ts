import assert from 'node:assert/strict'
import type { Node, Receiver, Rule } from '../../../src/index.ts'
import { keyValue } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const allow = (action: Rule['action'], from: string, to: string): Rule => ({ effect: 'allow', action, from, to })

const idOf = (node: Node): string => node.peerId.toString()

describe('authority: groups, rumours and maps', () => {
  it('accepts only the group calls that a host is allowed', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 6 })
    const [voter, client] = mesh.nodes as [Node, Node]
    const options = { voters: [idOf(voter)], machine: keyValue() }
    const own = await voter.consensus('config', options)
    await own.propose('limit', 1)
    const config = await client.consensus('config', options)
    const outcome = async (doing: Promise<unknown>): Promise<unknown> =>
      doing.then(
        () => 'done',
        ({ code }) => code
      )
    const all = async (): Promise<unknown[]> => [
      await outcome(config.read('limit', { consistency: 'strong', timeout: 3_000 })),
      await outcome(config.propose('limit', 2, { timeout: 3_000 })),
      await outcome(config.lock('a', { ttl: 1_000, timeout: 3_000 }).then((lock) => lock.release())),
      await outcome(config.snapshot({ timeout: 3_000 }))
    ]
    const NO = 'ERR_FORBIDDEN'
    voter.authority.use([allow('read', idOf(client), 'other')])
    assert.deepEqual(await all(), [NO, NO, NO, NO])
    voter.authority.use([allow('read', idOf(client), 'config')])
    assert.deepEqual(await all(), ['done', NO, NO, NO])
    voter.authority.use([allow('lock', idOf(client), 'config')])
    assert.deepEqual(await all(), [NO, NO, 'done', NO])
    voter.authority.use([allow('propose', idOf(client), 'config'), allow('admin', idOf(client), 'config')])
    assert.deepEqual(await all(), [NO, 'done', NO, 'done'])
    // Local calls are checked too, so that permissions do not depend on leadership.
    await assert.rejects(own.read('limit'), { code: 'ERR_FORBIDDEN' })
    assert.throws(() => own.watch(), { code: 'ERR_FORBIDDEN' })
    for (const refused of [own.propose('limit', 3), own.lock('a'), own.compareAndSet('limit', 2, 3), own.snapshot()])
      await assert.rejects(refused, { code: 'ERR_FORBIDDEN' })
    voter.authority.use([allow('read', 'planner', 'config')])
    assert.equal(await own.read('limit'), 2)
  })

  it("gives a host with `state` one agent's coordinated state, and nothing else of the group", async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 6 })
    const [voter, client] = mesh.nodes as [Node, Node]
    const options = { voters: [idOf(voter)], machine: keyValue() }
    await voter.consensus('config', options)
    const group = await client.consensus('config', options)
    const receive: Receiver = async ({ data }, ctx) =>
      ctx.commit([{ type: 'put', key: 'total', value: ((await ctx.state.get('total')) ?? 0) + data }])
    const own = await client.agent('ledger.eu', { receive, coordinated: { group } })
    const other = await client.agent('ledger.archive', {
      handle: { write: (_, ctx) => ctx.commit([{ type: 'put', key: 'total', value: 9 }]) },
      coordinated: { group }
    })
    const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
    const rules = [
      allow('host', idOf(client), 'ledger.*'),
      allow('state', idOf(client), 'ledger.*'),
      { ...allow('state', '*', 'ledger.archive'), effect: 'deny' as const }
    ]
    voter.authority.use(rules)

    await own.send('ledger.eu', 1, { delivery: 'exactly-once' })
    await own.send('ledger.eu', 2)
    assert.deepEqual(await Array.fromAsync(own.state.entries()), [['total', 3]])
    assert.equal(voter.counters().forbidden, 0)
    await assert.rejects(other.state.get('total'), FORBIDDEN)
    await assert.rejects(Array.fromAsync(other.state.entries()), FORBIDDEN)
    await assert.rejects(
      own.request('ledger.archive', null, { type: 'write' }),
      /may not use the state of ledger.archive/
    )
    await assert.rejects(group.read('limit'), FORBIDDEN)
    await assert.rejects(group.propose('limit', 1), FORBIDDEN)
    await assert.rejects(group.lock('migrate'), FORBIDDEN)

    voter.authority.use([...rules, { ...allow('*', idOf(client), 'config'), effect: 'deny' }])
    await assert.rejects(own.state.get('total'), FORBIDDEN)
    // Rules that do not name the action keep their meaning.
    voter.authority.use([allow('*', idOf(client), 'ledger.*')])
    await assert.rejects(own.state.get('total'), FORBIDDEN)
    voter.authority.use([allow('read', idOf(client), 'config'), allow('state', 'someone', 'else')])
    assert.equal(await own.state.get('total'), 3)
  })

  it('shares a rate limit only among the hosts with `limit`, once a rule names that action', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 6 })
    const [worker, web, late] = mesh.nodes as [Node, Node, Node]
    const quota = { capacity: 100, refillRate: 100, distributed: true }
    const grantsAll = async (): Promise<boolean> => {
      await mesh.advance(10_000)
      return (await mesh.run(worker.rateLimits.acquire('model', 90))).granted
    }
    const unrelated = allow('host', '*', 'other')
    worker.authority.use([unrelated])
    assert(worker.authority.explain(idOf(web), 'limit', 'model').allowed)
    worker.rateLimits.create('model', quota)
    web.rateLimits.create('model', { ...quota, capacity: 1 })
    assert.equal(await grantsAll(), false)

    const rules = [unrelated, allow('limit', idOf(worker), 'model')]
    worker.authority.use(rules)
    assert.equal(await grantsAll(), true)
    late.rateLimits.create('model', { ...quota, capacity: 2 })
    assert.equal(await grantsAll(), true)

    late.authority.use(rules)
    late.rateLimits.remove('model')
    assert.throws(() => late.rateLimits.create('model', quota), { code: 'ERR_FORBIDDEN' })
    assert.equal(late.rateLimits.create('model', { ...quota, distributed: false }).id, 'model')
  })

  it('lets a host take locks by a rule for its zone', async () => {
    await using mesh = await createMesh({ nodes: [{}, { zone: 'eu-a' }], seed: 6 })
    const [voter, client] = mesh.nodes as [Node, Node]
    const options = { voters: [idOf(voter)], machine: keyValue() }
    await voter.consensus('config', options)
    const config = await client.consensus('config', options)
    const take = async (): Promise<void> => (await config.lock('a', { ttl: 1_000, timeout: 3_000 })).release()
    voter.authority.use([{ ...allow('lock', idOf(client), 'config'), zone: 'eu-b' }])
    await assert.rejects(take(), { code: 'ERR_FORBIDDEN' })
    voter.authority.use([{ ...allow('lock', idOf(client), 'config'), zone: 'eu-a' }])
    await take()
  })

  it('stops a watch once its read permission is removed', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 9 })
    const [voter, client] = mesh.nodes as [Node, Node]
    const options = { voters: [idOf(voter)], machine: keyValue() }
    const own = await voter.consensus('config', options)
    const config = await client.consensus('config', options)
    const heard: unknown[] = []
    const watching = (async () => {
      for await (const { value } of config.watch({ from: 0 })) heard.push(value)
    })()
    await own.propose('limit', 1)
    await mesh.advance(1_000)
    voter.authority.use([allow('read', idOf(client), 'other'), allow('propose', idOf(voter), 'config')])
    await own.propose('limit', 2)
    await assert.rejects(watching, { code: 'ERR_FORBIDDEN' })
    assert.deepEqual(heard, [1])
  })

  it('excludes voters without the vote permission', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 7 })
    const nodes = mesh.nodes as [Node, Node, Node]
    const voters = nodes.map(idOf)
    const rules = [allow('vote', voters[0]!, '*'), allow('vote', voters[1]!, '*'), allow('propose', '*', '*')]
    for (const node of nodes) node.authority.use(rules)
    const groups = await Promise.all(nodes.map((node) => node.consensus('config', { voters, machine: keyValue() })))
    await groups[0]!.propose('a', 1)
    await mesh.advance(5_000)
    const roles = groups.map((group) => group.status().role)
    assert.ok(roles.slice(0, 2).includes('leader'))
    assert.notEqual(roles[2], 'leader')
  })

  it('rejects forbidden local rumours and maps with ERR_FORBIDDEN', async () => {
    await using mesh = await createMesh({ nodes: 1, seed: 8 })
    const [node] = mesh.nodes as [Node]
    await node.agent('planner')
    node.authority.use([allow('gossip', 'planner', 'news.*'), allow('gossip', idOf(node), 'flags')])
    await node.gossip.spread('news.today', 1)
    node.gossip.map('flags').set('a', 1)
    await assert.rejects(node.gossip.spread('weather.today', 1), { code: 'ERR_FORBIDDEN' })
    assert.throws(() => node.gossip.map('secrets'), { code: 'ERR_FORBIDDEN' })
    assert.equal(node.counters().forbidden, 2)
  })

  it('exchanges rumours and maps only with hosts that may gossip', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 8 })
    const [reader, friend, stranger] = mesh.nodes as [Node, Node, Node]
    for (const node of [reader, friend])
      node.authority.use([allow('gossip', idOf(friend), '*'), allow('gossip', idOf(reader), '*')])
    const heard: unknown[] = []
    const rumours = reader.gossip.listen('news.*')
    void (async () => {
      for await (const { message } of rumours) heard.push(message.data)
    })()
    await friend.gossip.spread('news.today', 'true')
    await stranger.gossip.spread('news.today', 'false')
    const maps = [reader, friend, stranger].map((node) => node.gossip.map('flags'))
    maps[1]!.set('from', 'friend')
    maps[2]!.set('also', 'stranger')
    await mesh.advance(20_000)
    assert.deepEqual(heard, ['true'])
    assert.deepEqual([...maps[0]!], [['from', 'friend']])
  })
})
