import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decodeRecord, encodeRecord } from '../../../protocols/publish-subscribe/log-codec.ts'

const number = fc.maxSafeNat()
const bytes = fc.uint8Array({ maxLength: 100 })
const topic = fc.constantFrom('a', 'a.b', 'ü.b')

describe('the log codec', () => {
  it('round-trips a record', () => {
    const entry = fc.record({ sequence: number, time: number, topic, bytes }, { noNullPrototype: true })
    fc.assert(
      fc.property(entry, number, ({ sequence, ...record }, run) => {
        assert.deepEqual(decodeRecord(sequence, encodeRecord({ ...record, run })), { sequence, ...record, run })
      })
    )
  })

  it('reads a record without a run', () => {
    const record = decodeRecord(3, Uint8Array.of(9, 1, 0x61, 7))
    assert.deepEqual(record, { sequence: 3, time: 9, topic: 'a', bytes: Uint8Array.of(7) })
  })

  it('rejects invalid input without unexpected errors', () => {
    fc.assert(
      fc.property(bytes, (body) => {
        try {
          decodeRecord(1, body)
        } catch (error) {
          assert.equal((error as { code: string }).code, 'ERR_MALFORMED')
        }
      })
    )
  })
})
