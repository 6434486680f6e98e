/** Finds the publications that a reader lacks, although nothing has reported that and no physical limit applies. */

import { REPLICATED_LOG } from '../../../../../../protocols/replicated-topics/constants.ts'
import { Violation } from '../../../../violation.ts'
import { SPREAD_MS } from '../../contacts.ts'
import type { Process } from '../../process.ts'
import type { Program } from '../../program.ts'
import { describe, type Gap, isOnVoters, type Publication, type Reader, type Records } from './records.ts'

/** A publication without `durable` is on its publisher's disk after this long. */
const WRITE_MS = 500

export class Losses {
  readonly #program: Program
  readonly #records: Records

  constructor(program: Program, records: Records) {
    this.#program = program
    this.#records = records
  }

  *unexcused(): Iterable<Violation> {
    for (const publication of this.#records.publications.values()) {
      if (publication.resolved === undefined) continue
      for (const reader of publication.owedTo) {
        if (reader.reached.has(publication) || this.#isReported(publication, reader)) continue
        if (this.#isBeyondReach(publication, publication.resolved.at, reader)) continue
        yield new Violation('a publication reaches every subscription', {
          publication: describe(publication),
          reader: `${reader.plan.name} (${reader.plan.form})`,
          sessions: reader.sessions.map(({ process, readyAt, endingAt }) => `${process.name} ${readyAt}..${endingAt}`)
        })
      }
    }
  }

  #isReported(publication: Publication, { plan, sessions }: Reader): boolean {
    const { by, calledAt, mode } = publication
    const later = sessions.filter(({ endedAt }) => endedAt >= calledAt)
    const covers = ({ plan: its, on, at, details }: Gap): boolean =>
      its === plan &&
      at >= calledAt &&
      later.some(({ process }) => plan.isShared || process.storage === on.storage) &&
      (details.publisher === undefined || details.publisher === (mode === 'replicated' ? REPLICATED_LOG : by.peer))
    if (this.#records.gaps.some(covers)) return true
    // A rejection excuses no publication that a log still has for a later subscription.
    const isInOwnLog = mode !== 'replicated' && (mode !== 'total' || plan.isGroup)
    const isStored = !isInOwnLog || this.#isStored(publication)
    const hasRejected = ({ abandoned }: Process): boolean =>
      (abandoned.publications ?? abandoned.deadLetters ?? abandoned.storage) !== undefined
    const isGivenUp = later.some(
      ({ failure, process, closedAt }) =>
        failure !== undefined || (closedAt >= process.stoppingAt && hasRejected(process))
    )
    const mayDrop = !plan.isLasting || !isStored || (plan.kind === 'group' && !isInOwnLog)
    return this.#program.excuse('abandoned', (!isStored && hasRejected(by)) || (mayDrop && isGivenUp))
  }

  /** Whether the publication has outlived its publisher's process on a disk, or will. */
  #isStored({ by, mode, resolved }: Publication): boolean {
    if (!by.hasDisk || mode === 'durable') return by.hasDisk
    const { at } = resolved!
    if (by.isStopping && by.wasFullBetween(by.stoppedAt - SPREAD_MS, by.stoppedAt))
      return !by.wasFullBetween(0, at + WRITE_MS)
    return !by.hasCrashed || by.wasActive(at, at + WRITE_MS)
  }

  #isBeyondReach(publication: Publication, resolvedAt: number, reader: Reader): boolean {
    const program = this.#program
    const { by, mode, calledAt, known } = publication
    const { plan, sessions, knownBy } = reader
    const later = sessions.filter(({ endedAt }) => endedAt >= calledAt)
    const isInOwnLog = !isOnVoters(publication) || (mode === 'total' && plan.isGroup)
    const isKnown = known.includes(reader)
    const wasAbsent = [by, ...later.map(({ process }) => process)].some((one) =>
      one.wasAbsentBetween(calledAt - SPREAD_MS, Math.min(program.now, by.stoppedAt))
    )
    // The call does not wait for a node that has been declared dead.
    const hasSlept = later.some(({ process }) => process.sleptBetween(calledAt - SPREAD_MS, resolvedAt))
    const isAcknowledged = mode === 'at-least-once' && plan.kind === 'live' && isKnown && !wasAbsent && !hasSlept
    const sources = isInOwnLog ? [by.storage] : this.#voters()
    const hasHeard = later.some(({ heardUntil }) => sources.every((one) => (heardUntil.get(one) ?? 0) >= resolvedAt))
    if (!plan.isLasting && !sessions[0]!.isOpen) {
      const { process, endingAt } = sessions[0]!
      if (program.excuse('crashed-subscriber', process.hasCrashed && sessions[0]!.closedAt > process.stoppedAt))
        return true
      const hasArrived = (isAcknowledged || (isInOwnLog && by === process)) && resolvedAt < endingAt
      if (program.excuse('in-flight', !hasHeard && !hasArrived)) return true
    }
    if (!isInOwnLog) return false
    if (by.isStopping && !this.#isStored(publication)) {
      const hasCrashedHeir = later.some(({ process }) => process.hasCrashed)
      // A group's backlog stays with its publisher, and an acknowledged publication has left it.
      const hadTime = hasHeard && resolvedAt + SPREAD_MS <= by.stoppedAt
      const isUnheard = !isAcknowledged && (!hadTime || later.some(({ isOpen }) => !isOpen))
      if (program.excuse('crashed-publisher', by.hasCrashed && isUnheard)) return true
      if (program.excuse('crashed-subscriber', hasCrashedHeir)) return true
      if (program.excuse('long-absence', wasAbsent && !hasHeard && (!plan.isLasting || plan.isGroup))) return true
      if (program.excuse('unknown-subscription', !knownBy.has(by))) return true
    }
    // A group starts at its creation, which a publisher learns only from a member that it meets.
    if (program.excuse('unknown-subscription', plan.isGroup && !isKnown && !this.#hasMetElder(publication, reader)))
      return true
    const mayEvict = program.plan.retention !== undefined && plan.isLasting
    if (program.excuse('unknown-subscription', mayEvict && !isKnown)) return true
    const hasStepped = program.processes.some(({ host, hasStepped }) => host === by.host && hasStepped)
    return program.excuse('clock-step', hasStepped && by.isStopping && !hasHeard && !isKnown)
  }

  #hasMetElder({ by, calledAt }: Publication, { sessions }: Reader): boolean {
    return sessions.some(
      ({ readyAt, heardUntil }) => readyAt < calledAt && (heardUntil.get(by.storage) ?? 0) > calledAt
    )
  }

  #voters(): string[] {
    return this.#program.plan.hosts.flatMap(({ expect }, host) => (expect === undefined ? [] : `disk-${host}`))
  }
}
