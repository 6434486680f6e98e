/** Runs the attempts of acknowledged messages, and applies the failure policy to their results. */

import { rootTrace } from '../../../../protocols/envelope/message/message-trace.ts'
import { isSampled } from '../../../../protocols/envelope/message/trace.ts'
import { adviceOf, type ErrorCode, type MeshError } from '../../../../protocols/errors.ts'
import {
  backoff,
  DEFAULT_MAX_RETRIES,
  failureDelay,
  MAX_RETRY_AFTER,
  RETRY_BASE,
  RETRY_MAX
} from '../../../base/core/retry.ts'
import { plural } from '../../../base/plural.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import { Wakeup } from '../../../base/wakeup.ts'
import { JOIN_TIMEOUT_MS } from '../../../membership/types.ts'
import type { CallOutcome } from '../../../routing/core/outcome.ts'
import { RefusedHosts } from '../../../routing/core/refused-hosts.ts'
import { ANY_INSTANCE, type Member } from '../../../routing/core/target-group.ts'
import { reconnectingError } from '../../../routing/errors.ts'
import { codeOf, detourOf, type Outcome, outcomeOfError, outcomeOfLoss } from '../../core/failure-policy.ts'
import { Outbox } from '../../core/outbox.ts'
import { acquitSurvivors, processOf, WorkerLoss } from '../../core/worker-loss.ts'
import { hasCode, isSilence, poisoned, undelivered } from '../../failures.ts'
import type { StallLimit, StallOwner } from '../pools/stalled-items.ts'
import { isHandled, isRepeatable, urgencyRankOf } from '../pools/waiting-item.ts'
import type { Attempt, AttemptListener } from '../sends/attempt.ts'
import { OpenSends } from '../sends/open-sends.ts'
import type { PendingSend } from '../sends/pending-send.ts'
import { constraintsFor, type SendingComponents } from '../sends/send-policy.ts'
import { AttemptSender, LINK_FULL } from './attempt-sender.ts'
import { WorkerFinder, type WorkerFinderOwner } from './worker-finder.ts'

/** The longest delay after an attempt that no handler has answered. */
const MAX_MISS_DELAY_MS = 1_000
/** How often a message checks whether the worker that it has lost is back. */
const LOSS_REVIEW_MS = 250
/** A retry that is due within this time still fits into a default drain. */
const DUE_SOON_MS = 20_000

/** Taken from a held item's position for each level of priority, so that urgent items are released first. */
const PRIORITY_TICKETS = 2 ** 48

/** What differs between the send paths. The listener's methods end by calling their counterparts of the runner. */
export interface AttemptRunnerOwner<S extends PendingSend> extends AttemptListener<S> {
  /** The message may have its next attempt. The owner calls `begin`, and then `route`. */
  ready(send: S): void
  /** The attempt has a worker. The owner passes it to `sender.transmit`. */
  bound(attempt: Attempt<S>): void
  /** The message waits between attempts: for `delay` ms, or for a worker if that is undefined. */
  suspended?(send: S, delay: number | undefined): void
  /** Follows `suspended` if the message waits because its party is failing. That ends with `ready`. */
  held?(send: S): void
  blocked?: WorkerFinderOwner<S>['blocked']
  /** The number of messages that wait behind its key. */
  followers?(send: S): number
  /** The message has failed and is settled. `code` is that of its dead letter, or undefined if it needs none. */
  givenUp(send: S, error: unknown, code: string | undefined): void
}

/** What the failure policy needs to know about an attempt. */
type JudgedAttempt<S extends PendingSend> = Pick<Attempt<S>, 'member' | 'peer' | 'loss' | 'run'> &
  Partial<Pick<Attempt<S>, 'began'>>

/** Invariant: every message that was added is settled once, by `settle` or before `givenUp`. */
export class AttemptRunner<S extends PendingSend> implements WorkerFinderOwner<S>, StallOwner<S> {
  readonly sender: AttemptSender<S>
  readonly outbox = new Outbox<S>()
  readonly open = new OpenSends<S>()
  readonly #components: SendingComponents
  readonly #owner: AttemptRunnerOwner<S>
  readonly #finder: WorkerFinder<S>
  readonly #wakeup: Wakeup
  stopped = false

