/** Reports a worker's runs to the leader, and passes on its verdicts. */

import type { MeshError } from '../../../protocols/errors.ts'
import {
  MAX_AWAITED_LIST,
  MAX_ITEMS,
  MAX_REPORTED_PARTS,
  Verdict
} from '../../../protocols/replicated-jobs/constants.ts'
import type { Call, ReportHeader, ReportReply, RunReport } from '../../../protocols/replicated-jobs/messages.ts'
import { encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { SMALL_BYTES } from '../../consensus/paged/call-link.ts'
import { CallProgress } from '../../consensus/paged/call-progress.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'
import { firstNames, hasManyNames, nameBytes } from '../core/open-waits.ts'
import { bytesAfter, LARGE_REPORT_BYTES, pauseAfter, REPORT_BYTES } from '../core/report-pace.ts'
import type { Corrections } from './corrections.ts'
import type { ReportedRun } from './job-run.ts'

/** A run that ends within this time is reported once, with its outcome. */
const START_DELAY_MS = 20
/** The estimated size of a run without its values. */
const RUN_BYTES = 64
/** The pause after a refusal that a quick retry would not change. */
const REFUSED_FAILURES = 100
const NO_STEPS: readonly Uint8Array[] = []

export type WorkerFacts = Pick<ReportHeader, 'ephemeral' | 'blocked' | 'stateful' | 'settling'>

export interface ReporterComponents<R extends ReportedRun> {
  readonly clock: Clock
  readonly client: LeaderClient<Call>
  readonly corrections: Corrections
  /** How often all runs are reported, in ms. It renews their leases. */
  readonly interval: number
  /** The length of a lease, in ms. */
  readonly lease: number
  /** Reports have failed for a whole lease, so the run's job may have moved. Called at each interval. */
  lapsed(run: R): void
  /** What the leader must know about this worker, given the runs of a report. */
  describe(runs: readonly R[]): WorkerFacts
  runs(): Iterable<R>
  /** The run is about to be reported. Returns false if it need not be. */
  reporting(run: R): boolean
  /** The leader has answered `report`. The run may have changed since that report was sent. */
  onVerdict(run: R, report: RunReport, verdict: number): void
  /** The leader refuses the size of the report's result, or else of its last part or step. */
  tooLarge(run: R, report: RunReport, error: MeshError): void
}

/** One call to the leader. */
interface Report<R> {
  delivered?: Promise<void>
  readonly isLarge: boolean
  readonly maxBytes: number
  readonly maxParts: number
  readonly runs: Map<R, RunReport>
  /** The runs that it lists without their changes. */
  readonly renewals: Set<R>
  /** Its estimated size, and its steps and parts. */
  bytes: number
  parts: number
}

/**
 * Large values travel in reports of their own, so that they delay neither leases nor the outcomes of other runs.
 *
 * Invariants: one small and one large report are open at a time, and at most one of them has a run's changes. A run
 * stays due until a verdict has covered its latest change.
 */
export class Reporter<R extends ReportedRun> {
  /** The latest leadership known. Jobs of earlier ones are returned, because their leader may have a successor. */
  leadershipIndex = 0
  readonly #components: ReporterComponents<R>
  #due = new Set<R>()
  /** The runs that have just started. */
  #started: R[] = []
  /** Set during the pause after a report of several streams: the runs whose parts wait for its end. */
  #gathered: Set<R> | undefined
  #pauseTimer: Timer | undefined
  /** The runs that the current leader has not heard of. Undefined once it has been told that there are none. */
  #unknown: Set<R> | undefined
  #probing = false
  #serial = 0
  #small: Report<R> | undefined
  #large: Report<R> | undefined
  /**
   * The current leader has answered a small report since the last failure, so no earlier report can still take effect.
   * Large reports wait for that.
   */
  #maySendLarge = false
  /** The limit of a large report that has only small values. */
  #lightBytes = REPORT_BYTES
  #wasHeavy = false
  /** The next small report also lists the runs that wait for a large one. */
  #renews = false
  #progress = new CallProgress()
  #failures = 0
  /** The length of the intervals that have ended since the last answer. */
  #unansweredMs = 0
  #scheduled = false
  #startTimer: Timer | undefined
  #leaseTimer: Timer | undefined
  #stopped = false

  constructor(components: ReporterComponents<R>) {
    this.#components = components
  }

  /** When a small report last advanced or was answered, in monotonic ms. */
  get movedAt(): number {
    return this.#progress.movedAt
  }

  /** The leader with this index must hear of every run. */
  resync(leadershipIndex: number): void {
    if (leadershipIndex === this.leadershipIndex && this.#unknown !== undefined) return
    if (leadershipIndex !== this.leadershipIndex) this.#maySendLarge = false
    this.leadershipIndex = leadershipIndex
    this.#unknown = new Set(this.#components.runs())
    for (const run of this.#unknown) this.#due.add(run)
    this.schedule()
  }

  /** Asks for the current leadership index. It can be lower than the known one if the control plane was recreated. */
  probe(): void {
    this.#probing = true
    this.schedule()
  }

  report(run: R): void {
    this.#due.add(run)
    this.schedule()
  }

  /** For a run whose only change is progress that nothing waits for. */
  reportParts(run: R): void {
    if (this.#gathered === undefined) this.report(run)
    else this.#gathered.add(run)
  }

  #pause({ runs }: Report<R>): void {
    let streams = 0
    for (const { parts } of runs.values()) if (parts.length > 0) streams++
    if (streams < 2 || this.#gathered !== undefined) return
    const gathered = (this.#gathered = new Set())
    this.#pauseTimer = this.#components.clock.after(pauseAfter(streams), () => {
      this.#gathered = undefined
      for (const run of gathered) if (run.parts.length > 0) this.report(run)
    })
  }

  reportSoon(run: R): void {
    this.#started.push(run)
    this.#startTimer ??= this.#components.clock.after(START_DELAY_MS, () => {
      this.#startTimer = undefined
      for (const started of this.#started.splice(0)) if (started.phase === 'running') this.report(started)
    })
  }

  /** Call when the worker has taken a run. */
  keepLeases(): void {
    const { clock, interval, lease, lapsed, runs } = this.#components
    if (this.#leaseTimer !== undefined || this.#stopped) return
    this.#leaseTimer = clock.after(interval, () => {
      this.#leaseTimer = undefined
      this.#unansweredMs += interval
      for (const run of runs()) {
        if (this.#failures > 0 && this.#unansweredMs >= lease) lapsed(run)
        if (run.phase !== 'ended' || this.#due.has(run) || this.#large?.runs.has(run)) this.report(run)
        this.#renews = true
        this.keepLeases()
      }
    })
  }

  /** Resolves once the reports that are in flight now have been answered, or have failed. */
  async whenAnswered(): Promise<void> {
    await Promise.all([this.#small?.delivered, this.#large?.delivered])
  }

  /** Sends what is due at the end of this iteration. */
  schedule(): void {
    if (this.#scheduled || this.#stopped) return
    this.#scheduled = true
    this.#components.clock.endOfIteration(() => {
      this.#scheduled = false
      this.#sendDue()
    })
  }

  #sendDue(): void {
    if (this.#stopped) return
    if (this.#large === undefined && this.#maySendLarge) {
      this.#large = this.#takeLarge()
      if (this.#large !== undefined) this.#large.delivered = this.#deliver(this.#large)
    }
    if (this.#small === undefined) {
      this.#small = this.#takeSmall()
      if (this.#small !== undefined) this.#small.delivered = this.#deliver(this.#small)
    }
  }

  async #deliver(report: Report<R>): Promise<void> {
    const { client, clock, tooLarge } = this.#components
    const sentAt = clock.monotonic()
    const { isLarge, runs, renewals } = report
    let isAnswered = false
    this.#pause(report)
    try {
      isAnswered = await this.#send(report)
    } catch (error) {
      // A large value ends its report. Repeating it would hold up the outcomes of all other runs.
      const last = (error as MeshError).code === 'ERR_MESSAGE_TOO_LARGE' ? [...runs].at(-1) : undefined
      if (last !== undefined && !renewals.has(last[0])) tooLarge(...last, error as MeshError)
      await client.pause(client.isTransient(error) ? ++this.#failures : REFUSED_FAILURES)
    }
    if (isAnswered) this.#failures = this.#unansweredMs = 0
    else {
      this.#maySendLarge = false
      this.#due = new Set([...runs.keys(), ...this.#due])
      // Without runs there is nothing to lose, and a leader that waits for this worker asks again.
      if (runs.size === 0 && this.#failures > 0) [this.#unknown, this.#probing] = [undefined, false]
    }
    if (isLarge) this.#lightBytes = isAnswered ? bytesAfter(report.bytes, clock.monotonic() - sentAt) : REPORT_BYTES
    if (isLarge) this.#large = undefined
    else this.#small = undefined
    this.#sendDue()
  }

  /** Undefined if the values that are due can take the next small report, and need not wait for a mere renewal. */
  #takeLarge(): Report<R> | undefined {
    const small = this.#small
    const heavy: R[] = []
    const light: R[] = []
    let lightBytes = 0
    for (const run of this.#due) {
      const bytes = valueBytes(run)
      if (bytes === 0 || this.#unknown?.has(run) || (small?.runs.has(run) && !small.renewals.has(run))) continue
      if (bytes > SMALL_BYTES) heavy.push(run)
      else {
        light.push(run)
        lightBytes += bytes
      }
    }
    if (heavy.length === 0 && lightBytes <= SMALL_BYTES && !light.some((run) => small?.renewals.has(run)))
      return undefined
    // Large values take turns with the small ones for which the small report has no room.
    const isHeavy = (this.#wasHeavy = heavy.length > 0 && !(this.#wasHeavy && lightBytes > SMALL_BYTES))
    const report = emptyReport<R>(true, isHeavy ? LARGE_REPORT_BYTES : this.#lightBytes)
    for (const run of isHeavy ? heavy : light) {
      if (isFull(report) || (report.runs.size > 0 && valueBytes(run) > report.maxBytes)) break
      this.#add(report, run, false)
    }
    return report.runs.size > 0 ? report : this.#takeLarge()
  }

  /** Undefined if there is nothing to tell. */
  #takeSmall(): Report<R> | undefined {
    const report = emptyReport<R>(false, REPORT_BYTES)
    const renews = this.#renews || !this.#maySendLarge
    let room = SMALL_BYTES
    for (const run of this.#due) {
      if (isFull(report)) break
      const bytes = valueBytes(run)
      if (bytes <= room && !this.#large?.runs.has(run)) {
        room -= bytes
        this.#add(report, run, false)
      } else if (renews || this.#unknown?.has(run)) this.#add(report, run, true)
    }
    this.#renews = false
    // A set that is reused would keep the runs alive for the garbage collector (see `ShortLivedMap`).
    if (this.#due.size === 0) this.#due = new Set()
    const hasNews = report.runs.size > 0 || this.#components.corrections.isDue
    return hasNews || this.#unknown?.size === 0 || this.#probing ? report : undefined
  }

  #add(report: Report<R>, run: R, isRenewal: boolean): void {
    const isWanted = this.#components.reporting(run)
    if (!isWanted || !isRenewal) this.#due.delete(run)
    if (!isWanted) this.#unknown?.delete(run)
    else {
      if (isRenewal || (this.#maySendLarge && awaitsSteps(run))) report.renewals.add(run)
      // Readers get a run's output only after its whole report, so each run adds a limited amount.
      const maxBytes = Math.min(report.maxBytes, report.bytes + REPORT_BYTES)
      report.runs.set(run, entryOf(run, report, isRenewal ? 0 : maxBytes, isRenewal))
    }
  }

  /** Resolves with false if the report has to be repeated. */
  async #send({ isLarge, runs: taken, renewals }: Report<R>): Promise<boolean> {
    const { client, clock, describe, onVerdict } = this.#components
    const { leadershipIndex } = this
    const unknown = isLarge ? undefined : this.#unknown
    const complete = unknown?.values().every((run) => taken.has(run)) === true
    // Starting from the time keeps the serial rising across restarts of a node with a lasting identity.
    const serial = (this.#serial = Math.max(this.#serial + 1, Math.floor(clock.now()) * 1_000))
    const runs = [...taken.values()]
    const portables = runs.some(({ portable }) => portable) ? runs.map(({ portable }) => portable ?? null) : undefined
    const unreached: [number, readonly number[]][] = []
    const undoes: number[] = []
    const reported = [...taken.keys()]
    for (const [i, run] of reported.entries()) {
      if (run.unreached !== undefined && runs[i]!.outcome?.ok) unreached.push([i, run.unreached])
      if (run.isUndo) undoes.push(i)
    }
    const corrections = this.#components.corrections.unconfirmed()
    const header = {
      epoch: leadershipIndex,
      serial,
      complete,
      portables,
      ...(corrections && { corrections }),
      ...(unreached.length > 0 && { unreached }),
      ...(undoes.length > 0 && { undoes }),
      ...(isLarge ? { large: true } : this.#large && { overtakes: true }),
      ...(renewals.size > 0 && { renewals: reported.flatMap((run, i) => (renewals.has(run) ? i : [])) }),
      ...describe(reported)
    }
    // The bulk lane may be busy with this node's other calls.
    const options = isLarge ? undefined : ({ lane: 'normal', progress: this.#progress } as const)
    const reply = (await client.attempt({ op: 'report', ...header }, encodeRuns(runs), options)) as ReportReply
    this.#probing = false
    this.#serial = Math.max(this.#serial, reply.serial)
    const isNews = this.leadershipIndex === leadershipIndex || reply.epoch > this.leadershipIndex
    if (isNews && reply.epoch !== this.leadershipIndex) this.resync(reply.epoch)
    if (reply.verdicts === undefined) return false
    if (corrections !== undefined) this.#components.corrections.confirmed(corrections)
    if (!isLarge) {
      if (reply.epoch === this.leadershipIndex) this.#maySendLarge = true
      this.#progress = new CallProgress()
      this.#progress.movedAt = clock.monotonic()
    }
    if (complete && this.#unknown === unknown) this.#unknown = undefined
    for (const [position, count] of reply.notified ?? []) reported[position]?.steps?.send({ kind: 'notified', count })
    for (const [position, isGranted] of reply.places ?? [])
      if (!renewals.has(reported[position]!)) reported[position]?.steps?.send({ kind: 'place', isGranted })
    let i = 0
    for (const [run, report] of taken) {
      unknown?.delete(run)
      const verdict = reply.verdicts[i++]!
      // The verdict on a renewal may be the effect of the run's outcome, which has its own verdict.
      if (!renewals.has(run) || (verdict !== Verdict.keep && verdict !== Verdict.full && run.phase !== 'ended'))
        onVerdict(run, report, verdict)
    }
    return true
  }

  stop(): void {
    this.#stopped = true
    this.#startTimer?.cancel()
    this.#leaseTimer?.cancel()
    this.#pauseTimer?.cancel()
  }
}

function emptyReport<R>(isLarge: boolean, maxBytes: number): Report<R> {
  const maxParts = isLarge ? MAX_REPORTED_PARTS : MAX_ITEMS
  return { isLarge, maxBytes, maxParts, runs: new Map(), renewals: new Set(), bytes: 0, parts: 0 }
}

function isFull({ runs, bytes, maxBytes, parts, maxParts }: Report<unknown>): boolean {
  return bytes >= maxBytes || parts >= maxParts || runs.size >= MAX_ITEMS
}

/** Such a run has no changes yet. As a renewal, its report does not hold up its first step for a round trip. */
function awaitsSteps({ phase, steps, parts, portable }: ReportedRun): boolean {
  return phase === 'running' && steps?.isLoading === true && parts.length === 0 && portable === undefined
}

/** The size of the run's unreported steps, parts and result. Counting ends beyond the size of a report. */
function valueBytes({ outcome, parts, steps }: ReportedRun): number {
  const unsaved = steps?.journal.unsaved ?? NO_STEPS
  let bytes = outcome?.ok ? outcome.result.data.length : 0
  // The long lists of a job that parks count as a large value.
  if (outcome?.ok === false && hasManyNames(steps?.machine.awaited)) bytes += SMALL_BYTES + 1
  for (let i = 0; i < unsaved.length && bytes <= LARGE_REPORT_BYTES; i++) bytes += unsaved[i]!.length
  for (let i = 0; i < parts.length && bytes <= LARGE_REPORT_BYTES; i++) bytes += parts[i]!.data.length
  return bytes
}

/** Describes the run, with as many of its values as begin below `maxBytes` of the report, and counts them there. */
function entryOf(run: ReportedRun, report: Report<unknown>, maxBytes: number, isRenewal: boolean): RunReport {
  const journal = run.steps?.journal
  const { unsaved = NO_STEPS, first = 0 } = journal ?? {}
  let { bytes, parts } = report
  let steps = 0
  for (; steps < unsaved.length && bytes < maxBytes && parts < report.maxParts; steps++, parts++)
    bytes += unsaved[steps]!.length
  if (journal !== undefined) journal.reported = Math.max(journal.reported, first + steps)
  let count = 0
  for (; count < run.parts.length && bytes < maxBytes && parts < report.maxParts; count++, parts++)
    bytes += run.parts[count]!.data.length + (run.parts[count]!.step?.length ?? 0)
  const labelsParts = count > 0 && journal?.isLoaded === true
  // The outcome follows the last step and part, and never shares a report with a large one.
  const isWhole = steps + count === unsaved.length + run.parts.length && bytes < maxBytes
  const { isWaiting = false, machine } = run.steps ?? {}
  const [all, place] = [machine?.awaited, machine?.residency.place]
  const awaited = all && (isRenewal ? firstNames(all) : firstNames(all, MAX_AWAITED_LIST.count, MAX_AWAITED_LIST.bytes))
  bytes += nameBytes(awaited)
  const { agent, id, time, attempt, phase, firstPart, portable } = run
  const outcome = isWhole ? run.outcome : undefined
  report.parts = parts + (run.unreached?.length ?? 0)
  report.bytes =
    bytes + RUN_BYTES + id.length + (outcome?.ok ? outcome.result.data.length : (outcome?.error.message.length ?? 0))
  return {
    agent,
    id,
    time,
    attempt,
    phase: phase === 'ended' && !isWhole ? 'running' : phase,
    firstPart,
    parts: run.parts.slice(0, count),
    outcome,
    portable,
    steps:
      steps > 0 || isWaiting || labelsParts || awaited || place
        ? { first, unsaved: unsaved.slice(0, steps), isWaiting, labelsParts, awaited, place }
        : undefined
  }
}
