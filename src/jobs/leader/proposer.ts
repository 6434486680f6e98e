/** Gathers the leader's changes of jobs into commands. */

import { encodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import type { Change, CommandLimits, Section, Submitter, Tick } from '../../../protocols/replicated-jobs/messages.ts'
import { Proposer, type ProposerComponents } from '../../consensus/paged/proposer.ts'

export class JobProposer extends Proposer<Section> {
  readonly #limits: CommandLimits

  constructor(limits: CommandLimits, components: ProposerComponents) {
    super(components)
    this.#limits = limits
  }

  add(change: Change): number {
    if (change.kind === 'schedule') return this.addSection(change, 1, change.definition?.job.length ?? 0)
    return this.addSection(
      change,
      1,
      'data' in change ? change.data.length + (change.setbacks?.history?.length ?? 0) : 0
    )
  }

  /** Returns the index of the first job in the results of `committed`. */
  addBatch({ owner, zone }: Submitter, batch: Uint8Array, jobs: number, tick?: Tick): number {
    return this.addSection({ kind: 'batch', owner, zone, batch, tick }, jobs, batch.length)
  }

  protected encode(time: number, sections: readonly Section[], size: number): Uint8Array {
    return encodeCommand(time, this.#limits, sections, size)
  }
}
