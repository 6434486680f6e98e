/** The start of a call: it gets its place in the tree and its key, and is then replayed or run. */

import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { type Call, type Result, Scope } from './calls.ts'
import { Children } from './children.ts'
import type { Delivery } from './delivery.ts'
import type { Ending } from './ending.ts'
import type { Execution } from './execution.ts'
import type { Entry } from './journal.ts'
import { Namesakes } from './namesakes.ts'
import { PATIENCE_MS } from './order.ts'
import type { Recorder } from './recorder.ts'
import type { Requests } from './requests/requests.ts'
import { type Run, TIMER_LEAD_MS } from './run.ts'
import type { SlowReplays } from './slow-replays.ts'
import type { Turns } from './turns.ts'
import type { Undo } from './undo.ts'
import type { WaitFlow } from './wait-flow.ts'

/** The longest delays of a replayed error: the usual one, the one after a crash, and that of an error during a handover. */
const ERROR_DELAY_MS = 1_000
const CRASH_DELAY_MS = 10_000
const HEAD_START_MS = 10_000

export interface AdmissionParts {
  readonly turns: Turns
  readonly recorder: Recorder
  readonly delivery: Delivery
  readonly waitFlow: WaitFlow
  readonly execution: Execution
  readonly undo: Undo
  readonly ending: Ending
  readonly slowReplays: SlowReplays
  readonly requests: Requests
}

/** A class instead of a literal, to keep it short-lived: see "Allocation" in `README.md`. */
class AdmitEvent {
  readonly kind = 'admit'
  readonly call: Call

  constructor(call: Call) {
    this.call = call
  }
}

export class Admission {
  /** Set if the journal could not be read. */
  loadFailure: { readonly error: unknown } | undefined
  readonly #run: Run
  readonly #parts: AdmissionParts
  readonly #children: Children
  #namesakes: Namesakes | undefined

  constructor(run: Run, parts: AdmissionParts) {
    this.#run = run
    this.#parts = parts
    this.#children = new Children(run, parts.recorder)
  }

  /** After a failure, only a step that may have paid for something can make further calls. */
  onCalled(call: Call): void {
    const run = this.#run
    const { delivery, ending } = this.#parts
    const outer = (call.outer = run.calls.get(call.spec.outer))
    // A replayed loop that catches every error would otherwise never end.
    if (run.end?.kind === 'undone') run.emit({ kind: 'settle', call, result: undefined })
    else if (run.end !== undefined) delivery.reject(call, run.end)
    else if (run.finishing === 'failure' && !outer?.hasOwnWork(run.now)) {
      outer?.makeVoid()
      delivery.reject(call, run.finished)
    } else {
      this.#place(call)
      run.calls.open(call, run.now, run.facts.adapter.roundTripMs)
      if (outer?.standing === 'lost') ending.drop(call)
      // The handler first makes the calls that it makes together with this one.
      run.defer(new AdmitEvent(call), 'microtask')
    }
  }

  /** Notes what the caller had done and seen when it made the call. */
  #place(call: Call): void {
    const run = this.#run
    const { spec } = call
    const scope = (call.scope = this.#scopeOf(call))
    const { order } = scope
    call.beganAt = run.now
    call.gapMs = run.now - scope.activeAt
    scope.activeAt = run.now
    call.seen = spec.timing === 'crossed' ? scope.seenBefore : scope.seen
    call.groupSeen = scope.oldest?.groupSeen ?? call.seen
    call.ordinal = order.calls
    call.round = order.round
    if (call.isOrphan) {
      call.stage = scope.nextStage(false)
      return
    }
    const beginsIteration =
      !spec.forgetsErrors && !order.called(spec.name, run.work === 'loading' || run.journal.hasRaces)
    if (beginsIteration) run.defer({ kind: 'iteration-ended', order })
    call.dependsOnTiming = beginsIteration || spec.timing !== undefined
    call.stage = scope.nextStage(call.dependsOnTiming || spec.forgetsErrors)
    call.follows = scope.last
    scope.last = undefined
    const rivalAt = this.#rivalOf(call)
    order.isInBatch = true
    if (call.isInUnit) return
    if (rivalAt !== undefined && !run.isOnlyReplayed(call) && !run.isFrozen(call))
      call.racedMs = run.now - Math.max(scope.beganAt, rivalAt - TIMER_LEAD_MS)
    if (call.dependsOnTiming && spec.overlaps && (call.kind === 'step' || hasAwaitedNamesake(call)))
      run.warn({ kind: 'job-step-ambiguous', step: spec.name })
  }

