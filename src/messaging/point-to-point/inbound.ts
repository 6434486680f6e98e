/** The interface of an incoming message, independent of its transport. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError, type RetryAdvice } from '../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../protocols/point-to-point/codec.ts'
import type { Portable } from '../../../protocols/replicated-jobs/messages.ts'
import type { Change } from '../../base/core/change.ts'
import type { Coordinator } from '../../base/ports.ts'
import type { HandlerAdapter, RunSlot, StepRunner } from '../step.ts'
import type { PausedSenders } from './paused-senders.ts'

/** The answer to a withdrawn message. The code is not final, so a total order waits for the next copy. */
export const WITHDRAWN: MeshError = new MeshError('ERR_LINK_CLOSED', 'The sender has stopped waiting for this attempt.')

/** What the sender and the receiver of an acknowledged message tell each other before its outcome. */
export interface Lease {
  /** `start` has been called. */
  readonly started: boolean
  /** The message may have crashed earlier workers and must run alone. */
  readonly suspect: boolean
  readonly cancelled: boolean
  /** The sender has ended this attempt, so the message must not start. A later copy can still adopt a run. */
  readonly isWithdrawn?: boolean
  /** Reports that the handler is about to start. If this returns a promise, the handler waits for it. Never rejects. */
  start(): Promise<unknown> | undefined
  /** Reports that a crash from now on is not this handler's doing. */
  stop(): void
}

/** A run that another node can take over, because a worker outside the mesh does its work. */
export interface PortableRun {
  /** The number of the outside worker's next part. */
  nextPart(): number
  /** Changes how long the leader waits for another node, in ms. */
  setLease(ms: number): void
  /** Resolves once the voters have the run's key and parts, or the run has ended. Only an urgent call hurries a report. */
  stored(isUrgent?: boolean): Promise<void>
  /** Resolves once this node has nothing more to report, with whether the job has succeeded. */
  readonly ended: Promise<boolean>
}

interface RunSteps {
  readonly willWait: boolean
  /** `loaded` counts the entries of earlier attempts. */
  readonly journal: { readonly loaded: number }
  /** Corrects that number after a move, when only the outside worker knows it. */
  beganAt(position: number): void
  /** The handler of an undo has ended. */
  replayEnded(error?: unknown): void
  /** A retry would meet this error again. */
  markFinal(error: unknown): void
  /** The running function has ended in its worker before it had its latest outcome. */
  crossed(): void
  /** Resolves once each step that has returned too late to be stored is undone, if its job is over. */
  whenUndone(): Promise<unknown>
  /** Names the failed call with which an HTTP worker is about to end the attempt. */
  blame(name: string): void
  /** The stored error that this attempt has had from the call with this name. */
  errorOf(name: string): { error: unknown } | undefined
}

