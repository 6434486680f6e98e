/** Runs the attempts of the jobs that the leader has loaded, and records what comes of them. */

import { toAnswerShape } from '../../../protocols/error-details.ts'
import { adviceOf, MeshError, toRemoteShape, wasThrown } from '../../../protocols/errors.ts'
import { boundedError, EMPTY } from '../../../protocols/paged-groups/fields.ts'
import { UpdateResult } from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import { decodeTrace, encodeTrace, type JobAttempt } from '../../../protocols/replicated-jobs/history.ts'
import type {
  AwaitedEvents,
  BlockedRun,
  OpenWaits,
  Portable,
  RunFailure,
  Setbacks,
  StoredStep,
  Transition,
  Value
} from '../../../protocols/replicated-jobs/messages.ts'
import { NO_DETAILS } from '../../../protocols/replicated-jobs/messages.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { ShortLivedMap } from '../../base/core/collections/short-lived-map.ts'
import { type Outcome, outcomeOfError } from '../../delivery/core/failure-policy.ts'
import { hasCode } from '../../delivery/failures.ts'
import { AttemptRunner, type AttemptRunnerOwner } from '../../delivery/sender/attempts/attempt-runner.ts'
import type { Attempt } from '../../delivery/sender/sends/attempt.ts'
import { ANY_NOTIFICATION, afterFailure, hasNews, openWaits, untilRetry } from '../core/open-waits.ts'
import { seriesOf } from '../core/retry-plan.ts'
import type { Scheduler } from '../core/scheduler.ts'
import { childOf, MAY_HAVE_COMMITTED } from '../records.ts'
import type { StoredJob } from '../replica/job-state.ts'
import { findAttempt, withAttempt, withoutAttempt } from './attempt-log.ts'
import { DataBudget } from './data-budget.ts'
import { draftOf, JobSend, JobTemplates, type Occupancy } from './job-send.ts'
import { Keepers } from './keepers.ts'
import { KeyAffinity } from './key-affinity.ts'
import { StartGate } from './start-gate.ts'
import type { Term } from './term.ts'
import { hasDiverged, NOT_UNDONE, undoOf, withFailure } from './undo-log.ts'
import { Bypass } from './window.ts'
import type { WorkerRoster } from './worker-roster.ts'

/** A leadership with the parts that hand out jobs. */
export interface Dispatching extends Term {
  readonly roster: WorkerRoster
  readonly scheduler: Scheduler
  readonly dispatcher: JobDispatcher
}

interface JobDispatcherComponents extends Omit<Dispatching, 'dispatcher'> {
  /** The update with which this agent instance has parked the job is committed. */
  onParked(row: number, peer: string, instance: string): void
}

const EXTERNAL_HOST = new MeshError(
  'ERR_UNSUPPORTED',
  'An external host cannot run an exactly-once job, the turn of a task, or a job that has waited or is being undone. ' +
    'Start a worker in the mesh.'
)
const AWAITS_KEEPER = new MeshError('ERR_PEER_UNREACHABLE', 'The worker that has parked the job has not reported.')
/** How long a job that is woken while its pool is failing puts off a retry that is due. */
const OUTAGE_HOLD_MS = 30_000
const LEASE_EXPIRED = new MeshError('ERR_WORKER_LOST', 'The worker stopped reporting the job.')
/** After these outcomes, a job runs again whatever its `maxRetries`. */
const REPEATED_OUTCOMES: readonly Outcome[] = ['interrupted', 'crashed', 'unreported', 'shed']
/** How the history shows an attempt that its worker has answered, unless as `'failed'`. */
const LOGGED_AS: Partial<Record<Outcome, JobAttempt['outcome']>> = {
  postponed: 'postponed',
  interrupted: 'interrupted',
  crashed: 'crashed',
  unreported: 'crashed'
}
const STARTED_RUNS: readonly Attempt<JobSend>['run'][] = ['running', 'stopped', 'unreported']
const BLOCKS_WORKERS = new MeshError(
  'ERR_POISON',
  'The job repeatedly blocked the event loop of its worker for longer than the lease (limits.maxCrashes). ' +
    'Move that work to a worker thread, then retry the job.'
)
/** How long `cancel()` waits for the worker of an exactly-once job. */
const ABORT_WAIT_MS = 2_000
/** The least time that a job has to start again after its worker has stopped or died. */
const MOVE_MS = 60_000
const MAX_PAID_LATE = 16_384
const TURN_LOST = new MeshError(
  'ERR_WORKER_LOST',
  'The worker stopped while it ran the task. The task may have had effects, so it is not repeated.'
)

/**
 * A job is loaded until it leaves its flow's queue. Its send is settled as soon as the leader has decided how, so that
 * nothing else is decided while that is being committed.
 */
export class JobDispatcher implements AttemptRunnerOwner<JobSend> {
  readonly keys: KeyAffinity
  readonly gate: StartGate
  readonly keepers: Keepers
  /** The running jobs that only wait. */
  readonly idle: Set<JobSend> = new Set()
  /** The sequence numbers of the jobs with a failed call that has reported a use later. Their next failure counts as paid. */
  readonly paidLate: Set<number> = new BoundedSet(MAX_PAID_LATE)
  readonly #components: JobDispatcherComponents
  readonly #templates: JobTemplates
  readonly #runner: AttemptRunner<JobSend>
  readonly #sends = new ShortLivedMap<number, JobSend>()
  readonly #adopted = new Set<JobSend>()
  readonly #budget = new DataBudget(
    () => this.#sends.values().map(({ draft }) => draft!.data),
    () => {
      for (const send of this.#sends.values()) this.#unload(send)
    }
  )
  #leasesCheckedAt = 0
  #stopped = false

