/** Checks each delivery, gap and rejection when the program sees it. */

import { REPLICATED_LOG } from '../../../../../../protocols/replicated-topics/constants.ts'
import type { MeshError } from '../../../../../../src/index.ts'
import { SPREAD_MS } from '../../contacts.ts'
import { ABSENCE_MS, type Process } from '../../process.ts'
import type { Program } from '../../program.ts'
import { matches, type ReaderPlan } from './reader-plan.ts'
import {
  type Delivery,
  describe,
  type Gap,
  isOnVoters,
  type Publication,
  type Reader,
  type Records,
  type Session
} from './records.ts'

/** After this long, a stop no longer waits for the work that members have started. */
const DRAIN_MS = 4_000

export class Checker {
  readonly #program: Program
  readonly #records: Records
  readonly #checkedStops = new Set<Process>()

  constructor(program: Program, records: Records) {
    this.#program = program
    this.#records = records
  }

  delivered(session: Session, publication: Publication): Delivery {
    const program = this.#program
    const { reader, process } = session
    const { plan } = reader
    const earlier = reader.deliveries.get(publication)
    const delivery = { session, at: program.now }
    const details = { reader: plan.name, on: process.name, publication: describe(publication) }
    program.note(`${plan.name} on ${process.name} gets ${publication.id}`)
    program.must(matches(plan, publication.topic), 'a subscription gets only its topics', details)
    reader.deliveries.set(publication, delivery)
    if (earlier === undefined) program.progressAt = program.now
    if (earlier !== undefined) {
      const first = `on ${earlier.session.process.name} from ${earlier.at} to ${earlier.finishedAt}`
      program.must(this.#mayRepeat(publication, earlier, process), 'a publication arrives once', { ...details, first })
    } else if (!plan.isGroup) this.#checkOrder(reader, publication, details)
    return delivery
  }

  /** The three logs have no order among each other, and neither have concurrent calls in total order. */
  #checkOrder({ latest }: Reader, publication: Publication, details: Record<string, unknown>): void {
    const { id, by, topic, mode, burst, resolved } = publication
    const sequence = `${by.peer} ${topic} ${isOnVoters(publication) ? mode : 'own'}`
    const last = latest.get(sequence)
    if (last === undefined || last.id < id) return void latest.set(sequence, publication)
    const isEarlier =
      resolved !== undefined && (resolved.lastId < last.id || (burst === last.burst && mode !== 'total'))
    this.#program.must(!isEarlier, 'publications arrive in order', { ...details, after: describe(last) })
  }

  #mayRepeat(publication: Publication, earlier: Delivery, on: Process): boolean {
    const program = this.#program
    const { session, at, finishedAt } = earlier
    const { plan } = session.reader
    if (!plan.isLasting) return false
    if (
      earlier.hasFailed ||
      (finishedAt ?? Number.POSITIVE_INFINITY) > session.closedAt ||
      (finishedAt === undefined && !session.isOpen)
    )
      return true
    // A member that wakes still has the publications that were moved to another one.
    // If a stopping publisher has handed them over, the member cannot return them, and may also be the first to start.
    const sleepers = plan.isGroup && publication.by.stoppingAt <= at ? [on, session.process] : [on]
    // The holder of a position learns only after a round trip that it was replaced during its sleep.
    const from = plan.isGroup ? publication.calledAt : Math.min(publication.calledAt, at - SPREAD_MS)
    const hasSlept = sleepers.some((one) => one.sleptBetween(from, at))
    if (program.excuse('unheard-progress', plan.isShared && hasSlept)) return true
    // These processes have to learn that the publication is finished, and to store that.
    const keepers = new Set([session.process])
    if (plan.isGroup && publication.mode !== 'replicated')
      for (const one of program.processes) if (one.storage === publication.by.storage) keepers.add(one)
    const isOnVoter = plan.options.durable === 'replicated' || publication.mode === 'replicated'
    if (isOnVoter) for (const one of program.processes) if (this.#isVoter(one)) keepers.add(one)
    const until = (finishedAt ?? program.now) + SPREAD_MS
    const isLost = (one: Process): boolean =>
      // An assignment may still be on its way when its publisher crashes.
      (one.hasCrashed && one.stoppedAt >= Math.max(publication.calledAt, at - SPREAD_MS) && one.stoppedAt <= until) ||
      one.wasFullBetween(one.stoppedAt < at ? Math.max(one.stoppingAt, publication.calledAt) : at, until)
    const isAway = (one: Process): boolean =>
      one.sleptBetween(at - SPREAD_MS, until) ||
      (one.stoppingAt + DRAIN_MS >= at - SPREAD_MS && one.stoppingAt + DRAIN_MS <= Math.min(until, one.stoppedAt)) ||
      (one !== session.process && isOnVoter && this.#wasDown(one, at, until))
    return (
      program.excuse('unsaved-progress', keepers.values().some(isLost)) ||
      program.excuse('unheard-progress', plan.isShared && keepers.values().some(isAway))
    )
  }

  #isVoter({ host }: Process): boolean {
    return this.#program.plan.hosts[host]!.expect !== undefined
  }

