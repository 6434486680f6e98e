import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mock } from 'node:test'
import type { CircuitRelayService } from '@libp2p/circuit-relay-v2'
import type { PeerId } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { MAX_HOST_RECORD_LIFETIME } from '../../protocols/directory/constants.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { defaultRelay } from '../../src/network/relay.ts'
import type { StorePruner, StorePrunerComponents } from '../../src/network/store-pruner.ts'
import { systemClock } from '../../src/system/clock.ts'
import { LOOPBACK, Loopback, until } from './loopback.ts'

const sweepAfter = ({ libp2p }: Libp2pNetwork, ms: number): Promise<void> =>
  (libp2p.services['pruner'] as StorePruner).sweep(systemClock.monotonic() + ms)

async function storedValues({ libp2p }: Libp2pNetwork, prefix: string): Promise<Uint8Array[]> {
  const { datastore } = (libp2p as unknown as { components: StorePrunerComponents }).components
  const values: Uint8Array[] = []
  for await (const { value } of datastore.query({ prefix })) values.push(value)
  return values
}

describe('libp2p state of departed peers', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  it('is pruned, except for connected peers and the 128 most recent, while members keep their addresses', async () => {
    const [node, connected] = (await loopback.startMany(2)) as [Libp2pNetwork, Libp2pNetwork]
    const { peerStore } = node.libp2p
    await until(() => peerStore.has(connected.peerId))
    const multiaddrs = [multiaddr(connected.host.addresses()[0]!.split('/p2p/')[0])]
    const peers: PeerId[] = []
    for (let i = 0; i < 140; i++) peers.push((await loadIdentity()).peerId)
    for (const peer of peers) await peerStore.merge(peer, { multiaddrs })
    node.host.memberAddresses = (peer) => (peer === String(peers[0]) ? multiaddrs.map(String) : undefined)

    await sweepAfter(node, 0)
    assert.equal((await peerStore.all()).length, 141)
    await sweepAfter(node, 61_000)
    const kept = (await peerStore.all()).map(({ id }) => String(id))
    assert.deepEqual(kept.sort(), [connected.peerId, ...peers.slice(-128)].map(String).sort())
    assert.deepEqual(node.host.offers(String(peers[1])), [])
    assert.deepEqual(node.host.offers(String(peers[0])), ['tcp'])
  })

  it('is not created for a member until it is dialled, at the addresses of its current record', async () => {
    const [node, member] = [await loopback.start(LOOPBACK), await loopback.start(LOOPBACK)]
    let addresses = ['nonsense', '/ip4/127.0.0.1/udp/1/quic-v1']
    node.host.memberAddresses = (peer) => (peer === member.host.peer ? addresses : undefined)
    const known = await node.libp2p.peerStore.getInfo(member.peerId)
    assert.deepEqual(known.multiaddrs.map(String), [addresses[1]])
    addresses = ['nonsense', ...member.host.addresses()]
    assert.deepEqual(node.host.offers(member.host.peer), ['tcp'])
    assert.deepEqual(await node.libp2p.peerStore.all(), [])
    assert.equal(await node.host.dial(member.host.peer), member.host.peer)
  })

  it('keeps the last announced addresses of a contact that has left the view', async () => {
    const [node, member] = (await loopback.startMany(2)) as [Libp2pNetwork, Libp2pNetwork]
    const stored = async (): Promise<string[]> =>
      (await node.libp2p.peerStore.getInfo(member.peerId)).multiaddrs.map(String)
    await until(() => node.libp2p.peerStore.has(member.peerId))
    const announced = '/ip4/127.0.0.1/udp/1/quic-v1'
    node.host.memberAddresses = () => [announced]
    await node.libp2p.hangUp(member.peerId)
    await new Promise(setImmediate)
    node.host.memberAddresses = () => undefined
    assert.ok((await stored()).includes(announced))
  })

  it('has the addresses and services of a peer, but not the names of its link protocols', async () => {
    const [node, peer] = [await loopback.start(LOOPBACK), await loopback.start(LOOPBACK)]
    peer.host.handle('/phoenix/example/1.0.0', () => {})
    await peer.libp2p.handle('/application/1.0.0', () => {})
    await Promise.all([once(node.libp2p, 'peer:identify'), node.host.dial(peer.host.addresses()[0]!)])
    const { protocols, addresses, metadata } = await node.libp2p.peerStore.get(peer.peerId)
    assert.deepEqual(
      peer.libp2p.getProtocols().filter((name) => !protocols.includes(name)),
      ['/phoenix/example/1.0.0']
    )
    assert.deepEqual(
      addresses.map(({ multiaddr, isCertified }) => [`${multiaddr}/p2p/${peer.peerId}`, isCertified]),
      [[peer.host.addresses()[0], true]]
    )
    assert.equal(Buffer.from(metadata.get('ProtocolVersion')!).toString(), 'ipfs/0.1.0')
  })

  it('loses DHT records once they have expired', async () => {
    const nodes = (await loopback.startMany(2)) as [Libp2pNetwork, Libp2pNetwork]
    for (const { routing } of nodes) routing.validate('/test/', async () => true)
    const [holder, writer] = nodes
    await until(async () => (await writer.routing.put('/test/key', Uint8Array.of(1))) > 0)
    await sweepAfter(holder, MAX_HOST_RECORD_LIFETIME / 2)
    assert.equal((await storedValues(holder, '/dht/record')).length, 1)
    await sweepAfter(holder, MAX_HOST_RECORD_LIFETIME + 1)
    assert.deepEqual(await storedValues(holder, '/dht/record'), [])
  })

  it('holds no views into pooled buffers', async () => {
    const [node, peer] = (await loopback.startMany(2)) as [Libp2pNetwork, Libp2pNetwork]
    await until(() => node.libp2p.peerStore.has(peer.peerId))
    const { remotePeer, remoteAddr } = node.libp2p.getConnections()[0]!
    const held = [remotePeer.toMultihash().digest, remotePeer.publicKey!.raw, ...(await storedValues(node, '/peers'))]
    assert.equal(String(multiaddr(remoteAddr.bytes)), String(remoteAddr))
    for (const bytes of [...held, remoteAddr.bytes]) assert.equal(bytes.buffer.byteLength, bytes.length)
  })

  it('has no reservation timer once the relay has stopped', async () => {
    const [relay, visitor] = [await loopback.start(LOOPBACK), await loopback.start([])]
    const { reservations } = relay.libp2p.services['relay'] as CircuitRelayService
    await visitor.host.dial(relay.host.addresses()[0]!)
    await until(() => reservations.has(visitor.peerId))
    const clear = mock.method(reservations.get(visitor.peerId)!.signal, 'clear')
    await relay.host.stop()
    assert.ok(clear.mock.callCount() > 0)
  })

  it('does not use up relay reservations', async () => {
    const relay = await loopback.start(LOOPBACK, {}, { relay: { ...defaultRelay, reservations: 1 } })
    const { reservations } = relay.libp2p.services['relay'] as CircuitRelayService
    for (let i = 0; i < 2; i++) {
      const visitor = await loopback.start([])
      await visitor.host.dial(relay.host.addresses()[0]!)
      await until(() => reservations.has(visitor.peerId))
      await visitor.host.stop()
      await until(() => reservations.size === 0)
    }
  })
})
