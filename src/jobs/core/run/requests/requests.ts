/** Keeps the answer of a model call whose request has changed. See "Changed requests" in `../README.md`. */

import { MeshError } from '../../../../../protocols/errors.ts'
import { TOOL_STEP } from '../../../../../protocols/replicated-jobs/constants.ts'
import type { RequestNote } from '../../../../../protocols/replicated-jobs/messages.ts'
import type { Call, Scope } from '../calls.ts'
import type { Entry, NoteKey } from '../journal.ts'
import { PATIENCE_MS } from '../order.ts'
import type { CallSpec } from '../ports.ts'
import type { Recorder } from '../recorder.ts'
import type { Run } from '../run.ts'
import { hasQuestion, isEdited, isInSeries, isRelated, type Match, matchRequest, sharesTools } from './match.ts'
import { type StoredRequest, StoredRequests } from './stored.ts'

/** A call that follows I/O waits this many times as long for a parallel branch, which may have the stored request. */
const SKEW_FACTOR = 10
/** After this many wrong matches, the job's requests differ in every replay, and none is matched any more. */
const MAX_RESTARTS = 8
/** A job fails once this many runs have each left a call with running tools behind. */
const MAX_ABANDONING_RUNS = 3

/** What happens to a call: it goes on, waits for this many ms, fails its job, or is left to the next replay. */
export type Verdict = undefined | number | MeshError | 'discarded'

/** A call that has taken the place of a stored one with another request. */
interface Adoption extends Match {
  readonly call: Call
  readonly note: RequestNote
  /** The number of new calls that the run had begun by then. */
  readonly newCalls: number
}

/** What this run knows about the calls of one caller. */
class Caller {
  readonly spec: CallSpec
  readonly stored: StoredRequests
  readonly adoptions: Map<StoredRequest, Adoption> = new Map()
  readonly unconfirmed: Set<Adoption> = new Set()
  /** The stored calls that a call with another request may have replaced, each with that call. */
  readonly suspects: Map<StoredRequest, Call> = new Map()
  /** The unclaimed calls have a note that says so. */
  hasNotedUnreached = false

  constructor(spec: CallSpec, stored: StoredRequests) {
    this.spec = spec
    this.stored = stored
  }
}

/**
 * Invariants: no new call begins on the strength of an unconfirmed match, and no stored call is replayed on top of another
 * answer than the one that it followed.
 */
export class Requests {
  readonly #run: Run
  readonly #recorder: Recorder
  #callers: WeakMap<Scope, Caller> | undefined
  #newCalls = 0
  /** The calls that wait may be able to go on. */
  hasNews = false

  constructor(run: Run, recorder: Recorder) {
    this.#run = run
    this.#recorder = recorder
  }

  /** Call once the call has its key, which this may replace. Unless it `isPatient`, it has waited long enough. */
  examine(call: Call, isPatient: boolean): Verdict {
    const { journal, isFlat } = this.#run
    const caller = (isFlat || journal.hasRequests) && !call.isOrphan ? this.#callerOf(call) : undefined
    if (caller === undefined || call.spec.isUndoing) return this.#begin(call, undefined)
    const isNext = call.isInUnit && call.spec.followsTools && journal.outcomeOf(call.key)?.isRetried !== false
    const missed = isNext ? this.#missedTool(call.scope) : undefined
    if (missed !== undefined) return missed
    const exact = call.spec.request && caller.stored.byKey.get(call.key)
    if (exact !== undefined) return this.#onExact(caller, call, exact, isPatient)
    const entry = journal.timerOf(call.key) ?? journal.childOf(call.key) ?? journal.outcomeOf(call.key)
    if (entry !== undefined) return this.#onStored(caller, call, entry, isPatient)
    if (call.spec.request) return this.#onChanged(caller, call, isPatient)
    // An unfinished step has no entry of its own, but its nested calls show that it had begun.
    const [nested] = journal.within(call.spec.name)
    return nested ? this.#onStored(caller, call, nested, isPatient) : this.#onNew(caller, call, isPatient)
  }

