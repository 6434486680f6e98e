/** Counts the calls of a step that has retries of its own. */

import { type PaidStep, retryAfterOf } from './program.ts'

const FIRST_DELAY_MS = 1_000
/** A node's wall clock counts whole ms. */
const CLOCK_ERROR_MS = 1

/**
 * The number of a call among those that share the step's retries, from 1. It is a range, because an error may not have
 * been stored before a crash or the end of its attempt.
 */
export interface Tries {
  readonly least: number
  readonly most: number
}

/** What is known about the error of the previous call. */
interface Previous {
  /** The voters must have it. */
  readonly isCertain: boolean
  /** The voters may have it. */
  readonly mayHaveCounted: boolean
  /** The handler has asked for a retry since, which gives an exhausted step its retries again. */
  readonly isRetry: boolean
}

export function countTry({ retries = 0 }: PaidStep, last: Tries | undefined, previous: Previous): Tries {
  const { isCertain, mayHaveCounted, isRetry } = previous
  if (last === undefined || (isCertain && last.least > retries)) return { least: 1, most: 1 }
  const mayHaveRestarted = isRetry && last.most > retries
  return { least: mayHaveRestarted ? 1 : last.least + Number(isCertain), most: last.most + Number(mayHaveCounted) }
}

/** The ms from the failure of this call to the next. It is 0 if the step may have no retry left. */
export function leastDelay(step: PaidStep, { least, most }: Tries): number {
  if (most > (step.retries ?? 0)) return 0
  return Math.max(FIRST_DELAY_MS * 2 ** (least - 1), retryAfterOf(step) ?? 0) - CLOCK_ERROR_MS
}
