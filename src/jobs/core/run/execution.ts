/** Runs a step or child that has no stored outcome, with the step's own retries, and records what comes of it. */

import { MeshError, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'
import { NEVER } from '../../../../protocols/replicated-jobs/constants.ts'
import { MAX_RETRY_AFTER, TRANSIENT_RETRY_MAX } from '../../../base/core/retry.ts'
import type { Call, Result } from './calls.ts'
import type { Delivery } from './delivery.ts'
import type { Grant } from './events.ts'
import type { LateValues } from './late-values.ts'
import { Order } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Requests } from './requests/requests.ts'
import type { Residency } from './residency.ts'
import type { Run } from './run.ts'
import type { SlowReplays } from './slow-replays.ts'
import type { Turns } from './turns.ts'

/** How often a step that waits for a quota on its worker asks again, in case the leader's invitation was lost. */
const POLL_MS = 3_000

const OUTER_FAILED = new MeshError('ERR_ABORTED', 'The step around this wait has failed, and runs again.')

export class Execution {
  readonly #run: Run
  readonly #residency: Residency
  readonly #turns: Turns
  readonly #recorder: Recorder
  readonly #delivery: Delivery
  readonly #late: LateValues
  readonly #slowReplays: SlowReplays
  readonly #requests: Requests
  /** The calls whose invitation has overtaken the leader's answer. */
  readonly #invited = new Set<Call>()
  /** Sorts the children that ended between two attempts by their time, so that the first of them wins a race. */
  #finishedChildren: Order<Call> | undefined

  constructor(
    run: Run,
    residency: Residency,
    turns: Turns,
    recorder: Recorder,
    delivery: Delivery,
    late: LateValues,
    slowReplays: SlowReplays,
    requests: Requests
  ) {
    this.#requests = requests
    this.#run = run
    this.#residency = residency
    this.#turns = turns
    this.#recorder = recorder
    this.#delivery = delivery
    this.#late = late
    this.#slowReplays = slowReplays
  }

  // ---- before it runs ----------------------------------------------------------------------------------------------

  /** Neither an interruption nor the end of a wait shortens the delay of a retry, or gives a step more of them. */
  begin(call: Call): void {
    const run = this.#run
    // The failed step within a unit waits in its place, so that a stop can end that wait.
    const failed = call.spec.unit === undefined ? run.journal.outcomeOf(call.key) : undefined
    if (call.spec.retries > 0 && failed?.details.dueAt) {
      call.failures = failed.details.failures
      call.retryAt = failed.details.dueAt
      // The failure and its progress may belong to this attempt, at a gateway that was lost before it could end it.
      const isPending = failed.position >= run.journal.loaded && call.retryAt > run.env.wallTime()
      this.#awaitRetry(call, isPending && failed.details.parts.length > 0 && run.mayMove(call))
    } else if (failed !== undefined && run.retryDelay > 0 && !run.journal.hasOpenWaitIn(call.spec.name)) {
      run.await(call, 'job-retry', run.retryDelay)
      // The leader wakes the job at the end of its delay anyway.
      run.addWaiter(call, NEVER)
    } else this.start(call)
  }

