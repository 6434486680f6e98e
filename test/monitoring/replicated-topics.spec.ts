import assert from 'node:assert/strict'
import * as v from 'valibot'
import { defineTopic } from '../../src/index.ts'
import { messageOf } from '../../src/node/log-entries.ts'
import { NAMED, REPLICATED, read, SHARED, topicsMesh } from '../pubsub/replicated/kit.ts'

const TRACE_ID = 'ab'.repeat(16)

describe('monitoring of replicated topics', () => {
  it('traces a publication, and does not take it for a job', async () => {
    await using kit = await topicsMesh()
    await using observer = await kit.mesh.nodes[4]!.observe()
    const trace = { traceparent: `00-${TRACE_ID}-${'cd'.repeat(8)}-01` }
    await kit.shop.publish('orders.eu', 0, { ...REPLICATED, trace })
    const reader = await kit.subscribe(4, { ...NAMED, from: 'start' })
    await kit.until(() => reader.got.length === 1)
    await kit.mesh.advance(3_000)
    const { spans } = (await observer.traces.get(TRACE_ID))!
    assert.deepEqual(
      spans.map(({ depth, operation, replicated }) => [depth, operation, replicated]),
      [
        [0, 'publish', undefined],
        [1, 'process', undefined]
      ]
    )
    const groups = observer.snapshot().groups.map(({ name }) => name)
    assert.deepEqual(groups.sort(), ['control-plane', 'control-plane/jobs', 'control-plane/topics'])
  })

  it('exports the backlog, members and stall of a queue group from the leader', async () => {
    await using kit = await topicsMesh()
    const gate = Promise.withResolvers<void>()
    await kit.subscribe(4, SHARED, () => gate.promise)
    await kit.publish([0, 1, 2])
    await kit.mesh.advance(3_000)
    const metrics = kit.mesh.nodes[await kit.leader()]!.metrics()
    const first = (name: string) => metrics.find((metric) => metric.name === `phoenix_queue_${name}`)!.values[0]!.value
    assert.deepEqual(
      [first('backlog_messages'), first('members'), Math.floor(first('stalled_seconds')) >= 2],
      [3, 1, true]
    )
    gate.resolve()
  })

  it('logs a standby, and gives report topics no replicated position', async () => {
    await using kit = await topicsMesh({ voters: 1, others: 2 })
    for (const i of [2, 3]) await kit.subscribe(i, NAMED)
    await kit.until(() => kit.kinds('subscription-standby').length > 0)
    assert.match(messageOf(kit.kinds('subscription-standby')[0]!), /"audit" of agent "reader" to "orders\.>" waits/)
    assert.throws(() => kit.shop.subscribe('phoenix.health.>', NAMED), { code: 'ERR_CONFIG', message: /live/ })
  })

  it('reports an invalid publication to a typed topic once, and moves the position past it', async () => {
    await using kit = await topicsMesh({ voters: 1 })
    const totals = defineTopic({ name: 'totals', schema: v.number() })
    await assert.rejects(kit.shop.publish(totals, 'x' as never, REPLICATED), { code: 'ERR_VALIDATION' })
    const got = []
    for (const value of [1, 2]) {
      const reader = read(kit.shop.subscribe(totals, NAMED))
      await reader.subscription.ready
      if (value === 1) await kit.publish(['x'], 'totals')
      await kit.shop.publish(totals, value, REPLICATED)
      await kit.until(() => reader.got.length > 0)
      await reader.subscription.close()
      got.push(...reader.got)
    }
    assert.deepEqual([got, kit.kinds('invalid-publication').length], [[1, 2], 1])
  })
})
