import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../../src/testing/index.ts'
import { gaps, NAMED, REPLICATED, range, read, sorted, topicsMesh } from './kit.ts'

describe('replicated publications', () => {
  it('reach every kind of subscription once and in order', async () => {
    await using kit = await topicsMesh()
    const kinds = [
      {},
      { delivery: 'at-least-once' },
      { from: 'now' },
      { durable: true, name: 'a' },
      { ...REPLICATED, name: 'b' }
    ] as const
    const readers = []
    for (const i of [3, 4])
      for (const options of kinds)
        readers.push(await kit.subscribe(i, { ...options, ...('name' in options && { name: options.name + i }) }))
    const member = await kit.subscribe(4, { queue: 'plain' })
    const results = await kit.publish(range(0, 50))
    assert.deepEqual(
      results.map(({ sequence }) => sequence),
      range(1, 51)
    )
    assert.partialDeepStrictEqual(results[0], { path: 'group', topic: 'orders.eu' })
    await kit.mesh.advance(6_000)
    await kit.publish([50])
    await kit.mesh.advance(200)
    for (const { got, errors } of [...readers, member]) assert.deepEqual([got, errors], [range(0, 51), []])
  })

  it('are read from a start after their publisher is gone for good', async () => {
    await using kit = await topicsMesh()
    await kit.publish([0, 1])
    await kit.publish(['other'], 'refunds.eu')
    await kit.mesh.advance(1_000)
    const sequence = (await kit.publish([2, 3]))[0]!.sequence!
    kit.mesh.crash(3)
    const all = await kit.subscribe(4, { from: 'start' })
    const later = await kit.subscribe(4, { from: { sequence, publisher: 'control-plane/topics' } })
    const none = await kit.subscribe(4, { from: 'now' })
    await kit.until(() => all.got.length === 4)
    const timed = await kit.subscribe(4, { from: { time: all.subscription.position!.time } })
    const resumed = await kit.subscribe(4, {
      from: { after: [{ ...all.subscription.position!, sequence: 1 }], time: 0 }
    })
    await kit.mesh.advance(500)
    assert.deepEqual(
      [all, later, none, timed, resumed].map(({ got }) => got),
      [[0, 1, 2, 3], [2, 3], [], [2, 3], [1, 2, 3]]
    )
    // The other topic was never sent to this node.
    assert.equal(all.subscription.stats().received, 4)
  })

  it('wait for a durable subscription on disk, and for a plain queue group whose members are slow [slow]', async () => {
    await using kit = await topicsMesh({ others: 2 })
    await (await kit.subscribe(4, { durable: true, name: 'ledger' })).subscription.close()
    const member = await kit.subscribe(5, { queue: 'slow' }, () => kit.mesh.sleep(200))
    await kit.publish(range(0, 20))
    kit.mesh.crash(3)
    await kit.mesh.restart(4)
    const ledger = await kit.subscribe(4, { durable: true, name: 'ledger' })
    await kit.until(() => ledger.got.length === 20 && member.got.length === 20)
    assert.deepEqual([ledger.got, member.got, ledger.errors], [range(0, 20), range(0, 20), []])
  })

  it('are stored once each while the leader fails [slow]', async () => {
    await using kit = await topicsMesh()
    const reader = await kit.subscribe(4, { delivery: 'at-least-once' })
    for (const round of range(0, 6)) {
      const leader = await kit.leader()
      const published = kit.publish(range(10 * round, 10 * round + 10))
      await kit.mesh.advance(3 * round)
      kit.mesh.crash(leader)
      await published
      await kit.mesh.restart(leader)
    }
    await kit.mesh.advance(8_000)
    assert.deepEqual([reader.got, reader.errors], [range(0, 60), []])
  })

  it('are stored once for an id and its data, whichever process repeats them', async () => {
    await using kit = await topicsMesh()
    const reader = await kit.subscribe(4, { from: 'now' })
    const twin = await kit.mesh.nodes[4]!.agent('shop')
    const once = { ...REPLICATED, id: 'order-7' }
    const order = { total: 1, buyer: { name: 'n', id: 2 } }
    const [first, second] = await Promise.all([order, order].map((data) => kit.shop.publish('orders.eu', data, once)))
    const third = await twin.publish('orders.eu', { buyer: { id: 2, name: 'n' }, total: 1 }, once)
    const other = await twin.publish('orders.eu', 1, once)
    assert.deepEqual(
      [first!, second!, third, other].map(({ sequence, duplicate }) => [sequence, duplicate]),
      [
        [1, undefined],
        [1, true],
        [1, true],
        [2, undefined]
      ]
    )
    await kit.mesh.advance(200)
    assert.deepEqual(reader.got, [order, 1])
  })

  it('are evicted by age, with a gap only for readers of their topics [slow]', async () => {
    await using kit = await topicsMesh({ limits: { topicRetention: 20_000 } })
    const open = () =>
      Promise.all(
        ['orders.>', 'refunds.>'].map((pattern) =>
          kit.subscribe(4, { ...REPLICATED, name: pattern }, undefined, pattern)
        )
      )
    await (await kit.subscribe(4, {})).subscription.close()
    for (const { subscription } of await open()) await subscription.close()
    await kit.publish(range(0, 8))
    await kit.mesh.advance(22_000)
    await kit.publish([8, 9])
    await kit.publish(['refund'], 'refunds.eu')
    const [orders, refunds] = await open()
    await kit.until(() => orders!.got.includes(9) && refunds!.got.length > 0)
    assert.deepEqual([orders!.got, refunds!.got, refunds!.errors], [[8, 9], ['refund'], []])
    assert.deepEqual(gaps(orders!.errors), [['ERR_GAP', 'evicted', 8]])
    await kit.mesh.advance(22_000)
    const late = await kit.subscribe(4, { from: 'start' })
    await kit.mesh.advance(500)
    assert.deepEqual([late.got, late.errors, orders!.errors.length], [[], [], 1])
  })

  it('report a gap if the voters are restored from older copies', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const reader = await kit.subscribe(4, { delivery: 'at-least-once' })
    await kit.publish([0])
    await mesh.advance(500)
    const copies = [0, 1, 2].map((i) => mesh.snapshot(i))
    await kit.publish([1, 2])
    await kit.until(() => reader.got.length === 3)
    for (const i of [0, 1, 2]) mesh.restore(i, copies[i]!)
    mesh.pause(4)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    await kit.publish([3, 4, 5])
    mesh.resume(4)
    await kit.until(() => reader.got.length === 6)
    assert.deepEqual(reader.got, range(0, 6))
    assert.deepEqual(gaps(reader.errors), [['ERR_GAP', 'replaced', 2]])
  })

  it('survive snapshots, and a voter that was away copies them [slow]', async () => {
    await using kit = await topicsMesh()
    const { mesh } = kit
    const away = ((await kit.leader()) + 1) % 3
    const bytes = randomBytes(4 * 2 ** 20)
    await (await kit.subscribe(4, NAMED)).subscription.close()
    mesh.crash(away)
    // More than the log keeps.
    for (const n of range(0, 9)) await kit.publish([{ n, bytes }])
    await mesh.restart(away)
    const hasPage = (file: Uint8Array): boolean => Buffer.from(file.buffer).includes('topics/page/')
    await kit.until(() => mesh.now % 500 < 20 && mesh.snapshot(away).values().some(hasPage))
    for (const i of [0, 1, 2]) mesh.crash(i)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    const reader = await kit.subscribe(4, NAMED)
    await kit.until(() => reader.got.length === 9)
    assert.deepEqual(
      reader.got.map(({ n, bytes: got }) => [n, bytes.equals(got)]),
      range(0, 9).map((n) => [n, true])
    )
  })

  it('refuse a misspelt `durable`', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const agent = await mesh.nodes[0]!.agent('shop')
    const misspelt = agent.publish('news', 0, { durable: 'replicate' as never })
    await assert.rejects(misspelt, { code: 'ERR_CONFIG', message: /'replicated'/ })
  })

  it('reach a subscription that was opened before the control plane formed', async () => {
    const voter = { controlPlane: { expect: 3 } }
    await using mesh = await createMesh({ nodes: [{}, voter, voter, voter], disks: true, ready: false })
    for (const i of [1, 2, 3]) mesh.crash(i)
    const agent = await mesh.nodes[0]!.agent('shop')
    const readers = [
      read(agent.subscribe('news', { delivery: 'at-least-once' })),
      read(agent.subscribe('news', { queue: 'q' })),
      read(agent.subscribe('news', { ...REPLICATED, name: 'n' })),
      read(agent.subscribe('news', { ...REPLICATED, queue: 'shared' }))
    ]
    const events = mesh.nodes[0]!.events()
    await assert.rejects(agent.publish('news', -1, REPLICATED), { code: 'ERR_NO_CONSENSUS', message: /was not stored/ })
    for await (const event of events) {
      if (event.kind !== 'replicated-log-unreadable') continue
      assert.equal(event.code, 'ERR_NO_CONSENSUS')
      break
    }
    await mesh.advance(20_000)
    for (const i of [1, 2, 3]) await mesh.restart(i)
    const other = await mesh.nodes[1]!.agent('other')
    await Promise.all(range(0, 3).map((n) => other.publish('news', n, REPLICATED)))
    await mesh.advance(2_000)
    assert.deepEqual(
      readers.map(({ got, errors }) => [sorted(got), errors]),
      readers.map(() => [range(0, 3), []])
    )
  })

  it('fail with a reason while there is no majority, and leave other publications alone [slow]', async () => {
    await using kit = await topicsMesh()
    for (const i of [0, 1]) kit.mesh.crash(i)
    const reader = await kit.subscribe(4, { delivery: 'at-least-once' })
    await assert.rejects(kit.publish([0]), { code: 'ERR_NO_QUORUM', message: /may have been stored/ })
    await assert.rejects(kit.shop.publish('orders.eu', 0, { ...REPLICATED, timeout: 50 }), { code: 'ERR_NO_QUORUM' })
    await assert.rejects(kit.shop.publish('orders.eu', 0, { ...REPLICATED, signal: AbortSignal.abort() }), {
      code: 'ERR_ABORTED'
    })
    await kit.shop.publish('orders.eu', 'plain')
    await kit.until(() => reader.got.length > 0 && kit.kinds('replicated-log-unreadable').length > 0)
    assert.deepEqual(reader.got, ['plain'])
  })

  it('refuse what they cannot keep', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const publish = (options: object) => kit.shop.publish('orders.eu', 0, { ...REPLICATED, ...options })
    await assert.rejects(publish({ authenticate: true }), { code: 'ERR_UNSUPPORTED' })
    await assert.rejects(publish({ sign: true, encrypt: true }), { code: 'ERR_UNSUPPORTED' })
    await assert.rejects(publish({ ordering: 'total' }), { code: 'ERR_CONFIG' })
    await assert.rejects(publish({ waitFor: { subscribers: 1 }, timeout: 100 }), { code: 'ERR_TIMEOUT' })
    assert.throws(() => kit.shop.subscribe('a', REPLICATED), { code: 'ERR_CONFIG', message: /name/ })
    assert.throws(() => kit.shop.subscribe('a', { durable: true, name: 'n', queue: 'q' }), { code: 'ERR_CONFIG' })
    assert.equal((await publish({})).sequence, 1)
  })
})
