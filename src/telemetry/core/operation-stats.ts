import type { DurationHistogram } from './duration-histogram.ts'

/** What `begin` gives while nobody wants to know how long anything takes. */
const UNTIMED = -1

/** Runs while somebody looks at durations: two clocks are too much for each message of which nobody asks. */
export interface Stopwatch {
  readonly running: boolean
  /** Monotonic ms. */
  now(): number
}

/** Rate, errors and durations of something that is done again and again. */
export class OperationStats {
  begun = 0
  failed = 0
  /** Of those that were timed, how many there were and the ms that they took. */
  timed = 0
  ms = 0
  readonly #stopwatch: Stopwatch
  readonly #durations: DurationHistogram

  /** `durations`: of all that is of this kind, whoever does it. */
  constructor(stopwatch: Stopwatch, durations: DurationHistogram) {
    this.#stopwatch = stopwatch
    this.#durations = durations
  }

  /** Returns what `end` is to be given. */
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
