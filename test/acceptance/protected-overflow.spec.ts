import assert from 'node:assert/strict'
import type { Message } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { meshOf } from '../kit/mesh.ts'
import { until } from '../kit/until.ts'

const SMALL = { maxQueue: { messages: 2, bytes: 2 ** 20 }, highWatermark: 2, lowWatermark: 1 }
const never = (): Promise<void> => new Promise(() => {})

describe('overflow of protected messages', () => {
  it('preserves verification results when spilling to disk', async () => {
    await using folder = await temporaryFolder()
    await using mesh = await meshOf({}, { dataDir: folder.path })
    const [here, there] = mesh.nodes
    const read: Message[] = []
    const free = Promise.withResolvers<void>()
    const receive = async (message: Message): Promise<void> => {
      await free.promise
      read.push(message)
    }
    await there.agent('worker', { receive, overflow: 'spill-to-disk', ...SMALL })
    const planner = await here.agent('planner')
    for (let i = 0; i < 20; i++) await planner.send('worker', i, { sign: true, delivery: 'at-most-once' })
    await until('some on disk', () => there.counters().spilled > 10)
    free.resolve()
    await until('all', () => read.length === 20)
    for (const { security } of read) {
      assert.deepEqual([security?.agent, security?.signed, security?.encrypted], ['planner', true, false])
      assert.ok(security!.proof!.length > 0)
    }
  })

  it('preserves the protection level when redirecting', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [here, there, beyond] = mesh.nodes
    const read: Message[] = []
    await beyond.agent('relief', { receive: (message) => void read.push(message) })
    await there.agent('busy', { receive: never, overflow: 'redirect', redirect: 'relief', ...SMALL })
    const listener = await there.agent('listener')
    const planner = await here.agent('planner')
    await until('the way', () => there.agents('relief').length > 0)
    for (let i = 0; i < 10; i++) await planner.send('busy', i, { encrypt: true, delivery: 'at-most-once' })
    await until('the rest', () => read.length >= 7)
    const subscription = listener.subscribe('orders.>', { overflow: 'redirect', redirect: 'relief', ...SMALL })
    await subscription.ready
    for (let i = 0; i < 10; i++) await planner.publish('orders.new', { order: i }, { encrypt: true })
    await until('orders', () => read.at(-1)!.subject === 'orders.new')
    assert.deepEqual(read.at(-1)!.data, { order: 9 })
    assert.ok(read.every(({ security }) => security?.encrypted === true && security.authenticated === true))
    assert.deepEqual([read[0]!.security!.agent, read.at(-1)!.security!.agent], ['busy', 'listener'])
  })
})
