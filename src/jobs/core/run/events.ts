/** The inputs and outputs of a run's machine. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type {
  InboxReply,
  Part,
  StepsReply,
  StoredNotification,
  StoredStep
} from '../../../../protocols/replicated-jobs/messages.ts'
import type { Abort, Call, Cancellation, Result } from './calls.ts'
import type { Entry } from './journal.ts'
import type { Order, Turn } from './order.ts'
import type { CallSpec, Meter } from './ports.ts'
import type { WaitEvent } from './waits.ts'

/** How a handler's attempt ends. After an interruption or a cancellation, all outcomes are replayed. */
export interface AttemptEnd {
  readonly how:
    | 'succeeded'
    | 'thrown'
    | 'rejected'
    | 'terminated'
    | 'postponed'
    | 'timeout'
    | 'cancelled'
    | 'interrupted'
  readonly error?: unknown
  readonly isTransient?: boolean | undefined
}

/** The leader's answer about an estimate. */
export type Grant =
  | { readonly status: 'granted'; readonly meter: Meter | undefined }
  | { readonly status: 'wait'; readonly stays: boolean; readonly pollMs?: number | undefined }
  | { readonly status: 'refused'; readonly code: 'ERR_BUDGET_EXCEEDED' | 'ERR_CONFIG'; readonly why: string }
  | { readonly status: 'failed'; readonly error: unknown }

/** A contract's verdict on a notification. `value` replaces its data. */
export type Checked = 'rejected' | 'unreadable' | { readonly value: unknown }

/** One call of a step's function that was aborted, and may still succeed. */
export interface LateCall {
  readonly call: Call
}

export type RunWarning = RunWarningEvent & {
  /** It may concern this job's result, although its kind usually concerns only the handler's code. */
  readonly isPerJob?: boolean
}

type RunWarningEvent =
  | {
      readonly kind:
        | 'job-step-ambiguous'
        | 'job-child-mismatch'
        | 'job-replay-changed'
        | 'job-request-changed'
        | 'job-replay-slow'
        | 'job-replay-stalled'
        | 'job-step-final'
        | 'job-undo-unsafe'
      readonly step: string
    }
  | { readonly kind: 'job-step-retried'; readonly step: string; readonly later: string }
  | { readonly kind: 'job-error-class-lost'; readonly step: string; readonly className: string }
  | { readonly kind: 'job-steps-unreached'; readonly steps: string[] }
  | { readonly kind: 'job-parking-unsafe'; readonly reason: 'long-timer' | 'foreign-promises' }

/** An `askedAt` is in monotonic ms. */
export type RunEvent =
  // From the handler.
  | { kind: 'called' | 'interest-changed'; call: Call }
  | { kind: 'progress'; call: Call; part: Part }
  /** The handler has reported this many parts outside steps. */
  | { kind: 'handler-progress'; count: number }
  | { kind: 'produced'; call: Call; result: Result }
  | { kind: 'wait-dropped' | 'stopped'; call: Call; error: unknown }
  | { kind: 'expired'; call: Call; error: MeshError }
  | { kind: 'claimed'; event: WaitEvent; isTaken: boolean }
  | { kind: 'won'; call: Call; races: readonly number[] }
  | { kind: 'checked'; notification: StoredNotification; checked: Checked }
  | { kind: 'timed-out' | 'late-ended'; late: LateCall }
  | { kind: 'late-returned'; late: LateCall; value: unknown }
  | { kind: 'undone'; result: Result }
  /** `within` is the step whose function ends the attempt. */
  | { kind: 'handler-ended'; end: AttemptEnd; within: CallSpec | undefined }
  | { kind: 'replay-ended' | 'final-error'; error: unknown }
  | { kind: 'blamed'; name: string }
  /** A handler outside this node has cancelled its wait for a step or child, perhaps before it had its latest outcome. */
  | { kind: 'cancelled'; call: Call; isCrossed: boolean }
  | { kind: 'note-cancellation'; cancellation: Cancellation }
  /** The handler, or the function of the step `within`, is ending without having had its latest outcome. */
  | { kind: 'crossed'; within: CallSpec | undefined }
  // From the leader.
  | { kind: 'loaded'; entries: readonly (StoredStep | undefined)[]; reply: StepsReply; askedAt: number }
  | { kind: 'load-failed' | 'inbox-failed'; error: unknown }
  | { kind: 'unparked'; reply: StepsReply | undefined; askedAt: number; hasActed: boolean }
  | { kind: 'saved'; end: number }
  | { kind: 'unsavable'; error: MeshError }
  | { kind: 'inbox'; reply: InboxReply; askedAt: number }
  | { kind: 'notified'; count: number }
  | { kind: 'grant'; call: Call; grant: Grant }
  | { kind: 'invited'; key: string }
  | { kind: 'place'; isGranted: boolean }
  | { kind: 'submitted'; call: Call; finishedAt: number; hasOtherData: boolean }
  // From the worker.
  | { kind: 'slot-taken' | 'leaving' | 'seek-undo' | 'woken' }
  | { kind: 'abort'; abort: Abort }
  /** The attempt began on another gateway, which has produced `parts`, when the job had `position` entries. */
  | { kind: 'taken-over'; parts: readonly Part[]; isReplayed: boolean }
  | { kind: 'began-at'; position: number }
  // From the machine itself: at once, deferred or as a timer.
  | { kind: 'admit' | 'compare' | 'child-due'; call: Call }
  | { kind: 'continue'; call: Call; awaited: Call['awaits'] }
  | { kind: 'release' | 'reacted' | 'hold-expired' | 'iteration-ended'; order: Order<Call> }
  | { kind: 'turn'; turn: Turn<Call> }
  | {
      kind:
        | 'review'
        | 'check-idle'
        | 'check-waits'
        | 'check-undo'
        | 'calls-changed'
        | 'waits-changed'
        | 'undo-stalled'
        | 'move-overdue'
    }
  /** Ends the attempt at no charge. Without a `delay`, it hands the job over. */
  | { kind: 'interrupt'; abort: Abort; delay?: number | undefined }
  | { kind: 'undo-ended'; failure?: { readonly step: string; readonly error: unknown } }

