/** Decides how much a worker gathers for its next report. */

const MS_PER_ROOT = 4
const MAX_PAUSE_MS = 80
/** A report is closed at about this size, unless its link is fast or it has a large value. */
export const REPORT_BYTES = 262_144
export const LARGE_REPORT_BYTES = 2 * 2 ** 20
/** Followers get nothing of a report before all of it is stored, so it should take no longer than this. */
const REPORT_MS = 250

/**
 * The pause, in ms, after a report with the parts of this many runs. A report costs a commit on every voter and a reply
 * to each follower, however little it holds, so runs that stream at the same time share their reports. A run that
 * streams alone never waits. The pause grows more slowly than the number of runs that it gathers, so it is stable.
 */
export function pauseAfter(streams: number): number {
  return Math.min(MAX_PAUSE_MS, Math.floor(MS_PER_ROOT * Math.sqrt(Math.max(0, streams - 1))))
}

/** The size limit that follows a report of `bytes`, whose answer took `ms`. The link idles for a round trip after each. */
export function bytesAfter(bytes: number, ms: number): number {
  return Math.max(REPORT_BYTES, Math.min(LARGE_REPORT_BYTES, (bytes * REPORT_MS) / Math.max(1, ms)))
}
