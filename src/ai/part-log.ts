/** The parts of one streamed call, between the SDK or the journal and any number of readers. */

import { appendPart, splitParts } from './deltas.ts'
import type { ResultPart } from './sdk-types.ts'
import { type StoredTranscript, unpack } from './transcript.ts'

/** Invariant: a replay gives a reader the same parts as the first attempt, and it ends only with the unit's outcome. */
export class PartLog {
  /** A reader has cancelled its stream, and none is left. */
  isAbandoned = false
  #parts: ResultPart[] = []
  #stored: StoredTranscript | undefined
  #isReplayed = false
  /** The readers may have the parts below this index. */
  #limit = Number.POSITIVE_INFINITY
  #end: { readonly failure: { readonly error: unknown } | undefined } | undefined
  #readers = 0
  #changed: PromiseWithResolvers<void> | undefined

  get parts(): readonly ResultPart[] {
    if (this.#stored !== undefined) this.#parts = splitParts(unpack(this.#stored, 'parts') ?? [])
    this.#stored = undefined
    return this.#parts
  }

  get isStopped(): boolean {
    return this.parts.at(-1)?.type === 'abort'
  }

  /** The parts as they are stored. */
  joined(): ResultPart[] {
    const joined: ResultPart[] = []
    for (const part of this.#parts) appendPart(joined, part)
    return joined
  }

  add(part: ResultPart): void {
    if (this.#isReplayed) return
    this.#parts.push(part)
    this.#wake()
  }

  /** Keeps further parts from the readers until the call ends. */
  hold(): void {
    if (!this.#isReplayed) this.#limit = Math.min(this.#limit, this.#parts.length)
  }

  /** Drops the held parts, because the call has failed or was stopped. */
  cut(last?: ResultPart): void {
    if (this.#isReplayed) return
    const end = this.#parts.findIndex(({ type }, i) => i >= this.#limit || type === 'finish' || type === 'abort')
    if (end >= 0) this.#parts.length = end
    if (last !== undefined) this.#parts.push(last)
  }

  replay(stored: StoredTranscript): void {
    this.#stored = stored
    this.#isReplayed = true
    this.#wake()
  }

  end(failure?: { readonly error: unknown }): void {
    this.#end = { failure }
    this.#wake()
  }

  /** Resolves at the next part, or at the end. */
  changed(): Promise<void> {
    return (this.#changed ??= Promise.withResolvers()).promise
  }

  /** A reader that never cancels, such as a promise of the result. */
  retain(): void {
    this.#readers++
    this.isAbandoned = false
  }

  /** Yields what `select` makes of each part, unless that is undefined, and then throws the call's error. */
  async *read<T = ResultPart>(select = (part: ResultPart): T | undefined => part as T): AsyncGenerator<T> {
    this.retain()
    try {
      for (let i = 0; this.#end === undefined || i < this.parts.length; ) {
        const part = this.parts[i]
        const isHeld = part === undefined || i >= this.#limit || part.type === 'finish' || part.type === 'abort'
        if (isHeld && this.#end === undefined) await this.changed()
        else {
          const item = select(this.parts[i++]!)
          if (item !== undefined) yield item
        }
      }
    } finally {
      this.isAbandoned = --this.#readers === 0
    }
    if (this.#end.failure !== undefined) throw this.#end.failure.error
  }

  #wake(): void {
    this.#changed?.resolve()
    this.#changed = undefined
  }
}
