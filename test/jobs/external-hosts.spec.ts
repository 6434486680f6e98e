import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Inbound } from '../../src/messaging/point-to-point/inbound.ts'
import { ForeignTable } from '../../src/routing/foreign-hosts.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

const HOST = 'shop@127.0.0.1'

describe('an external host of replicated jobs', () => {
  it('finishes a job with its acknowledgement, and leaves an exactly-once job to a worker in the mesh', async () => {
    const lookups = mock.method(ForeignTable.prototype, 'at')
    using _ = { [Symbol.dispose]: () => lookups.mock.restore() }
    await using kit = await jobsMesh({ voters: 1 })
    const { mesh, front, jobs, workers } = kit
    // The leader's first dispatch shows which table is its own.
    await workers[0]!.agent('other', { receive: { work: () => {} } })
    await (await front.send('other', 0, REPLICATED)).settled
    const delivered: string[] = []
    const deliver = (inbound: Inbound): void => {
      delivered.push(inbound.message.id)
      inbound.done()
    }
    for (const table of new Set(lookups.mock.calls.map((call) => call.this as ForeignTable))) {
      table.up({ peer: HOST, transport: 'erlang', deliver } as never)
      table.announce(HOST, 'worker')
    }

    await front.send('worker', 0, { ...REPLICATED, id: 'once', delivery: 'exactly-once' })
    await front.send('worker', 0, { ...REPLICATED, id: 'plain' })
    assert.equal(await jobs.result('worker', 'plain'), undefined)
    await mesh.advance(5_000)
    assert.partialDeepStrictEqual(await jobs.get('worker', 'once'), { state: 'waiting' })

    await workers[0]!.agent('worker', { receive: { work: () => 'in the mesh' } })
    assert.equal(await jobs.result('worker', 'once'), 'in the mesh')
    assert.deepEqual(delivered, ['plain'])
  })
})
