import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { connect } from 'node:net'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import type { Node, NodeEvent } from '../../src/index.ts'
import { connections } from '../kit/floods/connections.ts'
import { handshakes } from '../kit/floods/handshakes.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'
import { connectRawPeer, RawPeer } from '../kit/raw-peer.ts'
import { type Recording, record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

/** Counts the sockets that servers in this process accept. */
class Sockets implements Disposable {
  count = 0
  readonly #made = () => void this.count++

  constructor() {
    subscribe('net.server.socket', this.#made)
  }

  [Symbol.dispose](): void {
    unsubscribe('net.server.socket', this.#made)
  }
}

describe('attack: unwanted connections [slow]', () => {
  let mesh: Mesh<[object, object]>
  let node: Node
  let other: Node
  let events: Recording<NodeEvent>

  const port = (): number => Number(String(node.multiaddrs[0]).split('/')[4])
  const refused = (code: string): boolean =>
    events.all.some(
      (event) =>
        event.kind === 'refused' && 'protocol' in event && event.protocol === 'connection' && event.code === code
    )

  beforeEach(async () => {
    // Loopback has no connection limits by default.
    mesh = await meshOf(
      { security: { connections: { unlimited: [], handshakes: 8, perSecond: 1, perPeer: 2, refusals: 20 } } },
      {}
    )
    node = mesh.nodes[0]
    other = mesh.nodes[1]
    events = record(node.events())
  })
  afterEach(() => mesh[Symbol.asyncDispose]())

  it('limits pending handshakes per address and refuses the rest unread', async () => {
    await using flood = await handshakes(String(node.multiaddrs[0]))
    await withHonestTraffic(other, node, async () => {
      for (let i = 0; i < 100; i++) await flood.stroke()
      await until('the surplus to be refused', () => node.counters().connectionsRefused >= 80)
    })
    assert(refused('ERR_LIMIT'))
    assert(events.all.filter(({ kind }) => kind === 'refused').length < 20, 'a flood produces few events')
  })

  it('limits connections per subnet and creates no socket for the rest', async () => {
    await using flood = await connections(String(node.multiaddrs[0]))
    const began = performance.now()
    using sockets = new Sockets()
    await withHonestTraffic(other, node, async () => {
      await until('a thousand to be refused', async () => {
        await flood.stroke()
        return node.counters().connectionsRefused >= 1_000
      })
    })
    assert(refused('ERR_LIMIT'))
    // Four times the limit per address, which is a burst of 8 and 1 per second.
    const seconds = (performance.now() - began) / 1_000
    assert(sockets.count <= 4 * (8 + seconds + 1), `${sockets.count} sockets in ${seconds} s`)
  })

  it('creates no socket for a client that has already disconnected', async () => {
    using sockets = new Sockets()
    await withHonestTraffic(other, node, async () => {
      // This process accepts nothing meanwhile.
      const leave = `for (let i = 0; i < 20; i++) {
        const socket = require('node:net').connect(${port()}, '127.0.0.1', () => socket.resetAndDestroy())
      }`
      execFileSync(process.execPath, ['--eval', leave])
    })
    assert.equal(sockets.count, 0)
  })

  it('closes and refuses the connections of a peer denied at run time', async () => {
    await using stranger = await connectRawPeer(node)
    await withHonestTraffic(other, node, async () => {
      node.gate.use({ deny: [stranger.peer], unlimited: ['127.0.0.1'] })
      await until('the connection to end', () => stranger.connection.status !== 'open')
      await stranger.libp2p.dial(node.multiaddrs[0]!).catch(() => {})
      await until('the next to be refused', () => refused('ERR_FORBIDDEN'))
      assert.deepEqual(node.libp2p.getConnections(stranger.libp2p.peerId), [])
    })
  })

  it('refuses a denied subnet before the handshake', async () => {
    node.gate.use({ deny: ['127.0.0.0/8'], unlimited: [] })
    const socket = connect(port(), '127.0.0.1')
    let heard = 0
    socket.on('data', ({ length }) => (heard += length)).on('error', () => {})
    await new Promise((resolve) => socket.once('close', resolve))
    assert.equal(heard, 0)
    assert(refused('ERR_FORBIDDEN'))
  })

  it('admits only peers on the allow list', async () => {
    node.gate.use({ allow: [other.peerId], unlimited: ['127.0.0.1'] })
    await withHonestTraffic(other, node, async () => {
      await using stranger = await connectRawPeer(node)
      await until('the stranger to be cut off', () => stranger.connection.status !== 'open')
    })
    assert(refused('ERR_FORBIDDEN'))
  })

  it('enforces the per-peer limit on six simultaneous connections', async () => {
    const key = await generateKeyPair('Ed25519')
    const peer = peerIdFromPrivateKey(key)
    const comes = () => RawPeer.to(String(node.multiaddrs[0]), {}, key)
    await withHonestTraffic(other, node, async () => {
      const coming = await Promise.allSettled(Array.from({ length: 6 }, comes))
      await until('the surplus to be refused', () => refused('ERR_LIMIT'))
      assert(node.libp2p.getConnections(peer).length <= 2)
      for (const one of coming) if (one.status === 'fulfilled') await one.value[Symbol.asyncDispose]()
    })
  })

  it('bans a repeatedly refused peer and delays new identities from its address', async () => {
    const protocol = '/phoenix/point-to-point/1.0.0/normal'
    await using stranger = await connectRawPeer(node)
    await withHonestTraffic(other, node, async () => {
      await until('it to be shut out', async () => {
        const stream = await stranger.open(protocol).catch(() => undefined)
        if (stream?.status === 'open') stream.send(Uint8Array.of(0))
        return stranger.connection.status !== 'open'
      })
      assert(refused('ERR_LIMIT'))
      const before = node.counters().connectionsRefused
      await assert.rejects(connectRawPeer(node))
      assert(node.counters().connectionsRefused > before)
    })
    assert(node.counters().streamsRefused >= 20)
  })
})
