/**
 * Decides when a leader that is far from a majority hands over to a nearer voter, and when that voter returns the lead
 * because its link is too slow for it. Times and distances are in ms.
 */

import type { HandoverNotice, VoterReport } from '../../../protocols/consensus/messages.ts'
import { LAN_MS } from '../../base/core/locality.ts'

/** A smaller gain is within the time of a disk sync, and is not worth an election. */
const MIN_GAIN_MS = 20
/** Another region counts as at least this far from a leader, so that labels alone make a clear gain. */
export const OTHER_REGION_MS = LAN_MS + MIN_GAIN_MS
/** How long a voter must be clearly nearer, in every survey. */
const CONFIRM_MS = 8_000
const STALLS_KEPT = 7
/** The pause between surveys while no voter is clearly nearer. */
const RESURVEY_MS = 3_000
/** The pause after an attempt. It doubles with each further one, whether or not that succeeds. */
const FIRST_BACKOFF_MS = 30_000
const MAX_BACKOFF_MS = 3_600_000
/** The backoff starts over if no attempt follows for this long after its end. */
const QUIET_MS = 600_000
/** A link needs two of its progress reports to show a backlog, so no faster commit counts as slow. */
const MIN_SLOW_COMMIT_MS = 500
/** By how many the congested commits must outnumber the others. At most one commit a second is sampled. */
const CONGESTED_COMMITS = 5
/** How long a voter does not offer to lead after congestion. It doubles each time, and never starts over. */
const FIRST_WITHDRAWAL_MS = 1_800_000
const MAX_WITHDRAWAL_MS = 86_400_000

/**
 * The round trip in which a voter reaches a majority, and so commits an entry if it leads. Undefined if it has no
 * distance to that many voters.
 */
export function majorityDistance(
  self: string,
  voters: readonly string[],
  distanceTo: (peer: string) => number | undefined
): number | undefined {
  const distances = voters.flatMap((peer) => (peer === self ? 0 : (distanceTo(peer) ?? [])))
  return distances.sort((a, b) => a - b)[Math.floor(voters.length / 2)]
}

/** The relation is asymmetric and has a wide margin, so no two voters are each nearer than the other. */
function isClearlyNearer(distance: number, than: number): boolean {
  return distance <= than / 2 && distance <= than - MIN_GAIN_MS
}

export interface Survey {
  /** The other voters' reports. */
  readonly reports: ReadonlyMap<string, VoterReport>
  /** The leader's commit index when it asked. */
  readonly commit: number
  /** The longest stall of the leader's event loop since the previous survey. Needed only while `isConfirming`. */
  readonly stall: number
  /** Whether a transfer to the voter would complete promptly. */
  canTakeOver(peer: string): boolean
}

/** A proposal that has been committed, or has waited for `slowCommitMs`. */
export interface CommitSample {
  /** It still waits, and a backlog on the leader's links keeps it from a majority. */
  readonly isCongested: boolean
  /** The leader's commit index. */
  readonly commit: number
  /** The other voters that take appends, each with the last index that it has. */
  readonly matches: ReadonlyMap<string, number>
}

/** What a leader has learned in its term. */
class Tenure {
  readonly term: number
  distance: number | undefined
  /** The part of `distance` that labels prove. */
  labelled = 0
  /** The least distance in this term. */
  nearest = Number.POSITIVE_INFINITY
  /** An operator has named this node as the leader. */
  isChosen = false
  surveyAt = 0
  /** The commit index at the previous survey. A voter that has not applied it lags. */
  commit = 0
  /** The fit voters that are clearly nearer, and since when. */
  nearerSince = new Map<string, number>()
  /** The stalls of the latest surveys in a row in which a voter looked clearly nearer. */
  stalls: number[] = []
  /** The congested commits less the others, at least 0, and the commit index when that count was last 0. */
  congestion = 0
  commitBeforeCongestion = 0

  constructor(term: number) {
    this.term = term
  }
}

/**
 * Leader placement for one replica. While the replica leads, the driver calls `measured` once a second. If that returns
 * true, it asks the voters for their reports and calls `surveyed`. While `slowCommitMs` is set, it also times one
 * proposal a second and calls `sampled`.
 */
export class LeaderPlacement {
  #tenure = new Tenure(0)
  #attempt: { readonly to: string; readonly term: number; readonly at: number; readonly backoff: number } | undefined
  #predecessor: (HandoverNotice & { readonly peer: string }) | undefined
  #withdrawal = { until: Number.NEGATIVE_INFINITY, next: FIRST_WITHDRAWAL_MS }

  /** Whether a voter looked clearly nearer in the latest survey. */
  get isConfirming(): boolean {
    return this.#tenure.stalls.length > 0
  }

