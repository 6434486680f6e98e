import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import { OneWayWorkload } from './one-way-workload.ts'
import type { Scenario } from './types.ts'

/** Checks that no message is duplicated, none is lost without a fault, and every loss is counted. */
export const atMostOnce: Scenario = {
  name: 'at-most-once',
  async play(sim) {
    const { chance } = sim
    const fair = chance.happens(0.5)
    const nodes = 2 + chance.below(4)
    const limits = { mailbox: { messages: chance.pick([8, 40, 2_000]) } }
    const mesh = await sim.mesh({
      nodes: Array.from({ length: nodes }, () => ({ limits })),
      ...sim.network(fair ? HEALTHY_LOSS : 0.1)
    })
    const slow = chance.pick([0, 0, 5, 30])
    const talks = [0, 1, 2].map((i) => {
      return new OneWayWorkload(sim, mesh, i, { from: chance.below(nodes), to: chance.below(nodes), slow })
    })
    await mesh.run(Promise.all(talks.map((talk) => talk.begin())))
    const dropped = countDropped(mesh)

    const work = (): void => chance.pick(talks).say(chance.pick([1, 1, 10, 100]))
    if (fair) {
      for (let i = 0; i < 40; i++) {
        work()
        await mesh.advance(chance.between(0, 200))
      }
    } else await storm(sim, mesh, nodes, talks).rage(chance.between(3_000, 15_000), work)
    const sends = talks.flatMap((talk) => talk.sends)
    await sim.ended(mesh, sends, 'every send settles')
    await mesh.advance(60_000)

    const ends = talks.map((talk) => talk.checkInvariants())
    const lost = ends.reduce((sum, end) => sum + end.lost, 0)
    const refused = ends.reduce((sum, end) => sum + end.refused, 0)
    const figures = { lost, refused, dropped: dropped() }
    if (!fair) sim.must(dropped() <= lost + refused, 'a message counted as lost was not handled', figures)
    else sim.must(lost === dropped(), 'without faults, every unhandled message is counted as lost', figures)
    if (fair) for (const talk of talks) talk.checkOrder()
  }
}

/** Only receivers crash. */
function storm(sim: SimulationRun, mesh: Mesh, nodes: number, talks: readonly OneWayWorkload[]): FaultInjector {
  const victims = talks.map(({ to }) => to).filter((i) => talks.every(({ from }) => from !== i))
  const revive = (i: number) => Promise.all(talks.filter(({ to }) => to === i).map((talk) => talk.host()))
  return new FaultInjector(sim, mesh, { nodes, victims, together: [], revive })
}

/** Counts the dropped messages that nodes report. */
function countDropped(mesh: Mesh): () => number {
  let count = 0
  for (const node of mesh.nodes) {
    void (async () => {
      for await (const event of node.events()) if (event.kind === 'dropped' && !event.uncertain) count += event.count
    })()
  }
  return () => count
}
