/** The depth-first search for a linearization of one register's history. */

import { LinearizedSet } from './linearized-set.ts'
import { ABSENT, ANY, after, OTHER, type Step, type Value } from './register.ts'
import { Timeline } from './timeline.ts'

/** `undecided` means that the search hit its limit. The problem is NP-complete (Gibbons & Korach, 1997). */
export type Answer = 'linearizable' | 'not linearizable' | 'undecided'

export interface Found {
  readonly answer: Answer
  /** The latest end time at which the search had to backtrack. */
  readonly stuck: number
}

/** Maximum configurations to visit. They take a few hundred MB. */
const LIMIT = 2_000_000
/** Configurations per step for the first attempt, which usually suffices. */
const FIRST_ATTEMPT_BUDGET = 10

/**
 * Searches for a valid order in which each step takes effect between its start and end (Wing & Gong, "Testing and
 * Verifying Concurrent Objects", 1993). The search is depth-first and memoises pairs of linearized set and state (Lowe,
 * "Testing for Linearizability", 2017). `steps` must be sorted by start time.
 */
export function search(steps: readonly Step[], initial: Value = ABSENT, limit = LIMIT): Found {
  const soon = new Search(steps, initial, Math.min(limit, FIRST_ATTEMPT_BUDGET * (steps.length + 100))).run()
  if (soon.answer !== 'undecided') return soon
  // If a relaxed history is not linearizable, neither is the original.
  const relaxed = new Search(relax(steps), initial, limit).run()
  return relaxed.answer === 'not linearizable' ? relaxed : new Search(steps, initial, limit).run()
}

/** Marks an unobserved write with an unknown outcome. Once started, such writes are interchangeable. */
const UNOBSERVED_WRITE = -1

/** A linearized step and the previous state. `free` means that backtracking need not try alternatives. */
interface Taken {
  readonly step: number
  readonly before: Value
  readonly free: boolean
}

class Search {
  readonly #steps: readonly Step[]
  readonly #limit: number
  readonly #timeline: Timeline
  readonly #set: LinearizedSet
  readonly #twins: Int32Array
  readonly #trail: Taken[] = []
  /** Visited configurations, each with the fewest unobserved writes used to reach it. */
  readonly #been = new Map<string, number>()
  /** Sorted start times of the unobserved writes, and the number used. */
  readonly #meddlers: readonly number[]
  #meddled = 0
  /** For each value, the number of pending steps that require it and that write it. */
  readonly #needed = new Map<Value, number>()
  readonly #writers = new Map<Value, number>()
  /** Values required by steps with unknown outcomes, which `#needed` excludes. */
  readonly #wished = new Set<Value | undefined>()
  #refusals = 0
  #stuck = Number.NEGATIVE_INFINITY
  #state: Value
  /** Number of completed steps left to linearize. Steps with unknown outcomes are optional. */
  #left = 0

  constructor(all: readonly Step[], initial: Value, limit: number) {
    const steps = all.filter((step) => !isUnobservedWrite(step))
    this.#meddlers = all.filter(isUnobservedWrite).map(({ start }) => start)
    this.#steps = steps
    this.#limit = limit
    this.#state = initial
    this.#timeline = new Timeline(steps)
    this.#set = new LinearizedSet(steps)
    this.#twins = twinsOf(steps)
    for (const { needs, end } of steps) if (end === Infinity) this.#wished.add(needs)
    for (const step of steps) this.#count(step, 1)
  }

