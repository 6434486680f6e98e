import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('a key that was read as missing before its map was ready', () => {
  for (const read of ['has', 'get'] as const) {
    it(`cannot be written after ${read}() until the map is ready, so a fallback replaces nothing`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const real = mesh.nodes[0]!.gossip.map('flags')
      real.set('model', 'real')
      await mesh.advance(60_000)
      const flags = mesh.nodes[1]!.gossip.map('flags')
      for (const key of ['model', 'new']) {
        assert.ok(!flags[read](key))
        assert.throws(() => flags.set(key, 'fallback'), { code: 'ERR_CONFLICT', message: /Await "ready"/ })
      }
      flags.set('unread', 1)
      await flags.ready
      flags.set('new', 2)
      await flags.flush()
      assert.deepEqual(Object.fromEntries(real), { model: 'real', unread: 1, new: 2 })
    })
  }
})
