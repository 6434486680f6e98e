/** Replicates the failure counts of a queue group's unfinished publications. */

import { MAX_TOTAL_ENTRY_BYTES } from '../../../../protocols/replicated-topics/constants.ts'
import { Charges } from '../../../delivery/core/failure-policy.ts'
import type { Consumer } from '../core/topic-table.ts'
import type { Term } from './types.ts'

/** Keeps a group's entries well below `MAX_ENTRY_BYTES`. Further publications are counted in memory only. */
const MAX_CHARGED = 16_384
/** A group stores this many counts even if other groups have filled the table. */
const MIN_CHARGED = 64

/** The counts are entries of the consumer, which the table stores without reading them. */
export class QueueCharges {
  readonly #term: Term
  readonly #key: string
  /** The retries and crashes by sequence number, including the changes that are not committed yet. */
  readonly #counts = new Map<number, Uint8Array>()
  readonly #changed = new Set<string>()

  constructor(term: Term, { key, entries, open, read }: Consumer) {
    this.#term = term
    this.#key = key
    for (const [entry, value] of entries) {
      const sequence = Number(entry)
      if (Number.isNaN(sequence)) continue
      // The state of an earlier release can have entries of finished publications.
      if (value.length === 8 && (open.has(sequence) || sequence > read)) this.#counts.set(sequence, value)
      else this.#changed.add(entry)
    }
  }

  get(sequence: number): Charges | undefined {
    const value = this.#counts.get(sequence)
    if (value === undefined) return undefined
    const view = new DataView(value.buffer, value.byteOffset)
    return new Charges(view.getUint32(0), view.getUint32(4))
  }

  set(sequence: number, retries: number, crashes: number): void {
    const isCrowded = this.#term.state.table.entryBytes >= MAX_TOTAL_ENTRY_BYTES / 2
    const isFull = this.#counts.size >= (isCrowded ? MIN_CHARGED : MAX_CHARGED)
    if (!this.#counts.has(sequence) && (isFull || retries + crashes === 0)) return
    const view = new DataView(new ArrayBuffer(8))
    view.setUint32(0, retries)
    view.setUint32(4, crashes)
    this.#counts.set(sequence, new Uint8Array(view.buffer))
    this.#changed.add(String(sequence))
  }

  delete(sequence: number): void {
    if (this.#counts.delete(sequence)) this.#changed.add(String(sequence))
  }

  /** The table accepts the changes only in the name of an attached member. */
  commit(member: string): void {
    if (this.#changed.size === 0) return
    const keys = [...this.#changed.values().take(MAX_CHARGED)]
    for (const key of keys) this.#changed.delete(key)
    const changes = keys.map((key) => ({ key, value: this.#counts.get(Number(key)) }))
    this.#term.commit({ kind: 'save', consumer: this.#key, member, changes }).catch(() => {})
  }
}
