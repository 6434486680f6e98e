/** Driver of `voter-rule.ts`: asks the voters of this node's groups for their reports, and answers them. */

import type { VoterReport } from '../../protocols/consensus/messages.ts'
import { parseVoterReport, type ReportCall, VOTER_CALLS } from '../../protocols/consensus/voter-report.ts'
import { sleep } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import type { Links } from '../links/types.ts'
import { isLive } from '../membership/core/view/claim.ts'
import type { Membership } from '../membership/types.ts'
import {
  CatchUpGate,
  type Lag,
  type Reports,
  shortfallWithout,
  targetOf,
  VacancyGate
} from './core/control-plane/voter-rule.ts'
import { LeaderPlacer, type VoterDistances } from './leader-placer.ts'
import { CallChannel } from './paged/call-channel.ts'
import type { Replica } from './replica/replica.ts'
import type { GroupNames } from './replica/replica-manager.ts'
import type { StopSafety } from './types.ts'

/** A group that this node holds, or will hold once it has opened it. */
export interface HeldGroup extends GroupNames {
  /** The node must catch up if this lists it. The replica's own list may be outdated or empty. */
  readonly voters: readonly string[]
  readonly replica: Replica | undefined
  /** False while payloads are missing. */
  readonly isComplete?: boolean
  /** This node's disk is too small for the group. */
  readonly isOutgrown?: boolean
  /** The voters that are known to be unable to hold the group. */
  readonly unfit?: readonly string[]
  /** Set if the node replaces a dead voter by itself. */
  readonly standby?: { readonly isNew: boolean } | undefined
}

export interface VoterSurveyComponents {
  readonly self: string
  readonly clock: Clock
  readonly links: Links
  readonly membership: Membership & VoterDistances
  admits(peer: string, group: string): boolean
  /** The control plane and its companions. */
  controlPlane(): HeldGroup[]
  ownGroups(): HeldGroup[]
}

/** Below the one second that Kubernetes gives a probe by default. */
const ANSWER_MS = 800
/** The time that the other voters get to apply what was committed before the question. */
const APPLY_MS = 500
const NO_REPLICA: VoterReport = { state: 'unopened', commit: 0, applied: 0, voters: [], outgoing: [] }

const LAGS: Readonly<Record<Lag, string>> = {
  absent: 'is not in the mesh',
  silent: 'does not answer',
  unopened: 'has not found or opened the group',
  stopping: 'is stopping',
  failed: 'is out of service',
  empty: 'has lost its data and waits for a leader',
  restored: 'was restored and does not vote yet',
  copying: 'is copying payloads',
  full: 'has too little disk space to catch up',
  learner: 'is not a voter yet',
  leaderless: 'knows no leader',
  behind: 'is behind the leader',
  vacancy: 'stands by until a missing voter returns or is replaced'
}

/** Reports are requested for each decision, because an announcement can outlive the process that made it. */
export class VoterSurvey {
  /** Set when the node begins to drain. It still votes then, but other voters must not count on it. */
  isStopping = false
  readonly placer: LeaderPlacer<HeldGroup>
  readonly #components: VoterSurveyComponents
  readonly #channel: CallChannel<ReportCall>
  readonly #gates = new Map<string, CatchUpGate>()
  readonly #vacancies = new Map<string, VacancyGate>()
  #startedAt: number | undefined
  #wasReady = false

  constructor(components: VoterSurveyComponents) {
    this.#components = components
    const serve = async (peer: string, call: ReportCall): Promise<VoterReport> => {
      const group = this.#groups.find(({ wire }) => wire === call.group)
      if (group === undefined || !components.admits(peer, group.rules)) return NO_REPLICA
      const offer = this.placer.offer(group, peer, call.handover)
      return { ...reportOf(components.self, group), ...offer, ...(this.isStopping && { state: 'stopping' }) }
    }
    const limits = { messageBytes: 0, readTimeout: 10_000 }
    this.#channel = new CallChannel({ ...components, protocol: VOTER_CALLS, limits, serve })
    this.placer = new LeaderPlacer({
      ...components,
      groups: () => this.#groups,
      ask: (group) => this.#ask(group),
      notify: ({ wire }, peer, handover) =>
        void this.#channel.call(peer, { op: 'report', group: wire, handover }, undefined, ANSWER_MS).catch(() => {})
    })
  }

  get #groups(): HeldGroup[] {
    return [...this.#components.controlPlane(), ...this.#components.ownGroups()]
  }

  /** Called when the node has started, and again when it has joined its first peer. */
  beginSearch(): void {
    this.#startedAt = this.#components.clock.monotonic()
  }

