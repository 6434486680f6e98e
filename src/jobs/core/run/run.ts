/** The state that the parts of a run's machine share, and the rules that several of them apply. */

import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { FLAT_MODEL_STEP } from '../../../../protocols/replicated-jobs/constants.ts'
import { type Abort, type Awaited, type Call, CallTree } from './calls.ts'
import type { RunEffect, RunEvent, RunWarning } from './events.ts'
import { Finality } from './finality.ts'
import { type Entry, Journal } from './journal.ts'
import type { RunEnvironment, RunFacts } from './ports.ts'
import { Waits } from './waits.ts'

/** A timer may have begun this long before the call that it has beaten, as a deadline for several steps does. */
export const TIMER_LEAD_MS = 600_000

export type RunState = 'loading' | 'running' | 'moving' | 'finishing' | 'seeking-undo' | 'undoing' | 'ended'

export class Run {
  readonly facts: RunFacts
  readonly env: RunEnvironment
  readonly journal: Journal
  readonly finality: Finality
  readonly calls: CallTree
  readonly waits: Waits = new Waits()

  /** The time of the current event in monotonic ms. */
  now: number
  /** Its effects, and the events that it has caused. They are unset between events: see "Allocation" in `README.md`. */
  effects: RunEffect[] | undefined
  posted: RunEvent[] | undefined
  /** The run may have become idle. */
  needsReview = false

  /** What the run does until its handler ends. */
  work: 'loading' | 'running' | 'seeking-undo' | 'undoing' = 'loading'
  /** When the first call was held back for the next run, because the worker is stopping or the replay starts again. */
  movingSince: number | undefined
  /** Set while the replay is about to start again: the entry for which it was too slow. */
  restartsFor: Entry | undefined
  /** A stored outcome that a plain timer may have beaten without any sign, until the run has warned of it. */
  lateOutcome: Entry | undefined
  /** A move has not come about within the drain time. Calls are then held back only while no step runs. */
  isMoveOverdue = false
  /** The worker's stop has ended the attempt. */
  isInterrupted = false
  /** Set while the end of the handler waits for calls. */
  finishing: 'success' | 'failure' | undefined
  end: Abort | undefined
  /** Set once a call is refused. The job fails, whatever its handler would catch. */
  refusal: MeshError | undefined

  /** Identifies the job in the keys of its calls. */
  origin = ''
  /** Each step asks the leader before it runs, even without an estimate. */
  mustAsk = false
  /** The handler has got as far as the earlier attempts, so its progress is new. */
  hasAdvanced = false
  /** The errors that a retry would meet again. */
  readonly finalErrors: Set<unknown> = new Set()
  #isFlat: boolean | undefined
  #timers: Set<object> | undefined
  #warned: Set<RunWarning['kind']> | undefined

  constructor(facts: RunFacts, env: RunEnvironment, now: number) {
    this.facts = facts
    this.env = env
    this.now = now
    this.journal = new Journal(facts.skippedUndos !== undefined, env.encodeEntry)
    this.finality = new Finality(this.journal)
    this.calls = new CallTree(now)
  }

  get state(): RunState {
    if (this.end !== undefined) return 'ended'
    if (this.finishing !== undefined) return 'finishing'
    return this.movingSince === undefined ? this.work : 'moving'
  }

  /** A lower bound on the leader's time, in ms since 1970. */
  get leaderTime(): number {
    return this.now + this.waits.offset
  }

  /** An upper bound on it. A wait counts from this time, so that it never ends early. */
  get latestLeaderTime(): number {
    return this.leaderTime + this.waits.uncertaintyMs
  }

  /** The rest of the job's retry delay, if a wait has woken the job within it. */
  get retryDelay(): number {
    return this.facts.retryAt && Math.max(0, Math.ceil(this.facts.retryAt - this.latestLeaderTime))
  }

  get finished(): Abort {
    return { kind: this.restartsFor === undefined ? 'finished' : 'restarted', error: this.env.attemptOver }
  }

