/** Decides from the voters' reports whether a voter is ready, and whether it may stop. */

import type { VoterReport } from '../../../../protocols/consensus/messages.ts'

/** The reports about one group, by peer. It includes this node's. */
export type Reports = ReadonlyMap<string, VoterReport>

/** Why a voter has not caught up, or why a standby waits. */
export type Lag = Exclude<VoterReport['state'], 'following'> | 'behind' | 'vacancy'

/** How long a starting voter looks for the others before it concludes that they have no majority. */
export const SEARCH_MS = 5_000
/** A voter that has caught up must do so again once it is this many entries behind. */
const MAX_BEHIND = 1_000
/** The states of voters that can help to elect a leader. */
const ELECTORS: readonly VoterReport['state'][] = ['following', 'leaderless', 'copying', 'full', 'stopping', 'silent']
const GONE: readonly VoterReport['state'][] = ['absent', 'silent', 'stopping']

/** The rule: a voter has caught up if it follows a leader, has all its payloads, and has applied `target`. */
function lagOf(report: VoterReport | undefined, target: number): Lag | undefined {
  if (report?.state !== 'following') return report?.state ?? 'absent'
  return report.applied < target ? 'behind' : undefined
}

/** The highest index that was committed when the reports were made. */
export function targetOf(reports: Reports): number {
  return Math.max(0, ...following(reports).map(({ commit }) => commit))
}

function following(reports: Reports): VoterReport[] {
  return [...reports.values()].filter(({ state }) => state === 'following')
}

/** The readiness of a voter in one group. */
export class CatchUpGate {
  #isOpen: boolean
  /** Fixed when the voter first follows a leader, because a busy group's commit index is always ahead. */
  #target: number | undefined

  constructor(isOpen: boolean) {
    this.#isOpen = isOpen
  }

  /** Whether the voter is ready whatever the others report. The loss of a leader does not close the gate. */
  staysOpen({ state, commit, applied }: VoterReport, hasFollowed = false): boolean {
    // The leader may be lost before the first probe.
    this.#isOpen ||= state === 'leaderless' && hasFollowed && applied >= commit
    this.#isOpen &&= (state === 'following' || state === 'leaderless') && commit - applied <= MAX_BEHIND
    return this.#isOpen
  }

  /**
   * What the voter waits for. Without a majority it cannot catch up, so it is ready and a cold start cannot block. A
   * voter that has lost its disk keeps waiting, because the next one to be replaced may have the last copy.
   */
  lag(own: VoterReport, reports: Reports, uptime: number): Lag | undefined {
    if (own.state === 'following') this.#target ??= targetOf(reports)
    const lag = lagOf(own, this.#target ?? 0)
    this.#isOpen = lag === undefined
    if (lag !== 'behind') this.#target = undefined
    return hasMajority(own, reports) || lag === 'empty' || uptime < SEARCH_MS ? lag : undefined
  }
}

/**
 * The readiness of a standby in one group. A voter that loses its identity with its disk returns as a standby, so a
 * standby waits until it has once seen all voters running. Only a new one also waits without a majority.
 */
export class VacancyGate {
  isOpen = false

  lag(own: VoterReport, reports: Reports, isNew: boolean): Lag | undefined {
    const voters = informed(reports).flatMap(({ voters, outgoing }) => [...voters, ...outgoing])
    this.isOpen = !voters.some((peer) => GONE.includes(reports.get(peer)?.state ?? 'absent'))
    return !this.isOpen && (isNew || hasMajority(own, reports)) ? 'vacancy' : undefined
  }
}

function hasMajority({ voters }: VoterReport, reports: Reports): boolean {
  const electors = voters.filter((peer) => ELECTORS.includes(reports.get(peer)?.state ?? 'absent'))
  return following(reports).length > 0 || electors.length > voters.length / 2
}

/** The reports whose lists of voters count. Without a leader, any list may be the latest. */
function informed(reports: Reports): VoterReport[] {
  return following(reports).length > 0 ? following(reports) : [...reports.values()]
}

export interface Shortfall {
  readonly voters: number
  /** The other voters that have caught up. */
  readonly remaining: number
  readonly lags: readonly (readonly [peer: string, lag: Lag])[]
}

/**
 * Undefined if the other voters that have caught up are a majority, in every list of voters that is in force. Each of
 * them has all payloads, so none is on this voter alone.
 */
export function shortfallWithout(self: string, reports: Reports, target: number): Shortfall | undefined {
  for (const report of informed(reports)) {
    for (const voters of [report.voters, report.outgoing].filter((list) => list.includes(self))) {
      const all = voters.map((peer) => [peer, lagOf(reports.get(peer), target)] as const)
      const remaining = all.filter(([peer, lag]) => peer !== self && lag === undefined).length
      const lags = all.filter((one): one is [string, Lag] => one[1] !== undefined)
      if (remaining <= voters.length / 2) return { voters: voters.length, remaining, lags }
    }
  }
  return undefined
}
