import assert from 'node:assert/strict'
import { noise } from '@chainsafe/libp2p-noise'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2pOptions } from 'libp2p'
import { ConnectionGate } from '../../src/network/gate/connection-gate.ts'
import { meshOf } from '../kit/mesh.ts'
import { numbers } from '../kit/numbers.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

async function bareHost(options: Libp2pOptions = {}) {
  const stack = { transports: [tcp()], connectionEncrypters: [noise()], streamMuxers: [yamux()] }
  const libp2p = await createLibp2p({ ...stack, connectionMonitor: { enabled: false }, ...options })
  return { libp2p, [Symbol.asyncDispose]: async () => void (await libp2p.stop()) }
}

describe('attack: a connection that outlasts its permission', () => {
  it('a revoked host cannot stay connected with overlapping connections', async () => {
    await using mesh = await meshOf({})
    const [node] = mesh.nodes
    const events = record(node.events())
    const privateKey = await generateKeyPair('Ed25519')
    node.authority.use([{ effect: 'allow', action: 'admin', from: node.peerId, to: '*' }])
    await node.keys.revoke(peerIdFromPrivateKey(privateKey).toString())
    await using thief = await bareHost({ privateKey })
    const address = multiaddr(String(node.multiaddrs[0]))
    for (const _ of numbers(4)) await thief.libp2p.dial(address, { force: true }).catch(() => {})
    await until('the node has refused each connection', () => node.counters().connectionsRefused >= 4)
    await until('every connection is closed', () => thief.libp2p.getConnections().length === 0)
    const refusal = await events.first(({ kind }) => kind === 'refused')
    assert.equal('code' in refusal && refusal.code, 'ERR_FORBIDDEN')
  })

  const bars: Record<string, (gate: ConnectionGate, peer: string) => void> = {
    denied: (gate, peer) => gate.use({ ...gate.rules, deny: [peer] }),
    revoked: (gate, peer) => {
      gate.isRevoked = (other) => other === peer
    }
  }
  for (const [state, bar] of Object.entries(bars)) {
    it(`a peer that is ${state} at the end of its handshake is disconnected`, async () => {
      const gate = new ConnectionGate()
      const refusals: string[] = []
      gate.onRefused = (who, { code }) => refusals.push(`${code} ${who}`)
      await using server = await bareHost({
        addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
        connectionGater: {
          ...gate.gater,
          // This step follows the gate's last check, and a peer can delay it.
          denyInboundUpgradedConnection: (peer) => {
            bar(gate, peer.toString())
            return false
          }
        }
      })
      gate.watch(server.libp2p)
      await using client = await bareHost()
      await client.libp2p.dial(server.libp2p.getMultiaddrs()).catch(() => {})
      await until('the refusal', () => refusals.length > 0)
      assert.deepEqual(refusals, [`ERR_FORBIDDEN ${client.libp2p.peerId}`])
      await until('both ends are closed', () => [server, client].every(({ libp2p }) => !libp2p.getConnections().length))
    })
  }
})
