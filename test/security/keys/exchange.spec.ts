import assert from 'node:assert/strict'
import { RevocationList } from '../../../src/security/keys/core/revocations.ts'
import { KeysExchange } from '../../../src/security/keys/exchange.ts'
import { linkHosts } from '../../links/fixtures.ts'

describe('KeysExchange', () => {
  it('transfers a revocation list of the maximum size', async () => {
    const { a, b, time } = await linkHosts(2, { queueBytes: 8 * 2 ** 20 })
    const heard: number[] = []
    const [told] = [a, b].map(({ table, place }) => {
      const nothing = new RevocationList()
      return new KeysExchange({
        clockSkew: 60_000,
        clock: place.clock,
        links: table,
        revocations: () => nothing,
        measured: () => {},
        certificate: async () => undefined,
        revoked: (blobs) => heard.push(blobs.length)
      })
    })
    const blobs = Array.from({ length: 16_384 }, () => new Uint8Array(300))
    told!.sendRevocations(b.peer, blobs)
    await time.advance(5_000)
    assert.deepEqual(a.refusals(), {})
    assert.equal(
      heard.reduce((sum, count) => sum + count, 0),
      blobs.length
    )
  })
})
