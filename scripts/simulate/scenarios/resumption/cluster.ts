import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Call } from './call.ts'
import { KINDS, serve } from './kinds.ts'
import { type CallPlan, NODES, type Plan } from './plan.ts'
import { Process } from './process.ts'

/** Long enough for new agents and subscriptions to become known. */
const ANNOUNCE_MS = 1_000

export const othersOf = (node: number): number[] => NODES.filter((other) => other !== node)

/** A mesh that executes the calls of a plan. */
export class Cluster {
  readonly mesh: Mesh
  readonly processes: Process[] = []
  /** By id. */
  readonly calls: readonly Call[]
  readonly #sim: SimulationRun

  static async open(sim: SimulationRun, plan: Plan): Promise<Cluster> {
    const cluster = new Cluster(sim, await sim.mesh({ nodes: NODES.length, disks: true, ...plan.network }), plan)
    for (const node of NODES) await cluster.#serve(node)
    return cluster
  }

  private constructor(sim: SimulationRun, mesh: Mesh, { episodes }: Plan) {
    this.#sim = sim
    this.mesh = mesh
    this.calls = episodes.flatMap(({ calls }) => calls.map((call) => new Call(call)))
  }

  async restart(node: number): Promise<void> {
    await this.mesh.restart(node)
    await this.#serve(node)
  }

  /** Prepares the calls, and then schedules each after its delay. */
  async schedule(plans: readonly CallPlan[], delayOf: (plan: CallPlan) => number): Promise<Call[]> {
    const calls = plans.map(({ id }) => this.calls[id]!)
    const prepared = calls.map((call) => KINDS[call.plan.kind]!.prepare?.(call, this.processes[call.plan.to]!))
    await this.mesh.run(Promise.all(prepared))
    await this.mesh.advance(ANNOUNCE_MS)
    for (const call of calls) void this.#begin(call, delayOf(call.plan))
    return calls
  }

  async #begin(call: Call, delay: number): Promise<void> {
    const { id, kind, from, to } = call.plan
    const { isPooled, run } = KINDS[kind]!
    call.ends = (isPooled ? NODES : [from, to]).map((node) => this.processes[node]!)
    await this.mesh.sleep(delay)
    const caller = (call.caller = this.processes[from]!)
    await caller.sleep(0)
    const what = `call ${id}, ${kind} from ${from} to ${to}`
    call.outcome = this.#sim.watch(this.mesh, what, run(call, caller, this.processes[to]!))
  }

  async #serve(node: number): Promise<void> {
    const process = new Process(this.mesh, node)
    await this.mesh.run(serve(process, node, othersOf(node), this.calls))
    this.processes[node] = process
  }
}
