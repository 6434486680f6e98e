/** A run's copy of its job's steps, and the new ones on their way to the voters. */

import { MeshError } from '../../../protocols/errors.ts'
import { MAX_STEP_BYTES, maxStepBytes, RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import type { StepDetails, StepsReply, StoredStep } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeStep, encodeStep, isUndoStep, NO_DETAILS } from '../../../protocols/replicated-jobs/step-codec.ts'
import { handled } from '../../base/deadline.ts'
import { formatSize } from '../../base/units.ts'
import { SHOWN_CHARS } from '../../messaging/step.ts'
import { seriesOf } from '../core/retry-plan.ts'

export const NO_ROOM: MeshError = new MeshError(
  'ERR_QUEUE_FULL',
  "The voters have no room for more steps, and the job's agent has used its share. Raise limits.jobBacklogBytes, and check their disk space."
)

export interface KnownStep extends StoredStep {
  readonly details: StepDetails
  readonly position: number
  /** The outcome that its call had before. */
  readonly previous: KnownStep | undefined
  /** Its call had failed before. */
  readonly isRepeat: boolean
  /** The error or race no longer counts, because a retry was asked for, or the step runs again by itself. A
   * value no longer counts once it is undone. */
  isRetried: boolean
  /** The position of the step that has set `isRetried`. */
  retriedBy?: number
  /** This attempt has made its call. */
  isReached: boolean
}

/** Invariant: `unsaved` has the steps from the position `first` on, in the order in which they ended. */
export class StepStore {
  first = 0
  readonly unsaved: Uint8Array[] = []
  /** The positions below this one may have been reported. */
  reported = 0
  /** The charged size of all steps. */
  bytes = 0
  /** False while a voter runs 0.3.0. Only values are stored then. */
  keepsDetails = false
  /** Each step asks the leader before it runs, even without an estimate. */
  mustAsk = false
  /** A concurrency limit applies to the job. */
  isLimited = false
  /** The run undoes its job. */
  isUndo = false
  /** For an undo: the replay follows the outcomes and races as they were when this position was stored. */
  horizon = Number.POSITIVE_INFINITY
  /** Set once no further step can be stored in this run. */
  refusal: MeshError | undefined
  /** The number of steps that earlier attempts have stored. */
  loaded = 0
  /** Whether the stored steps are being read from the leader. */
  isLoading = false
  /** The position of the last `retry`. */
  retriedAt = -1
  /** By position. */
  readonly #steps: (KnownStep | undefined)[] = []
  /** The latest outcome of each call, and the races within each outer step, by key. */
  readonly #outcomes = new Map<string, KnownStep>()
  readonly #races = new Map<string, KnownStep[]>()
  readonly #timers = new Map<string, KnownStep>()
  /** How often each step was undone. */
  readonly #undone = new Map<string, number>()
  /** Entries of the kind `race` that note a fact about one call. Their keys have a space, so no scope has them. */
  readonly #notes = new Map<string, KnownStep[]>()
  /** The children of earlier attempts, by key and by name and data. */
  readonly #children = new Map<string, KnownStep>()
  readonly #twins = new Map<string, KnownStep[]>()
  /** The calls of earlier attempts, by their `seen`. */
  readonly #followers = new Map<number, KnownStep[]>()
  readonly #called = new Set<string>()
  readonly #earlierKeys = new Map<string, string>()
  readonly #saving: (PromiseWithResolvers<void> | undefined)[] = []

  /** `read` asks the leader for the steps from a position on. Resolves with its last reply. */
  async load(read: (from: number) => Promise<StepsReply>): Promise<StepsReply> {
    for (;;) {
      this.isLoading = true
      const reply = await read(this.first)
      this.isLoading = false
      for (const bytes of reply.steps) {
        const position = this.first++
        // An empty step was lost on every voter, so it runs again.
        if (bytes.length > 0) this.#index(decodeStep(bytes), position, false)
      }
      this.reported = this.loaded = this.first
      this.refresh(reply)
      if (this.first >= reply.count) return reply
    }
  }

  refresh(reply: StepsReply): void {
    this.bytes = reply.bytes
    this.keepsDetails = (reply.version ?? 2) > 2
    this.mustAsk = reply.hasBudget === true
    this.isLimited = reply.isLimited === true
    if (reply.isFull) this.refusal ??= NO_ROOM
  }

  called(key: string): void {
    if (this.loaded > 0) this.#called.add(key)
  }

  isCalled(key: string): boolean {
    return this.#called.has(key)
  }

  notes(key: string): readonly KnownStep[] {
    return this.#notes.get(key) ?? []
  }

  get noteCount(): number {
    return this.#notes.size
  }

