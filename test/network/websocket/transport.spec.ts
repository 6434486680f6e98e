import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import dns from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { mock } from 'node:test'
import { promisify } from 'node:util'
import type { MultiaddrConnection } from '@libp2p/interface'
import { webSockets } from '@libp2p/websockets'
import { WebSocket } from 'ws'
import { createNode } from '../../../src/index.ts'
import { ConnectionGate } from '../../../src/network/gate/connection-gate.ts'
import { makeSwarmKey } from '../../../src/network/private-network.ts'
import { MAX_MESSAGE_BYTES } from '../../../src/network/websocket/connect.ts'
import { freePort } from '../../kit/free-port.ts'
import { Loopback, until } from '../loopback.ts'
import { assertEchoes, isolateProxySettings, portOf, WS } from './helpers.ts'

describe('the WebSocket transport', () => {
  const loopback = new Loopback()
  isolateProxySettings()
  afterEach(() => loopback.stop())

  async function silentSocket(port: number) {
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    await once(socket, 'connect').catch(() => {})
    return socket.resume()
  }

  async function rawClient(port: number, headers = {}): Promise<WebSocket> {
    const client = new WebSocket(`ws://127.0.0.1:${port}`, { headers }).on('error', () => {})
    await once(client, 'open')
    return client
  }

  for (const [title, options] of Object.entries({
    'default options': {},
    'a private network': { privateNetwork: makeSwarmKey() },
    'the stock Noise and Yamux': { transports: { implementation: 'stock' as const } }
  })) {
    it(`carries large requests with ${title} [slow]`, async () => {
      await using server = await createNode({ ...options, listen: ['ws://localhost:0/mesh'] })
      const bootstrap = `ws://localhost:${portOf(server.multiaddrs[0])}/mesh/p2p/${server.peerId}`
      await using client = await createNode({ ...options, listen: [], bootstrap })
      await client.ready()
      await assertEchoes(client, server, 12_000_000)
      assert.equal(client.peers()[0]?.transport, 'ws')
    })
  }

  it('is imported only when a peer announces such an address [slow]', async () => {
    await using seed = await createNode()
    const program = `
      import { registerHooks } from 'node:module'
      let isLoaded = false
      registerHooks({ resolve: (name, context, next) => (isLoaded ||= /^(ws|@libp2p.websockets)$/.test(name), next(name, context)) })
      const { createNode } = await import('${new URL('../../../src/index.ts', import.meta.url)}')
      const node = await createNode({ listen: [], bootstrap: '${seed.multiaddrs[0]}', logger: false })
      await node.ready()
      console.log(isLoaded)
      while (!node.peers().some(({ transport }) => transport === 'ws')) await new Promise((done) => setTimeout(done, 50))
      console.log(isLoaded)
      await node.stop()`
    const running = promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], { timeout: 50_000 })
    await Promise.race([running, once(running.child.stdout!, 'data')])
    await using _joined = await createNode({ listen: WS, bootstrap: seed.multiaddrs })
    assert.equal((await running).stdout, 'false\ntrue\n')
  })

  it('tries each address of a name, and applies the connection rules to it', async () => {
    const server = await loopback.start(['/ip4/127.0.0.3/tcp/0/ws'])
    const { host, gate } = await loopback.start([], {}, { gate: { allow: ['127.0.0.2/31'] } })
    const records = [2, 3, 4].map((last) => ({ address: `127.0.0.${last}`, family: 4 }))
    mock.method(dns, 'lookup', (_: string, __: object, done: () => void) => process.nextTick(done, null, records))
    const address = `/dns/mesh.test/tcp/${portOf(server.multiaddrs()[0])}/ws`
    assert.equal(await host.dial(address), server.host.peer)
    gate!.use({ unlimited: [], deny: ['127.0.0.3'] })
    assert.deepEqual(host.connections(server.host.peer), [])
    await until(() => server.host.connected().length === 0)
    await assert.rejects(host.dial(address), /do not allow connections to mesh.test \(127.0.0.3\)/)
  })

  it('answers health checks, and reports a port in use', async () => {
    const port = portOf((await loopback.start(WS)).multiaddrs()[0])
    assert.equal((await fetch(`http://127.0.0.1:${port}/healthz`)).status, 200)
    await assert.rejects(createNode({ listen: [`ws://127.0.0.1:${port}`] }), { code: 'ERR_LISTEN' })
  })

  it('closes a connection with an oversized or invalid message', async () => {
    const port = portOf((await loopback.start(WS)).multiaddrs()[0])
    const [large, unmasked] = [await rawClient(port), await rawClient(port)]
    large.send(Buffer.alloc(MAX_MESSAGE_BYTES + 1), { fin: false })
    unmasked.send('text', { mask: false })
    const codes = await Promise.all([large, unmasked].map(async (client) => (await once(client, 'close'))[0]))
    assert.deepEqual(codes, [1009, 1002])
  })

  it('closes sockets that do not finish their handshake', async () => {
    const port = portOf((await loopback.start(WS, { dialTimeout: 500 })).multiaddrs()[0])
    const [silent, partial, upgraded] = [await silentSocket(port), await silentSocket(port), await rawClient(port)]
    partial.write('GET / HTTP/1.1\r\n')
    await until(() => silent.closed && partial.closed && upgraded.readyState === WebSocket.CLOSED)
  })

  it('counts each socket once against its subnet, and closes silent ones at stop', async () => {
    const { host } = await loopback.start(WS, {}, { gate: { unlimited: [], perSubnet: 3 } })
    const port = portOf(host.addresses()[0])
    const silent = await silentSocket(port)
    const clients = [await rawClient(port), await rawClient(port)]
    await assert.rejects(rawClient(port))
    assert.ok(clients.every(({ readyState }) => readyState === WebSocket.OPEN))
    await host.stop()
    await until(() => silent.closed)
  })

  it('limits the clients of a reverse proxy separately', async () => {
    const { host, gate } = await loopback.start(WS, {}, { gate: { perSubnet: 1 } })
    const refused: string[] = []
    gate!.onRefused = (from) => void refused.push(from)
    for (const last of [1, 2, 1]) await rawClient(portOf(host.addresses()[0]), { 'X-Forwarded-For': `192.0.2.${last}` })
    await until(() => refused.length > 0)
    assert.deepEqual(refused, ['192.0.2.1'])
  })

  it('believes X-Forwarded-For only from exempt addresses', () => {
    const gate = new ConnectionGate()
    assert.deepEqual(gate.forwardedIps('192.0.2.1', '127.0.0.1'), [])
    assert.deepEqual(gate.forwardedIps('::1', '10.0.0.1, 192.0.2.1:5, [::1]:6'), ['::1', '192.0.2.1'])
    assert.deepEqual(gate.forwardedIps('::1', '10.0.0.1, unknown'), [])
  })

  it('stops a sender while the receiver does not read', async () => {
    const nodes = [await loopback.start([]), await loopback.start(WS)] as const
    await nodes[0].host.dial(nodes[1].host.addresses()[0]!)
    await until(() => nodes[1].host.connected().length === 1)
    const [near, far] = nodes.map(
      ({ libp2p }) => (libp2p.getConnections()[0] as unknown as { maConn: MultiaddrConnection }).maConn
    )
    Object.assign(far!, { onData: () => {} }).pause()
    for (let sent = 0; near!.send(Buffer.alloc(8_192)); sent += 8_192) {
      assert.ok(sent < 64 * 2 ** 20)
      await new Promise(setImmediate)
    }
    far!.resume()
    await once(near!, 'drain')
    near!.abort(new Error('done'))
  })

  it('closes the socket of a dial that gets no answer', async () => {
    await using mute = createServer((socket) => socket.resume()).listen(0, '127.0.0.1')
    await once(mute, 'listening')
    const { port } = mute.address() as AddressInfo
    const { host } = await loopback.start([], { dialTimeout: 150 })
    for (const [proxy, suffix] of [
      ['', 'ws'],
      ['', 'tls/ws'],
      [`127.0.0.1:${port}`, 'ws']
    ]) {
      process.env.HTTPS_PROXY = proxy
      await assert.rejects(host.dial(`/ip4/127.0.0.1/tcp/${port}/${suffix}`), /in time/)
    }
  })

  it('shares a mesh among nodes with and without webSockets() [slow]', async function () {
    this.timeout(240_000)
    const added = { nat: true, libp2p: { transports: [webSockets()] } }
    await using seed = await createNode({ ...added, listen: WS })
    const [tcp, ws] = [`127.0.0.1:${await freePort()}`, `ws://127.0.0.1:${await freePort()}`]
    // AutoNAT would take any name but localhost for the node's public IP address.
    const { lookup } = dns
    mock.method(dns, 'lookup', (_: string, options: object, done: () => void) => lookup('127.0.0.1', options, done))
    const bootstrap = `ws://mesh.test:${portOf(seed.multiaddrs[0])}`
    await using hub = await createNode({ nat: true, listen: [tcp, ws], announce: [`${ws}/mesh`, tcp], bootstrap })
    await using hidden = await createNode({ ...added, listen: [], bootstrap: `${ws}/mesh` })
    await using plain = await createNode({ bootstrap: tcp })
    await Promise.all([seed, hub, hidden, plain].map((node) => node.ready({ peers: 3, timeout: 60_000 })))
    await assertEchoes(seed, hub, 3_000_000)
    await assertEchoes(plain, hidden)
  })
})
