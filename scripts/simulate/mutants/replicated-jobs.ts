/** Mutants of replicated jobs. Together they trigger the main checks in `scenarios/replicated-jobs/checker.ts`. */

import type { Mutant } from './types.ts'

const JOBS = { guarantee: 'replicated jobs survive faults', scenario: 'replicated-jobs' } as const

const losses: readonly Mutant[] = [
  {
    ...JOBS,
    name: 'the leader acknowledges a new job before it is committed',
    file: 'src/jobs/leader/intake.ts',
    find: 'const results = (await applied).results',
    replace: `const isNew = batch.jobs.every(({ id }) => this.#components.state.table.find('worker', id) === NONE)
      const results = (isNew ? new Uint8Array(first + batch.jobs.length) : (await applied).results)`
  },
  {
    ...JOBS,
    name: 'a voter with a truncated log keeps voting',
    file: 'src/storage/folder/folder-check.ts',
    find: 'log.size < (listed.syncedBytes ?? 0)',
    replace: 'false'
  },
  {
    ...JOBS,
    name: 'a snapshot does not wait for its pages',
    file: 'src/consensus/paged/page-store.ts',
    find: 'const pages = [...this.#unsaved.keys()]',
    replace: 'const pages = []'
  },
  {
    ...JOBS,
    name: 'a replica does not copy the pages of an installed snapshot',
    file: 'src/consensus/paged/page-repair.ts',
    find: 'const all = [...missing].sort((a, b) => b - a)',
    replace: 'const all = []; missing.clear()'
  },
  {
    ...JOBS,
    name: 'a job gets the result of another in its page',
    file: 'src/jobs/core/job-table.ts',
    find: 'rows.updateItem[row] = item',
    replace: "rows.updateItem[row] = kind === 'succeeded' ? 0 : item"
  }
]

const repeats: readonly Mutant[] = [
  {
    ...JOBS,
    name: 'a worker keeps no record of a commit',
    file: 'src/jobs/worker/job-run.ts',
    find: 'needsRecord ? [recordOf(',
    replace: 'false ? [recordOf('
  },
  {
    ...JOBS,
    name: 'a claimed exactly-once job moves to another worker',
    file: 'src/jobs/leader/job-send.ts',
    find: 'if (bound === undefined) return constraints',
    replace: 'return constraints'
  },
  {
    ...JOBS,
    name: 'a new leader gives running jobs no lease',
    often: true,
    file: 'src/jobs/leader/job-dispatcher.ts',
    find: 'now - send.adoptedAt! < Math.max(lease, send.portable?.[1] ?? 0)',
    replace: 'false'
  }
]

const disorder: readonly Mutant[] = [
  {
    ...JOBS,
    name: 'progress that is reported again is stored again',
    file: 'src/jobs/core/job-table.ts',
    find: 'skipped < 0',
    replace: 'false'
  },
  {
    ...JOBS,
    name: 'a resumed watch skips an update',
    soon: true,
    file: 'src/jobs/client/jobs-api.ts',
    find: 'let sequence = after',
    replace: 'let sequence = after && after + 1'
  },
  {
    ...JOBS,
    name: 'a job does not wait for its key',
    file: 'src/jobs/core/job-table.ts',
    find: 'if (key !== 0) rows.key[row] =',
    replace: 'if (false) rows.key[row] ='
  },
  {
    ...JOBS,
    name: 'the jobs that wait for a key are forgotten',
    file: 'src/jobs/core/job-table.ts',
    find: 'if (next === NONE) this.keys.delete(key)',
    replace: 'if (true) this.keys.delete(key)'
  }
]

const OUTCOMES = { ...JOBS, scenario: 'job-outcomes' } as const

/** The checks in `job-outcomes/checker.ts` detect these. */
const falseStates: readonly Mutant[] = [
  {
    ...OUTCOMES,
    name: 'an at-least-once job succeeds with its commit',
    file: 'src/jobs/worker/job-run.ts',
    find: 'else if (this.commitsOnce && this.#hasCommitted)',
    replace: 'else if (!this.commitsOnce && this.#hasCommitted) this.done()\n else if (this.#hasCommitted)'
  },
  {
    ...OUTCOMES,
    name: 'a throw after an exactly-once commit leaves no mark',
    file: 'src/jobs/worker/job-run.ts',
    find: 'unfinished(this.#result.result, error, thrown)',
    replace: 'this.#result'
  },
  {
    ...OUTCOMES,
    name: 'a commit record says that its handler has returned',
    file: 'src/jobs/worker/job-run.ts',
    find: '{ ...UNFINISHED, result: kept }',
    replace: '{ ...SUCCESS, result: kept }'
  },
  {
    ...OUTCOMES,
    name: 'a blocked event loop costs a job nothing',
    file: 'src/delivery/core/failure-policy.ts',
    find: 'this.blocks += isCause ? CAUSED_BLOCK : 1',
    replace: ''
  }
]

export const replicatedJobs: readonly Mutant[] = [...losses, ...repeats, ...disorder, ...falseStates]
