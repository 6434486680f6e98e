import assert from 'node:assert/strict'
import { createPublicKey, diffieHellman } from 'node:crypto'
import { verifies } from '../../../src/security/keys/certificate.ts'
import { HostKey } from '../../../src/security/keys/host-key.ts'
import { createPair, type KeyPair } from '../../../src/security/keys/key-pair.ts'
import { privateKeyOf } from '../../../src/system/private-key.ts'

/** §7.1, tests 1 to 3. */
const RFC_8032 = [
  {
    secret: '9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60',
    publicKey: 'd75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a',
    message: '',
    signature:
      'e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e065224901555fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b'
  },
  {
    secret: '4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb',
    publicKey: '3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c',
    message: '72',
    signature:
      '92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00'
  },
  {
    secret: 'c5aa8df43f9f837bedb7442f31dcb7b166d38535076f094b85ce3a2e0b4458f7',
    publicKey: 'fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025',
    message: 'af82',
    signature:
      '6291d657deec24024827e69c3abe01a30ce548a284743a445e3680d7db5ac3ac18ff9b538d16f290ae67f760984dc6594a7c15e9716ed28dc027beceea1ec40a'
  }
]

const hex = (text: string): Buffer => Buffer.from(text, 'hex')
const term = { from: 0, use: 0, renewal: 1, until: 1 }

function pairOf(algorithm: 'ed25519' | 'p256', signing: string, agreement = signing): KeyPair {
  const secret = Buffer.concat([hex(signing), hex(agreement)])
  return createPair(new HostKey(hex(signing)), { peer: 'host', agent: 'agent', algorithm }, secret, term)
}

describe('cryptographic test vectors', () => {
  it('Ed25519: RFC 8032, for agents and their hosts', () => {
    for (const { secret, publicKey, message, signature } of RFC_8032) {
      const { certificate, sign } = pairOf('ed25519', secret)
      const raw = certificate.verification.export({ type: 'spki', format: 'der' }).subarray(-32)
      assert.equal(raw.toString('hex'), publicKey)
      assert.equal(Buffer.from(sign(hex(message))).toString('hex'), signature)
      assert.equal(Buffer.from(new HostKey(hex(secret)).sign(hex(message))).toString('hex'), signature)
      assert.ok(verifies(certificate, hex(message), hex(signature)))
      assert.ok(!verifies(certificate, hex(`${message}00`), hex(signature)))
    }
  })

  it('ECDSA with P-256 and SHA-256: RFC 6979, A.2.5', () => {
    const { certificate } = pairOf('p256', 'c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721')
    const { x } = certificate.verification.export({ format: 'jwk' })
    const expected = '60fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6'
    assert.equal(Buffer.from(x!, 'base64url').toString('hex'), expected)
    const r = 'efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716'
    const s = 'f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8'
    assert.ok(verifies(certificate, Buffer.from('sample'), hex(r + s)))
    assert.ok(!verifies(certificate, Buffer.from('simple'), hex(r + s)))
  })

  it('X25519: RFC 7748, §6.1', () => {
    const alice = '77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a'
    const bob = privateKeyOf('x25519', hex('5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb'))
    const { certificate, agreement } = pairOf('ed25519', alice, alice)
    const expected = '8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a'
    assert.equal(Buffer.from(certificate.agreement).toString('hex'), expected)
    const shared = diffieHellman({ privateKey: agreement, publicKey: createPublicKey(bob) })
    assert.equal(shared.toString('hex'), '4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742')
  })
})