  run(): Found {
    return { answer: this.#answer(), stuck: this.#stuck }
  }

  #answer(): Answer {
    for (const value of this.#needed.keys()) if (this.#state !== ANY && this.#lost(value)) return 'not linearizable'
    let event = this.#absorb()
    while (this.#left > 0) {
      if (this.#been.size > this.#limit) return 'undecided'
      if (event !== this.#timeline.head && this.#timeline.isStart(event)) {
        event = this.#try(event) ? this.#absorb() : this.#timeline.next(event)
        if (this.#idle()) event = this.#timeline.next(this.#back()!)
      } else if (this.#meddle(event - this.#steps.length)) event = this.#absorb()
      else {
        this.#stuck = Math.max(this.#stuck, this.#steps[event - this.#steps.length]!.end)
        // The step that ends here can no longer be linearized, so backtrack.
        const step = this.#back()
        if (step === undefined) return 'not linearizable'
        event = this.#timeline.next(step)
      }
    }
    return 'linearizable'
  }

  /**
   * Greedily linearizes reads that match the current state, which is always safe. Returns the first remaining event.
   */
  #absorb(): number {
    const timeline = this.#timeline
    for (let event = timeline.next(timeline.head); event !== timeline.head && timeline.isStart(event); ) {
      const step = this.#steps[event]!
      const next = timeline.next(event)
      const state = step.writes === undefined ? after(this.#state, step) : undefined
      if (state !== undefined && state === this.#state) {
        this.#take(event, state, true)
        // Its end event was removed too.
        event = next === event + this.#steps.length ? timeline.next(next) : next
      } else event = next
    }
    return timeline.next(timeline.head)
  }

  #try(step: number): boolean {
    const twin = this.#twins[step]!
    const state = after(this.#state, this.#steps[step]!)
    if (state === undefined || (twin >= 0 && !this.#set.has(twin))) return false
    const before = this.#state
    const unseen = this.#steps[step]!.needs === undefined ? this.#unseen(step) : []
    this.#take(step, state, false)
    for (const other of unseen) this.#take(other, state, true)
    const stranded = before !== ANY && before !== state && this.#lost(before)
    if (!stranded && this.#isNew()) return true
    this.#back()
    return false
  }

  /** Returns the writes that `step` can safely overwrite at once, because no pending step depends on them. */
  #unseen(step: number): number[] {
    const found: number[] = []
    if (this.#refusals > 0) return found
    const timeline = this.#timeline
    for (let event = timeline.next(timeline.head); timeline.isStart(event); event = timeline.next(event)) {
      const { needs, writes, end } = this.#steps[event]!
      if (event === step || needs !== undefined || writes === undefined || end === Infinity) continue
      if ((this.#needed.get(writes) ?? 0) === 0 && !this.#wished.has(writes)) found.push(event)
    }
    return found
  }

  /** Records the configuration. Returns false if it was already reached with no more unobserved writes. */
  #isNew(): boolean {
    const key = this.#set.key(this.#state)
    if ((this.#been.get(key) ?? Infinity) <= this.#meddled) return false
    this.#been.set(key, this.#meddled)
    return true
  }

  /** Applies an unobserved write before `next` ends, to explain a compare-and-set that failed on the current value. */
  #meddle(next: number): boolean {
    const before = this.#state
    const start = this.#meddlers[this.#meddled]
    if (before === OTHER || before === ANY || start === undefined || start > this.#steps[next]!.end) return false
    const timeline = this.#timeline
    let event = timeline.next(timeline.head)
    while (timeline.isStart(event) && this.#steps[event]!.refuses !== before) event = timeline.next(event)
    if (!timeline.isStart(event)) return false
    this.#trail.push({ step: UNOBSERVED_WRITE, before, free: true })
    this.#meddled++
    this.#state = OTHER
    if (!this.#lost(before) && this.#isNew()) return true
    this.#trail.pop()
    this.#meddled--
    this.#state = before
    return false
  }

  /** Whether the last step was an optional, unobserved write and can be skipped. */
  #idle(): boolean {
    const last = this.#trail.at(-1)
    if (last === undefined || last.free) return false
    const { writes, end } = this.#steps[last.step]!
    return end === Infinity && writes === OTHER
  }

  /** Whether a pending step requires the value and no pending step can write it. */
  #lost(value: Value): boolean {
    if (value === this.#state) return false
    return (this.#needed.get(value) ?? 0) > 0 && (this.#writers.get(value) ?? 0) === 0
  }

  #take(step: number, state: Value, free: boolean): void {
    this.#trail.push({ step, before: this.#state, free })
    this.#timeline.take(step)
    this.#set.flip(step)
    this.#count(this.#steps[step]!, -1)
    this.#state = state
  }

  /** Backtracks to before the last choice, and returns that step. */
  #back(): number | undefined {
    for (let taken = this.#trail.pop(); taken !== undefined; taken = this.#trail.pop()) {
      const { step, before, free } = taken
      this.#state = before
      if (step === UNOBSERVED_WRITE) {
        this.#meddled--
        continue
      }
      this.#timeline.putBack(step)
      this.#set.flip(step)
      this.#count(this.#steps[step]!, 1)
      if (!free) return step
    }
    return undefined
  }

  #count({ needs, refuses, writes, end }: Step, by: 1 | -1): void {
    if (refuses !== undefined) this.#refusals += by
    if (end !== Infinity) this.#left += by
    if (needs !== undefined && end !== Infinity) this.#needed.set(needs, (this.#needed.get(needs) ?? 0) + by)
    if (writes !== undefined) this.#writers.set(writes, (this.#writers.get(writes) ?? 0) + by)
  }
}

function isUnobservedWrite({ needs, writes, end }: Step): boolean {
  return end === Infinity && writes === OTHER && needs === undefined
}

/**
 * Relaxes a history by merging the unobserved values of writes with unknown outcomes, even those that a step excludes.
 */
function relax(steps: readonly Step[]): Step[] {
  const needed = new Set(steps.map(({ needs }) => needs))
  return steps.map((step) => (step.end === Infinity && !needed.has(step.writes) ? { ...step, writes: OTHER } : step))
}

/** Maps each step with an unknown outcome to the previous identical one, or −1. It is tried only after that twin. */
function twinsOf(steps: readonly Step[]): Int32Array {
  const twins = new Int32Array(steps.length).fill(-1)
  const last = new Map<string, number>()
  for (const [i, { needs, writes, end }] of steps.entries()) {
    if (end !== Infinity) continue
    const key = `${needs} ${writes}`
    twins[i] = last.get(key) ?? -1
    last.set(key, i)
  }
  return twins
}
