/** Count, failures and duration of a repeated operation. */

import type { DurationHistogram } from './duration-histogram.ts'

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
    return this.#stopwatch.running ? this.#stopwatch.now() : UNTIMED
  }

  end(began: number): void {
    if (began !== UNTIMED) this.#note(this.#stopwatch.now() - began)
  }

  #note(ms: number): void {
    this.timed++
    this.ms += ms
    this.#durations.note(ms)
  }
}
