import assert from 'node:assert/strict'
import { CertificateArchive } from '../../../src/security/keys/certificate-archive.ts'
import { numbers } from '../../kit/numbers.ts'
import { KeysFixture } from './fixtures.ts'

const KEEP_MS = 60_000

describe('CertificateArchive', () => {
  it('bounds each section on disk, and deletes certificates after their time', async () => {
    const fixture = new KeysFixture()
    const { services, peer } = await fixture.start('host')
    const { certificate } = services.keys.own('till')
    let now = certificate.until
    const open = async (): Promise<CertificateArchive> => {
      const archive = new CertificateArchive(() => services.store, { ...services.clock, now: () => now }, KEEP_MS)
      await fixture.run(archive.open())
      return archive
    }
    const stored = async (): Promise<number> => {
      await fixture.advance(100)
      return (await fixture.run(Array.fromAsync(services.store.entries('keys/public/')))).length
    }
    const archive = await open()
    archive.add('signing', certificate)
    for (const i of numbers(1_100)) archive.add('expired', { ...certificate, id: `short-lived ${i}` })
    archive.remove('another host', certificate.id)
    assert.equal(await stored(), 1 + 1_024)
    assert.equal((await open()).get(certificate.id)?.peer, peer)
    now += KEEP_MS
    assert.equal((await open()).get(certificate.id), undefined)
    assert.equal(await stored(), 0)
  })
})
