/** One seeded run of a scenario: creates its meshes, checks its invariants and keeps its counters. */

import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/index.ts'
import { SeededRandom } from './seeded-random.ts'
import { TrackedPromise } from './tracked-promise.ts'
import { Violation } from './violation.ts'

/** Virtual time for all operations to settle after the faults, in ms. It is well above every timeout. */
const SETTLE_LIMIT_MS = 300_000

/** The packet loss ratio of a healthy network. */
export const HEALTHY_LOSS = 0.01

/** The results of a simulation that ran outside this run's meshes. */
export interface Part {
  readonly messages: number
  readonly faults: number
  /** Virtual ms. */
  readonly elapsed: number
  readonly trace: readonly string[]
}

export class SimulationRun {
  readonly seed: number
  readonly chance: SeededRandom
  messages = 0
  faults = 0
  /** The run's measurements, one per line. */
  readonly figures: string[] = []
  /** Labels that the summary counts over all seeds. */
  readonly tallied: string[] = []
  violation: Violation | undefined
  readonly #meshes: Mesh[] = []
  readonly #parts: Part[] = []

  constructor(scenario: string, seed: number) {
    this.seed = seed
    this.chance = new SeededRandom(`${seed}/${scenario}`)
  }

  /** Total virtual time of all meshes and parts, in ms. */
  get elapsed(): number {
    const before = this.#parts.reduce((sum, part) => sum + part.elapsed, 0)
    return this.#meshes.reduce((sum, mesh) => sum + mesh.now, before)
  }

  get trace(): string[] {
    return [...this.#parts.flatMap((part) => part.trace), ...this.#meshes.flatMap((mesh) => mesh.trace.lines)]
  }

  /** Creates a mesh that is seeded from this run and stopped when it ends. */
  async mesh(options: MeshOptions): Promise<Mesh> {
    return this.adopt(await createMesh({ ...options, seed: this.seed }))
  }

  /** Includes a mesh in this run's trace, and stops it when the run ends. */
  adopt(mesh: Mesh): Mesh {
    this.#meshes.push(mesh)
    return mesh
  }

  /**
   * Draws network conditions with up to `maxLoss` packet loss. Above `HEALTHY_LOSS`, repeated losses can close a
   * connection
   * and drop at-most-once messages.
   */
  network(maxLoss = 0.1): Pick<MeshOptions, 'latency' | 'loss' | 'fragmentation'> {
    const { chance } = this
    return {
      latency: [chance.between(0.1, 5), chance.between(5, 80)],
      loss: Math.min(maxLoss, chance.pick([0, 0, HEALTHY_LOSS, 0.05, 0.1])),
      fragmentation: chance.pick([0, 0.05, 0.5])
    }
  }

  /** Records a scenario action in the trace. */
  note(mesh: Mesh, text: string): void {
    mesh.trace.lines.push(`${mesh.now.toFixed(3)} # ${text}`)
  }

  /** Tracks a message or call and records its outcome in the trace. */
  watch<T>(mesh: Mesh, what: string, promise: Promise<T>): TrackedPromise<T> {
    this.messages++
    this.note(mesh, what)
    return new TrackedPromise(
      what,
      promise,
      () => mesh.now,
      (end) => this.note(mesh, `${what}: ${end}`)
    )
  }

  /** Asserts an invariant. The violation is also stored, because inside a handler it would pass for a handler error. */
  must(holds: boolean, invariant: string, details: Record<string, unknown> = {}): void {
    if (holds) return
    this.violation ??= new Violation(invariant, details)
    throw this.violation
  }

  /** Advances time until the condition holds. */
  async until(
    mesh: Mesh,
    invariant: string,
    holds: () => boolean,
    details = () => ({}),
    limit = SETTLE_LIMIT_MS
  ): Promise<void> {
    const end = mesh.now + limit
    while (!holds()) {
      this.must(mesh.now < end, invariant, { waited: limit, ...details() })
      await mesh.advance(50)
    }
  }

  /** Advances time until all promises have settled. */
  async ended(mesh: Mesh, watched: readonly TrackedPromise<unknown>[], invariant: string): Promise<void> {
    const pending = () => watched.filter(({ ended }) => ended === undefined)
    await this.until(
      mesh,
      invariant,
      () => pending().length === 0,
      () => ({ pending: pending().map(({ what }) => what) })
    )
  }

  /** Adds a finished part's results to this run. */
  include(part: Part): void {
    this.messages += part.messages
    this.faults += part.faults
    this.#parts.push(part)
  }

  async stop(): Promise<void> {
    for (const mesh of this.#meshes) await mesh.stop()
  }
}
