import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decodeData, encodeData } from '../../../protocols/envelope/data.ts'
import { checkData } from '../../../protocols/envelope/decoded-size/check.ts'
import { Cost, MAX_COST_PER_BYTE } from '../../../protocols/envelope/decoded-size/meter.ts'
import { encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { compress } from '../../../protocols/envelope/header/compression.ts'
import { CompressionCode, DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { readDataWithin } from '../../../protocols/envelope/header/read-data.ts'
import { parseText } from '../../../protocols/envelope/json/json.ts'
import type { Format } from '../../../protocols/envelope/message/message.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { decodeGossip } from '../../../protocols/gossip/codec.ts'
import { FRAME } from '../../../protocols/gossip/constants.ts'
import { defaultDecodedBytes } from '../../../src/base/decode-budget.ts'

const FORMATS: readonly Format[] = ['json', 'messagepack', 'protobuf', 'erlang-term']
const MIB = 2 ** 20
const LIMIT = { decodedBytes: MIB }
const TOO_LARGE = { code: 'ERR_MESSAGE_TOO_LARGE', message: /1048576 bytes .*limits\.decodedBytes/ }

/** Uses the highest limit that still causes a scan, so it also throws if skipping the scan would be wrong. */
const estimate = (bytes: Uint8Array, format: Format): number =>
  checkData(bytes, format, {
    decodedBytes: (bytes.length - (format === 'erlang-term' ? 1 : 0)) * MAX_COST_PER_BYTE - 1
  })

/** What the decoded value costs, apart from its keys. */
function leastCost(value: unknown): number {
  if (typeof value === 'string') return value.length > 1 ? Cost.text : Cost.slot
  if (typeof value !== 'object' || value === null) return Cost.slot
  const own = Array.isArray(value) ? Cost.list : Cost.object
  return Object.values(value).reduce((sum: number, part) => sum + leastCost(part), own)
}

describe('the decoded size', () => {
  for (const format of FORMATS) {
    it(`covers every value that the decoder builds: ${format}`, () => {
      fc.assert(
        fc.property(fc.jsonValue({ stringUnit: 'grapheme' }), (value) => {
          const bytes = encodeData(value, format)
          assert.ok(estimate(bytes, format) >= leastCost(decodeData(bytes, format)))
        }),
        { numRuns: 300 }
      )
    })

    it(`charges for new shapes and integer keys, but not for repeated keys: ${format}`, () => {
      const sizeOf = (item: (index: number) => unknown): number => {
        const list = Array.from({ length: 1_000 }, (_, index) => item(index))
        return Math.round(estimate(encodeData(list, format), format) / list.length)
      }
      const sizes = [() => 7, () => ({}), () => ({ id: 7 }), (i: number) => ({ [`k${i}`]: 7 }), () => ({ 999: 7 })]
      assert.deepEqual(sizes.map(sizeOf), [8, 64, 72, 200, 12_200])
    })

    it(`is checked after decompression: ${format}`, () => {
      const bytes = compress(encodeData(new Array(20_000).fill({}), format), 'gzip')!
      assert.throws(() => readDataWithin(bytes, DataCode[format] | CompressionCode.gzip, LIMIT), TOO_LARGE)
    })
  }

  it("is checked inside Erlang's own compression", () => {
    const bytes = encodeTerm(new Array(20_000).fill([]), { compressed: 9 })
    assert.ok(bytes.length * MAX_COST_PER_BYTE < LIMIT.decodedBytes)
    assert.throws(() => checkData(bytes, 'erlang-term', LIMIT), TOO_LARGE)
  })

  it('is not estimated for input that is too short to exceed the limit', () => {
    assert.equal(checkData(Buffer.from('[{},{},{}]'), 'json', LIMIT), 0)
  })

  it('ignores brackets in strings, and sees an integer key behind escapes', () => {
    assert.equal(estimate(Buffer.from(JSON.stringify(['"[{\\', '{}{}'])), 'json'), Cost.list + 2 * Cost.text)
    assert.ok(estimate(Buffer.from('{"\\u00399\\u0039":0}'), 'json') > 12_000)
  })

  it('bounds the frames of the protocols themselves [slow]', () => {
    const frame = pack(new Array(2_000_000).fill({}))
    assert.throws(() => decodeGossip(FRAME.digest, frame), { code: 'ERR_MALFORMED', message: /too many values/ })
  })

  it('is limited to an eighth of the old generation by default', () => {
    const limits = [128, 512, 4_096].map((old) => defaultDecodedBytes((old + 192) * MIB) / MIB)
    assert.deepEqual(limits, [16, 64, 512])
  })
})

describe('parseText', () => {
  it('gives the large integers that a reviver with source access would', () => {
    const integer = fc.bigInt({ min: -(10n ** 25n), max: 10n ** 25n }).map(String)
    const forms = ['#', '#.00', '#.5', '#e1', '0.#', '1e-#', '" #"', '"\\" #"', '{"#":#}', '{"\\n":[#],"__proto__":#}']
    const token = fc
      .tuple(integer, fc.constantFrom(...forms))
      .map(([digits, form]) => form.replaceAll('#', /[.-]#/.test(form) ? digits.replace('-', '') : digits))
    const reviver = (_key: string, value: unknown, { source = '' }: { source?: string } = {}): unknown => {
      const digits = /^(-?\d+)(?:\.0+)?$/.exec(source)?.[1]
      return digits === undefined || Number.isSafeInteger(value) ? value : BigInt(digits)
    }
    fc.assert(
      fc.property(fc.array(token), (tokens) => {
        assert.deepEqual(parseText(`[${tokens}]`, 'always'), JSON.parse(`[${tokens}]`, reviver))
      })
    )
  })
})
