/** Tells from the voters' tables which jobs are being undone. A handler cannot tell that it is only replayed. */

import { JobTable } from '../../../../src/jobs/core/job-table.ts'
import { AGENT } from './program.ts'

export class UndoObserver implements Disposable {
  /** Those of crashed voters stay, because no job of a program runs again after its undo. */
  readonly #tables = new Set<JobTable>()
  readonly #apply = JobTable.prototype.apply

  constructor() {
    const [tables, apply] = [this.#tables, this.#apply]
    JobTable.prototype.apply = function (...args) {
      tables.add(this)
      return apply.apply(this, args)
    }
  }

  isUndoing(id: string): boolean {
    return this.#tables.values().some((table) => table.undoing.has(table.find(AGENT, id)))
  }

  [Symbol.dispose](): void {
    JobTable.prototype.apply = this.#apply
  }
}