  /** The handler, or the function of an outer step, has ended. */
  onEnded(scope: Scope, hasReturned: boolean, isUnit = false): MeshError | 'discarded' | undefined {
    if (isUnit && hasReturned) return this.#missedTool(scope)
    const caller = this.#callers?.get(scope)
    if (this.#run.journal.isUndo) return undefined
    const doubted = caller && doubtedIn(caller)
    if (doubted !== undefined) return this.#onUnconfirmed(caller!, doubted)
    if (!hasReturned) return void this.#noteThrow(scope)
    const [replaced] = caller?.suspects.keys() ?? []
    return replaced && this.#unclear(replaced, caller!.suspects.get(replaced)!)
  }

  #noteThrow({ lastUnit: call }: Scope): void {
    if (call?.outcome?.details.kind !== 'value' || this.#run.state !== 'running') return
    const key: NoteKey = `threw ${this.#run.keyOf(call.spec.outer!.path)}`
    if ((this.#run.journal.notes(key).at(-1)?.position ?? 0) < call.outcome.position)
      this.#recorder.note(key, call, {}, false)
  }

  /** A handler is called again within its attempt after a commit's conflict, with a new root but the same scope. */
  #callerOf({ scope, spec }: Call): Caller {
    const known = (this.#callers ??= new WeakMap()).get(scope)
    if (known !== undefined && known.spec === spec.outer) return known
    const caller = new Caller(spec.outer!, new StoredRequests(this.#run, scope, this.#run.keyOf(spec.outer!.path)))
    this.#callers.set(scope, caller)
    return caller
  }

  // ---- a stored call -----------------------------------------------------------------------------------------------

  #onExact(caller: Caller, call: Call, stored: StoredRequest, isPatient: boolean): Verdict {
    const adoption = caller.adoptions.get(stored)
    if (adoption !== undefined && !this.#run.journal.isUndo) return this.#onRefuted(adoption)
    // The items of one loop show nothing about each other's places.
    const isItem = caller.unconfirmed.values().some((other) => other.stored.note.setup === stored.note.setup)
    const verdict = isItem ? undefined : this.#onStored(caller, call, stored.start, isPatient)
    if (verdict !== undefined) return verdict
    this.#claim(caller, call, stored, true)
    // An earlier run has begun this call in place of the others.
    const isReplaced = (other: StoredRequest): boolean => other.wasUnreachedAt(stored.start.position)
    const [oldest] = caller.stored.unclaimed
    if (oldest !== undefined && oldest.start.position < stored.start.position)
      this.#suspect(caller, call, stored.note, caller.stored.due().filter(isReplaced))
    return undefined
  }

  #onStored(caller: Caller, call: Call, entry: Entry, isPatient: boolean): Verdict {
    // The items of a loop may come in any order, but all of them come before a wait that has followed them.
    const isDue = (stored: StoredRequest): boolean => call.kind === 'wait' || !isInSeries(stored, caller.stored)
    const replaced = caller.suspects.keys().find((stored) => stored.precedes(entry) && isDue(stored))
    if (replaced !== undefined) {
      const rival = caller.suspects.get(replaced)!
      const followsRival = call.follows === rival || call.follows?.source === 'new'
      const isReaction = followsRival && !call.dependsOnTiming && call.scope.open.size <= 1
      return isPatient && !isReaction ? PATIENCE_MS : this.#unclear(replaced, rival)
    }
    for (const stored of caller.suspects.keys())
      if (entry.position < stored.start.position) caller.suspects.delete(stored)
    for (const adoption of caller.unconfirmed) if (adoption.stored.precedes(entry)) this.#confirm(caller, adoption)
    caller.stored.made(entry)
    if (entry.details.kind === 'value' && entry.isRetried) this.#noteUnreached(caller, call)
    return undefined
  }

  #claim(caller: Caller, call: Call, stored: StoredRequest, isExact: boolean): void {
    const { journal } = this.#run
    const { spec } = call
    caller.stored.unclaimed.delete(stored)
    caller.suspects.delete(stored)
    this.hasNews = true
    if (stored.wasUnreachedAt(journal.end) && !journal.isUndo)
      this.#recorder.note(`unreached ${stored.key}`, call, {}, false)
    if (isExact && call.key === this.#run.keyOf(spec.path)) return
    call.key = stored.key
    spec.name = stored.start.name
    if (stored.note.path !== undefined) spec.path = spec.outer!.path + stored.note.path
    call.scope.order.renamed(spec.name, call.ordinal)
  }

  // ---- a call with an unknown request ------------------------------------------------------------------------------

  #onChanged(caller: Caller, call: Call, isPatient: boolean): Verdict {
    const { journal } = this.#run
    const { scope, seen, gapMs } = call
    const { tools } = call.spec.request!
    const note = call.spec.request!.describe()
    const due = caller.stored.due()
    const isKnownAsNew = (hasSameQuestion: boolean): boolean =>
      journal.notes('wrong matches').length >= MAX_RESTARTS || journal.notes(addedKey(note, hasSameQuestion)).length > 0
    const isParallel = scope.open.values().some((other) => other !== call && other.spec.request !== undefined)
    const followsWait = call.follows?.kind === 'wait'
    const match = matchRequest({ note, tools, seen, isParallel, followsWait, isKnownAsNew }, caller.stored, due)
    if (journal.isUndo) {
      // The replay runs no step, so a wrong match can only fail to find an `undo`.
      const stored = match?.stored ?? due.find((one) => sharesTools(one, tools))
      if (stored !== undefined) this.#claim(caller, call, stored, false)
      return undefined
    }
    const displaced = caller.unconfirmed
      .values()
      .find((other) => hasQuestion(other.stored, note) && !hasQuestion(other.stored, other.note))
    if (displaced !== undefined) return this.#onRefuted(displaced)
    if (match === undefined) {
      const abandoned = due.filter((stored) => stored.outcome === undefined && stored.isActedOn)
      if (new Set(abandoned.map(({ start }) => start.details.ordinal)).size >= MAX_ABANDONING_RUNS)
        return this.#unclear(abandoned[0]!, call)
      this.#suspect(caller, call, note, due)
      return this.#onNew(caller, call, isPatient)
    }
    if (isPatient && (match.kind === 'last' || match.kind === 'unclear'))
      return Math.min(Math.ceil(SKEW_FACTOR * gapMs), PATIENCE_MS)
    if (match.kind === 'unclear') return this.#unclear(match.stored, call)
    this.#adopt(caller, { ...match, call, note, newCalls: this.#newCalls })
    // The call may as well be one of the others, if the code has lost the one that it has taken.
    const isRival = (other: StoredRequest): boolean =>
      hasQuestion(match.stored, note) ? hasQuestion(other, note) : isRelated(other, note) || due.includes(other)
    this.#suspect(caller, call, note, [...caller.stored.unclaimed].filter(isRival))
    return undefined
  }

  #adopt(caller: Caller, adoption: Adoption): void {
    const { kind, call, stored } = adoption
    if (kind === 'last') for (const earlier of caller.unconfirmed) this.#confirm(caller, earlier)
    this.#claim(caller, call, stored, false)
    caller.adoptions.set(stored, adoption)
    if (kind === 'last') this.#confirm(caller, adoption)
    else caller.unconfirmed.add(adoption)
  }

  #confirm(caller: Caller, adoption: Adoption): void {
    caller.unconfirmed.delete(adoption)
    adoption.stored.hasChanged = true
    this.hasNews = true
    if (adoption.kind !== 'named') this.#run.warnOnce({ kind: 'job-request-changed', step: adoption.stored.start.name })
  }

  /** Calls with different names of the user's are different calls. */
  #suspect(caller: Caller, call: Call, { name }: RequestNote, due: readonly StoredRequest[]): void {
    if (this.#run.journal.isUndo) return
    for (const stored of due)
      if (
        caller.stored.unclaimed.has(stored) &&
        stored.isActedOn &&
        (stored.note.name ?? name) === (name ?? stored.note.name)
      )
        caller.suspects.set(stored, call)
  }

  // ---- a new call --------------------------------------------------------------------------------------------------

  #onNew(caller: Caller, call: Call, isPatient: boolean): Verdict {
    const doubted = doubtedIn(caller)
    if (doubted === undefined) return this.#begin(call, caller)
    // A parallel branch may still get to a stored call.
    return isPatient ? (call.scope.open.size > 1 ? PATIENCE_MS : 0) : this.#onUnconfirmed(caller, doubted)
  }

