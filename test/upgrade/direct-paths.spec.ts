import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { multiaddr } from '@multiformats/multiaddr'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

needs('git', 'tar').describe('a relayed peer of the last release [slow]', function () {
  // The first run installs the release.
  this.timeout(300_000)

  it('gets new messages directly, while a running stream stays whole', async () => {
    const release = await importRelease(releaseRoot(RELEASE_0_4))
    await using relay = await createNode()
    const bootstrap = relay.multiaddrs.map(String)
    // It announces another node's port, so only the test knows the direct address.
    await using released = await release.createNode({
      bootstrap,
      nat: true,
      announce: [bootstrap[0]!.split('/p2p/')[0]]
    })
    const [direct] = released.libp2p.components.transportManager.getAddrs()
    async function* all() {
      for (let i = 0; i < 120; i++) yield await sleep(100, i)
    }
    await released.agent('numbers', { receive: { put: () => {} }, handle: { all } })
    await using node = await createNode({ bootstrap, listen: [] })
    const agent = await node.agent('reader')
    const transport = async () => (await agent.send('numbers', 0, { type: 'put' })).transport
    assert.equal(await transport(), 'relay')
    const parts = Array.fromAsync(agent.stream('numbers', null, { type: 'all' }), ({ data }) => data)
    const peer = node.libp2p.getPeers().find((id) => id.equals(String(released.peerId)))!
    await until('the direct path', async () => {
      await node.libp2p.peerStore.merge(peer, { multiaddrs: [multiaddr(String(direct))] })
      return (await transport()) === 'tcp'
    })
    assert.deepEqual(await parts, [...Array(120).keys()])
  })
})
