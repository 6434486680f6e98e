/** Retention limits and time index of the contiguous part of a publication log on disk. */

import { TopicUsage, weightOf } from './topic-usage.ts'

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
/** A step with more topics counts them by family. */
const MAX_STEP_TOPICS = 256
/** A step whose topic changes more often is read whole when it is evicted. */
const MAX_SPANS = 512

/** Consecutive entries on one topic. */
export interface Span {
  readonly topic: string
  readonly first: number
  last: number
}

/** Consecutive entries that leave the contiguous part together. */
export interface Step {
  last: number
  /** Less than its range if entries are damaged. */
  messages: number
  usage: TopicUsage
  /** All of its entries, if their topics are recorded. */
  spans?: Span[] | undefined
}

interface Mark extends Step {
  first: number
  bytes: number
  /** The times of the step's first and last record. */
  time: number
  until: number
}

/** Sparse index that finds the records beyond the limits and the position of a timestamp. Marks are in order. */
export class Retention {
  readonly #bounds: RetentionBounds
  #marks: Mark[] = []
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
      this.seal()
      mark = {
        first: sequence,
        last: sequence,
        messages: 0,
        bytes: 0,
        time,
        until: time,
        usage: new TopicUsage(),
        spans: []
      }
      this.#marks.push((this.#open = mark))
    }
    mark.last = sequence
    mark.until = time
    mark.messages++
    mark.bytes += bytes
    mark.usage.add(topic, weightOf(bytes, this.#bounds), sequence, time)
    const span = mark.spans?.at(-1)
    if (span?.topic === topic && span.last === sequence - 1) span.last = sequence
    else if (mark.spans?.length === MAX_SPANS) mark.spans = undefined
    else mark.spans?.push({ topic, first: sequence, last: sequence })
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
    if (this.#open !== undefined) this.#open.usage = this.#open.usage.folded(MAX_STEP_TOPICS)
    this.#open = undefined
  }

  /** Estimates the bytes beyond `room`, which is a fraction of the limits. */
  excessBytes(room: number): number {
    return this.#bytes * (1 - room / Math.max(room, this.#fill(this.#messages, this.#bytes)))
  }

  #fill(messages: number, bytes: number): number {
    return Math.max(messages / this.#bounds.messages, bytes / this.#bounds.bytes)
  }

  /** The oldest records beyond `room`, up to `written`, and the usage of the others. The newest step always stays. */
  excess(room: number, written: number): { step: Step; remaining: TopicUsage[] } | undefined {
    const marks = this.#marks
    let [count, messages, bytes] = [0, 0, 0]
    while (count < marks.length - 1 && this.#fill(this.#messages - messages, this.#bytes - bytes) > room) {
      const mark = marks[count]!
      const isDistant = count > 0 && (mark.until - marks[0]!.time) * STEPS > this.#bounds.age
      if (mark.last > written || bytes >= MAX_STEP_BYTES || isDistant) break
      messages += mark.messages
      bytes += mark.bytes
      count++
    }
    if (count === 0) return undefined
    const remaining = marks.map(({ usage }) => usage)
    const usage = TopicUsage.sum(remaining.splice(0, count))
    const leaving = marks.slice(0, count)
    const spans = leaving.every((mark) => mark.spans) ? leaving.flatMap((mark) => mark.spans!) : undefined
    return { step: { last: marks[count - 1]!.last, messages, usage, spans }, remaining }
  }

  /** Removes and returns the expired steps up to `written`. */
  expire(now: number, written: number): Step[] {
    return this.#dropWhile(({ last, until }) => last <= written && until < now - this.#bounds.age)
  }

  dropThrough(sequence: number): void {
    this.#dropWhile(({ last }) => last <= sequence)
  }

  #dropWhile(isGone: (mark: Mark) => boolean): Step[] {
    const kept = this.#marks.findIndex((mark) => !isGone(mark))
    if (kept < 0) this.#open = undefined
    const dropped = this.#marks.splice(0, kept < 0 ? this.#marks.length : kept)
    for (const { messages, bytes } of dropped) {
      this.#messages -= messages
      this.#bytes -= bytes
    }
    return dropped
  }

  /** Returns a sequence number below all records published at or after `time`, or 0 if the log is empty. */
  before(time: number): number {
    const mark = this.#marks.find(({ until }) => until >= time) ?? this.#marks.at(-1)
    return (mark?.first ?? 1) - 1
  }

  /** Removes the records above `last`, after a failed write. The remaining sizes of a divided step are estimates. */
  truncate(last: number): void {
    this.#marks = this.#marks.filter(({ first }) => first <= last)
    const mark = this.#marks.at(-1)
    if (mark !== this.#open) this.#open = undefined
    if (mark !== undefined && mark.last > last) {
      const messages = mark.messages - (mark.last - last)
      const part = messages / mark.messages
      const usage = new TopicUsage()
      for (const [name, use] of mark.usage.names)
        usage.add(name, Math.ceil(use.weight * part), Math.min(use.last, last), use.time)
      Object.assign(mark, { last, messages, usage, spans: undefined, bytes: Math.ceil(mark.bytes * part) })
    }
    this.#messages = this.#marks.reduce((sum, { messages }) => sum + messages, 0)
    this.#bytes = this.#marks.reduce((sum, { bytes }) => sum + bytes, 0)
  }
}