  #begin(call: Call, caller: Caller | undefined): undefined {
    const run = this.#run
    const { journal } = run
    const { spec, key, seen } = call
    if (journal.isUndo) return
    this.#newCalls++
    if (caller !== undefined) this.#noteUnreached(caller, call)
    if (spec.request === undefined || run.isFlat || journal.outcomeOf(key) !== undefined) return
    const note: RequestNote = { ...spec.request.describe(), path: spec.path.slice(spec.outer!.path.length) }
    const details = { byteTypes: key, seen, ordinal: journal.loaded }
    this.#recorder.note(`request ${run.keyOf(spec.outer!.path)}`, call, details, false, note)
  }

  #noteUnreached(caller: Caller, call: Call): void {
    const { journal } = this.#run
    if (caller.hasNotedUnreached || journal.isUndo) return
    caller.hasNotedUnreached = true
    for (const stored of caller.stored.unclaimed)
      if (!stored.wasUnreachedAt(journal.end)) this.#recorder.note(`unreached ${stored.key}`, call, {}, false)
  }

  // ---- a match that may be wrong -----------------------------------------------------------------------------------

  /** The call may be an added one, or the code after it may have changed too. A likely edit must not run as a new call. */
  #onUnconfirmed(caller: Caller, adoption: Adoption): MeshError | 'discarded' {
    const { stored, call, note } = adoption
    const isLikely = sharesTools(stored, call.spec.request!.tools) || (isEdited(stored, note) && !this.#run.isFlat)
    const mayBeItem = !hasQuestion(stored, note) && isInSeries(stored, caller.stored)
    return isLikely && !mayBeItem ? this.#unclear(stored, call) : this.#restart(adoption)
  }

  /** Another call has come with the request of the stored one. */
  #onRefuted(adoption: Adoption): MeshError | 'discarded' {
    return this.#newCalls > adoption.newCalls ? this.#unclear(adoption.stored, adoption.call) : this.#restart(adoption)
  }

  /** The next replay takes the call for a new one. */
  #restart({ stored, call, note }: Adoption): MeshError | 'discarded' {
    const run = this.#run
    if (run.restartsFor !== undefined) return 'discarded'
    const { end } = run.journal
    if (!run.facts.mayRestart || run.finishing !== undefined) return this.#unclear(stored, call)
    this.#recorder.note(addedKey(note, hasQuestion(stored, note)), call, {})
    this.#recorder.note('wrong matches', call, {})
    if (run.journal.end < end + 2) return this.#unclear(stored, call)
    run.restartsFor = stored.start
    run.beginMove(PATIENCE_MS)
    return 'discarded'
  }

  /** The steps that have followed the `rival` may have used its answer, so a retry runs them again. */
  #unclear(stored: StoredRequest, rival: Call): MeshError {
    const { journal } = this.#run
    const { stored: all, adoptions } = this.#callers!.get(rival.scope)!
    const isTainted = (entry: Entry): boolean => {
      const { key, name, position, isChild, isRetried, details } = entry
      const isPlainStep = details.kind === 'value' && !isChild && !details.hasUndo && journal.timerOf(key) === undefined
      const isOwn = all.ownName(name) !== '' && name.startsWith(all.scope.name) && !all.ownName(name).includes('/')
      return isPlainStep && isOwn && !isRetried && position > rival.outcome!.position && stored.wasUnreachedAt(position)
    }
    const retried = rival.outcome === undefined ? [] : journal.outcomesInOrder().filter(isTainted)
    const { kind, question } = rival.spec.request!.describe()
    const hasOtherAnswer = adoptions.values().some((other) => other.call === rival && other.stored !== stored)
    const mayName = kind === stored.note.kind && stored.note.name === undefined && !hasOtherAnswer && !this.#run.isFlat
    const details = { retried: retried.map(({ position }) => position), ordinal: Number(mayName) }
    this.#recorder.note(`unclear ${stored.key}`, rival, details)
    const change =
      kind !== stored.note.kind
        ? `calls ${kind}()`
        : question === stored.note.question
          ? 'has other instructions or settings'
          : 'asks another question'
    const problem = `The job has acted on the answer of "${stored.start.name}". Its replay ${change} there, and it is unclear whether that is the same call.`
    const advice = mayName
      ? 'If it is, identify it with durable(ctx, { name }). Otherwise restore the earlier code'
      : 'Restore the earlier code'
    return diverged(problem, advice)
  }

  /** A unit goes on to a new round or to its end. Without a stored result, the model may ask for the same effect again. */
  #missedTool({ name }: Scope): MeshError | undefined {
    const { journal } = this.#run
    const toolOf = (entry: Entry): string | undefined => TOOL_STEP.exec(entry.name.slice(name.length + 1))?.[1]
    const missed = journal
      .within(name)
      .find(
        (entry) => entry.details.kind === 'value' && !entry.isRetried && toolOf(entry) && !journal.isCalled(entry, name)
      )
    if (missed === undefined || journal.isUndo) return undefined
    const problem = `The unfinished call "${name}" has run the tool "${toolOf(missed)}", but its replay does not get to that result.`
    return diverged(problem, "Restore the tool, its schema, its approval and the call's stopWhen")
  }
}

/** An unconfirmed match whose answer the caller has had. */
function doubtedIn({ unconfirmed }: Caller): Adoption | undefined {
  return unconfirmed.values().find(({ kind, call }) => kind === 'probable' && !call.isOpen)
}

function addedKey({ setup }: RequestNote, hasSameQuestion: boolean): NoteKey {
  return `added ${setup} ${Number(hasSameQuestion)}`
}

function diverged(problem: string, advice: string): MeshError {
  return new MeshError('ERR_REPLAY_DIVERGED', `${problem} ${advice}, and then retry the job. Its steps are kept.`)
}
