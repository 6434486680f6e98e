/**
 * An election whose candidates start their work when `changes()` names them, and end it when `lost` aborts. At most one
 * candidate works at a time, and in a calm mesh one does.
 */

import type { Election } from '../../../../../src/index.ts'
import { Violation } from '../../../violation.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

export class Elections implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  /** The `lost` signal of each candidate's latest period of work. */
  readonly #work = new Map<Process, AbortSignal>()

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.chance.happens(0.5) ? [...program.plan.hosts.keys()] : program.drawHosts()
  }

  async launch(process: Process): Promise<void> {
    if (!this.#hosts.includes(process.host)) return
    const { node } = process
    const agent = await node.agent('scheduler')
    const election = await process.persist(async () => (await node.consensus('control-plane')).elect('cron', agent))
    if (election === undefined) return
    this.#follow(process, election).catch((error: unknown) => {
      this.#program.must(process.isStopping, 'a candidacy lasts until its node stops', { on: process.name, error })
    })
  }

  async #follow(process: Process, election: Election): Promise<void> {
    this.#workIfLeader(process, election)
    for await (const _ of election.changes()) this.#workIfLeader(process, election)
  }

  #workIfLeader(process: Process, election: Election): void {
    if (!election.isLeader) return
    this.#program.note(`${process.name} leads`)
    this.#work.set(process, election.lost)
    this.sample()
  }

  async act(): Promise<void> {}

  sample(): void {
    const program = this.#program
    const working = this.#working()
    if (working.length < 2) return
    const awake = working.filter((one) => !program.excuse('asleep', one.sleptBetween(program.now - 1, program.now)))
    program.must(awake.length < 2, 'an election has one leader', { leaders: awake.map(({ name }) => name) })
  }

  *missing(): Iterable<Violation> {
    if (this.#working().length === 0) yield new Violation('a standby starts its work', {})
  }

  #working(): Process[] {
    return [...this.#work].flatMap(([process, lost]) => (lost.aborted ? [] : [process]))
  }
}
