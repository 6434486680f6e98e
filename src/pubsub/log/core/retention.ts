/** Retention limits and time index of the contiguous part of a publication log on disk. */

export interface RetentionBounds {
  messages: number
  bytes: number
  /** Maximum age in ms. */
  age: number
}

/** The log is trimmed in steps of 1/64 of its limits, so a full log holds 63 to 65 steps. */
export const STEPS = 64
/** Bounds what one eviction reads into memory. */
const MAX_STEP_BYTES = 4 * 2 ** 20

/** The fraction of the limits that an entry takes: of that on messages or of that on bytes, whichever is larger. */
export function weightOf(size: number, { messages, bytes }: Omit<RetentionBounds, 'age'>): number {
  return Math.max(1 / messages, size / bytes)
}

/** Consecutive entries that leave the contiguous part together. */
export interface Step {
  last: number
  /** Less than its range if entries are damaged. */
  messages: number
  /** The time of its last entry. */
  until: number
  readonly topics: TopicUses
}

/** The last sequence number and the total weight of each topic's entries. */
export type TopicUses = Map<string, { last: number; weight: number }>

export function addUse(uses: TopicUses, topic: string, sequence: number, weight: number): void {
  const use = uses.get(topic)
  if (use === undefined) uses.set(topic, { last: sequence, weight })
  else {
    use.last = sequence
    use.weight += weight
  }
}

interface Mark extends Step {
  first: number
  bytes: number
  time: number
}

/** Sparse index that finds the records beyond the limits and the position of a timestamp. Marks are in order. */
export class Retention {
  readonly #bounds: RetentionBounds
  readonly #marks: Mark[] = []
  /** The last mark, while it takes records. */
  #open: Mark | undefined
  #messages = 0
  #bytes = 0

  constructor(bounds: RetentionBounds) {
    this.#bounds = bounds
  }

  add(sequence: number, time: number, topic: string, bytes: number): void {
    let mark = this.#open
    if (mark === undefined || this.#isFull(mark, time)) {
      mark = { first: sequence, last: sequence, messages: 0, bytes: 0, time, until: time, topics: new Map() }
      this.#marks.push((this.#open = mark))
    }
    mark.last = sequence
    mark.until = time
    mark.messages++
    mark.bytes += bytes
    addUse(mark.topics, topic, sequence, weightOf(bytes, this.#bounds))
    this.#messages++
    this.#bytes += bytes
  }

  #isFull(mark: Mark, time: number): boolean {
    const { messages, bytes, age } = this.#bounds
    return (
      mark.messages * STEPS >= messages ||
      mark.bytes >= Math.min(MAX_STEP_BYTES, bytes / STEPS) ||
      (time - mark.time) * STEPS >= age
    )
  }

  /** Makes the next record start a new step. */
  seal(): void {
    this.#open = undefined
  }

  /** Estimates the bytes beyond `room`, which is a fraction of the limits. */
  excessBytes(room: number): number {
    return this.#bytes * (1 - room / Math.max(room, this.#fill))
  }

  get #fill(): number {
    return Math.max(this.#messages / this.#bounds.messages, this.#bytes / this.#bounds.bytes)
  }

  /** The oldest step, if it is written and the log exceeds `room`. The newest step always stays. */
  excess(room: number, written: number): Step | undefined {
    const [oldest, next] = this.#marks
    return next !== undefined && oldest!.last <= written && this.#fill > room ? oldest : undefined
  }

  /** The oldest step, if it is written and too old. */
  expired(now: number, written: number): Step | undefined {
    const [oldest] = this.#marks
    if (oldest === undefined || oldest.last > written || oldest.until >= now - this.#bounds.age) return undefined
    if (oldest === this.#open) this.seal()
    return oldest
  }

  dropThrough(sequence: number): void {
    while (this.#marks.length > 0 && this.#marks[0]!.last <= sequence) {
      const mark = this.#marks.shift()!
      if (mark === this.#open) this.seal()
      this.#messages -= mark.messages
      this.#bytes -= mark.bytes
    }
  }

  /** Returns a sequence number below all records published at or after `time`, or 0 if the log is empty. */
  before(time: number): number {
    const mark = this.#marks.find(({ until }) => until >= time) ?? this.#marks.at(-1)
    return (mark?.first ?? 1) - 1
  }
}
