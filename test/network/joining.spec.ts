import assert from 'node:assert/strict'
import dns from 'node:dns'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { mock } from 'node:test'
import { webSockets } from '@libp2p/websockets'
import { multiaddr } from '@multiformats/multiaddr'
import fc from 'fast-check'
import { createNode, type Node } from '../../src/index.ts'
import { parseAddresses } from '../../src/membership/bootstrap.ts'
import { expandHostPort } from '../../src/network/dialing/host-port.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { until } from '../kit/until.ts'
import { Loopback } from './loopback.ts'
import { routerTo } from './router.ts'

const portOf = (address: unknown): number => Number(String(address).split('/')[4])

/** Resolves `mesh.test` to `ips`, and no other name. */
function mockDns(ips: string[]): void {
  const { lookup } = dns
  mock.method(dns, 'lookup', (host: string, options: object, done: () => void) => {
    if (host.startsWith('127.')) lookup(host, options, done)
    else if (host === 'mesh.test')
      process.nextTick(
        done,
        null,
        ips.map((address) => ({ address, family: 4 }))
      )
    else process.nextTick(done, new Error(`getaddrinfo ENOTFOUND ${host}`))
  })
}

/** A port that refuses connections. */
async function closedPort(): Promise<number> {
  await using server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

/** The message of a `ready()` timeout, once every bootstrap dial has ended. */
async function explanation(node: Node, peers = 1): Promise<string> {
  let message = ''
  await until('the dials to end', async () => {
    message = await node.ready({ peers, timeout: 20 }).then(String, (error) => `${error.code} ${error.message}`)
    return !message.includes(' yet')
  })
  return message
}

describe('joining a mesh', () => {
  const loopback = new Loopback()
  afterEach(async () => {
    await loopback.stop()
    mock.restoreAll()
  })

  it('accepts host:port in options and files', () => {
    const given = ['127.0.0.1:1', '[::1]:2', 'my_seed-0.svc:3']
    const expected = ['/ip4/127.0.0.1/tcp/1', '/ip6/::1/tcp/2', '/dns/my_seed-0.svc/tcp/3']
    for (const key of ['listen', 'announce', 'bootstrap'] as const)
      assert.deepEqual(resolveConfig({ [key]: given })[key], expected)
    assert.deepEqual(parseAddresses(given.join('\r\n')), expected)
    for (const file of ['peers.txt', 'C:\\peers', './a:1'])
      assert.equal(resolveConfig({ bootstrap: file }).bootstrapFile, file)
  })

  it('expands any text to a valid multiaddr or leaves it unchanged', () => {
    fc.assert(
      fc.property(
        fc.oneof(
          fc.string(),
          fc.domain(),
          fc.ipV4Extended(),
          fc.ipV6().map((ip) => `[${ip}]`)
        ),
        fc.nat(70_000),
        (host, port) => {
          const expanded = expandHostPort(`${host}:${port}`)
          return expanded === `${host}:${port}` || portOf(multiaddr(expanded)) === port
        }
      )
    )
  })

  it('rejects mistyped addresses', () => {
    for (const bootstrap of ['seed:70000', 'seed:', ':4001', '1.2.3.400:1', '127.0.0.1', 'tcp://seed:1', 'a:1;b:2']) {
      assert.throws(() => resolveConfig({ bootstrap }), { code: 'ERR_CONFIG', details: { key: 'bootstrap' } })
    }
    for (const address of ['0.0.0.0:1', '[::]:1', 'seed:0', '/dns/seed', 'seed']) {
      assert.throws(() => resolveConfig({ announce: [address] }), {
        code: 'ERR_CONFIG',
        details: { key: 'announce[0]' }
      })
    }
    for (const quic of [false, undefined]) {
      assert.throws(() => resolveConfig({ listen: ['seed'], transports: { tcp: false, quic } }), { code: 'ERR_CONFIG' })
    }
  })

  it('listens and joins by name', async () => {
    await using seed = await createNode({ listen: ['localhost:0'] })
    await using node = await createNode({ bootstrap: `localhost:${portOf(seed.multiaddrs[0])}/p2p/${seed.peerId}` })
    await node.ready()
    assert.equal(node.peers().length, 1)
  })

  for (const [suffix, options] of [
    ['tcp/0', {}],
    ['udp/0/quic-v1', { quic: true }],
    ['tcp/0/ws', { modules: { transports: [webSockets()] } }]
  ] as const) {
    it(`finds each peer behind one name over ${suffix}`, async () => {
      const first = await loopback.start([`/ip4/127.0.0.2/${suffix}`], {}, options)
      const rest = suffix.replace('0', String(portOf(first.host.addresses()[0])))
      const second = await loopback.start([`/ip4/127.0.0.3/${rest}`], {}, options)
      const client = await loopback.start([`/ip4/127.0.0.4/${rest}`], {}, options)
      mockDns(['127.0.0.4', '127.0.0.2', '127.0.0.3'])
      for (const { host } of [second, first]) {
        assert.equal(await client.host.dial(`/dns4/mesh.test/${rest}/p2p/${host.peer}`), host.peer)
      }
    })
  }

  it('makes one connection to a name with many silent addresses [slow]', async () => {
    using stack = new DisposableStack()
    const port = await closedPort()
    const ips = Array.from({ length: 14 }, (_, i) => `127.0.0.${i + 2}`)
    const server = await loopback.start(ips.slice(0, 2).map((ip) => `/ip4/${ip}/tcp/${port}`))
    for (const ip of ips.slice(2)) {
      const silent = createServer((socket) => socket.on('error', () => {}).resume()).listen(port, ip)
      stack.defer(() => silent.close())
    }
    mockDns(ips)
    for (const suffix of ['', `/p2p/${server.host.peer}`, '']) {
      const { host } = await loopback.start([])
      assert.equal(await host.dial(`/dns4/mesh.test/tcp/${port}${suffix}`), server.host.peer)
      assert.equal(host.connections(server.host.peer).length, 1)
    }
  })

  for (const [title, count, hasId] of [
    ['with', 30, true],
    ['without', 12, false]
  ] as const) {
    it(`passes silent bootstrap addresses ${title} a peer ID [slow]`, async () => {
      using stack = new DisposableStack()
      // No dial times out before `ready()` does.
      const limits = { failureTimeout: 10_000 }
      await using seed = await createNode({ limits })
      const routers = await Promise.all(Array.from({ length: count }, () => routerTo(`${seed.multiaddrs[0]}`)))
      // Only the address that is dialled last works.
      const isDown = { get: () => routers.some(({ accepted }) => accepted === 0) }
      for (const router of routers) Object.defineProperty(stack.use(router), 'isDown', isDown)
      const bootstrap = routers.map(({ address }) => (hasId ? address : address.split('/p2p/')[0]!))
      await using node = await createNode({ bootstrap, limits })
      await node.ready({ timeout: 19_000 })
    })
  }

  it('joins all separate hosts behind a name that also lists the node itself', async () => {
    await using first = await createNode({ listen: ['127.0.0.2:0'] })
    const port = portOf(first.multiaddrs[0])
    await using second = await createNode({ listen: [`127.0.0.3:${port}`] })
    mockDns(['127.0.0.4', '127.0.0.2', '127.0.0.3'])
    await using node = await createNode({ listen: [`127.0.0.4:${port}`], bootstrap: `mesh.test:${port}` })
    await Promise.all([first, second, node].map((each) => each.ready({ peers: 2 })))
    assert.match(await explanation(node, 3), /2 of 3 peers.*own address.*joined.*joined/)
  })

  it('explains each failed bootstrap address in a ready() timeout', async () => {
    mockDns([])
    await using open = await createNode()
    await using keyed = await createNode({ privateNetwork: makeSwarmKey() })
    const port = await closedPort()
    for (const [bootstrap, expected] of [
      [[], /^ERR_TIMEOUT ready\(\) timed out after 20 ms with 0 of 1 peers.*no bootstrap addresses/],
      [`127.0.0.1:${port}`, new RegExp(`tcp/${port}: the connection was refused`)],
      ['missing.test:1', /missing\.test.*does not resolve/],
      ['missing-peers.txt', /missing-peers\.txt cannot be read/],
      [`/ip4/127.0.0.1/udp/${port}/quic-v1`, /no enabled transport/],
      [`127.0.0.1:${portOf(open.multiaddrs[0])}/p2p/${keyed.peerId}`, /different peer ID/],
      [keyed.multiaddrs, /privateNetwork/]
    ] as const) {
      await using node = await createNode({ bootstrap, limits: { failureTimeout: 1_000 } })
      await until(`${expected}`, async () => expected.test(await explanation(node)), 30_000)
    }
  })

  it('advertises only the announced address, and is dialled there', async () => {
    const inner = await closedPort()
    let forwarded = 0
    await using mapping = createServer((socket) => {
      forwarded++
      const target = connect(inner, '127.0.0.1').on('error', () => socket.destroy())
      socket
        .on('error', () => target.destroy())
        .pipe(target)
        .pipe(socket)
    }).listen(0, '127.0.0.1')
    await once(mapping, 'listening')
    const { port } = mapping.address() as AddressInfo
    await using seed = await createNode({ listen: [`127.0.0.1:${inner}`], announce: [`127.0.0.1:${port}`] })
    assert.deepEqual(seed.multiaddrs.map(String), [`/ip4/127.0.0.1/tcp/${port}/p2p/${seed.peerId}`])
    await using node = await createNode({ bootstrap: seed.multiaddrs })
    await node.ready()
    assert.ok(forwarded > 0)
  })

  it('counts a peer that is reachable only through another node', async () => {
    await using seed = await createNode()
    const options = { bootstrap: seed.multiaddrs, announce: [`127.0.0.1:${await closedPort()}`] }
    await using a = await createNode(options)
    await using b = await createNode(options)
    await Promise.all([a.ready({ peers: 2 }), b.ready({ peers: 2 })])
    await b.agent('worker', { receive: () => {} })
    const sender = await a.agent('sender')
    assert.equal((await sender.send('worker', 1)).route, 'relayed')
  })
})
