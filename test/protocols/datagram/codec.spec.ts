import assert from 'node:assert/strict'
import fc from 'fast-check'
import {
  decodeAnswer,
  decodeOffer,
  encodeAnswer,
  encodeOffer,
  readAcknowledgement,
  readHeader,
  writeAcknowledgement,
  writeHeader
} from '../../../protocols/datagram/codec.ts'
import { HEADER_BYTES, MAX_ACK_BYTES } from '../../../protocols/datagram/constants.ts'
import { Cursor } from '../../../protocols/envelope/bytes/varint.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'

const PLAIN = { noNullPrototype: true }
const session = fc.nat({ max: 2 ** 32 - 1 })
const key = fc.uint8Array({ minLength: 32, maxLength: 32 })
const endpoint = fc.record({ address: fc.ipV4(), port: fc.integer({ min: 1, max: 65_535 }) }, PLAIN)
const malformed = { code: 'ERR_MALFORMED' }

describe('protocols/datagram/codec', () => {
  it('round-trips its frames', () => {
    const answer = fc.record({ session, key, offered: session, addresses: fc.array(endpoint, { maxLength: 8 }) }, PLAIN)
    fc.assert(fc.property(answer, (given) => assert.deepEqual(decodeAnswer(encodeAnswer(given)), given)))
    fc.assert(
      fc.property(fc.record({ session, key }, PLAIN), (given) =>
        assert.deepEqual(decodeOffer(encodeOffer(given)), given)
      )
    )
  })

  it('rejects malformed offers and answers', () => {
    const good = new Uint8Array(32)
    for (const offer of [[], [1], [1, good, 2], [-1, good], [2 ** 32, good], [1, good.subarray(1)], ['1', good]]) {
      assert.throws(() => decodeOffer(pack(offer)), malformed, JSON.stringify(offer))
    }
    const address = ['127.0.0.1', 1]
    const answers = [
      [address, address[0]],
      [['x'.repeat(300), 1]],
      [['127.0.0.1', 0]],
      [['::1', 65_536]],
      Array(9).fill(address)
    ]
    for (const addresses of answers) {
      assert.throws(() => decodeAnswer(pack([1, good, 1, addresses])), malformed, JSON.stringify(addresses))
    }
  })

  it('round-trips 48-bit numbers and detects short datagrams', () => {
    fc.assert(
      fc.property(session, fc.nat({ max: 2 ** 48 - 1 }), (given, number) => {
        const out = Buffer.alloc(HEADER_BYTES + 1)
        writeHeader(out, given, number)
        assert.deepEqual(readHeader(out), { session: given, number })
      })
    )
    assert.equal(readHeader(Buffer.alloc(HEADER_BYTES)), undefined)
  })

  it('round-trips an acknowledgement with 8 µs precision', () => {
    const ack = fc.record({
      largest: fc.nat({ max: 2 ** 48 - 1 }),
      delay: fc.double({ min: 0, max: 10_000, noNaN: true }),
      recent: session,
      earlier: session
    })
    fc.assert(
      fc.property(ack, (given) => {
        const out = Buffer.alloc(MAX_ACK_BYTES)
        const end = writeAcknowledgement(out, 0, given)
        const read = readAcknowledgement(new Cursor().open(out.subarray(0, end)))
        assert.ok(Math.abs(read.delay - given.delay) <= 0.004_001)
        assert.deepEqual({ ...read, delay: 0 }, { ...given, delay: 0 })
      })
    )
    assert.throws(() => readAcknowledgement(new Cursor().open(Buffer.from([1, 1, 0, 0]))), malformed)
  })
})
