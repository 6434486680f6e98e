/**
 * Checks that acknowledged entries survive a power failure when the followers' disks are slow and the leader does not
 * return.
 */

import type { KeyValueGroup } from '../../../../src/index.ts'
import type { Scenario } from '../types.ts'

const VOTERS = [0, 1, 2]
const CLIENT = 3
const ROUNDS = 4
/** Timeout in ms. */
const SETTLE_LIMIT_MS = 60_000

export const lateDisks: Scenario = {
  name: 'consensus-late-disks',
  async play(sim) {
    const { chance } = sim
    const mesh = await sim.mesh({ nodes: 4, latency: [0.1, 3], disks: true })
    const voters = VOTERS.map((i) => String(mesh.nodes[i]!.peerId))
    const groups: KeyValueGroup[] = []
    const open = async (i: number): Promise<void> => {
      groups[i] = await mesh.run(mesh.nodes[i]!.consensus('registers', { voters }))
    }
    for (const i of [...VOTERS, CLIENT]) await open(i)
    const leader = (): number => VOTERS.findIndex((i) => groups[i]!.status().role === 'leader')
    for (let round = 1; round <= ROUNDS; round++) {
      await sim.until(mesh, 'a leader is elected', () => leader() >= 0)
      const away = leader()
      const others = VOTERS.filter((i) => i !== away)
      const late = chance.between(50, 300)
      for (const i of others) mesh.disk(i).syncLatency = [late, late]
      const write = sim.watch(
        mesh,
        `write ${round}`,
        groups[CLIENT]!.propose('key', round, { timeout: SETTLE_LIMIT_MS })
      )
      await mesh.advance(chance.between(20, 2 * late))
      const acknowledged = write.resolved
      sim.faults++
      for (const i of VOTERS) mesh.crash(i)
      for (const i of others) {
        mesh.disk(i).syncLatency = [0.2, 2]
        await mesh.restart(i)
        await open(i)
      }
      const read = await mesh.run(groups[CLIENT]!.read('key', { timeout: SETTLE_LIMIT_MS }))
      sim.must(!acknowledged || read === round, 'an acknowledged write survives the loss of the leader', {
        round,
        read
      })
      await mesh.restart(away)
      await open(away)
    }
  }
}
