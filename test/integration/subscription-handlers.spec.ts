import assert from 'node:assert/strict'
import { meshOf } from '../kit/mesh.ts'
import { record } from '../kit/record.ts'
import { Spans } from '../kit/spans.ts'
import { until } from '../kit/until.ts'

describe('a subscription with a handler, on real nodes', () => {
  it('is retried, traced and counted like a `receive` handler, and replays its dead letter', async () => {
    const exporter = new Spans()
    const options = { logger: false, observability: { tracing: { sample: 1, exporter } } } as const
    await using mesh = await meshOf(options, options)
    const [web, worker] = mesh.nodes
    const events = record(worker.events())
    const shop = await web.agent('shop')
    const ledger = await worker.agent('ledger')
    const booked: number[] = []
    let limit = 100
    await using orders = ledger.subscribe('orders.>', async ({ data }) => {
      if (data > limit) throw new Error('over the limit')
      await ledger.publish('booked', data)
      booked.push(data)
    })
    await orders.ready
    for (const total of [120, 80]) await shop.publish('orders.eu', total)
    await events.first(({ kind }) => kind === 'dead-letter')
    limit = 200
    for await (const { id } of worker.deadLetters.list({ agent: 'ledger' })) await worker.deadLetters.replay(id)

    assert.deepEqual(booked, [80, 120])
    assert.equal(events.all.filter(({ kind }) => kind === 'handler-failed').length, 4)
    const total = (wanted: string) =>
      worker
        .metrics()
        .find(({ name }) => name === wanted)!
        .values.reduce((sum, { value }) => sum + value, 0)
    assert.deepEqual([total('phoenix_agent_handled_total'), total('phoenix_agent_failures_total')], [6, 4])
    await until('the spans', () => exporter.tree().includes('publish orders.eu > process ledger > publish booked'))
  })
})
