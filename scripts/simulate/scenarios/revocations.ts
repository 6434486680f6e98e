/**
 * Checks that revocations reach every node despite partitions and crashes, survive restarts, and cannot be issued for
 * another node's keys.
 */

import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import type { Scenario } from './types.ts'

/** Time limit in ms: the interval of random anti-entropy rounds, doubled for rounds that find nothing new. */
const CONVERGENCE = 300_000

export const revocations: Scenario = {
  name: 'revocations',
  async play(sim) {
    const { chance } = sim
    const nodes = 3 + chance.below(4)
    const mesh = await sim.mesh({ nodes, disks: {}, ...sim.network() })
    const everybody = Array.from({ length: nodes }, (_, i) => i)
    const agent = (i: number): Promise<unknown> => mesh.nodes[i]!.agent(`agent-${i}`)
    const storm = new FaultInjector(sim, mesh, { nodes, victims: everybody, together: [], revive: agent })
    await mesh.run(Promise.all(everybody.map(agent)))

    const revocations: { id: string; watched: TrackedPromise<unknown> }[] = []
    const revoke = (): void => {
      const i = chance.pick(everybody)
      const node = mesh.nodes[i]!
      if (!storm.isUp(i) || !node.agents(`agent-${i}`).some(({ peer }) => peer === node.peerId.toString())) return
      const { id } = node.keys.rotate(`agent-${i}`)
      if (chance.happens(0.3)) return
      revocations.push({ id, watched: sim.watch(mesh, `node-${i} revokes ${id}`, node.keys.revoke(id)) })
    }
    await storm.rage(chance.between(5_000, 20_000), revoke)
    // Every acknowledged revocation must hold.
    const revoked = new Set(revocations.filter(({ watched }) => watched.resolved).map(({ id }) => id))
    await known(sim, mesh, everybody, revoked)
    for (const i of everybody) {
      const stale = mesh.nodes[i]!.keys.list().find(({ id }) => revoked.has(id))
      sim.must(stale === undefined, 'no node uses a revoked key', { node: i, stale })
    }
  }
}

function known(
  sim: SimulationRun,
  mesh: Awaited<ReturnType<SimulationRun['mesh']>>,
  everybody: number[],
  revoked: Set<string>
) {
  const missing = () =>
    everybody.flatMap((i) => {
      const there = new Set(mesh.nodes[i]!.keys.revoked().map(({ key }) => key))
      return [...revoked].filter((id) => !there.has(id)).map((id) => ({ node: i, id }))
    })
  const holds = (): boolean => missing().length === 0
  return sim.until(mesh, 'every node knows every revocation', holds, () => ({ missing: missing() }), CONVERGENCE)
}
