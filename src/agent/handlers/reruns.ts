/** Runs a handler again after its commit has conflicted. Exactly-once handlers have their own loop in `exactly-once.ts`. */

import { isGeneratorObject } from 'node:util/types'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Random } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import { sourceIn } from '../../base/source.ts'
import { isThenable } from '../../messaging/trace-context.ts'
import { type KeyLocks, keyLocksOf, type LockingRun } from '../state/key-locks.ts'
import type { AgentStateStore } from '../state/state.ts'
import { Transaction } from '../state/transaction.ts'

/** Maximum runs of a handler for one item. A rerun conflicts only with commits that ignore its key locks. */
const MAX_RUNS = 32
/** The range of the backoff between runs. A read and a commit normally take under 1 ms. */
const FIRST_DELAY_MS = 1
const MAX_DELAY_MS = 64

export interface RerunHost {
  readonly name: string
  readonly clock: Clock
  readonly random: Random
  readonly state: AgentStateStore
}

/** Waits before the next run of a handler that has conflicted `runs` times. Throws `ERR_CONFLICT` after the last run. */
export async function backOff({ clock, random }: RerunHost, runs: number): Promise<void> {
  if (runs === MAX_RUNS)
    throw new MeshError('ERR_CONFLICT', `The commit conflicted with other commits in all ${runs} runs of the handler.`)
  if (runs > 1) await sleep(clock, backoff(FIRST_DELAY_MS, runs - 1, MAX_DELAY_MS) * random())
}

/** The use of the agent's state by all runs of a handler for one item. It is created at the first read or commit. */
export class StateUse {
  readonly transaction: Transaction
  readonly locks: KeyLocks
  runs = 1
  #hasCommitted = false
  #hasConflicted = false

  /** See `Transaction` for `early`. */
  constructor(host: RerunHost, run: LockingRun, early: boolean) {
    this.locks = keyLocksOf(host, run)
    this.transaction = new Transaction(host.state, this.locks.guard(host.state.backendFor(run)), early)
  }

  /** Whether the latest commit has conflicted, and a new run would repeat no earlier commit. Answers true only once. */
  takeConflict(): boolean {
    const hasConflicted = this.#hasConflicted
    this.#hasConflicted = false
    return hasConflicted && !this.#hasCommitted
  }

  /** Notes the outcome of a commit, and releases the locks. */
  async follow(stored: Promise<void>): Promise<void> {
    try {
      await stored
      this.#hasCommitted = true
    } catch (error) {
      this.#hasConflicted = propertyOf(error, 'code') === 'ERR_CONFLICT'
      throw error
    } finally {
      void this.locks.release()
    }
  }
}

export interface RerunContext {
  /** Undefined until the handler uses the state. */
  readonly stateUse: StateUse | undefined
  /** Prepares the context for a new run. Returns false if the item has ended, or its data cannot be read again. */
  restart(): boolean
}

type Handler<Context> = (message: Message, context: Context) => unknown

/**
 * Wraps a handler so that it runs again if it throws after a conflict. A handler that catches the error and returns has
 * dealt with it. A generator runs again only before its first part, which its caller would otherwise get twice.
 */
export function rerunning<Context extends RerunContext>(handler: Handler<Context>, host: RerunHost): Handler<Context> {
  /** Resolves with the result of `run`, once that has no conflict. */
  const recover = async <T>(error: unknown, context: Context, run: () => T): Promise<Awaited<T>> => {
    const use = context.stateUse
    if (use?.takeConflict() !== true || !context.restart()) throw error
    await backOff(host, use.runs++)
    await use.locks.lock(use.transaction.lastReads)
    use.transaction.reset()
    try {
      return await run()
    } catch (next) {
      return await recover(next, context, run)
    } finally {
      void use.locks.release()
    }
  }

  const rerunningParts = (
    first: AsyncGenerator,
    message: Message,
    context: Context
  ): AsyncIterableIterator<unknown> => {
    let parts = first
    let isStarted = false
    const again = (): Promise<IteratorResult<unknown>> => (parts = handler(message, context) as AsyncGenerator).next()
    const iterator: AsyncIterableIterator<unknown> = {
      next: () => {
        if (isStarted) return parts.next()
        isStarted = true
        return parts.next().catch((error: unknown) => recover(error, context, again))
      },
      return: () => parts.return(undefined),
      [Symbol.asyncIterator]: () => iterator
    }
    return iterator
  }

  // A separate function, because its closure would make every synchronous call allocate a context.
  const rerunningPromise = (result: PromiseLike<unknown>, message: Message, context: Context): Promise<unknown> =>
    Promise.resolve(result).catch((error: unknown) => recover(error, context, () => handler(message, context)))

  return (message, context) => {
    const result = handler(message, context)
    if (isThenable(result)) return rerunningPromise(result, message, context)
    const isGenerator = sourceIn(result) !== undefined && isGeneratorObject(result)
    return isGenerator ? rerunningParts(result as unknown as AsyncGenerator, message, context) : result
  }
}
