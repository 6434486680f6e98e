import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import type { HostLimits } from '../../src/network/limits.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { connect, Loopback, record, until } from './loopback.ts'

describe('QUIC under the host', () => {
  const loopback = new Loopback()
  const start = (limits: Partial<HostLimits> = {}): Promise<Libp2pNetwork> =>
    loopback.start(['/ip4/127.0.0.1/udp/0/quic-v1'], limits, { tcp: false, quic: true })
  afterEach(() => loopback.stop())

  it('can open and close a stream per request repeatedly [slow]', async () => {
    const [a, b] = [await start(), await start()]
    b.host.handle('/echo', (channel) => {
      channel.onBytes = (bytes) => {
        channel.write(bytes)
        void channel.close()
      }
      channel.onClose = () => {}
    })
    await a.host.dial(b.host.addresses()[0]!)
    for (let i = 0; i < 300; i++) {
      const seen = record(await a.host.open(b.host.peer, '/echo'))
      seen.channel.write(Uint8Array.of(i))
      await until(() => seen.closes.length > 0)
      assert.deepEqual([seen.closes, seen.pieces.map((piece) => piece[0])], [[undefined], [i % 256]])
    }
    const [connection] = a.libp2p.getConnections(b.peerId)
    await until(() => connection!.streams.every(({ protocol }) => protocol !== '/echo'))
  })

  it('is used only if TCP is unavailable, regardless of dial order', async () => {
    const listen = ['/ip4/127.0.0.1/tcp/0', '/ip4/127.0.0.1/udp/0/quic-v1']
    const both = () => loopback.start(listen, {}, { quic: true })
    const b = await both()
    const [tcp, quic] = ['/tcp/', '/quic-v1'].map((part) => b.host.addresses().find((one) => one.includes(part))!)
    const closed = tcp!.replace(/\/tcp\/\d+/, '/tcp/1')
    for (const [addresses, transport] of [
      [[quic!, tcp!], 'tcp'],
      [[tcp!, quic!], 'tcp'],
      [[quic!, closed], 'quic'],
      [[quic!], 'quic']
    ] as const) {
      const a = await both()
      await Promise.all(addresses.map((address) => a.host.dial(address)))
      assert.equal(a.host.transportTo(b.host.peer), transport, addresses.join())
    }
  })

  it('abandons a silent address at the dial timeout', async () => {
    const silent = createSocket('udp4').bind(0, '127.0.0.1')
    await once(silent, 'listening')
    const a = await start({ dialTimeout: 2_000, addressDialTimeout: 500 })
    const { peer } = await loadIdentity()
    a.host.learn(peer, [`/ip4/127.0.0.1/udp/${silent.address().port}/quic-v1`])
    // QUIC's own 30 s timeout would fail this test.
    await assert.rejects(a.host.open(peer, '/x', { transport: 'quic' }), { code: 'ERR_PEER_UNREACHABLE' })
    silent.close()
  })

  it('carries writes of any size and applies backpressure', async () => {
    const [a, b] = [await start(), await start()]
    const [near, far] = await connect(a, b, '/bulk')
    const sent = [1, 2 ** 18 - 1, 2 ** 18, 2 ** 18 + 1, 2 ** 20, 7].map((size, i) => new Uint8Array(size).fill(i + 1))
    for (const bytes of sent) near.channel.write(bytes)
    const total = Buffer.concat(sent)
    await until(() => far.bytes === total.length)
    assert.ok(Buffer.concat(far.pieces).equals(total))
    far.channel.pause()
    for (let i = 0; i < 16; i++) near.channel.write(new Uint8Array(2 ** 20))
    await Promise.all([a.host.stop(), b.host.stop()])
    assert.deepEqual([near.closes.length, far.closes.length], [1, 1])
  })
})
