import assert from 'node:assert/strict'
import { SignerResolver } from '../../../src/security/sealed/signer-resolver.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

describe('the search for the certificate of a silent publisher among 5,000 members', () => {
  /** Returns the number of members that were asked. */
  async function search(holder: number): Promise<number> {
    const time = new VirtualTime()
    const members = Array.from({ length: 5_000 }, (_, i) => `member-${i}`)
    let asked = 0
    const resolver = new SignerResolver({
      self: 'self',
      clock: time.clock(),
      keys: { cached: () => undefined, archived: () => undefined, admitExpired: () => ({ id: 'key' }) },
      members: () => members,
      async ask(peer: string) {
        if (peer === 'publisher') return new Promise(() => {})
        asked++
        return { kind: 'certificate', blob: peer === members[holder] ? new Uint8Array(1) : undefined }
      }
    } as never)
    assert.equal((await time.run(resolver.find('publisher', 'key', undefined), 60_000))?.id, 'key')
    return asked
  }

  it('asks few members if one of them has it', async () => {
    assert.equal(await search(10), 64)
  })

  it('reaches the last member', async () => {
    assert.equal(await search(4_999), 5_000)
  })
})
