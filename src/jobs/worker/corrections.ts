/** Queues the changes of what a worker's calls count, until the voters have them. */

import type { Correction, ReportHeader } from '../../../protocols/replicated-jobs/messages.ts'
import type { Random } from '../../base/core/machine.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import { usageBytes } from '../core/spending/amounts.ts'

/** How often a call that keeps reporting is passed on. Most calls end sooner after their report. */
const INTERVAL_MS = 250
/** A report also renews leases, so it has to stay small on a slow link. */
const REPORT_BYTES = 131_072
/** With this many unconfirmed corrections, running calls add none. */
const MAX_BACKLOG = 256

type Batch = NonNullable<ReportHeader['corrections']>

export interface CorrectionSource {
  /** What has changed since its last correction. */
  takeCorrection(): Correction
}

/**
 * Corrections outlive their runs, so a cancellation or a timeout loses none. Each report repeats the unconfirmed ones in
 * order, and the table applies each number once. A call therefore always knows what it counts.
 */
export class Corrections {
  readonly #clock: Clock
  readonly #random: Random
  readonly #onDue: () => void
  readonly #queue: Correction[] = []
  readonly #changed = new Set<CorrectionSource>()
  #series: number | undefined
  /** The number of the oldest in the queue. */
  #first = 1
  #timer: Timer | undefined
  #stopped = false

  constructor(clock: Clock, random: Random, onDue: () => void) {
    this.#clock = clock
    this.#random = random
    this.#onDue = onDue
  }

  get isDue(): boolean {
    return this.#queue.length > 0
  }

  get isBusy(): boolean {
    return this.isDue || this.#changed.size > 0
  }

  add(source: CorrectionSource): void {
    this.#changed.delete(source)
    this.#queue.push(source.takeCorrection())
    this.#onDue()
  }

  addSoon(source: CorrectionSource): void {
    if (this.#stopped) return
    this.#changed.add(source)
    this.#timer ??= this.#clock.after(INTERVAL_MS, () => {
      this.#timer = undefined
      // While the voters are away, a running call would otherwise queue corrections without end.
      if (this.#queue.length >= MAX_BACKLOG) for (const changed of this.#changed) this.addSoon(changed)
      else for (const changed of this.#changed) this.add(changed)
    })
  }

  unconfirmed(): Batch | undefined {
    if (!this.isDue) return undefined
    this.#series ??= Math.floor(this.#random() * 2 ** 52)
    const items: Correction[] = []
    let bytes = 0
    for (const item of this.#queue) {
      bytes += Buffer.byteLength(item.agent + item.id) + usageBytes(item.usage)
      if (bytes > REPORT_BYTES && items.length > 0) break
      items.push(item)
    }
    return { series: this.#series, first: this.#first, items }
  }

  confirmed({ first, items }: Batch): void {
    this.#first += this.#queue.splice(0, first + items.length - this.#first).length
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }
}
