/** Keeps an application's state machine apart from the group that runs it. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { describeThrown, propertyOf } from '../../protocols/errors.ts'
import type { StateMachine } from './core/state/types.ts'

/** The codes after which a client repeats a command, and those after which it repeats a query. */
const COMMAND_RETRY_CODES: readonly unknown[] = ['ERR_SESSION_EXPIRED']
const QUERY_RETRY_CODES: readonly unknown[] = [
  'ERR_NOT_LEADER',
  'ERR_NO_CONSENSUS',
  'ERR_STOPPED',
  'ERR_PROPOSAL_LOST',
  'ERR_QUEUE_FULL'
]

/** Commands are applied in batches, so an unbound machine would see the `AsyncLocalStorage` stores of other callers. */
export function isolateMachine(machine: StateMachine): StateMachine {
  const run = AsyncLocalStorage.snapshot()
  const call = (reserved: readonly unknown[], method: () => unknown): unknown => {
    try {
      return run(method)
    } catch (error) {
      // Without a code, the caller gets `ERR_HANDLER`.
      throw reserved.includes(propertyOf(error, 'code')) ? new Error(describeThrown(error)) : error
    }
  }
  return {
    apply: (command, at) => call(COMMAND_RETRY_CODES, () => machine.apply(command, at)),
    query: (question) => call(QUERY_RETRY_CODES, () => machine.query(question)),
    snapshot: () => run(() => machine.snapshot()),
    restore: (state) => run(() => machine.restore(state))
  }
}
