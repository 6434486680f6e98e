import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import fc from 'fast-check'
import { ARITY, HASH_BYTES } from '../../../protocols/proof/constants.ts'
import { branchOf, rootAbove, rootOf } from '../../../protocols/proof/tree.ts'

const leafAt = (leaves: Buffer, index: number): Buffer => leaves.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES)

describe('the hash tree of messages', () => {
  it("hashes the prefix byte 1 followed by each node's children", () => {
    const leaves = randomBytes((ARITY + 1) * HASH_BYTES)
    const node = (children: Uint8Array) =>
      createHash('sha256')
        .update(Buffer.from([1]))
        .update(children)
        .digest()
    const below = [leaves.subarray(0, ARITY * HASH_BYTES), leaves.subarray(ARITY * HASH_BYTES)].map(node)
    assert.deepEqual(Buffer.from(rootOf(leaves)), node(Buffer.concat(below)))
  })

  it('yields its root only for the correct leaf, index and branch', () => {
    const sizes = fc.integer({ min: 1, max: 700 })
    fc.assert(
      fc.property(sizes, fc.nat(), fc.nat(), (size, wanted, flipped) => {
        const leaves = randomBytes(size * HASH_BYTES)
        const index = wanted % size
        const root = Buffer.from(rootOf(leaves))
        const leaf = leafAt(leaves, index)
        const branch = Buffer.from(branchOf(leaves, index))
        const above = (...given: Parameters<typeof rootAbove>) => {
          const found = rootAbove(...given)
          return found !== undefined && root.equals(found)
        }
        assert.ok(above(leaf, index, size, branch))
        assert.ok(!above(randomBytes(HASH_BYTES), index, size, branch))
        assert.ok(!above(leaf, size, size, branch))
        assert.ok(!above(leaf, index, size, Buffer.concat([branch, leaf])))
        if (branch.length === 0) return
        branch[flipped % branch.length]! ^= 1
        assert.ok(!above(leaf, index, size, branch))
      }),
      { numRuns: 200 }
    )
  })
})
