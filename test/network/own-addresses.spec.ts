import assert from 'node:assert/strict'
import type { Libp2pEvents, Listener } from '@libp2p/interface'
import { TypedEventEmitter } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { OwnAddresses } from '../../src/network/own-addresses.ts'
import { LOOPBACK, Loopback, until } from './loopback.ts'

describe('the addresses of a host', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  it("use a relay's listen address and not its source port", async () => {
    const [relay, host] = [await loopback.start(), await loopback.start(LOOPBACK, {}, { nat: true })]
    // Its reservation is made over this connection.
    await relay.host.dial(host.host.addresses()[0]!)
    const circuits = (): string[] => host.host.addresses().filter((address) => address.includes('/p2p-circuit'))
    await until(() => circuits().length > 0)
    const [{ remoteAddr, direction }] = host.libp2p.getConnections() as [
      ReturnType<typeof host.libp2p.getConnections>[0]
    ]
    assert.equal(direction, 'inbound')
    assert.notEqual(String(remoteAddr), relay.host.addresses()[0])
    assert.deepEqual(circuits(), [`${relay.host.addresses()[0]}/p2p-circuit/p2p/${host.host.peer}`])
    assert.deepEqual(host.multiaddrs().map(String), host.host.addresses())
  })

  it('include public listen addresses without a dial-back', () => {
    const confirmed: string[] = []
    const events = new TypedEventEmitter<Libp2pEvents>()
    const addressManager = { confirmObservedAddr: (address: unknown) => confirmed.push(String(address)) }
    new OwnAddresses().service({ addressManager, events })
    const addresses = ['/ip4/55.1.2.3/tcp/4001', '/ip4/10.0.0.1/tcp/4001']
    const listener = { getAddrs: () => addresses.map((address) => multiaddr(address)) } as Partial<Listener> as Listener
    events.safeDispatchEvent('transport:listening', { detail: listener })
    assert.deepEqual(confirmed, addresses)
  })
})
