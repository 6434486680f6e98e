import assert from 'node:assert/strict'
import { FragmentAssembler } from '../../../../src/gateways/erlang/core/fragment-assembler.ts'

const part = (...bytes: number[]) => Uint8Array.from(bytes)

describe('fragments of Erlang messages', () => {
  it('are reassembled from interleaved sequences', () => {
    const fragments = new FragmentAssembler<string>(100)
    fragments.begin(1n, 3n, 'first', part(1))
    fragments.begin(2n, 2n, 'second', part(9))
    assert.equal(fragments.add(1n, 2n, part(2)), undefined)
    assert.deepEqual(fragments.add(2n, 1n, part(8))?.parts, [part(9), part(8)])
    const whole = fragments.add(1n, 1n, part(3))
    assert.deepEqual([whole?.head, whole?.parts], ['first', [part(1), part(2), part(3)]])
    // The sequence id can be reused.
    fragments.begin(1n, 2n, 'third', part(1))
  })

  it('are rejected if out of order or over the limit', () => {
    const breach = { code: 'ERR_PROTOCOL' }
    const fragments = new FragmentAssembler<string>(10)
    assert.throws(() => fragments.add(1n, 1n, part(1)), breach)
    fragments.begin(1n, 3n, '', part(1))
    assert.throws(() => fragments.begin(1n, 3n, '', part(1)), breach)
    assert.throws(() => fragments.add(1n, 1n, part(1)), breach)
    assert.throws(() => fragments.add(1n, 2n, new Uint8Array(10)), breach)
    const many = new FragmentAssembler<string>(10_000)
    for (let i = 0n; i < 256n; i++) many.begin(i, 2n, '', part(1))
    assert.throws(() => many.begin(256n, 2n, '', part(1)), breach)
  })

  it('release their capacity once complete', () => {
    const fragments = new FragmentAssembler<string>(10)
    for (let i = 0; i < 100; i++) {
      fragments.begin(1n, 2n, '', new Uint8Array(5))
      assert.ok(fragments.add(1n, 1n, new Uint8Array(5)))
    }
  })
})
