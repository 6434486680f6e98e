/** Mutants of steps, children and pauses. Each triggers another check of its scenario. */

import type { Mutant } from './types.ts'

const STEPS = { guarantee: 'a step is paid for once', scenario: 'job-steps' } as const

export const jobSteps: readonly Mutant[] = [
  {
    ...STEPS,
    name: 'the idempotency key of a step depends on the attempt',
    soon: true,
    file: 'src/jobs/core/run/admission.ts',
    find: 'run.keyOf(spec.path) : key',
    replace: "run.keyOf(spec.path) : call.kind === 'child' ? key : key + run.facts.attempt"
  },
  {
    ...STEPS,
    name: 'a stopping worker hands a job over while its step runs',
    file: 'src/jobs/worker/job-run.ts',
    find: "this.steps?.send({ kind: 'leaving' })",
    replace: 'this.steps?.abort(INTERRUPTED); this.slot?.interrupt(INTERRUPTED)'
  },
  {
    ...STEPS,
    name: 'a step resolves before the voters have its value',
    file: 'src/jobs/core/run/delivery.ts',
    find: "this.#run.await(call, 'voters')",
    replace: 'this.ready(call)'
  },
  {
    ...STEPS,
    name: 'a retry gets its stored values in the order of its calls',
    file: 'src/jobs/core/run/delivery.ts',
    find: 'if (call.spec.forgetsErrors) this.onTurn(call)',
    replace: 'if (true) this.onTurn(call)'
  },
  {
    ...STEPS,
    name: 'a handover counts as a failed attempt',
    file: 'src/jobs/worker/run-driver.ts',
    find: ': attempt.slot?.interrupt(effect.error)',
    replace: ": (attempt.refuse(new Error('handed over'), undefined, true), attempt.slot?.interrupt(effect.error))"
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
  },
  {
    ...STEPS,
    scenario: 'parked-jobs',
    name: "a new leader starts a key's next job before the workers have reported",
    file: 'src/jobs/leader/feeder.ts',
    find: 'this.#inherited?.covers(row)',
    replace: 'false'
  }
]
