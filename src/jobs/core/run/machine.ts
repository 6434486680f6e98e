/** The state machine of a run: one call of a job's handler, with its steps, children and waits. See `README.md`. */

import { RemoteError } from '../../../../protocols/errors.ts'
import type { AwaitedEvents, StepsReply } from '../../../../protocols/replicated-jobs/messages.ts'
import { Admission } from './admission.ts'
import type { Call } from './calls.ts'
import { Cancellations } from './cancellations.ts'
import { Delivery } from './delivery.ts'
import { Ending } from './ending.ts'
import type { RunEffect, RunEvent } from './events.ts'
import { Execution } from './execution.ts'
import { LateValues } from './late-values.ts'
import { PATIENCE_MS, type Turn } from './order.ts'
import { Overlaps } from './overlaps.ts'
import { ParallelProgress } from './parallel-progress.ts'
import type { RunEnvironment, RunFacts } from './ports.ts'
import { Recorder } from './recorder.ts'
import { Requests } from './requests/requests.ts'
import { PARKED, REPLAYED_AGAIN, Residency } from './residency.ts'
import { Run, TIMER_LEAD_MS } from './run.ts'
import { SlowReplays } from './slow-replays.ts'
import { Turns } from './turns.ts'
import { UNDONE, Undo } from './undo.ts'
import { WaitFlow } from './wait-flow.ts'

type Kind = RunEvent['kind']
type EventOf<K extends Kind> = Extract<RunEvent, { kind: K }>

/** These may add an entry, so they are held back while the journal is not loaded, and while the job is parked. */
const NEEDS_JOURNAL: ReadonlySet<Kind> = new Set([
  'admit',
  'continue',
  'note-cancellation',
  'produced',
  'late-returned',
  'won',
  'interest-changed',
  'waits-changed',
  'wait-dropped',
  'stopped',
  'notified',
  'invited'
])
/** Only these still matter once the run has ended. */
const OUTLIVES_RUN: ReadonlySet<Kind> = new Set([
  'called',
  'produced',
  'late-returned',
  'saved',
  'unsavable',
  'final-error'
])

export class RunMachine {
  readonly run: Run
  readonly residency: Residency
  readonly ending: Ending
  readonly #progress: ParallelProgress
  readonly #turns: Turns
  readonly #recorder: Recorder
  readonly #delivery: Delivery
  readonly #waitFlow: WaitFlow
  readonly #late: LateValues
  readonly #execution: Execution
  readonly #undo: Undo
  readonly #admission: Admission
  readonly #cancellations: Cancellations
  readonly #held: RunEvent[] = []
  /** Results that came while a wait was ending, with the leader's time. Their steps still count as running. */
  #heldResults: { readonly event: EventOf<'produced'>; readonly at: number }[] | undefined
  #isIdleCheckDue = false

