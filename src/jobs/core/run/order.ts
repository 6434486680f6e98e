/** Keeps the order of a caller's outcomes the same in every attempt. */

import { SHOWN_CHARS } from '../../../../protocols/replicated-jobs/constants.ts'
import { DeadlineHeap, type Due } from '../../../base/core/collections/deadline-heap.ts'
import type { Entry } from './journal.ts'

/** How much slower than before a replay may be in reaching a stored call. Changed code may never reach it. */
export const PATIENCE_MS = 60_000
/** A hold that lasts this much longer than before may have let one of the handler's timers expire. */
const OVERDUE_MS = 1_000
const MAX_RIVAL_CHARS = 16_000

/** Ends the name of a race that stands for the cancellation of a call. Its ordinal is that of the next call. */
export const CANCELLED = ' (cancelled)'

/** A place in an order. It is a class to keep it short-lived: see "Allocation" in `README.md`. */
export class Turn<Call> implements Due {
  /** The position of its outcome. */
  at: number
  slot = -1
  readonly order: Order<Call>
  readonly call: Call
  /** What happens in it: the caller gets an `outcome`, a `wait` or `child` gets its outcome stored, or nothing. */
  readonly purpose: 'outcome' | 'wait' | 'child' | 'reserved'
  /** No call of this iteration can have an earlier position, so the turn need not wait for them. */
  readonly isLatest: boolean
  isReady = false
  /** Its step was in no stored race, for example because a deployment has added it, so no hold applies. */
  isFree = false

  constructor(order: Order<Call>, call: Call, purpose: Turn<Call>['purpose'], at: number, isLatest: boolean) {
    this.order = order
    this.call = call
    this.purpose = purpose
    this.at = at
    this.isLatest = isLatest
  }
}

/** A stored call without a race, and how long a turn waits for it. */
export interface AwaitedCall {
  readonly entry: Entry
  readonly ms: number
}

/** Holds back the turns from the position `at` on, until the call of a stored race begins. */
interface Hold extends Due {
  readonly race: Entry
  /** The call may have been nested in the step that it seemed to race, and then never comes. */
  readonly mayBeNested: boolean
}

/**
 * A priority queue of turns. The handler, or an outer step, gets one outcome in each event loop iteration, in the order
 * in which they were stored. Parallel branches of a later attempt then make their next calls in the order of the first,
 * and get the same numbers.
 *
 * A call that follows a timer or other I/O is stored as a *race*. A replay holds back the outcomes that came after it.
 */
export class Order<Call> {
  phase: 'idle' | 'releasing' | 'awaiting-slot' = 'idle'
  /** The calls that have begun. */
  calls = 0
  /** Changes with each turn, and at the end of each iteration that has a call. */
  round = 0
  /** The caller is reacting to a turn. Without other open calls, that lasts for the rest of the iteration. */
  hasTurn = false
  /** The caller has made a call since its last microtask ran, so further ones have the same cause. */
  isInBatch = false
  /** Set while a hold keeps back the next turn, in monotonic ms. */
  held: { readonly entry: Entry; readonly since: number; readonly until: number } | undefined
  /** When a hold last kept back a turn. One that has expired does not count, because it has raised its own warning. */
  heldAt = Number.NEGATIVE_INFINITY
  readonly #turns = new DeadlineHeap<Turn<Call>>()
  readonly #holds = new DeadlineHeap<Hold>()
  /** By `idOf`: the calls whose races are stored, and those that this attempt has made. */
  readonly #raced = new Set<string>()
  readonly #called = new Set<string>()
  /** The steps that were open at a stored race. Undefined if one of the races does not list them. */
  #rivals: Set<string> | undefined = new Set()
  /** The caller has made a new call. */
  #hasLeftPath = false
  /** The races whose holds have expired, and whose calls have not come since. */
  #missing: Entry[] | undefined
  #isCalling = false