  constructor(components: JobDispatcherComponents) {
    this.#components = components
    this.#templates = new JobTemplates(components)
    this.#runner = new AttemptRunner(components.sending, this)
    this.keys = new KeyAffinity(components.sending.router)
    this.gate = new StartGate({ ...components, sends: this.#sends, putBack: (send) => this.#putBack(send) })
    this.keepers = new Keepers(components)
  }

  get(row: number): JobSend | undefined {
    return this.#sends.get(row)
  }

  /** The agent and worker of each job that a worker holds, or may execute a step of. */
  *holders(): Iterable<[agent: string, peer: string]> {
    for (const { template, holder } of this.#sends.values()) if (holder !== undefined) yield [template.name, holder]
    yield* this.gate.settling.workers()
  }

  /** Builds the send of a job. It is in no queue yet. */
  create(row: number, { attributes, owner, zone, job, update, updatedAt }: StoredJob): JobSend {
    const { state } = this.#components
    const { sequence, endsAt } = state.table.rows
    const template = this.#templates.for(attributes, owner, zone, job.note !== undefined)
    const draft = draftOf(template, job, job.ttl === undefined ? undefined : endsAt[row])
    const recorded = update && {
      kind: update.kind,
      attempt: update.attempt,
      worker: update.worker,
      setbacks: update.setbacks
    }
    const send = new JobSend(template, draft, row, sequence[row]!, job.time, recorded)
    if (update?.kind === 'running') send.startedAt = updatedAt
    if (state.table.steps.has(row)) send.announceSteps()
    if (send.undo === undefined && state.table.undoing.has(row)) send.restart(undoOf(state.table, row, update))
    if (send.wakes !== undefined) send.kept ??= this.keepers.wakers.get(row)
    send.announceRun()
    send.tenant = state.table.tenantOf(row)
    if (send.tenant !== '') draft.extra = { ...draft.extra, tenant: send.tenant }
    return send
  }

  /** Sends a queued job. One that the log shows as running first gets what is left of its lease. */
  start(row: number, stored: StoredJob, window: Occupancy): void {
    const send = this.create(row, stored)
    if (send.recorded.kind === 'running') {
      this.adopt(send, send.worker, send.attempts).adoptedAt = this.#components.roster.since
      return
    }
    this.#budget.admit(stored.job.data)
    this.#sends.set(row, send)
    // A claimed job may wait for its worker for days, so it must not keep later jobs out of the window.
    if (send.bound === undefined) (send.window = window).enter(send.bytes)
    this.#runner.add(send)
    if (hasDiverged(send.undo)) this.fail(send, NOT_UNDONE)
    else this.ready(send)
  }

  /** Takes over an attempt that another leader, or a lost link, has left with a worker. Returns the job's new send. */
  adopt(former: JobSend, peer: string, attempt: number): JobSend {
    const send = former.detached()
    const { scheduler } = this.#components
    if (this.#sends.get(send.row) === former) this.#settle(former)
    scheduler.skip(send.row)
    scheduler.places.hold(send.row, send.recorded.kind !== 'running')
    send.isPlaceAssumed = true
    this.#sends.set(send.row, send)
    this.#adopted.add(send)
    this.#runner.add(send)
    this.#runner.outbox.begin(send)
    send.attempts = Math.max(attempt, send.recorded.attempt)
    send.worker = peer
    send.adoptedAt = this.#components.clock.monotonic()
    // The worker has been heard from, so losing contact with it was no crash.
    send.setbacks?.charges.acquit((process) => process.startsWith(`${peer}/`))
    if (send.setbacks !== undefined) send.setbacks.loss = undefined
    this.#unload(send)
    return send
  }

  /** The worker of an adopted attempt has reported it. */
  renew(send: JobSend): void {
    const { clock, router } = this.#components.sending
    send.adoptedAt = clock.monotonic()
    send.adoptedFrom = router.group(send.template.name)?.targets.get(send.worker)?.members[0] ?? send.adoptedFrom
  }

  /** Ends the adopted attempts whose workers have been silent for their lease. It pauses while `isHeldUp`. */
  expireLeases(now: number, lease: number, isHeldUp: (worker: string) => boolean): void {
    const elapsed = now - this.#leasesCheckedAt
    this.#leasesCheckedAt = now
    for (const send of this.#adopted) {
      if (isHeldUp(send.worker)) send.adoptedAt = Math.min(now, send.adoptedAt! + elapsed)
      if (now - send.adoptedAt! < Math.max(lease, send.portable?.[1] ?? 0)) continue
      send.portable = undefined
      if (send.recorded.kind === 'running') this.#log(send, 'crashed', LEASE_EXPIRED)
      if (send.startsOnce && send.bound !== undefined) this.fail(send, TURN_LOST)
      else
        this.#endAdopted(send, send.recorded.kind === 'running' ? 'crashed' : 'not-started', LEASE_EXPIRED, undefined)
    }
  }

  #endAdopted(send: JobSend, outcome: Outcome, error: unknown, delay: number | undefined): void {
    const { adoptedFrom } = send
    this.#adopted.delete(send)
    send.adoptedAt = send.adoptedFrom = undefined
    // The silence may be the leader's own outage. The job then waits for its worker, and is not charged.
    if (error === LEASE_EXPIRED && outcome === 'crashed' && adoptedFrom !== undefined)
      this.#runner.lostAdopted(send, adoptedFrom, error)
    else this.#runner.judge(send, outcome, error, delay)
  }

  /** Returns a job that no worker holds to the scheduler, once the table has everything that its next send needs. */
  #putBack(send: JobSend): void {
    const { proposer, scheduler } = this.#components
    const settling = this.gate.settling.holdOf(send.row)
    // That wait may take minutes, and concerns only one key.
    if (settling !== undefined) send.leaveWindow()
    const { row, window, bytes, recorded } = send
    const isStale = recorded.kind === 'running' || send.attemptsMade > recorded.attempt
    if (isStale || send.bound !== recorded.setbacks?.bound) this.record(send, 'waiting')
    // It keeps its room in the window meanwhile, so that no later job overtakes it.
    send.window = undefined
    this.#settle(send)
    const finish = (): void => {
      if (this.#sends.get(row) === send) {
        this.#sends.delete(row)
        scheduler.putBack(row)
      }
      window?.leave(bytes)
    }
    const hold = settling ?? this.gate.holdOf(row)
    if (send.hasUpdates || hold !== undefined) Promise.all([proposer.committed, hold]).then(finish, () => {})
    else finish()
  }

  // ---- what workers report -----------------------------------------------------------------------------------------

  /** The worker still has an attempt that the history may show as crashed. */
  found(send: JobSend, worker: string, attempt: number): void {
    const entry = send.log === undefined ? undefined : findAttempt(send.log, { attempt: send.shown(attempt), worker })
    if (entry?.outcome !== 'crashed') return
    send.log = withoutAttempt(send.log, entry)
    send.startedAt = entry.startedAt
  }

  /** An attempt was given up because its worker's event loop was blocked. A repeated report is charged once. */
  chargeBlock(send: JobSend, worker: string, run: number, [, ms, isCause]: BlockedRun): void {
    const { sending, proposer } = this.#components
    const attempt = send.shown(run)
    const entry = findAttempt(send.log, { attempt, worker })
    if (entry?.outcome === 'blocked') return
    const { charges } = send.history
    charges.chargeBlock(isCause === 1)
    charges.acquit((process) => process.startsWith(`${worker}/`))
    charges.avoid(worker)
    const message = `The event loop was blocked for about ${ms} ms while ${isCause ? 'this job' : 'this job and others'} ran.`
    const error = toRemoteShape(new MeshError('ERR_WORKER_LOST', message))
    const endedAt = Math.floor(sending.clock.now())
    send.log = withAttempt(send.log, {
      attempt,
      worker,
      endedAt,
      ...entry,
      outcome: 'blocked',
      error: decodeTrace(encodeTrace(error))
    })
    // The job's current attempt is another one, so only the setbacks change.
    const { template, id, sequence, recorded, storedSetbacks: setbacks } = send
    const kind = recorded.kind === 'running' ? 'running' : 'waiting'
    send.hasUpdates = true
    proposer.add({ ...recorded, ...NO_VALUE, kind, agent: template.name, id, sequence, setbacks })
  }

  /** The worker's slots now bound the job, so it needs neither the window nor its data. */
  running(send: JobSend, portable?: Portable): void {
    const isNews = portable !== undefined && String(portable) !== String(send.portable)
    if (isNews) send.portable = portable
    this.keepers.release(send)
    this.gate.started(send)
    this.#unload(send)
    if (isNews || send.recorded.kind !== 'running' || send.recorded.worker !== send.worker) this.record(send, 'running')
  }

  /** The job's worker has reported these new steps. */
  stepsEnded(send: JobSend, steps: readonly StoredStep[]): void {
    const { router, links } = this.#components.sending
    const { template, attempt } = send
    const now = links.iteration.monotonic
    const outliers = router.outliersOf(template)
    if (outliers === undefined || attempt === undefined) return
    for (const { name, ms, details: { kind, dueAt, notification } = NO_DETAILS } of steps) {
      if (kind === 'value' || kind === 'error') send.hasAdvanced = kind === 'value' && notification === 0
      if (kind === 'error') send.failedStepMs = ms
      const began = Math.max(attempt.began, now - ms)
      if (kind === 'value' && outliers.hasFailures) outliers.stepSucceeded(seriesOf(name), began, now, send)
      // The step retries by itself and frees its slot meanwhile, so only the streak keeps more jobs from starting.
      if (kind !== 'error' || dueAt === 0) continue
      router.itemFailed(attempt.member, template, send.id, began, now, send)
      outliers.stepFailed(seriesOf(name), now, send, true)
    }
  }

  /** What the holder's latest report says about the run's waits. */
  waits(send: JobSend, isIdle: boolean, awaited: AwaitedEvents | undefined): void {
    send.awaited = awaited
    if (isIdle) this.idle.add(send)
    else if (this.idle.size > 0) this.idle.delete(send)
    // A job that waits on its worker is no load, and must not keep later jobs back.
    if (isIdle && send.attempt !== undefined) this.#runner.sender.unlimit(send.attempt)
    if (!isIdle || send.undo !== undefined || send.draft!.extra?.deadline !== undefined) return
    // The default ttl counts from the end of a wait. The table sees only the waits of parked jobs.
    const { clock, limits } = this.#components.sending
    send.resumeBy = Math.floor(clock.now()) + limits.durableTtl
  }

  /** The job has submitted a child. */
  awaitsChild(row: number): void {
    const attempt = this.#sends.get(row)?.attempt
    if (attempt !== undefined) this.#runner.sender.unlimit(attempt)
  }

  claimed(send: JobSend, ephemeral: boolean): void {
    const { router } = this.#components.sending
    send.bound = ephemeral ? 'ephemeral' : 'persistent'
    send.coordinated = router.group(send.template.name)?.targets.get(send.worker)?.members[0]?.coordinated
    this.#record(send, { kind: 'waiting' }, send.attempts - 1)
  }

  /** `send.error` is kept with the result. It says why there is none, or that the handler did not finish. */
  succeeded(send: JobSend, result: Value, trace?: string): void {
    const { attempt, error } = send
    // A wait may have ended the probe in the middle of its call. If the call has worked, its step has shown that.
    if (send.isProbe) send.skipsRetry = this.#hasNews(send, send.waits ?? ANY_NOTIFICATION)
    send.kept = send.retryAt = send.waits = undefined
    const unfinished = error?.code === 'ERR_UNFINISHED'
    this.gate.started(send)
    if (send.attempts > 1 || (send.log ?? error) !== undefined)
      this.#log(send, send.undo ? 'undone' : unfinished ? 'unfinished' : 'succeeded', error, trace)
    // A handler that throws after its commit is as broken as one that throws before it.
    if (unfinished && trace !== undefined && attempt?.ended === false) this.#runner.end(attempt, error)
    if (attempt?.ended === false) this.#runner.acknowledged(attempt)
    else this.#runner.traceOutcome(send, undefined)
    this.#settle(send)
    if (send.undo !== undefined) {
      this.#endUndo(send)
      return
    }
    const index = this.#record(send, { kind: 'succeeded' }, send.attempts, result)
    if (unfinished) this.#announce('job-unfinished', send, index)
  }

  /** The holder has reported that its attempt failed or never started. */
  refused(send: JobSend, error: unknown, { delay, trace, isFinal, parked, isKept, wakesAfter }: RunFailure): void {
    const { attempt, recorded, aborting, awaited, portable } = send
    send.wakesAfter = wakesAfter
    send.portable = undefined
    if (aborting !== undefined) {
      aborting.resolve(true)
      this.cancel(send)
      return
    }
    if (parked !== undefined && awaited !== undefined) {
      send.kept = isKept ? [send.worker, send.attempts] : undefined
      this.#parkInTable(send, error, awaited, parked, portable === undefined ? this.#instanceOf(send) : undefined)
      return
    }
    const outcome = outcomeOfError(error)
    const hasRun = outcome !== 'not-started' && (outcome !== 'shed' || send.recorded.kind === 'running')
    if (hasRun) send.closed = send.attempts
    if (hasRun) this.keepers.release(send)
    if (isFinal || (send.startsOnce && hasRun && REPEATED_OUTCOMES.includes(outcome))) {
      this.#note(send, error, trace)
      this.fail(send, isFinal ? error : TURN_LOST)
    } else if (send.adoptedAt === undefined) this.failed(attempt!, error, delay, trace)
    else this.#endAdopted(send, this.#note(send, error, trace), error, delay)
    if (!send.gone && send.recorded === recorded) this.record(send, 'waiting')
  }

  #instanceOf({ attempt, adoptedFrom }: JobSend): string {
    return (adoptedFrom ?? attempt?.member)?.instance ?? ''
  }

  /** The run has ended to wait. That costs the job nothing, and is no entry of its history. */
  #parkInTable(
    send: JobSend,
    error: unknown,
    awaited: AwaitedEvents,
    seen: number,
    instance: string | undefined
  ): void {
    const { row, worker, attempt, attempts, wakes, draft, retryAt } = send
    this.gate.started(send)
    send.hasEndedTurn = wakes !== undefined && send.hasAdvanced && !send.skipsRetry && !awaited.quota
    if (attempt?.ended === false) this.#runner.end(attempt, error)
    send.wakes = [(wakes?.[0] ?? 0) + 1, attempts]
    send.closed = attempts
    send.error = undefined
    const expires = draft!.extra?.deadline !== undefined
    const waits = openWaits(awaited, seen)
    send.waits = retryAt === undefined ? undefined : waits
    const wakeable = (awaited.quota || send.kept || instance !== undefined) && { quota: true, noQuota: !awaited.quota }
    const parked = { ...(retryAt === undefined ? waits : untilRetry(waits, retryAt)), ...wakeable, expires, instance }
    const index = this.recordTransition(send, { kind: 'delayed', delay: 0 }, { parked })
    this.#settle(send)
    if (instance !== undefined)
      this.#components.proposer.onApplied(index, () => this.#components.onParked(row, worker, instance))
  }

