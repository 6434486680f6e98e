import assert from 'node:assert/strict'
import fc from 'fast-check'
import { Packr } from 'msgpackr'
import {
  pack,
  packInto,
  packTransient,
  unpack,
  unpackCopy
} from '../../../protocols/envelope/messagepack/messagepack.ts'
import { Kind, survey } from '../../../protocols/envelope/values/kinds.ts'
import { lift, lower } from '../../../protocols/envelope/values/tags.ts'
import { codePoint } from '../../kit/code-points.ts'
import { data } from './arbitraries.ts'

/** An independent implementation. Stored digests depend on the exact bytes, so these must not change. */
const library = new Packr({
  useRecords: false,
  variableMapSize: true,
  useBigIntExtension: true,
  useToJSON: false,
  mapsAsObjects: true,
  int64AsType: 'bigint'
})
const REFUSED = Kind.refused | Kind.loneSurrogate
const TAGGED = Kind.minusZero | Kind.protoKey

const key = fc.stringMatching(/^[a-z$_]{0,12}$/)
/** Mostly plain values, including boundary cases. */
const plain: fc.Arbitrary<unknown> = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { depthSize: 'medium', withCrossShrink: true },
    fc.constantFrom<unknown>(
      null,
      true,
      false,
      undefined,
      -0,
      '',
      '$',
      '__proto__',
      'é',
      2 ** 32,
      -1,
      128,
      256,
      65_536
    ),
    fc.nat(),
    fc.nat({ max: 300 }),
    fc.integer(),
    fc.integer({ min: -300, max: -1 }),
    fc.integer({ min: -33_000, max: -32_700 }),
    fc.double(),
    fc.string({ maxLength: 40 }),
    fc.string({ unit: codePoint, maxLength: 130, size: 'max' }),
    fc.constantFrom<unknown>('\ufeffa', '\ufffd', '\ud800', { $typedArray: ['Float32Array', 1] }, { $set: 1, a: 1 }),
    fc.array(fc.oneof({ arbitrary: fc.double(), weight: 20 }, fc.integer()), { minLength: 16, maxLength: 40 }),
    fc.float32Array({ maxLength: 70 }),
    fc.uint8Array({ maxLength: 300 }),
    fc.array(tie('value'), { maxLength: 17 }),
    fc.dictionary(key, tie('value'), { maxKeys: 17, noNullPrototype: true })
  )
})).value

function packWithLibrary(value: unknown): Uint8Array {
  return new Uint8Array(library.pack(lift(value, TAGGED)))
}

function unpackWithLibrary(bytes: Uint8Array): unknown {
  return lower(library.unpack(new Uint8Array(bytes)))
}

function outcome(read: () => unknown): unknown {
  try {
    return { value: read() }
  } catch (error) {
    return (error as { code: string }).code
  }
}

