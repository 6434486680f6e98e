/** The mesh of the job-engine scenario: one sender with a disk, and diskless workers that start on demand. */

import { Mesh, type SimulatedNodeOptions } from '../../../../src/testing/mesh.ts'
import { type HostSlot, World } from '../../../../src/testing/world.ts'
import type { SimulationRun } from '../../simulation-run.ts'

export const SENDER = 0
/** Each start of a worker takes the next unused index, which gives it a new identity. */
export const WORKER_NODES: readonly number[] = Array.from({ length: 47 }, (_, i) => i + 1)

/** A large payload fills a link's flow-control window, as 4 MiB do with the default limits. */
export const LARGE_BYTES = 256 * 1_024
export const LINK_QUEUE_BYTES = 2 * LARGE_BYTES
const SCALED_DOWN: SimulatedNodeOptions = {
  compression: false,
  limits: {
    messageBytes: 4 * LARGE_BYTES,
    creditBytes: LARGE_BYTES,
    linkQueueBytes: LINK_QUEUE_BYTES,
    mailbox: { bytes: 4 * LARGE_BYTES }
  }
}

export class DisklessWorkers extends World {
  override async place(label: string): Promise<HostSlot> {
    const slot = await super.place(label)
    return label === `node-${SENDER}` ? slot : { ...slot, disk: undefined, marks: undefined }
  }
}

/** Starts only the sender. `createMesh` would start every node, and give all of them a disk or none. */
export async function createCluster(sim: SimulationRun): Promise<Mesh> {
  const world = new DisklessWorkers({ seed: sim.seed, disks: {}, latency: [0.2, sim.chance.between(1, 20)] })
  const settings = [SENDER, ...WORKER_NODES].map(() => SCALED_DOWN)
  const mesh = sim.adopt(new Mesh(world, settings, [], {}))
  // Time must stand still while a new worker derives its keys, which takes real time.
  world.time.autoAdvance = undefined
  await mesh.restart(SENDER)
  return mesh
}
