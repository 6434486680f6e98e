import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { AUTHORITY, CertificateAuthority } from '../../../src/system/tls/certificate-authority.ts'
import { RevocationLists } from '../../../src/system/tls/revocations.ts'
import { temporaryFolder } from '../../kit/folder.ts'

describe('lists of revoked certificates', () => {
  it("match their own authority's revocations and unparseable certificates [slow]", async () => {
    await using folder = await temporaryFolder()
    const read = (file: string): Promise<string> => readFile(file, 'utf8')
    const lists: string[] = []
    const revoked: X509Certificate[] = []
    const others: X509Certificate[] = []
    for (const name of ['east', 'west']) {
      const own = join(folder.path, name)
      const authority = await CertificateAuthority.create(own, name, 30)
      const [stolen, good] = [await authority.issue('stolen', ['a'], 1), await authority.issue('good', ['a'], 1)]
      await authority.revoke(stolen.cert)
      revoked.push(new X509Certificate(await read(stolen.cert)))
      others.push(new X509Certificate(await read(good.cert)))
      lists.push(await read(join(own, AUTHORITY.crl)))
    }
    const both = new RevocationLists(lists)
    assert.deepEqual(
      revoked.map((certificate) => both.has(certificate)),
      [true, true]
    )
    assert.deepEqual(
      others.map((certificate) => both.has(certificate)),
      [false, false]
    )
    assert.deepEqual(
      revoked.map((certificate) => new RevocationLists(lists.slice(1)).has(certificate)),
      [false, true]
    )
    assert.ok(both.has({ raw: Buffer.from('3003020101', 'hex') }))
  })
})
