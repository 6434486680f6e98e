/** Decides when a running job is unusually old. Healthy handlers can take minutes, so no fixed limit fits all. */

const MIN_MS = 60_000
/** The limit for a handler that has not finished a run yet. */
const UNKNOWN_MS = 300_000
const TIMES_MEAN = 5
const TIMES_LONGEST = 2

/**
 * `meanMs` is the average run time of the job's handler. `longestMs` is the longest recent run of its agent, which
 * raises the limit for a handler whose times vary widely.
 */
export function overdueAfter(meanMs: number | undefined, longestMs: number): number {
  return Math.max(MIN_MS, meanMs === undefined ? UNKNOWN_MS : TIMES_MEAN * meanMs, TIMES_LONGEST * longestMs)
}
