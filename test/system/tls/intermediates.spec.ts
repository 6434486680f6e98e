import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { connect, createServer } from 'node:tls'
import { systemClock } from '../../../src/system/clock.ts'
import { certificatesIn } from '../../../src/system/pem.ts'
import { TlsCertificates } from '../../../src/system/tls/certificates.ts'
import { RevocationLists } from '../../../src/system/tls/revocations.ts'
import { TrustStore } from '../../../src/system/tls/trust-store.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { needs } from '../../kit/programs.ts'
import { until } from '../../kit/until.ts'

/** A root above two levels of intermediates and a leaf, each authority with its revocation list. */
async function hierarchy() {
  const folder = await temporaryFolder()
  const at = (file: string): string => join(folder.path, file)
  const read = (...files: string[]): string => files.map((file) => readFileSync(at(file), 'utf8')).join('')
  const openssl = (args: string) => execFileSync('openssl', args.split(' '), { cwd: folder.path, stdio: 'pipe' })
  const issue = (name: string, issuer?: string, more = ''): void => {
    const signer = issuer === undefined ? '' : ` -CA ${issuer}.crt -CAkey ${issuer}.key`
    openssl(`req -x509 -nodes -newkey ed25519 -keyout ${name}.key -out ${name}.crt -subj /CN=${name}${signer}${more}`)
  }
  const ca = (name: string, args: string) =>
    openssl(`ca -config ${name}.cnf -name own -cert ${name}.crt -keyfile ${name}.key ${args}`)
  const publish = (name: string) => ca(name, `-gencrl -crldays 1 -out ${name}.crl`)
  const authorities = ['root', 'upper', 'lower']
  for (const [i, name] of authorities.entries()) {
    issue(name, authorities[i - 1])
    writeFileSync(at(`${name}.db`), '')
    writeFileSync(at(`${name}.cnf`), `[own]\ndatabase=${name}.db\ndefault_md=default\nunique_subject=no\n`)
    publish(name)
  }
  issue('leaf', 'lower', ' -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:api')
  const revoke = (name: string, issuer: string): void => {
    ca(issuer, `-revoke ${name}.crt`)
    publish(issuer)
  }
  const lists = (): string[] => authorities.map((name) => read(`${name}.crl`))
  const judge = (anchors: string[], chain: string[]): string => {
    const parse = (names: string[]) => certificatesIn(read(...names.map((name) => `${name}.crt`)))
    const trust = new TrustStore(parse(anchors), new RevocationLists(lists()))
    const result = trust.validate(
      parse(chain).map(({ raw }) => raw),
      Date.now()
    )
    return 'reason' in result ? result.reason : result.name
  }
  return { ...folder, at, read, revoke, lists, judge }
}

needs('openssl').describe('revocation under intermediate authorities [slow]', () => {
  it('covers the nodes below a revoked intermediate, also if ca holds it', async () => {
    await using pki = await hierarchy()
    const verdicts = (): string[] => [
      pki.judge(['root'], ['leaf', 'lower', 'upper']),
      pki.judge(['root', 'upper'], ['leaf', 'lower']),
      pki.judge(['lower', 'upper', 'root'], ['leaf'])
    ]
    assert.deepEqual(verdicts(), ['api', 'api', 'api'])
    pki.revoke('upper', 'root')
    assert.deepEqual(verdicts(), ['revoked', 'revoked', 'revoked'])
  })

  it('closes the TLS connections below a revoked intermediate', async () => {
    await using pki = await hierarchy()
    const own = { cert: pki.read('leaf.crt', 'lower.crt'), key: pki.read('leaf.key') }
    const crl = pki.at('all.crl')
    writeFileSync(crl, pki.lists().join(''))
    const clock = { ...systemClock, after: (ms: number, fn: () => void) => systemClock.after(ms / 100, fn) }
    const ca = pki.read('root.crt', 'upper.crt', 'lower.crt')
    const files = new TlsCertificates({ ...own, ca, crl }, 'tls', clock, () => {})
    await files.start()
    const server = createServer({ ...files.secure, requestCert: true }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const client = connect({ ...own, host: '127.0.0.1', port, servername: 'api', ca })
    try {
      const [[socket]] = await Promise.all([once(server, 'secureConnection'), once(client, 'secureConnect')])
      client.on('error', () => {})
      assert.ok(files.admit(socket))
      pki.revoke('upper', 'root')
      writeFileSync(crl, pki.lists().join(''))
      await until('the connection to close', () => socket.destroyed)
    } finally {
      files.stop()
      client.destroy()
      server.close()
    }
  })

  it('finds a certificate in a list of 20,000', async () => {
    await using pki = await hierarchy()
    const entry = (i: number): string => `R\t491231000000Z\t200101000000Z,superseded\t${1e7 + i}\tunknown\t/CN=${i}\n`
    appendFileSync(pki.at('lower.db'), Array.from({ length: 20_000 }, (_, i) => entry(i)).join(''))
    pki.revoke('leaf', 'lower')
    assert.equal(pki.judge(['lower'], ['leaf']), 'revoked')
  })
})