  constructor(components: SendingComponents, owner: AttemptRunnerOwner<S>) {
    this.#components = components
    this.#owner = owner
    this.sender = new AttemptSender(components)
    this.#finder = new WorkerFinder(components, this)
    const next = (): number => this.outbox.wakeAt
    this.#wakeup = new Wakeup(components.clock, next, (now) => this.#tick(now))
  }

  /** Whether a message that would be lost with this process is running, waits for a busy worker or is due soon. */
  get awaitsHandler(): boolean {
    const soon = this.#components.clock.monotonic() + DUE_SOON_MS
    const { reconnections } = this.#components.links
    return this.open.values().some(({ template, state, attempt, accepted, at, setbacks }) => {
      if (template.durable || (attempt?.ended === false && reconnections.isReconnecting(attempt.peer))) return false
      if (state === 'delayed') return at < soon && setbacks?.misses === 0 && setbacks.loss === undefined
      return state === 'in-flight' && (attempt === undefined || attempt.ended ? accepted : attempt.running)
    })
  }

  add(send: S): void {
    send.ticket = this.#components.pools.nextTicket()
    send.since = this.#components.links.iteration.monotonic
    this.open.add(send)
    this.outbox.add(send, send.since)
    this.#wakeup.arm()
  }

  /** Opens an attempt. Returns false if it has ended at once, because it has to wait for a worker. */
  begin(send: S): boolean {
    this.outbox.begin(send)
    if (this.stopped) this.giveUp(send, stoppedError(), undefined)
    else if (send.setbacks?.loss === undefined && this.#mayWait(send) && this.#components.stalls.join(send, this))
      this.#suspend(send, false, undefined)
    else this.hold(send)
    return send.state === 'in-flight'
  }

  /** Sends an open attempt to a worker. The message's draft must be in memory. */
  route(send: S): void {
    if (send.setbacks === undefined) this.#finder.find(send)
    else if (send.state === 'in-flight') this.#routeAgain(send)
  }

  #routeAgain(send: S): void {
    const { router, clock, limits, links } = this.#components
    const { charges, loss } = send.history
    const group = router.group(send.template.name)
    const next = loss?.review(
      group,
      clock.monotonic(),
      charges.isPoison(limits.maxCrashes),
      limits.failureTimeout,
      (peer) => links.reconnections.isReconnecting(peer)
    )
    if (loss?.excused) charges.acquit((process) => process === loss.process)
    if (next === 'wait') this.#suspend(send, false, LOSS_REVIEW_MS)
    else if (charges.isPoison(limits.maxCrashes)) this.#poison(send)
    else if (next === undefined || next === 'move' || links.reconnections.isReconnecting(next.target.locality.peer))
      this.#finder.find(send)
    else this.#finder.dispatch(send, next)
  }

  /** Ends a message in any state. Returns false if it had ended already. */
  settle(send: S): boolean {
    if (!this.outbox.settle(send)) return false
    this.open.delete(send)
    this.sender.withdraw(send)
    return true
  }

  giveUp(send: S, error: unknown, code: string | undefined): void {
    if (!this.settle(send)) return
    if (!this.stopped) this.traceOutcome(send, error)
    this.#owner.givenUp(send, error, code)
  }

  /** Whether the only hosts that may take the message are reconnecting. */
  awaitsReturn({ template, wanted }: S): boolean {
    return this.#components.resolver.awaitsReturn(template.name, wanted, template.operation)
  }

