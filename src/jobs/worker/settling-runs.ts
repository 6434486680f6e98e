/** Tells the leader under which keys this worker still executes steps of runs that are over. */

import { MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import type { CallOf, ReportHeader } from '../../../protocols/replicated-jobs/messages.ts'
import { keyFingerprint } from '../core/id-index.ts'
import { JobRun, type ReportedRun } from './job-run.ts'

export class SettlingRuns {
  /** For each run, the leadership that has last asked about its key. */
  readonly #runs = new Map<JobRun, number | undefined>()

  /** The run has ended or was dropped. */
  follow(run: ReportedRun): void {
    if (!(run instanceof JobRun) || run.message.extra?.key === undefined || this.#runs.has(run)) return
    const { settling } = run
    if (settling === undefined) return
    this.#runs.set(run, undefined)
    void settling.then(() => this.#runs.delete(run))
  }

  /** The jobs that this leadership has not asked about. */
  unknownTo(leadershipIndex: number): ReportHeader['settling'] {
    if (this.#runs.size === 0) return undefined
    const unknown = this.#runs.keys().filter((run) => this.#runs.get(run) !== leadershipIndex)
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
