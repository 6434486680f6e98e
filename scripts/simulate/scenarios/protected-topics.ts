import type { ProtectionOptions } from '../../../src/base/core/protection.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SeededRandom } from '../seeded-random.ts'
import { RARE, type SimulationRun } from '../simulation-run.ts'
import { countLost } from './publish-subscribe.ts'
import { PubsubWorkload } from './pubsub-workload.ts'
import type { Scenario } from './types.ts'

/**
 * Checks protected publications under replays, restarts and clock skew. Subscribers receive each once, in order and
 * with its protection.
 */
export const protectedTopics: Scenario = {
  name: 'protected-topics',
  async play(play) {
    const { chance } = play
    const count = 2 + chance.below(4)
    // Use gossip whenever possible.
    const nodes = Array.from({ length: count }, () => ({ limits: { directFanout: 0 } }))
    const clockSkew = chance.pick([0, 1_000, 30_000])
    const mesh = await play.mesh({ nodes, ...play.network(RARE), clockSkew, replay: 0.3, disks: {} })
    const room = new PubsubWorkload(play, mesh, count, {
      protection: () => anyProtection(chance),
      // Use few topics, so that each has several subscribers and is gossiped.
      tokens: ['a'],
      depth: 2
    })
    for (let i = 0; i < 3; i++) await mesh.run(room.hire(chance.below(count)))
    for (let i = 0; i < 4; i++) await mesh.run(room.listen(chance.below(count)))
    await publish(play, mesh, room)
    await room.survive(chance.between(3_000, 15_000))
    const since = mesh.now
    const lost = countLost(mesh)
    await publish(play, mesh, room)
    await room.judge(since, lost)
  }
}

async function publish(play: SimulationRun, mesh: Mesh, room: PubsubWorkload): Promise<void> {
  for (let i = 0; i < 15; i++) {
    room.publish()
    await mesh.advance(play.chance.between(0, 600))
  }
}

/** Leaves about half of the publications unprotected. */
export function anyProtection(chance: SeededRandom): ProtectionOptions {
  const [sign, authenticate, encrypt] = [0, 1, 2].map(() => chance.happens(0.2))
  return { sign, authenticate, encrypt }
}