  /** The error for a caller whose timeout has passed. A message that no pool has accepted is then never sent. */
  timedOut(send: S, timeout: number | undefined): MeshError | undefined {
    if (!this.#isUnsent(send) || !this.awaitsReturn(send))
      return this.#failIfUnjoined(send) ?? send.stillTravelling(timeout)
    const error = reconnectingError(send.template.name)
    this.giveUp(send, error, undefined)
    return error
  }

  /** Tells the worker, if there is one. The owner settles the message. */
  cancel(send: S): void {
    send.cancelled = true
    if (send.attempt !== undefined) this.#components.pointToPoint.cancel(send.attempt.peer, send.attempt)
  }

  /** Fails waiting messages with `ERR_STOPPED` now, and those in flight when their attempt ends. */
  stop(): void {
    this.stopped = true
    this.#wakeup.stop()
    // Share one error, because there may be a million messages.
    const error = stoppedError()
    for (const send of this.open.values()) if (send.state !== 'in-flight') this.giveUp(send, error, undefined)
  }

  // ---- finding a worker --------------------------------------------------------------------------------------------

  found(send: S, member: Member): void {
    const attempt = this.sender.bind(send, member, this.#owner)
    send.attempt = attempt
    send.setbacks?.loss?.sentTo(member)
    this.#owner.bound(attempt)
  }

  notFound(send: S, error: unknown): void {
    // An instance id is valid for one run, so only an outage can bring that instance back.
    const forGood = send.constraints?.instance !== undefined && send.attempt?.loss !== 'silent'
    if (this.awaitsReturn(send)) this.#stall(send, error)
    else if (!this.#mayWait(send) && hasCode(error, 'ERR_NOT_JOINED')) this.#awaitJoin(send, error)
    else if (!this.#mayWait(send)) this.giveUp(send, error, undefined)
    else if (forGood && !send.template.durable && hasCode(error, 'ERR_NO_RESPONDERS')) this.judge(send, 'shed', error)
    else this.#stall(send, error)
  }

  /** The stall keeps the order of the messages. No pool has accepted this one, so it leaves no dead letter. */
  #awaitJoin(send: S, error: unknown): void {
    const { clock } = this.#components
    this.#stall(send, error)
    clock.after(Math.max(0, send.since + JOIN_TIMEOUT_MS - clock.monotonic()), () => this.#failIfUnjoined(send))
  }

  #failIfUnjoined(send: S): MeshError | undefined {
    const { resolver } = this.#components
    if (!this.#isUnsent(send) || !resolver.awaitsJoin(send.template.name, send.wanted)) return undefined
    const error = resolver.membership.notJoined()
    this.giveUp(send, error, undefined)
    return error
  }

  #isUnsent(send: S): boolean {
    return send.state === 'ready' && !this.#mayWait(send) && send.attempt === undefined
  }

  turnedAway(send: S, error: unknown): void {
    this.judge(send, outcomeOfError(error), error)
  }

  hold(send: S): boolean {
    // A separate method, because its closures would make every call allocate a context.
    return (
      send.mayBeHeld && this.#components.stalls.held.applies(send.template, send, send.isReleased) && this.#hold(send)
    )
  }

  #hold(send: S): boolean {
    const { stalls } = this.#components
    const { template, setbacks } = send
    // A run that has outlived its link must be adopted now.
    if (setbacks?.loss !== undefined || send.formerPeer !== undefined) return false
    const { strategy, maxRetries, maxRetryDelay = RETRY_MAX } = template.policy
    const { attributes } = template
    const retries = setbacks?.charges.retries ?? 0
    const mayWaitLonger = retries > 0 && strategy === 'exponential' && send.draft?.extra?.deadline === undefined
    stalls.held.add(template, send, {
      ticket: send.position - PRIORITY_TICKETS * urgencyRankOf(template),
      get gone(): boolean {
        return send.gone
      },
      // Any other probe may have to wait for an item that overtakes.
      runs: send.overtakes ? -1 : send.runs,
      isLast: setbacks?.charges.isLast(maxRetries) ?? maxRetries === 0,
      origin: [
        attributes.guarantee?.job?.source ?? attributes.source,
        attributes.routing?.priority,
        send.constraints?.key
      ].join('\0'),
      followers: () => this.#owner.followers?.(send) ?? 0,
      isOrdered: template.ordering === 'causal',
      patience: mayWaitLonger ? maxRetryDelay : 0,
      release: (isProbe) => {
        send.isProbe = isProbe
        send.isReleased = true
        this.resume(send)
      }
    })
    this.#suspend(send, false, undefined)
    this.#owner.held?.(send)
    return true
  }

  blocked(send: S): Promise<unknown> | undefined {
    return this.#owner.blocked?.(send)
  }

  resume(send: S): void {
    this.#owner.ready(send)
  }

  expire(send: S, { code, reason, cause }: StallLimit): void {
    this.#fail(send, code, reason, cause)
  }

  #mayWait({ accepted, template }: S): boolean {
    return accepted || template.durable
  }

  #stall(send: S, error: unknown): void {
    if (this.stopped) this.giveUp(send, stoppedError(), undefined)
    else {
      this.#components.stalls.add(send, this, error, send.attempt?.strandedAt)
      // A later stall has another reason, with its own time limit.
      if (send.attempt !== undefined) send.attempt.strandedAt = undefined
      this.#suspend(send, false, undefined)
    }
  }

  // ---- results -----------------------------------------------------------------------------------------------------

