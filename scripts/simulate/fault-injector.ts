/** Injects random partitions, link cuts, slow links, forgotten connections, crashes and restarts while a workload runs. */

import type { Mesh } from '../../src/testing/index.ts'
import { LinkFaults } from './link-faults.ts'
import type { SimulationRun } from './simulation-run.ts'
import type { TrackedPromise } from './tracked-promise.ts'

export interface FaultInjectorOptions {
  nodes: number
  /** Nodes that may crash. */
  victims: readonly number[]
  /** Nodes that stay on one side of every partition, and whose connections are not cut. */
  together: readonly number[]
  /** Called before a node is restarted. */
  prepare?: (i: number) => void
  /** Registers a restarted node's agents again. */
  revive: (i: number) => Promise<unknown>
}

/**
 * The probability of a fault or repair per step, and the maximum ms between steps. This gives about one fault per
 * second.
 */
const FAULTS = 0.2
const PACE = 400

export class FaultInjector {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #options: FaultInjectorOptions
  readonly #links: LinkFaults<number>
  readonly #down = new Set<number>()
  readonly #revivals = new Map<number, TrackedPromise<unknown>>()

  constructor(sim: SimulationRun, mesh: Mesh, options: FaultInjectorOptions) {
    this.#sim = sim
    this.#mesh = mesh
    this.#options = options
    this.#links = new LinkFaults(mesh, sim.seed)
  }

  isUp(i: number): boolean {
    return !this.#down.has(i)
  }

  /** Returns a predicate that is true until node `i` crashes or restarts. */
  lifeOf(i: number): () => boolean {
    const node = this.#mesh.nodes[i]
    return () => this.#mesh.nodes[i] === node && this.isUp(i)
  }

  /** Injects faults for `ms`, then repairs all of them. */
  async rage(ms: number, work: () => unknown): Promise<void> {
    const { chance } = this.#sim
    const end = this.#mesh.now + ms
    while (this.#mesh.now < end) {
      if (chance.happens(FAULTS)) await this.#fault()
      else await work()
      await this.#mesh.advance(chance.between(0, PACE))
    }
    await this.#calm()
  }

  async #fault(): Promise<void> {
    const { chance } = this.#sim
    const faults = [() => this.#partition(), () => this.#cut(), () => this.#mesh.heal()]
    if (this.#options.victims.length > 0) faults.push(() => this.crash(chance.pick(this.#options.victims)))
    if (this.#down.size > 0 && chance.happens(0.5)) await this.restart(chance.pick([...this.#down]))
    else {
      this.#sim.faults++
      chance.pick(faults)()
      this.#links.inject(this.#exposed())
    }
  }

  /** The nodes whose connections may all fail. */
  #exposed(): number[] {
    const { nodes, together } = this.#options
    return Array.from({ length: nodes }, (_, i) => i).filter((i) => !together.includes(i))
  }

  /** Splits the nodes into two groups. One partition in three leaves some nodes outside both. */
  #partition(): void {
    const { chance } = this.#sim
    const { together } = this.#options
    const others = chance.shuffled(this.#exposed())
    const size = chance.below(others.length) + 1
    const rest = others.slice(size)
    this.#mesh.partition([...together, ...(chance.happens(0.33) ? [] : rest)], others.slice(0, size))
  }

  #cut(): void {
    const { chance } = this.#sim
    const { nodes, together } = this.#options
    const [a, b] = chance.shuffled(Array.from({ length: nodes }, (_, i) => i))
    if (!together.includes(a!) || !together.includes(b!)) this.#mesh.partition([a!], [b!])
  }

  crash(i: number): void {
    if (!this.isUp(i)) return
    this.#down.add(i)
    this.#revivals.delete(i)
    this.#mesh.crash(i, { silent: this.#sim.chance.happens(0.4) })
  }

  async restart(i: number): Promise<void> {
    this.#options.prepare?.(i)
    await this.#mesh.restart(i)
    this.#down.delete(i)
    this.#revivals.set(i, this.#sim.watch(this.#mesh, `revive node-${i}`, this.#options.revive(i)))
  }

  async #calm(): Promise<void> {
    this.#mesh.heal()
    this.#links.heal()
    this.#sim.note(this.#mesh, 'the faults end')
    for (const i of [...this.#down]) await this.restart(i)
    const revivals = [...this.#revivals.values()]
    await this.#sim.ended(this.#mesh, revivals, 'a restarted node’s agents are announced')
    const failed = revivals.find(({ error }) => error !== undefined)
    this.#sim.must(failed === undefined, 'a restarted node’s agents are announced', { error: failed?.error })
  }
}
