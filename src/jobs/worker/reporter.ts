/** Reports a worker's runs to the leader, and passes on its verdicts. */

import type { MeshError } from '../../../protocols/errors.ts'
import { MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import type { Call, ReportHeader, ReportReply, RunReport } from '../../../protocols/replicated-jobs/messages.ts'
import { encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'
import type { ReportedRun } from './job-run.ts'

/** A run that ends within this time is reported once, with its outcome. */
const START_DELAY_MS = 20
const REPORT_BYTES = 262_144
/** The estimated size of a run without its values. */
const RUN_BYTES = 64
/** The pause after a refusal that a quick retry would not change. */
const REFUSED_FAILURES = 100
const NO_STEPS: readonly Uint8Array[] = []

export type WorkerFacts = Pick<ReportHeader, 'ephemeral' | 'blocked' | 'stateful'>

export interface ReporterComponents<R extends ReportedRun> {
  readonly clock: Clock
  readonly client: LeaderClient<Call>
  /** How often all runs are reported, in ms. It renews their leases. */
  readonly interval: number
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

/** Invariant: one report is open at a time, and a run stays due until a verdict has covered its latest change. */
export class Reporter<R extends ReportedRun> {
  /** The latest leadership known. Jobs of earlier ones are returned, because their leader may have a successor. */
  leadershipIndex = 0
  /** The leader's last answer about a portable run has shown that it records them. */
  keepsPortables = false
  readonly #components: ReporterComponents<R>
  #due = new Set<R>()
  /** The runs that have just started. */
  #started: R[] = []
  /** The runs that the current leader has not heard of. Undefined once it has been told that there are none. */
  #unknown: Set<R> | undefined
  #probing = false
  #serial = 0
  #sending = false
  #startTimer: Timer | undefined
  #leaseTimer: Timer | undefined
  #stopped = false

  constructor(components: ReporterComponents<R>) {
    this.#components = components
  }

  /** The leader with this index must hear of every run. */
  resync(leadershipIndex: number): void {
    if (leadershipIndex === this.leadershipIndex && this.#unknown !== undefined) return
    this.leadershipIndex = leadershipIndex
    this.#unknown = new Set(this.#components.runs())
    for (const run of this.#unknown) this.#due.add(run)
    this.#schedule()
  }

  /** Asks for the current leadership index. It can be lower than the known one if the control plane was recreated. */
  probe(): void {
    this.#probing = true
    this.#schedule()
  }

  report(run: R): void {
    this.#due.add(run)
    this.#schedule()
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
    const { clock, interval, runs } = this.#components
    if (this.#leaseTimer !== undefined || this.#stopped) return
    this.#leaseTimer = clock.after(interval, () => {
      this.#leaseTimer = undefined
      for (const run of runs()) {
        if (run.phase !== 'ended') this.report(run)
        this.keepLeases()
      }
    })
  }

  #schedule(): void {
    if (this.#sending || this.#stopped) return
    this.#sending = true
    this.#components.clock.endOfIteration(() => void this.#sendAll())
  }

  async #sendAll(): Promise<void> {
    const { client } = this.#components
    for (let failures = 0; !this.#stopped && (this.#due.size > 0 || this.#unknown !== undefined || this.#probing); ) {
      const taken = this.#take()
      try {
        if (await this.#send(taken)) {
          failures = 0
          continue
        }
      } catch (error) {
        // A large value ends its report. Repeating it would hold up the outcomes of all other runs.
        const last = (error as MeshError).code === 'ERR_MESSAGE_TOO_LARGE' ? [...taken].at(-1) : undefined
        if (last !== undefined) this.#components.tooLarge(...last, error as MeshError)
        await client.pause(client.isTransient(error) ? ++failures : REFUSED_FAILURES)
      }
      this.#due = new Set([...taken.keys(), ...this.#due])
      // Without runs there is nothing to lose, and a leader that waits for this worker asks again.
      if (taken.size === 0 && failures > 0) [this.#unknown, this.#probing] = [undefined, false]
    }
    this.#sending = false
  }

  #take(): Map<R, RunReport> {
    const taken = new Map<R, RunReport>()
    let bytes = 0
    let parts = 0
    for (const run of this.#due) {
      if (bytes >= REPORT_BYTES || parts >= MAX_ITEMS || taken.size >= MAX_ITEMS) break
      this.#due.delete(run)
      if (!this.#components.reporting(run)) {
        this.#unknown?.delete(run)
        continue
      }
      const store = run.steps?.store
      const { unsaved = NO_STEPS, first = 0 } = store ?? {}
      let steps = 0
      for (; steps < unsaved.length && bytes < REPORT_BYTES && parts < MAX_ITEMS; steps++, parts++)
        bytes += unsaved[steps]!.length
      if (store !== undefined) store.reported = Math.max(store.reported, first + steps)
      let count = 0
      for (; count < run.parts.length && bytes < REPORT_BYTES && parts < MAX_ITEMS; count++, parts++)
        bytes += run.parts[count]!.data.length + (run.parts[count]!.step?.length ?? 0)
      const labelsParts = count > 0 && store?.keepsDetails === true
      // The outcome follows the last step and part, and never shares a report with a large one.
      const isWhole =
        steps + count === unsaved.length + run.parts.length && (steps + count === 0 || bytes < REPORT_BYTES)
      const { isWaiting = false, awaited, place } = run.steps ?? {}
      if (awaited !== undefined) bytes += awaited.notifications.join().length + awaited.sleeps.join().length
      const { agent, id, time, attempt, phase, firstPart, portable } = run
      const outcome = isWhole ? run.outcome : undefined
      const shown = phase === 'ended' && !isWhole ? 'running' : phase
      taken.set(run, {
        agent,
        id,
        time,
        attempt,
        phase: shown,
        firstPart,
        parts: run.parts.slice(0, count),
        outcome,
        portable,
        steps:
          steps > 0 || isWaiting || labelsParts || awaited || place
            ? { first, unsaved: unsaved.slice(0, steps), isWaiting, labelsParts, awaited, place }
            : undefined
      })
      parts += run.unreached?.length ?? 0
      bytes += RUN_BYTES + id.length + (outcome?.ok ? outcome.result.data.length : (outcome?.error.message.length ?? 0))
    }
    // A set that is reused would keep the runs alive for the garbage collector (see `ShortLivedMap`).
    if (this.#due.size === 0) this.#due = new Set()
    return taken
  }

  /** Resolves with false if the report has to be repeated. */
  async #send(taken: ReadonlyMap<R, RunReport>): Promise<boolean> {
    const { client, clock, describe, onVerdict } = this.#components
    const { leadershipIndex } = this
    const unknown = this.#unknown
    const complete = unknown?.values().every((run) => taken.has(run)) === true
    if (taken.size === 0 && !complete && !this.#probing) return true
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
    const header = {
      epoch: leadershipIndex,
      serial,
      complete,
      recalls: true,
      portables,
      ...(unreached.length > 0 && { unreached }),
      ...(undoes.length > 0 && { undoes }),
      ...describe(reported)
    }
    const reply = (await client.attempt({ op: 'report', ...header }, encodeRuns(runs))) as ReportReply
    this.#probing = false
    this.#serial = Math.max(this.#serial, reply.serial)
    const isNews = this.leadershipIndex === leadershipIndex || reply.epoch > this.leadershipIndex
    if (isNews && reply.epoch !== this.leadershipIndex) this.resync(reply.epoch)
    if (reply.verdicts === undefined) return false
    if (portables !== undefined) this.keepsPortables = reply.portables === true
    if (complete && this.#unknown === unknown) this.#unknown = undefined
    for (const [position, count] of reply.notified ?? []) reported[position]?.steps?.notified(count)
    for (const [position, isGranted] of reply.places ?? []) reported[position]?.steps?.onPlaceReply(isGranted)
    let i = 0
    for (const [run, report] of taken) {
      unknown?.delete(run)
      onVerdict(run, report, reply.verdicts[i++]!)
    }
    return true
  }

  stop(): void {
    this.#stopped = true
    this.#startTimer?.cancel()
    this.#leaseTimer?.cancel()
  }
}
