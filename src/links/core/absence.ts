/** Decides how long a node waits for a peer that it has lost. All times are monotonic ms. */

/** An outage of the full `resumeTimeout` still needs a dial and a handshake. */
const REDIAL_MS = 5_000
/** Two ping intervals, as a share of the failure timeout. */
const SILENT_SHARE = 0.4

export interface AbsenceLimits {
  readonly failureTimeout: number
  readonly resumeTimeout: number
}

export interface Absence {
  /** When this node noticed the loss. */
  readonly lostAt: number
  /** When it had last heard from the peer. */
  readonly heardAt: number
  /** Whether membership has declared the peer dead since. */
  wasDeclaredDead: boolean
}

/** Whether a working connection would have carried something since `heardAt`. */
export function isSilent(heardAt: number, now: number, { failureTimeout }: AbsenceLimits): boolean {
  return now - heardAt > SILENT_SHARE * failureTimeout
}

/**
 * `waiting`: all calls wait. `overdue`: repeatable calls may move to another instance. `expired`: all calls fail.
 *
 * A dial would tell a reset by a router from a process that has exited. If `isDialable` is false, the peer has one
 * failure timeout to show that it is alive.
 */
export function stageOf(
  { lostAt, heardAt, wasDeclaredDead }: Absence,
  now: number,
  limits: AbsenceLimits,
  { isDialable, isDraining }: { isDialable: boolean; isDraining: boolean }
): 'waiting' | 'overdue' | 'expired' {
  const { failureTimeout, resumeTimeout } = limits
  const wasReset = !isSilent(heardAt, lostAt, limits)
  if (wasReset && !isDialable && now >= lostAt + failureTimeout) return 'expired'
  if (now >= Math.max(lostAt, heardAt + Math.min(REDIAL_MS, resumeTimeout)) + resumeTimeout) return 'expired'
  if (!wasDeclaredDead && now < heardAt + failureTimeout) return 'waiting'
  return isDraining ? 'expired' : 'overdue'
}

/** The peers that must give up what is kept for them, largest first, so that the rest fits into `limit` bytes. */
export function overBudget(kept: ReadonlyMap<string, number>, limit: number): string[] {
  let total = 0
  const smallestFirst = [...kept].sort((a, b) => a[1] - b[1])
  return smallestFirst.flatMap(([peer, bytes]) => ((total += bytes) > limit ? [peer] : [])).reverse()
}
