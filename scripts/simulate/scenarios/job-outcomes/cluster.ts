/** The mesh of the job-outcomes scenario: one voter, and workers with disks whose event loops can be blocked. */

import { Mesh } from '../../../../src/testing/mesh.ts'
import { type HostSlot, World } from '../../../../src/testing/world.ts'
import type { SimulationRun } from '../../simulation-run.ts'

/** The only voter is also the submitter. The `replicated-jobs` scenario has the faults of voters. */
export const VOTER = 0

/** A node watches its event loop only if its platform reports busy time. Here that is the time of its pauses. */
class BlockableWorld extends World {
  readonly #busyMs = new Map<string, number>()
  readonly #pausedAt = new Map<string, number>()

  override async place(label: string): Promise<HostSlot> {
    return Object.assign(await super.place(label), { busy: () => this.#busyMs.get(label) ?? 0 })
  }

  override pause(label: string): void {
    this.#pausedAt.set(label, this.time.now)
    super.pause(label)
  }

  override resume(label: string): void {
    const { now } = this.time
    this.#busyMs.set(label, (this.#busyMs.get(label) ?? 0) + now - (this.#pausedAt.get(label) ?? now))
    this.#pausedAt.delete(label)
    super.resume(label)
  }
}

export async function createCluster(sim: SimulationRun, workers: number): Promise<Mesh> {
  const world = new BlockableWorld({ seed: sim.seed, disks: {}, latency: [0.2, sim.chance.between(1, 20)] })
  const settings = Array.from({ length: 1 + workers }, () => ({}))
  const mesh = sim.adopt(new Mesh(world, settings, [(await world.identity(`node-${VOTER}`)).peer], {}))
  // Only the scenario's main loop advances the clock.
  world.time.autoAdvance = undefined
  for (const node of settings.keys()) await mesh.restart(node)
  return mesh
}
