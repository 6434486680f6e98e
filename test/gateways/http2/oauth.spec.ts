import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, request as httpRequest, type IncomingHttpHeaders } from 'node:http'
import { connect } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { Client, ClientCredentialsProvider, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import fc from 'fast-check'
import { SignJWT, UnsecuredJWT } from 'jose'
import { MeshError } from '../../../protocols/errors.ts'
import { isOAuthName, toOAuthName } from '../../../src/base/core/oauth-name.ts'
import { environmentLayer } from '../../../src/cli/settings/environment.ts'
import { resolveLayers } from '../../../src/cli/settings/layers.ts'
import { Authenticator } from '../../../src/gateways/http2/listener/authenticator.ts'
import { IssuerKeys } from '../../../src/gateways/http2/oauth/issuer-keys.ts'
import { createNode, type Http2Options, type NodeOptions, type OAuthOptions } from '../../../src/index.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { hasWildcard, matches } from '../../../src/security/authorization/core/pattern.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { serveFixture } from '../mcp/fixture-http.ts'
import { INFO, MODERN, Scope, toolNames, urlOf } from '../mcp/kit.ts'
import { AUDIENCE, MockIssuer } from './mock-issuer.ts'

const STATIC = 'sixteen-letters-or-more'
const METADATA = '/.well-known/oauth-protected-resource'
const bearer = (token: string) => ({ authorization: `Bearer ${token}` })
const jsonOf = async (response: Promise<Response>) => JSON.parse(await (await response).text())

async function setUp(
  scope: Scope,
  oauth: Partial<OAuthOptions> = {},
  http2: Http2Options = {},
  more: NodeOptions = {}
) {
  const issuer = scope.use(await MockIssuer.start())
  const options = { ...http2, oauth: { issuer: issuer.url, audience: AUDIENCE, ...oauth } }
  const gateway = scope.use(await plainNode(options, more))
  await gateway.node.agent('echo', { handle: { say: ({ data }) => data ?? 'nothing' } })
  const call = (token: string) => gateway.post('/agents/echo/requests/say', 'hello', bearer(token))
  const statusOf = async (claims?: object) => (await call(await issuer.sign(claims))).status
  return { ...gateway, issuer, call, statusOf }
}

/** Opens a stream with a token that is about to expire. A slow machine tries again with a longer-lived token. */
async function openExpiring(issuer: MockIssuer, open: (token: string) => Promise<Response>) {
  for (let seconds = 2; ; seconds *= 2) {
    const token = await issuer.sign({ exp: Math.floor(Date.now() / 1_000) - 30 + seconds })
    const response = await open(token)
    if (response.status !== 401 || seconds > 8) return { token, response }
  }
}

describe('OAuth on the HTTP listener', () => {
  it('accepts valid tokens beside static ones, and refuses all others', async () => {
    await using scope = new Scope()
    const { issuer, call, statusOf } = await setUp(scope, { audience: ['a', AUDIENCE] }, { tokens: { shop: STATIC } })
    assert.equal((await call(STATIC)).body, 'hello')
    const payload = { iss: issuer.url, aud: AUDIENCE, sub: 'alice', exp: Date.now() / 1_000 + 600 }
    const secret = Buffer.from(JSON.stringify(issuer.keys[0]))
    const symmetric = await new SignJWT(payload).setProtectedHeader({ alg: 'HS256', kid: 'first' }).sign(secret)
    for (const token of [symmetric, new UnsecuredJWT(payload).encode(), 'a.b.c', 'opaque'])
      assert.equal((await call(token)).status, 401, token)
    assert.equal(issuer.paths.length, 0)

    assert.deepEqual(await Promise.all([statusOf(), statusOf({ aud: ['b', 'a'] })]), [200, 200])
    const invalid = [
      { iss: `${issuer.url}/` },
      { aud: 'b' },
      { aud: undefined },
      { exp: undefined },
      { exp: payload.exp - 700 },
      { nbf: payload.exp },
      ...[undefined, '', 7, ['alice'], 'a'.repeat(249)].map((sub) => ({ sub }))
    ]
    for (const claims of invalid) assert.equal(await statusOf(claims), 401, JSON.stringify(claims))
    const { detail } = (await call(await issuer.sign({ aud: 'b' }))).body
    assert.match(detail, /"oauth.audience" does not match its "aud" claim, "b"/)
    assert.equal(issuer.paths.filter((path) => path.endsWith('/keys')).length, 1)
    const [head, , signature] = (await issuer.sign()).split('.')
    const [, other] = (await issuer.sign({ sub: 'bob' })).split('.')
    assert.equal((await call(`${head}.${other}.${signature}`)).status, 401)
  })

  it('reads HTTP/2 bodies that arrive while the token is verified', async () => {
    await using scope = new Scope()
    const { issuer, url } = await setUp(scope)
    const session = scope.adopt(connect(url), (it) => it.destroy())
    const headers = { ':method': 'POST', ':path': '/agents/echo/requests/say', 'content-type': 'application/json' }
    const token = bearer(await issuer.sign())
    const bodies = ['', '"a"', JSON.stringify('a'.repeat(500_000))]
    for (const _ of ['keys unknown', 'keys cached']) {
      const replies = bodies.map((body) => text(session.request({ ...headers, ...token }).end(body)))
      assert.deepEqual(await Promise.all(replies), ['"nothing"', ...bodies.slice(1)])
      assert.equal(await text(session.request({ ...headers, ...token }, { endStream: true })), '"nothing"')
    }
  })

  it('follows key rotation, with and without key ids [slow]', async () => {
    await using scope = new Scope()
    const { issuer, call, statusOf } = await setUp(scope)
    const old = await issuer.sign()
    assert.equal((await call(old)).status, 200)
    issuer.keys = []
    await issuer.addKey('second', 'RS256')
    assert.equal(await statusOf(), 200)
    assert.equal((await call(old)).status, 401)
    for (const _ of [1, 2]) {
      await issuer.addKey()
      assert.equal(await statusOf(), 200)
    }
  })

  it('answers 503 while the keys are unavailable, and recovers', async () => {
    await using scope = new Scope()
    const { issuer, call, statusOf } = await setUp(scope, {}, { tokens: { shop: STATIC } })
    issuer.isDown = true
    const { status, body } = await call(await issuer.sign())
    assert.deepEqual([status, body.retryable], [503, true])
    assert.equal((await call(STATIC)).status, 200)
    issuer.isDown = false
    issuer.metadataPath = '/tenant/.well-known/openid-configuration'
    issuer.metadata = { issuer: `${issuer.url}/other` }
    assert.equal(await statusOf(), 503)
    issuer.metadata = {}
    assert.equal(await statusOf(), 200)
  })

  it('refreshes keys, and keeps them for an hour during an outage', async () => {
    await using issuer = await MockIssuer.start()
    let now = 0
    const errors: string[] = []
    const clock = { now: Date.now, monotonic: () => now, after: () => ({ cancel() {} }), endOfIteration() {} }
    const config = { issuer: issuer.url, audience: AUDIENCE, jwksUrl: `${issuer.url}/keys`, claim: 'sub', scopes: [] }
    const keys = new IssuerKeys(config, { clock, fetch, onError: ({ message }) => errors.push(message) })
    const first = await keys.current()
    now += 300_001
    const second = await keys.current()
    assert.notEqual(second, first)
    assert.deepEqual(issuer.paths, ['/tenant/keys', '/tenant/keys'])
    issuer.isDown = true
    now += 300_001
    assert.equal(await keys.current(), second)
    assert.match(errors[0]!, /tenant\/keys: status 500/)
    now += 3_600_000
    await assert.rejects(keys.current(), { code: 'ERR_PEER_UNREACHABLE' })
  })

  it("obeys the node's connection rules", async () => {
    await using scope = new Scope()
    const issuer = scope.use(await MockIssuer.start())
    const { port } = new URL(issuer.url)
    const oauth = { issuer: issuer.url, audience: AUDIENCE, jwksUrl: `http://127.0.0.2:${port}/keys` }
    let connections = 0
    const denied = scope.use(createServer().on('connection', (socket) => socket.destroy() && connections++))
    await once(denied.listen(Number(port), '127.0.0.2'), 'listening')
    const { post } = scope.use(await plainNode({ oauth }, { security: { connections: { deny: ['127.0.0.2'] } } }))
    assert.equal((await post('/agents/echo/requests', 1, bearer(await issuer.sign()))).status, 503)
    assert.equal(connections, 0)
  })

  it('names callers for the access rules of another node', async () => {
    await using scope = new Scope()
    const { issuer, node, post } = await setUp(scope, { claim: 'email' })
    const bank = await scope.node({ bootstrap: node.multiaddrs })
    const long = '/é|'.repeat(62)
    bank.authority.use([
      { effect: 'allow', action: 'host', from: node.peerId, to: '@oauth.>' },
      { effect: 'allow', action: 'host', from: node.peerId, to: 'shop' },
      { effect: 'allow', action: 'request', from: '@oauth.>', to: 'ledger', type: 'read' },
      { effect: 'deny', action: '*', from: '@oauth.eve@example.com', to: '*' },
      ...['shop', '@oauth.a.b@example.com', `@oauth.${long}`].map(
        (from) => ({ effect: 'allow', action: 'request', from, to: 'ledger', type: 'write' }) as const
      )
    ])
    await bank.ready({ peers: 1 })
    await bank.agent('ledger', { handle: { read: () => 1, write: () => 2 } })
    const statusOf = async (type: string, email: string, more = {}) =>
      (await post(`/agents/ledger/requests/${type}`, 1, bearer(await issuer.sign({ email, ...more })))).status
    for (const email of ['a.b@example.com', long]) assert.equal(await statusOf('write', email), 200, email)
    for (const email of ['shop', 'anonymous', '*', '>', 'A.b@example.com', 'a.b@example.com ', 'a.b@example.com/x'])
      assert.deepEqual([await statusOf('read', email), await statusOf('write', email)], [200, 403], email)
    assert.equal(await statusOf('read', 'eve@example.com'), 403)
    assert.equal(await statusOf('write', 'a.b@example.com', { email_verified: false }), 401)
  })

  it('maps claims one to one into a reserved namespace', async () => {
    const unit = fc.constantFrom('a', '.', '*', '>', '%', '2A', ' ', '\n', 'é')
    fc.assert(
      fc.property(fc.string({ unit, minLength: 1 }), (claim) => {
        const name = toOAuthName(claim)!
        assert.equal(decodeURIComponent(name), `@oauth.${claim}`)
        assert.ok(isOAuthName(name) && matches('@oauth.>', name) && !hasWildcard(name))
      })
    )
    assert.equal(toOAuthName('a', 'staff'), '@oauth-staff.a')
    assert.equal(toOAuthName('\ud800'), undefined)
    assert.throws(() => resolveConfig({ transports: { http2: { tokens: { '@oauth.a': STATIC } } } }), /reserved/)
    const socket = { authorized: true, getPeerX509Certificate: () => ({}) }
    const callers = new Authenticator({ tokens: {}, anonymous: undefined, certifiedName: () => '@oauth.a' })
    assert.equal(callers.nameOf(undefined, socket as never), undefined)
    await using node = await createNode()
    await assert.rejects(node.agent('@oauth.a'), /reserved/)
  })

  it('validates its options, and counts as credentials', () => {
    const oauth = { issuer: 'https://issuer.test', audience: AUDIENCE }
    const resolve = (more: object) => () =>
      resolveConfig({ transports: { http2: { listen: '0.0.0.0:1', cleartext: true, oauth: { ...oauth, ...more } } } })
    assert.equal(resolve({})().transports.http2?.oauth?.claim, 'sub')
    for (const issuer of ['http://issuer.test', 'issuer.test', 'https://issuer.test?a'])
      assert.throws(resolve({ issuer }), /oauth\.issuer must/)
    for (const audience of ['', [], undefined]) assert.throws(resolve({ audience }), /oauth\.audience/)
    assert.throws(resolve({ jwksUrl: 'http://issuer.test/keys' }), /oauth\.jwksUrl must/)
    assert.throws(resolve({ scopes: ['a"'] }), /oauth\.scopes/)
  })

  it('reads its options from the environment, and refuses a blank issuer', () => {
    const read = (issuer: string) => {
      const env = { PHOENIX_TRANSPORTS_HTTP2_OAUTH_ISSUER: issuer, PHOENIX_TRANSPORTS_HTTP2_OAUTH_AUDIENCE: '123,b' }
      return resolveConfig(resolveLayers([environmentLayer(env)]).options).transports.http2?.oauth
    }
    assert.deepEqual(read('https://issuer.test')?.audience, ['123', 'b'])
    assert.throws(() => read(''), /oauth\.issuer/)
  })

  it('describes itself in challenges, metadata, the A2A card and the OpenAPI document', async () => {
    await using scope = new Scope()
    const exposed = { mcp: { expose: ['echo'] }, a2a: { expose: ['echo'] } }
    const { issuer, url, post, statusOf } = await setUp(scope, { scopes: ['mesh'] }, {}, exposed)
    const challenge = async (path: string, headers = {}) =>
      (await fetch(url + path, { headers })).headers.get('www-authenticate')
    assert.equal(await challenge('/mcp'), `Bearer resource_metadata="${url}${METADATA}/mcp", scope="mesh"`)
    assert.equal(
      await challenge('/openapi.json', bearer('a')),
      `Bearer resource_metadata="${url}${METADATA}", error="invalid_token", scope="mesh"`
    )
    assert.match((await challenge('/mcp', bearer(await issuer.sign())))!, /error="insufficient_scope"/)
    assert.deepEqual([await statusOf({ scope: 'meshes' }), await statusOf({ scp: ['mesh'] })], [403, 200])
    assert.deepEqual(await jsonOf(fetch(url + METADATA)), {
      resource: url,
      authorization_servers: [issuer.url],
      bearer_methods_supported: ['header'],
      scopes_supported: ['mesh']
    })
    assert.equal((await fetch(`${url}${METADATA}s`)).status, 404)
    const proxied = { 'x-forwarded-host': 'a.test', 'x-forwarded-proto': 'https', 'x-forwarded-prefix': '/mesh' }
    assert.match((await challenge('/mcp', proxied))!, /"https:\/\/a\.test\/mesh\/\.well-known\/[\w-]+\/mcp"/)
    for (const suffix of ['/mcp', '/mesh/mcp']) {
      const { resource } = await jsonOf(fetch(url + METADATA + suffix, { headers: proxied }))
      assert.equal(resource, 'https://a.test/mesh/mcp')
    }

    const headers = { ...bearer(await issuer.sign({ scope: 'a mesh' })), 'a2a-version': '1.0' }
    const discovery = `${issuer.url}/.well-known/openid-configuration`
    const { components, security } = await jsonOf(fetch(`${url}/openapi.json`, { headers }))
    assert.equal(components.securitySchemes.oauth.openIdConnectUrl, discovery)
    assert.deepEqual(security.at(-1), { oauth: [] })
    const card = await jsonOf(fetch(`${url}/a2a/echo/.well-known/agent-card.json`, { headers }))
    assert.ok(JSON.stringify(card.securitySchemes.oauth).includes(discovery))
    assert.equal((await post('/agents/any/jobs', undefined, headers)).status, 403)
  })

  it('ends subscriptions when the token expires, and lets a call finish', async () => {
    await using scope = new Scope()
    const { issuer, node, url, statusOf } = await setUp(scope, {}, {}, { mcp: { expose: ['echo'] } })
    const { promise: expired, resolve } = Promise.withResolvers<void>()
    await node.agent('slow', {
      handle: {
        async *count() {
          yield 'first'
          await expired
          yield 'last'
        }
      }
    })
    assert.equal(await statusOf(), 200)
    const open = (path: string, body?: object, more = {}) =>
      openExpiring(issuer, (token) => {
        const accept = 'text/event-stream, application/json'
        const headers = { ...bearer(token), 'content-type': 'application/json', accept, ...more }
        return fetch(url + path, { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) })
      })
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientInfo': INFO,
      'io.modelcontextprotocol/clientCapabilities': {}
    }
    const method = 'subscriptions/listen'
    const listen = { jsonrpc: '2.0', id: 1, method, params: { _meta, notifications: { toolsListChanged: true } } }
    const call = await open('/agents/slow/requests/count', {})
    const subscriptions = [
      await open('/topics/news'),
      await open('/mcp', listen, { 'mcp-method': method, 'mcp-protocol-version': '2026-07-28' })
    ]
    for (const { response, token } of subscriptions) {
      assert.match(`${response.status} ${response.headers.get('content-type')}`, /^200 text\/event-stream/)
      await response.text()
      while ((await fetch(`${url}/agents`, { method: 'HEAD', headers: bearer(token) })).status !== 401);
    }
    resolve()
    assert.match(await call.response.text(), /first.*last/s)
  })

  it('ends A2A subscriptions at expiry, and hides a task from other callers', async () => {
    await using scope = new Scope()
    const { issuer, node, url, post } = await setUp(scope, {}, {}, { a2a: { expose: ['ask'] } })
    await node.agent('ask', { handle: { ask: () => Promise.reject(new MeshError('ERR_INPUT_REQUIRED', 'Which?')) } })
    const headersOf = (token: string) => ({
      ...bearer(token),
      'a2a-version': '1.0',
      'content-type': 'application/json'
    })
    const rpc = (method: string, params: object) => ({ jsonrpc: '2.0', id: 1, method, params })
    const message = { messageId: 'm', role: 'ROLE_USER', parts: [{ text: 'a' }] }
    const sent = await post('/a2a/ask', rpc('SendMessage', { message }), headersOf(await issuer.sign()))
    const { id } = sent.body.result.task
    const other = await post('/a2a/ask', rpc('GetTask', { id }), headersOf(await issuer.sign({ sub: 'bob' })))
    assert.equal(other.body.error.code, -32001)
    const subscribe = async (path: string, body: object) => {
      const { response } = await openExpiring(issuer, (token) =>
        fetch(url + path, { method: 'POST', body: JSON.stringify(body), headers: headersOf(token) })
      )
      assert.match(`${response.status} ${response.headers.get('content-type')}`, /^200 text\/event-stream/)
      await response.text()
    }
    await Promise.all([
      subscribe('/a2a/ask', rpc('SubscribeToTask', { id })),
      subscribe(`/a2a/ask/tasks/${id}:subscribe`, {})
    ])
  })

  it('puts no caller name in metrics', async () => {
    await using scope = new Scope()
    const { issuer, node, url, statusOf } = await setUp(scope)
    assert.equal(await statusOf(), 200)
    for (const sub of ['alice', 'bob']) {
      const response = await fetch(`${url}/topics/news`, { headers: bearer(await issuer.sign({ sub })) })
      scope.defer(() => response.body!.cancel())
    }
    const metrics = JSON.stringify(await node.metrics())
    assert.match(metrics, /@oauth/)
    assert.doesNotMatch(metrics, /alice|bob/)
  })

  it('is discovered by the official MCP client, and sends no token to a hosted server', async () => {
    await using scope = new Scope()
    const fixture = scope.use(await serveFixture())
    const seen: IncomingHttpHeaders[] = []
    const bodies: Buffer[] = []
    const recorder = createServer((request, response) => {
      seen.push(request.headers)
      const upstream = httpRequest(fixture.url, { method: request.method, headers: request.headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode!, answer.headers))
      )
      request.on('data', (chunk) => bodies.push(chunk)).pipe(upstream.on('error', () => response.destroy()))
    })
    scope.defer(() => recorder.close().closeAllConnections())
    await once(recorder.listen(0, '127.0.0.1'), 'listening')
    const servers = { test: { url: `http://127.0.0.1:${(recorder.address() as AddressInfo).port}/mcp` } }
    const { issuer, node } = await setUp(scope, { scopes: ['mesh'] }, {}, { mcp: { servers, expose: ['test'] } })

    for (const options of [MODERN, {}]) {
      const credentials = { clientId: 'client', clientSecret: 'secret', expectedIssuer: issuer.url, scope: 'mesh' }
      const authProvider = new ClientCredentialsProvider(credentials)
      const client = scope.adopt(new Client(INFO, options), (it) => it.close())
      await client.connect(new StreamableHTTPClientTransport(urlOf(node), { authProvider }))
      assert.equal(issuer.grants.pop()?.get('resource'), urlOf(node).href)
      while (!(await toolNames(client)).includes('test_simple_text'));
      assert.ok(!(await client.callTool({ name: 'test_simple_text' })).isError)
      const sent = JSON.stringify(seen) + Buffer.concat(bodies)
      assert.ok(sent.includes('tools/call'))
      assert.ok(!sent.includes((await authProvider.tokens())!.access_token))
    }
    assert.ok(seen.every(({ authorization }) => authorization === undefined))
  })
})
