import assert from 'node:assert/strict'
import { encodeRequest } from '../../protocols/detour/codec.ts'
import { ANSWER, DETOUR } from '../../protocols/detour/constants.ts'
import type { RelayConfig } from '../../src/network/core/options.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import type { Libp2pNetwork } from '../../src/network/network.ts'
import { defaultRelay } from '../../src/network/relay.ts'
import { OverlayRelay } from '../../src/overlay/overlay-relay.ts'
import { systemClock } from '../../src/system/clock.ts'
import { systemRng as rng } from '../../src/system/random.ts'
import { Loopback, type Record, record, until } from '../network/loopback.ts'

/** Circuit relays accept no reservations, so only overlay paths reach undiallable peers. */
const limits = { relays: 0, relayReservations: 0, dialTimeout: 15_000 }

describe('OverlayRelay', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  /** A row of nodes, each connected with the next; only the second and third listen. */
  async function row(length: number, relay: RelayConfig = defaultRelay): Promise<Libp2pNetwork[]> {
    const nodes: Libp2pNetwork[] = []
    for (let i = 0; i < length; i++) {
      const ends = i === 0 || i === length - 1
      const node = await loopback.start(ends ? [] : undefined, limits)
      new OverlayRelay({ host: node.host, clock: systemClock, rng, relay, neighbours: () => node.host.connected() })
      nodes.push(node)
    }
    for (let i = 1; i < length; i++) {
      const [a, b] = [nodes[i - 1]!, nodes[i]!]
      if (b.host.addresses().length > 0) await a.host.dial(b.host.addresses()[0]!)
      else await b.host.dial(a.host.addresses()[0]!)
    }
    return nodes
  }

  /** The first node asks the second for a path to the third. */
  async function ask([first, second, third]: Libp2pNetwork[], path = [first!.host.peer]): Promise<Record> {
    const seen = record(await first!.host.open(second!.host.peer, DETOUR))
    seen.channel.write(encodeRequest({ target: third!.host.peer, ttl: 2, path }))
    await until(() => seen.bytes > 0)
    return seen
  }

  it('reaches an undiallable peer through two relays, secured end to end, and again after a loss', async () => {
    const [first, , , last] = (await row(4)) as [Libp2pNetwork, Libp2pNetwork, Libp2pNetwork, Libp2pNetwork]
    last.host.handle('/echo', (channel) => {
      channel.onBytes = (bytes) => void channel.write(bytes)
      channel.onClose = () => {}
    })
    await assert.rejects(first.host.open(last.host.peer, '/echo'), { code: 'ERR_PEER_UNREACHABLE' })
    await until(() => first.host.isConnected(last.host.peer))
    const seen = record(await first.host.open(last.host.peer, '/echo'))
    assert.equal(seen.channel.peer, last.host.peer)
    assert.deepEqual(
      [first.host.transportTo(last.host.peer), last.host.transportTo(first.host.peer)],
      ['relay', 'relay']
    )
    assert.match(first.libp2p.getConnections(last.peerId)[0]!.encryption ?? '', /noise/)
    for (let i = 0; i < 32; i++) seen.channel.write(new Uint8Array(64 * 1024).fill(i))
    await until(() => seen.bytes === 2 ** 21)
    await seen.channel.close()
    await first.host.hangUp(last.host.peer, { isSilent: true })
    assert.equal(await first.host.reconnect(last.host.peer, AbortSignal.timeout(20_000)), 'connected')
  })

  it('limits concurrent searches, and fails dials without waiting for them', async () => {
    const { host } = await loopback.start(undefined, limits)
    const sought: string[] = []
    host.detour = (peer) => {
      sought.push(peer)
      return new Promise(() => {})
    }
    for (let i = 0; i < 10; i++) {
      const { peer } = await loadIdentity()
      host.learn(peer, ['/ip4/127.0.0.1/tcp/1'])
      await assert.rejects(host.open(peer, '/echo'), { code: 'ERR_PEER_UNREACHABLE' })
    }
    assert.equal(sought.length, 2)
  })

  it('fails without looping when no path exists', async () => {
    const [first, second, third] = (await row(3)) as [Libp2pNetwork, Libp2pNetwork, Libp2pNetwork]
    const { host: nobody } = await loopback.start([], limits)
    await nobody.stop()
    await assert.rejects(first.host.open(nobody.peer, '/echo'), { code: 'ERR_PEER_UNREACHABLE' })
    const answer = async (path: string[]): Promise<number> => (await ask([first, second, third], path)).pieces[0]![0]!
    assert.equal(await answer([first.host.peer, second.host.peer]), ANSWER.none, 'it was asked before')
    assert.equal(await answer([first.host.peer]), ANSWER.through)
  })

  it('respects the relay switch, allow list and limits', async () => {
    for (const relay of [
      { ...defaultRelay, server: false },
      { ...defaultRelay, peers: ['somebody else'] }
    ]) {
      const seen = await ask(await row(3, relay))
      assert.equal(seen.pieces[0]![0], ANSWER.none)
      await until(() => seen.closes.length > 0)
    }
    const seen = await ask(await row(3, { ...defaultRelay, connectionBytes: 1_024 }))
    assert.equal(seen.pieces[0]![0], ANSWER.through)
    seen.channel.write(new Uint8Array(1_025))
    await until(() => seen.closes.length > 0)
  })
})