  progress(attempt: Attempt<S>): void {
    const { router, stalls, links } = this.#components
    // A long item must not keep a half-open circuit waiting for its result.
    router.report(attempt.member, 'success', links.iteration.monotonic, attempt.began)
    stalls.progressed(attempt.send.template)
  }

  /** Returns whether this settles the message. An acknowledgement counts even after its attempt has failed. */
  acknowledged(attempt: Attempt<S>): boolean {
    const { send } = attempt
    this.sender.end(attempt, undefined)
    this.#components.stalls.progressed(send.template)
    if (send.draft === undefined || !this.settle(send)) return false
    if (send.template.durable || send.setbacks !== undefined) this.traceOutcome(send, undefined)
    return true
  }

  /**
   * The `send` span of a durable item ends when the item is stored, so its outcome needs another span. An unsampled item
   * gets one if it succeeds after a failure, because its worker has recorded that failure. An owner that ends an item
   * with `settle` may call this itself.
   */
  traceOutcome(send: S, error: unknown, status?: 'cancelled'): void {
    const { template, draft, attempts, setbacks } = send
    if (draft === undefined) return
    const isRecorded =
      draft.trace !== undefined && isSampled(draft.trace)
        ? template.durable
        : error === undefined && status === undefined && (setbacks?.charges.retries ?? 0) > 0
    if (!isRecorded) return
    const { idText: id, trace = rootTrace(id, draft.id === undefined) } = draft
    this.#components.tracer?.settled(
      { agent: template.name, id, type: draft.attributes.type, attempts, error, status },
      trace
    )
  }

  /** Ends a failed attempt. Returns whether the message is still waiting for that result. */
  end(attempt: Attempt<S>, error: unknown, outcome?: CallOutcome): boolean {
    const isCurrent = !attempt.ended && attempt.send.state === 'in-flight'
    // A gateway or a datagram reports lost contact as a plain error.
    if (attempt.run === 'unreported' && isSilence(error)) attempt.loss ??= 'closed'
    this.sender.end(attempt, error, outcome)
    return isCurrent
  }

  /** Decides what follows an attempt that `end` has accepted. */
  failed(attempt: Attempt<S>, error: unknown, delay: number | undefined): void {
    const { send, member, loss, run } = attempt
    const { history } = send
    const detour = detourOf(error)
    history.error = error
    if (run === 'unsent') history.loss?.notSent(member)
    else if (loss === undefined) history.loss = undefined
    if (this.stopped) this.giveUp(send, stoppedError(), undefined)
    else if (loss !== undefined) this.#lost(attempt, error)
    else if (error === LINK_FULL) this.#finder.find(send)
    else if (detour === 'offer') this.#returned(send)
    else if (detour === 'other-handler') this.#lacksHandler(send, member, error)
    else if (detour === 'other-instance' && member.instance === ANY_INSTANCE && !this.#mayWait(send)) {
      // The route was a guess, so the name may have no host at all.
      this.#charge(send, 'shed', error, undefined, attempt)
    } else if (detour !== 'other-node' || !this.#goesElsewhere(attempt))
      this.judge(send, outcomeOfError(error), error, delay, attempt)
  }

  #returned(send: S): void {
    this.sender.withdraw(send)
    this.#components.stalls.progressed(send.template)
    this.#finder.joinPool(send)
  }

  #lost(attempt: Attempt<S>, error: unknown): void {
    const { send, member, run } = attempt
    const { history, template } = send
    const { router, clock, limits, links } = this.#components
    const graceFrom = clock.monotonic() - limits.resumeTimeout
    const link = attempt.transmission?.link
    if (
      limits.resumeTimeout > 0 &&
      link?.closed &&
      link.heardAt <= graceFrom &&
      attempt.began <= graceFrom + limits.failureTimeout
    )
      attempt.strandedAt = Math.max(graceFrom, links.reconnections.onlineSince)
    const running = run === 'running'
    const pool = link?.canResume ? router.group(template.name) : undefined
    if (running || (run !== 'unsent' && run !== 'stopped' && history.loss?.running !== true))
      history.loss = new WorkerLoss(member, running, clock.monotonic(), pool)
    // A report of the start may have been lost in the silence.
    const doubtful = run === 'queued' && attempt.loss === 'silent' && !isRepeatable(template)
    this.judge(send, outcomeOfLoss(doubtful ? 'sent' : run), error, undefined, attempt)
  }

  /** A worker has fallen silent while it ran an item that the owner had adopted, so no attempt of this node is open. */
  lostAdopted(send: S, member: Member, error: unknown): void {
    const { peer } = member.target.locality
    send.history.loss = new WorkerLoss(member, true, this.#components.clock.monotonic())
    this.judge(send, 'crashed', error, undefined, { member, peer, loss: 'silent', run: 'running' })
  }

  #lacksHandler(send: S, member: Member, error: unknown): void {
    const { router, resolver, clock } = this.#components
    const { template } = send
    router.lacks(member, template, template.instance !== undefined, clock.monotonic())
    this.sender.withdraw(send)
    const proceed = (): void => {
      if (send.state !== 'in-flight') return
      if (isHandled(router, send, clock.monotonic())) this.#finder.find(send)
      else if (this.#mayWait(send) || this.awaitsReturn(send)) this.#stall(send, error)
      else this.giveUp(send, error, 'ERR_NO_HANDLER')
    }
    const search = resolver.widen(template.name)
    if (search === undefined) proceed()
    else void search.then(proceed)
  }

  /** A message that one node has shed is offered to the others at once, and only then charged. */
  #goesElsewhere({ send, member }: Attempt<S>): boolean {
    const { history, template } = send
    const now = this.#components.links.iteration.monotonic
    history.refusals ??= new RefusedHosts()
    const open = constraintsFor(this.#components, template, send.wanted)
    if (!history.refusals.add(member, template.attributes.type, now, open)) {
      history.refusals = undefined
      return false
    }
    this.#suspend(send, true, 0)
    return true
  }

  /** Applies the failure policy to the open attempt. `attempt` is undefined if it had no worker. */
  judge(send: S, outcome: Outcome, error: unknown, delay?: number, attempt?: JudgedAttempt<S>): void {
    if (send.state !== 'in-flight') return
    send.accepted = true
    // A worker that is killed during its drain has overrun a deployment's grace period, which is not the item's fault.
    const wasDraining = outcome === 'crashed' && attempt?.member.withdrawn === true
    this.#charge(send, wasDraining ? 'interrupted' : outcome, error, delay, attempt)
  }

  /** Sends a message that a contract has rejected to an instance that has not seen it, if there is one. */
  #offersElsewhere(send: S, now: number): boolean {
    const { template, attempt, history } = send
    if (attempt === undefined || template.group !== undefined) return false
    history.rejectedBy = [...(history.rejectedBy ?? []), attempt.peer]
    if (this.stopped || !this.#components.router.hasUntried(template, now, send.wanted, history.rejectedBy))
      return false
    this.#suspend(send, true, 0)
    return true
  }

  #charge(
    send: S,
    outcome: Outcome,
    error: unknown,
    delay: number | undefined,
    attempt: JudgedAttempt<S> | undefined
  ): void {
    const { router, clock, limits, random } = this.#components
    const { history, template } = send
    const { charges } = history
    const now = clock.monotonic()
    history.error = error
    history.member = attempt?.member ?? history.member
    if (outcome === 'refused' && detourOf(error) === 'other-contract' && this.#offersElsewhere(send, now)) return
    if (outcome === 'crashed') acquitSurvivors(charges, router.group(template.name), now, limits.failureTimeout)
    if (outcome === 'failed') {
      this.#handlerFailed(send, error, delay, attempt)
      return
    }
    if (outcome === 'postponed' && !send.skipsRetry) charges.postponed(delay)
    // A gateway that reports a lost worker is alive itself, so each report counts.
    const worker = outcome !== 'crashed' ? attempt?.peer : attempt?.loss && processOf(attempt.member)
    const verdict = charges.judge(outcome, worker, now, {
      maxRetries: template.policy.maxRetries,
      maxCrashes: limits.maxCrashes,
      durable: template.durable,
      repeatable: isRepeatable(template)
    })
    // An invalid call needs no dead letter, as long as its caller still waits for the error.
    const isCallersError = outcome === 'invalid' && !send.draft?.isResolvedEarly
    if (this.stopped) this.giveUp(send, stoppedError(), undefined)
    else if (verdict === 'fail') this.giveUp(send, error, isCallersError ? undefined : codeOf(error))
    else if (verdict === 'exhausted') this.#exhausted(send, error)
    // Silence may be this node's own outage, so `WorkerLoss` has to confirm that crash.
    else if (verdict === 'poison' && attempt?.loss !== 'silent') this.#poison(send)
    else if (verdict === 'retry' || outcome === 'postponed')
      this.#retry(send, error, delay ?? failureDelay(template.policy, charges.retries, random))
    else this.#tryAgain(send, error, outcome !== 'not-started' || mayHaveArrived(attempt))
  }

  #handlerFailed(send: S, error: unknown, delay: number | undefined, attempt: JudgedAttempt<S> | undefined): void {
    const { router, resolver, clock, random } = this.#components
    const { template, mayBeHeld, history } = send
    const { charges } = history
    const now = clock.monotonic()
    const pool = mayBeHeld ? router.outliersOf(template) : undefined
    const failure = {
      advice: send.wasPaid ? { ...adviceOf(error), paid: true } : adviceOf(error),
      worker: attempt?.peer ?? send.lastWorker,
      delay,
      ranMs: now - (attempt?.began ?? now),
      leftMs: send.timeLeft(clock),
      isDurable: template.durable,
      isPoolFailing: pool?.isFailing(now, send) === true,
      // An item with fewer retries than the default has asked to fail early.
      borrow: () => charges.retries >= DEFAULT_MAX_RETRIES && pool?.lendRetry(now, send) === true
    }
    void resolver.widen(template.name)
    const wait = charges.fail(failure, template.policy, clock.now(), random)
    if (this.stopped) this.giveUp(send, stoppedError(), undefined)
    else if (wait === undefined) this.#exhausted(send, error)
    else
      this.#retry(
        send,
        error,
        Math.max(wait, delay === undefined && isPatient(send) ? (pool?.lastRetryDelay(now, send) ?? 0) : 0)
      )
  }

  #retry(send: S, error: unknown, requested: number): void {
    const delay = Math.min(requested, MAX_RETRY_AFTER)
    send.history.misses = 0
    if (this.#components.clock.monotonic() + delay >= send.expires)
      this.#fail(send, 'ERR_TTL', 'its ttl expires before its next attempt', error)
    else this.#suspend(send, true, delay)
  }

  #exhausted(send: S, error: unknown): void {
    this.#fail(send, 'ERR_MAX_RETRIES', `${plural(send.attempts, 'attempt')} failed`, error)
  }

  /** Follows a setback that was not the item's own. The attempt is `counted` if a handler may have seen it. */
  #tryAgain(send: S, error: unknown, counted: boolean): void {
    const { stalls, random } = this.#components
    const limit = counted ? undefined : stalls.missed(send, error)
    if (limit !== undefined) this.expire(send, limit)
    else this.#suspend(send, counted, backoff(RETRY_BASE, send.history.misses++, MAX_MISS_DELAY_MS) * random())
  }

  #suspend(send: S, counted: boolean, delay: number | undefined): void {
    if (delay === undefined) this.sender.withdraw(send)
    this.outbox.end(send, counted, delay === undefined ? undefined : this.#components.clock.monotonic() + delay)
    this.#wakeup.arm()
    this.#owner.suspended?.(send, delay)
  }

  #poison(send: S): void {
    this.giveUp(send, poisoned(send.template.name, send.history.charges.crashes), 'ERR_POISON')
  }

  #fail(send: S, code: ErrorCode, reason: string, cause: unknown): void {
    this.giveUp(send, undelivered(send, code, reason, cause), code)
  }

  #tick(now: number): void {
    for (let send = this.outbox.takeDue(now); send !== undefined; send = this.outbox.takeDue(now)) {
      if (now < send.expires) this.#owner.ready(send)
      else this.#fail(send, 'ERR_TTL', 'its ttl expired', this.#components.stalls.causeOf(send) ?? send.setbacks?.error)
    }
  }
}

function mayHaveArrived(attempt: JudgedAttempt<PendingSend> | undefined): boolean {
  return attempt?.loss !== undefined && attempt.run !== 'unsent'
}

/** Whether its next retry is its last, and may wait for the evidence of an outage because it has the default delays. */
function isPatient({ template, history: { charges }, draft }: PendingSend): boolean {
  const { strategy, maxRetries, retryDelay, maxRetryDelay } = template.policy
  const isDefault = strategy === 'exponential' && (retryDelay ?? maxRetryDelay ?? draft?.extra?.deadline) === undefined
  return isDefault && charges.isLast(maxRetries)
}
