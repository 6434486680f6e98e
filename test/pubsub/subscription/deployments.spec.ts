import assert from 'node:assert/strict'
import type { Receiver, SubscribeHandlerOptions } from '../../../src/index.ts'
import { NAMED, REPLICATED, range, sorted, topicsMesh } from '../replicated/kit.ts'

type Kit = Awaited<ReturnType<typeof topicsMesh>>

const ON_DISK = { durable: true, name: 'audit' } as const
const HOUR = 3_600_000

/** Postpones the messages that are `held`. Returns the data of the others. */
async function start(kit: Kit, i: number, options: SubscribeHandlerOptions, held: (data: number) => boolean) {
  const done: number[] = []
  const run: Receiver<number> = ({ data }, ctx) => void (held(data) ? ctx.postpone(HOUR) : done.push(data))
  const agent = await kit.mesh.nodes[i]!.agent('reader')
  await agent.subscribe('orders.>', run, options).ready
  return done
}

const send = (kit: Kit, values: number[], options: object) =>
  Promise.all(values.map((value) => kit.shop.publish('orders.eu', value, options)))

describe('the successor of a subscription', () => {
  for (const [options, publishing] of [
    [NAMED, REPLICATED],
    [NAMED, {}],
    [NAMED, { ordering: 'total' }],
    [ON_DISK, REPLICATED],
    [ON_DISK, {}]
  ] as const) {
    it(`repeats only unfinished messages: ${JSON.stringify([options, publishing])}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const { mesh } = kit
      const deploy = async (...held: number[]): Promise<number[]> => {
        await mesh.restart(2)
        const done = await start(kit, 2, options, (data) => held.includes(data))
        await mesh.advance(15_000)
        return done
      }
      const first = await start(kit, 2, options, (data) => [0, 7, 25].includes(data))
      await Promise.all(range(0, 40).map((n) => kit.shop.publish(`orders.${n}`, n, publishing)))
      await kit.until(() => first.length === 37)
      await mesh.nodes[2]!.stop()
      // It has room for few messages, so it does not read as far as its predecessor.
      await mesh.restart(2)
      const small = { ...options, maxQueue: { messages: 2 }, highWatermark: 2, lowWatermark: 1 }
      const stuck = await start(kit, 2, small, () => true)
      await mesh.advance(15_000)
      assert.deepEqual([stuck, await deploy(0, 25), await deploy(), await deploy()], [[], [7], [0, 25], []])
    })
  }

  it('repeats nothing under a new leader', async () => {
    await using kit = await topicsMesh({ others: 2 })
    const first = await start(kit, 4, NAMED, (data) => data === 0)
    await kit.publish(range(0, 20))
    await kit.until(() => first.length === 19)
    await kit.mesh.nodes[4]!.stop()
    kit.mesh.crash(await kit.leader())
    await kit.publish([20])
    const next = await start(kit, 5, NAMED, () => false)
    await kit.mesh.advance(5_000)
    assert.deepEqual(next, [0, 20])
  })

  for (const [publishing, restored] of [
    [REPLICATED, 0],
    [{ durable: true }, 1]
  ] as const) {
    it(`skips no new publication that has the number of a finished one: ${JSON.stringify(publishing)}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const { mesh } = kit
      const first = await start(kit, 2, ON_DISK, (data) => data === 1)
      await send(kit, [0, 1], publishing)
      await mesh.advance(500)
      const backup = mesh.snapshot(restored)
      await send(kit, [2, 3], publishing)
      await kit.until(() => first.length === 3)
      await mesh.nodes[2]!.stop()
      mesh.restore(restored, backup)
      await mesh.restart(restored)
      const shop = await mesh.nodes[1]!.agent('other')
      for (const n of [4, 5, 6]) await shop.publish('orders.eu', n, { ...publishing, timeout: 60_000 })
      await mesh.restart(2)
      const second = await start(kit, 2, ON_DISK, () => false)
      await mesh.advance(10_000)
      assert.deepEqual(second, [1, 4, 5, 6])
    })
  }

  it('gets the letter of its predecessor that was replayed while it was closed', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const agent = await kit.mesh.nodes[2]!.agent('reader')
    const first = agent.subscribe('orders.>', (_, ctx) => ctx.term(), NAMED)
    await first.ready
    await kit.publish([7])
    await kit.until(() => kit.kinds('dead-letter').length > 0)
    await first.close()
    await kit.mesh.nodes[2]!.deadLetters.replay(kit.kinds('dead-letter')[0]!.id)
    const second = await start(kit, 2, NAMED, () => false)
    await kit.until(() => second.includes(7))
  })

  for (const form of ['handler', 'loop']) {
    it(`reports once what its predecessor had queued from a publisher that is gone: ${form}`, async () => {
      await using kit = await topicsMesh({ voters: 1, others: 3 })
      const { mesh } = kit
      const open = async (i: number): Promise<() => unknown[]> => {
        if (form === 'loop') {
          const { errors } = await kit.subscribe(i, NAMED, () => mesh.sleep(1_000))
          return () => errors.map(({ details }) => details)
        }
        const before = kit.kinds('subscription-gap').length
        await (await mesh.nodes[i]!.agent('reader')).subscribe('orders.>', () => mesh.sleep(1_000), NAMED).ready
        return () => kit.kinds('subscription-gap').flatMap(({ details }, n) => (n < before ? [] : details))
      }
      await open(2)
      await send(kit, range(0, 100), {})
      await mesh.advance(500)
      const publisher = String(mesh.nodes[1]!.peerId)
      await mesh.nodes[1]!.stop()
      await mesh.nodes[2]!.stop()
      const second = await open(3)
      await mesh.advance(20_000)
      const [{ messages, ...gap }, ...more] = second() as [{ messages: number }]
      assert.deepEqual([gap, more], [{ publisher, reason: 'publisher-gone' }, []])
      assert.ok(messages > 90 && messages < 100, `${messages}`)
      await mesh.nodes[3]!.stop()
      const third = await open(4)
      await mesh.advance(20_000)
      assert.deepEqual(third(), [])
    })
  }
})

describe('a subscription whose queue holds postponed messages', () => {
  const SMALL = { ...NAMED, maxQueue: { messages: 40 }, highWatermark: 20, lowWatermark: 5 }

  for (const [publishing, key] of [
    [{ ...REPLICATED, key: 'A' }, 'A'],
    [{}, undefined]
  ] as const) {
    it(`reports that they block the others: ${JSON.stringify(publishing)}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const end = kit.mesh.now + HOUR / 60
      const agent = await kit.mesh.nodes[2]!.agent('reader')
      await agent.subscribe('orders.>', (_, ctx) => kit.mesh.now < end && ctx.postpone(HOUR / 60), SMALL).ready
      const reports = () => kit.kinds('subscription-failing').map((one) => [one.reason, one.key, one.released])
      await send(kit, range(0, 60), publishing)
      await kit.mesh.advance(10_000)
      assert.deepEqual(reports(), [['blocked', key, false]])
      await kit.mesh.advance(60_000)
      assert.deepEqual(reports().slice(1), [['blocked', undefined, true]])
    })
  }

  it('serves other keys after a burst, although it stays above its low watermark', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const done = await start(kit, 2, SMALL, (data) => data === 0)
    await send(kit, range(0, 10), { ...REPLICATED, key: 'A' })
    await send(kit, range(10, 200), { ...REPLICATED, key: 'B' })
    await kit.until(() => done.length === 190, 15_000)
    assert.deepEqual([sorted(done), kit.kinds('subscription-failing')], [range(10, 200), []])
  })
})
