/** Finds the unfinished jobs of a key. */

import { NONE, type Rows, Status } from './rows.ts'

/** It is derived from the rows at its first use, so jobs without `onKey` do not pay for it. */
export class KeyIndex {
  readonly #rows: Rows
  #byKey: Map<number, Set<number>> | undefined

  constructor(rows: Rows) {
    this.#rows = rows
  }

  /** Oldest first, on every replica. */
  rowsOf(key: number): number[] {
    const { status, newer, oldest, sequence } = this.#rows
    if (this.#byKey === undefined) {
      this.#byKey = new Map()
      for (let row = oldest; row !== NONE; row = newer[row]!) if (status[row]! < Status.succeeded) this.add(row)
    }
    return [...(this.#byKey.get(key) ?? [])].sort((a, b) => sequence[a]! - sequence[b]!)
  }

  add(row: number): void {
    const key = this.#rows.key[row]!
    if (key !== 0) this.#byKey?.set(key, (this.#byKey.get(key) ?? new Set()).add(row))
  }

  delete(row: number): void {
    const key = this.#rows.key[row]!
    const rows = this.#byKey?.get(key)
    if (rows?.delete(row) && rows.size === 0) this.#byKey!.delete(key)
  }
}
