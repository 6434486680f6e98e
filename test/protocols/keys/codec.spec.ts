import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decodeKeysMessage, encodeKeysMessage } from '../../../protocols/keys/codec.ts'
import { Kind, MAX_REVOCATIONS, MAX_SIGNED_BYTES } from '../../../protocols/keys/constants.ts'
import type { Certificate, KeysMessage, Revocation } from '../../../protocols/keys/messages.ts'
import { readCertificate, readRevocation, signCertificate, signRevocation } from '../../../protocols/keys/signed.ts'

const count = fc.nat(2 ** 31)
const bytes = (length: number) => fc.uint8Array({ minLength: length, maxLength: length })
const blob = fc.uint8Array({ maxLength: 100 })
const peer = fc.string({ minLength: 1, maxLength: 40 })
const key = fc.option(fc.stringMatching(/^[\w-]{22}$/), { nil: undefined })
const plain = { noNullPrototype: true }

const message: fc.Arbitrary<KeysMessage> = fc.oneof(
  fc.record({ kind: fc.constant('ask' as const), ask: count, agent: peer, key }, plain),
  fc.record(
    { kind: fc.constant('certificate' as const), ask: count, blob: fc.option(blob, { nil: undefined }) },
    plain
  ),
  fc.record({ kind: fc.constant('compare' as const), time: count, fingerprint: count }, plain),
  fc.record({ kind: fc.constant('compared' as const), asked: count, time: count, fingerprint: count }, plain),
  fc.record({ kind: fc.constant('revocations' as const), blobs: fc.array(blob, { maxLength: MAX_REVOCATIONS }) }, plain)
)

/** A placeholder signature. The parser does not verify it. */
const sign = (input: Uint8Array): Uint8Array => new Uint8Array(64).fill(input.length % 256)

describe('the keys codec', () => {
  it('round-trips every message', () => {
    fc.assert(
      fc.property(message, (one) => assert.deepEqual(decodeKeysMessage(Kind[one.kind], encodeKeysMessage(one)), one))
    )
  })

  it('returns each statement and its signed bytes', () => {
    const certificate: fc.Arbitrary<Certificate> = fc.record(
      {
        peer,
        agent: peer,
        algorithm: fc.constantFrom('ed25519' as const, 'p256' as const),
        verification: fc.uint8Array({ minLength: 1, maxLength: 91 }),
        agreement: bytes(32),
        from: count,
        renewal: count,
        until: count.map((more) => 2 ** 31 + 1 + more)
      },
      plain
    )
    const revocation: fc.Arbitrary<Revocation> = fc.record({ issuer: peer, peer, key, at: count, until: count }, plain)
    fc.assert(
      fc.property(certificate, revocation, (vouched, revoked) => {
        let input: Uint8Array | undefined
        const noted = (signed: Uint8Array): Uint8Array => sign((input = signed))
        const read = readCertificate(signCertificate(vouched, noted))
        assert.deepEqual(read.claims, vouched)
        assert.deepEqual([read.signer, Buffer.compare(read.input, input!)], [vouched.peer, 0])
        assert.deepEqual(readRevocation(signRevocation(revoked, noted)).claims, revoked)
      })
    )
  })

  it('does not confuse certificates and revocations', () => {
    const revoked = signRevocation({ issuer: 'a', peer: 'a', key: undefined, at: 1, until: 2 }, sign)
    assert.throws(() => readCertificate(revoked), { code: 'ERR_MALFORMED' })
  })

  it('rejects invalid bytes with an error code', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), fc.constantFrom(...Object.values(Kind)), (body, kind) => {
        for (const read of [
          () => decodeKeysMessage(kind, body),
          () => readCertificate(body),
          () => readRevocation(body)
        ]) {
          try {
            read()
          } catch (error) {
            assert.equal((error as { code?: string }).code, 'ERR_MALFORMED')
          }
        }
      })
    )
    assert.throws(() => decodeKeysMessage(0x7f, new Uint8Array()), { code: 'ERR_PROTOCOL' })
    assert.throws(() => readCertificate(new Uint8Array(MAX_SIGNED_BYTES + 1)), { code: 'ERR_MALFORMED' })
  })
})
