import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { noise } from '@chainsafe/libp2p-noise'
import { identify } from '@libp2p/identify'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import { GossipBroadcast, gossip } from '../../src/network/broadcast.ts'
import { defaultHostLimits } from '../../src/network/limits.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { catchUpMeshPeers } from '../../src/network/patches/gossip-streams.ts'
import { LOOPBACK, Loopback, until } from './loopback.ts'

/** A host that does not dial on its own. */
function gossiping() {
  return createLibp2p({
    addresses: { listen: LOOPBACK },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: { identify: identify(), gossip: gossip(defaultHostLimits, () => 0) }
  })
}

describe('broadcast over gossipsub', () => {
  const loopback = new Loopback()
  after(() => loopback.stop())

  it('delivers each message once to five subscribers, and not to those that left', async () => {
    const nodes = await loopback.startMany(5)
    const got = nodes.map(() => [] as string[])
    nodes.forEach(({ broadcast }, index) => {
      broadcast.onMessage = (channel, bytes) => {
        got[index]!.push(`${channel} ${Buffer.from(bytes).toString('hex')}`)
        return 'genuine'
      }
      if (index < 4) broadcast.join('news')
      broadcast.join('other')
    })
    // All nodes connect to the first, which forwards.
    const [hub, first] = nodes
    await until(
      () => hub!.broadcast.subscribers('news').length === 3 && hub!.broadcast.subscribers('other').length === 4
    )
    await until(() => first!.broadcast.subscribers('news').includes(hub!.host.peer))
    const sent = Array.from({ length: 20 }, () => randomBytes(64))
    for (const bytes of sent) await first!.broadcast.publish('news', bytes)
    await until(() => [0, 2, 3].every((index) => got[index]!.length >= sent.length))
    await new Promise((resolve) => setTimeout(resolve, 200))
    const expected = sent.map((bytes) => `news ${bytes.toString('hex')}`).sort()
    for (const index of [0, 2, 3]) assert.deepEqual(got[index]!.sort(), expected)
    assert.deepEqual([got[1], got[4]], [[], []], 'neither the sender nor a peer outside the channel receives it')

    nodes[3]!.broadcast.leave('news')
    await until(() => hub!.broadcast.subscribers('news').length === 2)
    await first!.broadcast.publish('news', randomBytes(64))
    await until(() => got[2]!.length === sent.length + 1)
    assert.equal(got[3]!.length, sent.length)
  })

  it('opens streams only once a node subscribes', async () => {
    const [a, b] = (await loopback.startMany(2)) as [Libp2pNetwork, Libp2pNetwork]
    const streams = ({ libp2p }: Libp2pNetwork) =>
      libp2p.getConnections().flatMap(({ streams }) => streams.filter(({ protocol }) => protocol.includes('meshsub')))
    const isIdentified = async (by: Libp2pNetwork, { peerId }: Libp2pNetwork) =>
      (await by.libp2p.peerStore.has(peerId)) && (await by.libp2p.peerStore.get(peerId)).protocols.length > 0
    await until(async () => (await isIdentified(a, b)) && isIdentified(b, a))
    await b.libp2p.getConnections()[0]!.newStream('/ipfs/ping/1.0.0')
    assert.deepEqual([...streams(a), ...streams(b)], [])
    const heard = new Promise((resolve) => {
      b.broadcast.onMessage = (_channel, bytes) => {
        resolve(bytes[0])
        return 'genuine'
      }
    })
    b.broadcast.join('news')
    await until(() => a.broadcast.subscribers('news').length === 1)
    await a.broadcast.publish('news', Uint8Array.of(7))
    assert.equal(await heard, 7)
  })

  it('has a timer only while it has work', async () => {
    const { libp2p, broadcast } = await loopback.start()
    const service = libp2p.services.gossip as {
      opts: { heartbeatInterval: number }
      status: { heartbeatTimeout: { _destroyed: boolean } }
      score: { _backgroundInterval?: object }
      seenCache: { clear(): void }
      heartbeatTicks: number
    }
    const isPaused = (): boolean => service.status.heartbeatTimeout._destroyed
    service.opts.heartbeatInterval = 2
    await until(isPaused)
    assert.deepEqual([service.heartbeatTicks, service.score._backgroundInterval], [0, undefined])
    broadcast.join('news')
    await until(() => service.heartbeatTicks > 0 && isPaused())
    await broadcast.publish('news', Uint8Array.of(1))
    await until(() => service.heartbeatTicks > 20)
    service.seenCache.clear()
    await until(isPaused)
  })

  it('forwards only to a node that lacks a direct connection, and catches it up', async () => {
    const line = await Promise.all(Array.from({ length: 3 }, () => gossiping()))
    const heard: number[][] = [[], [], []]
    const ignore = (): void => {}
    const broadcasts = line.map((libp2p, i) => {
      catchUpMeshPeers(libp2p.services.gossip)
      const broadcast = new GossipBroadcast(libp2p, libp2p.services.gossip, defaultHostLimits, ignore, ignore)
      broadcast.onMessage = (_channel, _bytes, hops) => {
        heard[i]!.push(hops)
        return 'genuine'
      }
      broadcast.setDirectPeers([])
      broadcast.join('news')
      return broadcast
    })
    for (const i of [1, 2]) await line[i]!.dial(line[i - 1]!.getMultiaddrs())
    await until(() => broadcasts.every((broadcast, i) => broadcast.subscribers('news').length === [1, 2, 1][i]))
    await broadcasts[0]!.publish('news', Uint8Array.of(1))
    await until(() => heard[1]!.length > 0)
    assert.deepEqual(
      (line[1]!.services.gossip as unknown as { mesh: Map<string, Set<string>> }).mesh.get('news'),
      new Set()
    )
    broadcasts[2]!.setDirectPeers(undefined)
    await until(() => heard[2]!.length > 0)
    assert.deepEqual(heard, [[], [1], [2]])
    await Promise.all(line.map((libp2p) => libp2p.stop()))
  })

  it('counts hops', async () => {
    const line = await Promise.all(Array.from({ length: 3 }, () => gossiping()))
    const broadcasts = line.map(
      (libp2p) =>
        new GossipBroadcast(
          libp2p,
          libp2p.services.gossip,
          defaultHostLimits,
          () => {},
          () => {}
        )
    )
    const hops: number[][] = [[], [], []]
    for (const [i, broadcast] of broadcasts.entries()) {
      broadcast.onMessage = (_channel, bytes, count) => {
        hops[i]!.push(count, bytes.length)
        return 'genuine'
      }
      broadcast.join('news')
      if (i > 0) await line[i]!.dial(line[i - 1]!.getMultiaddrs())
    }
    await until(() => broadcasts.every((broadcast, i) => broadcast.subscribers('news').length === [1, 2, 1][i]))
    // The mesh forms with the next heartbeat.
    await until(async () => {
      await broadcasts[0]!.publish('news', randomBytes(64))
      return hops[2]!.length > 0
    })
    assert.deepEqual([hops[0], hops[1]!.slice(0, 2), hops[2]!.slice(0, 2)], [[], [1, 64], [2, 64]])
    await Promise.all(line.map((libp2p) => libp2p.stop()))
  })

  it('rejects empty and oversized messages', async () => {
    const node = await loopback.start()
    for (const size of [0, 2 ** 20 + 1]) {
      await assert.rejects(node.broadcast.publish('news', new Uint8Array(size)), { code: 'ERR_MESSAGE_TOO_LARGE' })
    }
  })
})