  constructor(facts: RunFacts, env: RunEnvironment, now: number) {
    const run = (this.run = new Run(facts, env, now))
    const recorder = (this.#recorder = new Recorder(run))
    const progress = (this.#progress = new ParallelProgress(run, recorder))
    const residency = (this.residency = new Residency(run, progress, recorder))
    const slowReplays = new SlowReplays(run, recorder)
    const requests = new Requests(run, recorder)
    const turns = (this.#turns = new Turns(run, residency, new Overlaps(run, recorder, slowReplays)))
    const delivery = (this.#delivery = new Delivery(run, residency, turns, recorder))
    this.#cancellations = new Cancellations(run, turns, recorder, slowReplays)
    const waitFlow = (this.#waitFlow = new WaitFlow(run, turns, recorder, delivery, slowReplays))
    const late = (this.#late = new LateValues(run, recorder))
    const execution = (this.#execution = new Execution(
      run,
      residency,
      turns,
      recorder,
      delivery,
      late,
      slowReplays,
      requests
    ))
    const undo = (this.#undo = new Undo(run, delivery, recorder))
    const ending = (this.ending = new Ending(run, residency, recorder, delivery, late, slowReplays, requests))
    this.#admission = new Admission(run, {
      turns,
      recorder,
      delivery,
      waitFlow,
      execution,
      undo,
      ending,
      slowReplays,
      requests
    })
  }

  get awaited(): AwaitedEvents | undefined {
    return (this.residency.parked ?? this.ending.wakers ?? this.run.waits).awaited
  }

  /** Whether the run has its slot, but gives it up once its active calls have ended. */
  get willWait(): boolean {
    const { calls, waits } = this.run
    return (
      this.residency.state !== 'released' &&
      calls.all().some((call) => call.kind === 'child' || waits.get(call)?.mayPark)
    )
  }

  /**
   * Whether a drain should wait for steps that hold no slot, because repeating them could cost money. These are steps
   * that outlive their handler, and steps that have done work and are now in a short sleep.
   */
  hasFinishingSteps(now: number): boolean {
    const { run } = this
    if (run.state === 'finishing' || ((run.isMoveOverdue || this.#late.isBusy) && run.state !== 'ended')) return true
    return (
      (this.awaited?.until ?? Number.POSITIVE_INFINITY) < now + run.waits.offset + run.env.drainTimeout &&
      run.hasOwnWork(now)
    )
  }

  /** `now` is in monotonic ms. The effects must be performed in order. */
  handle(event: RunEvent, now: number): RunEffect[] {
    const { run } = this
    run.now = now
    const effects: RunEffect[] = (run.effects = [])
    run.posted = [event]
    for (const next of run.posted) {
      if (run.state === 'ended' && !OUTLIVES_RUN.has(next.kind)) continue
      if (this.#isSuspended && NEEDS_JOURNAL.has(next.kind)) this.#held.push(next)
      else this.#apply(next)
      if (this.#held.length > 0 && !this.#isSuspended) for (const held of this.#held.splice(0)) run.post(held)
      while (this.#heldResults?.length && !this.#waitFlow.isEndingBy(this.#heldResults[0]!.at))
        this.#onProduced(this.#heldResults.shift()!.event)
    }

    if (run.needsReview && this.#waitFlow.isHeld && event.kind !== 'check-waits' && run.state !== 'ended')
      this.#waitFlow.review()
    if (run.needsReview && !this.#isIdleCheckDue && this.#isIdle) {
      this.#isIdleCheckDue = true
      run.defer({ kind: 'check-idle' })
    }
    run.needsReview = false
    run.effects = run.posted = undefined
    return effects
  }

  get #isSuspended(): boolean {
    return this.run.state !== 'ended' && (this.run.work === 'loading' || this.residency.state === 'parked')
  }

  /** A handler without an open call is running code of its own. */
  get #isIdle(): boolean {
    const { run } = this
    if (run.state === 'ended' || this.residency.state === 'parked' || this.ending.hasActiveSteps || this.#turns.isBusy)
      return false
    return run.calls.size > 0 || run.state === 'finishing' || this.#undo.handlerEnd !== undefined
  }

  #apply(event: RunEvent): unknown {
    const { run, residency, ending } = this
    switch (event.kind) {
      // A call.
      case 'called':
        return this.#admission.onCalled(event.call)
      case 'admit':
        return this.#admission.admit(event.call)
      case 'compare':
        return this.#admission.compare(event.call)
      case 'continue':
        return event.call.awaits === event.awaited && this.#continue(event.call)
      case 'calls-changed':
        return this.#onCallsChanged()
      case 'grant':
        return this.#execution.onGrant(event.call, event.grant)
      case 'invited':
        return this.#execution.onInvited(event.key)
      case 'progress':
        this.#progress.onPart(event.call, ++event.call.ownParts)
        return this.#recorder.keepPart(event.call, event.part)
      case 'handler-progress':
        return this.#progress.onPart(undefined, event.count)
      case 'submitted':
        return this.#execution.onSubmitted(event.call, event.finishedAt, event.hasOtherData)
      case 'child-due':
        return this.#execution.onChildDue(event.call)
      case 'produced':
        if (event.call.kind === 'step' && this.#waitFlow.isEndingBy(run.leaderTime))
          return (this.#heldResults ??= []).push({ event, at: run.leaderTime })
        return this.#onProduced(event)
      case 'expired':
        return this.#delivery.abort(event.call, { kind: 'aborted', error: event.error })
      case 'stopped':
        this.#delivery.stop(event.call, event.error)
        return this.#waitFlow.review()
      case 'cancelled':
        return this.#cancellations.onCancelled(event.call, event.isCrossed)
      case 'note-cancellation':
        return this.#cancellations.note(event.cancellation)
      case 'won':
        return this.#delivery.onWon(event.call, event.races)
      case 'timed-out':
        return this.#late.onTimedOut(event.late)
      case 'late-returned':
        return this.#late.onReturned(event.late, event.value)
      case 'late-ended':
        return this.#late.onEnded(event.late)

      // The order.
      case 'release':
        return this.#turns.release(event.order)
      case 'reacted':
        return (event.order.hasTurn = false)
      case 'hold-expired':
        return this.#turns.start(event.order, true)
      case 'iteration-ended':
        return this.#turns.onIterationEnded(event.order)
      case 'turn':
        return this.#onTurn(event.turn)

      // The waits.
      case 'waits-changed':
        return this.#waitFlow.review()
      case 'interest-changed':
        return this.#waitFlow.onInterest(event.call)
      case 'wait-dropped':
        return this.#waitFlow.onDropped(event.call, event.error)
      case 'notified':
        return this.#waitFlow.onNotified(event.count)
      case 'check-waits':
        run.waits.round++
        return this.#waitFlow.advance()
      case 'inbox':
        return this.#waitFlow.onInbox(event.reply, event.askedAt)
      case 'inbox-failed':
        return this.#waitFlow.onInboxFailed(event.error)
      case 'checked':
        return this.#waitFlow.onChecked(event.notification, event.checked)
      case 'claimed':
        return this.#waitFlow.onClaimed(event.event, event.isTaken)

      // The journal.
      case 'loaded':
        return this.#onLoaded(event)
      case 'load-failed':
        run.work = 'running'
        return (this.#admission.loadFailure = { error: event.error })
      case 'taken-over':
        return this.#onTakenOver(event)
      case 'began-at':
        return (run.journal.loaded = event.position)
      case 'saved':
        return this.#onSaved(event.end)
      case 'unsavable':
        return this.#onUnsavable(event)

      // The residency.
      case 'review':
        return (run.needsReview = true)
      case 'check-idle':
        return this.#checkIdle()
      case 'place':
        return residency.onPlace(event.isGranted)
      case 'slot-taken':
        return this.#onSlot()
      case 'woken':
        residency.parked = undefined
        return this.#onSaved(run.journal.end)
      case 'unparked':
        return this.#onUnparked(event)
      case 'move-overdue':
        return this.#onMoveOverdue()
      case 'leaving':
        run.needsReview = true
        return residency.onLeaving()

      // The undo.
      case 'seek-undo':
        return this.#undo.seek()
      case 'replay-ended':
        run.needsReview = true
        return this.#undo.onHandlerEnded(event.error)
      case 'check-undo':
        return this.#undo.check()
      case 'undo-stalled':
        return this.#undo.onStalled()
      case 'undone':
        return this.#undo.onUndone(event.result)
      case 'undo-ended':
        return ending.onUndoEnded(event.failure)

      // The end.
      case 'final-error':
        return run.finalErrors.add(event.error)
      case 'blamed':
        return (ending.blamed = event.name)
      case 'crossed':
        return this.#onCrossed(event)
      case 'handler-ended':
        if (event.end.how !== 'succeeded') this.#waitFlow.fixDeadlines()
        return ending.onHandlerEnded(event.end, run.calls.get(event.within))
      case 'interrupt':
        return ending.interrupt(event.abort, event.delay)
      case 'abort':
        return ending.abort(event.abort)
    }
  }

  #onProduced({ call, result }: EventOf<'produced'>): void {
    if (call.kind === 'step' && this.run.isOnlyReplayed(call)) this.#admission.onNestedReplayed(call, result)
    else this.#execution.onProduced(call, result)
  }

  /** What the call awaits has come, or its time is up. */
  #continue(call: Call): unknown {
    switch (call.awaits) {
      case 'twin':
        return this.#admission.matchByData(call)
      case 'match':
        return this.#admission.match(call, false)
      case 'path':
        return this.#admission.onPathOverdue(call)
      case 'hold':
      case 'catch-up':
        return this.#admission.onDelayOver(call)
      case 'head-start':
        return this.#admission.onHeadStartOver(call)
      case 'siblings':
      case 'job-retry':
        return this.#execution.begin(call)
      case 'retry':
        return this.#execution.onRetryDue(call)
      case 'slot':
      case 'quota':
        return this.#execution.start(call)
      case 'decisions':
        return this.#execution.onDecided(call)
      case 'voters':
      case 'duration':
        return this.#delivery.ready(call)
      case 'undo':
        return this.#delivery.finish(call, { error: UNDONE })
      case 'exit':
        return this.#delivery.finish(call, call.result!)
      default:
        return undefined
    }
  }

  #onTurn({ call, purpose }: Turn<Call>): void {
    if (purpose === 'wait') this.#waitFlow.advance(call)
    else if (purpose === 'outcome' && call.awaits === 'turn') {
      if (call.outcome?.details.kind === 'error') this.#waitFlow.fixDeadlines()
      this.#delivery.onTurn(call)
    } else if (purpose === 'child' && call.awaits === 'earlier-children') this.#execution.record(call, call.result!)
  }

  #onCallsChanged(): void {
    const { calls } = this.run
    this.#admission.onCallsChanged()
    this.#undo.onCallsChanged()
    if (calls.someAwait('nested')) for (const call of calls.awaiting('nested')) this.#execution.retryAfterNested(call)
    if (this.#late.isBusy) this.#late.review()
  }

  #onCrossed({ within }: EventOf<'crossed'>): void {
    const { calls } = this.run
    const scope = within === undefined ? calls.root : calls.get(within)?.inner
    if (scope !== undefined) scope.hasCrossed = true
  }

  #onSlot(): void {
    const { run } = this
    this.residency.state = 'holding'
    run.needsReview = true
    this.#turns.onSlot()
    for (const call of [...run.calls.awaiting('exit'), ...run.calls.awaiting('slot')]) this.#continue(call)
  }

  /**
   * A running step may be queued at a limiter whose permit a held call has. So the held calls go on here after all, unless
   * a slow replay has discarded one. Only the job's time limit bounds the running steps then.
   */
  #onMoveOverdue(): void {
    const { run } = this
    if (run.state !== 'moving') return
    if (run.restartsFor !== undefined && run.calls.someAwait('end')) {
      if (run.calls.active > 0) run.setTimer(run, PATIENCE_MS, { kind: 'move-overdue' })
      else this.ending.interrupt(REPLAYED_AGAIN, 0)
      return
    }
    if (run.restartsFor !== undefined) run.warn({ kind: 'job-replay-slow', step: run.restartsFor.name })
    run.isMoveOverdue = run.restartsFor === undefined || run.facts.isLeaving
    run.movingSince = run.restartsFor = run.lateOutcome = undefined
    for (const call of run.calls.awaiting('restart')) this.#admission.onDelayOver(call)
    this.#waitFlow.review()
    for (const call of run.calls.awaiting('move')) {
      if (call.outcome === undefined) this.#execution.startHere(call)
      else {
        this.#delivery.queue(call, call.outcome)
        this.#delivery.ready(call)
      }
    }
  }

  #checkIdle(): void {
    const { run } = this
    this.#isIdleCheckDue = false
    if (!this.#isIdle) return
    if (run.state === 'finishing') this.ending.abort(run.finished)
    else {
      this.#undo.onIdle()
      this.residency.onIdle(this.#late.isBusy)
    }
  }

  #onSaved(end: number): void {
    const { journal, calls } = this.run
    journal.saved(end)
    const saved: Call[] = []
    for (const call of calls.all())
      if ((call.awaits === 'voters' || call.awaits === 'decisions') && journal.isSaved(call.needs)) saved.push(call)
    if (saved.length > 1) saved.sort((a, b) => a.needs - b.needs)
    for (const call of saved) this.#continue(call)
    this.#late.review()
  }

  #onUnsavable({ error }: EventOf<'unsavable'>): void {
    const { journal, calls } = this.run
    journal.refuse(error)
    for (const awaited of ['voters', 'decisions', 'event'] as const)
      for (const call of calls.awaiting(awaited))
        if (!journal.isSaved(call.needs)) this.#delivery.finish(call, { error })
    this.#late.review()
  }

  #onLoaded({ entries, reply, askedAt }: EventOf<'loaded'>): void {
    const { run } = this
    run.journal.load(entries)
    run.work = 'running'
    run.calls.root.activeAt = run.now
    run.origin = this.#originOf(reply)
    run.finality.parkedAt = run.finality.notedParkedAt
    this.#resume(reply, askedAt, run.facts.continues)
  }

  /** The handler can continue only if no other attempt has changed the journal. */
  #onUnparked({ reply, askedAt, hasActed }: EventOf<'unparked'>): void {
    const { run } = this
    if (reply?.count !== run.journal.end || this.#originOf(reply) !== run.origin) {
      this.ending.interrupt({ kind: 'left', error: PARKED }, 0)
      return
    }
    this.residency.state = 'released'
    run.hasAdvanced ||= hasActed
    this.#resume(reply, askedAt, !hasActed)
    // A replay does not repeat the wait, so later races need not hold for as long.
    if (!hasActed)
      for (const { scope } of run.calls.all()) scope.beganAt = Math.max(scope.beganAt, askedAt - TIMER_LEAD_MS)
    this.#waitFlow.review()
    for (const call of run.calls.awaiting('quota')) this.#continue(call)
  }

  #originOf({ sequence, generation }: StepsReply): string {
    const { agent, id, time } = this.run.facts
    return JSON.stringify([agent, id, time, sequence, generation])
  }

  #resume(reply: StepsReply, askedAt: number, hasWaited: boolean): void {
    const { run } = this
    run.journal.applyLimits(reply)
    run.mustAsk = reply.hasBudget
    this.residency.isLimited = reply.isLimited
    this.ending.resumedAt = run.journal.end
    if (hasWaited) run.finality.parkedAt = run.journal.end
    run.waits.read(reply.inbox, askedAt, run.now)
  }

  /** Unless the handler repeats its calls, all outcomes count as seen. */
  #onTakenOver({ parts, isReplayed }: EventOf<'taken-over'>): void {
    const { run } = this
    const { journal, calls } = run
    // Its running steps may have estimates, which only the leader knows.
    run.mustAsk = true
    this.#recorder.earlierParts = Map.groupBy(parts, ({ step }) => step)
    if (isReplayed) return
    calls.root.key = run.keyOf('')
    for (const entry of journal.outcomesInOrder().filter(({ isRetried }) => !isRetried)) {
      const error = entry.isChild && entry.details.kind === 'error' ? run.env.decodeError(entry.value) : undefined
      const source = { step: entry.name, child: error instanceof RemoteError ? error.child : undefined }
      calls.root.settle(entry, entry.details, journal.isNew(entry), Symbol(), source)
    }
  }
}
