/** Tells from the voters' tables which jobs park or are being undone. A handler can tell neither. */

import { JobTable } from '../../../../src/jobs/core/job-table.ts'
import { AGENT } from './program.ts'

export class UndoObserver implements Disposable {
  /** Gets the names of the sleeps and notifications that the job waits for, and the ms until its first deadline. */
  onParked: ((id: string, names: readonly string[], dueInMs: number) => void) | undefined
  /** Those of crashed voters stay, because no job of a program runs again after its undo. */
  readonly #tables = new Set<JobTable>()
  readonly #apply = JobTable.prototype.apply
  readonly #parkings = new Set<string>()

  constructor() {
    const [tables, apply, applied] = [this.#tables, this.#apply, this.#applied.bind(this)]
    JobTable.prototype.apply = function (...args) {
      tables.add(this)
      const results = apply.apply(this, args)
      applied(args[0], results)
      return results
    }
  }

  /** Each voter applies a command, and does so again after a restart. */
  #applied({ time, items }: Parameters<JobTable['apply']>[0], results: Uint8Array): void {
    for (const [index, item] of items.entries()) {
      if (item.kind !== 'delayed' || !results[index]) continue
      const parked = item.setbacks?.parked
      if (parked === undefined || this.#parkings.has(`${time} ${item.id}`)) continue
      this.#parkings.add(`${time} ${item.id}`)
      this.onParked?.(item.id, [...parked.notifications, ...parked.sleeps], parked.until - time)
    }
  }

  isUndoing(id: string): boolean {
    return this.#tables.values().some((table) => table.undoing.has(table.find(AGENT, id)))
  }

  [Symbol.dispose](): void {
    JobTable.prototype.apply = this.#apply
  }
}
