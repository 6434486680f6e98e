/** Checks with a few hundred nodes that HyParView stays connected and Plumtree delivers each payload once. */

import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { Broadcasts } from './broadcasts.ts'
import { Graph } from './graph.ts'
import { Swarm } from './swarm.ts'

/**
 * Time limits for the overlay to reconnect after joins, partitions and failures, in ms. They allow several dials and
 * two shuffles.
 */
const JOINED = 2_000
const HEALED = 30_000
const LEFT = 10_000
/** Time for a broadcast to reach every node, including tree repair, in ms. */
const SPREAD = 5_000

export const hyparview: Scenario = {
  name: 'hyparview',
  async play(sim) {
    const { chance } = sim
    const broadcasts = new Broadcasts()
    const swarm = new Swarm(chance, broadcasts, { overlay: { activeView: chance.pick([3, 6]) }, view: true })
    const part = { messages: 0, faults: 0, trace: [] as string[], elapsed: 0 }
    const note = (text: string): void => void part.trace.push(`${swarm.now} # ${text}`)
    const broadcast = (invariant: string): void => {
      const id = `m${part.messages++}`
      const { live } = swarm
      const origin = chance.pick(live)
      broadcasts.begin(id, swarm.now)
      swarm.publish(origin, id)
      swarm.run(SPREAD)
      const reached = broadcasts.nodes(id)
      const missed = live.filter((node) => node !== origin && !reached.has(node.index)).map((node) => node.id)
      note(`${id} from ${origin.id}: ${reached.size} of ${live.length - 1}, ${broadcasts.reach(id).hops} hops`)
      sim.must(missed.length === 0, invariant, { nodes: live.length, missed })
    }
    try {
      const count = chance.pick([9, 40, 150])
      const first = swarm.start()
      note(`${count} join at once through ${first.id}`)
      for (let i = 1; i < count; i++) swarm.start(first)
      swarm.run(JOINED)
      checkConnected(sim, swarm, 'concurrent joins produce a connected overlay')
      for (let i = 0; i < 2; i++) broadcast('a broadcast reaches every node')

      const doomed = chance.shuffled(swarm.nodes).slice(0, Math.floor(count * chance.pick([0.3, 0.5, 0.8])))
      note(`${doomed.length} crash at once`)
      part.faults += doomed.length
      swarm.crash(doomed)
      swarm.run(HEALED)
      checkConnected(sim, swarm, 'the surviving nodes form a connected overlay')
      for (let i = 0; i < 2; i++) broadcast('a broadcast reaches every surviving node')

      note('the network is partitioned')
      part.faults++
      swarm.partition((node) => node.index % 2)
      swarm.run(chance.between(0, 2 * HEALED))
      swarm.heal()
      swarm.run(HEALED)
      checkConnected(sim, swarm, 'the overlay reconnects after a partition')
      broadcast('a broadcast reaches every node after a partition')

      for (const node of chance.shuffled(swarm.live).slice(0, Math.floor(swarm.live.length / 3))) {
        swarm.leave(node)
        swarm.run(chance.below(500))
      }
      swarm.run(LEFT)
      checkConnected(sim, swarm, 'departing nodes leave the overlay connected')
      broadcast('a broadcast reaches every remaining node')
      sim.must(broadcasts.twice === 0, 'no payload is delivered twice', { twice: broadcasts.twice })
    } finally {
      part.elapsed = swarm.now
      sim.include(part)
    }
  }
}

/** Checks that the overlay is connected, allowing a round trip for nodes that are replacing a neighbour. */
function checkConnected(sim: SimulationRun, swarm: Swarm, invariant: string): void {
  let { components } = new Graph(swarm.live)
  for (let ways = 0; ways < 4 && components.length > 1; ways++) {
    swarm.run(50)
    components = new Graph(swarm.live).components
  }
  sim.must(components.length === 1, invariant, { components })
}
