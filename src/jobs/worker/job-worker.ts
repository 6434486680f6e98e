/** The worker's side of replicated jobs: takes them from the leader and keeps them until their outcome is committed. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { msOf } from '../../../protocols/envelope/message/iso-time.ts'
import { MeshError, type RemoteErrorShape, toRemoteShape } from '../../../protocols/errors.ts'
import { Verdict } from '../../../protocols/replicated-jobs/constants.ts'
import type { AcquireReply } from '../../../protocols/replicated-jobs/limits.ts'
import type {
  BlockedRun,
  Call,
  CallOf,
  InboxReply,
  RunReport,
  StepsReply,
  TakeoverReply
} from '../../../protocols/replicated-jobs/messages.ts'
import type { ActiveHandlers } from '../../agent/handlers/active-handlers.ts'
import type { AgentRegistry } from '../../agent/host/registry.ts'
import { DEFAULT_ATTEMPT_MS, ifUndelivered } from '../../agent/state/delivery-lock.ts'
import { jobDeliveryNames } from '../../agent/state/delivery-names.ts'
import { RETURNED } from '../../agent/work-item.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { ShortLivedMap } from '../../base/core/collections/short-lived-map.ts'
import type { Random } from '../../base/core/machine.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { CompanionLocator } from '../../consensus/companion-types.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { noAgentError } from '../../routing/errors.ts'
import type { Store } from '../../storage/types.ts'
import type { RunWarning } from '../core/run/events.ts'
import { NO_ROOM } from '../core/run/journal.ts'
import type { RunEnvironment } from '../core/run/ports.ts'
import type { JobEvent } from '../events.ts'
import { timeOf } from '../values.ts'
import { Claims } from './claims.ts'
import { CommitRecords, runKey } from './commit-records.ts'
import { Corrections } from './corrections.ts'
import { JobCall } from './job-call.ts'
import { JobRun, type ReportedRun, type RunHost, withoutResult } from './job-run.ts'
import { ParkedRuns } from './parked-runs.ts'
import { Reporter, type WorkerFacts } from './reporter.ts'
import { resumedMessage } from './resumed-message.ts'
import type { EstimateRequest } from './run-driver.ts'
import { runEnvironment } from './run-environment.ts'
import { SettlingRuns } from './settling-runs.ts'

/** These may concern a job's result. The others concern the handler's code, and are emitted once. */
const WARNINGS_PER_JOB: readonly RunWarning['kind'][] = [
  'job-child-mismatch',
  'job-error-class-lost',
  'job-replay-changed',
  'job-request-changed',
  'job-replay-slow',
  'job-replay-stalled',
  'job-undo-unsafe'
]
export interface JobWorkerComponents {
  readonly clock: Clock
  readonly random: Random
  readonly limits: Pick<Limits, 'messageBytes' | 'deliveryTimeout'>
  readonly client: LeaderClient<Call>
  readonly locator: CompanionLocator
  readonly registry: AgentRegistry
  readonly handling: ActiveHandlers
  store(): Store
  emit(event: JobEvent): void
}

export interface Takeover extends Omit<CallOf<'takeover'>, 'op'> {
  /** Resolves with the local instance that continues the run. */
  instance(): Promise<string>
  isWanted(): boolean
  /** The outside worker repeats all calls of the attempt. */
  readonly isReplayed: boolean
}

/** Reports within a lease. */
const REPORTS_PER_LEASE = 5
const MAX_REPORT_INTERVAL_MS = 1_000
const MAX_HOMES = 16_384
const MAX_WARNED = 1_024

