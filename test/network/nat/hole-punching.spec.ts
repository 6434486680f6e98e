import assert from 'node:assert/strict'
import type { Connection, Stream, StreamHandler } from '@libp2p/interface'
import { streamPair } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { loadIdentity } from '../../../src/network/crypto/identity.ts'
import type { NatComponents } from '../../../src/network/nat/components.ts'
import { HolePunching } from '../../../src/network/nat/hole-punching.ts'
import { MAX_ADDRESSES, NatStream, Punch, punchFields } from '../../../src/network/nat/messages.ts'
import { ObservedAddresses } from '../../../src/network/nat/observed-addresses.ts'
import { until } from '../loopback.ts'

const victims = Array.from({ length: 50 }, (_, i) => multiaddr(`/ip4/55.0.0.${i + 1}/tcp/22`))

describe('making relayed connections direct', () => {
  const events = new EventTarget()
  const stopping = new AbortController()
  let dialled: Multiaddr[]
  let handler: StreamHandler
  let punching: HolePunching
  let relayed: Connection

  beforeEach(async () => {
    dialled = []
    const [own, peer, relay] = await Promise.all([loadIdentity(), loadIdentity(), loadIdentity()])
    const remoteAddr = multiaddr(`/ip4/55.1.0.1/tcp/1/p2p/${relay.peer}/p2p-circuit/p2p/${peer.peer}`)
    relayed = { remoteAddr, remotePeer: peer.peerId, direction: 'inbound', status: 'closed' } as Connection
    const components = {
      peerId: own.peerId,
      events,
      registrar: {
        handle: async (_: string, given: StreamHandler) => void (handler = given),
        unhandle: async () => {}
      },
      connectionManager: { getConnections: () => [] },
      transportManager: {
        dial: (address: Multiaddr) => {
          dialled.push(address)
          return new Promise((_, reject) => stopping.signal.addEventListener('abort', reject))
        }
      }
    } as unknown as NatComponents
    punching = new HolePunching(components, new ObservedAddresses(components.events))
    await punching.start()
  })
  afterEach(() => punching.stop())
  after(() => stopping.abort())

  /** Sends a request with the maximum number of addresses, and resolves with the responder's stream. */
  async function ask(connection: Connection): Promise<Stream> {
    const [near, far] = await streamPair()
    void handler(far, connection)
    const exchange = new NatStream(near, AbortSignal.timeout(5_000))
    const writing = (async () => {
      await exchange.write(punchFields(Punch.connect, victims))
      await exchange.read()
      await exchange.write(punchFields(Punch.sync))
    })()
    await writing.catch(() => {})
    return far
  }

  it('handles one request per peer at a time', async () => {
    await ask(relayed)
    await until(() => dialled.length > 0)
    assert.equal((await ask(relayed)).status, 'aborted')
    assert.equal(dialled.length, MAX_ADDRESSES)
  })

  it('does not dial for a directly connected peer', async () => {
    const direct = { ...relayed, remoteAddr: multiaddr('/ip4/55.1.0.2/tcp/4001') } as Connection
    assert.equal((await ask(direct)).status, 'aborted')
    assert.deepEqual(dialled, [])
  })
})
