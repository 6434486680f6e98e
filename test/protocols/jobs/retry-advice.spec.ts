import assert from 'node:assert/strict'
import fc from 'fast-check'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { RemoteErrorShape, RetryAdvice } from '../../../protocols/errors.ts'
import { MAX_RETRY_AFTER } from '../../../protocols/jobs/constants.ts'
import { withAdvice } from '../../../protocols/jobs/retry-advice.ts'
import { decodeNak, encodeNak } from '../../../protocols/point-to-point/codec.ts'
import type { TaggedOutcome } from '../../../protocols/publish-subscribe/messages.ts'
import { decodeReport, encodeReport } from '../../../protocols/publish-subscribe/queue-codec.ts'
import { decodeRuns, encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import { decodeFail, encodeFail } from '../../../protocols/request-response/codec.ts'

const MALFORMED = { code: 'ERR_MALFORMED' }
const error = { name: 'E', code: 'C', message: 'no', retryable: true, thrown: true }
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')
const shapeWith = (advice: RetryAdvice | undefined): RemoteErrorShape => ({ ...error, ...(advice && { advice }) })

const run = { agent: 'a', id: 'j', time: 1, attempt: 1, phase: 'ended', firstPart: 0, parts: [] } as const
const queueReport = (...outcomes: TaggedOutcome[]) =>
  ({ session: 1, member: 2, round: 3, state: 'active', want: 4, complete: true, outcomes }) as const

interface Carrier {
  encode(advice?: RetryAdvice): Uint8Array
  decode(bytes: Uint8Array): unknown
  /** What `decode` returns for this advice. */
  expected(advice?: RetryAdvice): unknown
  /** The encoding without advice, in hex. */
  readonly plain: string
  /** What invalid advice is read as. */
  readonly fallback?: RetryAdvice
}

const CARRIERS: Record<string, Carrier> = {
  'a nak frame': {
    encode: (advice) => encodeNak({ sequence: 3, error: shapeWith(advice), delay: 5 }),
    decode: decodeNak,
    expected: (advice) => ({ sequence: 3, error: shapeWith(advice), delay: 5 }),
    plain: '9703a145a143a26e6fc3c305'
  },
  'a fail frame': {
    encode: (advice) => encodeFail(3, shapeWith(advice)),
    decode: decodeFail,
    expected: (advice) => ({ call: 3, error: shapeWith(advice) }),
    plain: '9603a145a143a26e6fc3c3'
  },
  'a fail frame with details': {
    encode: (advice) => encodeFail(3, { ...shapeWith(advice), detailsJson: '{}' }),
    decode: decodeFail,
    expected: (advice) => ({ call: 3, error: { ...shapeWith(advice), detailsJson: '{}' } }),
    plain: '9703a145a143a26e6fc3c3a27b7d'
  },
  'a job report': {
    encode: (advice) => encodeRuns([{ ...run, outcome: { ok: false, error: shapeWith(advice), delay: 5 } }]),
    decode: decodeRuns,
    expected: (advice) => [{ ...run, outcome: { ok: false, error: shapeWith(advice), delay: 5 } }],
    plain:
      '010161016a0101030000002d85a46e616d65a145a4636f6465a143a76d657373616765a26e6fa9726574727961626c65c3a67468726f776ec306'
  },
  'a queue report': {
    encode: (advice) => encodeReport(queueReport(advice ? [5, 'failed', advice] : [5, 'failed'], [6, 'interrupted'])),
    decode: decodeReport,
    expected: (advice) => queueReport(advice ? [5, 'failed', advice] : [5, 'failed'], [6, 'interrupted']),
    plain: '01020300040105020605',
    fallback: {}
  }
}

const delay = fc.oneof(fc.nat(MAX_RETRY_AFTER), fc.double({ min: 0.5, max: MAX_RETRY_AFTER, noNaN: true }))
const count = fc.maxSafeNat()
const anyAdvice = fc.record(
  { transient: fc.boolean(), retryAfter: delay, steps: count, maxRetries: count, retryDelay: delay, retryFor: count },
  { requiredKeys: [], noNullPrototype: true }
)

describe('retry advice', () => {
  for (const [name, { encode, decode, expected, plain, fallback }] of Object.entries(CARRIERS)) {
    describe(`in ${name}`, () => {
      it('survives a round trip', () => {
        fc.assert(fc.property(anyAdvice, (advice) => assert.deepEqual(decode(encode(advice)), expected(advice))))
      })

      it('takes no bytes if it is absent', () => {
        assert.equal(hex(encode()), plain)
        assert.deepEqual(decode(Buffer.from(plain, 'hex')), expected())
      })

      it('leaves out undefined members', () => {
        assert.deepEqual(encode({ transient: true, retryAfter: undefined }), encode({ transient: true }))
      })

      it('is dropped if it is invalid, and the failure still arrives', () => {
        const invalid = [
          { retryAfter: -1 },
          { retryAfter: MAX_RETRY_AFTER + 1 },
          { retryFor: Number.NaN },
          { steps: 0.5 }
        ]
        for (const members of invalid)
          assert.deepEqual(decode(encode({ transient: true, ...members })), expected(fallback))
      })

      it('may have unknown members', () => {
        const renamed = hex(encode({ transient: true, steps: 1 })).replace(hex(pack('steps')), hex(pack('later')))
        assert.deepEqual(decode(Buffer.from(renamed, 'hex')), expected({ transient: true }))
      })

      it('is rejected if it is cut off', () => {
        assert.throws(() => decode(encode({ transient: true }).subarray(0, -3)), MALFORMED)
      })
    })
  }

  it('is the eighth item of a nak or fail frame', () => {
    const advice = { transient: true }
    const frame = hex(pack([3, 'E', 'C', 'no', true, true, null, advice]))
    assert.equal(hex(encodeNak({ sequence: 3, error: shapeWith(advice), delay: undefined })), frame)
    assert.equal(hex(encodeFail(3, shapeWith(advice))), frame)
  })

  it('follows the outcome 6 in a queue report, with its length', () => {
    const bytes = encodeReport(queueReport([5, 'failed', { transient: true }]))
    assert.equal(hex(bytes), `01020300040105060c${hex(pack({ transient: true }))}`)
  })

  it('makes a transient error retryable', () => {
    const [shape, advice] = [{ ...error, retryable: false }, { transient: true }]
    assert.deepEqual(withAdvice(shape, true, advice), { ...error, advice })
    assert.equal(withAdvice(shape, true, { maxRetries: 5 }).retryable, false)
  })
})
