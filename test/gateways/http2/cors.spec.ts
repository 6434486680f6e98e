import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Page } from 'playwright-core'
import type { Node } from '../../../src/index.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { launchBrowser } from '../../kit/browser.ts'
import { Client, http2Node } from '../../kit/http2-node.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { needs } from '../../kit/programs.ts'
import { AUDIENCE } from './mock-issuer.ts'

const PAGE = 'https://app.example'
const TOKEN = 't'.repeat(32)
const EXPOSED = { logger: false as const, mcp: { expose: ['greeter'] }, a2a: { expose: ['greeter'] } }
const CARD = '/a2a/greeter/.well-known/agent-card.json'
const PREFLIGHT = { ':method': 'OPTIONS', ':path': '/mcp', 'access-control-request-method': 'POST' }

describe('the origins of a listener', () => {
  it('must be written as a browser sends them', () => {
    const resolve = (origins: unknown) => resolveConfig({ transports: { http2: { origins: origins as string[] } } })
    resolve([PAGE, 'http://localhost:5173', 'http://[::1]:81', 'chrome-extension://abcdef'])
    const bad = ['*', 'null', 'https://*.example', 'app.example', 'localhost:5173', `${PAGE}/`, `${PAGE}:443`]
    for (const origin of [...bad, 'https://App.example', 'https://me@app.example', 'file://', 7]) {
      assert.throws(() => resolve([origin]), { code: 'ERR_CONFIG', message: /origins.*as a browser sends it/ })
    }
  })

  it('are none by default', async () => {
    await using gateway = await plainNode({}, { logger: false })
    using client = new Client(gateway.url, '')
    const { status, headers } = await client.ask({ ...PREFLIGHT, origin: PAGE })
    assert.deepEqual([status, headers['access-control-allow-origin'], headers.vary], [403, undefined, undefined])
  })

  it('admit no other origin or Host, and make every response vary', async () => {
    await using gateway = await plainNode({ origins: [PAGE] }, EXPOSED)
    using client = new Client(gateway.url, '')
    for (const origin of ['null', 'http://app.example', `${PAGE}:8443`, `${PAGE}.other.example`]) {
      const { status, headers } = await client.ask({ ...PREFLIGHT, origin })
      assert.deepEqual([status, headers['access-control-allow-origin'], headers.vary], [403, undefined, 'origin'])
    }
    assert.equal((await client.get('/agents', { origin: PAGE, ':authority': 'app.example' })).status, 403)
    assert.equal((await client.get('/agents', { 'sec-fetch-site': 'cross-site' })).status, 403)
    assert.equal((await client.get('/agents')).headers.vary, 'origin')
    const { status, headers } = await client.ask({ ...PREFLIGHT, origin: PAGE })
    assert.deepEqual([status, headers.vary], [204, 'access-control-request-headers, origin'])
  })
})

needs('chromium', 'openssl').describe('a web page of another origin [slow]', function () {
  this.timeout(120_000)
  const stack = new AsyncDisposableStack()
  let page: Page
  let origin: string

  /** Fetches from within the page, which sees only what CORS lets it see. */
  const fetchInPage = (url: string, headers: Record<string, string>, body?: object, method?: string) =>
    page.evaluate(
      async ([url, init]) => {
        const response = await fetch(url, init)
        return { status: response.status, headers: Object.fromEntries(response.headers), text: await response.text() }
      },
      [url, { headers, method: method ?? (body ? 'POST' : 'GET'), body: body ? JSON.stringify(body) : null }] as const
    )

  before(async () => {
    const site = stack.use(createServer((_, response) => response.end('page')).listen(0, '127.0.0.1'))
    await once(site, 'listening')
    origin = `http://localhost:${(site.address() as AddressInfo).port}`
    page = await stack.use(await launchBrowser()).newPage({ ignoreHTTPSErrors: true })
    await page.goto(origin)
  })
  after(() => stack.disposeAsync())

  const listeners = {
    'HTTP/1.1': plainNode,
    'HTTP/2': http2Node
  }
  for (const [version, start] of Object.entries(listeners)) {
    it(`uses MCP, A2A and OAuth discovery, and reads errors, over ${version}`, async () => {
      const oauth = { issuer: 'http://127.0.0.1:1', audience: [AUDIENCE] }
      const { node, url } = await start({ origins: [origin], tokens: { web: TOKEN }, oauth }, EXPOSED)
      await using _: Node = node
      await node.agent('greeter', { handle: { greet: () => 'hello' } })
      const json = { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' }
      const mcp = { ...json, accept: 'application/json, text/event-stream', 'mcp-protocol-version': '2025-11-25' }
      const rpc = (method: string, params: object) => ({ jsonrpc: '2.0', id: 1, method, params })

      const challenge = await fetchInPage(`${url}/mcp`, { 'content-type': 'application/json' }, {})
      assert.equal(challenge.status, 401)
      const metadata = /resource_metadata="(.*?)"/.exec(challenge.headers['www-authenticate']!)![1]!
      assert.match(
        (await fetchInPage(metadata, { 'mcp-protocol-version': '2025-11-25' })).text,
        /authorization_servers/
      )

      const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'page', version: '1' } }
      const id = (await fetchInPage(`${url}/mcp`, mcp, rpc('initialize', hello))).headers['mcp-session-id']!
      assert.ok(id)
      const session = { ...mcp, 'mcp-session-id': id, 'mcp-param-region': 'eu' }
      const call = rpc('tools/call', { name: 'greeter_greet', arguments: {} })
      assert.match((await fetchInPage(`${url}/mcp`, session, call)).text, /hello/)
      assert.equal((await fetchInPage(`${url}/mcp`, session, undefined, 'DELETE')).status, 200)

      const a2a = { ...json, 'a2a-version': '1.0' }
      assert.match((await fetchInPage(url + CARD, a2a)).text, /"name":"greeter"/)
      const message = { messageId: '1', role: 'ROLE_USER', parts: [{ text: 'hi' }] }
      const streamed = await fetchInPage(`${url}/a2a/greeter`, a2a, rpc('SendStreamingMessage', { message }))
      assert.match(streamed.text, /^data: .*hello/m)
      assert.equal((await fetchInPage(`${url}/agents/nobody/requests/greet`, json, {})).status, 404)
    })
  }

  it('subscribes with an EventSource, unless its origin is not listed', async () => {
    await using open = await plainNode({ origins: [origin] }, { logger: false })
    await using closed = await plainNode({ origins: [PAGE] }, { logger: false })
    const script = `new Promise((resolve, reject) => {
      const url = '${open.url}/topics/news'
      const source = new EventSource(url)
      source.onopen = () => fetch(url, { method: 'POST', body: 'extra' })
      source.onmessage = ({ data }) => resolve(JSON.parse(data).data)
      source.onerror = reject
    })`
    assert.equal(await page.evaluate(script), 'extra')
    await assert.rejects(fetchInPage(`${closed.url}/agents`, {}), /Failed to fetch/)
  })
})
