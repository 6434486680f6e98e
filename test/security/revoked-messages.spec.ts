import assert from 'node:assert/strict'
import type { Message, Node } from '../../src/index.ts'
import { gate, settlementOf, withMesh } from '../agent/fixtures.ts'
import { numbers } from '../kit/numbers.ts'

describe('queued messages whose key is revoked', () => {
  const queues = { mailbox: {}, 'spill file': { overflow: 'spill-to-disk', maxQueue: { messages: 2 } } } as const
  for (const [queue, options] of Object.entries(queues)) {
    it(`do not leave a ${queue} for their handler, and their senders are told`, async () => {
      await withMesh({ nodes: 2, disks: true }, async (mesh) => {
        const [shop, office] = mesh.nodes as [Node, Node]
        const busy = gate()
        const handled: unknown[] = []
        const handler = async ({ data }: Message): Promise<void> => {
          handled.push(data)
          await busy.passed
        }
        const bank = await mesh.run(office.agent('bank'))
        bank.receive(handler, options)
        bank.handle('ask', handler, { concurrency: 1 })
        const till = await mesh.run(shop.agent('till'))
        const first = [till.send('bank', 'running'), till.request('bank', 'running', { type: 'ask' })]
        await mesh.advance(500)
        const queued = [
          ...numbers(4).map(() => till.send('bank', 'queued', { sign: true })),
          till.request('bank', 'queued', { type: 'ask', authenticate: true })
        ].map(settlementOf<unknown>)
        await mesh.run(till.send('bank', 'queued', { encrypt: true, durable: true, delivery: 'exactly-once' }))
        await mesh.run(till.send('bank', 'queued', { authenticate: true, delivery: 'at-most-once' }))
        await mesh.advance(500)
        await mesh.run(shop.keys.revoke(shop.keys.list()[0]!.id))
        await mesh.advance(50)
        busy.open()
        await mesh.run(Promise.all(first))
        await mesh.advance(500)
        assert.deepEqual(handled, ['running', 'running'])
        assert.deepEqual(new Set(queued.map(({ code }) => code)), new Set(['ERR_UNTRUSTED']))
        await mesh.advance(2_000)
        const letters = await mesh.run(Array.fromAsync(shop.deadLetters.list()))
        assert.ok(letters.some(({ message }) => message.guarantee?.durable))
        await mesh.run(till.send('bank', 'later', { sign: true }))
        assert.equal(handled.at(-1), 'later')
      })
    })
  }
})