  /** Whether the process has stopped before `to`, and its host had no other in contact by `from`. */
  #wasDown({ host, stoppingAt }: Process, from: number, to: number): boolean {
    const isUp = (one: Process): boolean => one.host === host && one.wasActive(from - 2 * SPREAD_MS, to)
    return stoppingAt <= to && !this.#program.processes.some(isUp)
  }

  gap(plan: ReaderPlan, on: Process, details: Gap['details']): void {
    const program = this.#program
    const gap = { plan, on, details, at: program.now }
    this.#records.gaps.push(gap)
    program.note(`${plan.name} on ${on.name} has a gap: ${JSON.stringify(details)}`)
    program.tally(`with a gap (${details.reason})`)
    const publishers = program.processes.filter(({ peer }) => peer === details.publisher)
    const facts = { reader: plan.name, on: on.name, ...details, publisher: publishers.map(({ name }) => name) }
    program.must(this.#isAllowed(gap, publishers), 'a gap has a cause', facts)
  }

  #isAllowed({ plan, on, details }: Gap, publishers: readonly Process[]): boolean {
    const { processes, contacts, now } = this.#program
    const sessions = this.#records.sessions.filter(
      ({ reader, process }) => reader.plan === plan && (plan.isShared || process.storage === on.storage)
    )
    const hosts = sessions.map(({ process }) => process)
    const wasAbsent = [...publishers, ...hosts].some((one) => one.wasAbsentBetween(0, now))
    const hasEnded = publishers.some(({ isStopping }) => isStopping)
    switch (details.reason) {
      case 'publisher-gone':
        // A process that starts during the publisher's sleep cannot tell that from its end, and one that stops cannot wait.
        if (publishers.some((one) => one.sleptBetween(on.startedAt, on.startedAt + SPREAD_MS))) return true
        // Nor can one that resumes a position without a path to the publisher.
        if (plan.isLasting && publishers.every((one) => !contacts.areTogether(on, one, SPREAD_MS))) return true
        // A dead letter may be from an earlier process with the same disk.
        return (
          hasEnded ||
          wasAbsent ||
          hosts.some(({ stoppingAt: at }) => publishers.some((one) => one.sleptBetween(at, at)))
        )
      case 'log-replaced':
        return publishers.some((one) => one.hasCrashed || (one.isStopping && one.wasFullBetween(0, now)))
      case 'evicted':
      case 'retention': {
        // A position may exist, and be owed publications, although none of its subscriptions has become ready.
        const wasUnknown = ({ by, topic, calledAt, owedTo, known }: Publication): boolean =>
          publishers.includes(by) &&
          sessions.some(({ reader, openedAt }) => {
            const isOwed = owedTo.includes(reader) || (plan.isLasting && openedAt < calledAt && matches(plan, topic))
            return isOwed && !known.includes(reader)
          })
        // Only the cursors of lasting readers outlive their publisher's process, or a minute of silence.
        const hasLostCursor = !plan.isLasting && (hasEnded || wasAbsent)
        const isSmall = this.#program.plan.retention !== undefined
        const isVoterFull = processes.some((one) => this.#isVoter(one) && one.wasFullBetween(0, now))
        // The voters know only replicated positions.
        if (details.publisher === REPLICATED_LOG)
          return (isSmall || isVoterFull) && plan.options.durable !== 'replicated'
        return isSmall && (hasLostCursor || this.#records.publications.values().some(wasUnknown))
      }
      case 'late-member':
        return this.#records.publications
          .values()
          .some(
            ({ mode, owedTo, known }) =>
              mode === 'replicated' && owedTo.some((one) => one.plan === plan && !known.includes(one))
          )
      case 'closed':
        return plan.isGroup ? hasEnded || sessions.some(({ isOpen }) => !isOpen) : on.isStopping
      case 'no-members':
        return plan.isGroup && (hasEnded || processes.some((one) => one.wasAbsentBetween(0, now)))
      default:
        return false
    }
  }

  /** No handler of the program fails twice, so only the end of a process or member can make a dead letter. */
  givenUp(plan: ReaderPlan, on: Process, publication: Publication, code: string): void {
    const program = this.#program
    const readers = this.#records.readers.filter((reader) => reader.plan === plan)
    const hasLostMember = readers.some(({ sessions }) => sessions.some((one) => !one.isOpen || one.process.sleeps[0]))
    const details = { reader: plan.name, on: on.name, publication: describe(publication), code }
    const isAllowed = plan.isGroup && (hasLostMember || publication.by.isStopping)
    program.note(`${plan.name} gives up ${publication.id}: ${code}`)
    program.tally(`with a dead letter (${code})`)
    program.must(isAllowed, 'a dead letter has a cause', details)
    for (const { reached } of readers) reached.add(publication)
  }

  closeRejected(session: Session, { code, message }: MeshError): void {
    const { process, reader, openedAt } = session
    const isAllowed =
      code === 'ERR_ABANDONED'
        ? this.#records.publications.values().some((one) => this.#mayLack(reader, one))
        : process.wasFullBetween(openedAt, this.#program.now) || reader.plan.options.durable === 'replicated'
    const details = { reader: reader.plan.name, on: process.name, code, message }
    this.#program.must(isAllowed, 'close() rejects only if something is owed', details)
  }

  checkStops(): void {
    for (const process of this.#program.processes) {
      if (process.abandoned.publications === undefined || this.#checkedStops.has(process)) continue
      this.#checkedStops.add(process)
      const isOwed = (reader: Reader): boolean => {
        const isHere = reader.sessions.some((one) => one.process === process && one.endedAt >= process.stoppingAt)
        const isConcerned = ({ by }: Publication): boolean => isHere || by.storage === process.storage
        return this.#records.publications
          .values()
          .some((one) => isConcerned(one) && this.#mayLack(reader, one, process))
      }
      const details = { process: process.name, ...process.abandoned }
      this.#program.must(this.#records.readers.some(isOwed), 'stop() rejects only if something is owed', details)
    }
  }

  /** Whether the reader lacks the publication, or the stopping process cannot know otherwise. */
  #mayLack(reader: Reader, publication: Publication, stopping?: Process): boolean {
    const { plan, sessions, deliveries } = reader
    const now = stopping?.stoppedAt ?? this.#program.now
    if (!matches(plan, publication.topic)) return false
    if (!plan.isLasting) {
      const { openedAt, endedAt, process } = sessions[0]!
      if (plan.options.from !== 'start' && (publication.resolved?.at ?? now) < openedAt - SPREAD_MS) return false
      const isEndUnheard = process.hasCrashed || stopping?.sleptBetween(endedAt - SPREAD_MS, now)
      if (endedAt < (stopping?.stoppingAt ?? now) - (isEndUnheard ? 2 * ABSENCE_MS : SPREAD_MS)) return false
    }
    const delivery = deliveries.get(publication)
    if (delivery?.finishedAt === undefined) return true
    const { session, finishedAt } = delivery
    const [from, to] = [delivery.at, finishedAt + SPREAD_MS]
    const isCutOff = (one: Process): boolean =>
      one.sleptBetween(from, to) || one.wasFullBetween(from, to) || (one.hasCrashed && one.stoppedAt <= to)
    return to > now || isCutOff(session.process) || isCutOff(publication.by)
  }
}
