/** Ends a run's waits, one at a time. */

import { NEVER } from '../../../../protocols/replicated-jobs/constants.ts'
import type { InboxReply, StoredNotification } from '../../../../protocols/replicated-jobs/messages.ts'
import type { Call } from './calls.ts'
import type { Delivery } from './delivery.ts'
import type { Checked } from './events.ts'
import type { Entry } from './journal.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Run } from './run.ts'
import type { SlowReplays } from './slow-replays.ts'
import type { Turns } from './turns.ts'
import { namesOf, type WaitEvent } from './waits.ts'

/** Later waits would end late by the duration of a slow read, such as one during an election, so it is repeated once. */
export const MAX_UNCERTAINTY_MS = 250

/**
 * While the waits are busy, exactly one thing is pending that leads back to `advance`: the end of an iteration, a read
 * of the inbox, a check, a turn or a claim.
 *
 * Invariant: a deadline ends a wait only once every earlier notification is known.
 */
export class WaitFlow {
  /** A wait that is due is held back until the calls change. */
  isHeld = false
  readonly #run: Run
  readonly #turns: Turns
  readonly #recorder: Recorder
  readonly #delivery: Delivery
  readonly #slowReplays: SlowReplays
  readonly #checked = new Map<StoredNotification | undefined, Checked>()
  /** In monotonic ms. */
  readonly #catchUpEnd: number
  #isRereading = false
  /** The leader's time comes from the inbox, and no longer from the load of the journal. */
  #hasReadClock = false

  constructor(run: Run, turns: Turns, recorder: Recorder, delivery: Delivery, slowReplays: SlowReplays) {
    this.#run = run
    this.#turns = turns
    this.#recorder = recorder
    this.#delivery = delivery
    this.#slowReplays = slowReplays
    this.#catchUpEnd = run.now + PATIENCE_MS
  }

  /** Begins a wait that has no stored outcome. An earlier attempt may have fixed its deadline. */
  open(call: Call): void {
    const run = this.#run
    if (
      !this.#hasReadClock &&
      run.waits.uncertaintyMs > MAX_UNCERTAINTY_MS &&
      run.journal.timerOf(call.key) === undefined
    ) {
      run.await(call, 'clock')
      this.review()
    } else this.#begin(call)
  }

  /** Also call it before a failure, because only a wait with a deadline can end the delay of a retry. */
  fixDeadlines(): void {
    for (const call of this.#run.calls.awaiting('clock')) this.#begin(call)
  }

  #begin(call: Call): void {
    const run = this.#run
    try {
      const timer =
        run.journal.timerOf(call.key) ?? this.#recorder.timer(call, run.latestLeaderTime - (run.now - call.beganAt))
      call.needs = timer.position
      run.await(call, 'event')
      run.addWaiter(call, timer.details.dueAt)
      run.emit({ kind: 'open-wait', call })
    } catch (error) {
      this.#delivery.finish(call, { error })
    }
  }

  /** Acts at the end of the iteration, when the handler has begun to await its waits. */
  review(): void {
    const run = this.#run
    if (run.waits.isBusy || !(run.waits.isOpen || run.calls.someAwait('earlier-waits') || run.calls.someAwait('clock')))
      return
    run.waits.isBusy = true
    run.cancelTimer(run.waits)
    run.defer({ kind: 'check-waits' })
  }

  onInterest(call: Call): void {
    const waiter = this.#run.waits.get(call)
    if (waiter !== undefined) waiter.round = this.#run.waits.round
    this.review()
  }

  /**
   * A replay may not repeat an abort that timing has caused, so that is stored as the wait's error. One that follows an
   * outcome is not, and leaves the wait open like the loser of a race, because a retry may need it again.
   */
  onDropped(call: Call, error: unknown): void {
    const run = this.#run
    const waiter = run.waits.get(call)
    if (call.awaits === 'undo') this.#delivery.finish(call, { error })
    if (waiter === undefined) return
    const isTimed = !this.#turns.isReacting && !waiter.outlivesError && !call.spec.interest!.outlivesError
    const outcome = isTimed && run.state === 'running' ? this.#recorder.error(call, 0, error) : undefined
    call.result = { error }
    this.review()
    if (outcome === undefined) run.emit({ kind: 'settle', call, result: call.result })
    else {
      this.#delivery.queue(call, outcome)
      this.#delivery.ready(call)
    }
  }

