/** The leader's state for a job that it has loaded, and the message that carries the job to a worker. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { isoTime } from '../../../protocols/envelope/message/iso-time.ts'
import { traceOf } from '../../../protocols/envelope/message/message-trace.ts'
import type { RemoteErrorShape } from '../../../protocols/errors.ts'
import { jobOperationOf } from '../../../protocols/jobs/operations.ts'
import {
  type AwaitedEvents,
  type Keeper,
  type OpenWaits,
  type Portable,
  type StateUpdate,
  type Setbacks as StoredSetbacks,
  type Submission,
  type Submitter,
  shownAttempt,
  type Undo,
  type Wakes
} from '../../../protocols/replicated-jobs/messages.ts'
import { splitOrigin } from '../../../protocols/replicated-jobs/origin.ts'
import type { Clock } from '../../base/ports.ts'
import { Charges } from '../../delivery/core/failure-policy.ts'
import { PendingSend, Setbacks } from '../../delivery/sender/sends/pending-send.ts'
import { storedTemplate, type Template } from '../../messaging/options/templates.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { agentOf, sourceOf } from '../../messaging/source.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { Term } from './term.ts'

/** The state of a job's attempts in its latest update, which may not be committed yet. */
export type Recorded = Pick<StateUpdate, 'kind' | 'attempt' | 'worker' | 'setbacks'>

const NO_ATTEMPT: Recorded = { kind: 'waiting', attempt: 0, worker: '', setbacks: undefined }

/** The jobs of one flow that wait in memory. */
export interface Occupancy {
  enter(bytes: number): void
  /** `startedAfter` is the time from loading the job to hearing of its start, in ms. */
  leave(bytes: number, startedAfter?: number): void
}

/** A loaded job, as `AttemptRunner` sends it. It has no deadline there, because the job table expires jobs. */
export class JobSend extends PendingSend {
  readonly row: number
  readonly sequence: number
  readonly id: string
  readonly time: number
  readonly bytes: number
  recorded: Recorded
  /** The worker of the current or last attempt. */
  worker: string
  /** The highest attempt whose outcome is final. Reports of attempts up to this one are ignored. */
  closed: number
  bound: StoredSetbacks['bound']
  /** The group of the last worker that claimed the job, if its agent is coordinated. It outlasts the claim. */
  coordinated: string | undefined
  /** The worker whose local state the job has changed. */
  home: string | undefined
  /** While it is set, losing `worker` does not end the attempt. */
  portable: Portable | undefined
  error: RemoteErrorShape | undefined
  /** The encoded history of its attempts, and when the current one started, in ms since 1970. */
  log: string | undefined
  startedAt: number | undefined
  /** Stored with a success: the positions of the steps that its handler did not reach. */
  unreached: readonly number[] | undefined
  wakes: Wakes | undefined
  /** Set while the job is being undone. */
  undo: Undo | undefined
  redoneAt: number | undefined
  /** The step that has failed the open attempt. */
  failedStep: string | undefined
  /** What its run waits for, as the holder has last reported. */
  awaited: AwaitedEvents | undefined
  /** From the outcome of its run, if `awaited` is to end the retry delay. */
  wakesAfter: number | undefined
  kept: Keeper | undefined
  /** The end of its retry delay in ms since 1970, and the waits that wake it before its retry. */
  retryAt: number | undefined
  waits: OpenWaits | undefined
  override skipsRetry = false
  /** After an interruption or a wait, the job may start again until this time, even beyond its ttl. In ms since 1970. */
  resumeBy = 0
  /**
   * Set while `worker` holds the job without an attempt of this leader: the time of its last report, in monotonic ms.
   */
  adoptedAt: number | undefined
  /** The instance that sent that report, once this node knows it. */
  adoptedFrom: Member | undefined
  override tenant = ''
  override isResumed = false
  override hasEndedTurn = false
  override wasPaid = false
  /** The latest outcome that its run has reported is a value. */
  hasAdvanced = false
  failedStepMs: number | undefined
  /** Its worker is to return it, unless it has started. */
  isRecalled = false
  /** An update of it may be on its way into the log. */
  hasUpdates = false
  /** Its run only waits, and holds no place. */
  isResting = false
  /** It was adopted with a place, but its run may have given that up. */
  isPlaceAssumed = false
  /** Its place was given away while its worker was cut off, and its run does not know that yet. */
  hasLostPlace = false
  /** The handler has failed or postponed the open attempt. */
  answered = false
  /** Set once a worker has returned the job. Says whether it may leave the owner of its key. */
  mayMove: (() => boolean) | undefined
  /** Set while a cancellation waits for the worker. It resolves with whether the job was cancelled. */
  aborting: PromiseWithResolvers<boolean> | undefined
  /** Whether the draft has its data, and the window that counts the job. */
  hasData = true
  window: Occupancy | undefined
  /** Set while it is held because its party is failing: the window to which it returns. */
  heldFrom: { readonly window: Occupancy | undefined } | undefined

