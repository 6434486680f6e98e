import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { mock } from 'node:test'
import { multiaddr } from '@multiformats/multiaddr'
import { CONNECTION_CHECK, NO_COUNT } from '../../protocols/connection-check/constants.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { LOOPBACK, Loopback, record, until } from './loopback.ts'
import { type Router, routerTo } from './router.ts'

const QUIC = '/ip4/127.0.0.1/udp/0/quic-v1'

describe('a connection that a router has forgotten', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  const addressOf = ({ host }: Libp2pNetwork, part = '/tcp/') => host.addresses().find((each) => each.includes(part))!
  const reserved = (node: Libp2pNetwork) => until(() => addressOf(node, 'p2p-circuit') !== undefined)

  async function restart(router: Router, home: Libp2pNetwork, address = router.address): Promise<void> {
    const closed = once(home.libp2p, 'peer:disconnect')
    router.forget()
    await closed
    await home.host.dial(address)
  }

  for (const variant of ['built-in', 'stock', 'over QUIC', 'without the protocol'] as const) {
    it(`gives way to the host's new connection: ${variant}`, async () => {
      const quic = variant === 'over QUIC'
      const options = { quic, implementation: variant === 'stock' ? variant : undefined }
      const listen = quic ? [...LOOPBACK, QUIC] : LOOPBACK
      const limits = { failureTimeout: 300 }
      const [cloud, home] = [await loopback.start(listen, limits, options), await loopback.start(listen, {}, options)]
      if (variant === 'without the protocol') await home.libp2p.unhandle(CONNECTION_CHECK)
      using router = await routerTo(addressOf(cloud))
      home.host.handle('/test', record)
      await home.host.dial(router.address)
      await until(() => cloud.host.isConnected(home.host.peer))
      for (let restarts = variant === 'built-in' ? 3 : 1; restarts > 0; restarts--) {
        await restart(router, home, quic ? addressOf(cloud, 'quic') : router.address)
        const channel = await cloud.host.open(home.host.peer, '/test')
        assert.equal(channel.transport, quic ? 'quic' : 'tcp')
        assert.equal(cloud.host.connections(home.host.peer).length, 1)
      }
    })
  }

  it('is found without a redial, and its broadcasts and reservation move to the other connection', async () => {
    const limits = { failureTimeout: 500 }
    const [cloud, home] = [await loopback.start(LOOPBACK, limits), await loopback.start([], limits)]
    using router = await routerTo(addressOf(cloud))
    for (const { broadcast } of [cloud, home]) broadcast.join('before')
    await home.host.dial(router.address)
    await reserved(home)
    await until(() => [cloud, home].every(({ broadcast }) => broadcast.subscribers('before').length === 1))
    const identified = Promise.all([cloud, home].map(({ libp2p }) => once(libp2p, 'peer:identify')))
    const second = await home.libp2p.dial(multiaddr(addressOf(cloud)), { force: true })
    await identified
    router.forget({ silent: true })
    await until(() => [cloud, home].every(({ libp2p }) => libp2p.getConnections().length === 1))
    assert.equal(second.status, 'open')
    cloud.broadcast.join('after')
    await until(() => home.broadcast.subscribers('after').length === 1)
    await reserved(home)
  })

  it("does not keep a relay's other clients from the host, nor does its silent address", async () => {
    const relay = await loopback.start(LOOPBACK, { failureTimeout: 500 })
    const [home, third] = [await loopback.start([]), await loopback.start([])]
    using router = await routerTo(addressOf(relay))
    home.host.handle('/test', record)
    await home.host.dial(router.address)
    await third.host.dial(addressOf(relay))
    await reserved(home)
    await third.host.dial(addressOf(home, 'p2p-circuit'))
    const before = record(await third.host.open(home.host.peer, '/test'))
    const silent = createServer((socket) => socket.unref().on('error', () => {})).unref()
    await once(silent.listen(0, '127.0.0.1'), 'listening')
    third.host.learn(home.host.peer, [`/ip4/127.0.0.1/tcp/${(silent.address() as AddressInfo).port}`])
    await restart(router, home)
    await until(() => before.closes.length === 1)
    assert.equal((await third.host.open(home.host.peer, '/test')).transport, 'relay')
    silent.close()
  })

  it('is sought without new streams while all connections answer, and is still found', async () => {
    const limits = { failureTimeout: 300 }
    const [cloud, home] = [await loopback.start(LOOPBACK, limits), await loopback.start(LOOPBACK)]
    using router = await routerTo(addressOf(cloud))
    await home.host.dial(router.address)
    await home.libp2p.dial(multiaddr(addressOf(cloud)), { force: true })
    await until(() => cloud.libp2p.getConnections().length === 2)
    const { muxer } = cloud.libp2p.getConnections()[0] as unknown as { muxer: { echo(): Promise<object> } }
    const pings = mock.method(muxer, 'echo')
    await until(() => pings.mock.callCount() >= 2)
    router.forget({ silent: true })
    await until(() => cloud.libp2p.getConnections().length === 1)
  })

  it('is not disowned by a process that never had it', async () => {
    const [a, b] = await loopback.startMany(2)
    const answer = record(await b!.host.open(a!.host.peer, CONNECTION_CHECK))
    await until(() => answer.closes.length === 1)
    assert.deepEqual([...answer.pieces[0]!], [NO_COUNT])
  })
})
