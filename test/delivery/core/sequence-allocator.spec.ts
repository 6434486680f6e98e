import assert from 'node:assert/strict'
import fc from 'fast-check'
import { BLOCK, type Claim, SequenceAllocator } from '../../../src/delivery/core/sequence-allocator.ts'

type Step = 'take' | 'settle' | 'write' | 'fail' | 'crash'

describe('SequenceAllocator', () => {
  it('never reuses a number or passes an open one with its floor, despite failures and crashes', () => {
    const steps = fc.array(
      fc.tuple(
        fc.oneof(
          { weight: 12, arbitrary: fc.constant<Step>('take') },
          { weight: 8, arbitrary: fc.constant<Step>('settle') },
          { weight: 3, arbitrary: fc.constant<Step>('write') },
          { weight: 1, arbitrary: fc.constant<Step>('fail') },
          { weight: 1, arbitrary: fc.constant<Step>('crash') }
        ),
        fc.nat(2_000)
      ),
      { maxLength: 60 }
    )
    fc.assert(
      fc.property(steps, (given) => {
        let allocator = new SequenceAllocator()
        /** The bound on disk, and the bound being written. */
        let written = 1
        let writing: number | undefined
        const left = new Set<number>()
        let open: Claim[] = []
        let floor = 1
        for (const [step, pick] of given) {
          if (step === 'take') {
            for (let i = 0; i <= pick % 700; i++) {
              open.push(allocator.take())
              writing ??= allocator.reserve()
            }
            for (const claim of open.slice(-700)) {
              if (!allocator.maySend(claim)) continue
              assert(claim.at < written, `${claim.at} was sent although only numbers below ${written} are reserved`)
              left.add(claim.at)
            }
          } else if (step === 'settle') {
            const [claim] = open.splice(pick % (open.length + 1), 1)
            if (claim !== undefined) allocator.settle(claim)
          } else if (step === 'write' && writing !== undefined) {
            written = writing
            allocator.confirm(writing)
            writing = undefined
          } else if (step === 'fail' && writing !== undefined) {
            allocator.failed()
            writing = undefined
          } else if (step === 'crash') {
            const kept = open.filter((claim) => allocator.maySend(claim))
            for (const { at } of kept) left.add(at)
            allocator = new SequenceAllocator(written)
            writing = undefined
            open = kept.map(({ at }) => allocator.restore(at))
            const next = allocator.take()
            assert(!left.has(next.at), `${next.at} was used before the crash`)
            open.push(next)
          }
          const now = allocator.floor
          assert(
            open.every(({ at }) => at >= now),
            'a number below the floor is open'
          )
          assert(step === 'crash' || now >= floor, 'the floor fell')
          floor = now
        }
      })
    )
  })

  it('reserves the next block at half capacity, and again after a failed write', () => {
    const allocator = new SequenceAllocator()
    allocator.take()
    assert.equal(allocator.reserve(), 2 + BLOCK)
    assert.equal(allocator.reserve(), undefined, 'it is on its way')
    allocator.failed()
    assert.equal(allocator.reserve(), 2 + BLOCK)
    allocator.confirm(2 + BLOCK)
    for (let i = 0; i < BLOCK / 2; i++) allocator.take()
    assert.equal(allocator.reserve(), undefined)
    allocator.take()
    assert.equal(allocator.reserve(), 2 + 2 * BLOCK)
  })
})
