import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { IdempotentReceiver } from '../../../src/delivery/receiver/idempotent-receiver.ts'
import { RecordPruner } from '../../../src/delivery/receiver/record-pruner.ts'
import { createMesh } from '../../../src/testing/index.ts'

const ONCE = { durable: true, delivery: 'exactly-once' } as const

describe('a sender whose delivery record was deleted', () => {
  afterEach(() => mock.restoreAll())

  for (const isInDoubt of [false, true]) {
    it(
      isInDoubt ? 'gets a dead letter for an unacknowledged message' : 'has its new messages handled once',
      async () => {
        const arrivals = mock.method(IdempotentReceiver.prototype, 'receive').mock
        await using mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }], disks: true })
        const heard: string[] = []
        const receive = async ({ data }: { data: string }): Promise<void> => {
          heard.push(data)
          await mesh.sleep(100)
        }
        await mesh.nodes[1]!.agent('worker', { receive })
        let shop = await mesh.nodes[0]!.agent('shop')
        await shop.send('worker', 'old', ONCE)
        while (heard.length === 0) await mesh.advance(10)
        if (isInDoubt) mesh.crash(0, { silent: true })
        await mesh.advance(1_000)

        const { store } = arrivals.calls[0]!.this as IdempotentReceiver
        store.writeLater([{ key: 'inbox/newer', value: Uint8Array.of(1, 7, 1, 1) }])
        const clock = { now: () => Number.MAX_SAFE_INTEGER }
        await new RecordPruner({ store: () => store, clock, emit: () => {}, maxRecords: 2 }, () => false).admit()
        await mesh.advance(1_000)
        assert.deepEqual(store.keys('inbox/').sort(), ['inbox/forgotten/fence', 'inbox/newer'])

        await (await mesh.restart(1)).agent('worker', { receive })
        if (isInDoubt) shop = await (await mesh.restart(0)).agent('shop')
        await mesh.advance(5_000)
        await Promise.all(['a', 'b', 'c'].map((data) => shop.send('worker', data, ONCE)))
        await mesh.advance(5_000)
        assert.deepEqual(heard.sort(), ['a', 'b', 'c', 'old'])
        const letters = await Array.fromAsync(mesh.nodes[0]!.deadLetters.list(), ({ data, code }) => [data, code])
        assert.deepEqual(letters, isInDoubt ? [['old', 'ERR_FENCED']] : [])
      }
    )
  }
})