/** Takes what a handler produces for a replicated job. */
export interface JobOutput {
  readonly attempt: number
  /** A run that resumes after a wait shows the attempt that began the wait. */
  readonly shownAttempt: number
  readonly tenant: string | undefined
  /** The run undoes the job's steps. */
  readonly isUndo: boolean
  /** The calling code is the handler of such a run, and no `undo`. It must neither end the attempt nor commit. */
  readonly isOnlyReplayed: boolean
  /** No local state ties the job's key to this node. */
  readonly mayLeave: boolean
  /** An earlier attempt has changed the local state of this node. */
  readonly isHome: boolean
  /** The job is exactly-once. */
  readonly commitsOnce: boolean
  /** Set by the handler's queue once the run continues asynchronously. */
  slot: RunSlot | undefined
  /**
   * Undefined for a job without stored steps. The handler starts after the load, so that its timers cannot beat a
   * stored outcome. If the attempt ends first, the promise never settles.
   */
  loadSteps(): Promise<void> | undefined
  /** `signal` is that of the handler. Undefined for a task's turn that is never repeated, and so stores no steps. */
  stepRunner(signal: AbortSignal): StepRunner | undefined
  readonly steps: RunSteps | undefined
  /** Rejects once the job has moved while its handler waits for a step or a child, which then never settles. */
  readonly stranded: Promise<never>
  /** The handler's locks and its uses of the state. Neither may outlast a wait, so such a handler is not kept. */
  stakes: number
  /** The job waits at the voters, while this node keeps its handler. */
  readonly isParked: boolean
  /** Wakes a parked job, and resolves if it continues in this handler. */
  whenResumed(): Promise<void>
  /** The handler has made a call or has ended. If its job has parked, it was not blocked after all. */
  handlerActed(): void
  /** Set from the start for a run that was taken over. */
  readonly portable: Portable | undefined
  /** A gateway sets it before the first call. */
  adapter: HandlerAdapter
  makePortable(portable: Portable): PortableRun
  /** The worker is stopping. The job moves before its next step. */
  leave(): void
  /** Throws `ERR_UNREPRESENTABLE`, `ERR_MESSAGE_TOO_LARGE` or `ERR_LIMIT`. */
  progress(value: unknown): void
  /** Resolves when enough of the progress is committed. Undefined if more may follow now. */
  whenWritable(): Promise<void> | undefined
  /** The handler has returned this value. Call it before `done`. */
  returned(value: unknown): void
  /** The handler has begun to commit and has not returned, or the run is an undo. An acknowledgement must not end the job then. */
  readonly awaitsReturn: boolean
  /**
   * Follows a commit of the handler, which does not end the job. `write` must store `record` with the handler's changes:
   * in the group of `coordinator`, or on this node if that is undefined. Throws if `result` cannot be encoded.
   */
  commitWith(
    write: (record: Change[]) => Promise<void>,
    coordinator: Coordinator | undefined,
    result: unknown
  ): Promise<void>
  /** Ends an exactly-once job that an earlier run has committed in this group. */
  committedBefore(coordinator: Coordinator): Promise<void>
}

/** Invariant: it is settled once, by `done`, `again`, `commit` or `refuse`. */
export interface Inbound {
  readonly message: Message
  /** The target agent, and the instance if the sender named one. */
  readonly target: string
  readonly instance: string | undefined
  /** Its epoch and sequence number, if it needs duplicate detection. */
  readonly position: ProducerSequence | undefined
  /** 1 for the first transmission. */
  readonly attempt: number
  /** The sending node's peer ID. */
  readonly peer: string
  /** The sender's attempt timeout in ms; undefined for an unacknowledged message. */
  readonly timeout: number | undefined
  /** Its approximate size in memory. */
  readonly bytes: number
  /** How long the message took to arrive, in ms. */
  readonly arrivalTime?: number
  /** Whether the sender limits the number of such messages, by credit or by keeping them itself. */
  readonly bounded: boolean
  /** The sender wanted the outcome but can no longer receive it. */
  readonly orphaned: boolean
  readonly lease?: Lease | undefined
  /** Set for a replicated job. */
  readonly job?: JobOutput | undefined
  /** For a publication: tells its subscription or queue group from the agent's others, also after a restart. */
  readonly subscription?: string | undefined
  /** Copies the message out of its receive buffer. Call it before queueing the message. */
  detach(): void
  /** Returns the sender's credit. Call it once a bounded queue holds the message. */
  release(): void
  done(): void
  /** Acknowledges the message as a duplicate. Only for messages with a sequence number. */
  again(): void
  /**
   * Like `done`, but records the delivery atomically with the handler's changes. On `ERR_STORAGE`, nothing was stored
   * and the message is rejected.
   */
  readonly commit?: ((changes: readonly Change[], retry?: CommitRetry) => Promise<void>) | undefined
  /** `delay` overrides the sender's retry delay, in ms. `thrown` marks an error thrown by the handler. */
  refuse(error: unknown, delay?: number, thrown?: boolean, advice?: RetryAdvice): void
  /** Asks the sender to pause this message's flow. */
  pause(paused: PausedSenders): void
}

/** Calls `write` until it succeeds or is given up. The message stays unanswered in between. */
export type CommitRetry = (write: () => Promise<void>) => Promise<void>

/** Accepts an incoming message. */
export type Deliver = (inbound: Inbound) => void
