/** Mutants of steps, children and pauses. Each triggers another check of the scenario `job-steps`. */

import type { Mutant } from './types.ts'

const STEPS = { guarantee: 'a step is paid for once', scenario: 'job-steps' } as const

export const jobSteps: readonly Mutant[] = [
  {
    ...STEPS,
    name: 'the idempotency key of a step depends on the attempt',
    soon: true,
    file: 'src/jobs/worker/job-steps.ts',
    find: '{ signal, idempotencyKey, used }',
    replace: '{ signal, idempotencyKey: call.isChild ? idempotencyKey : idempotencyKey + this.#run.attempt, used }'
  },
  {
    ...STEPS,
    name: 'a stopping worker hands a job over while its step runs',
    file: 'src/jobs/worker/job-run.ts',
    find: 'this.steps?.leave()',
    replace: 'this.steps?.abort(INTERRUPTED); this.slot?.interrupt(INTERRUPTED)'
  },
  {
    ...STEPS,
    name: 'a step resolves before the voters have its value',
    file: 'src/jobs/worker/step-store.ts',
    find: 'if (position < this.first) return undefined',
    replace: 'return undefined'
  },
  {
    ...STEPS,
    name: 'a retry gets its stored values in the order of its calls',
    file: 'src/jobs/worker/job-steps.ts',
    find: 'if (turn !== undefined) await this.#wait(call, turn)',
    replace: ''
  },
  {
    ...STEPS,
    name: 'a handover counts as a failed attempt',
    file: 'src/jobs/worker/idle-run.ts',
    find: '!this.#park())) end(WORKER_STOPPING)',
    replace: "!this.#park())) (run.refuse(new Error('handed over'), undefined, true), end(WORKER_STOPPING))"
  },
  {
    ...STEPS,
    name: 'a cancellation does not reach grandchildren',
    file: 'src/jobs/core/job-table.ts',
    find: 'of this.family.descendantsOf(row))',
    replace: 'of this.family.childrenOf(row))'
  },
  {
    ...STEPS,
    name: 'pause() resolves before the workers have returned their queued jobs',
    file: 'src/jobs/leader/pause-calls.ts',
    find: 'RECALL_MS = 1_500',
    replace: 'RECALL_MS = 0'
  }
]