  /** When the call began that a timer may have beaten on the way to this one. */
  #rivalOf({ spec, scope, follows, round, dependsOnTiming }: Call): number | undefined {
    const open = scope.raceCandidate
    if (spec.timing === 'crossed') return scope.lastBeganAt
    if (dependsOnTiming) return (open ?? loserOf(follows))?.beganAt
    // Several timers may fire in one iteration, or in one batch of commands, and only the first call is marked.
    const { isInProcess, roundTripMs } = this.#run.facts.adapter
    const { hasTurn, isInBatch, phase } = scope.order
    const mayFollowTimer = isInProcess ? !hasTurn && !isInBatch : roundTripMs > 0 && phase !== 'releasing'
    return mayFollowTimer && open?.round !== round ? open?.beganAt : undefined
  }

  #scopeOf({ spec, outer }: Call): Scope {
    const { calls, now } = this.#run
    if (outer !== undefined) return (outer.inner ??= new Scope(outer.spec.name, now, outer.startedAt))
    // An undo must not wait for the outcomes and races of a handler that stands still.
    return spec.undoes === undefined ? calls.root : Object.assign(new Scope('', now), { key: spec.path })
  }

  admit(call: Call): void {
    const run = this.#run
    const { journal } = run
    const { spec } = call
    call.scope.order.isInBatch = false
    if (call.awaits !== 'admission') return
    if (this.loadFailure !== undefined) {
      this.#parts.delivery.finish(call, this.loadFailure)
      return
    }
    const own = run.keyOf(spec.path)

    call.key = journal.outcomeOf(own) === undefined ? (this.#earlierKey(call) ?? own) : own
    this.#holdRaces(call)
    if (spec.unit !== undefined) call.scope.lastUnit = undefined
    const swallowed = call.scope.swallowed
    if (swallowed !== undefined && !journal.isUndo && this.#storedOutcome(call) === undefined)
      this.#parts.delivery.finish(call, swallowed)
    else this.match(call, true)
  }

  /** Unless the call `isPatient`, its time is up. */
  match(call: Call, isPatient: boolean): void {
    const run = this.#run
    const { requests, delivery, slowReplays } = this.#parts
    const verdict = requests.examine(call, isPatient)
    if (verdict === 'discarded') run.await(call, 'end')
    else if (verdict instanceof MeshError) delivery.refuse(call, verdict)
    else if (verdict === undefined) {
      if (call.awaits === 'match') run.await(call, 'admission')
      if (!slowReplays.delay(call)) this.#identify(call)
    } else if (call.awaits !== 'match') run.await(call, 'match', verdict)
  }

  onDelayOver(call: Call): void {
    const diverged = this.#parts.slowReplays.release(call)
    if (diverged === undefined) this.#identify(call)
    else this.#parts.delivery.refuse(call, diverged)
  }

  /** A path depends on the errors before it. A retry may have removed one from a parallel branch, or timing may have moved it. */
  #earlierKey({ spec, kind, seen }: Call): string | undefined {
    const { journal, facts } = this.#run
    // The steps within an outer step that was undone must run again.
    const isNamesake = kind === 'step' && spec.sharesName && !facts.adapter.callsByName && !spec.path.includes(']@')
    return journal.earlierKey(spec.name, seen) ?? (isNamesake ? journal.namesakeKey(spec.name, spec.inputs) : undefined)
  }

  /** Adds a hold for each stored race of the call's scope, once. */
  #holdRaces({ scope, outer, racedMs }: Call): void {
    const run = this.#run
    if (scope.key !== undefined || !(run.journal.hasRaces || racedMs !== undefined)) return
    scope.key = run.keyOf(outer?.spec.path ?? '')
    for (const race of run.journal.racesIn(scope.key)) scope.order.hold(race, run.facts.adapter.callsByName)
  }

  #identify(call: Call): void {
    const { scope, spec, racedMs } = call

    if (
      racedMs !== undefined &&
      this.#storedOutcome(call) === undefined &&
      !scope.order.hasRace(spec.name, call.ordinal)
    )
      this.#parts.recorder.race(
        call,
        racedMs,
        Math.min(call.seen, loserOf(call.follows)?.outcome?.position ?? call.seen)
      )
    this.#namesakes?.onCalled(call)
    if (this.#matcherOf(call) === undefined) this.#lookUp(call)
    else this.matchByData(call)
  }

  /** Undefined if only the call's number identifies it. */
  #matcherOf({ kind, digest, key, spec }: Call): Children | Namesakes | undefined {
    const run = this.#run
    if (kind === 'wait' || run.facts.adapter.callsByName) return undefined
    if (kind === 'child') return digest?.length ? this.#children : undefined
    if (!run.journal.hasRetried || spec.undoes !== undefined) return undefined
    // A step without inputs may have the number of one that had some.
    const stored = run.journal.outcomeOf(key)
    const hasInputs = digest !== undefined || (stored?.isChild === false && stored.details.digest.length > 0)
    return hasInputs ? (this.#namesakes ??= new Namesakes(run)) : undefined
  }

  matchByData(call: Call): void {
    const run = this.#run
    const match = this.#matcherOf(call)!.match(call, call.awaits === 'twin')
    const reserved = call.turns.pop()
    if (match === 'matched') this.#lookUp(call)
    else if (match === 'swapped') this.#parts.delivery.refuse(call, swapped(call))
    else {
      // Whichever call gets this outcome, the later ones must not overtake it.
      const outcome = run.journal.outcomeOf(call.key)
      if (outcome !== undefined) call.turns.push(call.scope.order.add(call, 'reserved', outcome.position))
      run.await(call, 'twin', match)
    }
    this.#parts.turns.ready(reserved)
  }

  /** Undefined if the call has to run. */
  #storedOutcome(call: Call): Entry | undefined {
    const run = this.#run
    const latest = run.journal.outcomeOf(call.key)
    if (latest === undefined || run.isOnlyReplayed(call)) return latest
    if (latest.isRetried) return undefined
    if (latest.details.kind !== 'error') return latest
    // A commit's conflict runs the whole handler again within its attempt, so that error must not be replayed to it.
    const isConflict = latest.isReached && propertyOf(run.env.decodeError(latest.value), 'code') === 'ERR_CONFLICT'
    return isConflict || call.spec.undoes !== undefined || call.spec.forgetsErrors ? undefined : latest
  }

  #lookUp(call: Call): void {
    const run = this.#run
    const { journal, finality } = run
    const { delivery, recorder } = this.#parts
    const { spec, key } = call
    const outcome = this.#storedOutcome(call)
    const generation = journal.generationOf(key)
    // A step that was undone must take effect again, so it and its nested calls get new keys.
    if (generation > 0) spec.path += `@${generation}`
    call.idempotencyKey = generation > 0 ? run.keyOf(spec.path) : key
    journal.called(key, spec.name)
    call.firstPosition = journal.end
    this.#compareLater(call)
    if (this.#followsLostClass(call)) recorder.note(`after ${key}`, call, { seen: call.seen })
    call.follows = undefined
    if (run.calls.size > 1) run.post({ kind: 'calls-changed' })
    if (outcome === undefined) recorder.keepEarlierParts(call)
    const doubt = outcome === undefined && !journal.isUndo ? finality.doubt : undefined
    if (spec.inputs && !journal.isUndo && call.scope.isSwapped(spec.inputs, outcome))
      delivery.refuse(call, swapped(call))
    else if (run.isOnlyReplayed(call)) this.#replayForUndo(call, this.#parts.undo.outcomeOf(outcome))
    else if (doubt !== undefined) {
      // A call that answers the error itself belongs to no other branch, so the missing call cannot be merely late.
      const isAnswer = !call.dependsOnTiming && call.seen === doubt.position + 1 && !journal.hasRaces
      run.await(call, 'path', isAnswer ? 0 : PATIENCE_MS)
    } else if (outcome === undefined) this.#begin(call)
    // The error came before the calls that the handover held back, so those first get the time that they lost.
    else if (outcome.details.lateMs > 0 && !run.facts.adapter.callsByName)
      run.await(call, 'head-start', Math.min(outcome.details.lateMs, HEAD_START_MS))
    else this.#replay(call, outcome, false)
  }

  /** The call that the journal has next may still be made in this iteration. A stored race already fixes the order. */
  #compareLater(call: Call): void {
    const { scope, spec, round, ordinal, isOrphan } = call
    if (scope.seen >= this.#run.journal.loaded || scope.comparedRound === round || isOrphan || call.isInUnit) return
    scope.comparedRound = round
    if (!scope.order.hasRace(spec.name, ordinal) && this.#skippedBy(call)) this.#run.defer({ kind: 'compare', call })
  }

  compare(call: Call): void {
    this.#run.warnOfChange(this.#skippedBy(call))
  }

  /** The stored call that the replay should have made before this one, but has not. */
  #skippedBy({ scope, seen, key }: Call): Entry | undefined {
    // This call's outcome is older than the caller's latest one, as after a retry, so the journal's order does not apply.
    if ((this.#run.journal.outcomeOf(key)?.position ?? seen) < seen) return undefined
    const next = this.#run.journal.missedNext(seen, scope.name)
    // A stored race whose number is still ahead is not due yet.
    return next?.details.kind === 'race' && next.details.ordinal >= scope.order.calls ? undefined : next
  }

  /** Such a call is noted before it runs, so that a replay which misses it is noticed even if it has no outcome yet. */
  #followsLostClass({ follows, key }: Call): boolean {
    const { journal, facts } = this.#run
    const error = follows?.source === 'new' && follows.outcome!.details.kind === 'error' ? follows.outcome : undefined
    if (error === undefined || error.isRepeat || journal.outcomeOf(key) !== undefined) return false
    return facts.restoreError(error.value).lostClass !== undefined
  }

  /** Lets the calls go on that have waited for others to begin. */
  onCallsChanged(): void {
    const { calls, finality } = this.#run
    const { slowReplays, requests } = this.#parts
    slowReplays.onCallsChanged()
    if (requests.hasNews) {
      requests.hasNews = false
      for (const call of calls.awaiting('match')) this.match(call, true)
    }
    if (calls.someAwait('twin'))
      for (const call of calls.awaiting('twin')) if (this.#matcherOf(call)!.isDisplaced(call)) this.matchByData(call)
    if (calls.someAwait('path') && finality.doubt === undefined)
      for (const call of calls.awaiting('path')) this.#begin(call)
  }

  onPathOverdue(call: Call): void {
    const { finality } = this.#run
    const diverged = finality.doubt && finality.divergence([finality.doubt])
    if (diverged === undefined) this.#begin(call)
    else this.#parts.delivery.refuse(call, diverged)
  }

  onHeadStartOver(call: Call): void {
    this.#replay(call, this.#parts.recorder.errorAgain(call, this.#run.journal.outcomeOf(call.key)!), false)
  }

  #begin(call: Call): void {
    if (call.stopped !== undefined) this.#parts.delivery.finish(call, call.stopped)
    else if (call.kind === 'wait') this.#parts.waitFlow.open(call)
    else if (this.#run.calls.size === 1) this.#parts.execution.begin(call)
    else {
      // The calls that were made together with this one first add their notes and races.
      this.#run.await(call, 'siblings')
      this.#run.defer({ kind: 'continue', call, awaited: 'siblings' }, 'microtask')
    }
  }

  #replayForUndo(call: Call, outcome: Entry | undefined): void {
    const { undo, execution } = this.#parts
    const hasNested = undo.reach(call, outcome)
    const finished = hasNested ? undefined : undo.finishedAround(call)
    if (finished !== undefined) {
      undo.suspend(call, finished)
      this.onNestedReplayed(finished)
    } else if (outcome !== undefined) this.#replay(call, outcome, hasNested)
    else if (hasNested) execution.invoke(call)
    else undo.hold(call)
  }

  /** The function of an outer step has led the replay to its nested steps. Its result does not count. */
  onNestedReplayed(call: Call, result?: Result): void {
    if (!call.isRunning) return
    call.result = result
    if (call.outcome === undefined) this.#parts.undo.hold(call)
    else {
      if (call.turns.length === 0) this.#parts.delivery.queue(call, call.outcome)
      this.#parts.delivery.ready(call)
    }
  }

  /** The outcome keeps its place in the order even while it is not ready, or later calls would get other numbers. */
  #replay(call: Call, outcome: Entry, runsFunction: boolean): void {
    const run = this.#run
    const { delivery, execution } = this.#parts
    const won =
      run.journal.noteCount === 0
        ? []
        : run.journal.notes(`won ${outcome.position}`).filter(({ position }) => position < run.journal.horizon)
    const delay = this.#delayOf(call, outcome)
    if (won.length > 0) run.emit({ kind: 'win-again', call, races: won.map(({ details }) => details.ordinal) })
    call.source = 'stored'
    if (call.spec.unit !== undefined) this.#preview(call, outcome)
    delivery.queue(call, outcome)
    if (runsFunction || outcome.details.kind === 'reference') execution.invoke(call)
    else if (delay > 0) run.await(call, 'duration', delay)
    else delivery.ready(call)
  }

  /** The reader of a stream may have made calls while it was open, and the order holds its outcome until they come. */
  #preview(call: Call, outcome: Entry): void {
    const { journal, env } = this.#run
    const { kind, byteTypes } = outcome.details
    const stored = kind === 'error' ? journal.partialOf(outcome) : kind === 'value' ? outcome : undefined
    if (stored === undefined || stored.value.data.length === 0) return
    call.preview = { entry: stored, value: env.decodeValue(stored.value, byteTypes || undefined) }
    this.#run.emit({ kind: 'preview', call, value: call.preview.value })
  }

  /**
   * The handler may await other I/O before it attaches its `catch`, and an earlier rejection would end the process. So
   * a lone error keeps some of its duration, and after a crash so does one that came before the outcomes of all open
   * calls. Any other delay could let a timer of another branch expire. Once the job is suspected of crashing workers,
   * every error keeps all of it.
   */
  #delayOf(call: Call, { details, ms, position }: Entry): number {
    const { scope, beganAt } = call
    const { facts, now } = this.#run
    if (details.kind !== 'error' || !facts.adapter.isInProcess || call.spec.unit !== undefined) return 0
    const isLater = (other: Call): boolean =>
      other === call || (other.outcome ? other.outcome.position > position : other.awaits === 'event')
    let limit = scope.open.size + scope.waits.size > 1 ? 0 : ERROR_DELAY_MS
    if (facts.suspect) limit = TIMER_LEAD_MS
    else if (facts.hasCrashed && scope.open.values().every(isLater) && scope.waits.values().every(isLater))
      limit = CRASH_DELAY_MS
    return beganAt + Math.min(ms, limit) - now
  }
}

/** The call, if a timer had beaten it and nothing else has waited for its outcome. */
function loserOf(call: Call | undefined): Call | undefined {
  return call?.kind !== 'wait' && call?.spec.interest?.isBeaten && call.spec.interest.isOnlyRaced ? call : undefined
}

/** Whether the caller still awaits an earlier wait for the same notification. The loser of a race does not count. */
function hasAwaitedNamesake({ wait, scope }: Call): boolean {
  const name = wait?.names[0]
  return (
    name !== undefined &&
    scope.waits.values().some((other) => other.wait!.names[0] === name && other.spec.interest!.isAwaited)
  )
}

function swapped({ spec, kind }: Call): MeshError {
  const problem = `Step "${spec.name}" comes in another order than in an earlier attempt, so calls with its name got each other's values.`
  return new MeshError(
    kind === 'child' ? 'ERR_REPLAY_DIVERGED' : 'ERR_CONFIG',
    `${problem} Add the item's id to the name.`
  )
}
