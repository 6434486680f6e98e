import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { describe, type JobKind, PoolChecker } from './checker.ts'
import { Pool } from './pool.ts'

const KINDS: readonly JobKind[] = ['plain', 'causal', 'durable', 'exactly-once', 'keyed', 'request']
const CHECK_INTERVAL_MS = 250
const SETTLE_TIMEOUT_MS = 300_000

/**
 * Several senders give long, uneven jobs to a pool whose workers join and drain, and cancel some of the jobs. Half of
 * the seeds add crashes and partitions, then send more jobs to the recovered pool. `PoolChecker` has the invariants.
 */
export const workerPool: Scenario = {
  name: 'worker-pool',
  async play(sim) {
    const { chance } = sim
    const senders = chance.pick([2, 2, 3])
    const nodes = senders + chance.pick([2, 3])
    const mesh = await sim.mesh({ nodes, latency: [0.2, chance.between(1, 20)], disks: true })
    await new Workload(sim, mesh, senders).run(chance.happens(0.5))
  }
}

class Workload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #checker: PoolChecker
  readonly #pool: Pool
  readonly #senders: number[]
  readonly #workers: number[]
  /** Few kinds per seed, so that each kind gets a backlog of its own in some seeds. */
  readonly #kinds: JobKind[]
  /** Running worker nodes that have no agent. */
  readonly #spares: number[] = []
  /** Restarts and heals. They run in the main loop, because only one caller may advance the clock. */
  readonly #repairs = new Set<{ at: number; run(): unknown }>()
  readonly #errors: unknown[] = []
  #partitioned = false

  constructor(sim: SimulationRun, mesh: Mesh, senders: number) {
    this.#sim = sim
    this.#mesh = mesh
    this.#checker = new PoolChecker(sim, mesh)
    this.#pool = new Pool(sim, mesh, this.#checker)
    this.#senders = [...mesh.nodes.keys()].slice(0, senders)
    this.#workers = [...mesh.nodes.keys()].slice(senders)
    this.#kinds = sim.chance.shuffled(KINDS).slice(0, sim.chance.pick([1, 2, KINDS.length]))
  }

  async run(withFaults: boolean): Promise<void> {
    const { chance } = this.#sim
    const initial = 1 + chance.below(this.#workers.length)
    this.#spares.push(...this.#workers.slice(initial))
    await Promise.all([...this.#senders, ...this.#workers.slice(0, initial)].map((node) => this.#register(node)))
    await this.#advance(CHECK_INTERVAL_MS)

    const actions = [() => this.#join(), () => this.#drain(), () => this.#cancel(), () => this.#submit(3)]
    const faults = [() => this.#crash(), () => this.#partition()]
    this.#submit(10)
    for (let step = 0; step < 6; step++) {
      await this.#advance(chance.between(0, 1_200))
      chance.pick(withFaults && chance.happens(0.4) ? faults : actions)()
    }
    while (this.#spares.length > 0) this.#join()
    if (this.#checker.recoveredAt > 0) {
      await this.#recover()
      this.#submit(6)
    }
    await this.#settle()
  }

  /** Most jobs take 30 ms to 3 s. A few outlast the default delivery and failure timeouts. */
  #submit(count: number): void {
    const { chance } = this.#sim
    const senders = this.#active(this.#senders)
    for (let i = 0; i < count && senders.length > 0; i++) {
      const duration = chance.happens(0.07) ? chance.between(5_500, 8_000) : 30 * 100 ** chance.between(0, 1)
      this.#background(this.#pool.submit(chance.pick(senders), chance.pick(this.#kinds), duration))
    }
  }

  #cancel(): void {
    this.#sim.faults++
    this.#pool.cancelSome(0.4)
  }

  #join(): void {
    const node = this.#spares.pop()
    if (node !== undefined) this.#background(this.#register(node))
  }

  #drain(): void {
    const { chance } = this.#sim
    const workers = this.#active(this.#workers)
    // Without another worker, requests are right to fail with ERR_NO_RESPONDERS.
    if (workers.length < 2) return
    this.#sim.faults++
    const node = chance.pick(workers)
    const scope = chance.pick(['agent', 'node'] as const)
    const rejoin = (): unknown => (scope === 'node' ? this.#restart(node) : this.#background(this.#register(node)))
    this.#background(this.#pool.drain(node, scope).then(() => this.#repairWithin(2_000, rejoin)))
  }

  #crash(): void {
    const { chance } = this.#sim
    const candidates = this.#active(chance.happens(0.75) ? this.#workers : this.#senders)
    if (candidates.length === 0) return
    this.#sim.faults++
    const node = chance.pick(candidates)
    const repaired = this.#checker.faultBegan('crash')
    this.#pool.crash(node)
    this.#repairWithin(7_000, () => this.#restart(node).then(repaired))
  }

  #partition(): void {
    if (this.#partitioned) return
    this.#partitioned = true
    this.#sim.faults++
    const { chance } = this.#sim
    const nodes = chance.shuffled([...this.#mesh.nodes.keys()])
    const size = chance.pick([1, 2])
    const repaired = this.#checker.faultBegan('partition')
    this.#mesh.partition(nodes.slice(0, size), nodes.slice(size))
    this.#repairWithin(8_000, () => {
      this.#mesh.heal()
      this.#partitioned = false
      repaired()
    })
  }

  async #restart(node: number): Promise<void> {
    await this.#mesh.restart(node)
    this.#background(this.#register(node))
  }

  #register(node: number): Promise<void> {
    return this.#senders.includes(node) ? this.#pool.addSender(node) : this.#pool.addWorker(node)
  }

  async #recover(): Promise<void> {
    while (this.#mesh.now <= this.#checker.recoveredAt) await this.#advance(CHECK_INTERVAL_MS)
  }

  async #settle(): Promise<void> {
    const deadline = this.#mesh.now + SETTLE_TIMEOUT_MS
    const deadLetters = new Set<number>()
    for (;;) {
      await this.#advance(CHECK_INTERVAL_MS)
      const jobs = this.#checker.outstanding(deadLetters)
      if (jobs.length === 0) return
      this.#sim.must(this.#mesh.now < deadline, 'no job is lost', { jobs: jobs.map(describe) })
      for (const { sender, outcome } of jobs) {
        if (outcome === undefined && !sender.crashed) continue
        for await (const letter of this.#mesh.nodes[sender.node]!.deadLetters.list()) {
          deadLetters.add(letter.message.data as number)
        }
      }
    }
  }

  async #advance(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= CHECK_INTERVAL_MS) {
      await this.#mesh.advance(Math.min(left, CHECK_INTERVAL_MS))
      // The node catches what a handler throws, so a violation inside a handler has to be raised here.
      if (this.#sim.violation !== undefined) throw this.#sim.violation
      if (this.#errors.length > 0) throw this.#errors[0]
      this.#checker.checkIdleWorkers()
      for (const repair of this.#repairs) {
        if (repair.at <= this.#mesh.now && this.#repairs.delete(repair)) await repair.run()
      }
    }
  }

  #repairWithin(ms: number, run: () => unknown): void {
    this.#repairs.add({ at: this.#mesh.now + this.#sim.chance.between(0, ms), run })
  }

  #active(nodes: readonly number[]): number[] {
    return nodes.filter((node) => this.#pool.isActive(node))
  }

  #background(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.#errors.push(error))
  }
}
