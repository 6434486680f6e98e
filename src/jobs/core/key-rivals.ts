/** Finds the jobs to which a submission's `onKey` applies, and decides which of them it cancels. */

import type { Terms } from '../../../protocols/replicated-jobs/messages.ts'
import { NONE, type Rows, Status } from './rows.ts'

export interface KeyRivalsTable {
  readonly rows: Rows
  readonly undoing: ReadonlyMap<number, unknown>
  flowOf(row: number): { readonly type: string }
  tenantOf(row: number): string
  ownerOf(row: number): string
  holdsKey(row: number): boolean
}

/**
 * The *rivals* of a submission are the unfinished jobs that share these fields with it. An undefined `owner` matches
 * every owner.
 */
export interface Rivalry {
  readonly key: number
  readonly type: string
  readonly tenant: string
  readonly owner: string | undefined
}

/** The job table's index of unfinished jobs by key. */
export class KeyRivals {
  /** The jobs that are known to have started. Versions below 3 do not keep them. */
  readonly started: Set<number> = new Set()
  /** For the jobs with `maxDelay`, the time by which they and their replacements are due. */
  readonly deadlines: Map<number, number> = new Map()
  readonly #table: KeyRivalsTable
  /** It is derived from the rows at its first use, so jobs without `onKey` do not pay for it. */
  #byKey: Map<number, Set<number>> | undefined

  constructor(table: KeyRivalsTable) {
    this.#table = table
  }

  /** Oldest first, on every replica. */
  rowsOf(key: number): number[] {
    const { sequence } = this.#table.rows
    if (this.#byKey === undefined) {
      this.#byKey = new Map()
      for (const row of this.#all()) this.add(row)
    }
    return [...(this.#byKey.get(key) ?? [])].sort((a, b) => sequence[a]! - sequence[b]!)
  }

  /** Oldest first. */
  of({ key, type, tenant, owner }: Rivalry): number[] {
    const table = this.#table
    const isRival = (row: number): boolean =>
      table.flowOf(row).type === type &&
      table.tenantOf(row) === tenant &&
      (owner === undefined || table.ownerOf(row) === owner) &&
      !table.undoing.has(row)
    return this.rowsOf(key).filter(isRival)
  }

  /**
   * Whether a new submission may cancel the job. A job that holds its key after its `maxDelay` is not replaced, because
   * a steady stream of submissions would otherwise keep any job with that key from finishing.
   */
  isReplaceable(row: number, time: number, onKey: Terms['onKey'] = 'replace'): boolean {
    const isOverdue = this.#table.holdsKey(row) && (this.deadlines.get(row) ?? Infinity) <= time
    return !isOverdue && !this.#table.undoing.has(row) && (onKey === 'restart' || !this.started.has(row))
  }

  /** A job takes over the deadline of those that it replaces, if that is sooner. Returns its deadline. */
  setDeadline(row: number, latest: number, replaced: readonly number[] = []): number {
    const deadline = replaced.reduce((time, rival) => Math.min(time, this.deadlines.get(rival) ?? time), latest)
    this.deadlines.set(row, deadline)
    return deadline
  }

  /** Versions below 3 have not kept the starts, so any update counts as one. */
  upgrade(): void {
    for (const row of this.#all()) if (this.#table.rows.updatePage[row] !== 0) this.started.add(row)
  }

  add(row: number): void {
    const key = this.#table.rows.key[row]!
    this.#byKey?.set(key, (this.#byKey.get(key) ?? new Set()).add(row))
  }

  delete(row: number): void {
    const key = this.#table.rows.key[row]!
    const rows = this.#byKey?.get(key)
    if (rows?.delete(row) && rows.size === 0) this.#byKey!.delete(key)
    this.started.delete(row)
    this.deadlines.delete(row)
  }

  *#all(): Generator<number> {
    const { key, status, newer, oldest } = this.#table.rows
    for (let row = oldest; row !== NONE; row = newer[row]!)
      if (key[row] !== 0 && status[row]! < Status.succeeded) yield row
  }
}