  /**
   * Records a call. Returns false if timing may decide its place: it follows neither a call nor an outcome of this
   * iteration. `iterationEnded` must then follow.
   */
  called(name: string, mayEndHold: boolean): boolean {
    if (mayEndHold) this.#called.add(idOf(name, this.calls))
    this.calls++
    if (this.#isCalling || this.phase === 'releasing') return true
    this.#isCalling = true
    return false
  }

  /** The call has taken the name of a stored one. */
  renamed(name: string, ordinal: number): void {
    this.#called.add(idOf(name, ordinal))
  }

  /** The caller has repeated the cancellation with this name, or has made it for the first time. */
  cancelled(name: string): void {
    this.#called.add(lineOf(name))
  }

  /** Whether a stored race keeps back the outcome at this position. */
  holdsBack(position: number): boolean {
    return (this.#holds.first?.at ?? Number.POSITIVE_INFINITY) <= position
  }

  iterationEnded(): void {
    this.#isCalling = false
    this.round++
  }

  /** The caller has done something that no earlier attempt has stored. */
  leftPath(): void {
    this.#hasLeftPath = true
  }

  /** A call that comes after its hold has expired was only late, for example behind the held call at a limiter. */
  get #hasChanged(): boolean {
    while (this.#missing?.length && this.hasReached(this.#missing.at(-1)!)) this.#missing.pop()
    return Boolean(this.#missing?.length)
  }

  isOverdue(now: number): boolean {
    if (this.held === undefined) return false
    const { entry, since } = this.held
    return now > since + (entry.details.kind === 'race' ? entry.ms : 0) + OVERDUE_MS
  }

  hold(race: Entry, mayBeNested: boolean): void {
    this.#holds.add({ at: race.details.seen, slot: -1, race, mayBeNested })
    this.#raced.add(idOf(race.name, race.details.ordinal))
    if (race.details.byteTypes === '') this.#rivals = undefined
    for (const line of race.details.byteTypes.split('\n')) this.#rivals?.add(line)
  }

  /** For the entry of a race: a line break, and a line for each step that no earlier race lists. Empty if that is too long. */
  listRivals(names: readonly string[]): string {
    const lines = names.map(lineOf).filter((line) => !this.#rivals?.has(line))
    const text = `\n${lines.join('\n')}`
    for (const line of lines) this.#rivals?.add(line)
    return text.length <= MAX_RIVAL_CHARS ? text : ''
  }

  isOutsideRaces(name: string, ordinal: number): boolean {
    return this.#holds.size > 0 && this.#rivals?.has(lineOf(name)) === false && !this.hasRace(name, ordinal)
  }

  /** Whether the call of the race has begun, and so have those that began before it. */
  hasReached({ name, details: { ordinal, byteTypes } }: Entry): boolean {
    const hasBegun = (rival: string): boolean => rival === '' || rival.length >= SHOWN_CHARS || this.#called.has(rival)
    const hasNumber = ordinal < this.calls || name.endsWith(CANCELLED)
    return hasNumber && this.#called.has(idOf(name, ordinal)) && byteTypes.split('\n').every(hasBegun)
  }

  hasRace(name: string, ordinal: number): boolean {
    return this.#raced.has(idOf(name, ordinal))
  }

  add(call: Call, purpose: Turn<Call>['purpose'], at: number, isLatest = false): Turn<Call> {
    const turn = new Turn(this, call, purpose, at, isLatest)
    this.#turns.add(turn)
    return turn
  }

  remove(turn: Turn<Call>): void {
    this.#turns.remove(turn)
  }

  /** The turn that may be taken now. The entries of the holds that it gives up are added to `expired`. */
  next(
    now: number,
    expired: Entry[],
    overlaps: { awaitedBy(turn: Turn<Call>): AwaitedCall | undefined }
  ): Turn<Call> | undefined {
    const next = this.#turns.first
    const before = this.held
    if (before !== undefined && next?.isReady) this.heldAt = now
    if (!next?.isReady || (!next.isFree && this.#isHeld(next, now, expired))) return undefined
    if (this.held?.entry.details.kind !== 'race') this.held = undefined
    const awaited = this.#hasChanged ? undefined : overlaps.awaitedBy(next)
    if (awaited === undefined) return next
    const { entry, ms } = awaited
    const since = before?.entry === entry ? before.since : now
    this.held = since + ms > now ? { entry, since, until: since + ms } : undefined
    if (this.held !== undefined) return undefined
    expired.push(entry)
    return next
  }

  /** A call that has the number of the awaited one may be its replacement, and so shortens the hold. */
  #isHeld({ at }: Turn<Call>, now: number, expired: Entry[]): boolean {
    if (this.#holds.size === 0) return false
    let since = this.held?.since ?? now
    this.held = undefined
    for (let hold = this.#holds.first; hold !== undefined && hold.at <= at; hold = this.#holds.first) {
      const { race, mayBeNested } = hold
      const hasNumber = race.details.ordinal < this.calls
      const hasChanged = this.#hasChanged
      const mayBeReplaced = hasNumber && (hasChanged || this.#hasLeftPath)
      const until = since + (mayBeReplaced ? 0 : race.ms) + (mayBeNested ? OVERDUE_MS : PATIENCE_MS)
      const isOver = hasChanged
        ? hasNumber || this.#called.has(idOf(race.name, race.details.ordinal))
        : (mayBeNested && hasNumber) || this.hasReached(race)
      if (isOver) since = now
      else if (until > now) {
        this.held = { entry: race, since, until }
        return true
      } else {
        if (!mayBeNested) (this.#missing ??= []).push(race)
        expired.push(race)
      }
      this.#holds.remove(hold)
    }
    return false
  }
}

function lineOf(name: string): string {
  return name.includes('\n') ? name.replaceAll('\n', ' ') : name
}

/** A name that is cut short has lost its number. */
function idOf(name: string, ordinal: number): string {
  return name.length < SHOWN_CHARS ? lineOf(name) : `${name} ${ordinal}`
}
