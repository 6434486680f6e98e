import assert from 'node:assert/strict'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { createLibp2pNetwork, type Libp2pNetwork } from '../../src/network/network.ts'
import { defaultRelay } from '../../src/network/relay.ts'
import { LOOPBACK, Loopback, record, until } from './loopback.ts'

describe('a relay', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  const isRelayed = (network: Libp2pNetwork, relay: Libp2pNetwork) =>
    network.host
      .addresses()
      .some((address) => address.includes(`/p2p/${relay.host.peer}/p2p-circuit/p2p/${network.host.peer}`))

  it('carries channels between two nodes that listen nowhere', async () => {
    const relay = await loopback.start()
    const [a, b] = [await loopback.start([]), await loopback.start([])]
    for (const node of [a, b]) await node.host.dial(relay.host.addresses()[0]!)
    await until(() => isRelayed(b, relay))
    b.host.handle('/echo', (channel) => {
      channel.onBytes = (bytes) => void channel.write(bytes)
      channel.onClose = () => {}
    })
    a.host.learn(b.host.peer, b.host.addresses())
    const seen = record(await a.host.open(b.host.peer, '/echo'))
    assert.equal(seen.channel.peer, b.host.peer)
    assert.deepEqual([a.host.transportTo(b.host.peer), b.host.transportTo(a.host.peer)], ['relay', 'relay'])
    const [connection] = a.libp2p.getConnections(b.peerId)
    assert.equal(connection!.limits, undefined, 'no limit of data or time')
    assert.match(connection!.encryption ?? '', /noise/, 'encrypted end to end')
    // More than libp2p's default relay limit of 128 KiB.
    for (let i = 0; i < 16; i++) seen.channel.write(new Uint8Array(64 * 1024))
    await until(() => seen.bytes === 2 ** 20)
    await seen.channel.close()
  })

  it('grants reservations only to listed peers, and none if disabled', async () => {
    const [wanted, other] = await Promise.all([loadIdentity(), loadIdentity()])
    const relay = await loopback.start(LOOPBACK, {}, { relay: { ...defaultRelay, peers: [wanted.peer] } })
    const none = await loopback.start(LOOPBACK, {}, { relay: { ...defaultRelay, server: false } })
    const [a, b] = await Promise.all(
      [wanted, other].map((identity) => loopback.start([], {}, { identity, relay: { ...defaultRelay, server: false } }))
    )
    for (const node of [b!, a!]) {
      for (const { host } of [none, relay]) await node.host.dial(host.addresses()[0]!)
    }
    await until(() => isRelayed(a!, relay))
    // The other peer asked first, so it has its answer too.
    assert.deepEqual([b!.host.addresses(), isRelayed(a!, none)], [[], false])
  })

  it('closes a connection that exceeds its data limit', async () => {
    const relay = await loopback.start(LOOPBACK, {}, { relay: { ...defaultRelay, connectionBytes: 200_000 } })
    const [a, b] = [await loopback.start([]), await loopback.start([])]
    for (const node of [b, a]) await node.host.dial(relay.host.addresses()[0]!)
    await until(() => isRelayed(b, relay))
    b.host.handle('/sink', (channel) => void record(channel))
    a.host.learn(b.host.peer, b.host.addresses())
    const seen = record(await a.host.open(b.host.peer, '/sink'))
    for (let i = 0; i < 5; i++) seen.channel.write(new Uint8Array(64 * 1024))
    await until(() => seen.closes.length > 0)
    assert.ok(seen.closes[0] instanceof Error)
  })

  it('is not used if there is a direct connection', async () => {
    const relay = await loopback.start()
    const [a, b] = [await loopback.start(), await loopback.start()]
    for (const node of [a, b]) await node.host.dial(relay.host.addresses()[0]!)
    a.host.learn(b.host.peer, [`${relay.host.addresses()[0]}/p2p-circuit/p2p/${b.host.peer}`, ...b.host.addresses()])
    await a.host.dial(b.host.peer)
    assert.equal(a.host.transportTo(b.host.peer), 'tcp')
  })

  it('is reserved again after it returns', async () => {
    const identity = await loadIdentity()
    const start = async (listen: readonly string[]) => {
      const network = await createLibp2pNetwork({ identity, listen })
      loopback.nodes.push(network)
      await network.host.start()
      return network
    }
    const first = await start(LOOPBACK)
    const address = first.host.addresses()[0]!
    const node = await loopback.start([])
    await node.host.dial(address)
    await until(() => isRelayed(node, first))
    await first.host.stop()
    await until(() => !isRelayed(node, first))
    const second = await start([address.split('/p2p/')[0]!])
    await until(() => isRelayed(node, second))
  })
})