describe('envelope: MessagePack codec', () => {
  for (const [name, values] of [
    ['plain data', plain],
    ['any data', data]
  ] as const) {
    it(`matches msgpackr: ${name} [slow]`, () => {
      fc.assert(
        fc.property(values, (value) => {
          const bytes = outcome(() => pack(value))
          assert.equal(typeof bytes === 'string', (survey(value) & REFUSED) !== 0)
          if (typeof bytes === 'string') return
          const packed = (bytes as { value: Uint8Array }).value
          assert.deepEqual(packed, packWithLibrary(value))
          assert.deepEqual(packTransient(value), packed)
          assert.deepEqual(unpack(packed), unpackWithLibrary(packed))
          assert.deepEqual(unpackCopy(Buffer.concat([Uint8Array.of(0), packed]), 1), unpack(packed))
          const room = new Uint8Array(packed.length + 2)
          assert.equal(packInto(value, room, 2), room.length)
          assert.deepEqual(room.subarray(2), packed)
          assert.equal(packInto(value, room.subarray(1), 2), -1)
        }),
        { numRuns: 2_000 }
      )
    })
  }

  it('reads damaged bytes as msgpackr does, or rejects them [slow]', () => {
    const damaged = fc.tuple(plain, fc.nat(), fc.nat({ max: 255 })).map(([value, at, byte]) => {
      const bytes = new Uint8Array(outcome(() => pack(value)) instanceof Object ? pack(value) : [0xc0])
      bytes[at % bytes.length] = byte
      return bytes
    })
    fc.assert(
      fc.property(fc.oneof(damaged, fc.uint8Array({ minLength: 1, maxLength: 24 })), (bytes) => {
        const read = outcome(() => unpack(bytes))
        if (typeof read === 'string') assert.equal(read, 'ERR_MALFORMED')
        // The library rounds a timestamp that is finer than 1 ms.
        else if ((survey((read as { value: unknown }).value) & Kind.date) === 0)
          assert.deepEqual(read, { value: unpackWithLibrary(bytes) })
      }),
      { numRuns: 5_000 }
    )
  })

  it('matches msgpackr at each size of header, across slabs [slow]', () => {
    for (const length of [15, 16, 31, 32, 255, 256, 2_731, 8_192, 21_846, 65_535, 65_536]) {
      const numbers = Array.from({ length }, (_, i) => (i % 700 === 699 ? i : i + 0.5))
      const members = Object.fromEntries(numbers.map((number, i) => [`k${i}`, number]))
      for (const part of ['a'.repeat(length), '€'.repeat(length), new Uint8Array(length).fill(7), numbers, members]) {
        const value = { before: 'x', part, after: true }
        const bytes = pack(value)
        assert.equal(Buffer.compare(bytes, packWithLibrary(value)), 0, `${typeof part} of ${length}`)
        assert.deepEqual(unpack(bytes), value)
      }
    }
  })

  it('copies byte arrays on request, also within a tagged form or one that only looks like it', () => {
    for (const other of [1, new Set([Uint8Array.of(4)]), { $typedArray: ['other', Uint8Array.of(5)] }]) {
      const value = { bytes: Uint8Array.of(1), vector: Float32Array.of(2), later: Uint8Array.of(3), other }
      const bytes = pack(value)
      const copy = unpackCopy(bytes)
      bytes.fill(0)
      assert.deepEqual(copy, value)
    }
  })

  it('is reentrant when a getter encodes another value', () => {
    const inner: Uint8Array[] = []
    const value = {
      before: 1,
      get between() {
        inner.push(pack({ inner: 'x'.repeat(20) }), pack(new Uint8Array(6_000)))
        return 2
      },
      after: 'y'.repeat(20)
    }
    const outer = Array.from({ length: 300 }, () => pack(value))
    for (const bytes of outer) assert.deepEqual(unpack(bytes), { before: 1, between: 2, after: 'y'.repeat(20) })
    for (const [i, bytes] of inner.entries())
      assert.deepEqual(unpack(bytes), i % 2 === 0 ? { inner: 'x'.repeat(20) } : new Uint8Array(6_000))
  })

  it('matches msgpackr at the bounds of dates and bigints', () => {
    const dates = [0, 1, -1, 1_000, -1_000, 2 ** 32 * 1_000 - 1, 2 ** 32 * 1_000, 8.64e15, -8.64e15].map(
      (ms) => new Date(ms)
    )
    const powers = [0n, 63n, 64n, 127n, 128n, 2_039n, 2_047n].map((bits) => 2n ** bits)
    for (const value of [...dates, ...powers.flatMap((n) => [n - 1n, n, -n, -n - 1n])]) {
      assert.deepEqual(pack(value), packWithLibrary(value), String(value))
      assert.deepEqual(unpack(pack(value)), value)
    }
  })

  it('reads the forms that only other writers use', () => {
    const read = (hex: string) => unpack(Buffer.from(hex, 'hex'))
    assert.equal(read('ca3fc00000'), 1.5)
    assert.equal(read('d442ff'), -1n)
    assert.deepEqual(read('df00000001db000000016101'), { a: 1 })
    assert.deepEqual(read('d7ff0000000300000000'), new Date(3 * 2 ** 32 * 1_000))
  })

  it('refuses a value that becomes invalid after its validation', () => {
    let reads = 0
    const value = {
      get changing() {
        return ++reads === 2 ? 1 : Symbol()
      }
    }
    assert.throws(() => pack(value), { code: 'ERR_UNREPRESENTABLE' })
  })

  it('returns independent bytes for each call', () => {
    const all = Array.from({ length: 5_000 }, (_, i) => pack({ key: `key ${i}`, value: i }))
    for (const [i, bytes] of all.entries()) assert.deepEqual(unpack(bytes), { key: `key ${i}`, value: i })
  })

  it('returns plain Uint8Arrays for Buffer input', () => {
    const value = unpack(Buffer.from(pack({ value: Buffer.from('abc') }))) as { value: Uint8Array }
    assert.equal(Object.getPrototypeOf(value.value), Uint8Array.prototype)
    assert.deepEqual(value.value, new Uint8Array([0x61, 0x62, 0x63]))
  })
})
