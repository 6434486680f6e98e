/** Mutants of the scheduler, limits, budgets and `onKey`. Each triggers another check of the scenario `job-limits`. */

import type { Mutant } from './types.ts'

const LIMITS = { guarantee: 'limits hold and no tenant starves', scenario: 'job-limits' } as const

export const jobLimits: readonly Mutant[] = [
  {
    ...LIMITS,
    name: 'a start costs its tenant no turn',
    soon: true,
    file: 'src/jobs/core/scheduler.ts',
    find: 'lane.queue.lanes.charge(lane, 1)',
    replace: ''
  },
  {
    ...LIMITS,
    name: 'a run goes on after a wait although its limit is full',
    file: 'src/jobs/core/places.ts',
    find: '.boundsOf(row).find(isFull)',
    replace: '.boundsOf(row).find(() => false)'
  },
  {
    ...LIMITS,
    name: 'a run that comes back from a cut goes on without a place',
    seed: 69,
    file: 'src/jobs/leader/report-handler.ts',
    find: 'send.hasLostPlace = scheduler.isLimited(send.row)',
    replace: 'send.hasLostPlace = false'
  },
  {
    ...LIMITS,
    name: 'a waiting parent keeps its place',
    file: 'src/jobs/leader/report-handler.ts',
    find: "run.steps?.place ?? (run.steps?.isWaiting ? 'released' : 'held')",
    replace: "'held'"
  },
  {
    ...LIMITS,
    name: 'a run that takes its place back leaks another',
    file: 'src/jobs/core/places.ts',
    find: 'meter.rows.add(row)',
    replace: 'meter.rows.add(row).add(isUnstarted ? row : -1)'
  },
  {
    ...LIMITS,
    name: 'a snapshot loses the windows of the rates',
    file: 'src/jobs/replica/limits-snapshot.ts',
    find: 'scope.windows.set(text(), window)',
    replace: 'text()'
  },
  {
    ...LIMITS,
    name: 'a budget ignores the steps in flight',
    file: 'src/jobs/core/usage-table.ts',
    find: 'if (grant.key === except) continue',
    replace: 'continue'
  },
  {
    ...LIMITS,
    name: "'replace' takes a job for unstarted until its worker has reported it",
    file: 'src/jobs/leader/replacements.ts',
    find: "holder && recorded.kind !== 'running'",
    replace: 'false'
  }
]
