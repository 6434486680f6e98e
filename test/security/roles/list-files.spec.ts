import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pemOfList, SeededCertificate } from '../../../scripts/simulate/scenarios/revocation-lists/seeded-authority.ts'
import { ListFiles } from '../../../src/security/roles/lists/list-files.ts'
import { temporaryFolder } from '../../kit/folder.ts'

describe('a revocation list beside the ca file', () => {
  const list = new SeededCertificate('root').list(['laptop'], { number: 2 })

  for (const [name, content] of Object.entries({
    DER: list,
    'PEM in UTF-16': Buffer.from(`\ufeff${pemOfList(list)}`, 'utf16le'),
    'PEM after text in Latin-1': Buffer.from(`Issuer: O=Müller\n${pemOfList(list)}`, 'latin1')
  })) {
    it(`is read from ${name}`, async () => {
      await using folder = await temporaryFolder()
      const file = join(folder.path, 'ca.crl')
      await writeFile(file, content)
      const supplied: Uint8Array[] = []
      await new ListFiles([file], { supply: (_, lists) => void supplied.push(...lists) }).poll()
      assert.deepEqual(
        supplied.map((der) => Buffer.from(der)),
        [list]
      )
    })
  }
})
