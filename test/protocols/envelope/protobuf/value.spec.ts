import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decodeValue, encodeValue } from '../../../../protocols/envelope/protobuf/index.ts'
import { survey } from '../../../../protocols/envelope/values/kinds.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { data } from '../arbitraries.ts'
import { schema } from './schema.ts'

const Value = schema('phoenix.envelope.v1.Value')

/** Excludes text that is invalid in UTF-8, which the codec rejects. */
const carried = data.filter((value) => (survey(value) & 1024) === 0)

describe('envelope: protobuf values', () => {
  it('round-trip and match the output of a Protobuf library [slow]', () => {
    fc.assert(
      fc.property(carried, (value) => {
        const bytes = encodeValue(value)
        assert.deepStrictEqual(decodeValue(bytes), value)
        assert.deepEqual(Value.encode(Value.decode(bytes)), bytes)
      }),
      { numRuns: 2_000 }
    )
  })

  it('round-trip when they exceed the initial buffer [slow]', () => {
    const records = Array.from({ length: 5_000 }, (_, i) => ({ i, name: `record ${i}`, text: 'é'.repeat(i % 300) }))
    assert.deepStrictEqual(decodeValue(encodeValue(records)), records)
    const large = {
      bytes: new Uint8Array(700_000).fill(7),
      text: 'x'.repeat(600_000),
      numbers: new Array(90_000).fill(0.5)
    }
    assert.deepStrictEqual(decodeValue(encodeValue(large)), large)
    assert.deepStrictEqual(decodeValue(encodeValue(1)), 1)
  })

  it('use the kinds named in the schema', () => {
    const kinds: [unknown, object][] = [
      [null, { null: true }],
      [-3, { integer: -3 }],
      [-0, { number: -0 }],
      ['é', { text: 'é' }],
      [new Date(5), { date: 5 }],
      [[1, -2], { integers: { items: [1, -2] } }],
      [[1, 0.5], { numbers: { items: [1, 0.5] } }],
      [[1, 'a'], { list: { items: [{ integer: 1 }, { text: 'a' }] } }],
      [{ a: undefined }, { object: { names: ['a'], values: [{ undefined: true }] } }],
      [new Map([[1, true]]), { map: { keys: [{ integer: 1 }], values: [{ boolean: true }] } }],
      [new Set([1]), { set: { items: [{ integer: 1 }] } }]
    ]
    for (const [value, message] of kinds) {
      assert.deepEqual(encodeValue(value), Value.encode(message), JSON.stringify(message))
      assert.deepStrictEqual(decodeValue(Value.encode(message)), value)
    }
    for (const [value, hex] of [
      [0n, '00'],
      [-1n, 'ff'],
      [128n, '0080'],
      [-128n, '80'],
      [255n, '00ff'],
      [-129n, 'ff7f']
    ] as const) {
      assert.deepEqual(encodeValue(value), Value.encode({ bigint: Buffer.from(hex, 'hex') }))
    }
  })

  it('accept padded varints and unpacked lists', () => {
    const hex = (text: string) => decodeValue(Buffer.from(text.replaceAll(' ', ''), 'hex'))
    assert.equal(hex('18 82 80 80 80 00'), 1)
    assert.deepEqual(hex('3a 08 0a 02 18 02 0a 02 18 04'), [1, 2])
  })

  it('report the path of an unsupported value, even under a reentrant getter', () => {
    const cycle: unknown[] = [1]
    cycle.push({ cycle })
    const refused = (path: string) => ({ code: 'ERR_UNREPRESENTABLE', details: { path, format: 'Protobuf' } })
    assert.throws(() => encodeValue(cycle), refused('$[1].cycle'))
    assert.throws(() => encodeValue({ a: ['\ud800'] }), refused('$.a[0]'))
    assert.throws(() => encodeValue({ '\ud800': 1 }), { code: 'ERR_UNREPRESENTABLE' })
    const nested = {
      before: 'b',
      get inner() {
        return encodeValue({ other: [1, 2, 'x'] })
      },
      after: 'a'
    }
    assert.deepStrictEqual(decodeValue(encodeValue(nested)), { ...nested })
  })

  it('fail with ERR_MALFORMED for invalid bytes, unknown kinds and excessive nesting [slow]', () => {
    const values = fc.tuple(carried, fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 3 }))
    const garbage = fc.oneof(
      fc.uint8Array({ maxLength: 60 }),
      values.map(([value, edits]) => {
        const bytes = encodeValue(value)
        for (const [at, byte] of edits) bytes[at % bytes.length] = byte
        return bytes
      }),
      values.map(([value, [edit]]) => encodeValue(value).subarray(0, edit![0] % 50))
    )
    const check = (bytes: Uint8Array) => {
      try {
        decodeValue(bytes)
      } catch (error) {
        assert.ok(error instanceof MeshError, String(error))
        assert.equal(error.code, 'ERR_MALFORMED')
      }
    }
    fc.assert(fc.property(garbage, check), { numRuns: 5_000 })
    const malformed = { code: 'ERR_MALFORMED' }
    assert.throws(() => decodeValue(new Uint8Array(0)), malformed)
    assert.throws(() => decodeValue(Buffer.from('800101', 'hex')), malformed)
    assert.throws(() => decodeValue(Buffer.from('2a02c328', 'hex')), malformed)
    const nested = (levels: number) => {
      let bytes = encodeValue([])
      for (let i = 1; i < levels; i++) bytes = field(0x3a, field(0x0a, bytes))
      return bytes
    }
    assert.deepEqual(nested(3), encodeValue([[[]]]))
    assert.ok(decodeValue(nested(128)))
    assert.throws(() => decodeValue(nested(129)), malformed)
  })
})

function field(tag: number, body: Uint8Array): Uint8Array {
  const bytes = Value.encode({ bytes: body })
  bytes[0] = tag
  return bytes
}
