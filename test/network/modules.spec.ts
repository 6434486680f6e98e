import assert from 'node:assert/strict'
import { quic } from '@chainsafe/libp2p-quic'
import { type PeerDiscoveryEvents, TypedEventEmitter } from '@libp2p/interface'
import { webSockets } from '@libp2p/websockets'
import { createNode } from '../../src/index.ts'
import { transportOf } from '../../src/network/dialing/transports.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { LIBRARY } from '../kit/entry-points.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { needs } from '../kit/programs.ts'
import { Loopback } from './loopback.ts'

const WS = ['/ip4/127.0.0.1/tcp/0/ws']

describe('additional libp2p modules', () => {
  const modules = { transports: [webSockets()] }
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  it('carry small and large requests over WebSockets in a private network', async () => {
    const options = {
      listen: WS,
      transports: { tcp: false },
      libp2p: modules,
      privateNetwork: makeSwarmKey(),
      compression: false
    }
    await using server = await createNode(options)
    await server.agent('echo', { handle: { echo: ({ data }) => data } })
    await using client = await createNode({ ...options, bootstrap: server.multiaddrs })
    await client.ready()
    const caller = await client.agent('caller')
    for (const text of ['hello', 'abc'.repeat(300_000)]) {
      assert.equal((await caller.request('echo', text, { type: 'echo' })).data, text)
    }
    await server.agent('sink', { receive: () => {} })
    assert.equal((await caller.send('sink', 1, { delivery: 'at-least-once' })).transport, 'ws')
    for (const node of [client, server])
      assert.deepEqual(
        node.peers().map(({ transport }) => transport),
        ['ws']
      )
    const stranger = await loopback.start([], { dialTimeout: 1_000 }, { modules })
    await assert.rejects(stranger.host.dial(String(server.multiaddrs[0])), { code: 'ERR_PEER_UNREACHABLE' })
  })

  it('are named after the last transport protocol of their address', () => {
    const peer = '/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA'
    const names = {
      '/dns4/ws/tcp/1': 'tcp',
      '/ip6zone/eth0/ip6/fe80::1/udp/1/quic-v1': 'quic',
      '/dnsaddr/a.example': 'tcp',
      '/dns4/a.example/tcp/443/tls/sni/a.example/ws': 'ws',
      '/dns4/a.example/tcp/443/wss': 'wss',
      '/ip4/10.0.0.1/udp/1/quic-v1/webtransport': 'webtransport',
      [`/ip4/10.0.0.1/tcp/1/ws${peer}/p2p-circuit`]: 'relay',
      [`/ip4/10.0.0.1/tcp/1${peer}/p2p-circuit/webrtc`]: 'webrtc'
    }
    for (const [address, name] of Object.entries(names)) {
      assert.deepEqual([transportOf(address), transportOf(address + peer)], [name, name], address)
    }
  })

  it('follow the connection rules in both directions', async () => {
    const open = await loopback.start(WS, {}, { modules })
    const { host, gate } = await loopback.start(WS, {}, { modules, gate: { deny: ['127.0.0.0/8'] } })
    const byName = open.host.addresses()[0]!.replace('/ip4/127.0.0.1', '/dns4/localhost')
    await assert.rejects(open.host.dial(host.addresses()[0]!), { code: 'ERR_PEER_UNREACHABLE' })
    await assert.rejects(host.dial(byName), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(host.dial(byName.replace('/ws/', '/wss/')), { code: 'ERR_FORBIDDEN' })
    gate!.use({ ...gate!.rules, deny: [] })
    assert.equal(await host.dial(byName), open.host.peer)
    gate!.use({ ...gate!.rules, deny: ['127.0.0.1'] })
    assert.deepEqual(host.connections(open.host.peer), [])
  })

  it('cannot bypass the key of a private network', async () => {
    const listen = ['/ip4/127.0.0.1/udp/0/quic-v1']
    const keyed = await loopback.start(
      listen,
      {},
      { modules: { transports: [quic()] }, privateNetwork: makeSwarmKey() }
    )
    const stranger = await loopback.start(listen, {}, { quic: true })
    keyed.host.handle('/test', () => {})
    await assert.rejects(keyed.host.dial(stranger.host.addresses()[0]!), /does not support privateNetwork/)
    await assert.rejects(
      stranger.host.dial(keyed.host.addresses()[0]!).then((peer) => stranger.host.open(peer, '/test'))
    )
    assert.deepEqual(keyed.host.connected(), [])
  })

  it('start and stop with the node', async () => {
    const calls: string[] = []
    const service = { start: () => calls.push('start'), stop: () => calls.push('stop') }
    await using node = await createNode({ libp2p: { services: { custom: () => service } } })
    assert.equal(node.libp2p.services.custom, service)
    await node.stop()
    assert.deepEqual(calls, ['start', 'stop'])
  })

  it('are validated', async () => {
    for (const name of ['dht', 'connectionGater']) {
      const details = { key: `libp2p.services.${name}` }
      await assert.rejects(createNode({ libp2p: { services: { [name]: () => ({}) } } }), {
        code: 'ERR_CONFIG',
        details
      })
    }
    for (const libp2p of [{ transports: [webSockets] }, { peerDiscovery: [webSockets()] }, { transports: ['ws'] }]) {
      await assert.rejects(createNode({ libp2p: libp2p as never }), {
        code: 'ERR_CONFIG',
        message: /^libp2p\.\w+\[0\]/
      })
    }
    await assert.rejects(createNode({ listen: ['/ip4/127.0.0.1/udp/0'], libp2p: modules }), { code: 'ERR_LISTEN' })
  })

  it('join a peer that was discovered before the start', async () => {
    await using seed = await createNode()
    const source = new TypedEventEmitter<PeerDiscoveryEvents>()
    await using node = await createNode({ libp2p: { peerDiscovery: [() => source] }, start: false })
    source.safeDispatchEvent('peer', { detail: { id: seed.libp2p.peerId, multiaddrs: seed.libp2p.getMultiaddrs() } })
    await node.start()
    await node.ready()
    assert.equal(node.peers().length, 1)
  })

  needs('ip').it('form a mesh by mDNS [slow]', async function () {
    if (!(await Namespaces.allowed())) this.skip()
    // The namespaces have no link to the machine's network, so multicast stays inside them.
    await using spaces = new Namespaces()
    await spaces.addSwitch('lan')
    await spaces.add('host')
    await spaces.plug('host', 'eth0', '10.0.0.1/24', 'lan')
    await spaces.ip('host', 'route add 224.0.0.0/4 dev eth0')
    const program = `
      import assert from 'node:assert/strict'
      import { mdns } from '${import.meta.resolve('@libp2p/mdns')}'
      import { createNode } from '${LIBRARY}'
      const options = { listen: ['10.0.0.1:0'], libp2p: { peerDiscovery: [mdns({ interval: 200 })] } }
      const closed = await createNode({ ...options, security: { connections: { deny: ['10.0.0.0/24'] } } })
      const nodes = [await createNode(options), await createNode(options)]
      await Promise.all(nodes.map((node) => node.ready({ timeout: 40_000 })))
      assert.deepEqual([closed, ...nodes].map((node) => node.peers().length), [0, 1, 1])
      await Promise.all([closed, ...nodes].map((node) => node.stop()))`
    await spaces.exec('host', process.execPath, '--input-type=module', '-e', program)
  })
})
