/** Applies the reports of workers. */

import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { fromAnswerShape } from '../../../protocols/error-details.ts'
import {
  MAX_AMOUNT,
  MAX_RESOURCES,
  MAX_STEP_BYTES,
  MAX_UNREACHED,
  maxStepBytes,
  RECORD_OVERHEAD,
  Verdict
} from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type {
  Correction,
  Facts,
  ReportHeader,
  ReportReply,
  RunOutcome,
  RunReport,
  StepUsage,
  StoredStep
} from '../../../protocols/replicated-jobs/messages.ts'
import { isUndoStep } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import { decodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Applied } from '../../consensus/paged/proposer.ts'
import { codeOf, isConfirmedUnhandled } from '../../delivery/core/failure-policy.ts'
import { keyFingerprint } from '../core/id-index.ts'
import type { JobTable } from '../core/job-table.ts'
import { NONE, Status } from '../core/rows.ts'
import { amountOf } from '../core/spending/amounts.ts'
import { stemOf } from '../core/spending/past-reports.ts'
import type { Dispatching } from './job-dispatcher.ts'
import type { JobSend } from './job-send.ts'
import { jobContinues, nameSteps } from './step-reader.ts'

const FENCED_ENDS: readonly string[] = ['ERR_WORKER_LOST', 'ERR_TIMEOUT']

const MAX_WORKERS = 65_536
/** The part of a commit that counts against its workers' leases. */
const COMMIT_MS = 500
/** In place of a row: the peer may not host the agent. The run is dropped, whether or not the job exists. */
const FORBIDDEN = -2

/** Where the table says whether it has taken a step of the run at `position`. */
interface ProposedStep {
  readonly position: number
  readonly applied: Promise<Applied>
  readonly index: number
}

/** Invariant: a verdict is sent only after the changes that it rests on are committed. */
export class ReportHandler {
  readonly #components: Dispatching
  readonly #serials = new BoundedMap<string, { small: number; large: number }>(MAX_WORKERS)
  /** The workers whose small report waits for its commit, and since when in monotonic ms. */
  readonly #committing = new Map<string, number>()

  constructor(components: Dispatching) {
    this.#components = components
  }

