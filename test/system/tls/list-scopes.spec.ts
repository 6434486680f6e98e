import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createPrivateKey, sign } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { connect, createServer } from 'node:tls'
import { AsnConvert, OctetString } from '@peculiar/asn1-schema'
import { CertificateList, Extension, GeneralName, GeneralNames, RevokedCertificate, Time } from '@peculiar/asn1-x509'
import { systemClock } from '../../../src/system/clock.ts'
import { certificatesIn } from '../../../src/system/pem.ts'
import { TlsCertificates } from '../../../src/system/tls/certificates.ts'
import { parseCertificate } from '../../../src/system/tls/der.ts'
import { refusalOf } from '../../../src/system/tls/refusal.ts'
import { RevocationLists } from '../../../src/system/tls/revocations.ts'
import { TrustStore } from '../../../src/system/tls/trust-store.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { needs } from '../../kit/programs.ts'

const DELTA = '2.5.29.27=critical,ASN1:INTEGER:1'
const UNKNOWN = '1.2.3.4=critical,ASN1:NULL'
const SOME = 'onlysomereasons=keyCompromise,CACompromise'
const REST =
  'onlysomereasons=affiliationChanged,superseded,cessationOfOperation,certificateHold,privilegeWithdrawn,AACompromise'
const scope = (fields: string): string => `issuingDistributionPoint=critical,@scope\n[scope]\n${fields}`
const extension = (extnID: string, critical: boolean, value: ArrayBuffer | Uint8Array): Extension =>
  new Extension({ extnID, critical, extnValue: new OctetString(value) })

type Entry = [certificate: string, ...extensions: Extension[]]

/** A root with the leaves `east` (which names a distribution point) and `plain`, and `deep` below `middle`. */
async function authority() {
  const folder = await temporaryFolder()
  const read = (file: string): string => readFileSync(join(folder.path, file), 'utf8')
  const openssl = (args: string) => execFileSync('openssl', args.split(' '), { cwd: folder.path, stdio: 'pipe' })
  const issue = (name: string, more = '') =>
    openssl(`req -x509 -nodes -newkey ed25519 -keyout ${name}.key -out ${name}.crt -subj /CN=${name}${more}`)
  const leaf = ' -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:api'
  const root = ' -CA root.crt -CAkey root.key'
  issue('root')
  issue('middle', root)
  issue('plain', root + leaf)
  issue('east', `${root}${leaf} -addext crlDistributionPoints=URI:http://ca.test/east`)
  issue('deep', ` -CA middle.crt -CAkey middle.key${leaf}`)
  writeFileSync(join(folder.path, 'db'), '')
  const certificateOf = (name: string) => certificatesIn(read(`${name}.crt`))[0]!
  const fieldsOf = (name: string) => parseCertificate(certificateOf(name)).tbsCertificate

  const emptyLists = new Map<string, string>()
  const emptyList = (extensions: string, issuer: string): string => {
    const key = `${issuer} ${extensions}`
    if (emptyLists.has(key)) return emptyLists.get(key)!
    writeFileSync(join(folder.path, 'cnf'), `[own]\ndatabase=db\ndefault_md=default\n[list]\n${extensions}\n`)
    const args = `-config cnf -name own -cert ${issuer}.crt -keyfile ${issuer}.key -crldays 1 -crlexts list`
    const pem = String(openssl(`ca -gencrl ${args}`))
    emptyLists.set(key, pem)
    return pem
  }

  /** OpenSSL writes the list's extensions. It cannot write those of entries, so the entries are added afterwards. */
  const list = (extensions = '', entries: Entry[] = [], issuer = 'root'): string => {
    const pem = emptyList(extensions, issuer)
    if (entries.length === 0) return pem
    const parsed = AsnConvert.parse(Buffer.from(pem.replace(/-----[^-]+-----/g, ''), 'base64'), CertificateList)
    parsed.tbsCertList.revokedCertificates = entries.map(([name, ...own]) => {
      const entry = { userCertificate: fieldsOf(name).serialNumber, revocationDate: new Time(new Date(0)) }
      return new RevokedCertificate({ ...entry, ...(own.length > 0 && { crlEntryExtensions: own }) })
    })
    const signed = Buffer.from(AsnConvert.serialize(parsed.tbsCertList))
    const signature = Uint8Array.from(sign(null, signed, createPrivateKey(read(`${issuer}.key`)))).buffer
    const { tbsCertList, signatureAlgorithm } = parsed
    const der = Buffer.from(AsnConvert.serialize(new CertificateList({ tbsCertList, signatureAlgorithm, signature })))
    return `-----BEGIN X509 CRL-----\n${der.toString('base64').replace(/.{64}(?!$)/g, '$&\n')}\n-----END X509 CRL-----\n`
  }

  const asNode = (lists: string[], ...chain: string[]): string => {
    const trust = new TrustStore([certificateOf('root')], new RevocationLists(lists))
    const result = trust.validate(
      chain.map((name) => certificateOf(name).raw),
      Date.now()
    )
    return 'detail' in result ? result.detail : 'admitted'
  }

  const asClient = async (lists: string[], name: string): Promise<string> => {
    const own = { cert: read(`${name}.crt`), key: read(`${name}.key`), ca: read('root.crt') }
    const files = new TlsCertificates({ ...own, crl: lists.join('') }, 'tls', systemClock, () => {})
    await files.start()
    files.stop()
    const server = createServer({ ...files.secure, requestCert: true, rejectUnauthorized: false })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    const client = connect({ ...own, host: '127.0.0.1', port, servername: 'api' }).on('error', () => {})
    const [socket] = await once(server, 'secureConnection')
    const verdict = files.admit(socket) ? 'admitted' : 'is revoked'
    for (const each of [client, socket]) each.destroy()
    server.close()
    return socket.authorized ? verdict : refusalOf(socket, new Error()).message
  }
  return { ...folder, fieldsOf, list, asNode, asClient }
}

