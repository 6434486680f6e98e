import assert from 'node:assert/strict'
import { collect } from '../../jobs/kit.ts'
import { gaps, range, read, SHARED, sorted, topicsMesh } from './kit.ts'

describe('queue groups on replicated publications', () => {
  it('share one position, which outlasts all members and the publisher', async () => {
    await using kit = await topicsMesh({ others: 3 })
    const work = () => kit.mesh.sleep(50)
    await (await kit.subscribe(4, SHARED)).subscription.close()
    await kit.publish(range(0, 60))
    await kit.mesh.nodes[3]!.stop()
    const backlog = kit.mesh.nodes[await kit.leader()]!.metrics().find(
      ({ name }) => name === 'phoenix_queue_backlog_messages'
    )
    assert.deepEqual(backlog?.values, [{ labels: { queue: 'workers' }, value: 60 }])
    const members = [await kit.subscribe(4, SHARED, work), await kit.subscribe(5, SHARED, work)]
    await kit.until(() => members[0]!.got.length >= 10)
    await Promise.all([4, 5].map((i) => kit.mesh.nodes[i]!.stop()))
    members.push(await kit.subscribe(6, SHARED, work))
    await kit.mesh.advance(5_000)
    assert.deepEqual(sorted(members.flatMap(({ got }) => got)), range(0, 60))
    assert.ok(members.every(({ got }) => got.length >= 5))
    assert.deepEqual(kit.kinds('queue-dropped'), [])
  })

  it('start a new group in the past with from', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await kit.publish([0, 1])
    kit.mesh.crash(1)
    const member = await kit.subscribe(2, { queue: 'late', from: 'start' })
    await kit.until(() => member.got.length === 2)
    assert.deepEqual(member.got, [0, 1])
  })

  it('run a publication once that is made while their position is being created', async () => {
    await using kit = await topicsMesh()
    const member = read(kit.shop.subscribe('orders.>', SHARED))
    await kit.publish([0])
    await kit.mesh.advance(2_000)
    assert.deepEqual(member.got, [0])
  })

  for (const [kind, options] of [
    ['durable', SHARED],
    ['not durable', { queue: 'workers' }]
  ] as const) {
    it(`keep what is published while no member can reach the leader (${kind})`, async () => {
      await using kit = await topicsMesh({ voters: 1, others: 2 })
      await kit.publish([0])
      kit.mesh.partition([0], [2])
      const worker = await kit.mesh.nodes[2]!.agent('reader')
      worker.subscribe('orders.>', { ...options, from: 'now' }).ready.catch(() => {})
      await kit.mesh.advance(3_000)
      await kit.publish([1, 2])
      kit.mesh.crash(1)
      kit.mesh.crash(2)
      await kit.mesh.advance(20_000)
      const member = await kit.subscribe(3, { ...options, from: 'now' })
      await kit.mesh.advance(2_000)
      assert.deepEqual([member.got, member.errors], [[1, 2], []])
      const positions = await collect(kit.mesh.nodes[3]!.positions.list())
      assert.deepEqual(
        positions.map(({ queue, lag }) => [queue, lag]),
        [['workers', 0]]
      )
    })
  }

  it('start at the oldest publication although a publisher has heard of them first', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await kit.publish([0])
    kit.mesh.partition([0], [2])
    const member = read((await kit.mesh.nodes[2]!.agent('reader')).subscribe('orders.>', SHARED))
    await kit.mesh.advance(1_000)
    await kit.publish([1])
    kit.mesh.heal()
    await kit.until(() => member.got.length >= 2)
    await kit.mesh.advance(2_000)
    assert.deepEqual(sorted(member.got), [0, 1])
  })

  it('start at their creation if neither the leader nor the publisher has heard of them', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await kit.publish([0])
    await kit.mesh.advance(1_000)
    kit.mesh.partition([0, 1], [2])
    const member = await kit.subscribe(2, { queue: 'workers' })
    await kit.publish([1])
    kit.mesh.crash(1)
    kit.mesh.heal()
    await kit.mesh.advance(20_000)
    assert.deepEqual(member.got, [1])
  })

  it('report what a cut-off member was owed, if a newer one has created the position', async () => {
    await using kit = await topicsMesh({ voters: 1, others: 2 })
    kit.mesh.partition([0, 1, 3], [2])
    const elder = await kit.subscribe(2, { queue: 'workers' })
    await kit.publish([0, 1])
    await kit.mesh.advance(3_000)
    const newer = await kit.subscribe(3, { queue: 'workers' })
    kit.mesh.heal()
    await kit.mesh.advance(20_000)
    assert.deepEqual([elder.got, newer.got, gaps(elder.errors)], [[], [], [['ERR_GAP', 'late-member', 2]]])
  })

  it('keep their backlog when the clock of the leader steps past the retention', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await (await kit.subscribe(2, SHARED)).subscription.close()
    await kit.publish([0])
    kit.mesh.shiftClock(0, 10 * 24 * 3_600_000)
    await kit.mesh.advance(3_000)
    kit.mesh.shiftClock(0, -10 * 24 * 3_600_000)
    await kit.mesh.advance(10_000)
    const member = await kit.subscribe(2, SHARED)
    await kit.mesh.advance(2_000)
    assert.deepEqual([member.got, member.errors], [[0], []])
  })

  it('tell the next member once what was dropped with an expired position, also after a restart of the voter [slow]', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await (await kit.subscribe(2, { queue: 'workers' })).subscription.close()
    await kit.publish([0, 1])
    await kit.mesh.advance(11 * 60_000)
    await kit.mesh.restart(0)
    await kit.leader()
    await kit.mesh.advance(5_000)
    assert.deepEqual(await collect(kit.mesh.nodes[2]!.positions.list()), [])
    const member = await kit.subscribe(2, { queue: 'workers' })
    await kit.mesh.advance(2_000)
    assert.deepEqual([member.got, gaps(member.errors)], [[], [['ERR_GAP', 'no-members', 2]]])
    const next = await kit.subscribe(2, { queue: 'workers' })
    await kit.mesh.advance(2_000)
    assert.deepEqual(next.errors, [])
  })

  it('keep a position without members when the clock of the leader steps', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await (await kit.subscribe(2, { queue: 'workers' })).subscription.close()
    await kit.publish([0])
    kit.mesh.shiftClock(0, 11 * 60_000)
    await kit.mesh.advance(3_000)
    const member = await kit.subscribe(2, { queue: 'workers' })
    await kit.mesh.advance(2_000)
    assert.deepEqual([member.got, member.errors], [[0], []])
  })

  it('also get ordinary publications', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const member = await kit.subscribe(2, SHARED)
    await kit.shop.publish('orders.eu', 0)
    await kit.publish([1])
    await kit.mesh.advance(500)
    assert.deepEqual(sorted(member.got), [0, 1])
  })

  for (const how of ['stops', 'crashes'] as const) {
    it(`repeat no running message when the leader ${how} [slow]`, async () => {
      await using kit = await topicsMesh({ others: 3 })
      const members = []
      for (const i of [4, 5, 6])
        members.push(await kit.subscribe(i, SHARED, ({ data }) => kit.mesh.sleep(data === 0 ? 30_000 : 700)))
      await kit.publish(range(0, 30))
      for (const _ of range(0, 2)) {
        await kit.mesh.advance(1_000)
        const leader = await kit.leader()
        if (how === 'stops') await kit.mesh.nodes[leader]!.stop()
        else kit.mesh.crash(leader)
        await kit.mesh.advance(3_000)
        await kit.mesh.restart(leader)
      }
      await kit.mesh.advance(35_000)
      assert.deepEqual(sorted(members.flatMap(({ got }) => got)), range(0, 30))
    })
  }

  it("give a crashed member's message to another, also if the leader fails with it", async () => {
    await using kit = await topicsMesh({ others: 2 })
    const stuck = await kit.subscribe(4, SHARED, () => new Promise(() => {}))
    await kit.publish([0])
    await kit.until(() => stuck.got.length === 1)
    const other = await kit.subscribe(5, SHARED)
    kit.mesh.crash(4)
    kit.mesh.crash(await kit.leader())
    await kit.until(() => other.got.length === 1, 20_000)
  })

  it('work around a broken member, and keep a poison message as a dead letter that can be replayed [slow]', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const done: number[] = []
    let isFixed = false
    await kit.subscribe(4, SHARED, () => assert.fail('broken'))
    await kit.subscribe(5, SHARED, async ({ data }) => {
      await kit.mesh.sleep(10)
      assert.ok(data !== 13 || isFixed)
      done.push(data)
    })
    const bystander = await kit.subscribe(5, { from: 'now' })
    await kit.publish(range(0, 100))
    kit.mesh.crash(3)
    await kit.until(() => done.length === 99 && kit.kinds('queue-poisoned').length > 0)
    await kit.mesh.advance(500)
    const { deadLetters } = kit.mesh.nodes[await kit.leader()]!
    const letters = await collect(deadLetters.list())
    assert.equal(letters.length, 1)
    isFixed = true
    await deadLetters.replay(letters[0]!.id)
    await kit.until(() => done.length === 100)
    await kit.mesh.advance(500)
    assert.deepEqual([sorted(done), bystander.got], [range(0, 100), range(0, 100)])
  })

  for (const changesLeader of [false, true]) {
    it(`keep the backlog from a broken first member${changesLeader ? ', also under a new leader [slow]' : ''}`, async () => {
      await using kit = await topicsMesh({ others: 2 })
      await kit.publish(range(0, 8))
      await kit.subscribe(4, { ...SHARED, from: 'start' }, () => assert.fail('broken'))
      await kit.mesh.advance(25_000)
      const metrics = kit.mesh.nodes[await kit.leader()]!.metrics()
      assert.equal(metrics.find(({ name }) => name === 'phoenix_queue_failing')!.values[0]!.value, 1)
      assert.equal(kit.kinds('queue-waiting')[0]?.reason, 'failing')
      if (changesLeader) {
        kit.mesh.crash(await kit.leader())
        await kit.mesh.advance(30_000)
      }
      // Its first run outlasts the patience for a probe.
      const healthy = await kit.subscribe(5, SHARED, ({ data }) => kit.mesh.sleep(data === healthy.got[0] ? 8_000 : 0))
      await kit.until(() => healthy.got.length === 8, 15_000)
      assert.deepEqual(kit.kinds('queue-poisoned'), [])
    })
  }

  it('give up a few publications after 20 s if no member has ever finished one', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    await kit.publish(range(0, 5))
    await kit.subscribe(2, { ...SHARED, from: 'start' }, () => assert.fail('bad'))
    await kit.mesh.advance(19_000)
    assert.deepEqual(kit.kinds('queue-poisoned'), [])
    await kit.until(() => kit.kinds('queue-poisoned').length === 5, 8_000)
  })

  it('lose nothing in an outage of ten minutes with a change of leader [slow]', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const done = new Set<number>()
    let upAt = 0
    const work = ({ data }: { data: number }): void => {
      assert.ok(kit.mesh.now >= upAt)
      if (done.add(data).size === 600) upAt = kit.mesh.now + 600_000
    }
    for (const i of [4, 5]) await kit.subscribe(i, SHARED, work)
    await kit.publish(range(0, 1_600))
    await kit.mesh.advance(300_000)
    kit.mesh.crash(await kit.leader())
    await kit.mesh.advance(upAt - kit.mesh.now + 3_000)
    assert.deepEqual([done.size, kit.kinds('queue-poisoned')], [1_600, []])
  })

  it('find a good publication behind more bad ones than one read takes [slow]', async () => {
    await using kit = await topicsMesh()
    await kit.publish([...Array(2_500).fill('bad'), 'good'])
    const member = await kit.subscribe(4, { ...SHARED, from: 'start' }, ({ data }) => assert.equal(data, 'good'))
    await kit.until(() => member.got.includes('good'), 3_000)
  })

  it('keep the count of failures when the leader changes', async () => {
    await using kit = await topicsMesh()
    const member = await kit.subscribe(4, SHARED, () => kit.mesh.sleep(1_000).then(() => assert.fail('bad')))
    await kit.publish([0])
    await kit.until(() => member.got.length === 3)
    await kit.mesh.advance(500)
    kit.mesh.crash(await kit.leader())
    await kit.until(() => kit.kinds('queue-poisoned').length > 0)
    // The third attempt ran during the change, and was not counted.
    assert.equal(member.got.length, 5)
  })

  it('tell one member about publications that were evicted unread', async () => {
    await using kit = await topicsMesh({ voters: 1, limits: { topicRetention: 20_000 } })
    await (await kit.subscribe(2, SHARED)).subscription.close()
    await kit.publish(range(0, 7))
    await kit.mesh.advance(22_000)
    await kit.publish(range(7, 10))
    const member = await kit.subscribe(2, SHARED)
    await kit.until(() => member.got.includes(9) && member.errors.length > 0)
    assert.deepEqual(member.got, [7, 8, 9])
    assert.deepEqual(gaps(member.errors), [['ERR_GAP', 'evicted', 7]])
  })

  it('are deleted by the last member that unsubscribes', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const [first, second] = [await kit.subscribe(4, SHARED), await kit.subscribe(5, SHARED)]
    await first.subscription.unsubscribe()
    await kit.publish([0])
    await kit.until(() => second.got.length === 1)
    await second.subscription.unsubscribe()
    assert.deepEqual(await collect(kit.mesh.nodes[4]!.positions.list()), [])
  })
})
