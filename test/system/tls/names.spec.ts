import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { certifiedName } from '../../../src/system/tls/names.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { needs } from '../../kit/programs.ts'

const UPN = 'otherName:1.3.6.1.4.1.311.20.2.3;UTF8'

/** A certificate with the common name `admin`, and alternative names in OpenSSL's syntax. */
async function certificateWith(names: string | undefined): Promise<X509Certificate> {
  await using folder = await temporaryFolder()
  writeFileSync(join(folder.path, 'cnf'), `[own]\n${names ? `subjectAltName=${names}` : ''}\n[entry]\nCN=URI:admin\n`)
  const args = 'req -x509 -nodes -newkey ed25519 -keyout key -subj /CN=admin -config cnf -extensions own'
  return new X509Certificate(execFileSync('openssl', args.split(' '), { cwd: folder.path, stdio: 'pipe' }))
}

needs('openssl').describe('the name in a certificate', () => {
  const cases: [names: string | undefined, name: string | undefined][] = [
    ['IP:127.0.0.1,email:a@example.com,DNS:a.example,DNS:b.example', 'a.example'],
    ['DNS:a.example,URI:spiffe://example/a', 'spiffe://example/a'],
    ['IP:127.0.0.1,email:a@example.com', 'a@example.com'],
    ['RID:1.2.3,IP:127.0.0.1', '127.0.0.1'],
    ['IP:2001:db8::a', '2001:DB8:0:0:0:0:0:A'],
    ['IP:::1', '0:0:0:0:0:0:0:1'],
    [`${UPN}:URI:admin,DNS:guest`, 'guest'],
    ['dirName:entry,DNS:guest', 'guest'],
    [`${UPN}:DNS:admin,dirName:entry`, undefined],
    // The DNS names "a,b" and "a", a NUL and "b".
    ['DER:30058203612c62', undefined],
    ['DER:30058203610062', undefined],
    ['DER:0500', undefined],
    [undefined, undefined]
  ]
  for (const [names, name] of cases)
    it(`is ${name} for ${names}`, async () => assert.equal(certifiedName(await certificateWith(names)), name))
})
