import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { AUTHORITY, CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Client, EVENT, over } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const run = promisify(execFile)

/** Tests as an operator would: files from the CLI, a node that keeps running, and third-party clients. */
needs('curl', 'openssl', 'sleep').describe('certificates of a running node [slow]', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let node: Node
  let url: string
  let events: Recording<NodeEvent>

  const at = (file: string): string => join(folder.path, file)
  const phoenix = async (...given: string[]): Promise<void> => {
    const { code, stderr } = await within(['certificates', ...given, '--folder', folder.path])
    assert.equal(code, 0, stderr)
  }
  const trust = () => ({ cert: at('gateway.crt'), key: at('gateway.key'), ca: at('ca.crt'), crl: at('ca.crl') })
  const asking = async (name: string): Promise<Client> => {
    const [ca, cert, key] = await Promise.all(
      [at('ca.crt'), at(`${name}.crt`), at(`${name}.key`)].map((file) => readFile(file, 'utf8'))
    )
    return new Client(url, ca!, { cert, key })
  }
  const who = async (client: Client): Promise<string> => (await client.post('/agents/who/requests', EVENT)).body
  const curl = (name: string) => {
    const own = ['--cacert', at('ca.crt'), '--cert', at(`${name}.crt`), '--key', at(`${name}.key`)]
    const event = Object.entries(EVENT).flatMap(([header, value]) => ['-H', `${header}: ${value}`])
    return run('curl', ['-sS', '--http2', ...own, ...event, '-X', 'POST', `${url}/agents/who/requests`])
  }
  /** OpenSSL's output for a connection as `shop`. */
  const shake = async (...given: string[]): Promise<string> => {
    const own = ['-CAfile', at('ca.crt'), '-cert', at('shop.crt'), '-key', at('shop.key'), '-alpn', 'h2']
    // OpenSSL reads the server's last messages, including session tickets, only until its input ends.
    const command = `sleep 0.5 | openssl s_client -connect ${new URL(url).host} ${[...own, ...given].join(' ')} 2>&1 || true`
    return (await run('sh', ['-c', command])).stdout
  }

  before(async () => {
    folder = await temporaryFolder()
    await phoenix('create')
    await phoenix('issue', 'gateway', 'localhost', '127.0.0.1')
    await phoenix('issue', 'shop', 'spiffe://example/shop')
    await phoenix('issue', 'desk', 'desk.example')
    node = await createNode({ transports: { http2: { listen: '127.0.0.1:0', mutual: true, ...trust() } } })
    url = node.endpoints[0]!
    events = record(node.events())
    await node.agent('who', { handle: { '*': (_, { sender }) => sender.agent } })
  })
  after(async () => {
    await node?.stop()
    await folder[Symbol.asyncDispose]()
  })

  it('admit and name clients certified by the authority', async () => {
    assert.equal((await curl('shop')).stdout, '"spiffe://example/shop"')
    assert.equal((await curl('desk')).stdout, '"desk.example"')
  })

  it('are verified on every connection', async () => {
    const session = at('session')
    assert.match(await shake('-sess_out', session), /Verify return code: 0/)
    assert.match(await shake('-sess_in', session), /^New, TLSv1\.3/m)
    assert.match(await shake('-tls1_2', '-sess_out', session), /^New, TLSv1\.2/m)
    assert.match(await shake('-tls1_2', '-sess_in', session), /^New, TLSv1\.2/m)
  })

  it('rotate without a restart or lost connections', async () => {
    using shop = await asking('shop')
    assert.equal(await who(shop), '"spiffe://example/shop"')
    const former = await shake()
    await phoenix('issue', 'gateway', 'localhost', '127.0.0.1')
    await events.first((event) => event.kind === 'certificate-reloaded')
    const shown = (text: string): string | undefined => /-----BEGIN CERTIFICATE-----[^-]+/.exec(text)?.[0]
    assert.ok(shown(former))
    assert.notEqual(shown(await shake()), shown(former))
    assert.equal(await who(shop), '"spiffe://example/shop"')
  })

  it('disconnect and refuse only their holder when revoked', async () => {
    using shop = await asking('shop')
    using desk = await asking('desk')
    await Promise.all([who(shop), who(desk)])
    const ended = over(shop.session)
    await phoenix('revoke', at('shop.crt'))
    await ended
    const revoked = await events.first((event) => event.kind === 'certificate-revoked')
    assert.match((revoked as { peer: string }).peer, /^127\.0\.0\.1:\d+$/)
    await assert.rejects(curl('shop'))
    await events.first((event) => event.kind === 'refused' && 'message' in event && /CERT_REVOKED/.test(event.message))
    assert.equal(await who(desk), '"desk.example"')
    assert.equal((await curl('desk')).stdout, '"desk.example"')
    assert.ok(node.counters().outsidersRefused > 0)
  })

  it('can use a separate authority and revocation list per peer', async () => {
    await using elsewhere = await temporaryFolder()
    const other = await CertificateAuthority.create(elsewhere.path, 'elsewhere', 1)
    const others = { ...(await other.issue('caller', ['caller'], 1)), crl: join(elsewhere.path, AUTHORITY.crl) }
    const desk = { cert: at('desk.crt'), key: at('desk.key'), ca: at('ca.crt') }
    const http2 = { ...others, ca: join(elsewhere.path, AUTHORITY.cert), peers: { [url]: desk } }
    await using caller = await createNode({ transports: { http2 } })
    const agent = await caller.agent('caller')
    assert.equal((await agent.request({ name: 'who', peer: url }, 1)).data, 'desk.example')
    const missing = { ...http2, peers: { [url]: { ...desk, ca: at('nowhere') } } }
    await assert.rejects(createNode({ transports: { http2: missing } }), {
      code: 'ERR_CONFIG',
      details: { key: `transports.http2.peers.${url}.ca` }
    })
  })

  it('are also verified by the client', async () => {
    const peers = { [url]: {} }
    const own = { ...trust(), cert: at('desk.crt'), key: at('desk.key') }
    await using caller = await createNode({ transports: { http2: { ...own, peers } } })
    const told = record(caller.events())
    const agent = await caller.agent('caller')
    const target = { name: 'who', peer: url }
    assert.equal((await agent.request(target, 1)).data, 'desk.example')
    await phoenix('revoke', at('gateway.crt'))
    await told.first((event) => event.kind === 'certificate-revoked')
    await assert.rejects(agent.request(target, 1, { timeout: 2_000 }))
    await phoenix('issue', 'gateway', 'localhost', '127.0.0.1')
    await until('a certificate that is believed', async () => {
      const answer = await agent.request(target, 1, { timeout: 2_000 }).catch(() => undefined)
      return answer?.data === 'desk.example'
    })
  })
})
