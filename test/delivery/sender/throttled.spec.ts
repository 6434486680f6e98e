import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'
import { seeded } from '../../base/core/seeded.ts'
import { numbers } from '../../kit/numbers.ts'

/** Holds back enough messages that an asynchronous wake-up would reorder some. */
const SEED = 1
const COUNT = 6_000

describe('throttled messages', () => {
  for (const [what, durable] of [
    ['in memory', false],
    ['on disk', true]
  ] as const) {
    it(`stay in order while the concurrency limit changes: ${what}${what === 'on disk' ? ' [slow]' : ''}`, async () => {
      const random = seeded(SEED)
      await using mesh = await createMesh({ nodes: 2, disks: true, seed: SEED })
      const heard: number[] = []
      let pause = 100
      const receive = async ({ data }: { data: number }): Promise<void> => {
        heard.push(data)
        if (heard.length % 500 === 0) pause = 10 ** (1 + 1.7 * random())
        // Pause so that many messages are acknowledged together.
        if (heard.length % 100 === 0) await mesh.sleep(pause)
      }
      await mesh.nodes[1]!.agent('worker', { receive })
      const sender = await mesh.nodes[0]!.agent('sender')
      const sent = numbers(COUNT).map(async (i) => {
        const receipt = await sender.send('worker', i, { delivery: 'at-least-once', durable })
        await receipt.settled
      })
      await mesh.run(Promise.all(sent))
      assert.ok(mesh.nodes[0]!.counters().throttled > 0)
      assert.deepEqual(heard, numbers(COUNT))
    })
  }
})
