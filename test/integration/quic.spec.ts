import assert from 'node:assert/strict'
import type { Node, NodeOptions } from '../../src/index.ts'
import { hostProcess } from '../kit/host-process.ts'
import { meshOf } from '../kit/mesh.ts'
import { Namespaces } from '../kit/namespaces.ts'
import { needs } from '../kit/programs.ts'
import { collect } from '../kit/record.ts'
import { socketsOf } from '../kit/sockets.ts'
import { until } from '../kit/until.ts'

const SCRIPTS = new URL('./scripts.ts', import.meta.url)

/**
 * Exchanges messages between two nodes and counts their sockets. The garbage collector closes the QUIC library's dial
 * sockets, so those of earlier nodes may close at any time.
 */
async function talk(options: NodeOptions): Promise<{ tcp: number; udp: number; transport: string | undefined }> {
  const before = { tcp: await socketsOf('tcp'), udp: await socketsOf('udp') }
  await using mesh = await meshOf({ name: 'left', ...options }, { name: 'right', ...options })
  const [left, right] = mesh.nodes
  const received: number[] = []
  await right.agent('worker', {
    receive: ({ data }) => void received.push(data),
    handle: {
      double: ({ data }) => data * 2,
      async *count({ data }) {
        for (let i = 0; i < data; i++) yield Buffer.alloc(10_000, i)
      }
    }
  })
  const caller = await left.agent('caller')
  assert.equal((await caller.request('worker', 21, { type: 'double' })).data, 42)
  const receipts = await Promise.all(Array.from({ length: 500 }, (_, i) => caller.send('worker', i)))
  assert.deepEqual(new Set(receipts.map(({ status, route }) => `${status} ${route}`)), new Set(['delivered direct']))
  assert.deepEqual(
    received,
    receipts.map((_, i) => i)
  )
  assert.equal((await collect(caller.stream('worker', 200, { type: 'count' }))).length, 200)
  const [peer] = left.peers()
  assert.deepEqual(
    [receipts[0]!.transport, left.explain({ data: 1 }, 'worker').transport.chosen],
    [peer!.transport, peer!.transport]
  )
  return {
    tcp: await newSince(before, 'tcp'),
    udp: await newSince(before, 'udp'),
    transport: peer!.transport
  }
}

async function newSince(before: Record<'tcp' | 'udp', Set<string>>, protocol: 'tcp' | 'udp'): Promise<number> {
  return [...(await socketsOf(protocol))].filter((socket) => !before[protocol].has(socket)).length
}

describe('nodes that speak QUIC', () => {
  it('open no TCP socket when TCP is disabled [fast]', async () => {
    const { tcp, udp, transport } = await talk({ transports: { tcp: false, quic: true } })
    assert.deepEqual([tcp, transport], [0, 'quic'])
    assert.ok(udp > 0)
  })

  needs('ip').it('are found again when their address has changed [slow]', async function () {
    if (!(await Namespaces.allowed())) this.skip()
    await using spaces = new Namespaces()
    await spaces.addSwitch('switch')
    const start = async (i: number, bootstrap: string[]) => {
      await spaces.add(i)
      await spaces.plug(i, 'eth0', `10.9.0.${i}/24`, 'switch')
      const options = { bootstrap, listen: ['/ip4/0.0.0.0/udp/4001/quic-v1'], transports: { tcp: false } }
      return hostProcess<typeof import('./scripts.ts')>(SCRIPTS, options, undefined, spaces.nameOf(i))
    }
    await using stays = await start(1, [])
    await using moves = await start(2, [`/ip4/10.9.0.1/udp/4001/quic-v1/p2p/${stays.peerId}`])
    await stays.call('responder', 'worker')
    const ask = (): Promise<unknown> => moves.call('ask', 'worker', 'double', 21)
    await until('an answer', () => ask().then(Boolean, () => false))
    await spaces.ip(2, 'addr del 10.9.0.2/24 dev eth0')
    await spaces.ip(2, 'addr add 10.9.0.3/24 dev eth0')
    await until('an answer to the new address', () => ask().then(Boolean, () => false), 60_000)
  })

  it("report both sides' transports when a peer supports only TCP", async () => {
    await using mesh = await meshOf({ transports: { quic: true } }, {})
    const [both, one] = mesh.nodes
    for (const node of mesh.nodes) await node.agent('worker')
    const other = (node: Node, peer: Node): string[] => {
      const { transport } = node.explain({ data: 1 }, { name: 'worker', peer: peer.peerId })
      return [transport.chosen, ...transport.runnersUp.map(({ transport, reason }) => `${transport}: ${reason}`)]
    }
    assert.deepEqual(other(both, one), ['tcp', 'quic: the peer does not offer it'])
    assert.deepEqual(other(one, both), ['tcp', 'quic: switched off at this node (transports.quic)'])
  })

  it('use TCP if both sides support it', async () => {
    const { tcp, udp, transport } = await talk({ transports: { quic: true } })
    assert.equal(transport, 'tcp')
    assert.ok(tcp > 0 && udp > 0, `${tcp} and ${udp} sockets`)
  })
})