  /**
   * A running job outlasts its ttl, so it must also outlast its move to the next worker. A turn's ttl bounds its run.
   */
  #allowResuming(send: JobSend): void {
    const { sending, state } = this.#components
    const { steps, family } = state.table
    const { extra } = send.draft!
    if (send.template.attributes.guarantee!.job!.turn && !steps.has(send.row) && !family.hasChildren(send.row)) return
    // A job may have waited on its worker for longer than the default ttl, which must not end it.
    const hasWaited = extra?.deadline === undefined && (family.hasChildren(send.row) || send.awaited !== undefined)
    const allowedMs = Math.max(MOVE_MS, hasWaited ? sending.limits.durableTtl : 0)
    send.resumeBy = Math.max(send.resumeBy, Math.floor(sending.clock.now()) + allowedMs)
    if (extra?.deadline !== undefined && extra.deadline < send.resumeBy)
      send.draft!.extra = { ...extra, deadline: send.resumeBy }
  }

  /** Notes an attempt's error for the record, and returns its outcome. */
  #note(send: JobSend, error: unknown, trace: string | undefined): Outcome {
    const outcome = hasCode(error, 'ERR_TTL') ? this.#foundExpired(send) : outcomeOfError(error)
    send.answered = outcome === 'failed' || outcome === 'postponed'
    if (send.answered) this.#noteWaits(send)
    if (outcome === 'failed') send.wasPaid = this.paidLate.delete(send.sequence)
    if (outcome === 'failed') send.error = boundedError({ ...toRemoteShape(error), child: childOf(error) })
    if (outcome !== 'not-started' && (outcome !== 'shed' || send.recorded.kind === 'running'))
      this.#log(send, LOGGED_AS[outcome] ?? 'failed', outcome === 'postponed' ? undefined : error, trace)
    return outcome
  }

  #noteWaits(send: JobSend): void {
    const { awaited, wakesAfter, undo, waits, startedAt = this.#components.clock.now() } = send
    const hasWaits = awaited !== undefined && wakesAfter !== undefined && undo === undefined
    send.waits = hasWaits ? afterFailure(openWaits(awaited, wakesAfter), waits, startedAt) : undefined
  }

  /** Adds the current attempt to the history, which the next update stores. A stack of this node would mislead. */
  #log(send: JobSend, outcome: JobAttempt['outcome'], error?: unknown, trace?: string): void {
    const { clock, router } = this.#components.sending
    const endedAt = Math.floor(clock.now())
    this.gate.started(send)
    // Most starts are not reported, so the time at which the job was sent stands in.
    const sentAt = send.attempt && endedAt - Math.floor(clock.monotonic() - send.attempt.began)
    const { worker, startedAt = sentAt } = send
    const attempt = send.shown(send.attempts)
    const traced =
      error === undefined ? undefined : (decodeTrace(trace) ?? decodeTrace(encodeTrace(toRemoteShape(error))))
    const failure = traced && { error: { ...traced, step: undefined }, step: traced.step }
    const transient = adviceOf(error)?.transient || undefined
    send.log = withAttempt(send.log, { attempt, worker, startedAt, endedAt, outcome, ...failure, transient })
    if (outcome === 'failed' && traced?.step !== undefined)
      router.outliersOf(send.template)?.stepFailed(seriesOf(traced.step), clock.monotonic(), send)
    send.startedAt = undefined
    send.failedStep = outcome === 'failed' ? traced?.step : undefined
    if (outcome === 'interrupted' || outcome === 'crashed') this.#allowResuming(send)
    this.waits(send, false, undefined)
  }

  /** The leader's clock decides. If the worker's is ahead, another worker may still take the job. */
  #foundExpired(send: JobSend): Outcome {
    const { sending, state } = this.#components
    if (sending.clock.now() >= state.table.rows.endsAt[send.row]!) return 'refused'
    send.history.charges.avoid(send.worker)
    return 'shed'
  }

  // ---- recording ---------------------------------------------------------------------------------------------------

  record(send: JobSend, kind: 'running' | 'waiting' | 'cancelled' | 'cleared'): number {
    const { sending, state } = this.#components
    if (kind !== 'waiting' || send.resumeBy <= state.table.rows.endsAt[send.row]!)
      return this.recordTransition(send, { kind })
    return this.recordTransition(send, { kind, minTtl: Math.max(0, send.resumeBy - Math.floor(sending.clock.now())) })
  }

  /** `own` has the setbacks that later updates do not repeat. */
  recordTransition(send: JobSend, transition: Transition, own?: Setbacks): number {
    return this.#record(send, transition, Math.max(send.closed, send.attemptsMade), NO_VALUE, own)
  }

  /** Returns the update's index in its command. */
  #record(send: JobSend, transition: Transition, attempt: number, { code, data } = NO_VALUE, own?: Setbacks): number {
    const { kind } = transition
    const { template, id, sequence, worker } = send
    let setbacks = send.storedSetbacks
    if (template.attributes.guarantee!.job!.turn) setbacks = { ...setbacks, isTurn: true }
    if (own !== undefined) setbacks = { ...setbacks, ...own }
    send.hasUpdates = true
    if (kind !== 'succeeded') send.recorded = { kind, attempt, worker, setbacks }
    const agent = template.name
    const update = { kind, agent, id, sequence, attempt, worker, setbacks, code, data }
    return this.#components.proposer.add(Object.assign(update, transition))
  }

  /**
   * Aborts a running exactly-once job, and waits for its worker to say whether it has committed. Resolves with true if
   * it has not, and the job is cancelled.
   */
  async abortClaimed(row: number): Promise<boolean> {
    const { sending, proposer } = this.#components
    const send = this.#sends.get(row)
    if (send?.bound === undefined || send.attempt?.ended !== false || !send.attempt.exclusive) return false
    const { promise, resolve } = (send.aborting ??= Promise.withResolvers())
    const timer = sending.clock.after(ABORT_WAIT_MS, () => resolve(false))
    this.#runner.cancel(send)
    const isCancelled = await promise
    timer.cancel()
    await proposer.committed
    return isCancelled
  }

  /** Call before the table cancels these jobs without an update. Their history would lack an unreported attempt. */
  recordStarts(rows: readonly number[]): void {
    for (const row of rows) {
      const send = this.#sends.get(row)
      if (send?.hasStarted && !send.gone && send.recorded.kind !== 'running') this.record(send, 'running')
    }
  }

  /** Cancels a job, and tells its worker. Returns the update's index in its command. */
  cancel(send: JobSend): number {
    this.recordStarts(this.#components.state.table.family.descendantsOf(send.row))
    this.#holdKey(send.row, send)
    if (send.holder !== undefined || send.recorded.kind === 'running') this.#log(send, 'cancelled')
    if (send.bound !== undefined && send.template.delivery === 'exactly-once') send.error = MAY_HAVE_COMMITTED
    send.closed = send.attemptsMade
    const index = this.record(send, 'cancelled')
    this.#runner.traceOutcome(send, undefined, 'cancelled')
    this.#stopRun(send)
    if (this.#sends.get(send.row) === send) this.#settle(send)
    return index
  }

  /** Fails a job that no worker holds, whether it is loaded or not. */
  fail(send: JobSend, error: unknown): void {
    send.attempts = send.attemptsMade
    if (this.#sends.get(send.row) === send) this.#settle(send)
    this.#runner.traceOutcome(send, error)
    this.givenUp(send, error)
  }

  /** The job has left its flow's queue. */
  left(row: number): void {
    const send = this.#sends.get(row)
    if (!send?.gone) this.#holdKey(row, send)
    if (send === undefined) return
    if (!send.gone) this.#stopRun(send)
    this.#sends.delete(row)
    this.#settle(send)
  }

  /** An adopted attempt has no message to cancel. Its worker is asked for a report, whose verdict ends the run. */
  #stopRun(send: JobSend): void {
    if (send.attempt?.ended === false) this.#runner.cancel(send)
    else if (send.adoptedAt !== undefined) this.gate.proceed(send.row)
  }

  /** The job ends without an outcome from its worker, which may be in the middle of a step. */
  #holdKey(row: number, send: JobSend | undefined): void {
    const { state, roster } = this.#components
    if (send?.holder !== undefined || send?.recorded.kind === 'running' || send?.setbacks?.loss !== undefined)
      this.gate.settling.hold(row, send.worker)
    else if (state.table.isQueued(row))
      for (const peer of roster.silent.keys())
        if (roster.reports(state.table.flowOf(row).agent, peer)) this.gate.settling.hold(row, peer)
  }

  #settle(send: JobSend): void {
    send.aborting?.resolve(false)
    if (send.heldFrom !== undefined) this.#unhold(send)
    this.#components.scheduler.places.release(send.row)
    if (send.attempt !== undefined) this.#runner.sender.end(send.attempt, undefined, 'neutral')
    this.#runner.settle(send)
    if (send.adoptedAt !== undefined) this.#adopted.delete(send)
    send.adoptedAt = send.portable = undefined
    this.waits(send, false, undefined)
    send.leaveWindow()
  }

  #load(send: JobSend, { code, data }: Value): void {
    this.#budget.admit(data)
    Object.assign(send.draft!, { code, data, size: data.length })
    send.hasData = true
  }

  /** The data is a view that keeps its whole page in memory. */
  #unload(send: JobSend): void {
    send.hasData = false
    send.draft!.data = EMPTY
  }

  /** Leaves the jobs with their workers, for the next leader to adopt. */
  stop(): void {
    this.#stopped = true
    this.keepers.stop()
    this.gate.settling.stop()
    for (const send of this.#sends.values()) this.#settle(send)
    this.#sends.clear()
    this.#runner.stop()
  }

  // ---- AttemptRunnerOwner ------------------------------------------------------------------------------------------

  /** A held job leaves its window, so that it keeps no other tenant's job out. */
  held(send: JobSend): void {
    send.heldFrom = { window: send.window }
    this.#components.scheduler.countHeld(send.row, 1)
    send.leaveWindow()
  }

  #unhold(send: JobSend): void {
    send.heldFrom = undefined
    this.#components.scheduler.countHeld(send.row, -1)
  }

  ready(send: JobSend): void {
    if (send.heldFrom !== undefined) {
      ;(send.window = send.heldFrom.window)?.enter(send.bytes)
      this.#unhold(send)
    }
    if (send.startsOnce && send.bound !== undefined) {
      // Only the link may have failed, so the worker gets a lease in which to report the run.
      this.adopt(send, send.recorded.worker, send.attempts)
      return
    }
    if (send.setbacks?.charges.blocksWorkers(this.#components.sending.limits.maxCrashes)) {
      this.fail(send, BLOCKS_WORKERS)
      return
    }
    if (!this.gate.mayStart(send)) {
      this.#putBack(send)
      return
    }
    if (send.home !== undefined && !this.#staysHome(send)) send.home = undefined
    // The job has ended since it parked, and is now being undone or retried.
    if (send.kept !== undefined && send.kept[1] !== send.wakes?.[1]) this.keepers.release(send, true)
    send.skipsRetry = this.#isEarly(send)
    if (!this.#runner.begin(send)) return
    const keeper = send.kept && this.keepers.routeOf(send)
    if (keeper === undefined) this.#route(send)
    else if (keeper === 'wait') this.#runner.judge(send, 'not-started', AWAITS_KEEPER)
    else if (keeper === 'elsewhere') this.#leaveKeeper(send, false)
    else this.#runner.found(send, keeper)
  }

  #route(send: JobSend): void {
    if (send.hasData) this.#runner.route(send)
    else void this.#reload(send)
  }

  /** Any worker may replay the job. If it has overtaken others, it returns to its position. */
  #leaveKeeper(send: JobSend, isEnded?: false): void {
    this.keepers.release(send, isEnded)
    if (send.window instanceof Bypass) {
      this.record(send, 'waiting')
      this.#putBack(send)
    } else this.#route(send)
  }

  /** Whether the job runs for one of its waits, and not for its retry. */
  #isEarly(send: JobSend): boolean {
    const { retryAt, waits, isProbe } = send
    if (isProbe) return false
    return (
      (retryAt !== undefined && this.#components.clock.now() < retryAt) ||
      (waits !== undefined && this.#hasNews(send, waits))
    )
  }

  #hasNews({ row }: JobSend, waits: OpenWaits): boolean {
    const { clock, state } = this.#components
    return hasNews(waits, state.table.notificationsOf(row), clock.now())
  }

  /** A retry finds its committed state only on the same worker. That worker may be broken, so the last of several moves. */
  #staysHome({ template, home, history }: JobSend): boolean {
    const { charges } = history
    const isInPool = this.#components.sending.router.group(template.name)?.targets.has(home!) === true
    return isInPool && (charges.retries <= 1 || !charges.isLast(template.policy.maxRetries))
  }

  async #reload(send: JobSend): Promise<void> {
    try {
      await this.#components.state.read(send.row, ({ job }) => {
        if (send.state !== 'in-flight') return
        this.#load(send, job)
        this.#runner.route(send)
      })
    } catch (error) {
      this.#runner.judge(send, 'not-started', error)
    }
  }

  followers({ row }: JobSend): number {
    const { keys, rows } = this.#components.state.table
    return keys.get(rows.key[row]!)?.size ?? 0
  }

  bound(attempt: Attempt<JobSend>): void {
    const { send, peer } = attempt
    send.worker = peer
    send.startedAt = undefined
    const enlisting = this.#components.roster.enlist(send.template.name, peer)
    if (enlisting === undefined && send.hasData) this.#transmit(attempt)
    else void this.#transmitLater(attempt, enlisting)
  }

  async #transmitLater(attempt: Attempt<JobSend>, enlisting: Promise<unknown> | undefined): Promise<void> {
    const { send } = attempt
    try {
      await enlisting
      const transmit = ({ job }: StoredJob): void => {
        if (attempt.ended) return
        this.#load(send, job)
        this.#transmit(attempt)
      }
      // The data was unloaded to save memory, or because a worker had reported a start.
      if (!send.hasData) await this.#components.state.read(send.row, transmit)
      else if (!attempt.ended) this.#transmit(attempt)
    } catch (error) {
      if (!attempt.ended) attempt.lost(error, 'unsent', false)
    }
  }

  #transmit(attempt: Attempt<JobSend>): void {
    const { send, peer } = attempt
    if (!this.gate.mayStart(send)) {
      if (this.#runner.end(attempt, undefined, 'neutral')) this.#putBack(send)
      return
    }
    if (send.closed > 0) this.#announceWake(send, peer)
    const isRefused = this.#components.sending.foreign.at(peer) !== undefined && needsReports(attempt)
    if (!isRefused) this.#runner.sender.transmit(attempt)
    else if (this.#runner.end(attempt, undefined, 'neutral')) {
      if (send.retryAt !== undefined && this.#sleepsOn(send)) return
      send.history.charges.avoid(peer)
      this.#runner.judge(send, 'not-started', EXTERNAL_HOST)
    }
  }

  /** A job that has passed the hold of a failing pool must not make its retry, which may be due by the time it runs. */
  #announceWake(send: JobSend, peer: string): void {
    const { clock, stalls } = this.#components.sending
    const now = Math.floor(clock.now())
    if (send.kept?.[0] !== peer) this.keepers.release(send, false)
    if (send.skipsRetry && stalls.held.applies(send.template, send))
      send.retryAt = Math.max(send.retryAt ?? 0, now + OUTAGE_HOLD_MS)
    else if ((send.retryAt ?? 0) <= now) {
      send.skipsRetry = false
      send.retryAt = undefined
    }
    const { retryAt, draft, row } = send
    const kept = (send.kept !== undefined && !this.keepers.wakers.has(row)) || undefined
    const { extra } = draft!
    const crashed = send.setbacks?.charges.crashes ? extra?.steps : undefined
    if (retryAt !== extra?.retryAt || kept !== extra?.kept || crashed !== extra?.crashed)
      draft!.extra = { ...extra, retryAt, kept, crashed }
  }

  /** If its pool has only external hosts, a job that was woken early waits for the rest of its retry delay. */
  #sleepsOn(send: JobSend): boolean {
    const { clock, sending } = this.#components
    const peers = sending.router.group(send.template.name)?.targets.keys()
    if (peers?.some((peer) => sending.foreign.at(peer) === undefined)) return false
    send.waits = undefined
    this.recordTransition(send, { kind: 'delayed', delay: Math.max(0, Math.ceil(send.retryAt! - clock.now())) })
    this.#settle(send)
    return true
  }

  progress(attempt: Attempt<JobSend>, running: boolean): Promise<unknown> | undefined {
    const { send, peer } = attempt
    if (attempt.ended || send.gone) return undefined
    this.#runner.progress(attempt)
    const { roster, sending, proposer } = this.#components
    if (running) send.startedAt = Math.floor(sending.clock.now())
    if (running) this.keepers.release(send)
    // A handler that ends this process takes the leader with it. From the second attempt on, the start is on record.
    const mustRecord = peer === sending.self && send.attempts > 1
    if (running && (mustRecord || !roster.reports(send.template.name, peer))) this.running(send)
    return running && mustRecord ? proposer.committed.catch(() => {}) : undefined
  }

  /** A node of the mesh acknowledges only a committed success, so this has an effect only for an external host. */
  acknowledged({ send, peer, ended }: Attempt<JobSend>): void {
    if (send.gone || (ended && !send.accepts(peer, send.attempts))) return
    send.worker = peer
    send.error = undefined
    this.succeeded(send, NO_VALUE)
  }

  failed(attempt: Attempt<JobSend>, error: unknown, delay: number | undefined, trace?: string): void {
    const { send, run } = attempt
    if (!this.#runner.end(attempt, error)) return
    if (send.portable !== undefined) {
      // No outcome was reported, so only the gateway has gone. Its worker gets a lease in which to reach another one.
      this.adopt(send, send.worker, send.attempts).adoptedFrom = attempt.member
      return
    }
    if (hasCode(error, 'ERR_RETURNED')) send.skipsRetry = this.#isEarly(send)
    if (send.kept !== undefined && hasCode(error, 'ERR_RETURNED') && this.gate.mayStart(send)) {
      this.#leaveKeeper(send)
      return
    }
    if (attempt.loss !== undefined || outcomeOfError(error) === 'not-started') send.home = undefined
    if (send.constraints?.key !== undefined && hasCode(error, 'ERR_RETURNED')) this.#offerToOthers(attempt)
    const mayHaveRun = STARTED_RUNS.includes(run) || send.recorded.kind === 'running'
    if (attempt.loss !== undefined && mayHaveRun) this.#log(send, run === 'stopped' ? 'interrupted' : 'crashed', error)
    const outcome = attempt.loss === undefined && run !== 'unsent' ? this.#note(send, error, trace) : undefined
    if (outcome === 'refused') this.#runner.judge(send, outcome, error)
    else if (hasCode(error, 'ERR_RETURNED') && !this.gate.mayStart(send)) this.#putBack(send)
    else if (outcome === 'shed') this.#runner.judge(send, 'not-started', error, undefined, attempt)
    else this.#runner.failed(attempt, error, delay)
  }

  /** A coordinated agent has no local state. */
  #offerToOthers({ send, member }: Attempt<JobSend>): void {
    if (member.coordinated !== undefined) send.mayMove = () => true
    else send.mayMove ??= () => this.keys.isFree(send.template)
  }

  /** A retry delay is kept in the table. Shorter waits, for a worker or a link, stay in memory. */
  suspended(send: JobSend, delay: number | undefined): void {
    const { answered, recorded } = send
    send.answered = false
    send.failedStep = undefined
    if (answered && delay !== undefined) {
      send.closed = send.attempts
      // Only an update of this kind can extend the ttl.
      if (send.resumeBy > this.#components.state.table.rows.endsAt[send.row]!) this.record(send, 'waiting')
      const dueAt = Math.ceil(this.#components.clock.now() + delay)
      const parked = send.waits && { ...untilRetry(send.waits, dueAt), expires: true, isRetry: true }
      if (parked !== undefined) send.retryAt = Math.max(send.retryAt ?? 0, dueAt)
      this.recordTransition(send, { kind: 'delayed', delay: Math.ceil(delay) }, parked && { parked })
      this.#settle(send)
      return
    }
    send.attempts = Math.max(send.attempts, send.closed)
    if (delay === undefined) {
      // It waits for a worker, or for a failing pool to recover. Other jobs may be able to use its place.
      this.#components.scheduler.places.release(send.row)
      this.#unload(send)
    }
    if (send.bound !== undefined) send.leaveWindow()
    if (recorded.kind === 'running' || send.attempts > recorded.attempt) this.record(send, 'waiting')
  }

  givenUp(send: JobSend, error: unknown): void {
    if (this.#stopped) return
    const final = finalError(send, error as MeshError)
    const shape = boundedError({ ...toAnswerShape(final), thrown: wasThrown(final), child: childOf(final) })
    const { attempts } = send
    this.#settle(send)
    send.error = shape
    send.closed = attempts
    if (send.undo === undefined) this.#announce('job-failed', send, this.#record(send, { kind: 'failed' }, attempts))
    else this.#undoFailed(send, send.failedStep)
  }

  /** The undo goes on with the next step, which gets retries of its own. An error of no step ends it. */
  #undoFailed(send: JobSend, step: string | undefined): void {
    const { proposer, emit } = this.#components
    const { code, message } = send.error!
    const event = { kind: 'job-undo-failed', agent: send.template.name, id: send.id, step, code, message } as const
    send.restart(withFailure(send.undo!, step, send.error!))
    const index =
      step === undefined ? this.#endUndo(send) : this.#record(send, { kind: 'delayed', delay: 0 }, send.attempts)
    proposer.onApplied(index, (result) => result === UpdateResult.applied && emit(event))
  }

  /** Ends the job with the outcome that has led to its undo. */
  #endUndo(send: JobSend): number {
    const { outcome, error } = send.undo!
    send.error = error
    send.closed = send.attempts
    const index = this.#record(send, { kind: outcome }, send.attempts)
    if (outcome === 'failed' && error !== undefined) this.#announce('job-failed', send, index)
    return index
  }

  /** Raises the event once the update at `index` has taken effect. */
  #announce(kind: 'job-failed' | 'job-unfinished', send: JobSend, index: number): void {
    const { proposer, emit } = this.#components
    const { template, id, error } = send
    const attempts = send.shown(send.attempts)
    const event = { kind, agent: template.name, id, attempts, code: error!.code, message: error!.message }
    proposer.onApplied(index, (result) => result === UpdateResult.applied && emit(event))
  }
}

