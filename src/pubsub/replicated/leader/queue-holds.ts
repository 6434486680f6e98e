/** Holds the publications that all present members of a queue group have declined, for a member that is restarting. */

import type { Section } from '../../../../protocols/replicated-topics/messages.ts'
import type { Charges } from '../../../delivery/core/failure-policy.ts'
import type { Consumer } from '../core/topic-table.ts'
import type { MemoryShare } from './memory-budget.ts'

/** The entry of a queue group with the log's time at which a member was last missing, in decimal. */
const ABSENCE = 'absence'

/** The estimated memory of a held publication, here and in the table. */
const HOLD_BYTES = 128

/** The table accepts the section only while `member` is attached. */
export function absenceSection(consumer: string, member: string, time: number): Section {
  return { kind: 'save', consumer, member, changes: [{ key: ABSENCE, value: Buffer.from(String(time)) }] }
}

export function lastAbsenceOf({ entries }: Consumer): number {
  const value = entries.get(ABSENCE)
  return value === undefined ? Number.NEGATIVE_INFINITY : Number(Buffer.from(value).toString())
}

/**
 * It keeps only sequence numbers, and the window reads a released publication from the log again. A publication keeps its
 * first deadline, so members that keep leaving do not prolong its hold.
 */
export class QueueHolds {
  readonly #memory: MemoryShare
  readonly #holds = new Map<number, { readonly deadline: number; readonly charges: Charges | undefined }>()
  /** The publications that are not being offered to the members. */
  readonly #held = new Set<number>()
  #dueAt = Number.POSITIVE_INFINITY

  constructor(memory: MemoryShare) {
    this.#memory = memory
  }

  /** Returns false if the publication's deadline has passed, or if there is no room for it. */
  hold(sequence: number, charges: Charges | undefined, until: number, now: number): boolean {
    const known = this.#holds.get(sequence)?.deadline
    const deadline = known ?? until
    if (now >= deadline || (known === undefined && this.#memory.room === 'none')) return false
    if (known === undefined) this.#memory.add(HOLD_BYTES)
    this.#holds.set(sequence, { deadline, charges })
    this.#held.add(sequence)
    this.#dueAt = Math.min(this.#dueAt, deadline)
    return true
  }

  chargesOf(sequence: number): Charges | undefined {
    return this.#holds.get(sequence)?.charges
  }

  /** Returns the publications that are due at this time, by default all. */
  release(now: number = Number.POSITIVE_INFINITY): number[] {
    if (now < this.#dueAt) return []
    this.#dueAt = Number.POSITIVE_INFINITY
    return [...this.#held].filter((sequence) => {
      const { deadline } = this.#holds.get(sequence)!
      if (deadline > now) this.#dueAt = Math.min(this.#dueAt, deadline)
      return deadline <= now && this.#held.delete(sequence)
    })
  }

  delete(sequence: number): void {
    if (!this.#holds.delete(sequence)) return
    this.#held.delete(sequence)
    this.#memory.add(-HOLD_BYTES)
  }

  close(): void {
    this.#memory.close()
  }
}
