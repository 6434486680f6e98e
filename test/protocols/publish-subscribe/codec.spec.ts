import assert from 'node:assert/strict'
import fc from 'fast-check'
import { MeshError } from '../../../protocols/errors.ts'
import * as codec from '../../../protocols/publish-subscribe/codec.ts'

const bytes = fc.uint8Array({ maxLength: 300 })
const count = fc.maxSafeNat()
const plain = { noNullPrototype: true } as const
const text = fc.string({ minLength: 1, maxLength: 40 })
const range = fc.record({ epoch: count, channel: fc.nat(63), from: fc.nat(2 ** 40), more: fc.nat(63) })

/** A decoder must either succeed or throw ERR_MALFORMED. */
function survives(read: () => unknown): void {
  try {
    read()
  } catch (error) {
    assert.ok(error instanceof MeshError && error.code === 'ERR_MALFORMED', String(error))
  }
}

describe('publish-subscribe codec', () => {
  it('carries batches, and writes a repeated topic once', () => {
    fc.assert(
      fc.property(fc.array(fc.record({ topic: text, bytes }, plain)), (messages) => {
        const writer = new codec.BatchWriter()
        for (const { topic, bytes } of messages) writer.add(topic, bytes)
        assert.deepEqual(codec.messagesOf(writer.finish()), messages)
      })
    )
    const writer = new codec.BatchWriter()
    for (let i = 0; i < 10; i++) writer.add('orders.eu.created', new Uint8Array(10))
    assert.equal(writer.finish().length, 10 * 13 + 17)
  })

  it('carries packets', () => {
    const ask = fc.option(
      fc.record({ token: fc.integer({ min: 1 }), peers: fc.array(text, { maxLength: 8 }) }, plain),
      {
        nil: undefined
      }
    )
    const packet = fc.record(
      {
        publisher: text,
        epoch: count,
        time: count,
        channel: fc.nat(63),
        number: fc.integer({ min: 1 }),
        ask,
        batch: bytes
      },
      plain
    )
    fc.assert(
      fc.property(packet, (packet) => {
        const signed = codec.packetToSign(packet)
        const signature = new Uint8Array(64).fill(7)
        const sealed = codec.sealPacket(signed, signature)
        const { signed: covered, signature: read, ...rest } = codec.openPacket(sealed)
        assert.deepEqual(rest, packet)
        assert.deepEqual(covered, signed)
        assert.deepEqual(read, signature)
      })
    )
  })

  it('carries acknowledgements, syncs, repairs and skips', () => {
    fc.assert(
      fc.property(count, count, range, (token, subscribers, { more, ...rest }) => {
        const repair = { ...rest, to: rest.from + more }
        assert.deepEqual(codec.decodeAcknowledgement(codec.encodeAcknowledgement({ token, subscribers })), {
          token,
          subscribers
        })
        const sync = { token, channel: rest.channel, number: subscribers }
        assert.deepEqual(codec.decodeSync(codec.encodeSync(sync)), sync)
        assert.deepEqual(codec.decodeRepair(codec.encodeRepair(repair)), repair)
        const joined = { ...repair, joined: token, earliest: subscribers }
        assert.deepEqual(codec.decodeRepair(codec.encodeRepair(joined)), joined)
        assert.deepEqual(codec.decodeSkip(codec.encodeSkip({ ...repair, lost: 3 })), { ...repair, lost: 3 })
      })
    )
  })

  it('survives garbage and every truncation', () => {
    const readers = [
      codec.messagesOf,
      codec.openPacket,
      codec.decodeAsked,
      codec.decodeAcknowledgement,
      codec.decodeSync,
      codec.decodeRepair,
      codec.decodeSkip
    ]
    fc.assert(
      fc.property(bytes, (bytes) => {
        for (const read of readers) survives(() => read(bytes))
      }),
      { numRuns: 500 }
    )
    const packet = {
      publisher: 'p',
      epoch: 1,
      time: 5,
      channel: 2,
      number: 3,
      ask: { token: 4, peers: ['q'] },
      batch: new Uint8Array(9)
    }
    const sealed = codec.sealPacket(codec.packetToSign(packet), new Uint8Array(64))
    for (let end = 0; end < sealed.length - 64; end++)
      assert.throws(() => codec.openPacket(sealed.subarray(0, end)), { code: 'ERR_MALFORMED' })
  })
})
