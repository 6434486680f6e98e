/** Checks that every live node receives each unexpired rumour once, with the right origin. */

import type { Rumour } from '../../../src/gossip/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

/** Rumour lifetime in ms. It outlasts the run, so every rumour must arrive. */
const TTL = 600_000
/** Time for all rumours to arrive after the faults, in ms: 60 s for membership, plus several gossip rounds. */
const CONVERGENCE = 90_000

/** Covers both gossipsub on a full mesh and Plumtree on a sparse overlay. */
export const OVERLAYS = [{ type: 'full-mesh' }, { type: 'hyparview', activeView: 3 }] as const

/** The rumours that one incarnation of a node received, by number. */
class RumourLog {
  readonly node: number
  readonly lives: () => boolean
  readonly heard = new Map<number, Rumour<number>>()

  constructor(sim: SimulationRun, mesh: Mesh, node: number, lives: () => boolean, origins: readonly string[]) {
    this.node = node
    this.lives = lives
    const self = mesh.nodes[node]!.peerId.toString()
    void (async () => {
      for await (const rumour of mesh.nodes[node]!.gossip.listen('news.>') as AsyncIterable<Rumour<number>>) {
        const { message, hops, origin } = rumour
        const details = { node, number: message.data, hops, origin, spreadBy: origins[message.data] }
        sim.must(!this.heard.has(message.data), 'each rumour is received once', details)
        sim.must(origin === origins[message.data], 'a rumour names the node that spread it', details)
        sim.must(hops > 0 || origin === self, 'only a local rumour has zero hops', details)
        this.heard.set(message.data, rumour)
      }
    })().catch(() => {})
  }
}

export const gossip: Scenario = {
  name: 'gossip',
  async play(sim) {
    const { chance } = sim
    const nodes = 3 + chance.below(6)
    const overlay = chance.pick(OVERLAYS)
    const settings = Array.from({ length: nodes }, () => ({ overlay }))
    const mesh = await sim.mesh({ nodes: settings, ...sim.network() })
    const everybody = Array.from({ length: nodes }, (_, i) => i)
    const origins: string[] = []
    const rumourLogs: RumourLog[] = []
    const listen = async (i: number): Promise<void> => {
      rumourLogs.push(new RumourLog(sim, mesh, i, storm.lifeOf(i), origins))
    }
    const storm = new FaultInjector(sim, mesh, { nodes, victims: everybody.slice(1), together: [], revive: listen })
    for (const i of everybody) await listen(i)

    const spread = (): void => {
      const i = chance.pick(everybody.filter((i) => storm.isUp(i)))
      for (let burst = chance.pick([1, 1, 3, 30]); burst > 0; burst--) {
        const number = origins.push(mesh.nodes[i]!.peerId.toString()) - 1
        const told = mesh.nodes[i]!.gossip.spread(`news.${chance.pick(['a', 'b'])}`, number, { ttl: TTL })
        sim.watch(mesh, `node-${i} spreads ${number}`, told)
      }
    }
    await storm.rage(chance.between(5_000, 40_000), spread)
    spread()
    const living = rumourLogs.filter((rumourLog) => rumourLog.lives())
    const known = (): Set<number> => new Set(living.flatMap(({ heard }) => [...heard.keys()]))
    const missing = () => {
      const all = [...known()]
      return living.flatMap(({ node, heard }) => {
        const lacks = all.filter((number) => !heard.has(number))
        return lacks.length === 0 ? [] : [{ node, lacks }]
      })
    }
    await mesh.advance(5_000)
    const invariant = 'every running node has every unexpired rumour'
    await sim.until(
      mesh,
      invariant,
      () => missing().length === 0,
      () => ({ missing: missing() }),
      CONVERGENCE
    )
    sim.must(known().has(origins.length - 1), 'a rumour spread in a connected mesh is received')
    const i = chance.pick(everybody)
    const late = new RumourLog(sim, mesh, i, storm.lifeOf(i), origins)
    await mesh.advance(1)
    sim.must(late.heard.size === known().size, 'a new listener receives the unexpired rumours', {
      heard: late.heard.size
    })
  }
}