  constructor(template: Template, draft: Draft, row: number, sequence: number, time: number, recorded = NO_ATTEMPT) {
    const key = draft.extra?.key
    const urgent = template.lane === 'control'
    super(template, draft, key === undefined && !urgent ? undefined : { key, urgent }, Number.POSITIVE_INFINITY)
    const { attempt, worker, setbacks } = (this.recorded = recorded)
    this.row = row
    this.sequence = sequence
    this.id = draft.id!
    this.time = time
    this.bytes = draft.size
    this.accepted = true
    this.attempts = attempt
    this.worker = worker
    this.closed = setbacks?.closed ?? 0
    this.bound = setbacks?.bound
    this.coordinated = setbacks?.coordinated
    this.home = setbacks?.home
    this.portable = recorded.kind === 'running' ? setbacks?.portable : undefined
    this.error = setbacks?.error
    this.log = setbacks?.history
    if (setbacks === undefined) return
    this.wakes = setbacks.wakes
    this.isResumed = isResumed(setbacks)
    this.undo = setbacks.undo
    this.redoneAt = setbacks.redoneAt
    this.kept = setbacks.kept
    this.retryAt = setbacks.retryAt
    this.waits = setbacks.waits
    const { retries, crashes, failedOn = [], blocks = 0, steps = 0, lastOn, maxRetries, outage, paid = 0 } = setbacks
    const charges = { failedOn, blocks, steps, lastOn, maxRetries, outage, paid }
    this.setbacks = new Setbacks(Object.assign(new Charges(retries, crashes), charges))
  }

  /** The job is a turn that must not start a second time. Its claim shows that it may have started. */
  get startsOnce(): boolean {
    const { job, maxRetries } = this.template.attributes.guarantee!
    return job!.turn === true && maxRetries === 0
  }

  override get overtakes(): boolean {
    return this.kept !== undefined
  }

  override get runs(): number {
    return this.shown(this.attempts) - 1
  }

  override get position(): number {
    return this.sequence
  }

  /** Tells the next worker to load the job's steps before it calls the handler. */
  announceSteps(): void {
    const draft = this.draft!
    if (draft.extra?.steps !== true) draft.extra = { ...draft.extra, steps: true }
  }

  /** Tells the next worker whether it resumes or undoes the job. */
  announceRun(): void {
    const { draft, wakes, undo, redoneAt } = this
    if ((wakes ?? undo ?? redoneAt) !== undefined)
      draft!.extra = { ...draft!.extra, steps: true, wakes, undo: undo?.skipped, redoneAt }
  }

  /** Gives the job the retries of a new one. Its next run begins a new attempt, even if the job was parked. */
  restart(undo: Undo | undefined): void {
    const { wakes, attempts, recorded } = this
    this.history.charges.restore()
    // The job's own errors say nothing about which worker can undo it.
    if (undo !== undefined) this.history.charges.failedOn = []
    this.error = this.portable = this.retryAt = this.waits = undefined
    this.undo = undo
    // A job that was cancelled with its parent has no update that closes its attempt.
    this.closed = Math.max(this.closed, attempts)
    if (recorded.kind === 'running') this.recorded = { ...recorded, kind: 'waiting' }
    if (wakes?.[1] === attempts) this.wakes = [wakes[0] - 1, 0]
    if (this.startsOnce) this.bound = undefined
  }

