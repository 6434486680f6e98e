import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { signRevocation } from '../../../protocols/keys/signed.ts'
import { HostKey } from '../../../src/security/keys/host-key.ts'
import { RevocationStore } from '../../../src/security/keys/revocations.ts'
import type { Store } from '../../../src/storage/types.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('revocations from peers', () => {
  it('are rate-limited, so that one peer cannot keep the mesh verifying [slow]', async () => {
    const key = await generateKeyPair('Ed25519')
    const [host, peer] = [new HostKey(key.raw.subarray(0, 32)), peerIdFromPrivateKey(key).toString()]
    const time = new VirtualTime()
    const clock = time.clock()
    const store = { write: async () => {} } as Partial<Store> as Store
    const yes = (): boolean => true
    const revocations = new RevocationStore({
      host,
      clock,
      store: () => store,
      mayRevoke: yes,
      fetchRole: undefined,
      retry: () => {},
      isMember: yes,
      applied: () => {}
    })
    const at = clock.now()
    const some = (count: number): Uint8Array[] =>
      Array.from({ length: count }, () => {
        const id = randomBytes(16).toString('base64url')
        return signRevocation({ issuer: peer, peer, key: id, at, until: at + 1_000_000 }, host.sign)
      })
    assert.equal(revocations.take(some(1_100), 'flood').length, 1_024)
    const rest = some(10)
    assert.equal(revocations.take(rest, 'flood').length, 0)
    await time.advance(1_000)
    assert.equal(revocations.take(rest, 'flood').length, 4)
    assert.equal(revocations.take(rest, 'honest').length, 6, 'another one brings the rest')
  })
})
