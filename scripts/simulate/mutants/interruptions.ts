/** Mutants of the replay of steps and children, of the choice of the calls to retry, and of waits and undo. */

import type { Mutant } from './types.ts'

const NODE = { guarantee: 'an interruption changes nothing', scenario: 'interruptions' } as const
const WAITS = { ...NODE, scenario: 'wait-interruptions' } as const
const HTTP = { ...NODE, scenario: 'http-interruptions' } as const
const COMMANDS = { ...NODE, scenario: 'command-interruptions' } as const

export const interruptions: readonly Mutant[] = [
  {
    ...NODE,
    name: 'the error of a step is not stored',
    soon: true,
    file: 'src/jobs/core/run/execution.ts',
    find: 'this.#recorder.error(call, Math.round(run.now - call.startedAt), error)',
    replace: 'undefined'
  },
  {
    ...NODE,
    name: 'a handover rejects the open calls',
    file: 'src/jobs/core/run/delivery.ts',
    find: '!run.facts.adapter.mayChangeNode &&',
    replace: 'false &&'
  },
  {
    ...NODE,
    name: 'a replay ignores the order of the stored outcomes',
    file: 'src/jobs/core/run/delivery.ts',
    find: "'outcome', outcome.position,",
    replace: "'outcome', isLatest ? outcome.position : 0,"
  },
  {
    ...NODE,
    name: 'a replay does not hold back the loser of a race',
    file: 'src/jobs/core/run/order.ts',
    find: 'if (this.#holds.size === 0) return false',
    replace: 'return false'
  },
  {
    ...NODE,
    name: 'a fallback starts before the voters have the error',
    file: 'src/jobs/core/run/execution.ts',
    find: 'this.#recorder.decidedAt',
    replace: '-1'
  },
  {
    ...NODE,
    name: 'a retry runs every failed call again',
    file: 'src/jobs/core/retry-plan.ts',
    find: 'errors.filter(runsAgain)',
    replace: "calls.filter(({ kind }) => kind === 'error')"
  },
  {
    ...NODE,
    name: 'a retry runs no failed call again',
    file: 'src/jobs/core/retry-plan.ts',
    find: 'errors.filter(runsAgain)',
    replace: '[]'
  },
  {
    ...NODE,
    name: 'postpone() counts as an interruption',
    file: 'src/jobs/worker/job-run.ts',
    find: "['ERR_POSTPONED', 'postponed']",
    replace: "['ERR_POSTPONED', 'interrupted']"
  },
  {
    ...NODE,
    name: 'a stored step does not repeat its progress',
    file: 'src/jobs/core/run/delivery.ts',
    find: "this.#run.emit({ kind: 'repeat-part', part })",
    replace: '{}'
  },
  {
    ...NODE,
    name: 'retry() runs a child that its parent has replaced',
    file: 'src/jobs/leader/wanted-children.ts',
    find: 'if (replaced.size === 0) return true',
    replace: 'return true'
  },
  {
    ...NODE,
    name: 'an interruption gives a step its own retries again',
    file: 'src/jobs/core/run/execution.ts',
    find: 'call.failures = failed.details.failures',
    replace: ''
  },
  {
    ...NODE,
    name: "an interruption ends the delay of a step's own retry",
    file: 'src/jobs/core/run/execution.ts',
    find: 'call.retryAt = failed.details.dueAt',
    replace: ''
  },
  {
    ...NODE,
    name: 'a replay throws the error of a step that has retries left',
    file: 'src/jobs/core/run/journal.ts',
    find: 'isRetried = details.dueAt > 0',
    replace: 'isRetried = false'
  },
  {
    ...NODE,
    name: "a step's own retry gives its nested steps new numbers",
    file: 'src/messaging/step.ts',
    find: 'this.#calls = undefined',
    replace: ''
  },
  {
    ...NODE,
    name: 'a call that has timed out goes on streaming',
    file: 'src/messaging/step.ts',
    find: 'current.getStore()?.expiry?.aborted === true',
    replace: 'false'
  },
  {
    ...WAITS,
    name: 'a notification stays unread after a wait has taken it',
    file: 'src/jobs/core/job-table.ts',
    find: 'take(facts.takes ?? 0)',
    replace: 'take(0)'
  },
  {
    ...WAITS,
    name: 'a job that parks misses a notification that its run did not see',
    file: 'src/jobs/core/job-table.ts',
    find: 'seen !== undefined && seen <',
    replace: 'false && seen <'
  },
  {
    ...WAITS,
    name: 'the loser of a race takes a notification',
    file: 'src/messaging/call-interest.ts',
    find: 'race.waits++',
    replace: 'race.waits++\n    interest.listen(1)'
  },
  {
    ...WAITS,
    name: 'a job repeats its progress after a wait',
    file: 'src/jobs/worker/job-run.ts',
    find: 'this.steps?.machine.run.hasAdvanced !== true',
    replace: 'false'
  },
  {
    ...WAITS,
    name: 'steps are undone in the order in which they ran',
    file: 'src/jobs/core/run/undo.ts',
    find: 'run.facts.skippedUndos!))',
    replace: 'run.facts.skippedUndos!)).reverse()'
  },
  {
    ...WAITS,
    name: 'an interrupted undo starts again with the latest step',
    file: 'src/jobs/core/run/undo.ts',
    find: 'details.hasUndo && !isRetried',
    replace: 'details.hasUndo'
  },
  {
    ...HTTP,
    name: 'a gateway runs a step again instead of replaying its error',
    file: 'src/gateways/http2/workers/leased-steps.ts',
    find: '!errors',
    replace: 'true'
  },
  {
    ...HTTP,
    name: 'a gateway replays a step before the voters have its progress',
    file: 'src/gateways/http2/workers/assignment-actions.ts',
    find: 'if (!(await assignment.stored())) throw unstored()',
    replace: ''
  },
  {
    ...HTTP,
    name: 'a gateway accepts the failure of a job that has moved',
    file: 'src/gateways/http2/workers/assignment-router.ts',
    find: 'accepted = answer',
    replace: 'return answer'
  },
  {
    ...COMMANDS,
    name: 'a gateway goes on before its worker has reacted',
    file: 'src/jobs/worker/run-driver.ts',
    find: 'this.#attempt.adapter.whenCaughtUp(() => this.send(event))',
    replace: 'this.send(event)'
  },
  {
    ...COMMANDS,
    name: 'a gateway that takes over a job stores its progress again',
    file: 'src/gateways/http2/workers/command-channel.ts',
    find: 'this.#repeatedParts-- > 0',
    replace: 'false'
  }
]