  /** Whether 0.4.0 has begun the job's model calls. It made no units, so the job goes on without them. */
  get isFlat(): boolean {
    const { journal, env } = this
    const isModelCall = ({ name, value, details }: Entry): boolean => {
      const at = name.search(/(?<=^|\/)(generate|stream) /)
      // A call with a `name` may have left only an error of the SDK.
      if (at >= 0 && details.kind === 'error' && /^AI_/.test(String(propertyOf(env.decodeError(value), 'name'))))
        return true
      if (at < 0 || details.kind !== 'value') return at >= 0 && FLAT_MODEL_STEP.test(name.slice(at))
      const stored = env.decodeValue(value, undefined)
      return propertyOf(stored, 'key') !== undefined && propertyOf(stored, 'answer') !== undefined
    }
    if (journal.loaded === 0 || journal.hasRequests || !this.facts.adapter.isInProcess) return false
    return (this.#isFlat ??= journal.within('').some(isModelCall))
  }

  keyOf(path: string): string {
    return this.env.keyOf(path, this.origin)
  }

  isFinal(error: unknown): boolean {
    return this.finalErrors.has(error) || this.env.isWrongArgument(error)
  }

  /** Whether the call only leads the handler to an `undo`. */
  isOnlyReplayed({ spec }: Call): boolean {
    return this.journal.isUndo && !spec.isUndoing
  }

  // ---- moving to another worker ------------------------------------------------------------------------------------

  get mustMove(): boolean {
    if (this.isMoveOverdue && this.calls.someRun()) return false
    return this.facts.isLeaving && this.facts.mayRestart && this.finishing === undefined
  }

  /** Whether ending the attempt at this time would repeat work that may be paid for. */
  hasOwnWork(now: number = this.now): boolean {
    return this.calls.all().some((call) => call.hasOwnWork(now))
  }

  /** False if the next attempt would repeat the paid work of an outer step, or would skip the call with that step. */
  mayMove({ spec, outer }: Call): boolean {
    for (let at = spec.outer!; at.outer !== undefined; at = at.outer) {
      const call = this.calls.get(at)
      if (call === undefined || call.outcome !== undefined) return false
    }
    return outer?.hasOwnWork(this.now) !== true
  }

  /** Whether the caller gets this call's outcome only on the next worker. */
  isFrozen(call: Call): boolean {
    return this.movingSince !== undefined && this.facts.mayRestart && this.mayMove(call)
  }

  /** How long the move has held back other calls when this one ends. */
  lateMsOf(call: Call): number {
    return this.isFrozen(call) ? Math.ceil(this.now - this.movingSince!) : 0
  }

  /** The running steps get `ms` to finish. */
  beginMove(ms: number): void {
    if (this.movingSince === undefined) this.setTimer(this, ms, { kind: 'move-overdue' })
    this.movingSince ??= this.now
  }

  awaitMove(call: Call): void {
    this.beginMove(this.env.drainTimeout)
    this.await(call, 'move')
  }

  /** Whether the handler must not notice this end of its calls, because the job goes on or is decided without it. */
  isSilent({ kind }: Abort): boolean {
    return (
      kind === 'left' ||
      kind === 'restarted' ||
      kind === 'stopped' ||
      this.isInterrupted ||
      this.facts.hasMoved ||
      this.refusal !== undefined
    )
  }

  // ---- transitions and effects -------------------------------------------------------------------------------------

  /** With `ms`, the call continues after that time at the latest. After 0 ms means at the end of the iteration. */
  await(call: Call, awaited: Awaited, ms?: number): void {
    this.leaveState(call)
    this.calls.set(call, awaited)
    if (ms === 0) this.defer({ kind: 'continue', call, awaited })
    else if (ms !== undefined) this.setTimer(call, ms, { kind: 'continue', call, awaited })
  }

  /** Lets the job wait at the voters for what the call awaits now, unless it `stays`. */
  addWaiter(call: Call, dueAt: number, stays = false): void {
    this.waits.add(call, dueAt, stays)
    this.post({ kind: 'waits-changed' })
  }

  leaveState(call: Call): void {
    this.cancelTimer(call)
    if (call.state === 'waiting') this.waits.delete(call)
    call.needsAttempt = false
    this.needsReview = true
  }

  emit(effect: RunEffect): void {
    this.effects!.push(effect)
  }

  /** The machine handles the event before it returns. This is how a part reaches those that are built on it. */
  post(event: RunEvent): void {
    this.posted!.push(event)
  }

  defer(event: RunEvent, until: 'microtask' | 'iteration' = 'iteration'): void {
    this.emit({ kind: 'defer', until, event })
  }

  setTimer(owner: object, ms: number, event: RunEvent): void {
    ;(this.#timers ??= new Set()).add(owner)
    this.emit({ kind: 'set-timer', owner, ms, event })
  }

  cancelTimer(owner: object): void {
    if (this.#timers?.delete(owner)) this.emit({ kind: 'cancel-timer', owner })
  }

  cancelTimers(): void {
    for (const owner of this.#timers ?? []) this.cancelTimer(owner)
  }

  report(isUrgent: boolean): void {
    this.emit({ kind: 'report', isUrgent })
  }

  warn(warning: RunWarning): void {
    this.emit({ kind: 'warn', warning })
  }

  /**
   * Reports the first stored call that the replay has not made in its place. The run goes on, because a decision outside
   * steps looks exactly like a deployment that has added, renamed or reordered steps.
   */
  warnOfChange(skipped: Entry | undefined): void {
    if (skipped === undefined || this.journal.isUndo || this.facts.adapter.callsByName) return
    this.warnOnce({ kind: 'job-replay-changed', step: skipped.name })
  }

  onLateOutcome(outcome: Entry): void {
    const { journal, facts } = this
    if (outcome.position < journal.loaded && !journal.isUndo && !facts.adapter.callsByName) this.lateOutcome ??= outcome
  }

  /** Call before the run has an effect or a result, which another replay could no longer correct. */
  warnOfLateOutcome(): void {
    if (this.lateOutcome === undefined) return
    this.warnOnce({ kind: 'job-replay-slow', step: this.lateOutcome.name })
    this.lateOutcome = undefined
  }

  /** Call when the run parks or ends. A lost class may have changed a value without changing a call. */
  warnOfLostClass(): void {
    const { examined } = this.finality
    if (examined !== undefined) this.warnOnce({ kind: 'job-error-class-lost', ...examined })
  }

  warnOnce(warning: RunWarning): void {
    if (!this.#warned?.has(warning.kind)) this.warn(warning)
    ;(this.#warned ??= new Set()).add(warning.kind)
  }

  /** Tells the user why the results of these steps are lost. */
  reportLoss(calls: readonly Call[], why: string, code: 'ERR_SETTLED' | 'ERR_STOPPED' = 'ERR_SETTLED'): void {
    if (calls.length === 0 || this.facts.adapter.callsByName) return
    const names = calls.slice(0, 3).map(({ spec }) => `"${spec.name}"`)
    this.emit({ kind: 'dropped', error: new MeshError(code, `The step ${names.join(', ')} ${why}`) })
  }
}
