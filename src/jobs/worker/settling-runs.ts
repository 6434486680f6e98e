/** The runs that are over while their steps still execute. The leader holds their keys, and a drain waits for them. */

import { MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import type { CallOf, ReportHeader } from '../../../protocols/replicated-jobs/messages.ts'
import { keyFingerprint } from '../core/id-index.ts'
import { JobRun, type ReportedRun } from './job-run.ts'

export class SettlingRuns {
  /** For each run, the leadership that has last asked about its key. */
  readonly #runs = new Map<JobRun, number | undefined>()

  /** The process of a remote worker outlives this node, so only local steps count. */
  get local(): IteratorObject<JobRun> {
    return this.#runs.keys().filter(({ adapter }) => adapter.isInProcess)
  }

  /** The run has ended or was dropped. Its steps matter only if its job has a key, or if they have an `undo`. */
  follow(run: ReportedRun): void {
    if (!(run instanceof JobRun) || this.#runs.has(run)) return
    const { settling } = run
    if (settling === undefined || (!hasKey(run) && run.steps!.unsettled.stepToUndo === undefined)) return
    this.#runs.set(run, undefined)
    void settling.then(() => this.#runs.delete(run))
  }

  /** The jobs that this leadership has not asked about. */
  unknownTo(leadershipIndex: number): ReportHeader['settling'] {
    if (this.#runs.size === 0) return undefined
    const unknown = this.#runs.keys().filter((run) => hasKey(run) && this.#runs.get(run) !== leadershipIndex)
    return Array.from(unknown.take(MAX_ITEMS), ({ agent, id }) => [agent, id])
  }

  /** One of the `held` runs may not have heard of its job's end yet, and could still begin a step. */
  busyKeys({ epoch, keys }: CallOf<'settling'>, held: Iterable<ReportedRun>): number[] {
    const asked = new Set(keys)
    const busy = new Set<number>()
    for (const run of [...this.#runs.keys(), ...held]) {
      if (!(run instanceof JobRun) || run.message.extra?.key === undefined) continue
      const key = keyFingerprint(run.agent, run.message.extra.key)
      if (!asked.has(key)) continue
      if (this.#runs.has(run)) this.#runs.set(run, epoch)
      if (run.settling !== undefined || (run.phase === 'running' && !run.cancelled)) busy.add(key)
    }
    return [...busy]
  }
}

function hasKey({ message }: JobRun): boolean {
  return message.extra?.key !== undefined
}
