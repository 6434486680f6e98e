import assert from 'node:assert/strict'
import fc from 'fast-check'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { decodeRateMessage, encodeRateMessage, readRateEntry } from '../../../protocols/rate-limits/codec.ts'
import { Kind, MAX_FRAME_BYTES, MAX_NEEDS, MAX_TOKENS } from '../../../protocols/rate-limits/constants.ts'
import type { RateMessage } from '../../../protocols/rate-limits/messages.ts'

const id = fc.string({ minLength: 1, maxLength: 85 })
const key = fc.string({ maxLength: 256 })
const count = fc.maxSafeNat()
const tokens = fc.nat().map((n) => n * 2 ** 9)
const real = fc.nat().map((n) => n / 8)
const few = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 4 })
const plain = <T extends object>(item: fc.Arbitrary<T>) => item.map((drawn) => ({ ...drawn }))

const session = {
  id,
  session: fc.integer({ min: 1 }),
  seq: count,
  ack: count,
  departed: few(fc.nat()),
  buckets: few(fc.tuple(key, real)),
  rest: fc.option(real, { nil: undefined })
}
const needs = fc.array(
  tokens.map((n) => n + 1),
  { maxLength: MAX_NEEDS }
)
const ask = fc.record({ key, number: count, needs, ahead: tokens, patient: fc.boolean() })
const grant = fc.record({ key, number: count, tokens, until: real, remaining: fc.option(tokens, { nil: undefined }) })

const messages: fc.Arbitrary<RateMessage> = fc.oneof(
  fc.record({
    kind: fc.constant('report'),
    ...session,
    clock: real,
    settled: fc.boolean(),
    informed: fc.boolean(),
    asks: few(plain(ask))
  }),
  fc.record({ kind: fc.constant('update'), ...session, reach: fc.integer({ min: 1 }), grants: few(plain(grant)) }),
  fc.record({ kind: fc.constant('reset'), id })
)

describe('protocols/rate-limits', () => {
  it('round-trips every message', () => {
    fc.assert(
      fc.property(messages, (drawn) => {
        const message = { ...drawn }
        const body = encodeRateMessage(message)
        assert.ok(body.byteLength <= MAX_FRAME_BYTES)
        assert.deepEqual(decodeRateMessage(Kind[message.kind], body), message)
      })
    )
  })

  it('rejects invalid bytes with an error code', () => {
    const kinds = fc.constantFrom(...Object.values(Kind))
    const bodies = fc.oneof(
      fc.uint8Array({ maxLength: 60 }),
      fc.array(fc.anything({ maxDepth: 1 }), { maxLength: 7 }).map((fields) => {
        try {
          return pack(fields)
        } catch {
          return new Uint8Array()
        }
      })
    )
    fc.assert(
      fc.property(kinds, bodies, (kind, body) => {
        try {
          const message = decodeRateMessage(kind, body)
          assert.equal(typeof message.id, 'string')
        } catch (error) {
          assert.equal((error as { code?: string }).code, 'ERR_MALFORMED')
        }
      }),
      { numRuns: 500 }
    )
  })

  const report = (ask: unknown[]): unknown[] => ['a', 1, 1, 0, [], [], null, 0, true, true, [ask]]
  const update = (bucket: unknown[], grant: unknown[] = ['', 1, 1, 0, 0]): unknown[] => [
    'a',
    1,
    1,
    0,
    [],
    [bucket],
    0,
    1,
    [grant]
  ]
  const wrong: Record<string, [kind: number, fields: unknown[]]> = {
    'no id': [Kind.reset, ['']],
    'an id that is too long': [Kind.reset, ['x'.repeat(256)]],
    'a field too few': [Kind.report, report(['', 1, [1], 0])],
    'a need of nothing': [Kind.report, report(['', 1, [0], 0, true])],
    'too many needs': [Kind.report, report(['', 1, new Array(MAX_NEEDS + 1).fill(1), 0, true])],
    'too many tokens': [Kind.report, report(['', 1, [MAX_TOKENS + 1], 0, true])],
    'half a token': [Kind.update, update(['', 1], ['', 1, 0.5, 0, 0])],
    'a use below 0': [Kind.update, update(['', -1])],
    'a use without end': [Kind.update, update(['', Number.POSITIVE_INFINITY])],
    'a key that is too long': [Kind.update, update(['x'.repeat(769), 1])]
  }
  it('accepts the frames that the invalid ones are derived from', () => {
    assert.equal(decodeRateMessage(Kind.report, pack(report(['', 1, [1], 0, true]))).kind, 'report')
    assert.equal(decodeRateMessage(Kind.update, pack(update(['', 1]))).kind, 'update')
  })
  for (const [what, [kind, fields]] of Object.entries(wrong)) {
    it(`refuses ${what}`, () => {
      assert.throws(() => decodeRateMessage(kind, pack(fields)), { code: 'ERR_MALFORMED' })
    })
  }

  it('rejects unknown kinds and oversized frames', () => {
    assert.throws(() => decodeRateMessage(0x14, pack(['a', 1])), { code: 'ERR_PROTOCOL' })
    assert.throws(() => decodeRateMessage(Kind.reset, new Uint8Array(MAX_FRAME_BYTES + 1)), { code: 'ERR_MALFORMED' })
  })

  it('ignores an invalid entry', () => {
    const entry = { capacity: 10, refillRate: 0.5, burst: 0, life: 7, since: 8 }
    assert.deepEqual(readRateEntry(entry), entry)
    const current = { ...entry, reserved: [{ node: 1, mark: 2, share: 0.25, left: 0.5, until: 7 }] }
    assert.deepEqual(readRateEntry({ ...current, future: 1 }), current)
    const nonsense = [
      { capacity: 0 },
      { reserved: 1 },
      { reserved: [{ node: 1, mark: 2, share: Number.NaN, left: 0.5, until: 7 }] },
      { capacity: -1 },
      { refillRate: 0 },
      { refillRate: Number.POSITIVE_INFINITY },
      { life: -1 },
      { since: true }
    ]
    for (const part of nonsense) assert.equal(readRateEntry({ ...entry, ...part }), undefined)
    for (const value of [undefined, null, 'rate', []]) assert.equal(readRateEntry(value), undefined)
  })
})
