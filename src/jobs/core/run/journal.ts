/** A run's index of its job's stored entries, and the new ones on their way to the voters. */

import { MeshError } from '../../../../protocols/errors.ts'
import {
  MAX_STEP_BYTES,
  maxStepBytes,
  RECORD_OVERHEAD,
  SHOWN_CHARS
} from '../../../../protocols/replicated-jobs/constants.ts'
import {
  isUndoStep,
  NO_DETAILS,
  type StepDetails,
  type StepsReply,
  type StoredStep
} from '../../../../protocols/replicated-jobs/messages.ts'
import { seriesOf } from '../retry-plan.ts'

export const NO_ROOM: MeshError = new MeshError(
  'ERR_QUEUE_FULL',
  "The voters have no room for more steps, and the job's agent has used its share. Raise limits.jobBacklogBytes, and check their disk space."
)

export interface Entry extends StoredStep {
  readonly details: StepDetails
  readonly position: number
  /** The outcome that its call had before. */
  readonly previous: Entry | undefined
  /** Its call had failed before. */
  readonly isRepeat: boolean
  /** It no longer counts. An error or race stops counting when its call is to run again, and a value when it is undone. */
  isRetried: boolean
  /** The position of the entry that has set `isRetried`. */
  retriedBy?: number
  /** This attempt has stored it, or has given it to its caller. */
  isReached: boolean
}

/** The key of a *note*. Notes are stored as the races of a scope that does not exist. */
export type NoteKey =
  /** The data of the child with this key. */
  | `child ${string}`
  /** The data of the job's children differs between attempts. */
  | 'unstable children'
  /** The call with this key has followed an error whose class a replay would lose. */
  | `after ${string}`
  /** A late value of the step with this key is undone. */
  | `undone ${string}`
  /** The outcome at this position has won the race with the note's `ordinal`. */
  | `won ${number}`
  /** The caller has reached the race at this position without the errors from the note's `seen` on. */
  | `early ${number}`
  /** The outer step with this key, or the handler, had reported `ordinal` parts of its own when the job parked. */
  | `parts ${string}`
  /** The job has parked before it repeated the progress of the outcome at this position. The next such note cancels it. */
  | `unshown ${number}`
  /** The job has parked while the nested step with this key waited for a quota. */
  | `quota ${string}`
  /** The job has parked here, after an error or race. */
  | 'has parked'
  /** A replay has given up a stored call, for which it would have waited this many ms. */
  | `skipped ${number}`
  /** A replay was too slow for the entry at this position. */
  | `slow ${number}`
  /** A call that is named after its request has begun within the outer step with this key. */
  | `request ${string}`
  /** The following entries come from a run without the answer of that call. The next such note cancels it. */
  | `unreached ${string}`
  /** Calls with this setup are new ones, although they resemble a stored call. */
  | `added ${string}`
  /** The outer step with this key, or the handler, has failed or postponed its job after such a call. */
  | `threw ${string}`
  /** The job has failed, because another call may have replaced the one with this key. */
  | `unclear ${string}`
  /** A replay has started again for such a call. */
  | 'wrong matches'
  /** The output of the unit with this key, whose error follows. The `ordinal` is 1 if its caller has stopped it. */
  | `partial ${string}`
  /** An `undo` needs the code that follows its step. */
  | 'whole undo'

