/** Makes the calls of a program while the operator works, and checks the outcome once the mesh is calm. */

import type { Agent, MeshError } from '../../../../src/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import type { Cluster } from './cluster.ts'
import type { Process } from './process.ts'
import type { Pattern, Program } from './program.ts'

const TICK_MS = 250
/** Calls are frequent for this long after each start, stop or waking, and then become rarer. */
const BUSY_MS = 10_000
/** How long all processes are in contact before the mesh counts as calm. */
const CALM_MS = 6_000
/** The time for the mesh to recover, and for each later step. */
const SETTLE_LIMIT_MS = 120_000

export class Workload {
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  readonly #program: Program
  readonly #patterns: readonly Pattern[]
  readonly #clients = new Map<Process, Agent>()
  /** The patterns that each process has launched. */
  readonly #used = new Map<Process, Set<Pattern>>()
  /** The start-up steps that have not ended. */
  readonly #starting = new Map<Promise<unknown>, Process>()
  #disturbedAt = 0

  constructor(sim: SimulationRun, cluster: Cluster, program: Program, patterns: readonly Pattern[]) {
    this.#sim = sim
    this.#cluster = cluster
    this.#program = program
    this.#patterns = patterns
  }

  /** The program makes calls as soon as it has an agent. It does not wait for `node.ready()`. */
  launch(process: Process, isRelay: boolean): void {
    const { chance, plan } = this.#program
    this.#used.set(process, new Set())
    for (const pattern of this.#patterns)
      if (!pattern.isOptional || !(isRelay || chance.happens(plan.skipShare))) this.#use(pattern, process)
    const client = process.node.agent('client').then((agent) => {
      this.#clients.set(process, agent)
      return this.burst(process)
    })
    this.#startUp(process, client)
  }

  #use(pattern: Pattern, process: Process): void {
    const used = this.#used.get(process)!
    if (used.has(pattern)) return
    used.add(pattern)
    this.#startUp(process, pattern.launch(process))
  }

  #startUp(process: Process, step: Promise<unknown> | undefined): void {
    if (step === undefined) return
    this.#starting.set(step, process)
    const ended = step.catch((error: MeshError) => {
      if (!process.isStopping || error.code !== 'ERR_STOPPED') throw error
    })
    this.#program.background(ended.then(() => this.#starting.delete(step)))
  }

  woken(process: Process): Promise<void> {
    for (const pattern of this.#used.get(process)!) this.#startUp(process, pattern.woken?.(process))
    return this.burst(process)
  }

  /** Makes a few calls at once, as happens just after a start or just before a stop. */
  async burst(process: Process): Promise<void> {
    const { chance } = this.#sim
    this.#disturbedAt = this.#cluster.now
    for (const pattern of this.#patterns) if (chance.happens(0.5)) this.#act(pattern, process)
    if (chance.happens(0.5)) await this.#cluster.world.sleep(chance.magnitude(1, 500))
  }

  stopping(process: Process): void {
    this.#sample()
    for (const pattern of this.#patterns) pattern.stopping?.(process)
  }

  async runDuring(episodes: Promise<void>): Promise<void> {
    const [{ chance }, cluster] = [this.#sim, this.#cluster]
    let isOver = false
    this.#program.background(episodes.then(() => (isOver = true)))
    while (!isOver) {
      await this.#tick()
      const { active, now } = cluster
      if (active.length > 0 && chance.happens(0.8 * Math.min(1, BUSY_MS / (now - this.#disturbedAt))))
        this.#act(chance.pick(this.#patterns), chance.pick(active))
    }
    for (const process of cluster.active) for (const pattern of this.#patterns) this.#use(pattern, process)
    await this.#settle(() => this.#unrecovered())
    await this.#settle(() => this.#unsettled())
    await this.#probe()
    await this.#settle(() => this.#patterns.flatMap((pattern) => [...(pattern.missing?.() ?? [])]))
    await cluster.end()
  }

  async #probe(): Promise<void> {
    const { active } = this.#cluster
    this.#cluster.note('the mesh is calm')
    this.#program.isCalm = true
    for (const pattern of this.#patterns) {
      for (const process of active) this.#act(pattern, process)
      const prober = this.#sim.chance.pick(active)
      this.#program.background(pattern.probe?.(prober, this.#clients.get(prober)!))
    }
    await this.#settle(() => this.#unsettled())
  }

  *#unrecovered(): Iterable<Violation> {
    const { active, contacts } = this.#cluster
    for (const process of active) {
      const apart = active.filter((other) => !contacts.areTogether(process, other, CALM_MS)).map(({ name }) => name)
      if (apart.length > 0) yield new Violation('the processes form one mesh', { process: process.name, apart })
      if ([...this.#starting.values()].includes(process))
        yield new Violation('every start-up ends', { process: process.name })
    }
  }

  *#unsettled(): Iterable<Violation> {
    const pending = [...this.#program.pending].flatMap(([what, { hasCrashed }]) => (hasCrashed ? [] : what))
    if (pending.length > 0) yield new Violation('every call settles', { pending })
  }

  /** Lets time pass until nothing is missing. */
  async #settle(missing: () => Iterable<Violation>): Promise<void> {
    const from = this.#cluster.now
    for (;;) {
      await this.#tick()
      const [violation] = missing()
      if (violation === undefined) return
      if (this.#cluster.now > Math.max(from, this.#program.progressAt) + SETTLE_LIMIT_MS)
        this.#sim.violation ??= violation
    }
  }

  async #tick(): Promise<void> {
    await this.#cluster.world.sleep(TICK_MS)
    this.#sample()
    if (this.#sim.violation !== undefined) throw this.#sim.violation
  }

  #sample(): void {
    this.#cluster.contacts.sample()
    for (const pattern of this.#patterns) pattern.sample?.()
  }

  #act(pattern: Pattern, process: Process): void {
    const client = this.#clients.get(process)
    if (client === undefined || !process.isActive) return
    if (this.#used.get(process)!.has(pattern)) this.#program.background(pattern.act(process, client))
  }
}
