import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Connection } from '@libp2p/interface'
import { streamPair } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { loadIdentity } from '../../../src/network/crypto/identity.ts'
import { AutoNat } from '../../../src/network/nat/auto-nat.ts'
import type { NatComponents } from '../../../src/network/nat/components.ts'
import type { ReceivedDialBacks } from '../../../src/network/nat/dial-back.ts'
import { DIAL_REQUEST, Dialled, NatStream, Response, responseFields } from '../../../src/network/nat/messages.ts'
import { Loopback, until } from '../loopback.ts'

/** A connection to a fake AutoNAT server that reports success or failure once `ready` resolves. */
async function witness(dialled: number = Dialled.ok, ready = async () => {}): Promise<Connection> {
  const { peerId: remotePeer } = await loadIdentity()
  const newStream = async () => {
    const [near, far] = await streamPair()
    const exchange = new NatStream(far, AbortSignal.timeout(5_000))
    void exchange
      .read()
      .then(ready)
      .then(() => exchange.write(responseFields({ status: Response.ok, index: 0, dialled })))
    return near
  }
  return { remotePeer, direct: true, status: 'open', newStream } as unknown as Connection
}

describe('AutoNat', () => {
  const loopback = new Loopback()
  let events: EventTarget
  let autoNat: AutoNat

  beforeEach(() => {
    events = new EventTarget()
    mock.timers.enable({ apis: ['setInterval'] })
  })
  afterEach(async () => {
    autoNat.stop()
    mock.timers.reset()
    await loopback.stop()
  })

  it('advertises a confirmed address until it stops working, despite other observations', async () => {
    const { libp2p, host } = await loopback.start()
    const { addressManager } = (libp2p as unknown as { components: NatComponents }).components
    const seen = addressManager as unknown as { addObservedAddr(address: unknown): void }
    for (let port = 50_000; port < 50_020; port++) seen.addObservedAddr(multiaddr(`/ip4/55.0.0.1/udp/${port}/quic-v1`))
    const transportManager = { getAddrs: () => [multiaddr('/ip4/192.168.1.5/tcp/4001')] }
    const components = { events, addressManager, transportManager } as unknown as NatComponents
    autoNat = new AutoNat(components, { expect: () => {}, settle: () => true } as unknown as ReceivedDialBacks)
    autoNat.start()
    const meet = async (from: string): Promise<Connection> => {
      const connection = await witness()
      const detail = { connection, protocols: [DIAL_REQUEST], observedAddr: multiaddr(`/ip4/${from}/tcp/60000`) }
      events.dispatchEvent(new CustomEvent('peer:identify', { detail }))
      return connection
    }
    const told = (address: string): boolean => host.addresses().some((own) => own.startsWith(address))
    const { remotePeer } = await meet('55.0.0.1')
    await until(() => told('/ip4/55.0.0.1/tcp/4001'))

    // The router gets another address.
    events.dispatchEvent(new CustomEvent('peer:disconnect', { detail: remotePeer }))
    await meet('55.0.0.2')
    mock.timers.tick(900_000)
    await until(() => told('/ip4/55.0.0.2/tcp/4001') && !told('/ip4/55.0.0.1'))
    assert.ok(told('/ip4/127.0.0.1/tcp/'))
  })

  it('ignores a peer that observes a name', async () => {
    const { addressManager } = ((await loopback.start()).libp2p as unknown as { components: NatComponents }).components
    const transportManager = { getAddrs: () => [multiaddr('/ip4/192.168.1.5/tcp/4001')] }
    autoNat = new AutoNat({ events, addressManager, transportManager }, { expect: () => {}, settle: () => true })
    const verdict = new Promise((resolve) => (autoNat.onVerdict = resolve))
    const connection = await witness()
    for (const host of ['/dns/mesh.example.com', '/ip4/55.0.0.1']) {
      const detail = { connection, protocols: [DIAL_REQUEST], observedAddr: multiaddr(`${host}/tcp/443`) }
      events.dispatchEvent(new CustomEvent('peer:identify', { detail }))
    }
    assert.deepEqual((await verdict).addresses, ['/ip4/55.0.0.1/tcp/4001'])
  })

  it('keeps its verdict while probing again', async () => {
    const { addressManager } = ((await loopback.start()).libp2p as unknown as { components: NatComponents }).components
    const transportManager = { getAddrs: () => [multiaddr('/ip4/192.168.1.5/tcp/4001')] }
    const components = { events, addressManager, transportManager } as unknown as NatComponents
    autoNat = new AutoNat(components, { expect: () => {}, settle: () => true } as unknown as ReceivedDialBacks)
    autoNat.start()
    const verdicts: boolean[] = []
    autoNat.onVerdict = ({ reachable }) => verdicts.push(reachable)
    let answers = 0
    const gate = Promise.withResolvers<void>()
    const able = await witness(Dialled.ok, async () => {
      if (++answers > 1) await gate.promise
    })
    const unable = await witness(Dialled.failed)
    const meet = (connection: Connection): void => {
      const detail = { connection, protocols: [DIAL_REQUEST], observedAddr: multiaddr('/ip4/55.0.0.1/tcp/60000') }
      events.dispatchEvent(new CustomEvent('peer:identify', { detail }))
    }
    meet(able)
    await until(() => verdicts.length === 1)
    meet(unable)
    mock.timers.tick(900_000)
    await until(() => answers === 2)
    await new Promise((resolve) => setImmediate(resolve))
    gate.resolve()
    await new Promise((resolve) => setImmediate(resolve))
    assert.deepEqual(verdicts, [true])
  })
})
