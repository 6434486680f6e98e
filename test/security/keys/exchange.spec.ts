import assert from 'node:assert/strict'
import { RevocationList } from '../../../src/security/keys/core/revocations.ts'
import { KeysExchange } from '../../../src/security/keys/exchange.ts'
import { linkHosts } from '../../links/fixtures.ts'

describe('KeysExchange', () => {
  it('sends a revocation list once over a slow link, and answers beside it', async () => {
    const { a, b, time } = await linkHosts(2, { queueBytes: 8 * 2 ** 20 }, { bandwidth: 32_000, latency: [300, 300] })
    const entries = Array.from({ length: 4_096 }, () => ({ blob: new Uint8Array(300) }))
    const lists = [Object.assign(entries, { fingerprint: 1 }) as unknown as RevocationList, new RevocationList()]
    let heard = 0
    const [near] = [a, b].map(
      ({ table, place }, i) =>
        new KeysExchange({
          clockSkew: 60_000,
          clock: place.clock,
          links: table,
          revocations: () => lists[i]!,
          measured: () => {},
          certificate: async () => undefined,
          revoked: ({ length }) => {
            if ((heard += length) === entries.length) lists[1] = lists[0]!
          }
        })
    )
    near!.compare(b.peer)
    await time.advance(10_000)
    near!.compare(b.peer)
    assert.equal(await time.run(near!.ask(b.peer, 'agent'), 60_000), undefined)
    await time.advance(90_000)
    assert.equal(heard, entries.length)
  })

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
