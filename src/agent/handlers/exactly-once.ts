/** Runs exactly-once handlers: retries on commit conflicts and, for coordinated agents, locks each delivery. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Coordinator } from '../../base/ports.ts'
import type { JobOutput } from '../../messaging/point-to-point/inbound.ts'
import { DEFAULT_ATTEMPT_MS, ifUndelivered } from '../state/delivery-lock.ts'
import { deliveryNames } from '../state/delivery-names.ts'
import { type KeyLocks, keyLocksOf } from '../state/key-locks.ts'
import type { ReplicatedStateBackend } from '../state/state-backend.ts'
import { Transaction } from '../state/transaction.ts'
import type { AgentState, CommitOptions, Context, Receiver, StateChange } from '../types.ts'
import type { ContextHost, ReceiveContext } from './context.ts'
import { HandlerCalls } from './handler-calls.ts'
import { backOff } from './reruns.ts'
import type { Steps } from './steps.ts'

export interface ExactlyOnceHost extends ContextHost {
  /** Set if the agent's state and delivery log are replicated. */
  readonly coordinator: Coordinator | undefined
}

/** A handler as `ReceiverQueue` calls it, with the queue's own context. */
export type Runner = (message: Message, context: ReceiveContext) => Promise<void>

/** Wraps a handler so that it reruns, with a fresh context, until its commit has no conflict. */
export function exactlyOnce(handler: Receiver, host: ExactlyOnceHost): Runner {
  const { coordinator } = host
  return async (_message, context) => {
    // The handler may commit synchronously. Let the queue install its `committed` callback first.
    await undefined
    const locks = keyLocksOf(host, context)
    try {
      if (coordinator === undefined) await repeat(handler, host, context, locks)
      else await coordinated(handler, host, coordinator, context, locks)
    } finally {
      void locks.release()
    }
  }
}

async function repeat(
  handler: Receiver,
  host: ExactlyOnceHost,
  context: ReceiveContext,
  locks: KeyLocks,
  shared?: ReplicatedStateBackend
): Promise<void> {
  const { job } = context.inbound
  for (let runs = 1; ; runs++) {
    if (job !== undefined && (shared !== undefined || runs > 1)) job.stakes++
    // A replicated job without a commit has had no effect, so it may run again.
    const deliveryRecord = context.inbound.job === undefined ? shared && new Transaction(host.state, shared) : undefined
    const transaction = new Transaction(host.state, locks.guard(shared ?? host.state.backendFor(context)))
    const run = new Run(context, transaction, deliveryRecord, locks)
    let result: unknown
    try {
      const returned = handler(context.message, run)
      result = await (job === undefined ? returned : untilStranded(job, returned))
    } catch (error) {
      if (!(await run.end())) throw error
    }
    // Rerun a handler that swallowed a conflict, because its changes were not stored.
    if (!(await run.end())) {
      context.inbound.job?.returned(result)
      if (deliveryRecord !== undefined && !context.settled) await context.complete(deliveryRecord, [])
      return
    }
    await backOff(host, runs)
    if (!context.settled) await locks.lock(transaction.lastReads)
    if (context.settled) return
  }
}

/** A handler whose job has moved never returns, and must not keep its locks. */
function untilStranded(job: JobOutput, returned: unknown): Promise<unknown> {
  // A call that the handler returns must not take this race for one of the handler's own, so it is wrapped.
  return Promise.race([Promise.resolve(returned).finally(() => job.handlerActed()), job.stranded])
}

async function coordinated(
  handler: Receiver,
  host: ExactlyOnceHost,
  coordinator: Coordinator,
  context: ReceiveContext,
  locks: KeyLocks
): Promise<void> {
  if (context.message.guarantee?.mode !== 'exactly-once') return repeat(handler, host, context, locks)
  const { inbound, signal } = context
  const wait = { timeout: (inbound.timeout ?? DEFAULT_ATTEMPT_MS) * LOCK_WAIT_FRACTION, signal }
  const run = (shared: ReplicatedStateBackend): unknown =>
    context.settled || repeat(handler, host, context, locks, shared.during(context))
  if (await ifUndelivered(coordinator, deliveryNames(host.name, inbound), wait, run)) return
  await inbound.job?.committedBefore(coordinator)
  context.again()
}

