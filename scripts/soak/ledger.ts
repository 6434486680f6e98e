/** What a process reports about its replicated work. An item is a job, or one reader's copy of a publication. */
export type Report = { kind: 'accepted' | 'finished'; item: string } | { kind: 'fault'; message: string }

const LISTED = 5

/** Checks that every accepted item is finished. The two reports may arrive in either order, and may be repeated. */
export class Ledger {
  readonly #accepted = new Set<string>()
  readonly #finished = new Set<string>()
  readonly #faults: string[] = []
  #isClosed = false

  get accepted(): number {
    return this.#accepted.size
  }

  record(report: Report): void {
    if (report.kind === 'fault') this.#faults.push(report.message)
    else if (report.kind === 'finished') this.#finished.add(report.item)
    else if (!this.#isClosed) this.#accepted.add(report.item)
  }

  /** Ignores the items that are accepted from now on, so that the others can finish while the workload continues. */
  close(): void {
    this.#isClosed = true
  }

  unfinished(): string[] {
    return [...this.#accepted].filter((item) => !this.#finished.has(item))
  }

  problems(): string[] {
    return Object.entries({ faults: this.#faults, 'unfinished items': this.unfinished() })
      .filter(([, found]) => found.length > 0)
      .map(([name, found]) => `${name} (${found.length}): ${found.slice(0, LISTED).join('; ')}`)
  }
}
