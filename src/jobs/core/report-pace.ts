/** Decides how long a worker gathers progress before its next report. */

const MS_PER_ROOT = 4
const MAX_PAUSE_MS = 80

/**
 * The pause, in ms, after a report with the parts of this many runs. A report costs a commit on every voter and a reply
 * to each follower, however little it holds, so runs that stream at the same time share their reports. A run that
 * streams alone never waits. The pause grows more slowly than the number of runs that it gathers, so it is stable.
 */
export function pauseAfter(streams: number): number {
  return Math.min(MAX_PAUSE_MS, Math.floor(MS_PER_ROOT * Math.sqrt(Math.max(0, streams - 1))))
}
