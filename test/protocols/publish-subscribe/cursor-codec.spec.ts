import assert from 'node:assert/strict'
import fc from 'fast-check'
import * as codec from '../../../protocols/publish-subscribe/cursor-codec.ts'

const count = fc.maxSafeNat()
const positive = fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER })
const bytes = fc.uint8Array({ maxLength: 100 })
const record = <T>(fields: { [K in keyof T]: fc.Arbitrary<T[K]> }) => fc.record(fields, { noNullPrototype: true })
const maybe = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined })

const history = fc.array(record({ run: count, sequence: count }), { maxLength: 32 })
const header = record({ session: count, log: count, isStored: fc.boolean(), isEnding: fc.boolean(), history })
const cursors = fc.array(fc.tuple(count, positive))
const spans = fc.array(record({ first: positive, count: fc.integer({ min: 1, max: 100 }), time: count, cursors }))
const entries = record({ header: maybe(header), serial: count, isLive: fc.boolean(), spans })
const kind = fc.constantFrom('at', 'started', 'diverged', 'evicted', 'retention', 'too-large')
const notices = record({
  header,
  notices: fc.array(record({ id: count, kind, after: count, to: count, messages: count }))
})
const backlogs = record({
  session: count,
  backlogs: fc.array(record({ id: count, last: count, run: count, messages: count }))
})
const state = fc.constantFrom('reading', 'paused', 'idle')
const start = fc.constantFrom('position', 'start', 'time', 'sequence', 'creation')
const creation = maybe(record({ time: count, age: count }))
const acks = record({
  received: count,
  released: count,
  acks: fc.array(record({ id: count, state, received: count, position: count, refused: fc.array(count) })),
  seeks: fc.array(record({ id: count, start, value: count, log: count, history, creation })),
  closed: fc.array(count)
})

describe('the cursor codec', () => {
  it('round-trips every frame', () => {
    fc.assert(
      fc.property(entries, bytes, notices, backlogs, acks, (entries, batch, notices, backlogs, acks) => {
        assert.deepEqual(codec.decodeEntries(codec.encodeEntries(entries, batch)), { entries, batch })
        assert.deepEqual(codec.decodeNotices(codec.encodeNotices(notices)), notices)
        assert.deepEqual(codec.decodeBacklogs(codec.encodeBacklogs(backlogs)), backlogs)
        assert.deepEqual(codec.decodeAcks(codec.encodeAcks(acks)), acks)
        assert.deepEqual(codec.decodeAsks(codec.encodeAsks(acks.closed)), acks.closed)
      })
    )
  })

  it('rejects garbage without unexpected errors', () => {
    fc.assert(
      fc.property(bytes, (body) => {
        for (const decode of [
          codec.decodeEntries,
          codec.decodeNotices,
          codec.decodeBacklogs,
          codec.decodeAcks,
          codec.decodeAsks
        ]) {
          try {
            decode(body)
          } catch (error) {
            assert.equal((error as { code: string }).code, 'ERR_MALFORMED')
          }
        }
      })
    )
  })

  it('rejects a span that is empty, starts at 0 or follows itself', () => {
    const valid: codec.Span = { first: 4, count: 1, time: 0, cursors: [[7, 1]] }
    for (const change of [{ count: 0 }, { first: 0 }, { cursors: [[7, 0] as const] }]) {
      const frame = { header: undefined, serial: 1, isLive: true, spans: [{ ...valid, ...change }] }
      const body = codec.encodeEntries(frame, new Uint8Array(1))
      assert.throws(() => codec.decodeEntries(body), { code: 'ERR_MALFORMED' })
    }
  })
})
