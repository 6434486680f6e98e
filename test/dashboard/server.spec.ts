import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { localSession } from '../../src/cli/session.ts'
import { type Dashboard, startDashboard } from '../../src/dashboard/server.ts'
import { createNode, type Node } from '../../src/index.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'

type Headers = Record<string, string>

const LISTEN = { host: '127.0.0.1', port: 0 }

describe('the dashboard server', () => {
  let node: Node
  let dashboard: Dashboard
  let token: string

  const connect = async () => localSession(node, new AbortController().signal)

  /** Unlike `fetch`, this can set Host and the Sec-Fetch headers. */
  async function open(path: string, headers: Headers = {}, body?: string): Promise<IncomingMessage> {
    const sent = request(new URL(path, dashboard.url), { method: body === undefined ? 'GET' : 'POST', headers })
    return (await once(sent.end(body), 'response'))[0]
  }
  const status = async (response: Promise<IncomingMessage>) => (await response).resume().statusCode
  const call = (name: string, params: unknown, headers: Headers = {}) => {
    const usual = { authorization: `Bearer ${token}`, 'content-type': 'application/json' }
    return open(`/api/${name}`, { ...usual, ...headers }, typeof params === 'string' ? params : JSON.stringify(params))
  }

  before(async () => {
    node = await createNode()
    dashboard = await startDashboard({ ...LISTEN, connect })
    token = new URL(dashboard.url).searchParams.get('token')!
  })

  after(() => dashboard[Symbol.asyncDispose]())

  it('needs the token for the page and for calls', async () => {
    assert.match(dashboard.url, /^http:\/\/127\.0\.0\.1:\d+\/\?token=[\w-]{32}$/)
    assert.equal(await status(open(dashboard.url)), 200)
    assert.equal(await status(call('history', {})), 200)
    for (const path of ['/', '/index.html', `/?token=${token}x`]) assert.equal(await status(open(path)), 401, path)
    assert.equal(await status(call('history', {}, { authorization: 'Bearer wrong' })), 401)
    assert.equal(await status(open(`/api/history?token=${token}`, { 'content-type': 'application/json' }, '{}')), 401)
  })

  it('refuses other hosts and origins, even with the token', async () => {
    const link = { 'sec-fetch-mode': 'navigate', 'sec-fetch-site': 'cross-site' }
    for (const headers of [{ host: 'rebound.example' }, { origin: 'http://localhost:1' }, { origin: 'null' }, link]) {
      assert.equal(await status(call('history', {}, headers)), 403, JSON.stringify(headers))
    }
    assert.equal(await status(open(dashboard.url, { ...link, host: 'rebound.example' })), 403)
    assert.equal(await status(open(dashboard.url, link)), 200)
    // The local end of a tunnel may have another port.
    assert.equal(await status(call('history', {}, { host: 'localhost:9000', origin: 'http://localhost:9000' })), 200)
  })

  it('offers only its own calls and files, and rejects bad input', async () => {
    for (const name of ['info', 'publish', 'constructor']) assert.equal(await status(call(name, {})), 404, name)
    assert.equal(await status(open('/..%2fserver.ts')), 404)
    assert.equal(await status(call('history', {}, { 'content-type': 'text/plain' })), 415)
    assert.equal(await status(call('history', '{')), 400)
    assert.equal(await status(call('snapshot', { viewer: 1 })), 400)
    for (const params of [{ state: 'lost' }, { after: 'x' }]) assert.equal(await status(call('jobs', params)), 400)
    assert.equal(await status(call('cancelJob', { agent: 'worker' })), 400)
    assert.equal(await status(call('history', { agent: 'x'.repeat(2 ** 20) })), 413)
  })

  it('serves under 300 KB gzipped, with a strict policy and the licenses', async () => {
    const { headers } = (await open(dashboard.url)).resume()
    assert.match(
      String(headers['content-security-policy']),
      /^default-src 'none'; script-src 'self'; style-src 'self';/
    )
    assert.equal(headers['referrer-policy'], 'no-referrer')
    const [script, styles, licenses] = await Promise.all(
      ['app.js', 'app.css', 'licenses.txt'].map(async (name) => text(await open(name)))
    )
    const size = gzipSync(script! + styles!).length
    assert.ok(size > 10_000 && size < 300_000, `${size} bytes`)
    assert.deepEqual(licenses!.match(/^\S+(?= \d+\.\d+\.\d+$)/gm), ['d3-hierarchy', 'preact', 'uplot'])
  })

  it('limits the tail of a busy topic, and unsubscribes when the page leaves [fast]', async () => {
    const publisher = await node.agent('publisher')
    const response = await call('tail', { pattern: 'busy' })
    let lines = ''
    response.setEncoding('utf8').on('data', (chunk) => (lines += chunk))
    await until('the subscription', () => lines.includes('ready'))
    await Promise.all(Array.from({ length: 500 }, () => publisher.publish('busy', 'x'.repeat(5_000))))
    await until('a publication', () => /"cut":1002},"skipped":\d+}\n$/.test(lines))
    assert.ok(lines.split('\n').length < 250)
    response.destroy()
    await until('the end of the subscription', async () => (await publisher.publish('busy', 1)).subscribers === 0)
  })
})

describe('phoenix dashboard', () => {
  it('refuses an address that is not loopback', async () => {
    const { code, stderr } = await within(['dashboard', '--listen', '0.0.0.0:8080'])
    assert.equal(code, 2)
    assert.match(stderr, /must be a loopback address.*ssh -L/)
  })

  it('fails if no node is running', async () => {
    await using folder = await temporaryFolder()
    const { code, stdout, stderr } = await within(['dashboard', '--data', folder.path])
    assert.deepEqual([code, stdout], [1, ''])
    assert.match(stderr, /no node is running/)
  })
})