/** Invariant: `unsaved` has the entries from the position `first` on, in the order in which they were added. */
export class Journal {
  first = 0
  readonly unsaved: Uint8Array[] = []
  /** The positions below this one may have been reported. */
  reported = 0
  /** The charged size of all entries. */
  bytes = 0
  /** The leader has supplied the stored entries. Until then, the position of a new one is unknown. */
  isLoaded = false
  /** The run undoes its job. */
  readonly isUndo: boolean
  /** For an undo: the replay follows the outcomes and races as they were when this position was stored. */
  horizon = Number.POSITIVE_INFINITY
  /** Set once no further entry can be stored in this run. */
  refusal: MeshError | undefined
  /** The number of entries that earlier attempts have stored. */
  loaded = 0
  /** Those attempts have made calls that are named after their requests. */
  hasRequests = false
  /** The position of the last `retry`. */
  retriedAt = -1
  readonly #encode: (entry: StoredStep) => Uint8Array
  /** By position. */
  readonly #entries: (Entry | undefined)[] = []
  /** By key: the latest outcome of each call, the races within each scope, the start of each wait, and the notes. */
  readonly #outcomes = new Map<string, Entry>()
  readonly #races = new Map<string, Entry[]>()
  readonly #timers = new Map<string, Entry>()
  readonly #notes = new Map<string, Entry[]>()
  /** The entries that have removed others. */
  readonly #retries: Entry[] = []
  /** How often each step was undone. */
  readonly #undone = new Map<string, number>()
  /** The first entry of each child, by key and by name and data. */
  readonly #children = new Map<string, Entry>()
  readonly #twins = new Map<string, Entry[]>()
  /** The calls that earlier attempts made after an error, by their `seen`, and by that and their name. */
  readonly #followers = new Map<number, Entry[]>()
  readonly #earlierKeys = new Map<string, string>()
  /** The latest outcome that earlier attempts stored for each numbered name, and their errors by name without a number. */
  readonly #numbered = new Map<string, Entry>()
  readonly #errors = new Map<string, Entry[]>()
  /** By the name of each outer step: the positions between which earlier attempts stored its nested calls. */
  readonly #spans = new Map<string, readonly [first: number, end: number]>()
  /** The keys and names of this attempt's calls. */
  readonly #called = new Set<string>()
  readonly #names = new Set<string>()

  constructor(isUndo: boolean, encode: (entry: StoredStep) => Uint8Array) {
    this.isUndo = isUndo
    this.#encode = encode
  }

  /** The position of the next entry. */
  get end(): number {
    return this.first + this.unsaved.length
  }

  // ---- writing -----------------------------------------------------------------------------------------------------

  /** An undefined entry was lost on every voter, so its call runs again. */
  load(entries: readonly (StoredStep | undefined)[]): void {
    for (const [position, entry] of entries.entries()) if (entry !== undefined) this.#index(entry, position, false)
    this.reported = this.loaded = this.first = entries.length
    this.isLoaded = true
  }

  applyLimits({ bytes, isFull }: StepsReply): void {
    this.bytes = bytes
    if (isFull) this.refusal ??= NO_ROOM
  }

