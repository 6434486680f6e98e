import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { cacheSigningKey, verifySignature } from '../../src/network/crypto/ed25519.ts'

describe('Ed25519', () => {
  it("signs with the cached key exactly as libp2p's key does", async () => {
    const key = await generateKeyPair('Ed25519')
    const data = randomBytes(100)
    const expected = Buffer.from(await key.sign(data))
    cacheSigningKey(key)
    assert.deepEqual(Buffer.from(await key.sign(data)), expected)
  })

  it('gives the same verdicts before and after it has loaded libsodium', async () => {
    const [key, other] = await Promise.all([generateKeyPair('Ed25519'), generateKeyPair('Ed25519')])
    const data = randomBytes(100)
    const signature = await key.sign(data)
    const altered = Uint8Array.from(signature, (byte, i) => (i === 7 ? byte ^ 1 : byte))
    for (let round = 0; round < 55; round++) {
      const verdicts = await Promise.all([
        verifySignature(String(peerIdFromPrivateKey(key)), data, signature),
        verifySignature(String(peerIdFromPrivateKey(key)), data, altered),
        verifySignature(String(peerIdFromPrivateKey(key)), data.subarray(1), signature),
        verifySignature(String(peerIdFromPrivateKey(other)), data, signature)
      ])
      assert.deepEqual(verdicts, [true, false, false, false])
    }
  })
})