  /** Whether the worker cannot renew its leases, because this node is slow to answer its report. */
  holdsUp(peer: string, now: number): boolean {
    return now - (this.#committing.get(peer) ?? now) > COMMIT_MS
  }

  async handle(peer: string, header: ReportHeader, body: Uint8Array): Promise<ReportReply> {
    const { leadershipIndex, state, proposer, roster, scheduler, dispatcher, access, checkLeading } = this.#components
    const { serial, complete, stateful } = header
    const { table } = state
    const runs = decodeRuns(body)
    const serials = this.#serials.get(peer) ?? { small: 0, large: 0 }
    const series = header.large ? 'large' : 'small'
    if (serial <= serials[series]) return { epoch: leadershipIndex, serial: Math.max(serials.small, serials.large) }
    serials[series] = serial
    // The worker has given up any earlier large report.
    if (!header.overtakes) serials.large = Math.max(serials.large, serial)
    this.#serials.touch(peer, serials)
    for (const i of stateful)
      if (i < runs.length && access.mayHost(peer, runs[i]!.agent)) dispatcher.keys.usesState(runs[i]!.agent, peer)
    for (const [agent, id] of header.settling ?? [])
      if (access.mayHost(peer, agent)) dispatcher.gate.settling.hold(table.find(agent, id), peer)
    if (header.corrections !== undefined) this.#correct(peer, header.corrections)
    const rows = new Int32Array(runs.length)
    const sequences = new Float64Array(runs.length)
    const verdicts = new Uint8Array(runs.length).fill(Verdict.drop)
    const proposed: ProposedStep[] = []
    let agent: string | undefined
    let mayHost = false
    for (const [i, run] of runs.entries()) {
      if (run.agent !== agent) mayHost = access.mayHost(peer, (agent = run.agent))
      const row = (rows[i] = mayHost ? table.find(run.agent, run.id) : FORBIDDEN)
      if (row === NONE || row === FORBIDDEN) continue
      sequences[i] = table.rows.sequence[row]!
      // An earlier leader may have ended the job without reaching this worker.
      if (run.phase === 'running' && table.isFinished(row)) dispatcher.gate.settling.hold(row, peer)
      if (!table.isQueued(row)) continue
      const loaded = dispatcher.get(row)
      const verdict =
        loaded === undefined
          ? await state.readPartly(row, run.id, (stored) => {
              checkLeading()
              if (serials[series] !== serial || !table.isQueued(row)) return Verdict.drop
              const send = dispatcher.get(row)
              if (send !== undefined || stored.unreadable === undefined)
                return this.#apply(send ?? dispatcher.create(row, stored), peer, run, header, i, proposed)
              // A job that cannot be read is not loaded. Its run may go on, and only a success is recorded.
              if (!run.outcome?.ok || table.undoing.has(row))
                return run.outcome || run.phase === 'claiming' || run.steps?.unsaved.length
                  ? Verdict.drop
                  : Verdict.keep
              const job = stored.unreadable.submission ? { ...stored.job, time: run.time } : stored.job
              return this.#apply(dispatcher.create(row, { ...stored, job }), peer, run, header, i, proposed)
            })
          : this.#apply(loaded, peer, run, header, i, proposed)
      if (loaded === undefined && serials[series] !== serial) return { epoch: leadershipIndex, serial }
      verdicts[i] = verdict ?? Verdict.done
    }
    if (complete) roster.reported(peer)
    proposer.deferSuccesses(runs.length)
    if (!header.large) this.#committing.set(peer, this.#components.clock.monotonic())
    await proposer.committed
    if (serials.small === serial) this.#committing.delete(peer)
    for (const { position, applied, index } of proposed)
      if ((await applied).results[index] === 0) verdicts[position] = Verdict.drop
    checkLeading()
    const notified: [number, number][] = []
    const places: [number, boolean][] = []
    for (const [i, row] of rows.entries()) {
      if (row === FORBIDDEN) continue
      if (row === NONE || table.rows.sequence[row] !== sequences[i] || table.rows.status[row] === Status.succeeded) {
        verdicts[i] = Verdict.done
      } else if (verdicts[i] === Verdict.keep) {
        // The job may have ended while the report was being committed.
        const isOver = !table.isQueued(row) || (table.undoing.has(row) && !header.undoes?.includes(i))
        if (isOver) verdicts[i] = Verdict.drop
      }
      if (verdicts[i] === Verdict.drop && runs[i]!.phase === 'running' && jobContinues(state, row))
        verdicts[i] = Verdict.moved
      const inbox = runs[i]!.steps?.awaited && table.inboxes.get(row)
      if (inbox) notified.push([i, inbox.count])
      const { place, isWaiting } = runs[i]!.steps ?? {}
      const hasNoPlace = isWaiting || dispatcher.get(row)?.hasLostPlace
      if (place === 'wanted' || (hasNoPlace && place === undefined && scheduler.isLimited(row)))
        places.push([i, place === 'wanted' && dispatcher.get(row)?.isResting === false])
    }
    return {
      epoch: leadershipIndex,
      serial,
      verdicts,
      ...(notified.length > 0 && { notified }),
      ...(places.length > 0 && { places })
    }
  }

  /** They precede the steps of their report, so that a budget has them before the next step asks. */
  #correct(worker: string, { series, first, items }: NonNullable<ReportHeader['corrections']>): void {
    const { state, proposer, access, dispatcher } = this.#components
    for (const [i, { usage, isLate, portable: attempt = 0, unlessStored, ...address }] of items.entries()) {
      const facts = { usage, serial: [series, first + i] as [number, number] }
      if (!access.mayHost(worker, address.agent)) continue
      if (unlessStored !== undefined && hasStored(state.table, address, unlessStored)) continue
      proposer.add({ kind: 'counted', ...address, attempt, worker, ...NO_VALUE, facts })
      if (isLate) dispatcher.paidLate.add(address.sequence)
    }
  }

