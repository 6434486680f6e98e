import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

/** Several Noise messages and Yamux windows. */
const payload = randomBytes(700_000)

async function assertEchoes(nodes: readonly Node[]): Promise<void> {
  for (const [i, node] of nodes.entries()) await node.agent(`echo-${i}`, { handle: { say: ({ data }) => data } })
  for (const [i, node] of nodes.entries()) {
    await node.ready({ peers: nodes.length - 1 })
    const caller = await node.agent(`caller-${i}`)
    const reply = await caller.request(`echo-${(i + 1) % nodes.length}`, payload, { type: 'say', timeout: 60_000 })
    assert.ok(payload.equals(reply.data))
  }
}

needs('git', 'tar').describe('connections with released nodes [slow]', function () {
  // The first run installs the releases.
  this.timeout(300_000)

  for (const [name, commit] of Object.entries({ first: undefined, second: SECOND_RELEASE })) {
    for (const options of [{}, { privateNetwork: makeSwarmKey() }]) {
      const network = 'privateNetwork' in options ? 'a private' : 'an open'
      it(`carry large messages to and from the ${name} release in ${network} network`, async () => {
        await using listener = await createNode(options)
        const release = await importRelease(releaseRoot(commit))
        await using released = await release.createNode({ ...options, bootstrap: listener.multiaddrs.map(String) })
        await using dialler = await createNode({ ...options, listen: [], bootstrap: released.multiaddrs.map(String) })
        const transports = { implementation: 'stock' } as const
        await using stock = await createNode({ ...options, transports, bootstrap: released.multiaddrs.map(String) })
        await assertEchoes([listener, released, dialler])
        await stock.ready({ peers: 3 })
        const caller = await stock.agent('stock')
        assert.ok(payload.equals((await caller.request('echo-1', payload, { type: 'say', timeout: 60_000 })).data))
      })
    }
  }
})
