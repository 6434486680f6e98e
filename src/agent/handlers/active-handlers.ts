/** Tracks a node's running asynchronous handlers, so they can be aborted and monitored. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { IntrusiveSet, type IntrusiveSetMember } from '../../base/core/collections/intrusive-set.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Inbound, JobOutput } from '../../messaging/point-to-point/inbound.ts'
import type { SendingRun } from '../cycles/send-tracker.ts'
import { INTERRUPTED, isUnrepeatable, type RunOwner } from '../work-item.ts'
import type { ReceiveContext } from './context.ts'
import { RunHistory } from './run-history.ts'

/** The answer to a cancelled message. The code is final, so a total order moves on. */
export const CANCELLED: MeshError = new MeshError('ERR_TERMINATED', 'The sender cancelled the message.')

/** A run of a request handler. */
export interface ActiveCall extends IntrusiveSetMember, SendingRun {
  readonly message: Message
  readonly job: JobOutput | undefined
  readonly owner: RunOwner
  /** Monotonic ms. Set once the run continues asynchronously. */
  startedAt: number | undefined
  /** In the phase `reply` the handler has returned, and its value waits for the client to read. */
  phase: 'handler' | 'stream' | 'reply'
  readonly call: Pick<ServedCall, 'streamed' | 'interrupt' | 'job'>
}

export class ActiveHandlers {
  readonly calls: IntrusiveSet<ActiveCall> = new IntrusiveSet()
  readonly #contexts = new IntrusiveSet<ReceiveContext>()
  readonly history: RunHistory = new RunHistory(() => this.#contexts.values())
  /** A message that is suspected of crashing workers is running. A node runs one at a time. */
  runsSuspect = false
  /** Called when replicated jobs may have been cancelled, for those that run as requests. */
  onCancelled: (() => void) | undefined
  /** Set once the node is stopping. No message starts any more. */
  stopReason: MeshError | undefined
  readonly #clock: Clock
  readonly #defaultLease: number
  /** The runs that are aborted unless a later copy of their message adopts them. */
  readonly #orphans = new Map<ReceiveContext, { copy: Inbound; timer: Timer }>()
  /** The latest link that closed with unsettled messages. `at` is in monotonic ms. */
  #closed: { reason: MeshError; at: number } | undefined

  /** `defaultLease` is in ms, and applies to messages whose timeout is not a lease. */
  constructor(clock: Clock, defaultLease: number) {
    this.#clock = clock
    this.#defaultLease = defaultLease
  }

  get stopped(): boolean {
    return this.stopReason !== undefined
  }

  add(context: ReceiveContext): void {
    this.#contexts.add(context)
    this.history.started(context)
    if (this.#closed !== undefined) this.watchOrphan(context)
  }

  delete(context: ReceiveContext): void {
    this.#contexts.delete(context)
    context.aborted = undefined
    if (this.#orphans.size === 0) return
    this.#orphans.get(context)?.timer.cancel()
    this.#orphans.delete(context)
  }

  /** The runs of messages that have not ended. */
  messages(): ReceiveContext[] {
    return this.#contexts.values()
  }

  /**
   * The number of running at-least-once messages that no sender would repeat, as after an early `ack()`. An exactly-once
   * run that has committed is done, and one that was aborted has failed already.
   */
  get unrepeatable(): number {
    return this.#contexts.values().filter((run) => {
      const isAcknowledged = run.handled && run.committed === undefined && run.inbound.timeout !== undefined
      return (isAcknowledged || isUnrepeatable(run.inbound)) && !run.signal.aborted
    }).length
  }

  /** Every run that has not ended. */
  all(): (ReceiveContext | ActiveCall)[] {
    return [...this.#contexts.values(), ...this.calls.values()]
  }

  /** The handlers that have not returned. Streams are left out, because they may be endless. */
  *runs(): Iterable<{ owner: RunOwner; startedAt: number; job: JobOutput | undefined }> {
    for (const { owner, startedAt, inbound } of this.#contexts.values())
      yield { owner: owner!, startedAt: startedAt!, job: inbound.job }
    for (const { owner, startedAt, phase, call } of this.calls.values()) {
      if (phase === 'handler' && call.streamed !== true) yield { owner, startedAt: startedAt!, job: call.job }
    }
  }

  /** A link has closed before its messages were settled. Their sender either retries or is gone. */
  orphaned(reason: MeshError): void {
    this.#closed = { reason, at: this.#clock.monotonic() }
    for (const context of this.#contexts.values()) this.watchOrphan(context)
  }

  /**
   * Aborts a run one lease after its link has closed, unless a retry has adopted it by then. A handler that has not
   * asked for its signal is left alone, so that a later retry can still adopt its run.
   */
  watchOrphan(context: ReceiveContext): void {
    const copy = context.current
    const known = this.#orphans.get(context)
    if (this.#closed === undefined || this.stopped || !copy.orphaned || !context.hasSignal || known?.copy === copy)
      return
    const { reason, at } = this.#closed
    const lease = Math.min(copy.timeout ?? 0, copy.message.guarantee?.lease === true ? Infinity : this.#defaultLease)
    const left = at + lease - this.#clock.monotonic()
    const abort = (): void => {
      if (context.current === copy) context.abort(reason)
    }
    known?.timer.cancel()
    if (left <= 0) abort()
    else if (context.setIndex >= 0) this.#orphans.set(context, { copy, timer: this.#clock.after(left, abort) })
  }

  /** Aborts the handlers whose messages were cancelled by their senders. */
  abortCancelled(): void {
    for (const context of this.#contexts.values()) {
      if (context.current.lease?.cancelled !== true) continue
      context.refuse(CANCELLED)
      context.abort(new MeshError('ERR_ABORTED', CANCELLED.message))
    }
    this.onCancelled?.()
  }

  /** Aborts all handlers because the node is stopping. */
  stop(reason: MeshError): void {
    this.stopReason = reason
    for (const { timer } of this.#orphans.values()) timer.cancel()
    for (const context of this.#contexts.values()) {
      context.current.lease?.stop()
      context.abort(reason)
    }
  }

  /** Settles the work items that are still running, so that none can commit after its sender has moved it. */
  end(reason: MeshError, matches: (item: Pick<ServedCall, 'job'>) => boolean = () => true): void {
    for (const context of this.#contexts.values()) if (matches(context.inbound)) context.interrupt(reason)
    for (const { call } of this.calls.values()) if (matches(call)) call.interrupt?.(INTERRUPTED, reason)
  }
}