/** Whether the attempt needs a worker that reports its runs and replays steps. */
function needsReports({ send, exclusive }: Attempt<JobSend>): boolean {
  const isResumed = (send.retryAt ?? send.wakes ?? send.undo ?? send.redoneAt) !== undefined
  return exclusive || isResumed || send.template.attributes.guarantee!.job!.turn === true
}

/** Rewords the runner's errors, which speak of messages and dead letters. */
function finalError({ answered, worker, history }: JobSend, error: MeshError): unknown {
  if (wasThrown(error)) return error
  // After the last retry, the handler's own error says more than the number of attempts.
  if (hasCode(error, 'ERR_MAX_RETRIES') && answered) return error.cause
  if (hasCode(error, 'ERR_POISON')) {
    if (history.charges.blocksWorkers(1)) return BLOCKS_WORKERS
    const summary = `${history.charges.crashes} processes died while they ran this job (limits.maxCrashes).`
    return new MeshError(
      'ERR_POISON',
      `${summary} A handler that blocks the event loop for good looks the same. Fix the handler, then retry the job.`
    )
  }
  if (error === TURN_LOST || !hasCode(error, 'ERR_WORKER_LOST')) return error
  const summary = `The exactly-once job may have taken effect on ${worker}, which has gone.`
  return new MeshError('ERR_WORKER_LOST', `${summary} Check whether it did. If not, retry the job.`)
}
