import assert from 'node:assert/strict'
import { MAX_RANGES, MAX_TEXTS } from '../../src/consensus/core/state/delivery-source.ts'
import type { Context, Message } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const ONCE = { delivery: 'exactly-once' } as const

describe("a caller's id for a coordinated agent", () => {
  const sends = { message: {}, 'delayed message': { delay: 100 }, job: { durable: 'replicated' } } as const
  for (const [what, options] of Object.entries(sends)) {
    it(`commits a ${what} once if thousands of ids overtake its lost acknowledgement [slow]`, async () => {
      await using mesh = await createMesh({ nodes: 4, controlPlane: { voters: [0] }, disks: true, latency: [0.1, 0.2] })
      const committed = Promise.withResolvers<void>()
      const book = async (_: Message, ctx: Context): Promise<void> => {
        mesh.partition([1], [3])
        await ctx.commit([{ type: 'put', key: 'total', value: ((await ctx.state.get('total')) ?? 0) + 1 }])
        committed.resolve()
      }
      await mesh.nodes[1]!.agent('ledger', { coordinated: true, receive: { book } })
      const ledger = await mesh.nodes[2]!.agent('ledger', { coordinated: true })
      ledger.receive('note', () => {}, { concurrency: 64 })
      const till = await mesh.nodes[3]!.agent('till')
      await mesh.run(ledger.state.get('total'))
      await mesh.advance(1_000)
      const booked = till.send('ledger', 1, { ...ONCE, type: 'book', id: 'order', ...options })
      await mesh.run(committed.promise)
      mesh.crash(1, { silent: true })
      const note = (i: number) => till.send('ledger', i, { ...ONCE, type: 'note', id: `note-${i}` })
      await mesh.run(Promise.all(Array.from({ length: 2 * MAX_TEXTS }, (_, i) => note(i))))
      ledger.receive('book', book)
      const settled = mesh.run((await mesh.run(booked)).settled)
      await (what === 'job' ? assert.rejects(settled, /The job has committed/) : settled)
      assert.equal(await mesh.run(ledger.state.get('total')), 1)
    }).timeout(60_000)
  }

  it('runs a delayed message although the log has evicted the serials around its own [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2, controlPlane: { voters: [0] }, disks: true, latency: [0.1, 0.2] })
    const ledger = await mesh.nodes[0]!.agent('ledger', { coordinated: true })
    ledger.receive('note', () => {}, { concurrency: 64 })
    const till = await mesh.nodes[1]!.agent('till')
    await mesh.run(ledger.state.get('total'))
    const send = (id: string, delay?: number) => till.send('ledger', 0, { ...ONCE, type: 'note', id, delay })
    const reminder = await mesh.run(send('reminder', 120_000))
    const pair = (_: unknown, i: number) => [send(`now-${i}`), send(`later-${i}`, 86_400_000)]
    await mesh.run(Promise.all(Array.from({ length: MAX_RANGES + 1 }, pair).flat()))
    assert.equal((await mesh.run(reminder.settled, { limit: 200_000 })).status, 'delivered')
  }).timeout(120_000)
})
