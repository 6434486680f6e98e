import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { type ConnectionOptions, connect } from 'node:tls'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { AUTHORITY, CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { over } from '../kit/http2-node.ts'
import { type Recording, record } from '../kit/record.ts'

const HOSTS = ['localhost', '127.0.0.1']

describe('attack: the TLS handshake rejects a client that [slow]', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let authority: CertificateAuthority
  let node: Node
  let honest: Node
  let url: string
  let events: Recording<NodeEvent>

  const at = (file: string): string => join(folder.path, file)
  const trust = async (name: string) => ({
    ...(await authority.issue(name, HOSTS, 9)),
    ca: at(AUTHORITY.cert),
    crl: at(AUTHORITY.crl)
  })
  const credentials = async (name: string): Promise<ConnectionOptions> => {
    const [cert, key, ca] = await Promise.all(
      [`${name}.crt`, `${name}.key`, AUTHORITY.cert].map((file) => readFile(at(file), 'utf8'))
    )
    return { cert, key, ca, ALPNProtocols: ['h2'] }
  }

  before(async () => {
    folder = await temporaryFolder()
    authority = await CertificateAuthority.create(folder.path, 'tests', 30)
    node = await createNode({
      transports: { http2: { listen: '127.0.0.1:0', mutual: true, ...(await trust('node')) } }
    })
    url = node.endpoints[0]!
    events = record(node.events())
    honest = await createNode({ transports: { http2: { ...(await trust('honest')), peers: { [url]: {} } } } })
  })
  after(async () => {
    await Promise.all([honest?.stop(), node?.stop()])
    await folder[Symbol.asyncDispose]()
  })

  /** Resolves once the server closes the connection. `port` can name a proxy. */
  async function shake(options: ConnectionOptions, port = Number(new URL(url).port)): Promise<void> {
    const socket = connect({ host: '127.0.0.1', port, ...options }).on('error', () => {})
    // A server that accepted the client would wait for its first bytes.
    await over(socket.resume())
  }

  async function refused(why: RegExp, attack: () => Promise<unknown>): Promise<void> {
    const counted = node.counters().outsidersRefused
    const since = events.all.length
    const told = (event: NodeEvent): boolean =>
      event.kind === 'refused' && 'message' in event && why.test(event.message) && events.all.indexOf(event) >= since
    await withHonestTraffic(honest, node, () => Promise.all([attack(), events.first(told)]), url)
    assert.ok(node.counters().outsidersRefused > counted)
  }

  it('presents an expired certificate', async () => {
    await authority.issue('old', HOSTS, 0)
    await refused(/CERT_HAS_EXPIRED/, async () => shake(await credentials('old')))
  })

  it('presents a revoked certificate', async () => {
    await authority.issue('stolen', HOSTS, 9)
    await authority.revoke(at('stolen.crt'))
    await events.first(({ kind }) => kind === 'certificate-reloaded')
    await refused(/CERT_REVOKED/, async () => shake(await credentials('stolen')))
  })

  it('presents a certificate from another authority with the same name', async () => {
    await using elsewhere = await temporaryFolder()
    const forger = await CertificateAuthority.create(elsewhere.path, 'tests', 30)
    const { cert, key } = await forger.issue('honest', HOSTS, 9)
    const forged = { cert: await readFile(cert, 'utf8'), key: await readFile(key, 'utf8') }
    await refused(/not trusted/, async () => shake({ ...(await credentials('honest')), ...forged }))
  })

  it('presents no certificate', () =>
    refused(/did not return a certificate/, async () =>
      shake({ ...(await credentials('honest')), cert: undefined, key: undefined })
    ))

  it('has its certificate revoked during the handshake', async () => {
    await authority.issue('patient', HOSTS, 9)
    const own = await credentials('patient')
    const held: Buffer[] = []
    let far: Socket | undefined
    const wire = createServer((near) => {
      far = connectTcp(Number(new URL(url).port), '127.0.0.1').on('error', () => {})
      far.pipe(near.on('error', () => {}))
      // Forward the client's hello, and hold back its certificate.
      near.once('data', (hello: Buffer) => {
        far!.write(hello)
        near.on('data', (bytes: Buffer) => void held.push(bytes))
      })
    })
    await once(wire.listen(0, '127.0.0.1'), 'listening')
    const attack = async (): Promise<void> => {
      const ended = shake(own, (wire.address() as AddressInfo).port)
      const since = events.all.length
      await authority.revoke(at('patient.crt'))
      await events.first((event) => event.kind === 'certificate-reloaded' && events.all.indexOf(event) >= since)
      far!.write(Buffer.concat(held))
      await Promise.all([ended, events.first(({ kind }) => kind === 'certificate-revoked')])
    }
    await withHonestTraffic(honest, node, attack, url)
    wire.close()
  })

  const weaker: Record<string, ConnectionOptions> = {
    'an older version': { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' },
    'no forward secrecy': { maxVersion: 'TLSv1.2', ciphers: 'AES256-GCM-SHA384' },
    'a suite that the specification has not': { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' },
    'no HTTP': { ALPNProtocols: ['imap'] }
  }
  for (const [what, options] of Object.entries(weaker)) {
    it(`wants ${what}`, () => refused(/./, async () => shake({ ...(await credentials('honest')), ...options })))
  }
})
