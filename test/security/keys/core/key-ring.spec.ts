import assert from 'node:assert/strict'
import fc from 'fast-check'
import { KeyRing, type Validity, validityFrom } from '../../../../src/security/keys/core/key-ring.ts'

describe('KeyRing', () => {
  it('always has a current key, announces successors early and overlaps them', () => {
    const given = fc.record({
      rotateAfter: fc.integer({ min: 1_000, max: 1_000_000 }),
      overlap: fc.integer({ min: 1_000, max: 1_000_000 }),
      steps: fc.array(fc.integer({ min: 1, max: 500 }), { minLength: 1, maxLength: 200 })
    })
    const property = fc.property(given, ({ steps, ...options }) => {
      const ring = new KeyRing<Validity>()
      let now = 1_000
      let inUse = validityFrom(now, now, options)
      ring.add(inUse)
      for (const step of steps) {
        now += step
        for (let use = ring.successorDue(now, options); use !== undefined; use = ring.successorDue(now, options)) {
          ring.add(validityFrom(now, use, options))
        }
        const current = ring.current(now)!
        assert.ok(current.from <= now && now < current.until)
        if (current === inUse) continue
        assert.ok(now < inUse.until, 'a recent signature is still accepted')
        assert.ok(current.use >= inUse.renewal)
        inUse = current
      }
    })
    fc.assert(property, { numRuns: 300 })
  })

  it('uses the successor if the current key is removed', () => {
    const options = { rotateAfter: 1_000, overlap: 1_000 }
    const ring = new KeyRing<Validity>()
    const [first, second] = [validityFrom(0, 0, options), validityFrom(900, 1_000, options)]
    ring.add(second)
    ring.add(first)
    assert.equal(ring.newest, second)
    assert.equal(ring.current(950), first)
    ring.remove(first)
    assert.equal(ring.current(950), second)
    assert.equal(ring.current(899), undefined)
    assert.equal(ring.current(second.until), undefined)
  })
})