  /** Throws `refusal`, or `ERR_MESSAGE_TOO_LARGE`. A `retry` is always taken, as the last entry of its attempt. */
  add(entry: StoredStep): Entry {
    const isExempt = entry.details?.kind === 'retry'
    if (this.refusal !== undefined && !isExempt) throw this.refusal
    const bytes = this.#encode(entry)
    if (this.bytes + bytes.length + RECORD_OVERHEAD > maxStepBytes(this.isUndo) && !isExempt) {
      const summary = `Step "${entry.name}" takes the job's steps beyond their limit of ${MAX_STEP_BYTES / 2 ** 20} MiB.`
      const remedy = 'Store large values elsewhere and return a reference, or move steps into children.'
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} ${remedy}`)
    }
    this.bytes += bytes.length + RECORD_OVERHEAD
    return this.#index(entry, this.first + this.unsaved.push(bytes) - 1, true)
  }

  #index({ key, name, isChild, ms, value, details = NO_DETAILS }: StoredStep, position: number, isNew: boolean): Entry {
    const previous = this.#outcomes.get(key)
    // The copy of a late error is the same failure, and so are the errors of one step's own retries.
    const isCopy = previous !== undefined && (previous.isRetried ? previous.details.dueAt : previous.details.lateMs) > 0
    const isRepeat = isCopy ? previous.isRepeat : previous !== undefined
    const isRetried = details.dueAt > 0
    const isReached = isNew || isUndoStep(details)
    const entry = { key, name, isChild, ms, value, details, position, previous, isRepeat, isRetried, isReached }
    this.#entries[position] = entry
    if (details.retried.length > 0) this.#retries.push(entry)
    for (const at of details.retried) {
      const retried = this.#entries[at]
      if (retried !== undefined) [retried.isRetried, retried.retriedBy] = [true, retried.retriedBy ?? position]
    }
    const undone = isUndoStep(details) ? this.#entries[details.retried[0]!]?.key : undefined
    if (undone !== undefined) this.#undone.set(undone, (this.#undone.get(undone) ?? 0) + 1)
    if (details.kind === 'retry') this.retriedAt = position
    else if (details.kind === 'timer') this.#timers.set(key, entry)
    else if (details.kind === 'race') append(key.includes(' ') ? this.#notes : this.#races, key, entry)
    else {
      this.#outcomes.set(key, entry)
      // A name that is cut short has lost its number.
      if (!isNew && details.seen > 0 && name.length < SHOWN_CHARS) this.#earlierKeys.set(`${details.seen} ${name}`, key)
      if (!isNew && name !== seriesOf(name) && name.length < SHOWN_CHARS) this.#numbered.set(name, entry)
      if (!isNew && details.kind === 'error') append(this.#errors, seriesOf(name), entry)
    }
    if (!isNew && details.seen > 0 && details.kind !== 'race') append(this.#followers, details.seen, entry)
    if (!isNew && key.startsWith('request ')) this.hasRequests = true
    if (!isNew && key.startsWith('after '))
      append(this.#followers, details.seen, { ...entry, key: key.replace('after ', '') })
    if (!isNew)
      for (const outer of outersOf(name))
        this.#spans.set(outer, [this.#spans.get(outer)?.[0] ?? position, position + 1])
    if (isChild && details.digest.length > 0) this.#indexChild({ ...entry, key: key.replace('child ', '') })
    return entry
  }

  #indexChild(child: Entry): void {
    if (this.#children.has(child.key)) return
    this.#children.set(child.key, child)
    append(this.#twins, twinId(child.name, child.details.digest), child)
  }

  /** Removes and returns the latest entries while they match and have not been reported. The attempt must be over. */
  discard(matches: (entry: Entry) => boolean): Entry[] {
    const { end } = this
    while (this.end > Math.max(this.first, this.reported) && matches(this.#entries[this.end - 1]!)) this.unsaved.pop()
    return this.#entries.slice(this.end, end) as Entry[]
  }

  /** The voters have the entries before the position `end`. */
  saved(end: number): void {
    if (end <= this.first) return
    this.unsaved.splice(0, end - this.first)
    this.first = end
  }

  /** The leader does not take the unsaved entries. Later ones could not be numbered. */
  refuse(reason: MeshError): void {
    this.unsaved.length = 0
    this.refusal ??= reason
  }

  called(key: string, name: string): void {
    if (this.loaded === 0) return
    this.#called.add(key)
    this.#names.add(name)
  }

  // ---- reading -----------------------------------------------------------------------------------------------------

  at(position: number): Entry | undefined {
    return this.#entries[position]
  }

  isSaved(position: number): boolean {
    return position < this.first
  }

  /** Whether the entry was stored after the last `retry`. */
  isNew({ position }: Entry): boolean {
    return position > this.retriedAt
  }

  outcomeOf(key: string): Entry | undefined {
    return this.#outcomes.get(key)
  }

  outcomes(): MapIterator<Entry> {
    return this.#outcomes.values()
  }

  outcomesInOrder(): Entry[] {
    return [...this.outcomes()].sort((a, b) => a.position - b.position)
  }

  timerOf(key: string): Entry | undefined {
    return this.#timers.get(key)
  }

  timers(): MapIterator<Entry> {
    return this.#timers.values()
  }

  notes(key: NoteKey): readonly Entry[] {
    return this.#notes.get(key) ?? []
  }

  /** The note with the output of the unit that has ended with this error. */
  partialOf(error: Entry): Entry | undefined {
    // The copy of a late error has no note of its own.
    const { key, position } = error.previous?.isRetried === false ? error.previous : error
    return this.notes(`partial ${key}`).find((note) => note.position === position - 1)
  }

  get noteCount(): number {
    return this.#notes.size
  }

  childOf(key: string): Entry | undefined {
    return this.#children.get(key)
  }

  /** The children with this data, and this name apart from its number. */
  childrenWith(name: string, digest: Uint8Array): readonly Entry[] {
    return this.#twins.get(twinId(name, digest)) ?? []
  }

  get hasRaces(): boolean {
    return this.#races.size > 0
  }

  races(): Entry[] {
    return [...this.#races.values()].flat()
  }

  racesIn(key: string): Entry[] {
    const { horizon } = this
    const counts = ({ isRetried, position, retriedBy = 0 }: Entry): boolean =>
      !isRetried || (position < horizon && retriedBy > horizon)
    return this.#races.get(key)?.filter(counts) ?? []
  }

  /** The race may depend on the errors below this position. */
  errorsSeenBy({ position, details }: Entry): number {
    return this.notes(`early ${position}`).at(-1)?.details.seen ?? details.seen
  }

  /** The position of the first error from `from` on that a replay of the step `outer`, or of the handler, can get. */
  nextStoredError(from: number, outer: string): number {
    const prefix = outer && `${outer}/`
    const isDue = ({ position, isRetried, name }: Entry): boolean =>
      position >= from && !isRetried && name.startsWith(prefix) && !isNestedIn(name, this.#names, outer.length + 1)
    return this.#errors
      .values()
      .reduce((first, errors) => Math.min(first, errors.find(isDue)?.position ?? first), Number.POSITIVE_INFINITY)
  }

  /** The key of the call that had this name and `seen` in an earlier attempt, if an error came before it. */
  earlierKey(name: string, seen: number): string | undefined {
    const key = this.#earlierKeys.size === 0 ? undefined : this.#earlierKeys.get(`${seen} ${name}`)
    return key === undefined || this.#outcomes.get(key)!.isReached ? undefined : key
  }

  /**
   * The key that the step with this numbered name had in an earlier attempt. Its path shows whether it began before or
   * after the error of a namesake, which timing may decide. Unless a retry has come between, it is the same step.
   * After a retry, it is the same step if it has the same `inputs`, and those tell it from the failed ones.
   */
  namesakeKey(name: string, inputs: Uint8Array | undefined): string | undefined {
    const entry = this.#numbered.get(name)
    const errors = this.#errors.get(seriesOf(name))
    if (entry === undefined || errors === undefined || entry.isChild || this.#called.has(entry.key)) return undefined
    if (!this.mayBeAbandoned(entry)) return errors.some(counts) ? entry.key : undefined
    const hasInputs = ({ details }: Entry): boolean =>
      inputs !== undefined && Buffer.compare(details.digest, inputs) === 0
    return hasInputs(entry) && !errors.some((error) => error.key !== entry.key && hasInputs(error))
      ? entry.key
      : undefined
  }

  /** How often the step has run and been undone before its current run. An undo still sees the run that it undoes. */
  generationOf(key: string): number {
    if (this.#undone.size + this.#notes.size === 0) return 0
    const undone = this.#undone.get(key) ?? 0
    const latest = undone > 0 && this.isUndo ? this.#outcomes.get(key) : undefined
    const late = this.notes(`undone ${key}`).filter(({ position }) => position < this.horizon)
    return (latest?.details.hasUndo && latest.isRetried ? undone - 1 : undone) + late.length
  }

  /** The entries that earlier attempts have stored within this step, or within the handler. */
  within(outer: string, from = 0): IteratorObject<Entry> {
    return this.#stored(from, this.loaded, outer)
  }

  /** Whether a call within this failed step was stored after it, so its retry has begun. */
  hasNestedAfter({ name, position }: Entry): boolean {
    return this.#entries.slice(position + 1).some((later) => later?.name.startsWith(`${name}/`))
  }

  hasOpenWaitIn(name: string): boolean {
    return this.timers().some((timer) => timer.name.startsWith(`${name}/`) && !this.#outcomes.has(timer.key))
  }

  /** Whether the job may have parked within this unfinished step. */
  mayHaveParkedIn(name: string): boolean {
    const prefix = `${name}/`.slice(0, SHOWN_CHARS)
    return this.#entries.some((nested) => nested?.name.startsWith(prefix))
  }

  // ---- what this attempt has not reached ---------------------------------------------------------------------------

  /**
   * The first entry from this position on that the calls of this attempt do not explain, up to the next outcome. Only
   * those within the step `outer` count, unless that is empty.
   */
  missedNext(from: number, outer: string): Entry | undefined {
    if (from >= this.loaded) return undefined
    for (const entry of this.#stored(from, this.loaded, outer)) {
      if (!this.isCalled(entry, outer)) {
        if (counts(entry)) return entry
      } else if (isOutcome(entry)) break
    }
    return undefined
  }

  /** Like `missedNext`, for all outcomes and timers between two positions that a replay is expected to reach. */
  missedBetween(from: number, to: number, outer: string): IteratorObject<Entry> {
    return this.uncalledBetween(from, to, outer).filter(counts)
  }

  /** The same, with the errors whose calls are to run again. */
  uncalledBetween(from: number, to: number, outer: string): IteratorObject<Entry> {
    const isMissed = (entry: Entry): boolean => entry.details.kind !== 'race' && !this.isCalled(entry, outer)
    return this.#stored(from, to, outer).filter((entry) => isMissed(entry) && !this.mayBeAbandoned(entry))
  }

  /** The stored values that a replay is expected to reach, oldest first. */
  valuesToReplay(): Entry[] {
    const stored = this.#stored(0, this.loaded, '')
    return [...stored.filter((entry) => isOutcome(entry) && isValue(entry) && !this.mayBeAbandoned(entry))]
  }

  /** Whether a later retry has removed an error or race before the entry, and so may have taken another path. */
  mayBeAbandoned(entry: Entry): boolean {
    return this.#isRetriedBelow(entry, entry.position)
  }

  /** Like `mayBeAbandoned`, but the caller had that error before it made the call. A race stores no `seen`. */
  mayBeRenumbered(entry: Entry): boolean {
    const { position, details } = entry
    return details.digest.length > 0 && this.#isRetriedBelow(entry, this.hasRaces ? position : details.seen)
  }

  /** Whether any entry has removed others. */
  get hasRetried(): boolean {
    return this.#retries.length > 0
  }

  #isRetriedBelow({ name, position }: Entry, limit: number): boolean {
    return this.#retries.some(
      (retry) =>
        retry.position > position &&
        name.startsWith(retry.name && `${retry.name}/`) &&
        retry.details.retried.some((at) => at < limit)
    )
  }

  /** Whether this attempt has made the entry's call, or has called a step around it within the step `outer`. */
  isCalled({ name }: Entry, outer: string): boolean {
    return isWithin(name, this.#names, outer.length + 1)
  }

  /** The entries of calls that earlier attempts have stored. */
  *#stored(from: number, to: number, outer: string): Generator<Entry> {
    const prefix = outer && `${outer}/`
    const [first, end] = outer === '' ? [0, this.loaded] : (this.#spans.get(outer) ?? [0, 0])
    for (let position = Math.max(from, first); position < Math.min(to, end); position++) {
      const entry = this.#entries[position]
      if (entry === undefined || entry.name === '' || entry.key.includes(' ') || isUndoStep(entry.details)) continue
      if (entry.name.startsWith(prefix)) yield entry
    }
  }

  /** A call that an earlier attempt made right after this error, and that this attempt has not made. */
  missedFollower({ position, isRetried }: Entry): Entry | undefined {
    // A raced call may belong to a parallel branch, which a retry has changed since.
    const mayBeGone = (call: Entry): boolean => !this.isNew(call) && this.races().some(({ name }) => name === call.name)
    if (isRetried) return undefined
    const missed = this.#followers.get(position + 1)?.filter((call) => !this.#called.has(call.key) && !mayBeGone(call))
    return this.#outside(missed ?? [], this.loaded)[0]
  }

  /** The timers of the stored waits that this attempt has not begun, or whose stored end it has not had. */
  missedWaits(): Entry[] {
    const isMissed = ({ key, position }: Entry): boolean =>
      position < this.loaded && !(this.#outcomes.get(key)?.isReached ?? this.#called.has(key))
    return this.#outside([...this.timers().filter(isMissed)], this.loaded)
  }

  /** The stored values whose calls were not made. A reached step below `limit` stands for its nested calls. */
  missedValues(limit: number = Number.POSITIVE_INFINITY): Entry[] {
    return this.#outside([...this.outcomes().filter((entry) => !entry.isReached && isValue(entry))], limit)
  }

  /** The stored outcomes whose progress this attempt has not repeated. */
  missedParts(): Entry[] {
    const missed = this.outcomes().filter(
      ({ isReached, isRetried, details }) => !isReached && !isRetried && details.parts.length > 0
    )
    return this.#outside([...missed], this.loaded)
  }

  /** Whether clients lack the progress of this outcome, even after a wait. */
  isUnshown({ position }: Entry): boolean {
    return this.notes(`unshown ${position}`).length % 2 === 1
  }

  #outside(entries: Entry[], limit: number): Entry[] {
    if (entries.length === 0) return entries
    const outer = new Set(
      this.outcomes().flatMap(({ name, isReached, position }) => (isReached && position < limit ? [name] : []))
    )
    return entries.filter(({ name }) => !isWithin(name, outer))
  }

  /** How far the attempt has got. If it `isResumed`, the calls that it has made at another gateway are unknown. */
  reachedValues(isResumed: boolean): number {
    if (this.isUndo) return this.outcomes().reduce((count, { details }) => count + Number(details.kind !== 'error'), 0)
    const values = this.outcomes().reduce((count, entry) => count + Number(isValue(entry)), 0)
    return isResumed ? values : values - this.missedValues(this.loaded).length
  }
}

/** Whether the call has one of these names, or is nested in a step that has one of at least `minLength` characters. */
function isWithin(name: string, names: ReadonlySet<string>, minLength = 0): boolean {
  return names.has(name) || isNestedIn(name, names, minLength)
}

function isNestedIn(name: string, names: ReadonlySet<string>, minLength: number): boolean {
  return outersOf(name).some((outer) => outer.length >= minLength && names.has(outer))
}

function outersOf(name: string): string[] {
  return name.includes('/') ? Array.from(name.matchAll(/\//g), ({ index }) => name.slice(0, index)) : []
}

/** The end of the journal when the entry's call began, if its outcome overlaps another. Otherwise its own position. */
export function startOf({ position, details }: Entry): number {
  return position - details.ordinal
}

function isOutcome({ details }: Entry): boolean {
  return details.kind !== 'timer' && details.kind !== 'race'
}

/** The deadline of a timer sets its `isRetried`. */
function counts({ details, isRetried }: Entry): boolean {
  return details.kind === 'timer' || !isRetried
}

function isValue({ details, isRetried }: Entry): boolean {
  return details.kind !== 'error' && !isRetried
}

function append<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  if (lists.get(key)?.push(value) === undefined) lists.set(key, [value])
}

function twinId(name: string, digest: Uint8Array): string {
  return `${hexOf(digest)} ${seriesOf(name)}`
}

export function hexOf(digest: Uint8Array): string {
  return Buffer.from(digest).toString('hex')
}
