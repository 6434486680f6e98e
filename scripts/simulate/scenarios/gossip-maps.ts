/** Checks that gossip maps converge, lose no writes in faults or deployments, and do not restore deleted keys. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { GossipMap } from '../../../src/gossip/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { OVERLAYS } from './gossip.ts'
import type { Scenario } from './types.ts'

/** Time for replicas to converge after the faults, in ms. */
const CONVERGENCE = 90_000
const SHARED = ['a', 'b', 'c', 'd']

/** A node's last write to its own key. `last` is undefined after a deletion. */
interface Own {
  last: number | undefined
  /** The last value saved to disk. */
  saved: number
}

export const gossipMaps: Scenario = {
  name: 'gossip-maps',
  async play(sim) {
    const { chance } = sim
    const nodes = 3 + chance.below(5)
    const durable = chance.happens(0.3)
    const overlay = chance.pick(OVERLAYS)
    const settings = Array.from({ length: nodes }, () => ({ overlay }))
    const mesh = await sim.mesh({ nodes: settings, ...sim.network(), disks: durable })
    const everybody = Array.from({ length: nodes }, (_, i) => i)
    const maps: GossipMap<number>[] = []
    const open = async (i: number): Promise<void> => {
      maps[i] = mesh.nodes[i]!.gossip.map<number>('flags', { durable })
      const map = maps[i]
      const isRunning = storm.lifeOf(i)
      // A partition makes `ready` reject, and a later one has to succeed.
      const succeeds = (): Promise<boolean> => map.ready.then(() => true, isFinal)
      while (!(await succeeds()) && isRunning());
    }
    // The other nodes never crash, and write throughout.
    const victims = everybody.slice(Math.ceil(nodes / 2))
    const storm = new FaultInjector(sim, mesh, { nodes, victims, together: [], revive: open })
    await mesh.run(Promise.all(everybody.map(open)))

    const own = everybody.map((): Own => ({ last: undefined, saved: 0 }))
    let written = 0
    const write = (): void => {
      const i = chance.pick(everybody.filter((i) => storm.isUp(i)))
      for (let burst = chance.pick([1, 1, 5, 50]); burst > 0; burst--) {
        sim.messages++
        change(sim, maps[i]!, `own-${i}`, own[i]!, ++written, !victims.includes(i))
        const shared = chance.pick(SHARED)
        if (chance.happens(0.3)) maps[i]!.delete(shared)
        else maps[i]!.set(shared, written)
      }
      const number = written
      if (durable)
        maps[i]!.flush().then(
          () => (own[i]!.saved = number),
          () => {}
        )
    }
    await storm.rage(chance.between(5_000, 40_000), write)
    await agree(sim, mesh, maps)
    for (const i of everybody) {
      const value = maps[0]!.get(`own-${i}`)
      const details = { i, value, ...own[i] }
      if (victims.includes(i)) sim.must((value ?? 0) >= own[i]!.saved, 'a flushed write survives a crash', details)
      else sim.must(value === own[i]!.last, "a key with a single writer has that writer's last value", details)
    }
    if (chance.happens(0.3)) await missDeletion(sim, mesh, maps)
    await deploy(sim, mesh, maps, open)
    if (!durable) return
    const before = stateOf(maps[0]!)
    await mesh.run(Promise.all(maps.map((map) => map.flush())))
    for (const i of everybody) storm.crash(i)
    for (const i of everybody) await storm.restart(i)
    await agree(sim, mesh, maps)
    sim.must(stateOf(maps[0]!) === before, 'a map survives a restart of all its hosts', {
      before,
      after: stateOf(maps[0]!)
    })
  }
}

function isFinal(error: MeshError): false {
  if (error.code === 'ERR_NOT_JOINED' || error.code === 'ERR_TIMEOUT') return false
  throw error
}

/** Cuts the last node off until the rumour of a deletion has expired, so that only a comparison can bring it. */
async function missDeletion(sim: SimulationRun, mesh: Mesh, maps: readonly GossipMap<number>[]): Promise<void> {
  maps[0]!.set('missed', 0)
  await agree(sim, mesh, maps)
  const others = [...maps.keys()]
  const absent = others.splice(-1)
  mesh.partition(others, absent)
  maps[0]!.delete('missed')
  await mesh.advance(15_000)
  mesh.heal()
  await agree(sim, mesh, maps)
  sim.must(!maps[0]!.has('missed'), 'a deleted key does not return', {})
}

/** Replaces every node but the seed in turn, right after it has written and deleted a key. */
async function deploy(
  sim: SimulationRun,
  mesh: Mesh,
  maps: readonly GossipMap<number>[],
  open: (i: number) => Promise<void>
): Promise<void> {
  await mesh.run(Promise.all(mesh.nodes.map((node) => node.ready({ peers: maps.length - 1 }))))
  for (let i = 1; i < maps.length; i++) {
    await mesh.run(maps[i]!.ready)
    maps[i]!.set(`deployed-${i}`, i)
    maps[i]!.delete(`deployed-${i - 1}`)
    await mesh.run(mesh.nodes[i]!.stop())
    await mesh.advance(2_000)
    await mesh.restart(i)
    await mesh.run(open(i))
    const keys = [...maps[i]!].map(([key]) => key).filter((key) => key.startsWith('deployed-'))
    sim.must(keys.join() === `deployed-${i}`, 'a ready map has the changes made before a stop', { i, keys })
  }
  await agree(sim, mesh, maps)
}

/** Nodes that may crash never delete, because a key deleted before a restart may reappear. */
function change(
  sim: SimulationRun,
  map: GossipMap<number>,
  key: string,
  own: Own,
  number: number,
  mayDelete: boolean
): void {
  own.last = mayDelete && sim.chance.happens(0.3) ? undefined : number
  if (own.last === undefined) map.delete(key)
  else map.set(key, number)
}

function stateOf(map: GossipMap<number>): string {
  return JSON.stringify([...map].sort())
}

async function agree(sim: SimulationRun, mesh: Mesh, maps: readonly GossipMap<number>[]): Promise<void> {
  const states = () => maps.map(stateOf)
  const same = () => new Set(states()).size === 1
  await sim.until(mesh, 'all replicas converge', same, () => ({ states: states() }), CONVERGENCE)
}
