/** What the machine of a run reads from outside. It changes none of it, except a call's name and path. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type {
  RequestNote,
  StepDetails,
  StoredNotification,
  StoredStep,
  Value
} from '../../../../protocols/replicated-jobs/messages.ts'

/** The name and options of a call. `Step` in `messaging/step.ts` describes them. */
export interface CallSpec {
  name: string
  path: string
  readonly outer: CallSpec | undefined
  readonly overlaps: boolean
  readonly sharesName: boolean
  readonly forgetsErrors: boolean
  readonly timing: 'timed' | 'crossed' | undefined
  inputs: Uint8Array | undefined
  readonly retries: number
  readonly uses: unknown
  readonly model: unknown
  readonly request: { readonly tools: readonly string[]; describe(): RequestNote } | undefined
  readonly unit: Unit | undefined
  readonly endsAtUndo: boolean | undefined
  readonly isFree: boolean
  readonly followsTools: boolean
  readonly undo: unknown
  readonly undoes: readonly number[] | undefined
  readonly isUndoing: boolean
  readonly expiry: unknown
  readonly interest: Interest | undefined
}

/** `UnitFacts` in `messaging/step.ts` describes it. */
export interface Unit {
  readonly isStopped: boolean
  readonly isErrorSwallowed: boolean
  readonly isInChunkCallback: boolean
  partial(): unknown
}

/** How the handler uses a call's promise. `CallInterest` in `messaging/call-interest.ts` infers it. */
export interface Interest {
  readonly isWanted: boolean
  readonly isAwaited: boolean
  readonly isBlocking: boolean
  readonly isUnused: boolean
  readonly isRaced: boolean
  readonly isOnlyRaced: boolean
  readonly isBeaten: boolean
  readonly outlivesError: boolean
}

export interface WaitSpec {
  /** The names of its notifications. A sleep has none. */
  readonly names: readonly string[]
  /** A contract must accept a notification first. */
  readonly isChecked: boolean
  /** Its deadline, if it begins at this time. */
  dueAt(now: number): number
}

/** What one call of a step's function has used. */
export interface Meter {
  /** For the call's outcome. Set once the function has ended. */
  readonly usage: StepDetails['usage']
  /** It has reported a resource for which it had no estimate. */
  readonly hasUnestimated: boolean
  /** An outcome with its `usage` has this position in the journal. */
  recorded(position: number): void
}

/** `JobRun` describes these. They may change between two events. */
export interface RunFacts {
  readonly agent: string
  readonly id: string
  readonly time: number
  readonly bytes: number
  /** See `HandlerAdapter` in `messaging/step.ts`. */
  readonly adapter: {
    readonly isInProcess: boolean
    readonly callsByName: boolean
    readonly mayChangeNode: boolean
    readonly roundTripMs: number
  }
  readonly slot: { readonly maxDuration: number | undefined } | undefined
  readonly suspect: boolean
  readonly hasCrashed: boolean
  readonly hasMoved: boolean

  /** Clients have kept the progress of the earlier runs, because this one continues after a wait or undoes the job. */
  readonly continues: boolean
  readonly isLeaving: boolean
  readonly isPinned: boolean
  readonly mayRestart: boolean
  readonly mayKeep: boolean
  readonly skippedUndos: number | undefined
  readonly redoneAt: number
  readonly retryAt: number
  encodeError(error: unknown): Value
  restoreError(value: Value): RestoredError
}

/** A stored error as a handler gets it. */
export interface RestoredError {
  readonly error: unknown
  /** The name of a class that it has lost, and whether code such as `instanceof` has examined its class since. */
  readonly lostClass: string | undefined
  readonly isExamined: boolean
  /** Set if that code has read a field which is not stored. */
  readonly lostField?: string
}

/** The worker's settings, and the codecs and policies that live outside `core/`. */
export interface RunEnvironment {
  readonly messageBytes: number
  /** The estimated memory of the worker's runs that have given up their slots. */
  waitingBytes: number
  /** The limit of `waitingBytes` for a run of an outside worker. One gateway serves many such workers. */
  readonly maxOutsideBytes: number
  readonly defaultMaxDuration: number
  readonly drainTimeout: number
  /** What a call rejects with once its handler has ended the attempt. */
  readonly attemptOver: MeshError
  readonly noValue: Value
  /** In ms since 1970. */
  wallTime(): number
  keyOf(path: string, origin: string): string
  keepParts(): KeptParts
  encodeEntry(entry: StoredStep): Uint8Array
  /** Throws. */
  encodeValue(value: unknown, name: string): { value: Value; byteTypes: string | undefined }
  decodeValue(value: Value, byteTypes: string | undefined): unknown
  decodeNotification(notification: StoredNotification): unknown

  decodeError(value: Value): unknown
  isWrongArgument(error: unknown): boolean
  /** When the child with this error failed. */
  failedAt(error: unknown): number | undefined
  /** The ms until a step's own retry, or undefined if it has none left. */
  retryDelay(spec: CallSpec, failures: number, error: unknown, wallTime: number): number | undefined
}

/** The progress of a running step. A part has the same serial number there and in each of its outer steps. */
export interface KeptParts {
  add(serial: number, step: string, value: Value): void
  /** The parts so far. Later ones do not change the result. */
  readonly parts: StepDetails['parts']
  without(other: KeptParts): KeptParts
}
