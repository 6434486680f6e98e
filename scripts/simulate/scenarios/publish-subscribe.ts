import type { Mesh } from '../../../src/testing/index.ts'
import { HEALTHY_LOSS } from '../simulation-run.ts'
import { PubsubWorkload } from './pubsub-workload.ts'
import type { Scenario } from './types.ts'

/** Checks that subscribers receive only matching publications, once and in order, and miss none without a fault. */
export const publishSubscribe: Scenario = {
  name: 'publish-subscribe',
  async play(sim) {
    const { chance } = sim
    const nodes = 2 + chance.below(5)
    // A fanout of 0 uses gossip whenever possible.
    const directFanout = chance.pick([0, 1, 32])
    // Without resumption, a closed connection loses its frames, which the cursors must make up for.
    const limits = { directFanout, ...(sim.seed % 2 === 0 && { resumeTimeout: 0 }) }
    const mesh = await sim.mesh({
      nodes: Array.from({ length: nodes }, () => ({ limits })),
      ...sim.network(HEALTHY_LOSS)
    })
    const room = new PubsubWorkload(sim, mesh, nodes)
    for (let i = 0; i < 3; i++) await mesh.run(room.hire(chance.below(nodes)))
    for (let i = 0; i < 5; i++) await mesh.run(room.listen(chance.below(nodes)))

    if (chance.happens(0.75)) await room.survive(chance.between(3_000, 15_000))
    const since = mesh.now
    const lost = countLost(mesh)
    for (let i = 0; i < 30; i++) {
      if (i % 10 === 0) {
        const { ready } = await mesh.run(room.listen(chance.below(nodes)))
        await mesh.run(ready)
      }
      room.publish()
      await mesh.advance(chance.between(0, 300))
    }
    await room.checkInvariants(since, lost)
  }
}

/** Counts the packets that nodes report as skipped. */
export function countLost(mesh: Mesh): () => number {
  let count = 0
  for (const node of mesh.nodes) {
    void (async () => {
      for await (const event of node.events()) {
        if (event.kind === 'lost') count += event.packets ?? 0
        if (event.kind === 'undelivered') count += event.frames
      }
    })()
  }
  return () => count
}
