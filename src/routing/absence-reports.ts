/** Exchanges membership entries about absent hosts, because the view that a newcomer receives has only live members. */

import { MeshError } from '../../protocols/errors.ts'
import { AWAY, AWAY_PREFIX, type AwayEntry, readAwayEntry } from '../../protocols/overlay/absent-hosts.ts'
import type { Clock } from '../base/ports.ts'
import type { Reconnections } from '../links/resumption/reconnections.ts'
import { isAnnouncer } from '../membership/announcers.ts'
import type { Member, MembershipEvent } from '../membership/core/types.ts'
import type { Membership } from '../membership/types.ts'

export interface AbsenceReportsComponents {
  readonly clock: Clock
  readonly membership: Membership
  readonly reconnections: Reconnections
  readonly resumeTimeout: number
}

interface Report extends Omit<AwayEntry, 'instances'> {
  /** `doubtful` means that this node heard no other peer when it saw the death, so the outage may be its own. */
  readonly source: 'witnessed' | 'doubtful' | 'adopted'
  /** The JSON of this node's entry. */
  announced?: string
}

/**
 * A node that sees a host die announces it for as long as it expects the host back. A node that has adopted the report
 * announces it only once no live member does. The deletion of the last entry therefore ends a report, and the departure
 * of its announcers does not. The deadline is a wall-clock time, so that passing a report on does not extend it.
 */
export class AbsenceReports {
  readonly #components: AbsenceReportsComponents
  readonly #reports = new Map<string, Report>()
  /** The live members that have announced a report. They are few, so a search need not visit the whole view. */
  readonly #announcers = new Map<string, Member>()

  constructor(components: AbsenceReportsComponents) {
    this.#components = components
  }

  get(peer: string): Readonly<Report> | undefined {
    return this.#reports.get(peer)
  }

  all(): Iterable<[peer: string, report: Readonly<Report>]> {
    return this.#reports
  }

  /** Call it first for each event of the membership. */
  track(event: MembershipEvent): void {
    const { peer } = event.member.record
    if (event.kind === 'member-down') this.#announcers.delete(peer)
    else if (event.kind === 'entry' && event.entry.key.startsWith(AWAY_PREFIX)) this.#announcers.set(peer, event.member)
  }

  /** Call it when membership declares a member dead. */
  witness({ record: { peer, name, incarnation }, isStale }: Member): void {
    const { clock, membership, reconnections, resumeTimeout } = this.#components
    const isAwaited = reconnections.isReconnecting(peer) || reconnections.isGivenUp(peer)
    const until = Math.floor(clock.now() + resumeTimeout)
    const source = reconnections.isIsolated ? 'doubtful' : 'witnessed'
    this.#forget(peer)
    // In a full mesh, the nodes that had a link with the host know better whether its process has ended.
    if (!isStale && (isAwaited || membership.partial))
      this.#reports.set(peer, { name, incarnation, until, isAwaited, source })
    if (membership.isJoined || membership.isWaking) return
    // If several peers have fallen silent, this node is cut off, and they may stop before it is back.
    // If only one has, the others have left, and this node is the only witness.
    const doubtful = [...this.#reports].filter(([, report]) => report.source === 'doubtful')
    if (doubtful.length > 1) for (const [other] of doubtful) this.#forget(other)
  }

  /** Takes on a stored report about a peer, or else the live members', unless it has expired or this node knows the peer's state itself. */
  adopt(peer: string, stored?: AwayEntry): AwayEntry | undefined {
    const { clock, membership, reconnections, resumeTimeout } = this.#components
    const member = membership.member(peer)
    const isUnknown =
      member === undefined ? reconnections.stateOf(peer) !== 'gone' : member.isLongGone || this.reliesOnOthers(peer)
    if (!isUnknown || peer === membership.self.peer) return undefined
    const latest = stored ?? this.#entriesAbout(peer)[0]
    if (latest === undefined) return undefined
    const { name, incarnation, isAwaited } = latest
    const until = Math.min(latest.until, Math.floor(clock.now() + resumeTimeout))
    if (until <= clock.now()) return undefined
    this.#forget(peer)
    this.#reports.set(peer, { name, incarnation, until, isAwaited, source: 'adopted' })
    return { ...latest, until }
  }

  /** Whether the peer has died in a full mesh before this node had a link with it, as just after this node's join. */
  reliesOnOthers(peer: string): boolean {
    const { membership, reconnections } = this.#components
    if (membership.partial || membership.member(peer)?.state !== 'dead') return false
    return !reconnections.isReconnecting(peer) && reconnections.stateOf(peer) !== 'gone'
  }

  isAnnouncedElsewhere(peer: string): boolean {
    return this.#entriesAbout(peer).length > 0
  }

  /** The latest deadline comes first. */
  #entriesAbout(peer: string): AwayEntry[] {
    return [...this.#announcers.values()]
      .flatMap(({ entries }) => readAwayEntry(entries.get(AWAY_PREFIX + peer)?.value) ?? [])
      .sort((a, b) => b.until - a.until)
  }

  /** Updates this node's entries. `hostOf` returns undefined for a host that is no longer expected. */
  update<Host>(
    hostOf: (peer: string) => Host | undefined,
    missingOn: (host: Host) => Pick<AwayEntry, 'instances'>
  ): void {
    if (this.#reports.size === 0) return
    const announces = isAnnouncer(this.#components.membership)
    for (const [peer, report] of this.#reports) {
      const host = hostOf(peer)
      const isNeeded = (): boolean => report.source !== 'adopted' || !this.isAnnouncedElsewhere(peer)
      if (host === undefined) this.#forget(peer)
      else if (report.announced !== undefined || (announces && isNeeded()))
        this.#announce(peer, report, missingOn(host))
    }
  }

  /** An entry that is too large loses the types first, and then the instances. */
  #announce(peer: string, report: Report, { instances }: Pick<AwayEntry, 'instances'>): void {
    const json = JSON.stringify(instances ?? null)
    if (report.announced === json) return
    const untyped = instances?.map(([agent, instance]) => [agent, instance, undefined] as const)
    for (const fitting of [instances, untyped, undefined]) {
      try {
        this.#components.membership.set(AWAY_PREFIX + peer, AWAY.encode({ ...report, instances: fitting }))
        report.announced = json
        return
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
      }
    }
  }

  #forget(peer: string): void {
    const wasAnnounced = this.#reports.get(peer)?.announced !== undefined
    this.#reports.delete(peer)
    if (wasAnnounced) this.#components.membership.delete(AWAY_PREFIX + peer)
  }
}