needs('openssl').describe('the scope of a revocation list', () => {
  let pki: Awaited<ReturnType<typeof authority>>
  before(async () => {
    pki = await authority()
  })
  after(() => pki[Symbol.asyncDispose]())

  it('proves nothing if the list is of an unsupported kind, and says why', async () => {
    const cases: [string, RegExp][] = [
      [pki.list(DELTA), /is a delta list/],
      [pki.list(DELTA.replace('critical,', '')), /is a delta list/],
      [pki.list(UNKNOWN), /critical extension 1\.2\.3\.4/],
      [pki.list(scope('indirectCRL=TRUE')), /is an indirect list/],
      [pki.list(scope('onlyAA=TRUE')), /attribute certificates/],
      [pki.list('', [['east', extension('1.2.3.4', true, Uint8Array.of(5, 0))]]), /an entry with an unsupported/]
    ]
    const other = pki.list('', [], 'middle')
    for (const [list, reason] of cases) {
      assert.match(pki.asNode([list], 'plain'), reason)
      assert.equal(pki.asNode([list, pki.list()], 'plain'), 'admitted')
      await assert.rejects(pki.asClient([list], 'plain'), { code: 'ERR_CONFIG', message: reason })
      assert.match(await pki.asClient([list, other], 'plain'), /UNABLE_TO_GET_CRL/)
    }
  })

  it('covers only the certificates of its partition', async () => {
    const east = 'fullname=URI:http://ca.test/east'
    const cases: [scope: string, certificate: string, verdict: RegExp][] = [
      ['onlyuser=TRUE', 'plain', /admitted/],
      ['onlyCA=TRUE', 'plain', /only for CA certificates/],
      [east, 'east', /admitted/],
      [`${east}\nonlyCA=TRUE`, 'east', /only for CA certificates/],
      [east, 'plain', /another distribution point/],
      ['fullname=URI:http://ca.test/west', 'east', /another distribution point/],
      ['relativename=part\n[part]\nCN=west', 'east', /another distribution point/],
      [SOME, 'plain', /some revocation reasons/]
    ]
    for (const [fields, name, verdict] of cases) {
      const lists = [pki.list(scope(fields))]
      assert.match(pki.asNode(lists, name), verdict, fields)
      // OpenSSL also wants a list that covers the root.
      lists.push(pki.list(scope('onlyCA=TRUE')))
      assert.match(await pki.asClient(lists, name), verdict.test('admitted') ? verdict : /crl/i, fields)
    }
    assert.equal(pki.asNode([pki.list(scope(SOME)), pki.list(scope(REST))], 'plain'), 'admitted')
    assert.equal(pki.asNode([pki.list(scope('fullname=dirName:name\n[name]\nCN=root'))], 'plain'), 'admitted')
    assert.equal(pki.asNode([pki.list(UNKNOWN.replace('critical,', ''))], 'plain'), 'admitted')
  })

  it('must cover an intermediate if its issuer has a list', () => {
    const below = (...lists: string[]): string => pki.asNode([pki.list('', [], 'middle'), ...lists], 'deep', 'middle')
    assert.deepEqual([below(), below(pki.list(scope('onlyCA=TRUE')))], ['admitted', 'admitted'])
    assert.match(below(pki.list(scope('onlyuser=TRUE'))), /CN=middle, that is not covered .* end-entity/)
  })

  it('never hides a revocation in another list', async () => {
    for (const extensions of [DELTA, UNKNOWN, scope(SOME), scope('indirectCRL=TRUE')]) {
      for (const lists of [
        [pki.list(), pki.list(extensions, [['plain']])],
        [pki.list('', [['plain']]), pki.list(extensions)]
      ]) {
        assert.equal(pki.asNode(lists, 'plain'), 'is revoked', extensions)
        assert.match(await pki.asClient(lists, 'plain'), /revoked/i, extensions)
      }
    }
  })

  it("does not revoke by another issuer's entries, or by a lifted hold", () => {
    const from = (name: string): Extension => {
      const names = new GeneralNames([new GeneralName({ directoryName: pki.fieldsOf(name).subject })])
      return extension('2.5.29.29', true, AsnConvert.serialize(names))
    }
    const entries: Entry[] = [['deep', from('middle')], ['plain'], ['east', from('root')]]
    const lifted = pki.list(DELTA, [['plain', extension('2.5.29.21', false, Uint8Array.of(10, 1, 8))]])
    const lists = [pki.list(), pki.list(scope('indirectCRL=TRUE'), entries), lifted]
    assert.deepEqual([pki.asNode(lists, 'plain'), pki.asNode(lists, 'east')], ['admitted', 'is revoked'])
  })
})