  start(call: Call): void {
    const run = this.#run
    if (!this.#residency.claim()) run.await(call, 'slot')
    else if (run.mustMove && run.mayMove(call) && !this.#late.dependsOn(call)) run.awaitMove(call)
    else this.startHere(call)
  }

  startHere(call: Call): void {
    const run = this.#run
    call.needs = this.#recorder.decidedAt
    if (run.journal.isSaved(call.needs) || run.journal.refusal !== undefined) this.onDecided(call)
    else {
      run.await(call, 'decisions')
      run.report(true)
    }
  }

  onDecided(call: Call): void {
    const run = this.#run
    if (run.journal.refusal !== undefined) this.#delivery.finish(call, { error: run.journal.refusal })
    else if (call.spec.uses || (run.mustAsk && !call.spec.isFree) || call.spec.model) {
      run.await(call, 'grant')
      run.emit({ kind: 'acquire', call })
    } else this.invoke(call)
  }

  onGrant(call: Call, grant: Grant): void {
    const run = this.#run
    const isInvited = this.#invited.delete(call)
    if (call.awaits !== 'grant') return
    if (grant.status === 'failed') this.#delivery.finish(call, { error: grant.error })
    else if (grant.status === 'refused')
      this.#delivery.refuse(call, new MeshError(grant.code, `Step "${call.spec.name}" cannot run. ${grant.why}`))
    else if (grant.status === 'granted') {
      call.meter = grant.meter
      // The job may have been parked for this very step.
      run.hasAdvanced ||= grant.meter !== undefined
      this.invoke(call)
    } else if (isInvited) this.start(call)
    else {
      run.await(call, 'quota', grant.pollMs ?? POLL_MS)
      run.addWaiter(call, NEVER, grant.stays)
    }
  }

  onInvited(key: string): void {
    for (const call of this.#run.calls.awaiting('grant')) if (call.key === key) this.#invited.add(call)
    for (const call of this.#run.calls.awaiting('quota')) if (call.key === key) this.start(call)
  }

  /** Calls the function, or submits the child. One that had failed before a retry or an undo runs again. */
  invoke(call: Call): void {
    const run = this.#run
    if (call.outcome === undefined) run.warnOfLateOutcome()
    call.startedAt = call.ownSince = run.now
    call.retryAt = 0
    call.result = undefined
    run.await(call, call.kind === 'child' ? 'submission' : 'function')
    if (call.kind === 'child') {
      const failedAt = run.journal.outcomeOf(call.idempotencyKey)?.details.failedAt ?? 0
      run.emit({ kind: 'submit', call, failedBy: Math.max(failedAt, run.facts.redoneAt) || undefined })
    } else run.emit({ kind: 'execute', call })
  }

  // ---- a child -----------------------------------------------------------------------------------------------------

  onSubmitted(call: Call, finishedAt: number, hasOtherData: boolean): void {
    const run = this.#run
    if (hasOtherData) run.warn({ kind: 'job-child-mismatch', step: call.spec.name })
    if (call.awaits !== 'submission') return
    call.finishedAt = finishedAt
    run.post({ kind: 'waits-changed' })
    run.await(call, finishedAt === 0 ? 'child' : 'earlier-waits')
    if (!run.waits.isOpen) this.onChildDue(call)
  }

  onChildDue(call: Call): void {
    if (call.awaits !== 'earlier-waits') return
    this.#run.await(call, 'earlier-children')
    call.turns.push((this.#finishedChildren ??= new Order()).add(call, 'child', call.finishedAt!))
    if (call.result !== undefined) this.#turns.ready(call.turns.at(-1))
  }

  // ---- its result --------------------------------------------------------------------------------------------------

  onProduced(call: Call, result: Result): void {
    // The leader learns from this report which steps a used-up limit has to hold.
    if (call.meter?.hasUnestimated) this.#run.mustAsk = true
    if (call.state === 'executing' || call.awaits === 'child') this.record(call, result)
    else if (call.abort === undefined && call.isOpen && !call.stopped) {
      call.result = result
      if (call.awaits === 'earlier-children') this.#turns.ready(call.turns.at(-1))
    }
  }

  record(call: Call, result: Result): void {
    const run = this.#run
    call.result = result
    if (call.abort !== undefined) {
      if ('value' in result) this.#late.aborted(call, result.value)
      this.#delivery.finish(call, result)
    } else if (call.outcome !== undefined) {
      // The stored outcome is a reference to the child's record, or to the nested steps of a unit.
      if ('value' in result) this.#delivery.ready(call)
      else this.#delivery.finish(call, result)
    } else if (call.standing === 'void')
      this.#delivery.finish(call, 'error' in result ? result : { error: run.env.attemptOver })
    else {
      const diverged =
        this.#divergenceWithin(call, result) ??
        (call.inner && this.#requests.onEnded(call.inner, 'value' in result, call.spec.unit !== undefined)) ??
        (call.inner && this.#slowReplays.onEnded(call.inner, 'value' in result ? 'returned' : 'failed'))
      if (diverged === 'discarded') run.await(call, 'end')
      else if (diverged !== undefined) this.#delivery.refuse(call, diverged)
      else this.#ended(call, ('value' in result && call.inner?.swallowed) || result)
    }
  }

  #ended(call: Call, result: Result): void {
    if ('value' in result) this.#returned(call, result.value)
    else this.#threw(call, result.error)
  }

  #divergenceWithin({ inner, spec }: Call, result: Result): MeshError | undefined {
    const { finality, journal } = this.#run
    if (inner === undefined || journal.isUndo) return undefined
    const { doubt } = finality
    if (doubt?.name.startsWith(`${spec.name}/`) && ('value' in result || inner.isAnswering(doubt)))
      return finality.divergence([doubt])
    return 'error' in result ? finality.divergence(inner.blame(result.error).map(({ entry }) => entry)) : undefined
  }

  #returned(call: Call, value: unknown): void {
    const { journal } = this.#run
    this.#run.warnOfLateOutcome()
    if (call.spec.unit === undefined)
      this.#run.warnOfChange(journal.missedNext(Math.max(call.seen, call.inner?.seen ?? 0), call.spec.name))
    try {
      const outcome = this.#recorder.value(call, Math.round(this.#run.now - call.startedAt), value)
      this.#delivery.save(call, outcome)
      this.#late.saving(call, value)
    } catch (error) {
      this.#threw(call, error)
    }
  }

  #threw(call: Call, error: unknown): void {
    const run = this.#run
    // A run whose handler has ended is not told of a stop.
    const mayBeStopping =
      run.finishing === undefined ? run.facts.isLeaving && run.facts.mayRestart : run.finishing === 'failure'
    call.result = { error }
    if (error === run.env.attemptOver || (error && error === run.journal.refusal))
      this.#delivery.finish(call, { error })
    // The call has used a part of this node that the stop has closed already.
    else if (propertyOf(error, 'code') === 'ERR_STOPPED' && mayBeStopping && !this.#isMoot(call)) {
      call.outer?.makeVoid()
      if (run.finishing === undefined) run.awaitMove(call)
      else run.await(call, 'end')
    } else this.#failed(call, error)
  }

  /** The outer step has already listed the errors to retry, and nothing can follow this call's error any more. */
  #isMoot({ outer, inner }: Call): boolean {
    return this.#run.finishing === 'failure' && outer?.outcome?.details.kind === 'error' && inner === undefined
  }

  #failed(call: Call, error: unknown): void {
    const run = this.#run
    if (run.finishing === 'success' && call.outer === undefined)
      run.reportLoss([call], `failed after its handler had returned. Await each step. ${toRemoteShape(error).message}`)
    if (call.spec.retries > 0) call.failures++
    const time = Math.ceil(run.env.wallTime())
    const delay =
      call.spec.retries === 0 || call.stopped || run.isFinal(error)
        ? undefined
        : run.env.retryDelay(call.spec, call.failures, error, time)
    if (delay !== undefined) {
      call.retryAt = time + delay
      run.emit({ kind: 'restart', call })
      this.retryAfterNested(call)
      return
    }
    const outcome = this.#isMoot(call)
      ? undefined
      : this.#recorder.error(call, Math.round(run.now - call.startedAt), error)
    if (outcome === undefined) this.#delivery.finish(call, { error })
    else if (run.facts.adapter.mayChangeNode) {
      // The handler may go on at another gateway, so it is told only what the voters have.
      this.#delivery.save(call, outcome)
      run.report(true)
    } else {
      this.#delivery.queue(call, outcome)
      this.#delivery.ready(call)
    }
  }

  // ---- its own retries ---------------------------------------------------------------------------------------------

  /** The nested calls of a failed function finish first, so that its next call finds their outcomes. */
  retryAfterNested(call: Call): void {
    const run = this.#run
    const nested = [...run.calls.all().filter((other) => other.isWithin(call))]
    if (nested.length > 0) {
      run.await(call, 'nested')
      // A wait may last for days. The next call finds its deadline.
      for (const other of nested) if (other.awaits === 'event') this.#dropWait(other, call)
      return
    }
    const failed = this.#recorder.error(call, Math.round(run.now - call.startedAt), propertyOf(call.result, 'error'))
    const needsAttempt = failed !== undefined && call.partBytes > 0 && run.mayMove(call)
    call.restart()
    this.#awaitRetry(call, needsAttempt)
  }

  /** The steps between the wait and the failed one end with it, or they would store their reaction to its abort. */
  #dropWait(wait: Call, failed: Call): void {
    const abort = { kind: 'aborted', error: OUTER_FAILED } as const
    const isAwaited = wait.spec.interest!.isWanted
    this.#delivery.abort(wait, abort)
    for (let step = wait.outer!; isAwaited && step !== failed && step.isRunning; step = step.outer!) {
      this.#run.emit({ kind: 'restart', call: step })
      this.#run.emit({ kind: 'follow', call: step, isStranded: false })
      this.#delivery.abort(step, abort)
      this.#delivery.finish(step, abort)
    }
  }

  #awaitRetry(call: Call, needsAttempt: boolean): void {
    const run = this.#run
    // Nested calls may have outlasted the delay, but only an idle run gets a new attempt.
    const ms = Math.max(Number(needsAttempt), Math.min(call.retryAt - run.env.wallTime(), MAX_RETRY_AFTER))
    if (ms === 0) {
      this.onRetryDue(call)
      return
    }
    const isShort = ms <= TRANSIENT_RETRY_MAX
    run.await(call, 'retry', ms)
    call.needsAttempt = needsAttempt
    if (!isShort && run.journal.outcomeOf(call.key)?.details.dueAt === call.retryAt)
      run.addWaiter(call, Math.ceil(run.leaderTime + ms))
  }

  onRetryDue(call: Call): void {
    const run = this.#run
    const failed = run.journal.outcomeOf(call.key)
    // The job may have been parked within this very retry.
    run.hasAdvanced ||= failed?.details.dueAt !== call.retryAt || !run.journal.hasNestedAfter(failed)
    this.start(call)
  }
}
