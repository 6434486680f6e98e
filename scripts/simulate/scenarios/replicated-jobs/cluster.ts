/** The hosts of a run and the actions on them. The simulation and the torture test each implement this. */

import { type Hosts, MEMBERS } from '../paged-groups/hosts.ts'
import type { HistoryEntry } from './history.ts'
import type { JobPlan } from './plan.ts'

export const WORKER = 4
/** These two have no disk, so each restart is a new node. The submitter also hosts the broken worker. */
export const DISKLESS_WORKER = 5
export const SUBMITTER = 6
export const HOSTS = [...MEMBERS, WORKER, DISKLESS_WORKER, SUBMITTER] as const

export function hasDisk(host: number): boolean {
  return host <= WORKER
}

export interface Cluster extends Hosts {
  history(): readonly HistoryEntry[]
  /** Makes the submitter start or stop its random calls. */
  setLoad(on: boolean): Promise<void>
  /** Resolves with whether the job is known to be accepted. */
  submit(plan: JobPlan): Promise<boolean>
  /** Reads the jobs and their data, and resolves with those that are not known to be finished. */
  read(plans: readonly JobPlan[]): Promise<JobPlan[]>
  /** Reads the progress of finished jobs from its start, and the workers' counters. */
  audit(plans: readonly JobPlan[]): Promise<void>
}
