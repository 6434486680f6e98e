import type { Latency } from '../../../protocols/envelope/message/message.ts'
import { CIRCUIT } from '../../../src/routing/core/circuit-breaker.ts'
import type { Mesh, MeshOptions } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { RequestClient } from './request-client.ts'
import { Responders } from './responders.ts'
import type { Scenario } from './types.ts'

/**
 * Checks that each call settles once, in time and with its own reply, that cancellation reaches the handler, and that
 * streams have no gaps.
 */
export const requestResponse: Scenario = {
  name: 'request-response',
  play: (sim) => converse(sim, {})
}

/** The same scenario, using datagrams where possible. */
export const realTime: Scenario = {
  name: 'real-time',
  play: (sim) => converse(sim, { datagrams: true, duplication: sim.chance.pick([0, 0.1]) }, 'realtime')
}

async function converse(sim: SimulationRun, more: Partial<MeshOptions>, latency?: Latency): Promise<void> {
  const { chance } = sim
  const nodes = 3 + chance.below(3)
  const mesh = await sim.mesh({ nodes, ...sim.network(), ...more })
  const servers = Array.from({ length: nodes - 1 }, (_, i) => i + 1)
  const responders = new Responders(sim, mesh, (i) => storm.lifeOf(i))
  const revive = (i: number) => responders.host(i)
  const storm = new FaultInjector(sim, mesh, { nodes, victims: servers, together: [], revive })
  await mesh.run(Promise.all(servers.map(revive)))
  const asker = new RequestClient(sim, mesh, await mesh.run(mesh.nodes[0]!.agent('asker')), latency)

  await storm.rage(chance.between(5_000, 20_000), () => asker.askAnything())
  await asker.ended()
  await responders.abandoned()
  await oneDies(sim, mesh, storm, asker, servers)
}

/** Crashes one of several servers with calls in flight, while all circuit breakers are closed. */
async function oneDies(
  sim: SimulationRun,
  mesh: Mesh,
  storm: FaultInjector,
  asker: RequestClient,
  servers: number[]
): Promise<void> {
  const { chance } = sim
  const patient = { idempotent: true, timeout: 60_000 }
  await mesh.advance(CIRCUIT.maxCoolDown)
  for (const i of servers) {
    asker.ask({ type: 'echo', ...patient }, patient.timeout, { peer: mesh.nodes[i]!.peerId })
    await asker.ended()
  }
  const calls = Array.from({ length: 12 }, () => asker.ask({ type: 'slow', ...patient }).watched)
  await mesh.advance(chance.between(0, 1_000))
  storm.crash(chance.pick(servers))
  await asker.ended()
  const failed = calls.find(({ error }) => error !== undefined)
  const details = { what: failed?.what, error: failed?.error }
  sim.must(failed === undefined, 'an idempotent request is retried on another instance', details)
}
