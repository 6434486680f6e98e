import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'
import { loadIdentity } from '../../../src/network/crypto/identity.ts'
import { collect, record } from '../../kit/record.ts'
import { issueRoles, type RoleIssuer } from '../../kit/roles.ts'
import { until } from '../../kit/until.ts'

const RULES = [
  { effect: 'allow', action: 'vote', from: 'ledger', to: 'control-plane' },
  { effect: 'allow', action: 'read', from: '*', to: 'control-plane' },
  { effect: 'allow', action: 'propose', from: '*', to: 'control-plane' },
  { effect: 'allow', action: 'host', from: 'ledger', to: 'books' },
  { effect: 'allow', action: 'subscribe', from: '*', to: 'orders' },
  { effect: 'allow', action: 'gossip', from: 'api', to: '>' },
  { effect: 'allow', action: 'gossip', from: 'ledger', to: '>' },
  { effect: 'allow', action: 'publish', from: 'api', to: 'orders' },
  { effect: 'allow', action: 'request', from: 'api', to: 'books' },
  { effect: 'allow', action: 'send', from: 'api', to: 'books' },
  { effect: 'allow', action: 'admin', from: 'api', to: '*' }
] as const

describe('the work of a role whose node has left', () => {
  let roles: RoleIssuer
  let nodes: Node[]

  beforeEach(async () => {
    roles = await issueRoles(['api', 'ledger', 'worker'], RULES)
    nodes = []
  })

  afterEach(async () => {
    await Promise.all(nodes.map((node) => node.stop({ drain: false })))
    await roles[Symbol.asyncDispose]()
  })

  async function start(role: string, through?: Node, options: NodeOptions = {}): Promise<Node> {
    const node = await createNode({ ...roles.as(role), bootstrap: through?.multiaddrs ?? [], ...options })
    nodes.push(node)
    if (through !== undefined) await node.ready({ timeout: 60_000 })
    return node
  }

  async function leave(node: Node, witness: Node): Promise<void> {
    await node.stop()
    await until('the departure', () => witness.peers().every(({ peerId }) => peerId !== String(node.peerId)))
  }

  const stored = (name: string): NodeOptions => ({ dataDir: join(roles.path, name) })

  it('is read in total order, after the voters have refused other roles', async () => {
    const voter = await start('ledger', undefined, { ...stored('voter'), controlPlane: { expect: 1 } })
    const total = { ordering: 'total', timeout: 60_000 } as const
    const api = await start('api', voter)
    await (await api.agent('shop')).publish('orders', 1, total)
    await leave(api, voter)
    const worker = await start('worker', voter)
    const audit = await worker.agent('audit')
    const orders = record(audit.subscribe('orders', { from: 'start' }))
    // Only the worker's own rules allow this. The attempt also opens the group on its node.
    worker.authority.use([...RULES, { effect: 'allow', action: 'publish', from: String(worker.peerId), to: 'orders' }])
    await assert.rejects(audit.publish('orders', 2, total), { code: 'ERR_FORBIDDEN', message: /voters/ })
    assert.equal((await orders.first(() => true)).data, 1)
  })

  it('reaches a later node as a rumour and as a map entry [slow]', async () => {
    const ledger = await start('ledger')
    const flags = ledger.gossip.map('flags')
    const api = await start('api', ledger)
    await api.gossip.spread('config.changed', 40, { ttl: 600_000 })
    api.gossip.map('flags').set('dark', true)
    await until('the entry', () => flags.get('dark') === true)
    await record(ledger.gossip.listen('config.*')).first(() => true)
    await leave(api, ledger)
    const later = await start('ledger', ledger)
    const copy = later.gossip.map('flags')
    assert.equal((await record(later.gossip.listen('config.*')).first(() => true)).message.data, 40)
    await until('the copy', () => copy.get('dark') === true)
  })

  it('is replayed from a dead letter by a voter that has restarted [slow]', async () => {
    const options = { ...stored('voter'), controlPlane: { expect: 1 } }
    const group = { queue: 'audit', delivery: 'at-least-once', durable: 'replicated' } as const
    const before = await start('ledger', undefined, options)
    const failing = (await before.agent('audit')).subscribe('orders', group)
    await failing.ready
    const api = await start('api', before)
    await (await api.agent('shop')).publish('orders', 1, { durable: 'replicated', timeout: 60_000 })
    await leave(api, before)
    for (let attempt = 0; attempt < 4; attempt++) for await (const _ of failing) break
    await until('the dead letter', async () => (await collect(before.deadLetters.list())).length > 0)
    await before.stop()
    const voter = await start('ledger', undefined, options)
    const subscription = (await voter.agent('audit')).subscribe('orders', group)
    await subscription.ready
    const orders = record(subscription)
    const [letter] = await collect(voter.deadLetters.list())
    await voter.deadLetters.replay(letter!.id)
    assert.equal((await orders.first(() => true)).data, 1)
  })

  it('revokes a node also for later nodes, without a false denial [slow]', async () => {
    const worker = await start('worker')
    const api = await start('api', worker)
    const { peer } = await loadIdentity(undefined)
    await api.keys.revoke(peer)
    await until('the revocation', () => worker.keys.revoked().length === 1)
    await leave(api, worker)
    const ledger = await createNode({ ...roles.as('ledger'), bootstrap: worker.multiaddrs, start: false })
    nodes.push(ledger)
    const events = record(ledger.events())
    await ledger.start()
    await until('the later node to apply it', () => ledger.keys.revoked().length === 1)
    assert.deepEqual(
      events.all.filter(({ kind }) => kind === 'forbidden'),
      []
    )
  })

  it('is delivered from its outbox after a restart', async () => {
    const before = await start('api', undefined, stored('api'))
    await (await before.agent('shop')).send('books', 1, { durable: true })
    await before.stop({ drain: false })
    const ledger = await start('ledger')
    const received = Promise.withResolvers<unknown>()
    await ledger.agent('books', { receive: ({ data }) => received.resolve(data) })
    await start('api', ledger, stored('api'))
    assert.equal(await received.promise, 1)
  })

  it('lets the holder of its delegation call a node that never met it [slow]', async () => {
    const worker = await start('worker')
    const api = await start('api', worker)
    const holder = { name: 'helper', peer: String(worker.peerId) }
    const delegation = (await api.agent('shop')).delegate(holder, { to: 'books', ttl: 600_000 })
    await leave(api, worker)
    const ledger = await start('ledger', worker)
    await ledger.agent('books', { handle: { read: () => 120 } })
    const helper = await worker.agent('helper')
    assert.equal((await helper.request('books', {}, { type: 'read', delegation, timeout: 60_000 })).data, 120)
  })
})
