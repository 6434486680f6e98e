/** A source of numbered parts that can be read only once, and records how it was used. */

import type { Process } from './process.ts'
import { badItem } from './program.ts'

export interface SourcePlan {
  readonly id: number
  readonly parts: number
  /** The time to produce one part. */
  readonly ms: number
  /** The part at which the source throws. */
  readonly failsAt?: number | undefined
}

export class Source implements AsyncIterableIterator<number> {
  /** Set once the source has ended, thrown or been closed. */
  isClosed = false
  readonly #process: Process
  readonly #plan: SourcePlan
  #next = 0

  constructor(process: Process, plan: SourcePlan) {
    this.#process = process
    this.#plan = plan
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  async next(): Promise<IteratorResult<number>> {
    const { id, parts, ms, failsAt } = this.#plan
    await this.#process.wait(ms)
    if (this.isClosed || this.#next === parts) return this.return()
    if (this.#next !== failsAt) return { done: false, value: this.#next++ }
    this.isClosed = true
    throw badItem(id)
  }

  async return(): Promise<IteratorResult<number>> {
    this.isClosed = true
    return { done: true, value: undefined }
  }
}

/** Whether these are all the parts of a source, in order. */
export function isWhole(parts: readonly unknown[], count: number): boolean {
  return parts.length === count && parts.every((part, index) => part === index)
}
