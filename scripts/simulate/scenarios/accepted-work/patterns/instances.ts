/** Lists of instances. One that has stopped does not return to any list, and in the end each list is the true one. */

import { Violation } from '../../../violation.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

export class Instances implements Pattern {
  readonly #program: Program
  /** For each process, the stopped processes that it has stopped listing or has never listed. */
  readonly #gone = new Map<Process, Set<Process>>()
  readonly #owners = new Map<string, Process>()

  constructor(program: Program) {
    this.#program = program
  }

  async launch(process: Process): Promise<void> {
    this.#gone.set(process, new Set())
    this.#owners.set((await process.node.agent('present')).instance, process)
  }

  async act(): Promise<void> {}

  sample(): void {
    const { processes, now } = this.#program
    for (const [observer, gone] of this.#gone) {
      if (!observer.isActive) continue
      const listed = this.#listedBy(observer)
      for (const other of processes) {
        if (other.stoppedAt > now) continue
        if (!listed.includes(other)) gone.add(other)
        else if (gone.has(other))
          this.#program.must(false, 'a stopped instance does not return', { on: observer.name, instance: other.name })
      }
    }
  }

  *missing(): Iterable<Violation> {
    const active = this.#program.processes.filter(({ isActive }) => isActive)
    for (const observer of active) {
      const [listed, running] = [namesOf(this.#listedBy(observer)), namesOf(active)]
      if (listed !== running) yield new Violation('a node lists the running instances', { on: observer.name, listed })
    }
  }

  #listedBy({ node }: Process): Process[] {
    return node.agents('present').flatMap(({ instance }) => this.#owners.get(instance) ?? [])
  }
}

function namesOf(processes: readonly Process[]): string {
  return String(processes.map(({ name }) => name).sort())
}
