import assert from 'node:assert/strict'
import { copyFrom } from '../../../protocols/envelope/bytes/copy.ts'
import { cloneData } from '../../../protocols/envelope/values/clone.ts'

describe('small copies', () => {
  const ways = {
    'for an agent here': cloneData,
    'of data received over the wire': (bytes: Uint8Array) => copyFrom(bytes, 0)
  }
  for (const [which, copy] of Object.entries(ways)) {
    it(`${which} are copied to a worker, because a transfer would detach shared memory`, () => {
      const [one, other] = [[1, 2], [3]].map((bytes) => copy(Uint8Array.from(bytes)) as Uint8Array) as [
        Uint8Array,
        Uint8Array
      ]
      assert.throws(() => structuredClone(one, { transfer: [one.buffer as ArrayBuffer] }), { name: 'DataCloneError' })
      assert.deepEqual([structuredClone(one), other], [Uint8Array.of(1, 2), Uint8Array.of(3)])
      assert.deepEqual(copy(Uint8Array.of(4)), Uint8Array.of(4))
    })
  }
})
