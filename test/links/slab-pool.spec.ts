import assert from 'node:assert/strict'
import { allocateSlab, MAX_FREE_SLABS, releaseSlab, SLAB_BYTES } from '../../src/links/flow/slab-pool.ts'
import { linkHosts, WORD } from './fixtures.ts'

const allocate = (count: number): Buffer[] => Array.from({ length: count }, () => allocateSlab(SLAB_BYTES))

describe('the pool of slabs', () => {
  it('reuses the memory of a released slab, and empties the old views', () => {
    const slab = allocateSlab(SLAB_BYTES).fill('released')
    const batch = slab.subarray(10, 20)
    releaseSlab(slab)
    assert.deepEqual([slab.length, batch.length], [0, 0])
    assert.ok(allocateSlab(SLAB_BYTES).equals(Buffer.alloc(SLAB_BYTES, 'released')))
  })

  it('gives each user its own memory, even after a slab was released twice', () => {
    for (const slab of allocate(MAX_FREE_SLABS + 2)) {
      releaseSlab(slab)
      releaseSlab(slab)
      assert.equal(slab.length, 0)
    }
    const slabs = allocate(MAX_FREE_SLABS + 2).map((slab, i) => slab.fill(i))
    for (const [i, slab] of slabs.entries()) assert.ok(slab.equals(Buffer.alloc(SLAB_BYTES, i)))
  })

  it('frees the slabs that exceed its limit', () => {
    const slabs = allocate(MAX_FREE_SLABS + 2).map((slab, i) => slab.fill(i))
    slabs.forEach(releaseSlab)
    assert.equal(allocateSlab(SLAB_BYTES)[0], MAX_FREE_SLABS - 1)
  })

  it('does not mix slabs of different sizes', () => {
    releaseSlab(allocateSlab(SLAB_BYTES))
    const [small, large] = [allocateSlab(1024), allocateSlab(SLAB_BYTES + 1)]
    assert.deepEqual([small.length, large.length], [1024, SLAB_BYTES + 1])
    releaseSlab(small)
    releaseSlab(large)
    assert.equal(allocateSlab(SLAB_BYTES).length, SLAB_BYTES)
  })

  it('is used by a link with a queue, whose frames arrive intact', async () => {
    const bytes = 65_536
    const { time, a, b } = await linkHosts(2, { queueBytes: 1 << 24, window: { frames: 100, bytes: 4 * bytes } })
    const kept: Uint8Array[] = []
    b.frame = (link, _kind, body) => {
      kept.push(body)
      link.consumed(body.length)
    }
    const link = a.to(b)
    let sent = 0
    const send = (): unknown => link.send(WORD, new Uint8Array(bytes).fill(++sent), true)
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 10; i++) send()
      await time.advance(200)
    }
    // With a frame in the queue, the next one needs a new slab.
    for (let i = 0; i < 10; i++) send()
    releaseSlab(allocateSlab(SLAB_BYTES).fill(255))
    send()
    assert.equal(link.buffer.at(-1), 255)
    await time.advance(200)
    assert.equal(kept.length, sent)
    for (const [i, body] of kept.entries()) assert.ok(Buffer.alloc(bytes, i + 1).equals(body), `frame ${i}`)
  })
})
