/** The keys under which a worker may still execute an aborted step that only an earlier leader knew of. */

import type { JobTable } from './job-table.ts'
import { NONE } from './rows.ts'

/** Well above the time for which a worker follows an aborted step, and then its undo. */
const RECENT_MS = 600_000
/** Bounds the search at an election. If more jobs have ended recently, every key counts. */
const MAX_RECENT = 65_536

/**
 * The log does not show aborted steps, so any job from before the election may have left one. Its key counts once the
 * job has ended, because until then the table keeps the key's next job back.
 */
export class InheritedKeys {
  readonly #table: JobTable
  readonly #lastSequence: number
  /** Undefined if every key counts. */
  readonly #keys: Set<number> | undefined

  /** `now` is the time of the election, in ms since 1970. */
  constructor(table: JobTable, now: number) {
    this.#table = table
    this.#lastSequence = table.rows.sequence[table.rows.newest] ?? -1
    this.#keys = keysEndedSince(table, now - RECENT_MS)
  }

  changed(row: number): void {
    const { key, sequence } = this.#table.rows
    if (sequence[row]! <= this.#lastSequence && this.#table.isFinished(row)) this.#keys?.add(key[row]!)
  }

  /** Whether the job's first start could overtake such a step. */
  covers(row: number): boolean {
    const { rows, rivals } = this.#table
    const key = rows.key[row]!
    return key !== 0 && !rivals.started.has(row) && (this.#keys?.has(key) ?? true)
  }
}

function keysEndedSince({ finished, rows }: JobTable, time: number): Set<number> | undefined {
  const keys = new Set<number>()
  let left = MAX_RECENT
  for (const { tail } of finished.lists().flat()) {
    for (let row = tail; row !== NONE && rows.endsAt[row]! >= time; row = rows.previous[row]!) {
      if (left-- === 0) return undefined
      keys.add(rows.key[row]!)
    }
  }
  return keys
}