/** Invariant: a job has at most one run here, from its arrival until the leader's verdict on its end. */
export class JobWorker implements RunHost {
  readonly messageBytes: number
  readonly clock: Clock
  readonly random: Random
  readonly records: CommitRecords
  readonly parked: ParkedRuns<JobRun>
  readonly environment: RunEnvironment
  readonly corrections: Corrections
  readonly #components: JobWorkerComponents
  readonly #runs = new ShortLivedMap<string, ReportedRun>()
  readonly #settling = new SettlingRuns()
  readonly #claims: Claims
  readonly #reporter: Reporter<ReportedRun>
  /** For each attribute set of a leader, the set with the submitter's source. */
  readonly #submitted = new WeakMap<AttributeSet, AttributeSet>()
  /** Jobs for `handle` handlers that are suspected of crashing workers. Only the first is running. */
  readonly #suspects: JobCall[] = []
  /** The jobs that have failed after changing local state. */
  readonly #homes = new BoundedSet<string>(MAX_HOMES)
  readonly #warned = new BoundedSet<string>(MAX_WARNED)
  #stopping = false

  constructor(components: JobWorkerComponents) {
    const { clock, client, limits, store } = components
    this.#components = components
    this.messageBytes = limits.messageBytes
    this.clock = clock
    this.random = components.random
    this.environment = runEnvironment(clock, this.random, this.messageBytes)
    this.records = new CommitRecords(store)
    this.parked = new ParkedRuns({ clock, client })
    this.#claims = new Claims(
      clock,
      (run) => this.#reporter.report(run),
      () => this.#reporter.movedAt
    )
    this.corrections = new Corrections(clock, this.random, () => this.#reporter.schedule())
    this.#reporter = new Reporter({
      clock,
      client,
      corrections: this.corrections,
      interval: Math.min(MAX_REPORT_INTERVAL_MS, limits.deliveryTimeout / REPORTS_PER_LEASE),
      lease: limits.deliveryTimeout,
      lapsed: (run) => {
        // A claim already fences the start.
        if (run instanceof JobRun && run.phase === 'queued' && !run.needsClaim) this.#recall(run)
      },
      describe: (runs) => this.#describe(runs),
      runs: () => this.#runs.values(),
      reporting: (run) => this.#reporting(run),
      onVerdict: (run, report, verdict) => this.#onVerdict(run, report, verdict),
      tooLarge: (run, report, error) => this.#dropValue(run, report, error)
    })
  }

  /** Reports the jobs that had committed when this node last stopped. */
  async load(): Promise<void> {
    for await (const { agent, id, time, attempt, outcome } of this.records.all()) {
      const key = runKey(agent, id, time)
      const run: ReportedRun = { key, agent, id, time, attempt, phase: 'ended', outcome, parts: [], firstPart: 0 }
      this.#runs.set(key, run)
      this.#reporter.report(run)
    }
  }

  /** Whether an outcome, a claim or a correction waits for the leader, or steps are finishing without a slot. */
  get busy(): boolean {
    if (!this.#stopping && !this.#settling.local.next().done) return true
    if (this.corrections.isBusy) return true
    return this.#runs
      .values()
      .some(
        (run) =>
          run instanceof JobRun &&
          (run.phase === 'ended' ||
            run.phase === 'claiming' ||
            run.steps?.machine.hasFinishingSteps(this.clock.monotonic()))
      )
  }

  /** The peer has become the leader, and waits to hear what this node holds. */
  resync(peer: string, leadershipIndex: number): void {
    if (leadershipIndex < this.#reporter.leadershipIndex) this.#reporter.probe()
    else {
      this.#components.client.follow(peer)
      this.#reporter.resync(leadershipIndex)
    }
  }

  notified({ agent, id, time, count }: CallOf<'notified'>): void {
    this.#runs.get(runKey(agent, id, time))?.steps?.send({ kind: 'notified', count })
  }

  /** The leader has quota for the step with this key. An empty key means that it has a place for the run. */
  proceed({ agent, id, time, key }: CallOf<'proceed'>): void {
    const run = this.#runs.get(runKey(agent, id, time))
    if (key !== '') run?.steps?.send({ kind: 'invited', key })
    else if (run?.steps !== undefined) this.#reporter.report(run)
  }

  discard({ agent, id, time, attempt, isEnded }: CallOf<'discard'>): void {
    const run = this.parked.get(runKey(agent, id, time))
    if (run?.attempt === attempt) run.discard(isEnded)
  }

  busyKeys(call: CallOf<'settling'>): number[] {
    return this.#settling.busyKeys(call, this.#runs.values())
  }

  accept(inbound: Inbound): void {
    const { peer, target } = inbound
    const message = inbound.message as WireMessage
    const leadershipIndex = message.guarantee!.job!.epoch
    const refusal = this.#refusal(inbound, leadershipIndex)
    if (refusal !== undefined) {
      inbound.refuse(refusal)
      return
    }
    if (leadershipIndex > this.#reporter.leadershipIndex) this.resync(peer, leadershipIndex)
    const time = timeOf(msOf(message.time))
    const key = runKey(target, message.id, time)
    const kept = inbound.attempt > 1 ? this.parked.get(key) : undefined
    // Until the leader has the report that parks the job, a message is only a copy.
    const isCopy = this.#runs.get(key) === kept && message.extra?.wakes?.[1] !== kept?.attempt
    if (kept !== undefined && !isCopy && kept.unpark(inbound)) {
      this.#runs.set(key, kept)
      this.#reporter.keepLeases()
      if (kept.commitsOnce) this.#claims.add(kept)
      void kept.continue()
      return
    }
    const known = this.#runs.get(key)
    if (known instanceof JobRun) {
      known.attach(inbound)
      this.#components.registry.absorbed(inbound)
      return
    }
    // Without its handler, the job has no reason to overtake others or to wait for this worker.
    if (message.extra?.kept === true) {
      inbound.refuse(RETURNED)
      return
    }
    message.vouchedAs(this.#submittedAttributes(message.attributes))
    const run = new JobRun(inbound, key, time, this)
    const isExclusive = run.commitsOnce
    run.isHome = run.attempt > 1 && this.#homes.has(key)
    this.#runs.set(key, run)
    this.#reporter.keepLeases()
    if (known !== undefined || ((isExclusive || run.attempt > 1) && this.records.has(key))) void this.#repeat(run)
    else {
      const startsOnce = isExclusive || (run.isTurn && message.guarantee!.maxRetries === 0)
      if (startsOnce && !run.isUndo) this.#claims.add(run)
      this.#deliver(run)
    }
  }

  /** Resolves with the node that holds the portable run now, or with undefined if the run is over. */
  async takeOver({ instance, isWanted, isReplayed, ...call }: Takeover): Promise<string | undefined> {
    const { client, registry, clock } = this.#components
    const ask = (from: string | undefined): Promise<TakeoverReply | undefined> =>
      client.call({ op: 'takeover', ...call, from }, { isWanted })
    let reply = await ask(call.from)
    const own = reply?.run && this.#runs.get(runKey(call.agent, call.id, reply.run.time))
    // The leader cannot tell two runs on one node apart, so the first must store nothing once the second has loaded.
    if (own instanceof JobRun && own.phase === 'running') {
      this.#drop(own)
      await this.#reporter.whenAnswered()
      reply = await ask(reply!.holder)
    }
    if (reply?.run === undefined) return reply?.holder
    const { agent, id } = call
    const { time } = reply.run
    const run = new JobRun(resumedMessage(agent, id, reply.run), runKey(agent, id, time), time, this)
    await run.resume(call.key, reply.run, isReplayed)
    const inbox = registry.inboxOf(agent, await instance())
    if (inbox === undefined || this.#stopping) throw stoppedError()
    const former = this.#runs.get(run.key)
    if (former instanceof JobRun && former.phase === 'ended') former.answer(false)
    else if (former instanceof JobRun) this.#drop(former)
    this.#runs.set(run.key, run)
    this.#reporter.keepLeases()
    inbox.serve(new JobCall(run, clock))
    return reply.holder
  }

  #refusal({ peer, target, lease }: Inbound, leadershipIndex: number): MeshError | undefined {
    const { locator } = this.#components
    if (lease === undefined) return new MeshError('ERR_INVALID_MESSAGE', 'A replicated job must be acknowledged.')
    if (this.#stopping) return noAgentError(target)
    // This node may not have heard of the group yet, so the job must not fail for good.
    if (!locator.admits(peer))
      return new MeshError('ERR_NO_CONSENSUS', `${peer} is not known to be in this node's control plane.`)
    if (leadershipIndex >= this.#reporter.leadershipIndex) return undefined
    this.#reporter.probe()
    return new MeshError('ERR_NO_QUORUM', `${peer} has been replaced as the leader of the replicated jobs.`)
  }

  #submittedAttributes(attributes: AttributeSet): AttributeSet {
    let submitted = this.#submitted.get(attributes)
    if (submitted === undefined)
      this.#submitted.set(attributes, (submitted = { ...attributes, source: attributes.guarantee!.job!.source }))
    return submitted
  }

  /** The job has taken effect here before. */
  async #repeat(run: JobRun): Promise<void> {
    run.detach()
    try {
      const outcome = await this.records.read(run.key)
      if (outcome === undefined) run.refuse(RETURNED)
      else run.recover(outcome)
    } catch (cause) {
      run.refuse(new MeshError('ERR_STORAGE', `The record of job "${run.id}" cannot be read.`, { cause }))
    }
  }

  #deliver(run: JobRun): void {
    const { registry } = this.#components
    if (registry.kindForJob(run) === 'receive') {
      registry.admit(run)
      return
    }
    run.detach()
    // A request cannot wait once it is in its queue. Such handlers have many slots, so it is about to start anyway.
    if (run.needsClaim) void this.claim(run).then(() => this.#serveClaimed(run))
    else this.#serve(run)
  }

  /** A retry does not start if another instance of a coordinated agent has committed the job. */
  async #serveClaimed(run: JobRun): Promise<void> {
    const coordinator = this.#components.registry.first(run.agent)?.coordinator
    try {
      if (coordinator !== undefined && run.commitsOnce && run.attempt > 1) {
        const names = jobDeliveryNames(run.agent, run.message, run.attempt)
        if (!(await ifUndelivered(coordinator, names, { timeout: DEFAULT_ATTEMPT_MS }, () => {})))
          return await run.committedBefore(coordinator)
      }
    } catch (cause) {
      return run.refuse(
        new MeshError('ERR_NO_QUORUM', `The delivery log of job "${run.id}" cannot be read.`, { cause })
      )
    }
    if (run.cancelled) run.refuse(RETURNED)
    else this.#serve(run)
  }

  #serve(run: JobRun): void {
    const call = new JobCall(run, this.#components.clock)
    if (run.suspect) this.#isolate(call, run)
    else this.#components.registry.serve(call)
  }

  /** Runs suspects one at a time, so that the deciding crash is not another suspect's. */
  #isolate(call: JobCall, run: JobRun): void {
    const { registry, clock } = this.#components
    const suspects = this.#suspects
    call.release()
    call.onFinished = run.onWaiting = () => {
      call.onFinished = run.onWaiting = undefined
      const wasRunning = suspects[0] === call
      suspects.splice(suspects.indexOf(call), 1)
      const next = wasRunning ? suspects[0] : undefined
      if (next !== undefined) clock.endOfIteration(() => next.finished || registry.serve(next))
    }
    if (suspects.push(call) === 1) registry.serve(call)
  }

  #reporting(run: ReportedRun): boolean {
    if (this.#runs.get(run.key) !== run) return false
    if (run instanceof JobRun) run.reported = true
    return !(run instanceof JobRun && run.dropped)
  }

  #describe(runs: readonly ReportedRun[]): WorkerFacts {
    const { registry, store } = this.#components
    const ephemeral = !store().durable
    const blocked: BlockedRun[] = []
    const stateful: number[] = []
    let suspects: number | undefined
    for (const [position, run] of runs.entries()) {
      if (run.agent !== runs[position - 1]?.agent && registry.first(run.agent)?.usesLocalState?.())
        stateful.push(position)
      if (run.phase === 'ended') this.#settling.follow(run)
      if (!isBlocked(run)) continue
      suspects ??= [...this.#runs.values()].filter(isBlocked).length
      blocked.push([position, run.blockedMs, Number(suspects === 1 || run.suspect)])
    }
    const settling = this.#settling.unknownTo(this.#reporter.leadershipIndex)
    return { ephemeral, stateful, ...(settling && { settling }), ...(blocked.length > 0 && { blocked }) }
  }

  #onVerdict(
    run: ReportedRun,
    { attempt, phase, firstPart, parts, steps, portable }: RunReport,
    verdict: number
  ): void {
    if (this.#runs.get(run.key) !== run || attempt !== run.attempt) return
    if (verdict === Verdict.recall) this.#recall(run)
    else if (run instanceof JobRun && (verdict === Verdict.keep || verdict === Verdict.full)) {
      if (verdict === Verdict.full) run.steps?.send({ kind: 'unsavable', error: NO_ROOM })
      else if (steps !== undefined) run.steps?.send({ kind: 'saved', end: steps.first + steps.unsaved.length })
      run.releaseParts(firstPart + parts.length)
      if (portable !== undefined) run.confirmed()
      if (phase === 'claiming' && run.phase === 'claiming') this.#claims.granted(run)
      else if (run.steps?.journal.unsaved.length || run.phase === 'ended') this.#reporter.report(run)
      else if (run.parts.length > 0) this.progressed(run)
    } else if (run instanceof JobRun && run.phase !== 'ended') this.#drop(run, verdict !== Verdict.drop)
    else {
      this.forget(run)
      const recordedIn = run instanceof JobRun ? run.recordedIn : 'store'
      if (verdict === Verdict.done && recordedIn !== undefined) this.records.delete(run, recordedIn)
      if (run.outcome?.ok === false && run.outcome.isHome) this.#homes.add(run.key)
      if (run instanceof JobRun) run.answer(verdict === Verdict.done)
    }
  }

  /** This node's `limits.messageBytes` is above the leader's. */
  #dropValue(run: ReportedRun, { outcome, firstPart, parts }: RunReport, error: MeshError): void {
    if (outcome?.ok) {
      run.outcome = withoutResult(error)
      this.resultDropped(run, run.outcome.error!)
    } else if (run instanceof JobRun && parts.length > 0) run.dropPart(firstPart + parts.length - 1, error)
    else run.steps?.send({ kind: 'unsavable', error })
  }

  /** A dropped run is not reported, and is forgotten when it ends. One that has ended must wait for its verdict instead. */
  #drop(run: JobRun, hasMoved = true): void {
    if (run.phase === 'ended') return
    run.hasMoved = hasMoved
    run.dropped = true
    run.steps?.forget()
    this.#settling.follow(run)
    this.#claims.delete(run)
    this.#components.handling.abortCancelled()
  }

  /** Aborts the `handle` handlers whose jobs were cancelled. */
  abortCancelled(): void {
    for (const run of this.#runs.values()) {
      if (!(run instanceof JobRun && run.cancelled)) continue
      run.onCancel?.()
      run.steps?.abort(new MeshError('ERR_ABORTED', 'The job was cancelled.'))
    }
  }

  /** Ends all runs, because the node is stopping. */
  interrupt(reason: MeshError): void {
    this.#stopping = true
    for (const run of this.#settling.local) this.#reportUnsettled(run)
    this.#claims.withdrawAll()
    this.parked.discardAll()
    for (const run of this.#runs.values()) this.#withdraw(run)
    this.#components.handling.end(reason, ({ job }) => job !== undefined)
    for (const run of this.#runs.values()) if (run instanceof JobRun) run.steps?.abort(reason)
  }

  #reportUnsettled(run: JobRun): void {
    const step = run.steps!.unsettled.stepToUndo
    const loss =
      step === undefined
        ? 'An aborted step has outlasted the stop of its worker, so the next job of its key may overtake it.'
        : `The step "${step}" was aborted, and it or its undo has outlasted the stop of its worker. It may not be undone.`
    this.resultDropped(run, toRemoteShape(new MeshError('ERR_STOPPED', `${loss} Raise the drain timeout.`)))
  }

  /** A job with a commit record is about to report that, and returning it would deny the commit. */
  #recall(run: ReportedRun): void {
    if (!this.records.has(run.key)) this.#withdraw(run)
  }

  /** Returns the job to the leader, unless it has started. */
  #withdraw(run: ReportedRun): void {
    if (!(run instanceof JobRun) || run.started) return
    run.withdrawn = true
    this.#claims.delete(run)
    run.onCancel?.()
    run.refuse(RETURNED)
  }

  stop(): void {
    this.#reporter.stop()
    this.parked.stop()
    this.corrections.stop()
  }

  // ---- RunHost -----------------------------------------------------------------------------------------------------

  lapseSince(startedAt: number, timeout: number): number | undefined {
    return this.#components.handling.history.lapseSince?.(startedAt, timeout)
  }

  get isStopping(): boolean {
    return this.#components.handling.stopped
  }

  mayLeave({ agent }: JobRun): boolean {
    return this.#components.registry.first(agent)?.usesLocalState?.() === false
  }

  changed(run: JobRun, urgent: boolean): void {
    if (urgent) this.#reporter.report(run)
    else this.#reporter.reportSoon(run)
  }

  progressed(run: JobRun): void {
    if (run.awaitsParts) this.#reporter.report(run)
    else this.#reporter.reportParts(run)
  }

  async readSteps(run: JobRun, from: number, signal: AbortSignal): Promise<StepsReply> {
    const { agent, id, attempt } = run
    const reply = await this.#read<StepsReply>(run, { op: 'steps', agent, id, attempt, from }, signal)
    // Until the leader has loaded a job for its undo, it cannot tell which attempt is current.
    if (!reply.isUndoing || run.isUndo) return reply
    if (!signal.aborted) this.#drop(run, false)
    throw new MeshError('ERR_ABORTED', `Job "${id}" has ended, and is being undone.`)
  }

  readInbox(run: JobRun, after: number, signal: AbortSignal): Promise<InboxReply> {
    const { agent, id, attempt } = run
    return this.#read(run, { op: 'inbox', agent, id, attempt, after }, signal)
  }

  acquire(run: JobRun, request: EstimateRequest, signal: AbortSignal): Promise<AcquireReply> {
    const { agent, id, attempt } = run
    return this.#read(run, { op: 'acquire', agent, id, attempt, ...request }, signal)
  }

  #read<Reply>(run: JobRun, call: Call, signal: AbortSignal): Promise<Reply> {
    const reply = this.#components.client.call<Reply>(call, { isWanted: () => !signal.aborted })
    return reply.catch((error: MeshError) => {
      const isOver = error.code === 'ERR_ABORTED' || error.code === 'ERR_FENCED'
      if (isOver && !signal.aborted) this.#drop(run, error.code === 'ERR_FENCED')
      throw error
    })
  }

  /** A warning about a handler's code is given once. One about a job's result is given for each job. */
  warn({ agent, id, message: { type } }: JobRun, { isPerJob, ...warning }: RunWarning): void {
    const key = `${warning.kind} ${'reason' in warning ? warning.reason : ''} ${agent} ${type}`
    if (!isPerJob && !WARNINGS_PER_JOB.includes(warning.kind)) {
      if (this.#warned.has(key)) return
      this.#warned.add(key)
    }
    this.#components.emit({ ...warning, agent, id } as JobEvent)
  }

  claim(run: JobRun): Promise<void> {
    return this.#claims.claim(run)
  }

  forget(run: ReportedRun): void {
    this.#settling.follow(run)
    if (run instanceof JobRun && run.needsClaim) this.#claims.delete(run)
    if (run instanceof JobRun) run.steps?.forget()
    if (this.#runs.get(run.key) === run) this.#runs.delete(run.key)
  }

  resultDropped({ agent, id }: ReportedRun, { code, message }: RemoteErrorShape): void {
    this.#components.emit({ kind: 'job-result-dropped', agent, id, code, message })
  }
}

function isBlocked(run: ReportedRun): run is JobRun & { blockedMs: number } {
  return run instanceof JobRun && run.blockedMs !== undefined
}