/** The fraction of an attempt spent waiting for the lock, so the sender gets the error before it times out. */
const LOCK_WAIT_FRACTION = 0.6

/** The context of one run of a handler. It cannot settle the message after the run has ended. */
class Run extends HandlerCalls implements Context {
  readonly #context: ReceiveContext
  readonly #transaction: Transaction
  /** Records the delivery in the shared log before the sender gets its acknowledgement. */
  readonly #deliveryRecord: Transaction | undefined
  readonly #locks: KeyLocks
  #steps: Steps | undefined
  #finished = false
  /** A commit conflicted, and none has succeeded since. */
  #conflicted = false
  #commit: Promise<void> | undefined

  constructor(context: ReceiveContext, transaction: Transaction, record: Transaction | undefined, locks: KeyLocks) {
    super()
    this.#locks = locks
    this.#context = context
    this.#transaction = transaction
    this.#deliveryRecord = record
  }

  /** Ends the run, waits for its commit and resolves with whether that conflicted. */
  async end(): Promise<boolean> {
    this.#finished = true
    await this.#commit?.catch(() => {})
    return this.#conflicted
  }

  get signal(): AbortSignal {
    return this.#context.signal
  }
  get attempt(): number {
    return this.#context.attempt
  }
  get sender(): { peer: string; agent: string } {
    return this.#context.sender
  }
  get tenant(): string | undefined {
    return this.#context.tenant
  }
  get deadline(): number | undefined {
    return this.#context.deadline
  }
  get state(): AgentState {
    this.#context.beforeRead()
    return this.#transaction
  }

  /** Returns whether the run may still settle its message. A handler that was discarded wakes its job instead. */
  #acts(): boolean {
    this.#context.job?.handlerActed()
    return !this.#finished
  }

  ack(): void {
    if (!this.#acts() || this.#context.settled) return
    this.#conflicted = false
    if (this.#deliveryRecord === undefined) this.#context.ack()
    // On failure, `complete` has already rejected the message.
    else this.#context.complete(this.#deliveryRecord, []).catch(() => {})
  }

  nak(delay?: number): void {
    if (this.#acts()) this.#context.nak(delay)
  }

  postpone(ms: number): void {
    if (this.#acts()) this.#context.postpone(ms)
  }

  term(reason?: string): void {
    if (this.#acts()) this.#context.term(reason)
  }

  working(): void {
    if (!this.#finished) this.#context.working()
  }

  progress(value: unknown): void {
    if (this.#acts()) this.#context.progress(value)
  }

  protected get steps(): Steps {
    return (this.#steps ??= this.#context.newSteps())
  }

  commit(changes: readonly StateChange[] = [], options?: CommitOptions): Promise<void> {
    this.#commit = this.#complete(changes, options)
    return this.#commit
  }

  async #complete(changes: readonly StateChange[], options: CommitOptions | undefined): Promise<void> {
    if (!this.#acts())
      throw new MeshError(
        'ERR_SETTLED',
        'Cannot commit after the handler has returned. Await `ctx.commit()` inside the handler.'
      )
    try {
      const admitted = this.#context.settled ? undefined : this.#locks.admit(changes)
      if (admitted !== undefined) await admitted
      const stored = this.#context.complete(this.#transaction, changes, options)
      // A local commit is visible before it is on disk.
      if (this.#transaction.ordered && this.#context.settled) void this.#locks.release()
      await stored
      void this.#locks.release()
      this.#conflicted = false
    } catch (error) {
      if ((error as MeshError).code === 'ERR_CONFLICT') this.#conflicted = !this.#context.settled
      throw error
    }
  }
}
