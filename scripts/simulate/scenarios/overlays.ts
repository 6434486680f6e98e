/** Checks that agents stay reachable and no message is lost while nodes switch overlays. */

import type { Receipt } from '../../../src/messaging/types.ts'
import type { OverlayOptions } from '../../../src/overlay/core/options.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import { countLost } from './publish-subscribe.ts'
import { PubsubWorkload } from './pubsub-workload.ts'
import type { Scenario } from './types.ts'

/** Returns the overlay options of node `i`. In client-server overlays the first node is a server. */
type OverlayFor = (i: number) => OverlayOptions

const OVERLAYS: readonly OverlayFor[] = [
  () => ({ type: 'full-mesh' }),
  () => ({ type: 'hyparview', activeView: 3 }),
  () => ({ type: 'tree', fanout: 2 }),
  (i) => ({ type: 'client-server', pool: 1, server: i < 2 })
]
/** Time over which nodes switch to another overlay, in ms, as in a manual rollout. */
const ROLLOUT = 5_000

export const overlays: Scenario = {
  name: 'overlays',
  async play(sim) {
    const { chance } = sim
    const nodes = 3 + chance.below(4)
    let overlay = chance.pick(OVERLAYS)
    const options = Array.from({ length: nodes }, (_, i) => ({ overlay: overlay(i) }))
    const mesh = await sim.mesh({ nodes: options, ...sim.network(HEALTHY_LOSS) })
    const room = new PubsubWorkload(sim, mesh, nodes)
    for (let i = 0; i < 3; i++) await mesh.run(room.hire(chance.below(nodes)))
    for (let i = 0; i < 3; i++) {
      const { ready } = await mesh.run(room.listen(chance.below(nodes)))
      await mesh.run(ready)
    }
    const since = mesh.now
    const lost = countLost(mesh)
    const handled = new Set<number>()
    const sends: TrackedPromise<Receipt>[] = []
    for (let round = 0; round < 2; round++) {
      const home = chance.below(nodes)
      const name = `worker-${round}`
      await mesh.run(mesh.nodes[home]!.agent(name, { receive: ({ data }) => void handled.add(data as number) }))
      const sender = await mesh.run(mesh.nodes[(home + 1 + chance.below(nodes - 1)) % nodes]!.agent(`sender-${round}`))
      const next = chance.pick(OVERLAYS.filter((other) => other !== overlay))
      const moments = Array.from({ length: nodes }, () => mesh.now + chance.between(0, ROLLOUT))
      for (let i = 0; i < 12; i++) {
        for (const node of moments.keys()) if (moments[node]! <= mesh.now) change(sim, mesh, moments, node, next)
        room.publish()
        const number = sends.length
        const sending = sender.send(name, number, { delivery: 'at-least-once' })
        sends.push(sim.watch(mesh, `send ${number} to ${name}`, sending))
        await mesh.advance(chance.between(0, 600))
      }
      for (const node of moments.keys()) change(sim, mesh, moments, node, next)
      overlay = next
    }
    await sim.ended(mesh, sends, 'every send settles while overlays change')
    for (const [number, { what, error }] of sends.entries()) {
      sim.must(error === undefined, 'an agent is found while overlays change', { what, error })
      sim.must(handled.has(number), 'an acknowledged message was handled', { what })
    }
    await room.checkInvariants(since, lost)
  }
}

function change(sim: SimulationRun, mesh: Mesh, moments: number[], i: number, next: OverlayFor): void {
  if (moments[i] === Number.POSITIVE_INFINITY) return
  moments[i] = Number.POSITIVE_INFINITY
  sim.faults++
  const options = next(i)
  sim.note(mesh, `node-${i} changes to ${options.type}`)
  mesh.nodes[i]!.overlay.use(options)
}
