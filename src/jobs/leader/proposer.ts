/** Gathers the leader's changes of jobs into commands. */

import { encodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import { RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import type { Change, CommandLimits, Section, Submitter, Tick } from '../../../protocols/replicated-jobs/messages.ts'
import { Proposer, type ProposerComponents } from '../../consensus/paged/proposer.ts'
import type { JobState } from '../replica/job-state.ts'

/** The table drops old progress only far beyond `backlogBytes`, so an excess on disk lowers that by a multiple. */
const EXCESS_FACTOR = 8

export class JobProposer extends Proposer<Section> {
  readonly #limits: CommandLimits
  readonly #state: JobState

  constructor(limits: CommandLimits, state: JobState, components: ProposerComponents) {
    super(components)
    this.#limits = limits
    this.#state = state
  }

  /** The configured limits, with fewer finished jobs if the voters' disks need the room. */
  get limits(): CommandLimits {
    const { table, bytes, pinnedBytes } = this.#state
    const kept = this.disks.kept(this.#state)
    if (kept === undefined) return this.#limits
    const charged = Math.ceil(((table.finishedBytes[0] + table.finishedBytes[1]) * kept) / (bytes - pinnedBytes))
    return { ...this.#limits, finishedBytes: Math.min(this.#limits.finishedBytes, charged) }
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
    const { limits } = this
    // Submissions were admitted before they were added. Ticks and progress are left to the table.
    const isAdmitted = sections.some((section) => section.kind === 'batch' && section.tick === undefined)
    const room = isAdmitted
      ? Infinity
      : Math.floor(this.disks.room(this.#state, size + RECORD_OVERHEAD * sections.length))
    const allowed = Math.max(0, this.#state.table.backlogBytes + Math.min(room, EXCESS_FACTOR * room))
    return encodeCommand(time, { ...limits, backlogBytes: Math.min(limits.backlogBytes, allowed) }, sections, size)
  }
}
