import assert from 'node:assert/strict'
import { once } from 'node:events'
import { constants } from 'node:http2'
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { type Authority, authority, LOOPBACK } from '../kit/certificates.ts'
import { Client, EVENT, http2Node, over } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const TOKEN = 'a token of sixteen or more'.replaceAll(' ', '-')

/** The message size limit. */
const MAX = 2 ** 16

needs('openssl').describe('a node that serves HTTP/2', () => {
  let node: Node
  let url: string
  let trust: Authority
  const events: NodeEvent[] = []

  before(async () => {
    ;({ node, url, trust } = await http2Node({ tokens: { shop: TOKEN } }, { limits: { messageBytes: MAX } }))
    await node.agent('worker', {
      handle: {
        '*': ({ data }, { sender }) => ({ data, from: sender.agent }),
        waits: (_, { signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
        async *flood() {
          for (;;) yield new Uint8Array(2 ** 15)
        }
      }
    })
    void (async () => {
      for await (const event of node.events()) events.push(event)
    })()
  })
  after(() => node.stop())
  beforeEach(() => {
    events.length = 0
  })
  afterEach(async () => {
    using client = new Client(url, trust.ca)
    const { body } = await client.post('/agents/worker/requests', { ...EVENT, ...KNOWN }, 'alive')
    assert.match(body, /shop/)
  })

  const KNOWN = { authorization: `Bearer ${TOKEN}` }

  /** Resolves with the TLS version, cipher suite and ALPN protocol. */
  async function shake(options: ConnectionOptions): Promise<[string | null, string, string | false | null]> {
    const { hostname: host, port } = new URL(url)
    const socket: TLSSocket = connectTls({ host, port: Number(port), ca: trust.ca, ...options })
    try {
      await once(socket, 'secureConnect')
      return [socket.getProtocol(), socket.getCipher().standardName, socket.alpnProtocol]
    } finally {
      socket.destroy()
    }
  }

  it('accepts only TLS 1.3, and TLS 1.2 with the allowed cipher suites', async () => {
    const own = 'phoenix-agent/1.0'
    assert.deepEqual(await shake({ ALPNProtocols: ['h2', own] }), ['TLSv1.3', 'TLS_AES_256_GCM_SHA384', own])
    const older: ConnectionOptions = { ALPNProtocols: ['h2'], maxVersion: 'TLSv1.2' }
    const suite = 'TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384'
    assert.deepEqual(await shake(older), ['TLSv1.2', suite, 'h2'])
    // The server's cipher order wins over the client's preference.
    const reversed = ['ECDHE-ECDSA-CHACHA20-POLY1305', 'ECDHE-ECDSA-AES256-GCM-SHA384'].join(':')
    assert.deepEqual(await shake({ ...older, ciphers: reversed }), ['TLSv1.2', suite, 'h2'])
    const weakest = ['TLS_AES_128_GCM_SHA256', 'TLS_CHACHA20_POLY1305_SHA256', 'TLS_AES_256_GCM_SHA384'].join(':')
    assert.equal((await shake({ ALPNProtocols: ['h2'], ciphers: weakest }))[1], 'TLS_AES_256_GCM_SHA384')
    await assert.rejects(shake({ ...older, ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256' }), /handshake failure/)
    await assert.rejects(
      shake({ ...older, minVersion: 'TLSv1.1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' })
    )
    await assert.rejects(shake({ ALPNProtocols: ['imap'] }), /no application protocol/)
    await assert.rejects(shake({ ca: (await authority()).ca }), { code: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' })
  })

  it('serves only health checks to unauthenticated clients', async () => {
    using client = new Client(url, trust.ca)
    for (const headers of [{}, { authorization: 'Bearer wrong' }, { authorization: `Basic ${TOKEN}` }]) {
      const answer = await client.post('/agents/worker/requests', { ...EVENT, ...headers })
      assert.deepEqual([answer.status, answer.headers['www-authenticate']], [401, 'Bearer'])
    }
    assert.equal((await client.get('/healthz')).status, 200)
    const head = await client.ask({ ':method': 'HEAD', ':path': '/healthz' })
    assert.deepEqual([head.status, head.body], [200, ''])
    assert.equal((await client.ask({ ':method': 'ET', ':path': '/healthz' })).status, 405)
    assert.equal((await client.get('/agents')).status, 401)
  })

  it('authenticates by certificate and names the client by its subject alternative name', async () => {
    const served = await http2Node({ mutual: true, ca: trust.ca })
    try {
      const trusted = served.trust.ca
      await served.node.agent('who', { handle: { '*': (_, { sender }) => sender.agent } })
      const own = await trust.issue('DNS:planner.example,URI:spiffe://example/planner')
      using known = new Client(served.url, trusted, own)
      assert.equal((await known.post('/agents/who/requests', EVENT)).body, '"spiffe://example/planner"')
      for (const credentials of [{}, await served.trust.issue('DNS:planner.example')]) {
        using stranger = new Client(served.url, trusted, credentials)
        await assert.rejects(stranger.post('/agents/who/requests', EVENT))
      }
    } finally {
      await served.node.stop()
    }
  })

  it('rejects an oversized request and stops reading it', async () => {
    using client = new Client(url, trust.ca)
    const stream = client.session.request({ ':method': 'POST', ':path': '/agents/worker/requests', ...EVENT, ...KNOWN })
    stream.on('error', () => {})
    const chunk = new Uint8Array(MAX / 4)
    let written = 0
    const pump = (): void => {
      while (!stream.closed && stream.write(chunk)) written += chunk.length
    }
    stream.on('drain', pump)
    pump()
    const [headers] = await once(stream, 'response')
    assert.equal(headers[':status'], 413)
    await over(stream.resume())
    assert.ok(written < 64 * MAX, `${written} bytes were taken`)
    const huge = await client
      .post('/agents/worker/requests', { ...EVENT, ...KNOWN, 'ce-x': 'x'.repeat(20_000) })
      .catch((error) => error)
    assert.ok(huge instanceof Error || huge.status === 431 || huge.status === 0 || Number.isNaN(huge.status))
  })

  it('does not buffer input from a client that reads no responses', async () => {
    using client = new Client(url, trust.ca, { settings: { initialWindowSize: 0 } })
    const stream = client.session.request({ ':method': 'POST', ':path': '/agents/worker/requests', ...EVENT })
    stream.on('error', () => {})
    const [{ ':status': status }] = await once(stream, 'response')
    assert.equal(status, 401)
    // Four times the stream's flow-control window.
    const sent = new Promise((resolve) => stream.write(new Uint8Array(2 ** 22), (error) => resolve(error ?? 'sent')))
    assert.equal(await Promise.race([sent, over(stream)]), 'sent')
  })

  it("cancels a disconnected client's requests", async () => {
    const entered = Promise.withResolvers<AbortSignal>()
    await using _ = await node.agent('patient', {
      handle: { '*': (__, { signal }) => new Promise(() => entered.resolve(signal)) }
    })
    using client = new Client(url, trust.ca)
    const stream = client.session.request({
      ':method': 'POST',
      ':path': '/agents/patient/requests',
      ...EVENT,
      ...KNOWN
    })
    stream.end()
    const signal = await entered.promise
    stream.close(constants.NGHTTP2_CANCEL)
    await until('the handler to hear of it', () => signal.aborted)
  })

  it('closes an idle session', async () => {
    const hasty = await http2Node({ timeout: 1_000 })
    await using _ = hasty.node
    using client = new Client(hasty.url, hasty.trust.ca)
    await Promise.all([once(client.session, 'remoteSettings'), over(client.session)])
    // A stall of the machine can close this session too.
    await until('another client to be served', async () => {
      using other = new Client(hasty.url, hasty.trust.ca)
      return (await other.get('/healthz').catch(() => undefined))?.status === 200
    })
  })

  it('survives and reports invalid HTTP/2 input', async () => {
    const { hostname: host, port } = new URL(url)
    const socket = connectTls({ host, port: Number(port), ca: trust.ca, ALPNProtocols: ['h2'] })
    socket.on('error', () => {})
    await once(socket, 'secureConnect')
    socket.write('GET / HTTP/1.1\r\n\r\n')
    await over(socket.resume())
    await until('the event', () =>
      events.some((event) => event.kind === 'refused' && 'protocol' in event && event.protocol === 'http2')
    )
  })

  it('fails to start if it cannot listen or has no certificate', async () => {
    const own = await trust.issue(LOOPBACK)
    const listen = url.slice('https://'.length)
    await assert.rejects(createNode({ transports: { http2: { listen, ...own } } }), { code: 'ERR_LISTEN' })
    const broken = { ...own, cert: '-----BEGIN CERTIFICATE-----\nnone\n' }
    const wrong = createNode({ transports: { http2: { listen: '127.0.0.1:0', ...broken } } })
    await assert.rejects(wrong, { code: 'ERR_CONFIG', details: { key: 'transports.http2.cert' } })
    const missing = createNode({ transports: { http2: { listen: '127.0.0.1:0', ...own, key: '/nowhere/key.pem' } } })
    await assert.rejects(missing, { code: 'ERR_CONFIG', details: { key: 'transports.http2.key' } })
  })
})
