import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { NAMED, SHARED, topicsMesh } from './kit.ts'

/** At 256 kbit/s, the value outlasts a member's lease and the default timeout. */
const [RATE, DELAY, SIZE] = [32_000, 20, 500_000]
const LIMIT_MS = (1_200 * SIZE) / RATE + 20 * DELAY

describe('replicated publications on a slow link [slow]', () => {
  for (const [reader, options] of Object.entries({ subscription: NAMED, 'queue group': SHARED })) {
    it(`cross it once from the publisher, and once to a ${reader}`, async () => {
      await using kit = await topicsMesh({ voters: 1 })
      const { got, errors } = await kit.subscribe(2, options)
      for (const node of [1, 2]) kit.mesh.setLink(node, { bandwidth: RATE, latency: [DELAY, DELAY] })
      const from = kit.mesh.now
      await kit.publish([randomBytes(SIZE)])
      assert.ok(kit.mesh.now - from < LIMIT_MS, `publishing took ${kit.mesh.now - from} ms`)
      await kit.until(() => got.length === 1, LIMIT_MS)
      await kit.publish(['small'])
      await kit.until(() => got.length === 2, 1_000 + 20 * DELAY)
      assert.deepEqual([got[1], errors], ['small', []])
    })
  }
})