  #apply(
    known: JobSend,
    peer: string,
    run: RunReport,
    header: ReportHeader,
    position: number,
    proposed: ProposedStep[]
  ): number {
    const { ephemeral, blocked } = header
    const { state, proposer, dispatcher, roster, scheduler } = this.#components
    const { agent, id, attempt, phase, firstPart, parts, outcome } = run
    if (known.time !== run.time) return Verdict.done
    if (known.gone) return Verdict.drop
    // The log may lack the last attempt of a job that was cancelled with its parent.
    if (known.undo !== undefined && !header.undoes?.includes(position)) return Verdict.drop
    if (!known.accepts(peer, attempt)) {
      const block = blocked?.find(([at]) => at === position)
      if (block !== undefined && attempt > known.closed) dispatcher.chargeBlock(known, peer, attempt, block)
      return Verdict.drop
    }
    const portable = header.portables?.[position] ?? undefined
    // A gateway that has taken the job over may also hold an earlier copy of its message.
    if (known.portable !== undefined && known.portable[0] !== portable?.[0]) return Verdict.drop
    // A new leader trusts a run that the log does not show, unless an earlier leader has given it up.
    const isTrusted = roster.silent.has(peer) && known.recorded.attempt < attempt
    const hasLostPlace = known.holder === undefined && !scheduler.places.has(known.row) && !isTrusted
    const send = known.holder === undefined ? dispatcher.adopt(known, peer, attempt) : known
    if (hasLostPlace && phase === 'running') send.hasLostPlace = scheduler.isLimited(send.row)
    dispatcher.found(send, peer, attempt)
    if (send.adoptedAt !== undefined) {
      dispatcher.renew(send)
      if (outcome === undefined) roster.enlist(agent, peer)?.catch(() => {})
    }
    if ((phase === 'queued' || phase === 'claiming') && !dispatcher.gate.mayStart(send)) {
      send.isRecalled = true
      return Verdict.recall
    }
    if (phase === 'claiming') dispatcher.claimed(send, ephemeral)
    else if (phase === 'running') {
      dispatcher.running(send, portable)
      if (parts.length === 0 && header.renewals?.includes(position)) return Verdict.keep
      dispatcher.gate.place(send, run.steps?.place ?? (run.steps?.isWaiting ? 'released' : 'held'))
    }
    const verdict = run.steps === undefined ? Verdict.keep : this.#addSteps(send, run, position, proposed)
    const { sequence } = send
    dispatcher.waits(send, run.steps?.isWaiting === true, verdict === Verdict.keep ? run.steps?.awaited : undefined)
    let facts: Facts<'progress'> | undefined
    for (let i = 0; i < parts.length; i++) {
      const { code, data, step, repeated } = parts[i]!
      // Parts that share their facts are encoded faster.
      if (i === 0 || step !== facts?.step || repeated !== facts?.repeated)
        facts = withShownAttempt(send, repeated ? { ...(step && { step }), repeated } : step ? { step } : undefined)
      const position = firstPart + i
      proposer.add({ kind: 'progress', agent, id, sequence, attempt, worker: peer, position, facts, code, data })
    }
    if (outcome === undefined) return verdict
    if (outcome.ok) dispatcher.keys.succeeded(send.template, peer)
    const unreached = state.table.steps.has(send.row) ? header.unreached?.find(([at]) => at === position) : undefined
    if (outcome.ok && unreached !== undefined) this.#noteUnreached(send, unreached[1])
    this.#end(send, outcome)
    return Verdict.drop
  }

  /** Without `positions`, the handler has called no step at all. */
  #noteUnreached(send: JobSend, positions: readonly number[]): void {
    const { state, emit } = this.#components
    const count = Math.min(state.table.steps.get(send.row)!.length, MAX_UNREACHED)
    send.unreached = positions.length > 0 ? positions : Array.from({ length: count }, (_, position) => position)
    void nameSteps(state, send.row, send.unreached).then((steps) => {
      if (steps.length > 0) emit({ kind: 'job-steps-unreached', agent: send.template.name, id: send.id, steps })
    })
  }

  /** Returns the run's verdict. The table may still refuse a step. */
  #addSteps(
    send: JobSend,
    { agent, id, attempt, steps }: RunReport,
    position: number,
    proposed: ProposedStep[]
  ): number {
    const { state, proposer, dispatcher } = this.#components
    const { first, unsaved, isWaiting } = steps!
    const { length = 0, bytes: stored = 0, writer } = state.table.steps.get(send.row) ?? {}
    if (first < length && writer !== keyFingerprint(agent, send.worker)) return Verdict.drop
    const bytes = unsaved
      .slice(Math.max(0, length - first))
      .reduce((sum, step) => sum + step.length + RECORD_OVERHEAD, 0)
    const hasRoom =
      bytes === 0 ||
      (stored + bytes <= maxStepBytes(send.undo !== undefined) &&
        (send.undo !== undefined || proposer.hasRoomForSteps(agent, bytes)))
    // A job that could not store its request for a retry would meet the same stored error for good.
    const fits =
      hasRoom || (stored <= MAX_STEP_BYTES && unsaved.length === 1 && decodeStep(unsaved[0]!).details?.kind === 'retry')
    if (!fits) return Verdict.full
    const decoded = unsaved.map(decodeStep)
    if (bytes > 0) {
      send.announceSteps()
      dispatcher.stepsEnded(send, decoded)
    }
    const { sequence, worker } = send
    const code = DataCode.bytes
    for (const [i, data] of unsaved.entries()) {
      const facts = withShownAttempt(send, factsOf(decoded[i]!))
      const index = proposer.add({
        kind: 'step',
        agent,
        id,
        sequence,
        attempt,
        worker,
        position: first + i,
        facts,
        code,
        data
      })
      proposed.push({ position, applied: proposer.committed, index })
    }
    // The job has got further than the point at which its workers died, so it did not kill them.
    if ((bytes > 0 || isWaiting) && send.setbacks?.charges.crashes) {
      send.setbacks.charges.clearCrashes()
      dispatcher.record(send, 'running')
    }
    return Verdict.keep
  }

  #end(send: JobSend, outcome: RunOutcome): void {
    const { dispatcher } = this.#components
    if (outcome.ok) {
      send.error = outcome.error
      dispatcher.succeeded(send, outcome.result, outcome.trace)
      return
    }
    const error = fromAnswerShape(outcome.error)
    // An outside worker commits only through its gateway, which has ended the run. It may return at another gateway.
    const isFenced = send.portable !== undefined && !send.startsOnce && FENCED_ENDS.includes(codeOf(error))
    if (isFenced || isConfirmedUnhandled(error)) send.bound = undefined
    send.home = outcome.isHome ? send.worker : undefined
    dispatcher.refused(send, error, outcome)
  }
}

