/** What the patterns of a generated program share: its calls, and the rules that hold for every call. */

import { MeshError } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../../src/index.ts'
import type { SeededRandom } from '../../seeded-random.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Violation } from '../../violation.ts'
import type { Cluster } from './cluster.ts'
import type { Contacts } from './contacts.ts'
import type { PhysicalLimit } from './physical-limits.ts'
import type { Plan } from './plan.ts'
import type { Process } from './process.ts'

/** The generator and the checker of one pattern. It sees call results and its own handlers, and no event or log. */
export interface Pattern {
  /** Whether a process may run without it. Such a process launches the pattern only after the last episode. */
  readonly isOptional?: boolean
  /** The pattern's part of a process's start-up. */
  launch(process: Process): Promise<unknown>
  /** Makes a random call. Once the program is calm, a good call must succeed. */
  act(process: Process, client: Agent): Promise<unknown>
  /** Makes the checks that need a calm mesh, once in a run. */
  probe?(process: Process, client: Agent): Promise<unknown>
  /** Observes the processes, a few times a second and before each stop. */
  sample?(): void
  /** Called when a process that has launched the pattern wakes. */
  woken?(process: Process): Promise<unknown>
  /** Called just before `stop()`. */
  stopping?(process: Process): void
  /** Yields the effects that are still missing. They must all arrive once the mesh is calm. */
  missing?(): Iterable<Violation>
}

export type Result<T> = { readonly value: T; readonly error?: undefined } | { readonly error: MeshError }

/** The error of a handler or source that fails on purpose. Only the call with this id may see it. */
export function badItem(id: number): Error {
  return new Error(`secret-${id}-end`)
}

export class Program {
  readonly chance: SeededRandom
  readonly plan: Plan
  readonly contacts: Contacts
  readonly processes: readonly Process[]
  /** Set once the disturbances are over and the mesh has had time to recover. */
  isCalm = false
  /** When a slow reader last got something new. Its backlog may take longer than any fixed time. */
  progressAt = 0
  calls = 0
  /** Descriptions of the calls that have not settled, each with its process. */
  readonly pending = new Map<string, Process>()
  readonly #sim: SimulationRun
  readonly #cluster: Cluster
  #lastId = 0

  constructor(sim: SimulationRun, plan: Plan, cluster: Cluster) {
    this.chance = sim.chance
    this.plan = plan
    this.contacts = cluster.contacts
    this.processes = cluster.processes
    this.#sim = sim
    this.#cluster = cluster
  }

  get now(): number {
    return this.#cluster.now
  }

  nextId(): number {
    return ++this.#lastId
  }

  /** Draws the hosts that run an agent: at least one, and at most `most`. */
  drawHosts(most = this.plan.hosts.length): number[] {
    return this.chance.shuffled([...this.plan.hosts.keys()]).slice(0, 1 + this.chance.below(most))
  }

  note(text: string): void {
    this.#cluster.note(text)
  }

  /** Records a violation without throwing, because the caller may be a handler. */
  must(holds: boolean, invariant: string, details: Record<string, unknown>): void {
    if (!holds) this.#sim.violation ??= new Violation(invariant, { at: Math.round(this.now), ...details })
  }

  /** Returns `applies`, and counts the runs that needed the excuse. */
  excuse(reason: PhysicalLimit | 'abandoned', applies: boolean): boolean {
    if (applies) this.tally(`excused (${reason})`)
    return applies
  }

  /** Counts this run under the label in the summary. */
  tally(label: string): void {
    if (!this.#sim.tallied.includes(label)) this.#sim.tallied.push(label)
  }

  background(work: Promise<unknown> | undefined): void {
    work?.catch((error: unknown) => this.must(false, 'the program does not throw', { error }))
  }

  /** Makes a call that must settle. `mayFail` marks a call that is bad, or is aborted, on purpose. */
  async call<T>(
    process: Process,
    kind: string,
    id: number,
    run: () => Promise<T>,
    mayFail = false
  ): Promise<Result<T>> {
    const what = `${kind} ${id} of ${process.name}`
    const mustSucceed = this.isCalm && !mayFail && !process.isStopping
    this.calls++
    this.pending.set(what, process)
    this.note(what)
    try {
      const value = await run()
      this.note(`${what}: resolved`)
      return { value }
    } catch (thrown) {
      const error = thrown as MeshError
      const text = textOf(error)
      const shown = Array.from(text.matchAll(/secret-(\d+)-end/g), (match) => Number(match[1]))
      const details = { what, error: text }
      this.note(`${what}: ${text}`)
      this.must(
        shown.every((other) => other === id),
        "no call fails with another call's error",
        details
      )
      this.must(error instanceof MeshError || shown.length > 0, 'a call fails with an error of the mesh', details)
      this.must(!mustSucceed, 'a good call succeeds in a calm mesh', details)
      return { error }
    } finally {
      this.pending.delete(what)
    }
  }
}

function textOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const text = `${(error as MeshError).code ?? error.name} ${error.message}`
  return error.cause === undefined ? text : `${text} < ${textOf(error.cause)}`
}