  /** What this node waits for, if anything. A group that a ready program opens need not catch up first. */
  async lag(): Promise<string | undefined> {
    const { self, controlPlane, ownGroups } = this.#components
    const lagIn = async (group: HeldGroup, isOpen: boolean): Promise<string | undefined> => {
      const lag = await (group.voters.includes(self) ? this.#lagOfVoter(group, isOpen) : this.#lagOfStandby(group))
      return lag && `in ${JSON.stringify(group.shown)}, this node ${LAGS[lag]}`
    }
    const lags = [
      ...controlPlane().map((one) => lagIn(one, false)),
      ...ownGroups().map((one) => lagIn(one, this.#wasReady))
    ]
    const first = (await Promise.all(lags)).find((lag) => lag !== undefined)
    this.#wasReady ||= first === undefined
    return first
  }

  async #lagOfVoter(group: HeldGroup, isOpen: boolean): Promise<Lag | undefined> {
    const { self, clock } = this.#components
    const gate = this.#gates.get(group.wire) ?? new CatchUpGate(isOpen)
    this.#gates.set(group.wire, gate)
    if (gate.staysOpen(reportOf(self, group), group.replica?.hasFollowed)) return undefined
    const reports = await this.#ask(group)
    return gate.lag(reports.get(self)!, reports, clock.monotonic() - (this.#startedAt ?? Infinity))
  }

  async #lagOfStandby(group: HeldGroup): Promise<Lag | undefined> {
    const gate = this.#vacancies.get(group.wire) ?? new VacancyGate()
    if (group.standby === undefined || gate.isOpen) return undefined
    this.#vacancies.set(group.wire, gate)
    const reports = await this.#ask(group)
    return gate.lag(reports.get(this.#components.self)!, reports, group.standby.isNew)
  }

  async safeToStop(): Promise<StopSafety> {
    const reasons = (await Promise.all(this.#groups.map((group) => this.#obstacle(group)))).flatMap((one) => one ?? [])
    return { safe: reasons.length === 0, reasons }
  }

  async #obstacle(group: HeldGroup): Promise<string | undefined> {
    const { self, clock } = this.#components
    const reports = await this.#ask(group)
    const target = targetOf(reports)
    if (shortfallWithout(self, reports, target) === undefined) return undefined
    await sleep(clock, APPLY_MS)
    const again = await this.#ask(group)
    const shortfall = shortfallWithout(self, again, target || targetOf(again))
    if (shortfall === undefined) return undefined
    const lags = shortfall.lags.map(([peer, lag]) => ` ${peer === self ? 'This node' : peer} ${LAGS[lag]}.`)
    const count = `${shortfall.remaining} of ${shortfall.voters}`
    return `Without this node, ${JSON.stringify(group.shown)} has ${count} voters that have caught up, which is no majority.${lags.join('')}`
  }

  async #ask(group: HeldGroup): Promise<Reports> {
    const { self, membership } = this.#components
    const { voters, outgoing } = reportOf(self, group)
    const ask = async (peer: string): Promise<VoterReport> => {
      if (group.unfit?.includes(peer)) return NO_REPLICA
      const isPresent = isLive(membership.member(peer)?.state ?? 'dead') || peer === group.replica?.status().leader
      const none: VoterReport = { ...NO_REPLICA, state: isPresent ? 'silent' : 'absent' }
      if (!isPresent && !membership.crowded) return none
      const answer = this.#channel.call(peer, { op: 'report', group: group.wire }, undefined, ANSWER_MS)
      return answer.then(parseVoterReport).catch(() => none)
    }
    const others = [...new Set([...voters, ...outgoing])].filter((peer) => peer !== self)
    const reports = await Promise.all(others.map(async (peer) => [peer, await ask(peer)] as const))
    return new Map([...reports, [self, reportOf(self, this.#groups.find(({ wire }) => wire === group.wire) ?? group)]])
  }
}

function reportOf(self: string, { replica, voters, isComplete = true, isOutgrown }: HeldGroup): VoterReport {
  if (replica === undefined) return { ...NO_REPLICA, voters }
  const { configuration, applied, last } = replica.status()
  let state: VoterReport['state'] = replica.followsLeader ? 'following' : 'leaderless'
  const { outgoing } = configuration
  if (!configuration.voters.includes(self) || (outgoing.length > 0 && !outgoing.includes(self))) state = 'learner'
  if (!isComplete) state = 'copying'
  if (isOutgrown) state = 'full'
  if (configuration.voters.length === 0) state = 'unopened'
  if (replica.recovery !== undefined) state = last === 0 ? 'empty' : 'restored'
  if (replica.ended !== undefined) state = 'failed'
  const known = configuration.voters.length > 0 && replica.recovery !== 'fenced' ? configuration.voters : voters
  return { state, commit: replica.knownCommit, applied, voters: known, outgoing }
}