  onNotified(count: number): void {
    if (count <= this.#run.waits.count) return
    this.#run.waits.count = count
    this.review()
  }

  /** The caller of `turnOf` has had all earlier outcomes, so one that is stored now is certain to be its next. */
  advance(turnOf?: Call): void {
    const run = this.#run
    const { waits } = run
    this.isHeld = false
    const wanted = waits.wanted().filter(({ call }) => call.kind === 'wait')
    const event = waits.nextEvent(wanted.filter(({ call }) => !run.isFrozen(call)))
    const frozen = waits.nextEvent(wanted.filter(({ call }) => run.isFrozen(call)))
    const due = this.#hasHappened(event) ? event : undefined
    const isInDoubt = due !== undefined && due.notification === undefined && due.at > waits.readAt
    const needsInbox =
      (waits.readUpTo < waits.count || isInDoubt) && wanted.some((waiter) => namesOf(waiter).length > 0)
    if (needsInbox || run.calls.someAwait('clock')) run.emit({ kind: 'read-inbox', after: waits.readUpTo })
    else if (due?.notification && due.waiter.call.wait!.isChecked && !this.#checked.has(due.notification))
      run.emit({ kind: 'check', call: due.waiter.call, notification: due.notification })
    else {
      const firstAt = Math.min(due?.at ?? NEVER, this.#hasHappened(frozen) ? frozen!.at : NEVER)
      for (const call of run.calls.awaiting('earlier-waits'))
        if (call.finishedAt! <= firstAt) run.post({ kind: 'child-due', call })
      if (due === undefined) this.#becomeIdle(event?.at)
      else if (!this.#mayEndAt(due.at)) this.#becomeIdle()
      else if ((this.isHeld = this.#mayHaveLost(due.waiter.call))) this.#becomeIdle(this.#catchUpEnd + waits.offset)
      else if (due.waiter.call === turnOf && this.#slowReplays.restartsAtWait()) this.#becomeIdle()
      else if (due.waiter.call === turnOf) run.emit({ kind: 'claim', event: due })
      else this.#turns.ready(due.waiter.call.scope.order.add(due.waiter.call, 'wait', Number.MAX_SAFE_INTEGER))
    }
  }

  onInbox(reply: InboxReply, askedAt: number): void {
    const run = this.#run
    run.waits.read(reply, askedAt, run.now)
    this.#isRereading = !this.#isRereading && run.waits.uncertaintyMs > MAX_UNCERTAINTY_MS
    if (this.#isRereading) run.emit({ kind: 'read-inbox', after: run.waits.readUpTo })
    else this.#afterRead()
  }

  #afterRead(): void {
    this.#hasReadClock = true
    this.fixDeadlines()
    this.advance()
  }

  onInboxFailed(error: unknown): void {
    this.#isRereading = false
    for (const waiter of this.#run.waits.wanted())
      if (namesOf(waiter).length > 0) this.#delivery.finish(waiter.call, { error })
    this.#afterRead()
  }

  /** A rejected notification stays in the job's inbox, because a later deployment may accept it. */
  onChecked(notification: StoredNotification, checked: Checked): void {
    if (checked === 'rejected') this.#run.waits.unread.delete(notification)
    else this.#checked.set(notification, checked)
    this.advance()
  }

  /** Unless the event `isTaken`, its wait has turned out to be the loser of a race. */
  onClaimed({ waiter, notification }: WaitEvent, isTaken: boolean): void {
    if (isTaken && waiter.call.awaits === 'event') this.#take(waiter.call, notification)
    this.#run.defer({ kind: 'check-waits' })
  }

  /** The entry of the outcome takes the notification out of the job's inbox. */
  #take(call: Call, taken: StoredNotification | undefined): void {
    const run = this.#run
    const checked = this.#checked.get(taken)
    const ms = Math.max(0, Math.round(run.leaderTime - run.journal.timerOf(call.key)!.ms))
    const missed = this.#laterWait(call)
    if (missed !== undefined) run.warn({ kind: 'job-replay-stalled', step: missed.name })
    run.waits.unread.delete(taken!)
    this.#checked.delete(taken)
    try {
      const data = typeof checked === 'object' ? checked.value : taken && run.env.decodeNotification(taken)
      this.#delivery.save(call, this.#recorder.value(call, ms, taken && { name: taken.name, data }, taken?.number))
    } catch (error) {
      this.#delivery.finish(call, { error })
    }
  }

  /**
   * Whether a wait had its event by this time of the leader, and is about to end. That takes long only while the leader is
   * unreachable, and a step that has returned since must not win their race.
   */
  isEndingBy(time: number): boolean {
    const { waits, state } = this.#run
    if (!waits.isBusy || state !== 'running') return false
    const event = waits.nextEvent(waits.wanted().filter(({ call }) => call.kind === 'wait'))
    // A hold may await a call that needs the step's permit.
    return event !== undefined && event.at < time && event.waiter.call.scope.order.held === undefined
  }

  #hasHappened(event: WaitEvent | undefined): boolean {
    return event !== undefined && (event.notification !== undefined || event.at <= this.#run.leaderTime)
  }

  /** False while the attempt is ending, or while a child may turn out to have ended by this time. */
  #mayEndAt(time: number): boolean {
    const mayBeFirst = ({ kind, outcome, finishedAt }: Call): boolean =>
      kind === 'child' && outcome === undefined && finishedAt !== 0 && (finishedAt ?? time) <= time
    return this.#run.finishing === undefined && !this.#run.calls.all().some(mayBeFirst)
  }

  /**
   * The job had gone on to a later wait without this one. If it lost a race, it must not win now only because a
   * deployment has given the winner a new call. That may also have removed the later wait, so this has a time limit.
   */
  #mayHaveLost(call: Call): boolean {
    return this.#run.now < this.#catchUpEnd && this.#laterWait(call) !== undefined
  }

  /** A wait that was stored after this one, and that the replay may still reach through its running calls. */
  #laterWait({ needs }: Call): Entry | undefined {
    const { calls, journal, facts } = this.#run
    if (needs >= journal.loaded || facts.adapter.callsByName) return undefined
    if (calls.active === 0 && !calls.someAwait('child')) return undefined
    return journal.missedWaits().find((timer) => timer.position > needs && journal.isNew(timer))
  }

  #becomeIdle(until = NEVER): void {
    const run = this.#run
    run.waits.isBusy = false
    if (until < NEVER) run.setTimer(run.waits, Math.ceil(until - run.leaderTime), { kind: 'waits-changed' })
    // A step whose nested waits are not awaited is doing work of its own.
    for (const call of run.calls.awaiting('event'))
      run.calls.blockOuter(call, call.spec.interest!.isWanted, run.now, run.facts.adapter.roundTripMs)
    run.report(false)
    run.needsReview = true
  }
}