  leaveWindow(startedAfter?: number): void {
    this.window?.leave(this.bytes, startedAfter)
    this.window = undefined
  }

  shown(attempt: number): number {
    return shownAttempt(attempt, this.wakes)
  }

  /** A copy that is in none of the runner's queues. */
  detached(): JobSend {
    const copy = new JobSend(this.template, this.draft!, this.row, this.sequence, this.time, this.recorded)
    const { worker, closed, bound, coordinated, home, portable, error, log, startedAt, hasData, setbacks } = this
    const attempts = { worker, closed, bound, coordinated, home, portable, error, log, startedAt }
    return Object.assign(copy, attempts, {
      hasData,
      hasUpdates: this.hasUpdates,
      setbacks,
      tenant: this.tenant,
      isResumed: this.isResumed,
      resumeBy: this.resumeBy,
      wakes: this.wakes,
      undo: this.undo,
      redoneAt: this.redoneAt,
      kept: this.kept,
      retryAt: this.retryAt,
      waits: this.waits
    })
  }

  /** The worker that has the job now, as far as this leader knows. */
  get holder(): string | undefined {
    return this.adoptedAt !== undefined || this.attempt?.ended === false ? this.worker : undefined
  }

  /** The worker has started the handler. Its report, which the leader records, follows a moment later. */
  get hasStarted(): boolean {
    return this.attempt?.running === true && this.holder !== undefined
  }

  /** The attempts so far, without one that only waits for a worker. */
  get attemptsMade(): number {
    return this.attempts - Number(this.state === 'in-flight' && this.holder === undefined)
  }

  /**
   * The table keeps a key's order, so a retry may leave the key's worker, which may be broken. An exactly-once job
   * needs that worker's state, unless a coordinated group has it. Once claimed, it stays with its node or that group.
   */
  override get wanted(): RouteConstraints | undefined {
    const { bound, coordinated, home } = this
    if (home !== undefined) return { ...this.constraints, peer: home }
    const needsOwner = this.template.delivery === 'exactly-once' && !coordinated
    const wasTried = this.recorded.attempt > 0 || this.setbacks?.rejectedBy !== undefined
    const leavesOwner = this.constraints?.key !== undefined && ((wasTried && !needsOwner) || this.mayMove?.())
    const constraints = leavesOwner ? { urgent: this.constraints.urgent } : this.constraints
    if (bound === undefined) return constraints
    return coordinated ? { ...constraints, coordinated } : { ...constraints, peer: this.recorded.worker }
  }

  get boundTo(): StoredSetbacks['bound'] {
    return this.coordinated ? undefined : this.bound
  }

  /** Failing jobs can eject a healthy worker. As in an outage, an undo prefers it to one that has failed the undo. */
  override get lastOn(): string | undefined {
    return super.lastOn ?? (this.undo && this.failedOn?.at(-1))
  }

  override get lastWorker(): string {
    return this.worker
  }

  override timeLeft(clock: Clock): number {
    return (this.draft!.extra?.deadline ?? Number.POSITIVE_INFINITY) - clock.now()
  }

  /** Whether a report of this attempt by this peer is about the job's current run. */
  accepts(peer: string, attempt: number): boolean {
    const { holder, recorded } = this
    if (attempt <= this.closed) return false
    if (holder !== undefined) return holder === peer
    return recorded.worker === peer || (this.bound === undefined && attempt > recorded.attempt)
  }

