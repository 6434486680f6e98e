import type { ProtectionOptions } from '../../../src/base/core/protection.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SeededRandom } from '../seeded-random.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import { countLost } from './publish-subscribe.ts'
import { PubsubWorkload } from './pubsub-workload.ts'
import type { Scenario } from './types.ts'

/**
 * Checks protected publications under replays, restarts, clock skew and key rotation. Subscribers receive each once, in
 * order and with its protection.
 */
export const protectedTopics: Scenario = {
  name: 'protected-topics',
  async play(sim) {
    const { chance } = sim
    const count = 2 + chance.below(4)
    // Use gossip whenever possible.
    const nodes = Array.from({ length: count }, () => ({
      limits: { directFanout: 0 },
      security: { rotateAfter: 10_000 }
    }))
    const clockSkew = chance.pick([0, 1_000, 30_000])
    const mesh = await sim.mesh({ nodes, ...sim.network(HEALTHY_LOSS), clockSkew, replay: 0.3, disks: {} })
    const room = new PubsubWorkload(sim, mesh, count, {
      protection: () => anyProtection(chance),
      // Use few topics, so that each has several subscribers and is gossiped.
      tokens: ['a'],
      depth: 2
    })
    for (let i = 0; i < 3; i++) await mesh.run(room.hire(chance.below(count)))
    for (let i = 0; i < 4; i++) await mesh.run(room.listen(chance.below(count)))
    await publish(sim, mesh, room)
    await room.survive(chance.between(3_000, 15_000))
    const since = mesh.now
    const lost = countLost(mesh)
    await publish(sim, mesh, room)
    await room.checkInvariants(since, lost)
  }
}

async function publish(sim: SimulationRun, mesh: Mesh, room: PubsubWorkload): Promise<void> {
  for (let i = 0; i < 15; i++) {
    room.publish()
    await mesh.advance(sim.chance.between(0, 600))
  }
}

/** Leaves about half of the publications unprotected. */
export function anyProtection(chance: SeededRandom): ProtectionOptions {
  const [sign, authenticate, encrypt] = [0, 1, 2].map(() => chance.happens(0.2))
  return { sign, authenticate, encrypt }
}
