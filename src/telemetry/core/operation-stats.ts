/** Count, failures and duration of a repeated operation. */

import type { DurationHistogram } from './duration-histogram.ts'
import type { RecentDurations } from './recent-durations.ts'

/** Returned by `begin` while timing is off. */
const UNTIMED = -1

/** Runs only while metrics are being read, which otherwise saves two clock reads per message. */
export interface Stopwatch {
  readonly running: boolean
  /** Monotonic ms. */
  now(): number
}

export class OperationStats {
  begun = 0
  failed = 0
  /** Number and total duration of the timed operations. */
  timed = 0
  ms = 0
  /** The number of operations that are timed even though the stopwatch is off. Monitoring refills it. */
  quota = 0
  /** Set while the node is watched. Holds the latest durations. */
  recent: RecentDurations | undefined
  readonly #stopwatch: Stopwatch
  readonly #durations: DurationHistogram

  /** `durations` is shared by all operations of this kind. */
  constructor(stopwatch: Stopwatch, durations: DurationHistogram) {
    this.#stopwatch = stopwatch
    this.#durations = durations
  }

  /** Returns the value to pass to `end`. */
  begin(): number {
    this.begun++
    if (this.quota > 0) this.quota--
    else if (!this.#stopwatch.running) return UNTIMED
    return this.#stopwatch.now()
  }

  end(began: number): void {
    if (began !== UNTIMED) this.#note(this.#stopwatch.now() - began)
  }

  #note(ms: number): void {
    this.timed++
    this.ms += ms
    this.#durations.note(ms)
    this.recent?.note(ms)
  }
}
