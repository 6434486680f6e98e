/** Decides the state of a peer from what this node has heard of it. All times are monotonic ms. */

/**
 * - `up`: nothing is known to be wrong. An unknown peer is up, and so is one whose idle connection was closed.
 * - `silent`: the connection is open, but an outage may have begun that has not closed it yet.
 * - `reconnecting`: the connection is lost, and all calls wait.
 * - `overdue`: the peer is still awaited, but repeatable calls may move to another instance.
 * - `gone`: the peer has left, refused or timed out, and has shown no sign of life since.
 */
export type PeerState = 'up' | 'silent' | 'reconnecting' | 'overdue' | 'gone'

/** Whether the peer may be unreachable but is still expected back. None of these states lasts. */
export function isAway(state: PeerState): boolean {
  return state !== 'up' && state !== 'gone'
}

/** An outage of the full `resumeTimeout` still needs a dial and a handshake. */
const REDIAL_MS = 5_000
/** Two ping intervals, as a share of the failure timeout. */
const SILENT_SHARE = 0.4
/** A silence still counts for this long after its end, because the delayed frames are only just arriving. */
const SILENCE_LINGERS_MS = 500
/** A silence stops counting this long after `resumeTimeout`. Membership closes only the connections of members. */
const SILENCE_GRACE_MS = 2_000

export interface OutageLimits {
  readonly failureTimeout: number
  readonly resumeTimeout: number
}

/** What has been heard of a peer that can resume, or of all peers together. */
export class Contact {
  heardAt: number
  /** An idle peer sends rare heartbeats, so its silence does not count before this time. */
  excusedUntil = Number.NEGATIVE_INFINITY
  /** The end of the latest silence. */
  spokeAgainAt = Number.NEGATIVE_INFINITY
  /** The end of the latest absence. */
  returnedAt = Number.NEGATIVE_INFINITY
  /** The connections that have closed since the peer was last heard. */
  closesUnheard = 0
  readonly #limits: OutageLimits

  constructor(limits: OutageLimits, now: number) {
    this.#limits = limits
    this.heardAt = now
  }

  /** The time from which its silence counts. */
  activeAt(now: number): number {
    return Math.max(this.heardAt, Math.min(now, this.excusedUntil))
  }

  heard(now: number): void {
    if (isLongGap(this.activeAt(now), now, this.#limits)) this.spokeAgainAt = now
    this.heardAt = now
    this.closesUnheard = 0
  }

  /** Whether a silence has begun, or has only just ended. */
  isSilent(now: number): boolean {
    if (now - this.heardAt > this.#limits.resumeTimeout + SILENCE_GRACE_MS) return false
    return isLongGap(this.activeAt(now), now, this.#limits) || now - this.spokeAgainAt < SILENCE_LINGERS_MS
  }

  /** Whether something was heard without a long gap throughout the last failure timeout. */
  isUnbroken(now: number): boolean {
    return !isLongGap(this.activeAt(now), now, this.#limits) && now - this.spokeAgainAt > this.#limits.failureTimeout
  }
}

/** The wait for a lost peer. */
export interface Absence {
  state: 'reconnecting' | 'overdue'
  /** When this node noticed the loss. */
  readonly lostAt: number
  /** When it had last heard from the peer. */
  readonly heardAt: number
  /** Whether membership has declared the peer dead since. */
  wasDeclaredDead: boolean
}

/**
 * The state that a lost peer has reached by `now`, unless it is back.
 *
 * A dial would tell a reset by a router from a process that has exited. If `isDialable` is false, the peer has one
 * failure timeout to show that it is alive.
 */
export function nextState(
  { lostAt, heardAt, wasDeclaredDead }: Absence,
  now: number,
  limits: OutageLimits,
  { isDialable, isDraining }: { isDialable: boolean; isDraining: boolean }
): Absence['state'] | 'gone' {
  const { failureTimeout, resumeTimeout } = limits
  const wasReset = !isLongGap(heardAt, lostAt, limits)
  if (wasReset && !isDialable && now >= lostAt + failureTimeout) return 'gone'
  if (now >= Math.max(lostAt, heardAt + Math.min(REDIAL_MS, resumeTimeout)) + resumeTimeout) return 'gone'
  if (!wasDeclaredDead && now < heardAt + failureTimeout) return 'reconnecting'
  return isDraining ? 'gone' : 'overdue'
}

/** Whether a working connection would have carried something between `heardAt` and `now`. */
function isLongGap(heardAt: number, now: number, { failureTimeout }: OutageLimits): boolean {
  return now - heardAt > SILENT_SHARE * failureTimeout
}
