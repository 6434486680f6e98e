import assert from 'node:assert/strict'
import { RunCopier } from '../../../src/pubsub/subscription/run-copier.ts'

const message = (value: number, length = 200) => Buffer.alloc(length, value)
const retained = (copies: Uint8Array[]) =>
  [...new Set(copies.map(({ buffer }) => buffer))].reduce((sum, { byteLength }) => sum + byteLength, 0)

describe('RunCopier', () => {
  it('returns independent copies that share few allocations', () => {
    const [copier, audience, source] = [new RunCopier(), {}, message(0, 201)]
    const copies = Array.from({ length: 250 }, (_, i) => copier.copy(source.fill(i), audience))
    for (const [i, copy] of copies.entries()) assert.deepEqual(copy, new Uint8Array(201).fill(i))
    assert.ok(new Set(copies.map(({ buffer }) => buffer)).size < 15)
  })

  it('lets a slow subscription keep about twice its own bytes beside a busy one', () => {
    for (const run of [1, 2, 3, 10, 100]) {
      const [copier, slow, busy] = [new RunCopier(), {}, {}]
      const queued = []
      for (let round = 0; round < 20; round++) {
        for (let i = 0; i < run; i++) queued.push(copier.copy(message(1), slow))
        for (let i = 0; i < 500; i++) copier.copy(message(2), busy)
      }
      assert.ok(retained(queued) <= 2 * 200 * queued.length, `runs of ${run}`)
    }
  })
})
