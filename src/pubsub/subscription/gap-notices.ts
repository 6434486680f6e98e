/** Merges the gaps of one subscription, so that a run of losses fails one loop. */

import type { MeshError } from '../../../protocols/errors.ts'
import { type GapReason, missingFor } from '../common/gaps.ts'

/** A peer chooses the publisher that a queue group's notice names. Beyond this many, a loop will fail anyway. */
const MAX_PENDING = 1_024

export class GapNotices {
  /** The number of missing messages by publisher and reason, until a loop is given the error. 0 if unknown. */
  readonly #pending = new Map<string, number>()

  /** Returns a function that builds the error, or undefined if the gap was added to a pending one. */
  note(publisher: string, reason: GapReason, messages: number): (() => MeshError) | undefined {
    const key = `${reason} ${publisher}`
    const before = this.#pending.get(key)
    if (before === undefined && this.#pending.size >= MAX_PENDING) return undefined
    this.#pending.set(key, (before ?? 0) + messages)
    if (before !== undefined) return undefined
    return () => {
      const total = this.#pending.get(key) ?? 0
      this.#pending.delete(key)
      return missingFor(publisher, reason, total)
    }
  }
}
