/** A failed pipeline item, as passed to the dead-letter queue. */

export interface StageFailure {
  pipeline: string
  stage: string
  /** The item's number; items are counted from 0 as they enter. */
  sequence: number
  error: unknown
  /** Attempts at that stage. */
  attempts: number
}

/** An item that a stage with `onError: 'dead-letter'` could not process. */
export interface LostItem extends StageFailure {
  /** The stage's agent. */
  agent: string
  /** The original input of the pipeline. */
  item: unknown
  /** The input of the failed stage. */
  input: unknown
}
