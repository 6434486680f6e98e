import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { json } from 'node:stream/consumers'
import type { HttpExchange } from '../../../src/gateways/http2/listener/exchange.ts'
import { PublicUrl } from '../../../src/gateways/http2/public-url.ts'
import type { Http2Options } from '../../../src/index.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { plainNode } from '../../kit/plain-http.ts'

const TOKEN = 'sixteen-letters-or-more'
const tokens = { shop: TOKEN }
const authorization = `Bearer ${TOKEN}`
const FORWARDED = {
  'x-forwarded-host': 'api.example.test',
  'x-forwarded-proto': 'https',
  'x-forwarded-prefix': '/mesh'
}

function baseOf(options: Http2Options, headers: object, authority = 'inner:81'): string {
  const { http2 } = resolveConfig({ transports: { http2: { listen: '127.0.0.1:0', ...options } } }).transports
  const session = { socket: { localAddress: '::1', localPort: 82 } }
  return new PublicUrl(http2!).baseOf({ authority, headers, session } as HttpExchange)
}

/** `fetch` cannot set the Host header. */
async function read(url: string, headers: Record<string, string>) {
  const [response] = (await once(get(url, { headers }), 'response')) as [IncomingMessage]
  return { status: response.statusCode, body: JSON.parse(JSON.stringify(await json(response))) }
}

describe('the public URL of the HTTP listener', () => {
  it('comes from forwarded headers only on loopback with credentials', () => {
    assert.equal(baseOf({ tokens }, FORWARDED), 'https://api.example.test/mesh')
    assert.equal(baseOf({}, FORWARDED), 'http://inner:81')
    assert.equal(baseOf({ tokens, listen: '0.0.0.0:1', cleartext: true }, FORWARDED), 'https://inner:81')
    const tls = { tokens, listen: '0.0.0.0:1', cert: 'a', key: 'b' }
    assert.equal(baseOf(tls, { ...FORWARDED, 'x-forwarded-proto': 'http' }), 'https://inner:81')
  })

  it('prefers the option, and refuses one that is not a base URL', () => {
    assert.equal(baseOf({ tokens, publicUrl: 'https://A.test:443/b/' }, FORWARDED), 'https://a.test/b')
    for (const publicUrl of ['a.test', 'ftp://a.test', 'https://a.test/?b', 'https://a.test/#b', 'https://u:p@a.test'])
      assert.throws(() => baseOf({ publicUrl }, {}), /publicUrl must be an http or https URL/)
  })

  it('follows a chain of proxies', () => {
    const chain = { 'x-forwarded-host': 'a.test:8443, b', 'x-forwarded-proto': 'HTTPS,http' }
    assert.equal(baseOf({ tokens }, { ...chain, 'x-forwarded-prefix': '/a/, /b' }), 'https://a.test:8443/a/b')
  })

  it('ignores invalid headers', () => {
    const invalid = {
      'x-forwarded-host': ['', 'a/b', 'u@a', 'a"b', 'a:99999', 'a b', 'a?b'],
      'x-forwarded-proto': ['javascript', ''],
      'x-forwarded-prefix': ['a', '//a', '/a/../b', '/%2e%2E', '/a?b', '/a"', '/\\a', '/a b', `/${'a'.repeat(2_000)}`]
    }
    for (const [name, values] of Object.entries(invalid))
      for (const value of values) assert.equal(baseOf({ tokens }, { [name]: value }), 'http://inner:81', value)
    assert.equal(baseOf({}, {}, 'a"b'), 'http://[::1]:82')
  })

  it('is in the A2A card, the OpenAPI document and the paths of jobs', async () => {
    await using folder = await temporaryFolder()
    const more = { a2a: { expose: ['greeter'] }, dataDir: folder.path, controlPlane: { expect: 1 } }
    await using gateway = await plainNode({ tokens }, more)
    await gateway.node.agent('greeter', { handle: { greet: () => 'hello' } })
    const headers = { authorization, 'a2a-version': '1.0', ...FORWARDED }
    const card = await read(`${gateway.url}/a2a/greeter/.well-known/agent-card.json`, headers)
    assert.equal(card.body.supportedInterfaces[0].url, 'https://api.example.test/mesh/a2a/greeter')
    const document = await read(`${gateway.url}/openapi.json`, headers)
    assert.deepEqual(document.body.servers, [{ url: 'https://api.example.test/mesh' }])
    for (const id of ['a', 'b']) {
      const { body } = await gateway.post(`/replicated/jobs/absent?id=${id}`, 1, headers)
      assert.equal(body.location, `/mesh/replicated/jobs/absent/${id}`)
    }
    const page = await read(`${gateway.url}/replicated/jobs?limit=1`, headers)
    assert.match(page.body.next, /^\/mesh\/replicated\/jobs\?/)
    const waiting = { headers: { ...headers, prefer: 'wait=0' } }
    const pending = await fetch(`${gateway.url}/replicated/jobs/absent/a/result`, waiting)
    assert.equal(pending.headers.get('location'), '/mesh/replicated/jobs/absent/a/result')
  })

  it('passes the Host and Origin checks, which still refuse other sites', async () => {
    await using guarded = await plainNode({ tokens })
    await using open = await plainNode({ publicUrl: 'https://api.example.test' })
    const status = async ({ url }: { url: string }, headers: Record<string, string>) =>
      (await read(`${url}/healthz`, headers)).status
    assert.equal(await status(guarded, { host: 'api.example.test', 'x-forwarded-proto': 'https' }), 200)
    assert.equal(await status(guarded, { host: 'api.example.test' }), 403)
    assert.equal(await status(guarded, { ...FORWARDED, origin: 'https://api.example.test' }), 200)
    assert.equal(await status(guarded, { ...FORWARDED, origin: 'https://page.test' }), 403)
    assert.equal(await status(open, { host: 'api.example.test', origin: 'https://api.example.test' }), 200)
    assert.equal(await status(open, { host: 'page.test', 'x-forwarded-host': 'page.test' }), 403)
  })
})