export type RunEffect =
  /** An `iteration` ends when the handler has reacted to all that it has been given. */
  | { kind: 'defer'; until: 'microtask' | 'iteration'; event: RunEvent }
  /** Each owner has one timer. */
  | { kind: 'set-timer'; owner: object; ms: number; event: RunEvent }
  | { kind: 'cancel-timer'; owner: object }
  // For the handler.
  | { kind: 'execute' | 'restart' | 'open-wait'; call: Call }
  | { kind: 'abort-signal'; call: Call; error: unknown }
  /** A unit gets its stored value, or the partial output of its stored error, ahead of its outcome. */
  | { kind: 'preview'; call: Call; value: unknown }
  /** Without a `result`, the call never settles. */
  | { kind: 'settle'; call: Call; result: Result | undefined }
  | { kind: 'claim'; event: WaitEvent }
  /** The call wins its open races now, or the next one that it enters. */
  | { kind: 'decide-races' | 'watch-races'; call: Call; isError: boolean }
  | { kind: 'win-again'; call: Call; races: readonly number[] }
  | { kind: 'check'; call: Call; notification: StoredNotification }
  /** `positions` are those of the entry and of its outer steps. */
  | { kind: 'undo'; call: Call; entry: Entry; positions: readonly number[] }
  /** Undoes a value that would have had this position. With `ifJobIsOver`, the leader is asked first. */
  | { kind: 'undo-late'; late: LateCall; value: unknown; position: number; ifJobIsOver: boolean }
  /** Follows an aborted function until it settles, unless it `isStranded` on a call that never will. */
  | { kind: 'follow'; call: Call; isStranded: boolean }
  // For the leader.
  | { kind: 'submit'; call: Call; failedBy: number | undefined }
  | { kind: 'acquire'; call: Call }
  | { kind: 'read-inbox'; after: number }
  | { kind: 'report'; isUrgent: boolean }
  | { kind: 'repeat-part'; part: Part }
  // For the worker.
  | { kind: 'release-slot' | 'reclaim-slot' | 'close-slot' | 'hand-over' }
  | { kind: 'advanced'; isChild: boolean }
  | { kind: 'charge'; bytes: number }
  | { kind: 'park'; error: MeshError; delay: number; bytes: number }
  | { kind: 'refuse'; error: MeshError; delay?: number | undefined }
  /** Ends the attempt as if the handler had thrown the error. */
  | { kind: 'throw'; error: unknown }
  | { kind: 'finish-undo'; result: Result }
  /** `strand` frees the slot of a handler that will never return, and `interrupt` aborts its signal. */
  | { kind: 'ended' | 'strand'; error: MeshError }
  | { kind: 'interrupt'; error: MeshError; isDeferred?: boolean }
  | { kind: 'warn'; warning: RunWarning }
  | { kind: 'dropped'; error: MeshError }
