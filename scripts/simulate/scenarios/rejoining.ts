/** Checks that restarted nodes find each other without their seed, and that moved folders merge no meshes. */

import type { SimulationRun } from '../simulation-run.ts'
import { Cluster } from './control-plane/cluster.ts'
import type { Scenario } from './types.ts'

/** Allows a dial to time out, and then the longest backoff of a node that has other peers. */
const CONVERGENCE_MS = 400_000
/** Time for a change to be stored after the burst of writes is used up. */
const STORED_MS = 40_000

export const rejoining: Scenario = {
  name: 'rejoining',
  async play(sim) {
    await using cluster = new Cluster({ seed: sim.seed, ...sim.network() })
    try {
      await play(sim, cluster)
    } finally {
      sim.include({ messages: 0, faults: 0, elapsed: cluster.world.time.now, trace: cluster.world.trace.lines })
    }
  }
}

async function play(sim: SimulationRun, cluster: Cluster): Promise<void> {
  const { chance } = sim
  const { world, nodes } = cluster
  const seed = await cluster.start('seed', { bootstrap: [] })
  const other = await cluster.start('other', { bootstrap: [] })
  const hosts = Array.from({ length: 3 + chance.below(4) }, (_, i) => `host-${i}`)
  const start = (label: string, disk = true) => cluster.start(label, { bootstrap: [seed.address], disk })
  const end = async (label: string): Promise<void> => {
    sim.faults++
    if (chance.happens(0.4)) await cluster.run(nodes.get(label)!.node.stop({ drain: false }))
    world.crash(label, { silent: chance.happens(0.5) })
    nodes.delete(label)
    await world.time.advance(chance.magnitude(1, 10_000))
  }

  for (const label of hosts) await start(label)
  await converge(sim, cluster, 'the mesh forms', ['seed', ...hosts])
  for (let i = chance.below(4); i > 0; i--) {
    await start(`container-${i}`, false)
    await world.time.advance(chance.between(0, 3_000))
    await end(`container-${i}`)
  }
  await world.time.advance(STORED_MS)
  for (const label of chance.shuffled(['seed', ...hosts])) await end(label)

  const [moved, roaming, ...others] = chance.shuffled(hosts) as [string, string, ...string[]]
  const remaining = [roaming, ...others]
  await cluster.start(moved, { bootstrap: [other.address] })
  world.changeAddress(roaming)
  for (let i = chance.below(3); i > 0; i--) {
    await start(roaming)
    await world.time.advance(chance.magnitude(1, 120_000))
    await end(roaming)
  }
  for (const label of chance.shuffled(remaining)) {
    await start(label)
    await world.time.advance(chance.magnitude(1, 10_000))
  }
  await converge(sim, cluster, 'the hosts rejoin without the seed', remaining)

  world.changeAddress('seed')
  await cluster.start('seed', { bootstrap: [] })
  await converge(sim, cluster, 'the seed rejoins from a new address', ['seed', ...remaining])
  await converge(sim, cluster, 'a moved folder is only in its new mesh', ['other', moved])
}

/** Waits until each of the nodes sees exactly the others. */
async function converge(sim: SimulationRun, cluster: Cluster, invariant: string, labels: string[]): Promise<void> {
  const { time } = cluster.world
  const deadline = time.now + CONVERGENCE_MS
  const viewOf = (label: string): string =>
    [
      label,
      ...cluster.nodes
        .get(label)!
        .node.peers()
        .map(({ name }) => name)
    ]
      .sort()
      .join()
  sim.messages++
  while (labels.some((label) => viewOf(label) !== labels.toSorted().join())) {
    sim.must(time.now < deadline, invariant, { labels, views: labels.map(viewOf) })
    await time.advance(250)
  }
}