  /** What the successor is told of a handover that `surveyed` has decided. */
  get notice(): HandoverNotice {
    return { term: this.#tenure.term + 1, distance: this.#tenure.distance ?? 0 }
  }

  /** From when a commit is clearly slower than under the predecessor. Undefined unless the lead came for distance. */
  get slowCommitMs(): number | undefined {
    const from = this.#predecessor
    return from?.term === this.#tenure.term ? Math.max(MIN_SLOW_COMMIT_MS, 2 * from.distance) : undefined
  }

  /** Whether this voter offers to take the lead for distance. */
  isOffered(now: number): boolean {
    return now >= this.#withdrawal.until
  }

  /** Takes a leader's notice, which may arrive before or after the election. */
  notified(peer: string, notice: HandoverNotice): void {
    this.#predecessor = { ...notice, peer }
  }

  /**
   * Takes the leader's majority distance, and the same by region labels alone. Returns whether a survey is due, which a
   * near leader never needs.
   */
  measured(now: number, term: number, measured: number | undefined, labelled = 0): boolean {
    if (term !== this.#tenure.term) this.#tenure = new Tenure(term)
    const tenure = this.#tenure
    const distance = measured && Math.max(measured, labelled)
    tenure.distance = distance
    tenure.labelled = labelled
    tenure.nearest = Math.min(tenure.nearest, distance ?? Number.POSITIVE_INFINITY)
    if (distance !== undefined && isClearlyNearer(0, distance) && !this.#isPinned(distance))
      return now >= tenure.surveyAt
    tenure.nearerSince.clear()
    tenure.stalls = []
    return false
  }

  /** Returns the voter to hand over to now, if any. */
  surveyed(now: number, { reports, commit, stall, canTakeOver }: Survey): string | undefined {
    const tenure = this.#tenure
    const { distance = 0 } = tenure
    tenure.isChosen ||= reports.values().some(({ chosenIn }) => chosenIn === tenure.term)
    if (this.#isPinned(distance)) return undefined
    const candidates = [...reports].flatMap(([to, { state, applied, distance: offered = Infinity }]) =>
      state === 'following' && applied >= tenure.commit && isClearlyNearer(offered, distance) ? { to, offered } : []
    )
    tenure.commit = commit
    tenure.stalls = candidates.length > 0 ? [...tenure.stalls, stall].slice(-STALLS_KEPT) : []
    // On a long path, the first survey times out while its links open.
    const isIncomplete = reports.values().some(({ state }) => state === 'silent')
    tenure.surveyAt = this.isConfirming || isIncomplete ? now : now + RESURVEY_MS
    // A busy leader looks far from everyone, and so would its successor. A stall can delay a ping and also its reply.
    const networkDistance = Math.max(tenure.labelled, distance - 2 * median(tenure.stalls))
    const nearer = candidates.filter(({ offered }) => isClearlyNearer(offered, networkDistance))
    tenure.nearerSince = new Map(nearer.map(({ to }) => [to, tenure.nearerSince.get(to) ?? now]))
    const last = this.#attempt
    if (last !== undefined && now < last.at + last.backoff) return undefined
    const [best] = nearer
      .filter(({ to }) => now - tenure.nearerSince.get(to)! >= CONFIRM_MS && canTakeOver(to))
      .sort((a, b) => this.#hasFailed(a.to) - this.#hasFailed(b.to) || a.offered - b.offered)
    if (best !== undefined) this.#backOff(now, best.to)
    return best?.to
  }

  /**
   * Returns the voter to return the lead to now, if any. That is the predecessor, which restores the state before the
   * handover. Another voter serves if the predecessor is gone or lags, or has just failed to take over.
   */
  sampled(now: number, { isCongested, commit, matches }: CommitSample): string | undefined {
    const tenure = this.#tenure
    if (this.slowCommitMs === undefined) return undefined
    if (tenure.congestion === 0) tenure.commitBeforeCongestion = commit
    tenure.congestion = Math.min(CONGESTED_COMMITS, Math.max(0, tenure.congestion + (isCongested ? 1 : -1)))
    if (tenure.congestion < CONGESTED_COMMITS) return undefined
    const last = this.#attempt
    if (last?.term === tenure.term && now < last.at + last.backoff) return undefined
    const rank = (peer: string): number => 2 * this.#hasFailed(peer) + Number(peer !== this.#predecessor!.peer)
    const [to] = [...matches]
      .filter(([, match]) => match >= tenure.commitBeforeCongestion)
      .sort(([a, matchOfA], [b, matchOfB]) => rank(a) - rank(b) || matchOfB - matchOfA)
      .map(([peer]) => peer)
    if (to === undefined) return undefined
    this.#backOff(now, to)
    const { next } = this.#withdrawal
    this.#withdrawal = { until: now + next, next: Math.min(2 * next, MAX_WITHDRAWAL_MS) }
    return to
  }

  /** An operator's choice holds until the leader has become clearly farther than it was. */
  #isPinned(distance: number): boolean {
    return this.#tenure.isChosen && !isClearlyNearer(this.#tenure.nearest, distance)
  }

  #hasFailed(peer: string): number {
    return Number(this.#attempt?.to === peer && this.#attempt.term === this.#tenure.term)
  }

  /** The backoff outlasts the term, so it also slows down a lead that keeps returning. */
  #backOff(now: number, to: string): void {
    const last = this.#attempt
    const isRepeated = last !== undefined && now - last.at < last.backoff + QUIET_MS
    const backoff = isRepeated ? Math.min(2 * last.backoff, MAX_BACKOFF_MS) : FIRST_BACKOFF_MS
    this.#attempt = { to, term: this.#tenure.term, at: now, backoff }
  }
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[(values.length - 1) >> 1] ?? 0
}
