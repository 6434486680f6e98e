import assert from 'node:assert/strict'
import type { Node, SubscribeOptions } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

const allow = (action: 'publish' | 'subscribe' | 'host', from: string, to: string) =>
  ({ effect: 'allow', action, from, to }) as const

const idOf = (node: Node): string => node.peerId.toString()

describe('authority: publications', () => {
  const kinds: [string, SubscribeOptions][] = [
    ['at most once', { delivery: 'at-most-once' }],
    ['at least once', { delivery: 'at-least-once' }],
    ['read from logs', { from: 'start' }]
  ]
  for (const [kind, options] of kinds) {
    it(`accepts publications only from allowed publishers: ${kind}`, async () => {
      await using mesh = await createMesh({ nodes: 3, seed: 3 })
      const [reader, friend, stranger] = mesh.nodes as [Node, Node, Node]
      reader.authority.use([
        ...[allow('subscribe', 'audit', 'orders.>'), allow('publish', 'shop', 'orders.>')],
        allow('host', idOf(friend), 'shop')
      ])
      const subscription = (await reader.agent('audit')).subscribe('orders.*', options)
      await subscription.ready
      const heard: unknown[] = []
      const reading = (async () => {
        for await (const { data } of subscription) heard.push(data)
      })()
      // Publishers learn of a log reader only on its first read.
      const proof = options.from === undefined ? { waitFor: { subscribers: 1 }, timeout: 2_000 } : {}
      const publish = async (node: Node, name: string) =>
        (await node.agent(name)).publish('orders.new', `${name} at ${node.name}`, proof)
      const ends = await Promise.allSettled([publish(friend, 'other'), publish(stranger, 'shop')])
      if (options.from === undefined) {
        for (const end of ends) assert.equal(end.status === 'rejected' && end.reason.code, 'ERR_NO_RESPONDERS')
      }
      await publish(friend, 'shop')
      await mesh.advance(5_000)
      assert.deepEqual(heard, ['shop at node-1'])
      await subscription.close()
      await reading
    })

    it(`sends nothing to forbidden subscribers: ${kind}`, async () => {
      await using mesh = await createMesh({ nodes: 3, seed: 4 })
      const [publisher, friend, stranger] = mesh.nodes as [Node, Node, Node]
      const rules = [allow('subscribe', 'audit', 'orders.>'), allow('publish', 'shop', 'orders.>')]
      publisher.authority.use([...rules, allow('host', idOf(friend), 'audit')])
      const heard: string[] = []
      for (const node of [friend, stranger]) {
        const subscription = (await node.agent('audit')).subscribe('orders.*', options)
        await subscription.ready
        void (async () => {
          for await (const _ of subscription) heard.push(node.name)
        })()
      }
      const shop = await publisher.agent('shop')
      await shop.publish('orders.new', 1)
      await mesh.advance(5_000)
      assert.deepEqual(heard, ['node-1'])
      publisher.authority.use([])
      await mesh.advance(1_000)
      await shop.publish('orders.new', 2)
      await mesh.advance(5_000)
      assert.ok(heard.includes('node-2'))
    })
  }

  it('grants group keys per agent, not per host', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 6 })
    const [publisher, other] = mesh.nodes as [Node, Node]
    const rules = [allow('subscribe', 'audit', 'orders.>'), allow('publish', 'shop', 'orders.>')]
    publisher.authority.use([...rules, allow('host', idOf(other), '*')])
    const heard: unknown[] = []
    for (const name of ['audit', 'spy']) {
      const subscription = (await other.agent(name)).subscribe('orders.*')
      await subscription.ready
      void (async () => {
        for await (const { data } of subscription) heard.push([name, data])
      })()
    }
    const shop = await publisher.agent('shop')
    await shop.publish('orders.new', 1, { encrypt: true })
    await mesh.advance(5_000)
    assert.deepEqual(heard, [['audit', 1]])
    assert.equal(publisher.counters().forbidden, 1)
  })

  it('ends a local subscription when new rules forbid it', async () => {
    await using mesh = await createMesh({ nodes: 1, seed: 6 })
    const [node] = mesh.nodes as [Node]
    const [shop, audit] = [await node.agent('shop'), await node.agent('audit')]
    for (const [i, [, options]] of kinds.entries()) {
      node.authority.use([])
      const subscription = audit.subscribe(`orders.${i}`, options)
      await subscription.ready
      const heard: unknown[] = []
      const reading = (async () => {
        for await (const { data } of subscription) heard.push(data)
      })()
      const refused = assert.rejects(reading, { code: 'ERR_FORBIDDEN' })
      await shop.publish(`orders.${i}`, 1)
      await mesh.advance(1_000)
      node.authority.use([allow('publish', 'shop', '*'), allow('subscribe', 'audit', 'payments.>')])
      await shop.publish(`orders.${i}`, 2)
      await refused
      assert.deepEqual(heard, [1])
    }
  })

  it('authorizes by signing key only after verifying the signature', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 7 })
    const [reader, publisher] = mesh.nodes as [Node, Node]
    const [planner, other] = [await publisher.agent('planner'), await publisher.agent('other')]
    const { id } = publisher.keys.rotate('planner')
    const rules = [allow('subscribe', 'audit', '*'), allow('host', id, 'planner')]
    const subscription = (await reader.agent('audit')).subscribe('orders.*')
    await subscription.ready
    const heard: unknown[] = []
    const reading = (async () => {
      for await (const { data } of subscription) heard.push(data)
    })()
    for (const from of [id, 'planner']) {
      reader.authority.use([...rules, allow('publish', from, 'orders.*')])
      await planner.publish('orders.new', `signed, by ${from}`, { sign: true })
      await planner.publish('orders.new', 'plain')
      await other.publish('orders.new', 'by another', { sign: true })
      await mesh.advance(2_000)
    }
    reader.authority.use([
      ...[...rules, allow('publish', '*', '*')],
      { effect: 'deny', action: 'publish', from: id, to: '*' }
    ])
    await planner.publish('orders.new', 'denied to the key', { sign: true })
    await mesh.advance(2_000)
    assert.deepEqual(heard, [`signed, by ${id}`, 'signed, by planner'])
    assert.ok(reader.counters().forbidden >= 5)
    await subscription.close()
    await reading
  })

  it('denies a whole subscription for a rule with a type, at the publisher and the subscriber', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 5 })
    const [publisher, reader] = mesh.nodes as [Node, Node]
    const [hr, intern] = [await publisher.agent('hr'), await reader.agent('intern')]
    const all = { effect: 'allow', action: '*', from: '*', to: '*' } as const
    const rules = [all, { ...all, effect: 'deny', action: 'subscribe', to: 'staff.>', type: 'salary' }] as const
    publisher.authority.use(rules)
    const ways = [...kinds.map(([, options]) => options), { queue: 'interns' }]
    const subscriptions = ways.map((options) => intern.subscribe('staff.>', options))
    await mesh.advance(2_000)
    await hr.publish('staff.news', 1, { type: 'salary' })
    await mesh.advance(5_000)
    for (const subscription of subscriptions) assert.equal(subscription.stats().queued, 0)
    reader.authority.use(rules)
    for (const subscription of subscriptions)
      await assert.rejects(subscription[Symbol.asyncIterator]().next(), { code: 'ERR_FORBIDDEN' })
    assert.throws(() => intern.subscribe('staff.news'), { code: 'ERR_FORBIDDEN' })
  })

  it('rejects local agents immediately', async () => {
    await using mesh = await createMesh({ nodes: 1, seed: 5 })
    const [node] = mesh.nodes as [Node]
    node.authority.use([allow('publish', 'shop', 'orders.>')])
    const shop = await node.agent('shop')
    await shop.publish('orders.new', 1)
    await assert.rejects(shop.publish('payments.new', 1), { code: 'ERR_FORBIDDEN' })
    assert.throws(() => shop.subscribe('orders.>'), { code: 'ERR_FORBIDDEN' })
  })
})
