import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { MessageStream } from '@libp2p/interface'
import { KademliaRouting } from '../../src/network/content-routing.ts'
import { defaultHostLimits } from '../../src/network/limits.ts'
import { connect, Loopback, until } from './loopback.ts'

describe('libp2p services on a slow path', () => {
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  it('pause the source of a circuit while its destination does not read', async () => {
    const relay = await loopback.start()
    const [fast, slow] = [await loopback.start([]), await loopback.start([])]
    for (const { host } of [fast, slow]) await host.dial(relay.host.addresses()[0]!)
    await until(() => slow.host.addresses().length > 0)
    await connect(fast, slow, '/test')
    const circuitOf = ({ libp2p }: typeof relay, peer: typeof relay): MessageStream =>
      libp2p.getConnections(peer.peerId)[0]!.streams.findLast(({ protocol }) => protocol.includes('/circuit/'))!
    circuitOf(slow, relay).pause()
    // Written below the relayed connection, whose own windows the relay cannot rely on.
    circuitOf(fast, relay).send(new Uint8Array(2 ** 23))
    await until(() => circuitOf(relay, fast).readStatus === 'paused')
    circuitOf(fast, relay).abort(new Error('done'))
    await until(() => circuitOf(relay, slow) === undefined)
  })

  it('send a gossipsub message once to a peer that keeps asking for it', async () => {
    const { libp2p, broadcast } = await loopback.start()
    await broadcast.publish('news', Uint8Array.of(1))
    const gossip = libp2p.services.gossip as {
      mcache: { getGossipIDs(topics: Set<string>): Map<string, Uint8Array[]> }
      handleIWant(peer: string, requests: object[]): unknown[]
    }
    const messageIDs = gossip.mcache.getGossipIDs(new Set(['news'])).get('news')
    const copies = ['a', 'a', 'b'].map((peer) => gossip.handleIWant(peer, [{ messageIDs }]).length)
    assert.deepEqual(copies, [1, 0, 1])
  })

  it('time out a DHT query only when the answers stop', async () => {
    const put = (pauses: number[]) => {
      const dht = {
        async *put(_key: unknown, _value: unknown, { signal }: { signal: AbortSignal }) {
          for (const ms of pauses)
            yield await sleep(ms, { name: 'PEER_RESPONSE', messageName: 'PUT_VALUE', path: { index: 0 } }, { signal })
        }
      }
      return new KademliaRouting(dht as never, { ...defaultHostLimits, queryTimeout: 200 }).put('k', Uint8Array.of(1))
    }
    assert.equal(await put(Array(30).fill(10)), 30)
    await assert.rejects(put([10, 60_000]), { code: 'ERR_TIMEOUT' })
  })
})
