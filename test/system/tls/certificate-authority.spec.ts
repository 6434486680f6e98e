import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { AUTHORITY, CertificateAuthority } from '../../../src/system/tls/certificate-authority.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { needs } from '../../kit/programs.ts'

const run = promisify(execFile)

describe('CertificateAuthority', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let authority: CertificateAuthority

  before(async () => {
    folder = await temporaryFolder()
    await CertificateAuthority.create(folder.path, 'tests', 30)
    authority = await CertificateAuthority.open(folder.path)
  })
  after(() => folder[Symbol.asyncDispose]())

  const at = (name: string): string => join(folder.path, name)
  const openssl = async (...given: string[]): Promise<string> => (await run('openssl', given)).stdout
  const verify = (file: string) =>
    openssl('verify', '-x509_strict', '-crl_check', '-CRLfile', at(AUTHORITY.crl), '-CAfile', at(AUTHORITY.cert), file)

  needs('openssl').it('issues certificates that OpenSSL accepts for hosts, addresses and URIs', async () => {
    const { cert, key } = await authority.issue('gateway', ['localhost', '127.0.0.1', 'spiffe://example/gateway'], 9)
    assert.match(await verify(cert), /OK/)
    const text = await openssl('x509', '-in', cert, '-noout', '-text')
    assert.match(text, /DNS:localhost, IP Address:127\.0\.0\.1, .*URI:spiffe:\/\/example\/gateway/)
    assert.match(text, /TLS Web Server Authentication, TLS Web Client Authentication/)
    const [ofCert, ofKey] = [
      await openssl('x509', '-in', cert, '-noout', '-pubkey'),
      await openssl('pkey', '-in', key, '-pubout')
    ]
    assert.equal(ofCert, ofKey)
    await assert.rejects(openssl('x509', '-in', cert, '-noout', '-checkend', String(10 * 86_400)))
  })

  it('keeps keys private and leaves no temporary files', async () => {
    await authority.issue('gateway', ['localhost'], 9)
    for (const name of await readdir(folder.path)) {
      assert.match(name, /\.(crt|crl|key)$/)
      if (name.endsWith('.key')) assert.equal((await stat(at(name))).mode & 0o777, 0o600)
    }
  })

  needs('openssl').it('revokes one and leaves the others', async () => {
    const [stolen, other] = [
      await authority.issue('stolen', ['a.example'], 9),
      await authority.issue('other', ['b.example'], 9)
    ]
    const serial = await authority.revoke(stolen.cert)
    assert.equal(await authority.revoke(stolen.cert), serial, 'twice is once')
    await assert.rejects(verify(stolen.cert), /certificate revoked/)
    assert.match(await verify(other.cert), /OK/)
    const list = await openssl('crl', '-in', at(AUTHORITY.crl), '-noout', '-text')
    assert.equal(list.match(/Serial Number/g)?.length, 1)
    assert.match(list, /CRL Number: *\n *\w+\n/)
  })

  needs('openssl').it("caps a certificate's validity at its own", async () => {
    const { cert } = await authority.issue('eternal', ['localhost'], 3_000)
    const ends = (file: string) => openssl('x509', '-in', file, '-noout', '-enddate')
    assert.equal(await ends(cert), await ends(at(AUTHORITY.cert)))
  })

  it('reports invalid operations', async () => {
    await assert.rejects(CertificateAuthority.create(folder.path, 'again', 1), { code: 'ERR_IDENTITY' })
    await assert.rejects(CertificateAuthority.open(at('nowhere')), { code: 'ERR_IDENTITY' })
    for (const file of ['ca', '../up', '', '.hidden']) {
      await assert.rejects(authority.issue(file, ['localhost'], 1), { code: 'ERR_USAGE' }, file)
    }
    for (const name of ['a b', '', 'http://', '*']) {
      await assert.rejects(authority.issue('x', [name], 1), { code: 'ERR_USAGE' }, name)
    }
    await assert.rejects(authority.revoke(at('gateway.key')), { code: 'ERR_USAGE' })
    await using elsewhere = await temporaryFolder()
    const foreign = await CertificateAuthority.create(elsewhere.path, 'tests', 1)
    const { cert } = await foreign.issue('foreign', ['localhost'], 1)
    await assert.rejects(authority.revoke(cert), { code: 'ERR_USAGE', message: /another authority/ })
  })
})
