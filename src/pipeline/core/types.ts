/** Configuration, inputs and effects of the pipeline state machine. */

import type { Charges, Outcome } from '../../delivery/core/failure-policy.ts'

/** What happens to an item that has failed and has no retries left. */
export type OnError = 'stop' | 'skip' | 'retry' | 'dead-letter'

export interface StagePlan {
  /** The request type sent to the stage's agent. Unique within the pipeline. */
  name: string
  agent: string
  /** Maximum concurrent calls. */
  concurrency: number
  onError: OnError
  /** Attempts that may follow a failure of the handler. */
  retries: number
  /** False if `retries` was set to 0, so that an item that may have started never repeats. */
  repeatable?: boolean
  /** Base of the exponential backoff with full jitter, in ms. */
  retryDelay: number
  /** Cap on the backoff, in ms. */
  maxRetryDelay: number
  /** How long transient errors cost no retry, in ms. */
  retryFor?: number | undefined
  /** See `RetryPolicy`. */
  explicit?: readonly string[] | undefined
  /** An item is given up once this many workers were lost during its attempts, even if it has retries left. */
  maxCrashes: number
  /** Timeout per attempt in ms. The driver enforces it. */
  timeout: number
}

export interface StageCounters {
  /** Items that reached the stage. */
  in: number
  /** Items that the stage completed. */
  out: number
  /** Attempts that failed. */
  failed: number
  /** Retries started. */
  retried: number
  skipped: number
  deadLettered: number
}

export interface StageStatus extends StageCounters {
  name: string
  agent: string
  /** Items waiting to start. */
  queued: number
  /** Items in progress, including those waiting for a retry. */
  running: number
}

export type PipelineInput =
  /** Adds an item with the number `nextSequence`. Without `batch`, it is a batch of its own. */
  | { kind: 'enter'; value: unknown; batch?: number | undefined }
  | { kind: 'succeeded'; sequence: number; attempt: number; value: unknown }
  /** `worker` is the node that failed the item, or the process that was lost with it. `outcome` defaults to 'failed'. */
  | {
      kind: 'failed'
      sequence: number
      attempt: number
      error: unknown
      outcome?: Outcome
      worker?: string | undefined
      /** How long the call took, in ms. */
      ranMs?: number
      isPoolFailing?: boolean
      /** See `Failure`. */
      borrow?(): boolean
    }
  /** The call was not made, because the stage's pool is failing. The item pauses until its next `timer`. */
  | { kind: 'held'; sequence: number; attempt: number }
  /** Crashes may have been taken back from an item whose call is in flight. */
  | { kind: 'acquitted'; sequence: number }
  /** The item's pause is over. */
  | { kind: 'timer'; sequence: number }
  /** Cancels an item. */
  | { kind: 'withdraw'; sequence: number }
  /** The stages for items that enter from now on. */
  | { kind: 'reconfigure'; stages: readonly StagePlan[] }
  /** Withdraws everything. */
  | { kind: 'abort' }

/** An item that left without a result. */
export interface Loss {
  sequence: number
  stage: StagePlan
  /** The value that entered the pipeline. */
  item: unknown
  /** The failed stage's input. */
  input: unknown
  error: unknown
  attempts: number
}

export type PipelineEffect =
  | {
      kind: 'call'
      sequence: number
      attempt: number
      stage: StagePlan
      value: unknown
      charges: Charges | undefined
      established: boolean
    }
  /** Cancel the item's current call. */
  | { kind: 'cancel'; sequence: number }
  | { kind: 'set-timer'; sequence: number; delay: number }
  | { kind: 'cancel-timer'; sequence: number }
  /** In the order that the items of a batch entered. */
  | { kind: 'result'; sequence: number; value: unknown }
  | { kind: 'skipped' | 'dead-lettered'; loss: Loss }
  /** Keep a dead letter of an item that reached `maxCrashes`. The effect of the stage's own policy follows. */
  | { kind: 'poisoned'; loss: Loss }
  /** An item exhausted its attempts under 'stop' or 'retry'. `unfinished` lists the items of its batch, which fail with it. */
  | { kind: 'stopped'; loss: Loss; unfinished: number[] }
  /** All previous configurations have drained. */
  | { kind: 'reconfigured' }
  /** Nothing is in flight. */
  | { kind: 'idle' }
