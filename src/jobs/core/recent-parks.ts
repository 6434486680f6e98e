/** Chooses the parked jobs to wake when a worker has gone. */

import type { Flow } from './job-table.ts'

/** One agent instance, as the worker of one flow. */
export interface Parker {
  readonly flow: Flow
  readonly peer: string
  readonly instance: string
}

/** `replaced`: the worker has gone, and its jobs can run elsewhere. `absent`: they cannot yet. */
export type Presence = 'present' | 'absent' | 'replaced'

interface Parks extends Parker {
  /** When each job was parked, oldest first. */
  readonly rows: Map<number, number>
}

/**
 * A parked handler may still have had work in flight, and only its worker could have reported that. A job therefore
 * stays here until its worker has outlived the parking by `periodMs`.
 */
export class RecentParks {
  readonly periodMs: number
  readonly #byWorker = new Map<string, Parks>()
  readonly #byRow = new Map<number, Parks>()

  constructor(periodMs: number) {
    this.periodMs = periodMs
  }

  workers(): Iterable<Parker> {
    return this.#byWorker.values()
  }

  add(row: number, parker: Parker, parkedAt: number): void {
    const key = `${parker.peer} ${parker.instance} ${parker.flow.name}`
    const parks = this.#byWorker.get(key) ?? { ...parker, rows: new Map() }
    this.delete(row)
    parks.rows.set(row, parkedAt)
    this.#byWorker.set(key, parks)
    this.#byRow.set(row, parks)
  }

  delete(row: number): void {
    this.#byRow.get(row)?.rows.delete(row)
    this.#byRow.delete(row)
  }

  /** Removes and returns up to `most` jobs to wake. */
  review(now: number, presenceOf: (parker: Parker) => Presence, most: number): number[] {
    const woken: number[] = []
    for (const [key, parks] of this.#byWorker) {
      const presence = presenceOf(parks)
      for (const [row, parkedAt] of presence === 'absent' ? [] : parks.rows) {
        if (presence === 'present' ? now - parkedAt < this.periodMs : woken.length >= most) break
        if (presence === 'replaced') woken.push(row)
        this.delete(row)
      }
      if (parks.rows.size === 0) this.#byWorker.delete(key)
    }
    return woken
  }
}