  /** Undefined if there are none, which is the common case. */
  get storedSetbacks(): StoredSetbacks | undefined {
    const { closed, error, bound, coordinated, home, portable, log, unreached, wakes, undo, redoneAt } = this
    if (closed === 0 && (this.setbacks ?? bound ?? error ?? log ?? portable ?? unreached) === undefined)
      return undefined
    const { retries, crashes, blocks, failedOn, steps, lastOn, maxRetries, outage, paid } = this.history.charges
    const charged = { retries, crashes, blocks, failedOn, steps: steps || undefined, lastOn, maxRetries, outage }
    return {
      ...charged,
      closed,
      error,
      bound,
      coordinated,
      home,
      portable,
      history: log,
      ...(paid > 0 && { paid }),
      ...(unreached && { unreached }),
      ...(wakes && { wakes }),
      ...(undo && { undo }),
      ...(redoneAt && { redoneAt }),
      ...(this.kept && { kept: this.kept }),
      ...(this.retryAt && { retryAt: this.retryAt }),
      ...(this.waits && { waits: this.waits })
    }
  }
}

/** Whether the job's next run follows a wait, and is no retry. */
export function isResumed({ wakes, error, retryAt }: StoredSetbacks = {}): boolean {
  return wakes !== undefined && (error ?? retryAt) === undefined
}

/** `deadline` is in ms since 1970. */
export function draftOf({ attributes }: Template, job: Submission, deadline: number | undefined): Draft {
  const { id, time, key, extra, code, data } = job
  const draft = new Draft(attributes)
  draft.id = id
  draft.ms = time
  draft.time = extra?.time ?? isoTime(time)
  if (extra?.traceparent !== undefined) draft.trace = traceOf(extra.traceparent, extra.tracestate)
  const { extensions, serial } = extra ?? {}
  if ((key ?? deadline ?? extensions ?? serial) !== undefined) draft.extra = { key, deadline, extensions, serial }
  draft.code = code
  draft.data = data
  draft.size = data.length
  return draft
}

/** Builds and caches the templates of one leadership. */
export class JobTemplates {
  readonly #term: Term
  readonly #cache = new WeakMap<AttributeSet, Submitter & { isTurn: boolean; template: Template }>()

  constructor(term: Term) {
    this.#term = term
  }

  for(attributes: AttributeSet, owner: string, zone: string, isTurn: boolean): Template {
    const cached = this.#cache.get(attributes)
    if (cached?.owner === owner && cached.zone === zone && cached.isTurn === isTurn) return cached.template
    const template = this.#build(attributes, { owner, zone }, isTurn)
    this.#cache.set(attributes, { owner, zone, isTurn, template })
    return template
  }

  /**
   * A link accepts only its own node's sources, so the job travels like a forwarded message. Under access rules,
   * the name in that source is the owner, and never a name that was merely claimed.
   */
  #build(submitted: AttributeSet, { owner, zone }: Submitter, isTurn: boolean): Template {
    const { sending, access, leadershipIndex } = this.#term
    const { source, type, subject, datacontenttype, dataschema, guarantee, routing, qos, lineage } = submitted
    const {
      timeout = sending.limits.deliveryTimeout,
      lease,
      retryStrategy,
      maxRetries,
      retryDelay,
      maxRetryDelay,
      retryFor,
      explicit
    } = guarantee ?? {}
    const attributes: AttributeSet = {
      ...{ type, subject, datacontenttype, dataschema, lineage },
      source: sourceOf(sending.self, access.hasRules ? owner : agentOf(source), source),
      guarantee: {
        ...{ timeout, lease, retryStrategy, maxRetries, retryDelay, maxRetryDelay, retryFor, explicit },
        mode: guarantee?.mode === 'exactly-once' ? 'exactly-once' : 'at-least-once',
        ordering: 'none',
        acknowledgmentRequired: true,
        durable: true,
        job: { epoch: leadershipIndex, owner, source, ...splitOrigin(zone), ...(isTurn && { turn: true }) }
      },
      routing: { pattern: 'point-to-point', target: routing!.target, priority: routing!.priority, hops: routing!.hops },
      qos: { consistency: qos?.consistency, latency: qos?.latency === 'realtime' ? undefined : qos?.latency }
    }
    const template = { ...storedTemplate(attributes, true, sending.limits), operation: jobOperationOf(type) }
    // A turn's `maxRetries` says only whether it is repeated after an interruption. Its handler's error is final.
    return isTurn ? { ...template, policy: { strategy: 'exponential', maxRetries: 0 } } : template
  }
}
