import assert from 'node:assert/strict'
import type { Connection, Stream, StreamHandler } from '@libp2p/interface'
import { streamPair } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { loadIdentity } from '../../../src/network/crypto/identity.ts'
import type { DialOptions, NatComponents } from '../../../src/network/nat/components.ts'
import { HolePunching } from '../../../src/network/nat/hole-punching.ts'
import { MAX_ADDRESSES, NatStream, Punch, punchFields, readPunch } from '../../../src/network/nat/messages.ts'
import { ObservedAddresses } from '../../../src/network/nat/observed-addresses.ts'
import { until } from '../loopback.ts'

const victims = Array.from({ length: 50 }, (_, i) => multiaddr(`/ip4/55.0.0.${i + 1}/tcp/22`))

describe('making relayed connections direct', () => {
  const events = new EventTarget()
  const stopping = new AbortController()
  let dialled: Multiaddr[]
  let localPorts: (number | undefined)[]
  let announced: string[]
  let isRefused: boolean
  let handler: StreamHandler
  let punching: HolePunching
  let relayed: Connection

  beforeEach(async () => {
    dialled = []
    localPorts = []
    announced = []
    isRefused = false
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
        dial: (address: Multiaddr, { localPort }: DialOptions) => {
          dialled.push(address)
          localPorts.push(localPort)
          if (isRefused) return Promise.reject(new Error('refused'))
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
      announced.push(...readPunch(await exchange.read()).addresses.map(String))
      await exchange.write(punchFields(Punch.sync))
    })()
    await writing.catch(() => {})
    return far
  }

  /** Makes three failed attempts behind a NAT that maps port 40000 to `publicPort`. Returns their local ports. */
  async function failBehindNat(publicPort: number): Promise<unknown[]> {
    const remoteAddr = multiaddr('/ip4/55.1.0.1/tcp/1')
    const connection = { remoteAddr, direction: 'outbound', status: 'open', maConn: { socket: { localPort: 40_000 } } }
    const observedAddr = multiaddr(`/ip4/55.2.0.1/tcp/${publicPort}`)
    events.dispatchEvent(new CustomEvent('peer:identify', { detail: { connection, observedAddr } }))
    isRefused = true
    for (let attempt = 0; attempt < 3; attempt++) {
      const stream = await ask(relayed)
      await until(() => stream.writeStatus === 'closed')
    }
    return localPorts.filter((_, index) => index % MAX_ADDRESSES === 0)
  }

  it('retries from a new port if the NAT preserves ports', async () => {
    const ports = await failBehindNat(40_000)
    assert.deepEqual(
      ports.map((port) => port === 40_000),
      [true, false, false]
    )
    assert.deepEqual(
      announced,
      ports.map((port) => `/ip4/55.2.0.1/tcp/${port}`)
    )
  })

  it('retries from the mapped port if the NAT changes ports', async () => {
    assert.deepEqual(await failBehindNat(2_000), Array(3).fill(40_000))
    assert.deepEqual(announced, Array(3).fill('/ip4/55.2.0.1/tcp/2000'))
  })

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
