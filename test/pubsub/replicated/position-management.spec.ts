import assert from 'node:assert/strict'
import { MAX_CONSUMERS } from '../../../protocols/replicated-topics/constants.ts'
import type { Node, PositionRecord } from '../../../src/index.ts'
import { NAMED, range, SHARED, sorted, topicsMesh } from './kit.ts'

const AUDIT = { agent: 'reader', name: 'audit', pattern: 'orders.>' }
const WORKERS = { queue: 'workers', pattern: 'orders.>' }
const LAG = 'phoenix_position_lag_messages'
const never = (): Promise<void> => new Promise(() => {})

async function list(node: Node): Promise<PositionRecord[]> {
  const positions: PositionRecord[] = []
  for await (const position of node.positions.list()) positions.push(position)
  return positions
}

function gauge(node: Node, metric: string): number[] {
  return node
    .metrics()
    .find(({ name }) => name === metric)!
    .values.map(({ value }) => value)
}

describe('the positions of replicated topics', () => {
  it('have their true lag and age while subscribers are stuck or absent, on the leader only', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const node = mesh.nodes[4]!
    await kit.subscribe(4, NAMED, never)
    await kit.subscribe(4, SHARED, never)
    await (await kit.subscribe(4, { ...NAMED, name: 'stopped' })).subscription.close()
    await kit.publish(range(0, 3_000))
    await kit.publish(range(0, 50), 'other')
    await mesh.advance(5_000)
    await kit.publish([3_000])
    const former = await kit.leader()
    const holders = [String(node.peerId)]
    assert.partialDeepStrictEqual(await list(mesh.nodes[3]!), [
      { ...AUDIT, lag: 3_001, members: 1, holders },
      { name: 'stopped', lag: 3_001, members: 0 },
      { ...WORKERS, lag: 3_001, members: 1, holders }
    ])
    const ages = gauge(mesh.nodes[former]!, 'phoenix_position_oldest_unread_seconds')
    assert.deepEqual(ages.map(Math.floor), [5, 5, 5])
    assert.ok(gauge(node, 'phoenix_subscription_lag_messages')[0]! >= 3_000)

    mesh.partition(
      [former],
      range(0, 5).filter((i) => i !== former)
    )
    const leader = await kit.leader([0, 1, 2].filter((i) => i !== former))
    await mesh.advance(5_000)
    assert.deepEqual(gauge(mesh.nodes[former]!, LAG), [])
    assert.deepEqual(gauge(mesh.nodes[leader]!, LAG), [3_001, 3_001, 3_001])
    assert.equal(await node.positions.delete({ ...AUDIT, name: 'stopped' }), true)
    assert.deepEqual(gauge(mesh.nodes[leader]!, LAG), [3_001, 3_001])
  })

  it('are deleted only while nobody holds them', async () => {
    await using kit = await topicsMesh()
    const { positions } = kit.mesh.nodes[3]!
    const readers = [await kit.subscribe(4, NAMED), await kit.subscribe(4, SHARED)]
    const message = new RegExp(`held by a subscription on ${kit.mesh.nodes[4]!.peerId}`)
    for (const position of [AUDIT, WORKERS])
      await assert.rejects(positions.delete(position), { code: 'ERR_ALREADY_REGISTERED', message })
    for (const { subscription } of readers) await subscription.close()
    assert.equal(await positions.delete({ ...AUDIT, pattern: 'other' }), false)
    for (const position of await list(kit.mesh.nodes[3]!))
      assert.deepEqual([await positions.delete(position), await positions.delete(position)], [true, false])
    assert.deepEqual(await list(kit.mesh.nodes[3]!), [])
  })

  it('keep the last use of a holder that crashes together with the leader', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const node = mesh.nodes[3]!
    await kit.subscribe(4, NAMED)
    await mesh.advance(70_000)
    const [{ lastUsedAt }] = (await list(node)) as [PositionRecord]
    mesh.crash(4)
    mesh.crash(await kit.leader())
    await mesh.advance(20_000)
    const [position] = (await list(node)) as [PositionRecord]
    assert.deepEqual(position.holders, [])
    assert.ok(position.lastUsedAt <= lastUsedAt && position.lastUsedAt > lastUsedAt - 60_000)
    assert.equal(await node.positions.delete(position), true)
  })

  it('can be declared before their subscribers, and are never moved by that', async () => {
    await using kit = await topicsMesh()
    const { positions } = kit.mesh.nodes[3]!
    await kit.publish([0, 1])
    await kit.publish([0], 'other')
    for (const position of [AUDIT, WORKERS])
      assert.deepEqual(await positions.declare(position, { from: 'now' }), { created: true })
    await kit.publish([2])
    kit.mesh.crash(await kit.leader())
    for (const position of [AUDIT, WORKERS])
      for (const from of ['now', 'start'] as const)
        assert.deepEqual(await positions.declare(position, { from }), { created: false })
    await assert.rejects(positions.declare({ ...AUDIT, pattern: 'other' }), { code: 'ERR_CONFIG' })
    await positions.declare({ ...AUDIT, name: 'all' })
    await kit.publish([3])
    const readers = await Promise.all([NAMED, SHARED, { ...NAMED, name: 'all' }].map((one) => kit.subscribe(4, one)))
    await kit.until(() => readers.every(({ got }) => got.includes(3)))
    assert.deepEqual(
      readers.map(({ got, errors }) => [...sorted(got as number[]), ...errors]),
      [range(2, 4), range(2, 4), range(0, 4)]
    )
    await kit.until(async () => (await list(kit.mesh.nodes[3]!)).every(({ lag }) => lag === 0))
  })

  it('are not deleted under another name, or declared with a misplaced start', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const { positions } = kit.mesh.nodes[1]!
    const group = { queue: 'q', pattern: 'orders.>' }
    await assert.rejects(positions.declare({ ...group, from: 'start' } as never), { message: /second argument/ })
    await positions.declare({ ...group, name: 'v2' })
    assert.equal(await positions.delete({ ...group, name: 'v1' }), false)
    assert.equal((await Array.fromAsync(positions.list())).length, 1)
    assert.equal(await positions.delete(group), true)
  })

  for (const from of [undefined, 'now'] as const) {
    it(`begin ${from ? "at the end with from: 'now'" : 'at the oldest retained publication'} if a subscriber creates them`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      await kit.publish([0, 1])
      await kit.mesh.advance(100)
      const kinds = [NAMED, SHARED, { durable: true, name: 'ledger' }]
      const readers = []
      for (const options of kinds) readers.push(await kit.subscribe(2, { ...options, from }))
      await kit.publish([2])
      await kit.mesh.advance(500)
      for (const { got, errors } of readers) assert.deepEqual([got, errors], [from ? [2] : [0, 1, 2], []])
    })
  }

  it('follow the access rules, also for a call on the leader', async () => {
    await using kit = await topicsMesh({ others: 3 })
    const { nodes } = kit.mesh
    const [shop, owner, guest, admin] = nodes.slice(3) as [Node, Node, Node, Node]
    const allow = (action: 'host' | 'publish' | 'subscribe' | 'admin' | 'vote', from: Node, to: string) =>
      ({ effect: 'allow', action, from: String(from.peerId), to }) as const
    const secret = { queue: 'spies', pattern: 'secret' }
    for (const position of [AUDIT, secret]) await shop.positions.declare(position)
    const rules = [
      ...nodes.slice(0, 3).map((voter) => allow('vote', voter, '*')),
      allow('publish', shop, 'orders.>'),
      allow('host', owner, 'reader'),
      ...[owner, guest].map((node) => allow('subscribe', node, 'orders.>')),
      allow('admin', admin, 'control-plane')
    ]
    for (const node of nodes) node.authority.use(rules)
    const leader = nodes[await kit.leader()]!
    const forbidden = { code: 'ERR_FORBIDDEN' }
    assert.equal((await shop.positions.declare(WORKERS)).created, true)
    await assert.rejects(shop.positions.declare({ ...WORKERS, pattern: '>' }), forbidden)
    await assert.rejects(guest.positions.declare({ ...AUDIT, name: 'second' }), forbidden)
    assert.deepEqual([(await list(guest)).length, await list(shop), await list(leader)], [2, [], []])
    for (const node of [shop, leader]) await assert.rejects(node.positions.delete(WORKERS), forbidden)
    for (const position of [AUDIT, secret]) await assert.rejects(guest.positions.delete(position), forbidden)
    assert.equal(await guest.positions.delete({ ...secret, pattern: 'orders.>' }), false)
    await assert.rejects(guest.positions.delete(WORKERS), forbidden)
    assert.equal(await admin.positions.delete(WORKERS), true)
    assert.equal(await owner.positions.delete(AUDIT), true)
    assert.equal(await admin.positions.delete(secret), true)
  })

  it('refuse invalid names', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const node = kit.mesh.nodes[1]!
    const { pattern } = AUDIT
    const agents = ['', 7, 'a'.repeat(256)].map((agent) => ({ ...AUDIT, agent }))
    for (const position of [
      { pattern },
      { pattern, agent: 'a' },
      { pattern, queue: '' },
      { ...AUDIT, ...WORKERS },
      ...agents
    ])
      await assert.rejects(node.positions.declare(position as never), { code: 'ERR_CONFIG' })
    await assert.rejects(node.positions.delete({ ...WORKERS, pattern: 'a..b' }), { code: 'ERR_INVALID_TOPIC' })
  })

  it('are listed in pages across a change of leader, and the limit says how to free one [slow]', async () => {
    await using kit = await topicsMesh()
    const node = kit.mesh.nodes[3]!
    const declare = (i: number) => node.positions.declare({ ...AUDIT, name: `n${i}` })
    for (let i = 0; i < MAX_CONSUMERS; i += 1_000) await Promise.all(range(i, i + 1_000).map(declare))
    const message = /"phoenix positions list".*"phoenix positions delete"/
    await assert.rejects(declare(-1), { code: 'ERR_OVERLOADED', message })
    assert.equal(gauge(kit.mesh.nodes[await kit.leader()]!, LAG).length, MAX_CONSUMERS)
    const names: unknown[] = []
    for await (const { name } of node.positions.list()) if (names.push(name) === 700) kit.mesh.crash(await kit.leader())
    assert.deepEqual([names.length, new Set(names).size], [MAX_CONSUMERS, MAX_CONSUMERS])
    await node.positions.delete({ ...AUDIT, name: 'n0' })
    assert.equal((await declare(-1)).created, true)
  })
})
