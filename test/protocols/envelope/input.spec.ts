import assert from 'node:assert/strict'
import { runInNewContext } from 'node:vm'
import { decode, encode } from '../../../protocols/envelope/codec.ts'
import { decodeData, encodeData } from '../../../protocols/envelope/data.ts'
import { parseText, toPlainText } from '../../../protocols/envelope/json/json.ts'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import { parseTracestate } from '../../../protocols/envelope/message/trace.ts'
import { cloneData } from '../../../protocols/envelope/values/clone.ts'

const PATHS: Record<string, (value: unknown) => unknown> = { 'a local copy': cloneData }
for (const format of ['messagepack', 'json', 'protobuf', 'erlang-term'] as const) {
  PATHS[`${format} data`] = (value) => decodeData(encodeData(value, format), format)
  PATHS[`a ${format} message`] = (value) => decode(encode(createMessage(value), format), format).data
}

describe('envelope: application values', () => {
  for (const [name, carry] of Object.entries(PATHS)) {
    it(`${name} keeps typed arrays`, () => {
      const { buffer } = Uint8Array.from({ length: 32 }, (_, i) => 7 * i)
      const integers = [Int8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array]
      for (const Type of [...integers, Float32Array, Float64Array, BigInt64Array, BigUint64Array, DataView]) {
        const view: ArrayBufferView = Reflect.construct(Type, [buffer, 8, 2])
        const copy = carry(view) as ArrayBufferView
        assert.deepEqual(copy, view)
        assert.equal(copy.buffer.byteLength, view.byteLength)
      }
      const nested = { buffer, map: new Map([['a', [Float32Array.of(-0, NaN), new Int16Array(0)]]]) }
      const lookalikes = [{ $typedArray: 1 }, { $typedArray: ['Float32Array', new Uint8Array(3)] }]
      assert.deepEqual(carry([nested, lookalikes]), [nested, lookalikes])
      buffer.transfer()
      assert.throws(() => carry(nested), { code: 'ERR_UNREPRESENTABLE', message: /\.buffer$/ })
    })

    it(`${name} accepts values of another realm, but not its classes`, () => {
      const make = () => ({ a: [new Date(5), new Map([[1, new Set([{}])]]), Uint8Array.of(1), Float32Array.of(2)] })
      assert.deepEqual(carry(runInNewContext(`(${make})()`)), make())
      for (const source of ['new (class Map {})', 'new Date(NaN)', 'Array(2)']) {
        assert.throws(() => carry(runInNewContext(`({ bad: ${source} })`)), { message: /cannot carry .*\.bad$/ })
      }
    })

    it(`${name} calls toJSON on values that have no encoding`, () => {
      const spread = {
        a: 1,
        toJSON(): object {
          return { ...this }
        }
      }
      const value = [new URL('https://example.com/'), { toJSON: () => [2n] }, spread, Buffer.of(1), new Date(1)]
      assert.deepEqual(carry(value), ['https://example.com/', [2n], { a: 1 }, Uint8Array.of(1), new Date(1)])
      const cycle: object = { toJSON: () => [cycle, cycle] }
      for (const bad of [cycle, { toJSON: () => assert.fail() }]) {
        assert.throws(() => carry({ bad }), { code: 'ERR_UNREPRESENTABLE', message: /\.bad/ })
      }
    })
  }

  it('truncates MessagePack timestamps without changing the input', () => {
    for (const [hex, ms] of [
      ['d7ffee6b27fc70000000', 0x70000000 * 1_000 + 999],
      ['c70cff3b9ac9ffffffffffffffffff', -1]
    ] as const) {
      const bytes = Buffer.from(hex, 'hex')
      assert.deepEqual(decodeData(bytes, 'messagepack'), new Date(ms))
      assert.equal(bytes.toString('hex'), hex)
    }
  })

  it('accepts the tracestate keys of level 2', () => {
    assert.equal(parseTracestate('1st=a,tenant@a-system-with-a-long-name=b,a@b@c=d')?.length, 3)
  })
})

describe('envelope: JSON text', () => {
  it('keeps the digits of large integers', () => {
    const text = '{"a\\n":[-9223372036854775807,9007199254740991,0.1234567890123456," 9007199254740993"]}'
    const items = [-9223372036854775807n, 9007199254740991, 0.1234567890123456, ' 9007199254740993']
    assert.deepEqual(parseText(text), { 'a\n': items })
    assert.equal(toPlainText(parseText(text)), text)
    assert.equal(parseText('\ufeff9007199254740993'), 9007199254740993n)
    assert.equal(parseText('9007199254740993.0'), 9007199254740993n)
    assert.equal(parseText(String(1e18)), 1e18)
    assert.equal(parseText(String(1e18), 'always'), 10n ** 18n)
    assert.throws(() => parseText('9'.repeat(5_000)), { code: 'ERR_MALFORMED' })
  })

  it('reports the position of a syntax error', () => {
    for (const [text, line, column] of [
      ['// note\n{}', 1, 1],
      ['{\n"a": 1,\n}', 3, 1],
      ['[[], "\\",]",\n 1,]', 2, 4],
      ['{"a": True}', 1, 7],
      ['{}\n{}', 2, 1],
      ['[', 1, 2]
    ] as const) {
      assert.throws(() => parseText(text), { code: 'ERR_MALFORMED', details: { line, column } }, text)
    }
  })
})