  childOf(key: string): KnownStep | undefined {
    return this.#children.get(key)
  }

  childrenWith(name: string, digest: Uint8Array): readonly KnownStep[] {
    return this.#twins.get(twinId(name, digest)) ?? []
  }

  /** A retry may have changed the parallel branch of a call that only timing has placed after the error. */
  followersOf({ position }: KnownStep): KnownStep[] {
    const mayBeGone = (call: KnownStep): boolean =>
      !this.isNew(call) && this.races().some(({ name }) => name === call.name)
    return this.#followers.get(position + 1)?.filter((call) => !mayBeGone(call)) ?? []
  }

  timers(): MapIterator<KnownStep> {
    return this.#timers.values()
  }

  /** The timers of the stored waits that this attempt has not begun, or whose stored end it has not had. */
  missedWaits(): KnownStep[] {
    const isMissed = ({ key, position }: KnownStep): boolean =>
      position < this.loaded && !(this.#outcomes.get(key)?.isReached ?? this.#called.has(key))
    return this.outside(
      this.timers().filter(isMissed).toArray(),
      ({ isReached, position }) => isReached && position < this.loaded
    )
  }

  /** Those of the entries that are not nested in one of the `outer` steps. */
  outside(entries: KnownStep[], isOuter: (known: KnownStep) => boolean): KnownStep[] {
    if (entries.length === 0) return []
    const outer = new Set(this.outcomes().flatMap((known) => (isOuter(known) ? [known.name] : [])))
    const isNested = (name: string): boolean =>
      outer.has(name) || name.matchAll(/\//g).some(({ index }) => outer.has(name.slice(0, index)))
    return entries.filter(({ name }) => !isNested(name))
  }

  hasOpenWaitIn(name: string): boolean {
    return this.timers().some((timer) => timer.name.startsWith(`${name}/`) && !this.#outcomes.has(timer.key))
  }

  get hasRaces(): boolean {
    return this.#races.size > 0
  }

  outcomeOf(key: string): KnownStep | undefined {
    return this.#outcomes.get(key)
  }

  /** Whether a call within this failed step was stored after it, so its retry has begun. */
  hasNestedAfter({ name, position }: KnownStep): boolean {
    return this.#steps.slice(position + 1).some((later) => later?.name.startsWith(`${name}/`))
  }

  /**
   * Whether the job may have parked within this unfinished step. A wait for a quota stores nothing, so without an open
   * sleep or `waitFor()` that can be any step.
   */
  mayHaveParkedIn(name: string): boolean {
    if (this.#timers.keys().every((key) => this.#outcomes.has(key))) return true
    const prefix = `${name}/`.slice(0, SHOWN_CHARS)
    return this.#steps.some((nested) => nested?.name.startsWith(prefix))
  }

  timerOf(key: string): KnownStep | undefined {
    return this.#timers.get(key)
  }

  /** How often the step has run and been undone before its current run. An undo still sees the run that it undoes. */
  generationOf(key: string): number {
    const undone = this.#undone.size === 0 ? 0 : (this.#undone.get(key) ?? 0)
    const latest = undone > 0 && this.isUndo ? this.#outcomes.get(key) : undefined
    const late = this.#notes.size === 0 ? [] : this.notes(`undone ${key}`)
    const counts = ({ position }: KnownStep): boolean => position < this.horizon
    return (latest?.details.hasUndo && latest.isRetried ? undone - 1 : undone) + late.filter(counts).length
  }

  outcomes(): MapIterator<KnownStep> {
    return this.#outcomes.values()
  }

  outcomesInOrder(): KnownStep[] {
    return [...this.outcomes()].sort((a, b) => a.position - b.position)
  }

  /** The key of the call that had this name and `seen` in an earlier attempt, if an error came before it. */
  earlierKey(name: string, seen: number): string | undefined {
    const key = this.#earlierKeys.size === 0 ? undefined : this.#earlierKeys.get(`${seen} ${name}`)
    return key === undefined || this.#outcomes.get(key)!.isReached ? undefined : key
  }

  /** Whether the step was stored after the last `retry`. */
  isNew({ position }: KnownStep): boolean {
    return position > this.retriedAt
  }

  races(): KnownStep[] {
    return [...this.#races.values()].flat()
  }

  racesIn(key: string): KnownStep[] {
    const { horizon } = this
    const counts = ({ isRetried, position, retriedBy = 0 }: KnownStep): boolean =>
      !isRetried || (position < horizon && retriedBy > horizon)
    return this.#races.get(key)?.filter(counts) ?? []
  }

  /**
   * Throws `ERR_MESSAGE_TOO_LARGE` beyond the job's limit. A `retry` is always taken, as the last step of its attempt.
   */
  add(step: StoredStep): KnownStep {
    const isExempt = step.details?.kind === 'retry'
    if (this.refusal !== undefined && !isExempt) throw this.refusal
    const bytes = encodeStep(this.keepsDetails ? step : { ...step, details: undefined })
    if (this.bytes + bytes.length + RECORD_OVERHEAD > maxStepBytes(this.isUndo) && !isExempt) {
      const summary = `Step "${step.name}" takes the job's steps beyond their limit of ${formatSize(MAX_STEP_BYTES)}.`
      const remedy = 'Store large values elsewhere and return a reference, or move steps into children.'
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} ${remedy}`)
    }
    this.bytes += bytes.length + RECORD_OVERHEAD
    return this.#index(step, this.first + this.unsaved.push(bytes) - 1, true)
  }

  #index(
    { key, name, isChild, ms, value, details = NO_DETAILS }: StoredStep,
    position: number,
    isReached: boolean
  ): KnownStep {
    const previous = this.#outcomes.get(key)
    // The copy of a late error is the same failure, and so are the errors of one step's own retries.
    const isCopy = previous !== undefined && (previous.isRetried ? previous.details.dueAt : previous.details.lateMs) > 0
    const isRepeat = isCopy ? previous.isRepeat : previous !== undefined
    const known = {
      key,
      name,
      isChild,
      ms,
      value,
      details,
      position,
      previous,
      isRepeat,
      isRetried: details.dueAt > 0,
      isReached: isReached || isUndoStep(details)
    }
    this.#steps[position] = known
    for (const retried of details.retried) {
      const step = this.#steps[retried]
      if (step !== undefined) [step.isRetried, step.retriedBy] = [true, step.retriedBy ?? position]
    }
    const undone = isUndoStep(details) ? this.#steps[details.retried[0]!]?.key : undefined
    if (undone !== undefined) this.#undone.set(undone, (this.#undone.get(undone) ?? 0) + 1)
    if (details.kind === 'retry') this.retriedAt = position
    else if (details.kind === 'timer') this.#timers.set(key, known)
    else if (details.kind === 'race') append(key.includes(' ') ? this.#notes : this.#races, key, known)
    else {
      this.#outcomes.set(key, known)
      // A name that is cut short has lost its number.
      if (!isReached && details.seen > 0 && name.length < SHOWN_CHARS)
        this.#earlierKeys.set(`${details.seen} ${name}`, key)
    }
    if (!isReached && details.seen > 0 && details.kind !== 'race') append(this.#followers, details.seen, known)
    if (isChild && details.digest.length > 0) {
      const child = { ...known, key: key.replace('child ', '') }
      const former = this.#children.get(child.key)
      this.#children.set(child.key, former ?? child)
      if (former === undefined) append(this.#twins, twinId(name, details.digest), child)
    }
    return known
  }

  /** Resolves once the voters have the step at this position. Undefined if they have it now. */
  whenSaved(position: number): Promise<void> | undefined {
    if (position < this.first) return undefined
    if (position >= this.end) return handled(Promise.reject(this.refusal))
    return (this.#saving[position - this.first] ??= Promise.withResolvers()).promise
  }

  /** The position of the next step. */
  get end(): number {
    return this.first + this.unsaved.length
  }

  /** Removes and returns the latest steps while they match and have not been reported. The attempt must be over. */
  discard(matches: (step: KnownStep) => boolean): KnownStep[] {
    const { end } = this
    while (this.end > Math.max(this.first, this.reported) && matches(this.#steps[this.end - 1]!)) this.unsaved.pop()
    return this.#steps.slice(this.end, end) as KnownStep[]
  }

  /** The voters have the steps before the position `end`. */
  saved(end: number): void {
    const count = end - this.first
    if (count <= 0) return
    this.first = end
    this.unsaved.splice(0, count)
    for (const saving of this.#saving.splice(0, count)) saving?.resolve()
  }

  /** The attempt is over. Its unsaved steps are still reported with its outcome. */
  abort(reason: MeshError): void {
    this.refusal ??= reason
    for (const saving of this.#saving.splice(0)) saving?.reject(reason)
  }

  /** The leader does not take the unsaved steps. Later ones could not be numbered. */
  refuse(reason: MeshError): void {
    this.unsaved.length = 0
    this.abort(reason)
  }
}

function append<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  if (lists.get(key)?.push(value) === undefined) lists.set(key, [value])
}

function twinId(name: string, digest: Uint8Array): string {
  return `${Buffer.from(digest).toString('hex')} ${seriesOf(name)}`
}
