import assert from 'node:assert/strict'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

needs('git', 'tar').describe('queue groups in total order between releases [slow]', () => {
  it('run each publication once, whichever release publishes or has members', async function () {
    this.timeout(240_000)
    const released = await importRelease(releaseRoot(RELEASE_0_4))
    await using folder = await temporaryFolder()
    const common = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false as const }
    await using voter = await released.createNode({ ...common, dataDir: folder.path, controlPlane: { expect: 1 } })
    const options = { ...common, bootstrap: voter.multiaddrs.map(String) }
    await using first = await current.createNode(options)
    await using second = await current.createNode(options)
    const nodes: current.Node[] = [voter, first, second]
    await Promise.all(nodes.map((node) => node.ready({ peers: 2, timeout: 60_000 })))
    const agents = await Promise.all(nodes.map((node) => node.agent('worker')))
    const groups = { mixed: agents, current: agents.slice(1), released: agents.slice(0, 1) }
    const seen: number[][] = []
    for (const [queue, members] of Object.entries(groups)) {
      const list: number[] = []
      seen.push(list)
      for (const agent of members) await agent.subscribe('orders', ({ data }) => void list.push(data), { queue }).ready
    }
    for (const n of numbers(60)) await agents[n % 3]!.publish('orders', n, { ordering: 'total', timeout: 60_000 })
    await until('all publications', () => seen.every((list) => new Set(list).size === 60))
    assert.deepEqual(
      seen.map(({ length }) => length),
      [60, 60, 60]
    )
  })
})
