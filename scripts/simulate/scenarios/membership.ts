/** Checks that views converge, failures are detected in time and incarnations are distinguished. */

import type { NodeEvent } from '../../../src/node/events.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

/** The nodes' failure timeout, lowered to shorten the run. */
const FAILURE_TIMEOUT = 2_000
/** Detection slack in ms: one check interval, plus the latency and one retransmission of the last packet. */
const GRACE = FAILURE_TIMEOUT / 20 + 1_000
/** Time for views to converge after the faults, in ms. It allows two dial backoffs and two bootstrap attempts. */
const CONVERGENCE = 60_000

export const membership: Scenario = {
  name: 'membership',
  async play(sim) {
    const { chance } = sim
    const nodes = 3 + chance.below(6)
    const limits = { failureTimeout: FAILURE_TIMEOUT }
    const mesh = await sim.mesh({ nodes: Array.from({ length: nodes }, () => ({ limits })), ...sim.network() })
    const everybody = Array.from({ length: nodes }, (_, i) => i)
    const reference = new Map<number, Map<string, string>>()
    let names = 0
    /** Registers a node's agents and records their instance ids and names as the expected state. */
    const host = async (i: number): Promise<void> => {
      const hosted = new Map<string, string>()
      reference.set(i, hosted)
      const name = `agent-${names++ % 5}`
      const agent = await mesh.nodes[i]!.agent(name)
      hosted.set(agent.instance, name)
    }
    const storm = new FaultInjector(sim, mesh, { nodes, victims: everybody.slice(1), together: [], revive: host })
    await mesh.run(Promise.all(everybody.map(host)))

    await storm.rage(chance.between(5_000, 30_000), () => sim.messages++)
    await agree(sim, mesh, everybody, reference, 'views agree once the faults have ended')

    await oneDies(sim, mesh, storm, everybody, reference)
  }
}

/** Crashes and restarts one node in an otherwise healthy mesh. */
async function oneDies(
  sim: SimulationRun,
  mesh: Mesh,
  storm: FaultInjector,
  everybody: number[],
  reference: Map<number, Map<string, string>>
): Promise<void> {
  const victim = sim.chance.pick(everybody.slice(1))
  const others = everybody.filter((i) => i !== victim)
  const peer = mesh.nodes[victim]!.peerId.toString()
  const seen = others.map((i) => follow(mesh, i, peer))
  const wasHosted = new Set(reference.get(victim)!.keys())
  storm.crash(victim)
  reference.delete(victim)
  await mesh.advance(FAILURE_TIMEOUT + GRACE)
  for (const [k, events] of seen.entries())
    sim.must(events.includes('peer-left'), 'a dead node is detected in time', { observer: others[k], victim, events })
  await agree(sim, mesh, others, reference, 'a dead node is removed from every view')

  await storm.restart(victim)
  await agree(sim, mesh, everybody, reference, 'views agree after a restart')
  await mesh.advance(2 * FAILURE_TIMEOUT)
  for (const [k, events] of seen.entries()) {
    const lives = { observer: others[k], victim, events }
    sim.must(events.join() === 'peer-left,peer-joined', 'a crash and a restart are each reported once', lives)
  }
  for (const i of others) {
    const stale = mesh.nodes[i]!.agents().find(({ instance }) => wasHosted.has(instance))
    sim.must(stale === undefined, 'no entry of an earlier incarnation remains', { observer: i, victim, stale })
  }
}

/** Collects node `i`'s membership events about a peer. */
function follow(mesh: Mesh, i: number, peer: string): string[] {
  const kinds: string[] = []
  const wanted = (event: NodeEvent): boolean =>
    (event.kind === 'peer-left' || event.kind === 'peer-joined') && event.peer === peer
  void (async () => {
    for await (const event of mesh.nodes[i]!.events()) if (wanted(event)) kinds.push(event.kind)
  })()
  return kinds
}

/** Checks that each live node sees exactly the other live nodes and their agents. */
async function agree(
  sim: SimulationRun,
  mesh: Mesh,
  living: number[],
  reference: Map<number, Map<string, string>>,
  invariant: string
): Promise<void> {
  const names = living.map((i) => mesh.nodes[i]!.name)
  const agents = () => living.flatMap((i) => [...reference.get(i)!.keys()]).sort()
  const viewOf = (i: number): { peers: string[]; agents: string[] } => ({
    peers: mesh.nodes[i]!.peers()
      .map(({ name }) => name)
      .sort(),
    agents: mesh.nodes[i]!.agents()
      .map(({ instance }) => instance)
      .sort()
  })
  const right = (i: number): boolean => {
    const view = viewOf(i)
    const others = names.filter((name) => name !== mesh.nodes[i]!.name).sort()
    return view.peers.join() === others.join() && view.agents.join() === agents().join()
  }
  const wrong = () => ({
    reference: { names, agents: agents() },
    wrong: living.filter((i) => !right(i)).map((i) => ({ i, ...viewOf(i) }))
  })
  await sim.until(mesh, invariant, () => living.every(right), wrong, CONVERGENCE)
}
