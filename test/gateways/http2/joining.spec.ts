import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, createServer as createHttpServer, get, type IncomingMessage, type ServerResponse } from 'node:http'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { localSession } from '../../../src/cli/session.ts'
import { createNode, type Node, type NodeOptions } from '../../../src/index.ts'
import { freePort } from '../../kit/free-port.ts'
import { Client, over } from '../../kit/http2-node.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { until } from '../../kit/until.ts'
import { messageOf, RpcClient } from '../a2a/kit.ts'

const EXPOSED = { mcp: { expose: ['greeter'] }, a2a: { expose: ['greeter'] } } satisfies NodeOptions
const CARD = '/a2a/greeter/.well-known/agent-card.json'
const MCP = { accept: 'application/json, text/event-stream', 'mcp-protocol-version': '2025-11-25' }
const LIST = { jsonrpc: '2.0', id: 1, method: 'tools/list' }
const INITIALIZE = {
  jsonrpc: '2.0',
  id: 1,
  method: 'initialize',
  params: { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
}

/** A TCP proxy in front of a node, which passes nothing until it is opened. */
async function closedLink(node: Node) {
  const port = Number(/127\.0\.0\.1\/tcp\/(\d+)/.exec(node.multiaddrs.join())![1])
  const opened = Promise.withResolvers<void>()
  const sockets: Socket[] = []
  const server = createServer(async (near) => {
    sockets.push(near.on('error', () => {}))
    await opened.promise
    const far = connect(port, '127.0.0.1').on('error', () => {})
    sockets.push(far)
    near.pipe(far).pipe(near)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    bootstrap: [`/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}`],
    open: opened.resolve,
    [Symbol.dispose]: () => {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }
}

async function greeterNode(): Promise<Node> {
  const node = await createNode({ logger: false })
  await node.agent('greeter', { handle: { greet: () => 'hello' } })
  return node
}

/** Sends one line to `phoenix mcp serve`, and returns the answer. */
async function overStdio(node: Node, message: object) {
  const done = new AbortController()
  const session = localSession(node, done.signal)
  const lines = session.stream('mcpServe', { expose: ['greeter'] })[Symbol.asyncIterator]()
  await session.call('mcpInput', { id: (await lines.next()).value, line: JSON.stringify(message) })
  const { value } = await lines.next()
  done.abort()
  return JSON.parse(value)
}

describe('a gateway that has not joined the mesh', () => {
  it('holds calls until it knows the agents, and fails its health check meanwhile', async () => {
    await using host = await greeterNode()
    using link = await closedLink(host)
    await using gateway = await plainNode({}, { ...EXPOSED, logger: false, bootstrap: link.bootstrap })
    const textAt = async (path: string) => (await fetch(gateway.url + path)).text()
    const answers = Promise.all([
      ...['/agents', '/openapi.json', CARD, '/.well-known/agent-card.json'].map(textAt),
      gateway.post('/mcp', LIST, MCP).then(({ body }) => JSON.stringify(body))
    ])
    const reply = gateway.post('/agents/greeter/requests/greet')
    const health = await fetch(`${gateway.url}/healthz`)
    assert.deepEqual([health.status, health.headers.get('retry-after')], [503, '1'])

    link.open()
    for (const text of await answers) assert.match(text, /^(?!.*"ERR_).*greeter/s)
    assert.deepEqual(await reply, { status: 200, body: 'hello' })
    assert.equal((await fetch(`${gateway.url}/healthz`)).status, 200)
    assert.equal((await gateway.post('/agents/nobody/requests/greet')).status, 404)
  })

  it('answers every route with 503 and Retry-After if it cannot join [slow]', async () => {
    const bootstrap = [`/ip4/127.0.0.1/tcp/${await freePort()}`]
    await using gateway = await plainNode({}, { ...EXPOSED, logger: false, bootstrap })
    const a2a = { agents: { far: `http://127.0.0.1:${await freePort()}` } }
    await using relay = await plainNode({}, { logger: false, bootstrap, a2a })
    const gets = ['/agents', '/openapi.json', CARD, '/topics/a', '/replicated/jobs', '/mcp']
    const posts = ['/mcp', '/a2a/greeter', '/topics/a', '/replicated/jobs/a', '/jobs/1/reply', '/agents/a/jobs']
    posts.push('/agents/a/messages', '/agents/a/requests/b', '/agents/a/streams/b')
    const stdio = overStdio(gateway.node, INITIALIZE)
    const responses = await Promise.all([
      ...gets.map((path) => fetch(gateway.url + path)),
      ...posts.map((path) => fetch(gateway.url + path, { method: 'POST', body: '{}' }))
    ])
    for (const { url, status, headers } of responses) {
      assert.deepEqual([url, status, headers.get('retry-after'), headers.get('connection')], [url, 503, '1', 'close'])
    }
    assert.match((await stdio).error.message, /has not joined the mesh/)
    // Its remote agent is not the whole list, and does not make it healthy.
    assert.deepEqual(
      [(await fetch(`${relay.url}/agents`)).status, (await fetch(`${relay.url}/healthz`)).status],
      [503, 503]
    )
  })

  it('answers a held call when it is stopped', async () => {
    const bootstrap = [`/ip4/127.0.0.1/tcp/${await freePort()}`]
    await using gateway = await plainNode({}, { logger: false, bootstrap })
    using client = new Client(gateway.url, '')
    const held = client.get('/agents')
    await client.get('/healthz')
    await gateway.node.stop()
    assert.equal((await held).status, 503)
  })

  it('holds lists until it has registered its remote A2A agents', async () => {
    await using remote = createHttpServer().listen(0, '127.0.0.1')
    await once(remote, 'listening')
    const agents = { far: `http://127.0.0.1:${(remote.address() as AddressInfo).port}` }
    await using gateway = await createNode({
      logger: false,
      start: false,
      a2a: { agents },
      transports: { http2: { listen: '127.0.0.1:0' } }
    })
    const started = gateway.start()
    const [, card] = (await once(remote, 'request')) as [IncomingMessage, ServerResponse]
    using client = new Client(gateway.endpoints[0]!, '')
    const listed = client.get('/agents')
    assert.equal((await client.get('/healthz')).status, 503)
    remote.on('request', (_, response) => response.writeHead(404).end())
    card.writeHead(404).end()
    assert.deepEqual(JSON.parse((await listed).body).agents, ['far'])
    await started
  })

  it('serves without a peer if it is its own bootstrap peer', async () => {
    const own = [`/ip4/127.0.0.1/tcp/${await freePort()}`]
    await using gateway = await plainNode({}, { logger: false, listen: own, bootstrap: own })
    assert.equal((await gateway.post('/agents/nobody/requests/greet')).status, 404)
    assert.equal((await fetch(`${gateway.url}/healthz`)).status, 200)
  })
})

describe('a draining gateway', () => {
  it('refuses lookups, and closes the connections that a balancer would reuse', async () => {
    await using gateway = await plainNode({}, { ...EXPOSED, logger: false })
    const [started, reply] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()]
    const greet = (): Promise<string> => {
      started.resolve()
      return reply.promise
    }
    await gateway.node.agent('greeter', { handle: { greet } })
    const agent = new Agent({ keepAlive: true })
    const inFlight = get(`${gateway.url}/agents/greeter/requests/greet`, { method: 'POST', agent })
    await started.promise
    const stopped = gateway.node.stop({ timeout: 60_000 })
    await until('the drain', async () => (await fetch(`${gateway.url}/healthz`)).status === 503)

    for (const path of ['/openapi.json', CARD, '/healthz']) {
      const { status, headers } = await fetch(gateway.url + path)
      assert.deepEqual([path, status, headers.get('retry-after'), headers.get('connection')], [path, 503, '1', 'close'])
    }
    const a2a = new RpcClient(`${gateway.url}/a2a/greeter`, '')
    assert.equal((await a2a.post('SendMessage', messageOf('new'))).status, 503)
    for (const method of ['GetTask', 'CancelTask'])
      assert.match((await a2a.call(method, { id: 'unknown' })).error.message, /not found/i)
    using client = new Client(gateway.url, '')
    const closed = over(client.session)
    assert.equal((await client.post('/agents/greeter/requests/greet', {})).status, 503)
    await closed

    reply.resolve('hello')
    const [response] = (await once(inFlight, 'response')) as [IncomingMessage]
    assert.deepEqual([response.resume().statusCode, response.headers.connection], [200, 'close'])
    await stopped
  })
})
