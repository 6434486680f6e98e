import assert from 'node:assert/strict'
import dns from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { mock } from 'node:test'
import { createNode, type Node } from '../../src/index.ts'
import { authority, LOOPBACK } from '../kit/certificates.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { Loopback } from '../network/loopback.ts'

const LOCAL = ['127.0.0.0/8', '::1']
const PRIVATE_KEY = `/key/swarm/psk/1.0.0/\n/base16/\n${'ab'.repeat(32)}`

/** A TCP listener that counts its connections. */
async function listener(host: string, port = 0) {
  const server = createServer((socket) => {
    result.connections++
    socket.destroy()
  })
  await once(server.listen(port, host), 'listening')
  const result = {
    connections: 0,
    port: (server.address() as AddressInfo).port,
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]()
  }
  return result
}

describe('connection rules on outbound connections [slow]', () => {
  const loopback = new Loopback()
  afterEach(async () => {
    mock.restoreAll()
    await loopback.stop()
  })

  for (const [name, listen, options] of [
    ['TCP', '/ip4/127.0.0.1/tcp/0', {}],
    ['a private network', '/ip4/127.0.0.1/tcp/0', { privateNetwork: PRIVATE_KEY }],
    ['QUIC', '/ip4/127.0.0.1/udp/0/quic-v1', { quic: true, tcp: false }]
  ] as const) {
    it(`judge a DNS name by its address over ${name}`, async () => {
      const server = await loopback.start([listen], {}, options)
      const { host, gate } = await loopback.start([listen], {}, { ...options, gate: { deny: LOCAL } })
      const address = server.host.addresses()[0]!.replace('/ip4/127.0.0.1', '/dns4/localhost')
      await assert.rejects(host.dial(address), /security\.connections/)
      gate!.use({ ...gate!.rules, deny: [], allow: ['127.0.0.2'] })
      await assert.rejects(host.dial(address), /security\.connections/)

      gate!.use({ ...gate!.rules, allow: LOCAL })
      assert.equal(await host.dial(address), server.host.peer)
      gate!.use(gate!.rules)
      assert.equal(host.connections(server.host.peer).length, 1)
      gate!.use({ ...gate!.rules, allow: undefined, deny: LOCAL })
      assert.deepEqual(host.connections(server.host.peer), [])
    })
  }

  it('skip the denied addresses of a name without connecting to them', async () => {
    const server = await loopback.start()
    await using denied = await listener('127.0.0.2', Number(server.host.addresses()[0]!.split('/')[4]))
    const { host } = await loopback.start([], {}, { gate: { deny: ['127.0.0.2'] } })
    const addresses = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }))
    mock.method(dns, 'lookup', (_host: string, _options: object, done: () => void) => {
      process.nextTick(done, null, addresses)
    })
    await assert.rejects(host.dial(`/dns4/127.0.0.2/tcp/${denied.port}`))
    assert.equal(await host.dial(`/dns4/localhost/tcp/${denied.port}`), server.host.peer)
    assert.equal(denied.connections, 0)
  })

  /** The client starts with loopback denied. Checks that its calls follow each change of the rules. */
  async function followsRules(client: Node, server: Node, peer: string): Promise<void> {
    await server.agent('vault', { handle: { read: () => 'answered' }, receive: () => {} })
    const caller = await client.agent('caller')
    const outcome = (): Promise<unknown> =>
      caller.request({ name: 'vault', peer }, 1, { type: 'read' }).then(
        ({ data }) => data,
        ({ code }) => code
      )
    assert.equal(await outcome(), 'ERR_FORBIDDEN')
    client.gate.use({ allow: LOCAL })
    await until('an answer', async () => (await outcome()) === 'answered')
    client.gate.use({ deny: LOCAL })
    await until('a refusal', async () => (await outcome()) === 'ERR_FORBIDDEN')
  }

  const security = { connections: { deny: LOCAL } }
  for (const host of ['localhost', '127.0.0.1']) {
    needs('openssl').it(`apply to an HTTP/2 peer at ${host}`, async () => {
      const trust = await authority()
      const tls = { ca: trust.ca, ...(await trust.issue(LOOPBACK)) }
      await using server = await createNode({ transports: { http2: { listen: '127.0.0.1:0', mutual: true, ...tls } } })
      const origin = server.endpoints[0]!.replace('127.0.0.1', host)
      await using client = await createNode({ security, transports: { http2: { ...tls, peers: { [origin]: {} } } } })
      await followsRules(client, server, origin)
    })

    for (const bridge of ['a2a', 'mcp', 'sse'] as const) {
      it(`apply to a remote ${bridge} server at ${host}`, async () => {
        await using server = await listener('127.0.0.1')
        const url = `http://${host}:${server.port}/`
        const remote = { url, ...(bridge === 'sse' && { type: bridge }) }
        const options = bridge === 'a2a' ? { a2a: { agents: { remote } } } : { mcp: { servers: { remote } } }
        await using denied = await createNode({ ...options, security })
        for await (const event of denied.events()) {
          if (event.kind !== 'a2a-card-failed' && event.kind !== 'mcp-server-down') continue
          assert.match(event.message, /security\.connections/)
          break
        }
        assert.equal(server.connections, 0)
      })
    }

    it(`let requests through to permitted A2A and MCP servers at ${host}`, async () => {
      const exposed = { expose: ['greeter'] }
      const http2 = { listen: '127.0.0.1:0' }
      await using server = await createNode({ transports: { http2 }, a2a: exposed, mcp: exposed })
      await server.agent('greeter', { handle: { greet: () => 'hello' } })
      const origin = server.endpoints[0]!.replace('127.0.0.1', host)
      await using client = await createNode({
        security: { connections: { allow: LOCAL } },
        a2a: { agents: { remote: `${origin}/a2a/greeter` } },
        mcp: { servers: { tools: { url: `${origin}/mcp` } } }
      })
      const caller = await client.agent('caller')
      const call = () => caller.request('remote', 'hi', { type: 'greet', timeout: 30_000 })
      assert.equal((await call()).data, 'hello')
      await until('the MCP server is connected', () => client.agents('tools').length > 0)
      client.gate!.use({ ...client.gate!.rules, deny: LOCAL })
      await until('a refusal', async () => (await call().catch(({ code }) => code)) === 'ERR_FORBIDDEN')
    })

    needs('epmd').it(`apply to an Erlang node at ${host}`, async () => {
      await using mapper = await startPortMapper()
      const cluster = { cookie: 'a-cookie-for-this-test-only', epmdPort: mapper.port }
      const name = `server@${host}`
      await using server = await createNode({ transports: { erlang: { ...cluster, name } } })
      const erlang = { ...cluster, name: `client@${host}`, peers: { [name]: {} } }
      await using client = await createNode({ security, transports: { erlang } })
      await followsRules(client, server, name)
    })
  }
})
