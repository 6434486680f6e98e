/** Mutants of the job engine: jobs that fail without a fault of their own, and jobs that wait beside idle workers. */

import type { Mutant } from './types.ts'

const ENGINE = { guarantee: 'only its own failures hold a job back', scenario: 'job-engine' } as const

/** The check in `failure-checker.ts` detects these. */
const wrongFailures: readonly Mutant[] = [
  {
    ...ENGINE,
    name: 'a graceful stop ends the job that it interrupts',
    file: 'src/delivery/core/failure-policy.ts',
    find: "return limits.repeatable ? 'wait' : 'exhausted'",
    replace: "return 'exhausted'"
  },
  {
    ...ENGINE,
    name: 'a postponement costs a retry',
    soon: true,
    seed: 3,
    file: 'src/delivery/core/failure-policy.ts',
    find: "['ERR_POSTPONED', 'postponed']",
    replace: "['ERR_POSTPONED', 'failed']"
  },
  {
    ...ENGINE,
    name: 'a job waits only ten seconds for a worker',
    file: 'src/delivery/core/failure-policy.ts',
    find: 'STALL_LIMIT_MS = 60_000',
    replace: 'STALL_LIMIT_MS = 10_000'
  }
]

/** The check in `wait-checker.ts` detects these. */
const idleWorkers: readonly Mutant[] = [
  {
    ...ENGINE,
    name: 'a backlog reserves at one worker at a time',
    file: 'src/delivery/sender/pools/pool-backlogs.ts',
    find: 'budget > 0 && this.#reserve(target, targets)',
    replace: 'this.#reservations.size === 0 && this.#reserve(target, targets)'
  },
  {
    ...ENGINE,
    name: 'a new worker does not wake the jobs that wait for one',
    file: 'src/delivery/sender/pools/stalled-items.ts',
    find: 'const stalls = [...(this.#stalls.get(agent)?.values() ?? [])]',
    replace: 'const stalls = []'
  },
  {
    ...ENGINE,
    name: 'a postponed job waits three times its delay',
    file: 'src/delivery/sender/attempts/attempt-runner.ts',
    find: 'Math.min(requested, MAX_RETRY_AFTER)',
    replace: 'Math.min(3 * requested, MAX_RETRY_AFTER)'
  }
]

const OUTCOMES = { ...ENGINE, scenario: 'job-outcomes' } as const

/** The checks in `job-outcomes/checker.ts` detect these. */
const lostBacklogs: readonly Mutant[] = [
  {
    ...OUTCOMES,
    name: 'a pool never counts as failing',
    file: 'src/routing/core/failure-streak.ts',
    find: 'this.failingSince = now\n    return true',
    replace: 'return false'
  },
  {
    ...OUTCOMES,
    name: 'the probe is the job with the fewest retries left',
    file: 'src/routing/core/failure-streak.ts',
    find: 'rank - best.rank ||',
    replace: 'best.rank - rank ||'
  },
  {
    ...OUTCOMES,
    name: 'a probe that succeeds does not release the other jobs',
    file: 'src/delivery/sender/pools/held-items.ts',
    find: 'if (!outliers?.isFailing(now, party))',
    replace: 'if (false)'
  },
  {
    ...OUTCOMES,
    name: 'a queue group retries its first publications before it has tried others',
    file: 'src/pubsub/queue/core/queue-group.ts',
    find: 'member.pool.outliers.hasStreak && !isEjected',
    replace: 'false'
  }
]

export const jobEngine: readonly Mutant[] = [...wrongFailures, ...idleWorkers, ...lostBacklogs]
