import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { NAMED, range, read, SHARED, topicsMesh } from './kit.ts'

const FROM_NOW = { ...NAMED, from: 'now' } as const

describe("subscriptions with durable: 'replicated'", () => {
  it('finish their message at a graceful stop, and resume on another host with no repeat', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const first = await kit.subscribe(4, NAMED, () => kit.mesh.sleep(300))
    await kit.publish(range(0, 10))
    await kit.until(() => first.got.length === 4)
    await kit.mesh.nodes[4]!.stop()
    await kit.shop.publish('orders.eu', 'not replicated')
    const second = await kit.subscribe(5, NAMED)
    await kit.until(() => second.got.length === 7)
    assert.deepEqual(first.got, range(0, 4))
    assert.deepEqual(second.got.filter(Number.isInteger), range(4, 10))
    assert.deepEqual([first.errors, second.errors, kit.kinds('subscription-standby')], [[], [], []])
  })

  it('wait during a rolling deployment, and take over when the old process closes [slow]', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const first = await kit.subscribe(4, NAMED)
    const second = await kit.subscribe(5, NAMED)
    await kit.publish([0, 1])
    await kit.mesh.advance(15_000)
    await assert.rejects((await kit.subscribe(5, NAMED)).subscription.unsubscribe(), { code: 'ERR_ALREADY_REGISTERED' })
    await first.subscription.close()
    await kit.publish([2])
    await kit.until(() => second.got.length > 0, 500)
    assert.deepEqual([first.got, second.got], [[0, 1], [2]])
    assert.deepEqual(
      kit.kinds('subscription-standby').map(({ released }) => released),
      [false, false, true]
    )
  })

  it('take over from a crashed process, and repeat only what it had not saved', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const first = await kit.subscribe(4, NAMED, ({ data }) => (data === 2 ? new Promise(() => {}) : undefined))
    await kit.publish(range(0, 4))
    await kit.mesh.advance(1_000)
    kit.mesh.crash(4, { silent: true })
    kit.mesh.crash(await kit.leader())
    const second = await kit.subscribe(5, NAMED)
    await kit.until(() => second.got.length === 2, 20_000)
    assert.deepEqual(
      [first.got, second.got],
      [
        [0, 1, 2],
        [2, 3]
      ]
    )
  })

  it('continue after a pause, unless another process has taken over [slow]', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const { mesh } = kit
    const pause = async (): Promise<void> => {
      mesh.pause(4)
      await mesh.advance(15_000)
      mesh.resume(4)
    }
    const first = await kit.subscribe(4, NAMED)
    await pause()
    await kit.publish([0])
    await kit.until(() => first.got.length === 1)
    const second = await kit.subscribe(5, NAMED)
    await mesh.advance(500)
    await pause()
    await kit.until(() => first.errors.length > 0)
    await kit.publish([1])
    await kit.until(() => second.got.length === 1)
    assert.deepEqual([first.errors[0]!.code, first.got, second.got], ['ERR_FENCED', [0], [1]])
  })

  for (const [kind, options] of Object.entries({ subscription: NAMED, 'queue group': SHARED })) {
    it(`throw the error that closed a ${kind} once, so that a retry loop ends`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const agent = await kit.mesh.nodes[2]!.agent('reader')
      await agent.subscribe('orders.>', options).ready
      // Only the voter has the rules, so that the leader refuses the queue group.
      const voter = kit.mesh.nodes[0]!
      if (options === SHARED)
        voter.authority.use([{ effect: 'allow', action: 'vote', from: String(voter.peerId), to: '*' }])
      const code = options === SHARED ? 'ERR_FORBIDDEN' : 'ERR_CONFIG'
      for (const isWaiting of [true, false]) {
        const refused = agent.subscribe('other', options)
        if (!isWaiting) await assert.rejects(refused.ready, { code })
        await assert.rejects(refused[Symbol.asyncIterator]().next(), { code })
        assert.equal((await refused[Symbol.asyncIterator]().next()).done, true)
      }
    })
  }

  it('get what their own node publishes before they are ready', async () => {
    await using kit = await topicsMesh()
    await kit.publish([0])
    await kit.mesh.advance(100)
    // The publication is committed before the subscription can ask where the log ends.
    kit.mesh.partition([0, 1, 2], [3])
    const reader = read(kit.shop.subscribe('orders.>', FROM_NOW))
    const published = kit.publish([1])
    await kit.mesh.advance(100)
    kit.mesh.heal()
    await Promise.all([published, reader.subscription.ready])
    await kit.publish([2])
    await kit.until(() => reader.got.includes(2))
    assert.deepEqual(reader.got, [1, 2])
  })

  it('fail with the reason if there is no control plane for a minute', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const agent = await mesh.nodes[0]!.agent('reader')
    const readers = [NAMED, SHARED].map((options) => read(agent.subscribe('orders.>', options)))
    const codes = () => readers.flatMap(({ errors }) => errors.map(({ code }) => code))
    await mesh.advance(59_000)
    assert.deepEqual(codes(), [])
    await mesh.advance(2_000)
    assert.deepEqual(codes(), ['ERR_NO_CONSENSUS', 'ERR_NO_CONSENSUS'])
    for (const { subscription } of readers) await assert.rejects(subscription.ready, { code: 'ERR_NO_CONSENSUS' })
  })

  it('wait for a leader, and start with what was published since they were created [slow]', async () => {
    await using kit = await topicsMesh()
    const agent = await kit.mesh.nodes[4]!.agent('late')
    await kit.publish([0])
    await kit.mesh.advance(1_000)
    kit.mesh.partition([0, 1, 2, 3], [4])
    const reader = read(agent.subscribe('orders.>', FROM_NOW))
    await kit.publish([1])
    await kit.mesh.advance(15_000)
    kit.mesh.heal()
    await reader.subscription.ready
    await kit.publish([2])
    await kit.until(() => reader.got.includes(2))
    assert.deepEqual([reader.got, reader.errors], [[1, 2], []])
  })

  it('keep their pattern until they are deleted', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const { subscription } = await kit.subscribe(2, NAMED)
    await subscription.close()
    await assert.rejects(kit.subscribe(2, NAMED, undefined, 'other'), { code: 'ERR_CONFIG', message: /"orders\.>"/ })
    await kit.publish([0])
    await subscription.unsubscribe()
    const fresh = await kit.subscribe(2, FROM_NOW)
    await kit.publish([1])
    await kit.until(() => fresh.got.length > 0)
    assert.deepEqual(fresh.got, [1])
  })

  it('say so if their position cannot be saved, and do not hold up a stop', async () => {
    await using kit = await topicsMesh()
    const gate = Promise.withResolvers<void>()
    const reader = await kit.subscribe(4, NAMED, () => gate.promise)
    await kit.publish([0])
    await kit.until(() => reader.got.length === 1)
    for (const i of [0, 1]) kit.mesh.crash(i)
    gate.resolve()
    await kit.mesh.advance(10)
    await assert.rejects(reader.subscription.close(), { code: 'ERR_NO_QUORUM', message: /was not saved/ })
    const start = kit.mesh.now
    await kit.mesh.nodes[4]!.stop()
    assert.ok(kit.mesh.now - start < 5_000)
  })
})