/** Whether the job's journal has this position. A job that has succeeded has stored all its steps. */
function hasStored(table: JobTable, { agent, id }: Pick<Correction, 'agent' | 'id'>, position: number): boolean {
  const row = table.find(agent, id)
  return row === NONE || table.rows.status[row] === Status.succeeded || position < (table.steps.get(row)?.length ?? 0)
}

/** What the table must know about a step, which it does not decode. */
function factsOf(step: StoredStep): Facts<'step'> | undefined {
  const { details } = step
  if (details === undefined) return undefined
  if (details.notification > 0) return { takes: details.notification }
  const usage = details.usage && { usage: reportOf(step, details.usage) }
  return details.hasUndo || isUndoStep(details) ? { ...usage, undoing: details.hasUndo ? 'has' : 'is' } : usage
}

/** The usage of a call that has sent corrections equals its `granted`, so it changes nothing. */
function reportOf({ key, name, details }: StoredStep, usage: StepUsage): Facts<'step'>['usage'] {
  const unestimated = usage.used.filter(
    ([resource, amount]) => amount > 0 && amount <= MAX_AMOUNT && amountOf(usage.granted, resource) === 0
  )
  return {
    ...usage,
    key,
    ...(details!.kind === 'value' && { state: 'returned' }),
    ...(unestimated.length > 0 && { stem: stemOf(name), unestimated: unestimated.slice(0, MAX_RESOURCES) })
  }
}

function withShownAttempt<T>(send: JobSend, facts: T): T | { shownAttempt: number } {
  return send.wakes === undefined ? facts : { ...facts, shownAttempt: send.shown(send.attempts) }
}
